//! The assessment's findings, each in the check that it belongs to.

use std::collections::BTreeSet;

use quorumfence_machine::protection::{Code, Scope};
use quorumfence_proto::pb;

use super::{Check, ClusterView, Finding, Severity, grouped};
use crate::view::problem::span;

/// Findings about guests that are listed one by one, because each has its own cause. More are grouped.
const GUESTS_SHOWN: usize = 5;

/// Returns the check of the whole, and adds to the others what the assessment has found.
pub(super) fn check(cluster: &ClusterView, checks: &mut [Check]) -> Check {
    let mut own = Check { name: "protection", seen: "unknown".into(), findings: Vec::new() };
    match &cluster.protection {
        Some(summary) => own.seen = summary.clone(),
        None => own.findings.push(Finding::warning(
            "the controller that answered is of an earlier release, which has no assessment",
            "Whether each host could be fenced, and each guest recovered, is not checked in full.",
            "Upgrade every controller, or run the doctor of their release.",
        )),
    }
    let in_maintenance = BTreeSet::from_iter(
        cluster.hosts.iter().filter(|host| host.maintenance.is_some()).map(|host| host.id.as_str()),
    );
    let own_grades =
        Vec::from_iter(checks.iter().map(|check| check.findings.iter().map(|finding| finding.grade).max()));
    for same in cluster.findings.chunk_by(|left, right| left.code == right.code) {
        let code = Code::named(&same[0].code);
        let place = checks.iter().position(|check| Some(check.name) == code.and_then(check_of));
        // The doctor's own finding has each controller's view.
        let is_told = |finding: &Finding| {
            code.is_some_and(is_also_checked) && place.is_some_and(|place| own_grades[place] >= Some(finding.grade))
        };
        let is_few = code.map(Code::scope) == Some(Scope::Guest) && same.len() <= GUESTS_SHOWN;
        let findings = same
            .iter()
            .filter(|finding| is_shown(&in_maintenance, finding))
            .map(|finding| rendered(cluster, finding, is_few));
        let findings = Vec::from_iter(findings.filter(|finding| !is_told(finding)));
        place.map_or(&mut own, |place| &mut checks[place]).findings.extend(findings);
    }
    if !cluster.is_armed && cluster.protection.is_some() {
        own.seen = "not armed, so no guest would be recovered".into();
    }
    let mut others = checks.iter().flat_map(|check| &check.findings);
    if cluster.is_armed && !cluster.is_all_recovered && others.any(|finding| finding.grade == Severity::Stop) {
        own.findings.push(Finding::warning(
            &own.seen,
            "The other checks say what stands in the way.",
            "'quorumfence finding list' lists every finding.",
        ));
    }
    for hosts in checks.iter_mut().filter(|check| check.name == "hosts") {
        let first_stop =
            grouped(hosts.findings.iter().filter(|finding| finding.grade == Severity::Stop)).into_iter().next();
        hosts.seen = first_stop.map_or_else(|| hosts.seen.clone(), |stop| stop.what);
    }
    own
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the others go by their subject")]
fn check_of(code: Code) -> Option<&'static str> {
    Some(match code {
        Code::NoHosts | Code::SegmentOff => "hosts",
        Code::NoFencingDevice | Code::Unfenceable | Code::DevicesUnread | Code::OutletsFailing => "fencing",
        Code::DeviceDistrusted | Code::LevelUnconfirmed | Code::OffInDoubt => "devices",
        Code::PingMisdirected | Code::ProbesNotSent => "probes",
        Code::VoterMissing | Code::SecretsUnreadable => "controllers",
        Code::CloudUnusable | Code::CloudListStale => "openstack",
        Code::MinimumHealthy | Code::NoRoom | Code::RoomUnknown | Code::LowTolerance | Code::BrokenRule => "capacity",
        Code::EvacuationOff => "guests",
        Code::WeakStorageKey => "storage",
        Code::DrillFailed | Code::TooFewVoters => return None,
        _ if code.scope() == Scope::Host => "hosts",
        _ if code.scope() == Scope::Guest => "guests",
        _ => return None,
    })
}

fn is_also_checked(code: Code) -> bool {
    [
        Code::VoterMissing,
        Code::DeviceDistrusted,
        Code::LevelUnconfirmed,
        Code::ProbesNotSent,
        Code::CloudUnusable,
        Code::OutletsFailing,
        Code::WeakStorageKey,
    ]
    .contains(&code)
}

/// The doctor is asked before arming, so it does not mind that the cluster is not armed.
fn is_shown(in_maintenance: &BTreeSet<&str>, finding: &pb::ProtectionFinding) -> bool {
    let code = Code::named(&finding.code);
    let is_about_host = code.is_some_and(|code| code.scope() == Scope::Host && code != Code::Maintenance);
    let is_planned = is_about_host && !finding.needs_person && in_maintenance.contains(finding.subject.as_str());
    !matches!(code, Some(Code::NeverArmed | Code::Disarmed | Code::NoOutlets | Code::Relocation))
        && finding.accepted.is_none()
        && !is_planned
}

fn rendered(cluster: &ClusterView, finding: &pb::ProtectionFinding, is_few: bool) -> Finding {
    let is_bare_host = Code::named(&finding.code).map(Code::scope) == Some(Scope::Host)
        && finding.text.starts_with(&format!("{} ", finding.name));
    let what = format!("{}{}", if is_bare_host { "host " } else { "" }, finding.text);
    let is_stop = finding.blocks_arming || (finding.needs_person && cluster.is_armed);
    let rendered = Finding {
        grade: if is_stop { Severity::Stop } else { Severity::Warning },
        code: Some(finding.code.clone()),
        subject: Some(finding.subject.clone()).filter(|subject| !subject.is_empty()),
        ..Finding::warning(what, &finding.meaning, &finding.advice)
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
}
