//! Matches the names of agents with those of compute services, where one side has the short host name.

/// Returns the name in `others` that stands for the same machine as `name`, which is one of `own`.
///
/// An equal name wins. A short name and a fully qualified one match only if neither has another candidate: a wrong
/// match would evacuate the servers of a running host.
pub fn counterpart<'a>(name: &str, own: &[&str], others: &[&'a str]) -> Option<&'a str> {
    let found = only_match(name, others)?;
    (found.eq_ignore_ascii_case(name) || only_match(found, own)?.eq_ignore_ascii_case(name)).then_some(found)
}

/// Returns the names that differ from `name` at most in their domain.
pub fn similar<'a>(name: &str, others: &[&'a str]) -> Vec<&'a str> {
    others.iter().copied().filter(|other| short(other).eq_ignore_ascii_case(short(name))).collect()
}

fn only_match<'a>(name: &str, others: &[&'a str]) -> Option<&'a str> {
    let similar = similar(name, others);
    let equal = similar.iter().find(|other| other.eq_ignore_ascii_case(name));
    let only = similar.first().filter(|other| similar.len() == 1 && !(other.contains('.') && name.contains('.')));
    equal.or(only).copied()
}

fn short(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_name_matches_a_long_one_only_without_a_rival() {
        assert_eq!(counterpart("a", &["a", "b"], &["A.example", "b"]), Some("A.example"));
        assert_eq!(counterpart("a.example", &["a.example"], &["a"]), Some("a"));
        assert_eq!(counterpart("a", &["a"], &["a.north", "a"]), Some("a"));
        assert_eq!(counterpart("a", &["a"], &["a.north", "a.south"]), None);
        assert_eq!(counterpart("a.north", &["a.north", "a.south"], &["a"]), None);
        assert_eq!(counterpart("a", &["a", "a.north"], &["a.north"]), None);
        assert_eq!(counterpart("a.north", &["a.north"], &["a.south"]), None);
    }
}
