//! Lists of names that stay short however large the fleet is. `apply` puts such a list into a stored refusal.

/// Names in one line of text.
pub const NAMES_SHOWN: usize = 5;

/// Returns a few names, and how many more there are.
pub fn named(names: &[String]) -> String {
    named_of(names, names.len())
}

/// Returns a few names, and how many more of `count` there are.
pub fn named_of(names: &[String], count: usize) -> String {
    let shown = &names[..names.len().min(NAMES_SHOWN)];
    match count.saturating_sub(shown.len()) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
