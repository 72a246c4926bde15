//! Findings about the present state of hosts.

use super::*;
use crate::command::Change;
use crate::health::ProbeFailure;
use crate::segment::Segment;
use crate::store::{StorageReport, Store, StoreReading};
use crate::time::ClusterTime;
use crate::version::Version;

fn unclear(why: Uncertainty) -> Site {
    let mut site = Site::new();
    site.rig.vote_all(1, Verdict::CannotTell(why));
    site
}

fn advice(site: &mut Site, code: Code) -> String {
    site.found(code)[0].advice.to_string()
}

#[test]
fn silence_needs_a_person_once_the_cluster_should_have_acted() {
    // The segment waits 3 s.
    assert!(!unclear(Uncertainty::Waiting).wait(2).found(Code::Silent)[0].needs_person());
    assert_eq!(unclear(Uncertainty::NeverSeen).wait(200).alarms()[0], "silent");
    assert_eq!(unclear(Uncertainty::AgentSilent).wait(31).alarms()[0], "degraded");
}

#[test]
fn a_host_that_arming_would_fence_stops_the_doctor_unless_it_is_in_maintenance() {
    let mut site = Site::new();
    site.edit_cluster(|cluster| cluster.armed = false);
    site.rig.lose(3);
    let stops = |site: &mut Site| site.health().findings.iter().filter(|finding| finding.blocks_arming).count();
    assert_eq!(stops(&mut site), 1);
    site.maintain(3);
    assert_eq!(stops(&mut site), 0);
}

#[test]
fn what_the_controllers_observe_needs_a_person_except_in_maintenance() {
    let mut site = Site::new();
    site.checks_of(3).hypervisor_down_for = Some(Millis(31_000));
    site.checks_of(3).failed_probes.insert("a.example".into(), ProbeFailure::NotSent("denied".into()));
    (1..=3).for_each(|voter| site.break_bmc(voter, 3));
    let codes = [Code::HypervisorDown, Code::Unfenceable, Code::ProbesNotSent];
    assert_eq!(codes.map(|code| site.found(code)[0].needs_person()), [true; 3]);
    site.maintain(3);
    assert_eq!(codes.map(|code| site.found(code)[0].needs_person()), [false; 3]);
}

#[test]
fn a_quarantine_is_a_note() {
    let mut site = Site::new();
    site.edit_host(3, |row| row.life.quarantined_until = Some(ClusterTime(7_200_000)));
    assert_eq!((site.wait(60).found(Code::Quarantined).len(), site.alarms().len()), (1, 0));
}

#[test]
fn the_advice_for_a_planned_stop_says_how_much_grace_is_left() {
    let mut site = Site::new();
    site.reboot(1);
    site.checks_of(1).is_unheard = true;
    assert!(advice(site.wait(200), Code::Rebooting).ends_with(" The grace of host1 ends in 12 min."));
    assert_eq!(site.texts(Code::NotHeard), NONE, "its silence is explained");
    site.maintain(1);
    assert!(!advice(&mut site, Code::Rebooting).contains("grace"));
}

#[test]
fn the_advice_names_a_cancelled_fence() {
    let mut site = unclear(Uncertainty::NeverSeen);
    site.edit_host(1, |row| row.life.cancelled = true);
    assert!(advice(site.wait(200), Code::Silent).starts_with("An operator cancelled its fence"));
}

#[test]
fn a_host_without_a_device_is_unfenceable_only_if_it_has_no_fallback_either() {
    const FSID: &str = "0a1b2c3d-0000-4000-8000-00000000abcd";
    let is_unfenceable = |version, opt_in: fn(&mut Segment)| {
        let mut site = unclear(Uncertainty::Waiting);
        site.edit_cluster(|cluster| cluster.version = Version(version));
        let mut reading = StoreReading::identified(crate::fallback::ceph_identity(FSID));
        reading.client_address = "192.0.2.1".into();
        let stores = [(Store::Ceph(Default::default()), reading)].into();
        site.edit_details(1, |details| *details.storage = Some(StorageReport { stores, ..Default::default() }));
        site.edit_segment(opt_in);
        site.edit_host(1, |row| row.enrolment.as_mut().unwrap().levels.clear());
        advice(site.wait(2), Code::Silent).starts_with("The cluster cannot fence it")
    };
    let with_ceph = |segment: &mut Segment| segment.policy.fencing.ceph = FSID.parse().unwrap();
    assert!(!is_unfenceable(5, with_ceph));
    assert!(is_unfenceable(6, with_ceph), "it has no guest on Ceph");
    assert!(is_unfenceable(6, |segment| segment.policy.fencing.bmc_heartbeat = true));
    assert!(is_unfenceable(6, |segment| segment.policy.fencing.watchdog.0 = Some("/srv/mailboxes".into())), "no drill");
}

#[test]
fn a_silent_host_whose_bmc_is_silent_too_is_promised_no_recovery() {
    let mut site = unclear(Uncertainty::Waiting);
    assert!(advice(site.wait(2), Code::Silent).contains("its guests can be recovered"));
    (1..=3).for_each(|voter| site.break_bmc(voter, 1));
    assert!(advice(&mut site, Code::Silent).contains("cannot prove that it is off"));
    site.rig.ok(Change::Disarm { reason: "work".into() });
    let advice = advice(&mut site, Code::Silent);
    assert!(advice.contains("arming alone recovers nothing") && advice.contains("confirm-dead host1"), "{advice}");
}

#[test]
fn a_silent_host_names_the_guests_that_its_fence_would_not_bring_back() {
    let mut site = unclear(Uncertainty::Waiting);
    assert!(!advice(site.wait(2), Code::Silent).contains("would not bring back"));
    site.edit_segment(|segment| segment.evacuation_enabled = false);
    let advice = advice(&mut site, Code::Silent);
    assert!(advice.contains("A fence would not bring back vm11: segment default"), "{advice}");
}

#[test]
fn a_fence_whose_devices_fail_asks_for_a_confirmation_at_once_and_of_no_other_host() {
    let mut site = Site::new();
    site.rig.decide(1);
    assert_eq!(site.alarms(), NONE);
    (1..=3).for_each(|voter| site.break_bmc(voter, 1));
    assert_eq!(site.alarms()[0], "silent");
    let all = String::from_iter(site.health().findings.iter().map(|finding| finding.advice.to_string()));
    assert_eq!([all.matches("confirm-dead host1").count(), all.matches("confirm-dead").count()], [1, 1]);
}

#[test]
fn agents_that_are_missed_together_are_not_blamed_one_by_one() {
    let mut site = unclear(Uncertainty::AgentSilent);
    assert!(advice(&mut site, Code::Degraded).contains("host fence host1"));
    site.checks_of(2).is_unheard = true;
    site.checks_of(3).is_unheard = true;
    for code in [Code::Degraded, Code::NotHeard] {
        let advice = advice(&mut site, code);
        assert!(advice.starts_with("Several agents are missed at once") && !advice.contains("fence"), "{advice}");
    }
}
