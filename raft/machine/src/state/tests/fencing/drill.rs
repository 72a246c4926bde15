//! Fence drills: each fencing level switches an empty host off and on.

use crate::command::{Change, Verdict};
use crate::device::{DrillRecord, Trust, Wiring};
use crate::drill::{DrillFailure, DrillPhase};
use crate::event::Event;
use crate::id::ControllerId;
use crate::lifecycle::{Hold, HostEvent, HostStep, StopKind};
use crate::outcome::{Doubt, Outcome, Power, Refusal};
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::state::Host;
use crate::state::fence::access;
use crate::state::tests::hosts::lifecycle::{announce, lead};
use crate::state::tests::rig::{Rig, boot, host};
use crate::time::{Millis, WallMillis};
use crate::work::PowerWork;

const DONE: Outcome<()> = Outcome::Observed(());

fn step(step: HostStep) -> Change {
    Change::Host { host: host(1), step }
}

fn drill(level: Option<u8>) -> Change {
    step(HostStep::Drill { level, assume_empty: false })
}

fn first(rig: &Rig) -> &Host {
    rig.state.host(&host(1)).unwrap()
}

fn phase(rig: &Rig) -> Option<(u8, DrillPhase)> {
    first(rig).life.drill.map(|drill| (drill.level, drill.phase))
}

fn work(rig: &Rig) -> Option<PowerWork> {
    rig.state.power_work(first(rig))
}

/// Host 1 has two levels, is empty, and is in maintenance.
fn prepared() -> Rig {
    let mut rig = Rig::green().upgraded();
    rig.ok(rig.enrolment(1, 2));
    rig.report(1, 1, &[]);
    rig.ok(Change::HostMaintenance { host: host(1), reason: Some("a drill".into()) });
    rig
}

/// Lets the leader begin the power-off of a host in this boot.
fn begin(rig: &mut Rig, boot_number: u8) {
    rig.vote_all(1, Verdict::Alive { boot: boot(boot_number) });
    lead(rig, rig.clock);
}

fn started(level: Option<u8>) -> Rig {
    let mut rig = prepared();
    rig.ok(drill(level));
    begin(&mut rig, 1);
    rig
}

fn permit(work: &PowerWork) -> Change {
    step(HostStep::PowerPermit { job: work.job, executor: ControllerId(1), life: Millis(20_000) })
}

/// Carries out the drill's next order as soon as it is allowed.
pub(super) fn switch(rig: &mut Rig, power: Power, outcome: Outcome<()>) {
    let work = work(rig).unwrap();
    assert_eq!(work.power, power);
    rig.clock = rig.clock.max(work.not_before.0);
    let Reply::Permit(permit) = rig.ok(permit(&work)) else { panic!("no permit") };
    rig.clock += 1000;
    rig.ok(step(HostStep::PowerResult { permit, outcome }));
}

fn come_back(rig: &mut Rig, boot_number: u8) {
    rig.clock += 5000;
    rig.report(1, boot_number, &[]);
    rig.vote_all(1, Verdict::Alive { boot: boot(boot_number) });
    for _ in 0..5 {
        rig.report(1, boot_number, &[]);
        lead(rig, rig.clock);
    }
}

fn failed(level: u8, why: DrillFailure) -> Event {
    Event::HostChanged { host: host(1), what: HostEvent::DrillFailed { level, why } }
}

#[test]
fn each_level_is_switched_off_and_on_and_its_times_are_recorded() {
    let mut rig = started(None);
    let mut expected = Vec::new();
    for (level, next_boot) in [(0, 11), (1, 12)] {
        assert_eq!(phase(&rig), Some((level, DrillPhase::Off)));
        assert_eq!(work(&rig).unwrap().devices[0].address, format!("127.0.0.1:{level}"));
        switch(&mut rig, Power::Off, DONE);
        rig.vote_all(1, Verdict::PoweredOff);
        switch(&mut rig, Power::On, DONE);
        come_back(&mut rig, next_boot);
        expected.push(Some(DrillRecord { at: WallMillis(rig.clock), off_took: Millis(1000), boot_took: Millis(5000) }));
        begin(&mut rig, next_boot);
    }
    assert_eq!(phase(&rig), None);
    assert_eq!(first(&rig).devices().map(|device| device.details.status.drill).collect::<Vec<_>>(), expected);
    assert!(first(&rig).levels().iter().all(|level| level.wiring() == Some(Wiring::Drilled)));

    let address = "127.0.0.1:1".into();
    rig.ok(Change::DeviceCredentials {
        host: host(1),
        address,
        user: "other".into(),
        sealed_password: vec![1],
        suite: None,
    });
    let levels = first(&rig).levels().iter().map(|level| (level.is_usable(), level.devices[0].details.status.drill));
    assert_eq!(Vec::from_iter(levels), [(true, expected[0]), (false, None)]);
}

