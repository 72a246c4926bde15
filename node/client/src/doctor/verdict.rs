//! The verdict's findings, each in the row of the doctor's table that it belongs to.

use std::collections::BTreeMap;

use quorumfence_machine::protection::{Code, Scope};
use quorumfence_proto::pb;

use super::{Check, ClusterView, Finding, Severity, grouped, live, summaries};
use crate::view::problem::span;

/// Findings about guests that are listed one by one, because each has its own cause. More are grouped.
const GUESTS_SHOWN: usize = 5;

/// Returns the rows of the doctor's table.
pub(super) fn checks(cluster: &ClusterView) -> Vec<Check> {
    let mut by_row: BTreeMap<&str, Vec<Finding>> = BTreeMap::new();
    for same in cluster.findings.chunk_by(|left, right| left.code == right.code) {
        let code = Code::named(&same[0].code);
        let is_few = code.map(Code::scope) == Some(Scope::Guest) && same.len() <= GUESTS_SHOWN;
        for finding in same.iter().filter(|finding| is_shown(cluster, finding)) {
            by_row.entry(code.map_or("protection", row_of)).or_default().push(rendered(cluster, finding, is_few));
        }
    }
    for (row, finding) in live::findings(cluster) {
        by_row.entry(row).or_default().push(finding);
    }

    let mut checks = Vec::new();
    for (name, seen) in summaries::all(cluster) {
        let findings = by_row.remove(name).unwrap_or_default();
        if seen.is_none() && findings.is_empty() {
            continue;
        }
        let stops = grouped(findings.iter().filter(|finding| finding.grade == Severity::Stop));
        let seen = match stops.into_iter().next() {
            // The number of hosts that are up would contradict a host that is silent.
            Some(first) if name == "hosts" => first.what,
            Some(_) | None => seen.unwrap_or_else(|| "see below".into()),
        };
        checks.push(Check { name, seen, findings });
    }
    point_to_obstacles(cluster, &mut checks);
    checks
}

