//! The console's menu: a few groups, and the pages of the current one.

const GROUPS: [(&str, &[(&str, &str)]); 5] = [
    ("Overview", &[("Overview", "/")]),
    (
        "Fleet",
        &[
            ("Hosts", "/hosts"),
            ("Guests", "/instances"),
            ("Segments", "/segments"),
            ("Locations", "/locations"),
            ("Rules", "/rules"),
        ],
    ),
    ("Protection", &[("Findings", "/findings"), ("Readiness", "/readiness"), ("What if", "/whatif")]),
    (
        "History",
        &[
            ("Incidents", "/incidents"),
            ("Downtime", "/downtime"),
            ("Events", "/events"),
            ("Notifications", "/notifications"),
            ("Audit trail", "/audit"),
        ],
    ),
    ("Cluster", &[("Controllers", "/controllers"), ("Settings", "/settings")]),
];

/// The text of a link, its address, and whether it is the current one.
type Entry = (&'static str, &'static str, bool);

#[derive(Debug, Default)]
pub(super) struct Navigation {
    pub(super) groups: Vec<Entry>,
    /// Empty if the current group has only one.
    pub(super) pages: Vec<Entry>,
}

impl Navigation {
    pub(super) fn at(path: &str) -> Self {
        let is_current = |href: &str| path == href || (href != "/" && path.starts_with(href));
        let mut navigation = Self::default();
        for (name, pages) in GROUPS {
            let is_open = pages.iter().any(|(_, href)| is_current(href));
            navigation.groups.push((name, pages[0].1, is_open));
            if is_open && pages.len() > 1 {
                navigation.pages = pages.iter().map(|&(text, href)| (text, href, is_current(href))).collect();
            }
        }
        navigation
    }
}