#[test]
fn only_an_empty_host_in_maintenance_of_an_armed_cluster_is_drilled() {
    type Spoil = fn(&mut Rig);
    let spoilers: [(Spoil, &str); 4] = [
        (|rig| _ = rig.ok(Change::HostMaintenance { host: host(1), reason: None }), "not in maintenance"),
        (|rig| rig.report(1, 1, &[1]), "may run guests"),
        (|rig| rig.vote_all(1, Verdict::Unreachable), "must be up"),
        (|rig| _ = rig.ok(Change::Disarm { reason: "work".into() }), "disarmed"),
    ];
    for (spoil, why) in spoilers {
        let mut rig = prepared();
        spoil(&mut rig);
        let refusal = rig.refused(drill(None)).to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
    assert_eq!(prepared().refused(drill(Some(2))), Rejected::Invalid("host host1 has 2 fencing level(s)".into()));
}

#[test]
fn a_guest_that_starts_before_the_order_holds_it_back() {
    let mut rig = started(None);
    let order = work(&rig).unwrap();
    rig.report(1, 1, &[1]);
    assert_eq!(rig.refused(permit(&order)), Rejected::NoParent(order.job));
    lead(&mut rig, 120_000);
    assert_eq!((phase(&rig), rig.last_event()), (None, failed(0, DrillFailure::Held)));
}

#[test]
fn a_level_that_switches_another_machine_is_distrusted_and_that_machine_is_powered_on_again() {
    let mut rig = started(None);
    switch(&mut rig, Power::Off, DONE);
    switch(&mut rig, Power::On, DONE);
    assert_eq!((phase(&rig), rig.last_event()), (None, failed(0, DrillFailure::StillRuns)));
    let trust: Vec<Trust> = first(&rig).devices().map(|device| device.trust()).collect();
    assert_eq!(trust, [Trust::Distrusted, Trust::Trusted]);
}

#[test]
fn the_power_returns_only_when_no_power_off_can_arrive() {
    let mut rig = started(Some(1));
    switch(&mut rig, Power::Off, Outcome::Unknown(Doubt::Timeout));
    rig.clock = 49_999;
    assert!(matches!(rig.refused(permit(&work(&rig).unwrap())), Rejected::Held(_)));
    switch(&mut rig, Power::On, DONE);
    assert_eq!((phase(&rig), rig.last_event()), (None, failed(1, DrillFailure::PowerOff)));
}

#[test]
fn a_cancelled_drill_restores_the_power_if_an_order_may_have_left() {
    let cancel = || step(HostStep::Cancel { reason: "the wrong host".into() });
    let mut rig = started(None);
    rig.ok(cancel());
    assert_eq!((phase(&rig), rig.last_event()), (None, failed(0, DrillFailure::Cancelled)));

    let mut rig = started(None);
    rig.ok(permit(&work(&rig).unwrap()));
    rig.ok(cancel());
    switch(&mut rig, Power::On, DONE);
    assert_eq!((phase(&rig), rig.last_event()), (None, failed(0, DrillFailure::Cancelled)));
}

#[test]
fn a_host_that_boots_after_a_cancelled_drill_is_not_fenced_when_its_maintenance_ends() {
    let mut rig = started(Some(0));
    switch(&mut rig, Power::Off, DONE);
    rig.vote_all(1, Verdict::PoweredOff);
    switch(&mut rig, Power::On, DONE);
    rig.ok(step(HostStep::Cancel { reason: "it takes too long".into() }));
    rig.ok(Change::HostMaintenance { host: host(1), reason: None });

    rig.vote_all(1, Verdict::Unreachable);
    let now = rig.clock;
    lead(&mut rig, now);
    assert_eq!(first(&rig).fence(), None);
    assert_eq!(access::to_host(&rig.state, first(&rig), rig.state.clock()), Err(Reason::Host(Hold::Cancelled)));

    come_back(&mut rig, 11);
    assert_eq!(first(&rig).up_boot(), Some(boot(11)));
    assert!(!first(&rig).life.cancelled);
}

#[test]
fn a_host_that_stays_off_after_its_outlets_is_powered_on_through_its_bmc_and_at_last_given_up() {
    let mut rig = started(Some(1));
    switch(&mut rig, Power::Off, DONE);
    rig.vote_all(1, Verdict::PoweredOff);
    switch(&mut rig, Power::On, DONE);
    assert_eq!(work(&rig).unwrap().devices[0].address, "127.0.0.1:0");
    switch(&mut rig, Power::On, DONE);
    assert_eq!(work(&rig), None);
    lead(&mut rig, 1_000_000);
    assert_eq!((phase(&rig), rig.last_event()), (None, failed(1, DrillFailure::NoReturn)));
}

#[test]
fn changes_to_a_host_are_refused_during_its_drill() {
    let mut rig = started(None);
    let end = Change::HostMaintenance { host: host(1), reason: None };
    for change in [end, rig.enrolment(1, 1), drill(None), step(HostStep::Remove), step(HostStep::PowerOn)] {
        let refusal = rig.refused(change).to_string();
        assert!(refusal.contains("is in a fence drill"), "{refusal}");
    }
}

#[test]
fn a_drill_that_silences_another_host_fails_and_names_it() {
    for (silent, why) in [(&[2][..], DrillFailure::StillRuns), (&[1, 2], DrillFailure::PowerOff)] {
        let mut rig = started(None);
        switch(&mut rig, Power::Off, DONE);
        silent.iter().for_each(|number| rig.vote_all(*number, Verdict::Unreachable));
        switch(&mut rig, Power::On, DONE);
        assert_eq!(rig.last_event(), failed(0, why));
        assert!(rig.state.events_from(0).any(|record| record.message().contains("host2, which fell silent")));
        let usable = [1, 2, 3].map(|number| rig.state.host(&host(number)).unwrap().levels()[0].is_usable());
        assert_eq!(usable, [false, why != DrillFailure::StillRuns, true]);
    }
}

fn assert_refuted(rig: &Rig) {
    assert_eq!((phase(rig), rig.last_event()), (None, failed(1, DrillFailure::StillRuns)));
    let level = &first(rig).levels()[1];
    assert_eq!((level.is_distrusted(), level.wiring()), (true, Some(Wiring::Unconfirmed)));
}

#[test]
fn a_host_that_was_silent_for_another_reason_fails_the_drill_when_it_is_heard_again() {
    let mut rig = started(Some(1));
    switch(&mut rig, Power::Off, DONE);
    rig.vote_all(1, Verdict::Unreachable);
    switch(&mut rig, Power::On, DONE);
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    let clock = rig.clock;
    lead(&mut rig, clock);
    assert_refuted(&rig);
}

#[test]
fn a_host_that_boots_while_its_outlets_are_off_fails_the_drill() {
    let mut rig = started(Some(1));
    switch(&mut rig, Power::Off, DONE);
    come_back(&mut rig, 11);
    switch(&mut rig, Power::On, DONE);
    assert_refuted(&rig);
}

#[test]
fn a_host_that_boots_after_a_power_on_without_a_result_passes_the_drill() {
    let mut rig = started(Some(1));
    switch(&mut rig, Power::Off, DONE);
    rig.vote_all(1, Verdict::PoweredOff);
    let power_on = work(&rig).unwrap();
    rig.clock = power_on.not_before.0;
    rig.ok(permit(&power_on));
    come_back(&mut rig, 11);
    switch(&mut rig, Power::On, DONE);
    come_back(&mut rig, 11);
    assert_eq!((phase(&rig), first(&rig).levels()[1].wiring()), (None, Some(Wiring::Drilled)));
}

#[test]
fn a_host_that_announced_its_stop_passes_no_level() {
    let mut rig = started(Some(0));
    switch(&mut rig, Power::Off, DONE);
    announce(&mut rig, 1, Some(StopKind::Agent));
    rig.vote_all(1, Verdict::Unreachable);
    switch(&mut rig, Power::On, DONE);
    assert_eq!(rig.last_event(), failed(0, DrillFailure::PowerOff));
}

#[test]
fn a_level_is_distrusted_if_the_hosts_bmc_read_on_while_it_was_off() {
    let mut rig = started(Some(1));
    switch(&mut rig, Power::Off, Outcome::Refused(Refusal::StillRuns));
    rig.vote_all(1, Verdict::Unreachable);
    switch(&mut rig, Power::On, DONE);
    assert_eq!(rig.last_event(), failed(1, DrillFailure::StillRuns));
    assert!(first(&rig).levels()[1].is_distrusted());
}
