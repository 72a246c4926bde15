//! Causes, deadlines, and the present state of guests.

use super::*;
use crate::command::Change;
use crate::event::Event;
use crate::guest::GuestEvent;
use crate::health::GuestState;
use crate::outcome::InstanceState;
use crate::store::{NetworkDisk, StorageReport, Store, StoreReading, StoreStatus};

#[test]
fn a_dead_host_is_one_alarm_with_its_guest_its_controller_and_its_bmc_below_it() {
    let mut site = Site::new();
    site.voter(3).boot = Some(boot(1));
    site.wait(60);
    site.inputs.observations.controllers.remove(&ControllerId(3));
    site.voter(1).answering.remove(&ControllerId(3));
    (1..=2).for_each(|voter| site.break_bmc(voter, 1));
    site.rig.vote_all(1, Verdict::PoweredOff);
    assert_eq!(site.wait(120).alarms(), ["off", " down", " unfenceable", " no_room", " voter_missing"]);
}

#[test]
fn a_trouble_from_before_a_reboot_is_not_excused_by_it() {
    let mut site = Site::new();
    site.edit_guest(|guest, _| guest.memory_mib = 2000);
    site.wait(60).reboot(3);
    assert_eq!(site.alarms(), ["no_room"]);
}

#[test]
fn a_planned_reboot_and_all_that_follows_need_nobody_until_its_grace_ends() {
    let mut site = Site::new();
    site.reboot(3);
    (1..=3).for_each(|voter| site.break_bmc(voter, 3));
    assert_eq!(site.wait(890).alarms(), NONE);
    assert_eq!(site.health().assessment.tally(None).recovered, 0, "the forecast is not excused");
    assert_eq!(site.wait(20).alarms()[0], "silent");
}

#[test]
fn an_unknown_forecast_needs_a_person_once_it_lasts() {
    let mut site = Site::new();
    site.inputs.observations.controllers.retain(|id, _| id.0 == 1);
    assert_eq!(site.wait(89).alarms(), NONE);
    assert_eq!(site.wait(1).alarms(), ["too_few_voters"; 2], "the third host has no guest");
}

#[test]
fn the_end_of_a_migration_is_no_double_run_unless_it_lasts_and_a_second_start_is_one_at_once() {
    for booted in [false, true] {
        let mut site = Site::new();
        let mut report = Rig::list(3, &[FIRST]);
        *report.details = Some(Arc::default());
        *report.instances[0].details = Some(Arc::new(GuestDetails { booted, ..GuestDetails::default() }));
        site.rig.ok(Change::AgentReport { host: host(3), report });
        assert_eq!(
            matches!(site.rig.last_event(), Event::InstanceChanged { what: GuestEvent::StartedTwice, .. }),
            booted
        );
        assert_eq!(site.health().needs_person(), booted);
        assert_eq!(site.health().guest_problems.len(), usize::from(booted));
        assert_eq!(site.wait(30).alarms(), ["runs_twice"]);
    }
}

#[test]
fn the_old_list_of_a_source_that_is_not_heard_shows_a_double_run_only_after_a_second_start() {
    for booted in [false, true] {
        let mut site = Site::new();
        site.rig.vote_all(1, Verdict::CannotTell(Uncertainty::Waiting));
        let mut report = Rig::list(3, &[FIRST]);
        *report.details = Some(Arc::default());
        *report.instances[0].details = Some(Arc::new(GuestDetails { booted, ..GuestDetails::default() }));
        site.rig.ok(Change::AgentReport { host: host(3), report });
        assert_eq!(site.wait(30).found(Code::RunsTwice).len(), usize::from(booted));
        assert!(site.health().headline().contains("vm11"), "the guest must not pass for healthy");
    }
}

#[test]
fn a_guest_that_has_migrated_away_has_a_grace_unless_no_host_was_known_as_its_target() {
    for has_target in [false, true] {
        let mut site = Site::new();
        if has_target {
            let mut report = Rig::list(2, &[FIRST]);
            *report.details = Some(Arc::default());
            report.instances[0].state = InstanceState::Moving;
            site.rig.ok(Change::AgentReport { host: host(2), report });
        }
        let mut report = Rig::list(1, &[FIRST]);
        *report.details = Some(Arc::default());
        report.instances[0].state = InstanceState::Migrated;
        *report.instances[0].details = Some(Arc::default());
        site.rig.ok(Change::AgentReport { host: host(1), report });
        assert_eq!(site.found(Code::Down)[0].needs_person(), !has_target);
        assert!(site.wait(90).found(Code::Down)[0].needs_person());
    }
}

#[test]
fn a_guest_on_storage_that_takes_no_writes_is_stalled_and_not_protected() {
    let mut site = Site::new();
    let pool = Store::Ceph(Default::default());
    let disk = NetworkDisk { store: pool.clone(), image: "db".into(), is_written: true };
    site.edit_guest(|_, details| *details.network_disks = vec![disk]);
    for (number, status) in [(1, StoreStatus::Failed), (2, StoreStatus::Reached), (3, StoreStatus::Reached)] {
        let stores = [(pool.clone(), StoreReading { status, ..StoreReading::identified("ceph".into()) })].into();
        site.edit_details(number, |details| {
            *details.storage = Some(StorageReport { stores, ..StorageReport::default() })
        });
    }
    assert_eq!(site.alarms(), ["storage_lost", " down"]);
    assert_eq!(site.health().guests[&instance(FIRST)], GuestState::Stalled);
    assert_eq!(site.health().assessment.tally(None).recovered, 1);
}

#[test]
fn the_first_alarm_about_a_silent_agent_says_what_follows_if_the_host_is_frozen() {
    let mut site = Site::new();
    site.rig.vote_all(1, Verdict::CannotTell(Uncertainty::AgentSilent));
    let advice = |site: &mut Site| site.found(Code::Degraded)[0].advice.to_string();
    assert!(advice(site.wait(5)).starts_with("The cluster will not power it off."));
    site.edit_segment(|segment| segment.policy.reactions.failures = "frozen".parse().unwrap());
    assert!(
        advice(&mut site).starts_with("If its BMC shows that it is frozen, the cluster powers it off after 5 min.")
    );
}

#[test]
fn a_paused_guest_is_no_alarm_and_an_unknown_element_or_a_lost_tag_is() {
    let mut site = Site::new();
    site.edit_guest(|_, details| details.notes.is_paused = true);
    assert_eq!(site.health().guests[&instance(FIRST)], GuestState::Paused);
    assert_eq!(site.wait(1000).alarms(), NONE);
    site.edit_guest(|_, details| details.notes.unknown_element = "pstore".into());
    assert_eq!(site.alarms(), ["storage_unchecked"]);
    site.edit_guest(|guest, _| (guest.ha_enabled, *guest.tracking.lost_protection) = (false, true));
    assert_eq!(site.wait(30).alarms(), ["protection_lost"]);
}
