//! What owners write on their servers about recovery. The tags of other tools are read too, so that nobody writes them anew.

use std::collections::BTreeMap;

use quorumfence_machine::{NovaState, Rules};

/// Where nothing is said.
const USUAL: u16 = 500;

/// Of those that Masakari is told to care for.
const WITH_HA: u16 = 750;

/// The highest one.
const MOST: u16 = 1000;

/// A server's metadata, or its flavor's extra specs.
type Tags = BTreeMap<String, String>;

/// What was decided about a server, and by what.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Decided<T> {
    pub(super) value: T,
    pub(super) by: String,
}

/// Returns how soon a server is moved; what is higher goes first.
///
/// `quorumfence:priority` and instanceha's `instanceha:restart_priority` are numbers up to 1000, and Masakari's key is a yes.
pub(super) fn priority(metadata: &Tags, rules: &Rules) -> Decided<u16> {
    let number = |text: &str| text.parse::<u16>().ok().map(|number| number.min(MOST));
    let metadata = ("metadata", metadata);
    read(metadata, "quorumfence:priority", number)
        .or_else(|| read(metadata, "instanceha:restart_priority", number))
        .or_else(|| read(metadata, &rules.metadata_key, |text| is_yes(text).then_some(WITH_HA)))
        .unwrap_or_else(|| Decided { value: USUAL, by: "no tag".into() })
}

/// Returns why a server takes no part in recovery; `None` where it does. The first word counts: ours, the segment's, Masakari's key,
/// and instanceha's on the flavor.
pub(super) fn exclusion(metadata: &Tags, extra_specs: &Tags, rules: &Rules) -> Decided<Option<NovaState>> {
    let policy = |text: &str| match text {
        "ignore" => Some(Some(NovaState::OptedOut)),
        "restart" => Some(None),
        _ => None,
    };
    let asks = |text: &str| Some((!is_yes(text)).then_some(NovaState::NotOptedIn));
    let all = || Decided { value: None, by: "the segment's evacuate_all_instances=true".into() };
    read(("metadata", metadata), "quorumfence:policy", policy)
        .or_else(|| rules.evacuate_all_instances.then(all))
        .or_else(|| read(("metadata", metadata), &rules.metadata_key, asks))
        .or_else(|| read(("the flavor's extra spec", extra_specs), "evacuable", asks))
        .unwrap_or_else(|| Decided {
            value: Some(NovaState::NotOptedIn),
            by: format!("the segment's evacuate_all_instances=false, and no metadata {}", rules.metadata_key),
        })
}

/// Returns whether a server is restarted when it crashes: as for [`exclusion`], with the rules for that, and without the flavor.
pub(super) fn restarts(metadata: &Tags, rules: &Rules) -> bool {
    let (evacuate_all_instances, metadata_key) = (rules.process_all_instances, rules.restart_metadata_key.clone());
    let rules = Rules { evacuate_all_instances, metadata_key, ..Rules::default() };
    exclusion(metadata, &Tags::new(), &rules).value.is_none()
}

/// Returns what one tag says, if it is there and says anything. Its value is a tenant's, and ends up on an operator's terminal.
fn read<T>((place, tags): (&str, &Tags), key: &str, meaning: impl Fn(&str) -> Option<T>) -> Option<Decided<T>> {
    let text = tags.get(key)?.trim();
    Some(Decided { value: meaning(text)?, by: format!("{place} {key}={}", text.escape_debug()) })
}

/// As OpenStack reads a yes (`oslo_utils.strutils`).
fn is_yes(text: &str) -> bool {
    ["1", "t", "true", "on", "y", "yes"].contains(&text.trim().to_ascii_lowercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(tags: &[(&str, &str)]) -> BTreeMap<String, String> {
        tags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
    }

    #[test]
    fn our_word_counts_before_instancehas_and_masakaris() {
        let priority = |all: &[(&str, &str)]| priority(&tags(all), &Rules::default()).value;
        let (ours, instanceha, masakari) =
            (("quorumfence:priority", "10"), ("instanceha:restart_priority", "900"), ("HA_Enabled", "True"));
        assert_eq!(priority(&[ours, instanceha, masakari]), 10);
        assert_eq!(priority(&[instanceha, masakari]), 900);
        assert_eq!(priority(&[masakari]), WITH_HA);
        assert_eq!(priority(&[("HA_Enabled", "no"), ("quorumfence:priority", "soon")]), USUAL, "a typo says nothing");
        assert_eq!(priority(&[("quorumfence:priority", "9999")]), MOST);
    }

    #[test]
    fn a_server_stays_only_when_its_owner_says_so() {
        let stays = |key, value| exclusion(&tags(&[(key, value)]), &tags(&[]), &Rules::default()).value;
        assert_eq!(stays("quorumfence:policy", "ignore"), Some(NovaState::OptedOut));
        assert_eq!((stays("quorumfence:policy", "restart"), stays("HA_Enabled", "False")), (None, None));
    }

    #[test]
    fn where_not_all_are_evacuated_the_first_tag_decides_and_is_named() {
        let rules = Rules { evacuate_all_instances: false, metadata_key: "keep".into(), ..Rules::default() };
        let check = |metadata: &[(&str, &str)], flavor: &[(&str, &str)], value, by: &str| {
            assert_eq!(exclusion(&tags(metadata), &tags(flavor), &rules), Decided { value, by: by.into() });
        };
        let (out, evacuable) = (Some(NovaState::NotOptedIn), [("evacuable", "true")]);
        check(&[("quorumfence:policy", "restart"), ("keep", "no")], &[], None, "metadata quorumfence:policy=restart");
        check(&[("quorumfence:policy", "typo"), ("keep", " Yes")], &[], None, "metadata keep=Yes");
        check(&[("keep", "n\no")], &evacuable, out, "metadata keep=n\\no");
        check(&[], &evacuable, None, "the flavor's extra spec evacuable=true");
        check(&[("HA_Enabled", "True")], &[], out, "the segment's evacuate_all_instances=false, and no metadata keep");
        assert_eq!(priority(&tags(&[("keep", "1")]), &rules), Decided { value: WITH_HA, by: "metadata keep=1".into() });
    }
}
