//! The manual: its links lead somewhere.

use std::collections::BTreeSet;

use crate::source::{Finding, SourceFile};

pub(crate) fn check_links(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.extension() == Some("md")) {
        for (index, line) in file.text.lines().enumerate() {
            for link in line.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
                if !leads_somewhere(link, file, files) {
                    findings.push(file.finding(index + 1, format!("the link {link} leads nowhere")));
                }
            }
        }
    }
    findings
}

fn leads_somewhere(link: &str, from: &SourceFile, files: &[SourceFile]) -> bool {
    // Images are no texts, so `files` lacks them.
    if link.contains("://") || link.ends_with(".png") {
        return true;
    }
    let (relative, anchor) = link.split_once('#').unwrap_or((link, ""));
    let path = resolve(&from.path, relative);
    match files.iter().find(|file| file.path == path) {
        Some(page) => anchor.is_empty() || anchors(&page.text).contains(anchor),
        None => files.iter().any(|file| file.path.starts_with(&format!("{path}/"))),
    }
}

fn resolve(from: &str, relative: &str) -> String {
    if relative.is_empty() {
        return from.into();
    }
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in relative.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    parts.join("/")
}

/// Returns the anchors that GitHub makes of a page's headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for line in page.lines().filter(|line| line.starts_with('#')) {
        let mut anchor = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        anchor.retain(|character| character.is_alphanumeric() || matches!(character, '-' | '_'));
        anchors.insert(anchor);
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::sample;

    fn is_broken(link: &str) -> bool {
        let from = sample("docs/setup/a.md", &format!("# Top\nSee [there]({link})."));
        !check_links(&[from, sample("docs/b.md", "## A host's `ping`")]).is_empty()
    }

    #[test]
    fn a_link_needs_its_page_and_its_heading() {
        for link in ["#top", "../b.md", "../b.md#a-hosts-ping", "../setup"] {
            assert!(!is_broken(link), "{link}");
        }
        for link in ["#bottom", "b.md", "../b.md#ping", "../set"] {
            assert!(is_broken(link), "{link}");
        }
    }
}