/// Keeps the last row from saying "ok" beside guests that would not be recovered.
fn point_to_obstacles(cluster: &ClusterView, checks: &mut [Check]) {
    let Some((protection, others)) = checks.split_last_mut() else { return };
    let mut findings = others.iter().flat_map(|check| &check.findings);
    let Some(stop) = findings.find(|finding| finding.grade == Severity::Stop) else { return };
    if cluster.is_armed && !cluster.is_all_recovered {
        protection.findings.push(Finding {
            grade: Severity::Warning,
            what: protection.seen.clone(),
            meaning: "The other checks say what stands in the way.".into(),
            advice: "'quorumfence finding list' lists every finding.".into(),
            group_key: None,
            ..stop.clone()
        });
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the others go by their subject")]
fn row_of(code: Code) -> &'static str {
    match code {
        Code::VoterMissing | Code::SecretsUnreadable | Code::LinkBroken => "controllers",
        Code::ClusterSetup | Code::ControllerSetup | Code::ControllerDisk | Code::StateDiffers => "controllers",
        Code::ClocksApart => "clocks",
        Code::NoHosts | Code::SegmentOff => "hosts",
        Code::NoFencingDevice | Code::Unfenceable | Code::DevicesUnread => "fencing",
        Code::OutletsFailing | Code::LevelFailing => "fencing",
        Code::DeviceDistrusted | Code::LevelUnconfirmed | Code::OffInDoubt => "devices",
        Code::DeviceUnidentified | Code::OutletMissing | Code::NeverDrilled | Code::DrillOutdated => "devices",
        Code::UnsafeTiming | Code::SlowHeartbeats | Code::HastySegment => "times",
        Code::EvacuationOff | Code::NoneProtected | Code::Unguarded | Code::GuardNotLoaded | Code::Autostarts => {
            "guests"
        }
        Code::MinimumHealthy | Code::NoRoom | Code::RoomUnknown | Code::LowTolerance | Code::BrokenRule => "capacity",
        Code::PingMisdirected | Code::ProbesNotSent | Code::WeakProbes => "probes",
        Code::WeakWitness => "witness",
        Code::CloudUnusable | Code::CloudListStale | Code::CloudSetup | Code::NoComputeService => "openstack",
        Code::OtherMasakari => "openstack",
        Code::WeakStorageKey | Code::StorageDiffers | Code::SharedLink => "storage",
        Code::DrillFailed | Code::TooFewVoters => "protection",
        _ if code.scope() == Scope::Host => "hosts",
        _ if code.scope() == Scope::Guest => "guests",
        _ => "protection",
    }
}

/// The doctor is asked before arming, so it does not mind that the cluster is not armed.
fn is_shown(cluster: &ClusterView, finding: &pb::ProtectionFinding) -> bool {
    let code = Code::named(&finding.code);
    if finding.accepted.is_some()
        || matches!(code, Some(Code::NeverArmed | Code::Disarmed | Code::NoOutlets | Code::Relocation))
    {
        return false;
    }
    if finding.needs_person || finding.blocks_arming || finding.is_hint {
        return true;
    }
    // A host in maintenance is expected to have troubles.
    let is_about_host = code.is_some_and(|code| code.scope() == Scope::Host && code != Code::Maintenance);
    let host = finding.subject.parse().ok().and_then(|id| cluster.state.host(&id));
    !(is_about_host && host.is_some_and(|host| host.maintenance.is_some()))
}

fn rendered(cluster: &ClusterView, finding: &pb::ProtectionFinding, is_few: bool) -> Finding {
    let is_bare_host = Code::named(&finding.code).and_then(Code::host_condition).is_some()
        && finding.text.starts_with(&format!("{} ", finding.name));
    // Only a controller of release 0.3.0 needs the second half.
    let is_stop = finding.blocks_arming || (finding.needs_person && cluster.is_armed);
    let rendered = Finding {
        grade: if is_stop { Severity::Stop } else { Severity::Warning },
        what: format!("{}{}", if is_bare_host { "host " } else { "" }, finding.text),
        meaning: finding.meaning.clone(),
        advice: finding.advice.clone(),
        code: Some(finding.code.clone()),
        subject: Some(finding.subject.clone()).filter(|subject| !subject.is_empty()),
        group_key: None,
    };
    if is_few || finding.plural.is_empty() {
        return rendered;
    }
    let subject =
        finding.lasted_ms.map_or_else(|| finding.name.clone(), |millis| format!("{} ({})", finding.name, span(millis)));
    rendered.grouped_as(&finding.plural, subject)
}

#[cfg(test)]
mod tests {
    use super::super::Diagnosis;
    use super::super::sample::cluster;
    use super::*;

    /// Returns the check and the grade of each finding.
    fn graded(
        is_armed: bool,
        code: Code,
        change: impl Fn(&mut pb::ProtectionFinding),
    ) -> Vec<(&'static str, Severity)> {
        let mut finding = pb::ProtectionFinding { code: code.name().into(), needs_person: true, ..Default::default() };
        change(&mut finding);
        let checks = Diagnosis::of(&ClusterView { is_armed, findings: vec![finding], ..cluster() }).checks;
        let all = checks.iter().flat_map(|check| check.findings.iter().map(|finding| (check.name, finding)));
        all.filter(|(_, finding)| finding.code.is_some()).map(|(name, finding)| (name, finding.grade)).collect()
    }

    #[test]
    fn a_finding_names_its_subject_for_scripts() {
        let subject_of = |code: Code, subject: &str| {
            let finding =
                pb::ProtectionFinding { code: code.name().into(), subject: subject.into(), ..Default::default() };
            rendered(&cluster(), &finding, false).subject
        };
        assert_eq!(subject_of(Code::Silent, "host2").as_deref(), Some("host2"));
        assert_eq!(subject_of(Code::StormLimit, ""), None);
    }

    #[test]
    fn what_needs_a_person_stops_an_armed_cluster_unless_it_is_accepted() {
        assert_eq!(graded(true, Code::Pinned, |_| {}), [("guests", Severity::Stop)]);
        assert_eq!(graded(false, Code::Pinned, |_| {}), [("guests", Severity::Warning)]);
        assert_eq!(
            graded(false, Code::NotEnrolled, |finding| finding.blocks_arming = true),
            [("hosts", Severity::Stop)]
        );
        assert_eq!(graded(true, Code::NotifyFailing, |_| {}), [("protection", Severity::Stop)]);
        assert_eq!(graded(true, Code::Pinned, |finding| finding.accepted = Some(pb::Acceptance::default())), []);
        assert_eq!(graded(false, Code::NeverArmed, |_| {}), []);
    }

    #[test]
    fn every_code_that_stops_the_verdict_stops_the_doctor() {
        let never_stop = [Code::NeverArmed, Code::Disarmed, Code::NoOutlets, Code::Relocation];
        for code in Code::ALL.iter().filter(|code| !never_stop.contains(code)) {
            assert_eq!(graded(true, *code, |_| {}), [(row_of(*code), Severity::Stop)], "{code}");
        }
    }
}
