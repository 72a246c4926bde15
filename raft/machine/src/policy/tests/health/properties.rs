//! The verdict's promises, on sites with random defects.

use proptest::prelude::*;

use super::*;
use crate::command::Change;
use crate::findings::FindingChange;
use crate::guest::{Need, Resource};
use crate::health::Subject;
use crate::outcome::InstanceState;

/// Each gets the number of a host or a voter.
const DEFECTS: [fn(&mut Site, u8); 22] = [
    |site, number| site.reboot(number),
    |site, number| site.rig.vote_all(number, Verdict::Unreachable),
    |site, number| site.rig.vote_all(number, Verdict::PoweredOff),
    |site, number| site.rig.vote_all(number, Verdict::CannotTell(Uncertainty::AgentSilent)),
    |site, number| drop(site.rig.apply(Change::HostMaintenance { host: host(number), reason: Some("disk".into()) })),
    |site, number| {
        drop(site.rig.apply(Change::HostConfirmDead { host: host(number), reason: "dead".into(), boot: None }))
    },
    |site, number| (1..=3).for_each(|voter| site.break_bmc(voter, number)),
    |site, number| site.edit_host(number, |row| row.enrolment.as_mut().unwrap().levels.clear()),
    |site, number| {
        site.edit_details(number, |host| (host.guard_missing, host.unguarded) = (true, [instance(FIRST)].into()))
    },
    |site, number| site.checks_of(number).autostarts = 1,
    |site, number| site.checks_of(number).is_unheard = true,
    |site, number| site.voter(1).hypervisors_down.extend([host(number)]),
    |site, number| site.voter(1).answering.retain(|id| id.0 != u64::from(number)),
    |site, number| site.voter(number.into()).levels.clear(),
    |site, number| site.voter(number.into()).boot = Some(boot(1)),
    |site, number| drop(site.inputs.observations.controllers.remove(&ControllerId(number.into()))),
    |site, _| site.edit_cluster(|cluster| cluster.settings.late_delivery = Millis(1000)),
    |site, _| drop(site.rig.apply(Change::Disarm { reason: "work".into() })),
    |site, _| site.edit_segment(|segment| segment.evacuation_enabled = false),
    |site, _| site.edit_guest(|guest, _| guest.state = InstanceState::Crashed),
    |site, _| {
        site.edit_guest(|_, details| details.needs.push(Need { resource: Resource::Network, name: "dmz".into() }))
    },
    accept_first,
];

fn accept_first(site: &mut Site, _: u8) {
    let (code, subject) = site.health().findings[0].key();
    let accept = FindingChange::Accept { code: code.name().into(), subject, reason: "known".into(), lasts: None };
    site.rig.ok(Change::Finding(accept));
}

fn defects() -> impl Strategy<Value = Vec<(usize, u8, u64)>> {
    prop::collection::vec((0..DEFECTS.len(), 1..=3_u8, prop::sample::select(vec![0, 10, 100, 1000])), 0..5)
}

fn site_with(defects: Vec<(usize, u8, u64)>) -> Site {
    let mut site = Site::new();
    for (defect, number, seconds) in defects {
        DEFECTS[defect](&mut site, number);
        site.wait(seconds);
    }
    site
}

/// Returns the findings that stand in the way of each guest that would not be recovered.
fn obstacles(health: &Health) -> impl Iterator<Item = Vec<&Finding>> {
    let obstacles = health.assessment.guests.values().filter_map(|guest| guest.forecast.overall().obstacle());
    obstacles.map(|obstacle| {
        health.findings.iter().filter(|finding| finding.key() == (obstacle.code, obstacle.subject.clone())).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn whatever_stops_the_doctor_of_an_armed_cluster_fails_the_check_and_is_sent(defects in defects()) {
        let mut site = site_with(defects);
        let health = site.health();
        let is_armed = site.rig.state.cluster().unwrap().armed;
        for finding in health.findings.iter().filter(|finding| is_armed && finding.blocks_arming) {
            prop_assert!(finding.needs_person() && health.needs_person(), "{finding:?}");
            // The notifier sends a consequence with its cause, so that one must be listed and have no cause itself.
            if let Some(cause) = &finding.cause {
                prop_assert!(health.findings.iter().any(|other| other.key() == *cause && other.cause.is_none()), "{finding:?}");
            }
            prop_assert!(finding.subject == Subject::Cluster || finding.subject.scope() == finding.code.scope());
        }
    }

    #[test]
    fn a_guest_that_would_stay_down_needs_a_person_is_accepted_or_has_a_deadline_that_ends(defects in defects()) {
        let mut site = site_with(defects);
        let is_settled = |finding: &&Finding| finding.needs_person() || finding.accepted.is_some();
        for findings in obstacles(&site.health()) {
            prop_assert!(findings.iter().any(|finding| is_settled(finding) || finding.deadline().is_some()), "{findings:?}");
        }
        for findings in obstacles(&site.wait(4 * 3600).wait(90).health()) {
            prop_assert!(findings.iter().any(is_settled), "{findings:?}");
        }
    }
}
