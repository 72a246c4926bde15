//! Grouping of similar findings, so that 200 hosts with one problem take one paragraph, except in JSON and `-o wide`.

use std::collections::BTreeMap;

use super::{Finding, Severity, named};

/// What a finding has in common with others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct GroupKey {
    /// The host, segment or guest that it is about.
    subject: String,
    /// What follows the count, such as "hosts have no probe".
    plural: String,
}

impl Finding {
    /// Lets the finding be grouped with those that have the same grade and `plural`.
    pub(super) fn grouped_as(self, plural: impl Into<String>, subject: impl ToString) -> Self {
        Self { group_key: Some(GroupKey { subject: subject.to_string(), plural: plural.into() }), ..self }
    }
}

/// Replaces like findings with one, in the place of the first. That one's advice is kept, so its commands still work as
/// typed.
pub(super) fn grouped<'a>(findings: impl Iterator<Item = &'a Finding>) -> Vec<Finding> {
    let mut places: BTreeMap<(Severity, &str), usize> = BTreeMap::new();
    let mut groups: Vec<(&Finding, Vec<String>)> = Vec::new();
    for finding in findings {
        let group_key = finding.group_key.as_ref();
        let next = groups.len();
        let place = group_key.map_or(next, |like| *places.entry((finding.grade, &like.plural)).or_insert(next));
        if place == next {
            groups.push((finding, Vec::new()));
        }
        groups[place].1.extend(group_key.map(|like| like.subject.clone()));
    }
    let merged = groups.into_iter().map(|(first, subjects)| match &first.group_key {
        Some(like) if subjects.len() > 1 => Finding {
            what: format!("{} {}: {}", subjects.len(), like.plural, named(&subjects)),
            meaning: format!("For example, {}. {}", first.what, first.meaning),
            subject: None,
            ..first.clone()
        },
        Some(_) | None => first.clone(),
    });
    merged.collect()
}

#[cfg(test)]
mod tests {
    use crate::output::Format;
    use quorumfence_machine::{Host, Record};
    use quorumfence_node_core::sample::host;

    use super::super::Diagnosis;
    use super::super::sample::{cluster, put};

    fn unheard_and_without_devices(hosts: usize) -> Diagnosis {
        let mut cluster = cluster();
        let first = cluster.state.hosts().next().unwrap().clone();
        let names = Vec::from_iter((0..hosts).map(|at| format!("h{at}")));
        put(&mut cluster, names.iter().map(|name| Record::Host(Host { id: host(name), ..first.clone() })));
        for (code, one, many) in [
            ("not_heard", "is not heard", "are not heard"),
            ("no_fencing_device", "has no fencing device", "have no fencing device"),
        ] {
            cluster.findings.extend(names.iter().map(|name| quorumfence_proto::pb::ProtectionFinding {
                code: code.into(),
                name: name.clone(),
                text: format!("host {name} {one}"),
                plural: format!("hosts {many}"),
                blocks_arming: code == "not_heard",
                ..Default::default()
            }));
        }
        Diagnosis::of(&cluster)
    }

    #[test]
    fn ten_thousand_hosts_with_the_same_problems_take_as_many_lines_as_two_hundred() {
        let diagnosis = unheard_and_without_devices(200);
        let text = diagnosis.text(Format::Table);
        let line = "warning  200 hosts have no fencing device: h0, h1, h2, h3, h4 and 195 more.";
        assert!(text.lines().any(|shown| shown == line), "{text}");
        assert_eq!(diagnosis.stops().len(), 1);
        assert_eq!(diagnosis.text(Format::Wide).matches("has no fencing device").count(), 200);
        assert_eq!(unheard_and_without_devices(10_000).text(Format::Table).lines().count(), text.lines().count());
    }
}
