//! Views of the verdict's findings: by host, and together with the acceptances that cover none.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::HostId;
use quorumfence_machine::health::{Finding, NAMES_SHOWN, Subject, Urgency};
use quorumfence_machine::protection::{Acceptance, Code};
use quorumfence_proto::pb;

use super::Protection;

/// Returns the findings that `host list` shows, each host's worst first, and one of each code.
pub(super) fn by_host(findings: &[Finding]) -> BTreeMap<HostId, Vec<Finding>> {
    let mut by_host: BTreeMap<HostId, Vec<Finding>> = BTreeMap::new();
    for finding in findings {
        if let Subject::Host(host) = &finding.subject
            && finding.code.host_condition().is_some()
            && finding.urgency != Urgency::Hint
        {
            let known = by_host.entry(host.clone()).or_default();
            if known.iter().all(|other| other.code != finding.code) {
                known.push(finding.clone());
            }
        }
    }
    by_host
}

pub(in crate::service) fn host_problem(finding: &Finding) -> pb::HostProblem {
    pb::HostProblem {
        kind: finding.code.name().into(),
        for_ms: finding.lasted.map(|lasted| lasted.0),
        needs_person: finding.needs_person(),
        text: finding.code.host_condition().unwrap_or_default().into(),
        advice: finding.advice.to_string(),
    }
}

impl Protection {
    pub(crate) fn problems_of(&self, host: &HostId) -> &[Finding] {
        self.host_problems.get(host).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns one group for each problem and advice, so the answer does not grow with the number of hosts.
    pub(crate) fn host_problem_groups(&self) -> Vec<pb::HostProblemGroup> {
        let mut groups: BTreeMap<_, Vec<&Finding>> = BTreeMap::new();
        for finding in self.host_problems.values().flatten() {
            groups.entry((!finding.needs_person(), finding.code, finding.advice.pattern)).or_default().push(finding);
        }
        let groups = groups.into_values().map(|mut members| {
            members.sort_by_key(|finding| Reverse(finding.lasted));
            pb::HostProblemGroup {
                problem: members.first().copied().map(host_problem),
                count: u32::try_from(members.len()).unwrap_or(u32::MAX),
                hosts: members.iter().take(NAMES_SHOWN).map(|finding| finding.subject.name()).collect(),
            }
        });
        groups.collect()
    }

    /// Returns the findings, and then each acceptance that covers none at present.
    pub(crate) fn with_unused_acceptances(&self) -> Vec<pb::ProtectionFinding> {
        let mut all = self.findings.clone();
        for (code, subject, acceptance) in self.unused_acceptances() {
            if acceptance.until.is_some_and(|end| end <= self.observations.wall) {
                continue;
            }
            all.push(pb::ProtectionFinding {
                code: code.name().into(),
                subject: subject.clone(),
                name: if let Ok(guest) = subject.parse() { self.state.guest_name(&guest) } else { subject.clone() },
                text: "there is no such finding now".into(),
                meaning: code.meaning().into(),
                runbook: code.runbook(),
                accepted: Some((subject.clone(), acceptance.clone()).into()),
                ..Default::default()
            });
        }
        all
    }

    /// Returns the acceptances that cover no finding, each with its code and subject.
    pub(crate) fn unused_acceptances(&self) -> Vec<(Code, &String, &Acceptance)> {
        let findings = self.health.findings.iter();
        let used =
            BTreeSet::from_iter(findings.filter_map(|finding| Some((finding.code, &finding.accepted.as_ref()?.0))));
        let mut unused = Vec::new();
        for record in self.state.finding_records() {
            // A later release may have stored a code that this one does not know.
            let Some(code) = Code::named(&record.code) else { continue };
            for (subject, acceptance) in &record.accepted {
                if !used.contains(&(code, subject)) {
                    unused.push((code, subject, acceptance));
                }
            }
        }
        unused
    }
}
