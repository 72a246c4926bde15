//! What every view says first.

use super::*;
use crate::command::Change;
use crate::health::present::{Party, paragraphs};
use crate::outcome::InstanceState;

/// Returns the headline, and each paragraph with the party that it waits for.
fn words(site: &mut Site) -> (String, Vec<(Party, String)>) {
    let health = site.health();
    let all = paragraphs(&Vec::from_iter(&health.present.outages)).into_iter();
    (
        health.headline(),
        all.map(|one| (one.waits_for, format!("{} {} {}", one.why, one.next_step, one.consequences))).collect(),
    )
}

#[test]
fn a_healthy_site_is_one_line() {
    assert_eq!(words(&mut Site::new()), ("All 2 guests run, and 2 would be recovered".into(), Vec::new()));
}

#[test]
fn the_guest_of_a_silent_host_may_be_down() {
    let mut site = Site::new();
    site.rig.vote_all(1, Verdict::CannotTell(Uncertainty::Waiting));
    assert_eq!(words(site.wait(2)).0, "1 of 2 guests may be down for 2 s: vm11");
}

#[test]
fn a_fence_that_cannot_succeed_names_the_guest_the_step_and_the_controller_on_that_host() {
    let mut site = Site::new();
    site.voter(2).boot = Some(boot(2));
    site.voter(3).boot = Some(boot(1));
    site.health();
    site.rig.decide(1);
    site.inputs.observations.controllers.remove(&ControllerId(3));
    site.voter(1).answering.remove(&ControllerId(3));
    assert_eq!(words(site.wait(180)).1[0].0, Party::Cluster);

    (1..=2).for_each(|voter| site.break_bmc(voter, 1));
    let paragraph = "host1 has been silent for 3 min. Its BMC or other fencing device fails, so nothing proves that it is off. If you \
        can see that it is off, run 'quorumfence host confirm-dead host1 --reason checked'. 'quorumfence fence test host1' says \
        what the device answers. Meanwhile controller-3 (on host1) is missing; another failure would leave guests down.";
    assert_eq!(
        words(&mut site),
        ("1 of 2 guests is DOWN for 3 min: vm11".into(), vec![(Party::Person, paragraph.into())])
    );
}

#[test]
fn a_start_that_does_not_come_needs_a_person_and_an_unprotected_guest_its_owner() {
    for (is_protected, parties) in [(true, [Party::Cluster, Party::Person]), (false, [Party::Owner; 2])] {
        let mut site = Site::new();
        site.edit_guest(|guest, _| guest.ha_enabled = is_protected);
        site.rig.fence(1);
        assert_eq!([120, 1].map(|seconds| words(site.wait(seconds)).1[0].0), parties);
    }
}

#[test]
fn a_recovery_that_waits_for_the_target_of_a_migration_names_that_host() {
    let mut site = Site::new();
    site.edit_host(3, |row| {
        let facts = row.agent.as_mut().unwrap();
        facts.running.insert(instance(FIRST));
        facts.moving.insert(instance(FIRST));
    });
    site.rig.fence(1);
    let (party, text) = words(&mut site).1.remove(0);
    assert!(party == Party::Cluster && text.contains("it may be running on host3"), "{text}");
}

#[test]
fn a_guest_that_has_migrated_away_is_in_transit_only_while_its_target_is_heard() {
    let mut site = Site::new();
    for (number, state) in [(3, InstanceState::Moving), (1, InstanceState::Migrated)] {
        let mut report = Rig::list(number, &[FIRST]);
        *report.details = Some(Arc::default());
        report.instances[0].state = state;
        *report.instances[0].details = Some(Arc::default());
        site.rig.ok(Change::AgentReport { host: host(number), report });
    }
    let is_named = |site: &mut Site| words(site).0.contains("vm11");
    assert!(!is_named(&mut site));
    site.rig.vote_all(3, Verdict::CannotTell(Uncertainty::Waiting));
    assert!(is_named(site.wait(2)));
}

#[test]
fn a_disarmed_cluster_says_to_arm_it() {
    let mut site = Site::new();
    site.rig.ok(Change::Disarm { reason: "work".into() });
    site.rig.lose(1);
    let (party, text) = words(&mut site).1.remove(0);
    assert!(party == Party::Person && text.contains("Run 'quorumfence arm --reason outage'"), "{text}");
}

#[test]
fn the_advice_to_arm_says_so_when_arming_alone_would_fence_nothing() {
    let mut site = Site::new();
    site.edit_segment(|segment| segment.minimum_healthy_percent = 100);
    site.rig.ok(Change::Disarm { reason: "work".into() });
    site.rig.lose(1);
    let (_, text) = words(&mut site).1.remove(0);
    let both = "run 'quorumfence arm --reason outage' and then 'quorumfence host fence host1 --reason dead'";
    assert!(text.contains(both), "{text}");
}

#[test]
fn a_host_that_is_back_and_still_down_in_nova_says_what_it_needs() {
    use crate::health::protection::cloud::{ComputeService, ComputeStatus, NovaServices};
    use crate::openstack::service::{Downtime, Errand, ServiceState};
    use crate::outcome::Outcome;

    let advice = |status, trouble: Option<ServiceState>| {
        let mut site = Site::new();
        let computes = [(host(1), ComputeService { status, zone: "nova".into() })].into();
        site.inputs.observations.cloud.answers.services = Some(NovaServices { missing: Vec::new(), computes }.into());
        site.edit_host(1, |row| {
            *row.service.downtime = Downtime::Failed;
            row.service.errand = Some(Errand { trouble: trouble.map(Outcome::Observed), ..Errand::default() });
        });
        Vec::from_iter(site.found(Code::DownInNova).iter().map(|finding| finding.advice.to_string())).concat()
    };
    assert_eq!(
        advice(ComputeStatus::Down, None),
        "Once it is repaired, run 'quorumfence host maintenance off host1 --reason repaired'."
    );
    assert!(
        advice(ComputeStatus::Down, Some(ServiceState::NotRestarted)).starts_with("Restart nova-compute on host1.")
    );
    assert_eq!(advice(ComputeStatus::Enabled, None), "");
}

#[test]
fn a_consequence_of_two_outages_is_told_once() {
    let mut site = Site::new();
    site.rig.ok(Change::Disarm { reason: "work".into() });
    site.rig.lose(1);
    site.rig.lose(2);
    let mut outages = site.health().present.outages;
    for outage in &mut outages {
        outage.consequences = vec!["another failure would leave guests down".into()];
    }
    let told = Vec::from_iter(paragraphs(&Vec::from_iter(&outages)).into_iter().map(|one| one.consequences));
    assert_eq!(told, ["Meanwhile another failure would leave guests down.", ""]);
}

#[test]
fn a_host_in_maintenance_that_dies_with_its_guests_needs_a_person_at_once() {
    let mut site = Site::new();
    site.rig.ok(Change::HostMaintenance { host: host(1), reason: Some("disk".into()) });
    site.rig.lose(1);
    let (party, text) = words(&mut site).1.remove(0);
    assert!(party == Party::Person && text.contains("run 'quorumfence host fence host1 --reason dead'"), "{text}");
    let health = site.health();
    assert!(health.needs_person());
    assert!(health.findings.iter().all(|finding| !finding.advice.to_string().contains("host drain")));
}

#[test]
fn an_unprotected_guest_that_has_crashed_is_named() {
    let mut site = Site::new();
    site.edit_guest(|guest, _| (guest.ha_enabled, guest.state) = (false, InstanceState::Crashed));
    assert_eq!(words(&mut site).0, "No protected guest is down (1 running); CRASHED without protection: vm11");
}
