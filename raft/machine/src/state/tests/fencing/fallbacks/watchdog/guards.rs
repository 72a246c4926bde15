//! Each condition of self-fencing, failing alone.

use super::super::blocklist::proven_record;
use super::*;
use crate::command::Actor;
use crate::fallback::Blocklisting;
use crate::openstack::servers::ServerList;
use crate::state::fallback::{Transition, lease, next_transition};

fn also_blocklisted(rig: &Rig, boot_number: u8) -> Host {
    let mut host = first(rig).clone();
    host.life.fallbacks.as_mut().unwrap().blocklisting =
        Some(Blocklisting { boot: boot(boot_number), ..proven_record() });
    host
}

#[test]
fn the_lease_of_a_blocklisted_boot_is_revoked_and_awaited_unless_an_operator_has_cancelled() {
    let rig = armed(Version::NEWEST);
    assert_eq!([11, 12].map(|boot| lease::is_awaited(&rig.state, &also_blocklisted(&rig, boot))), [true, false]);
    let mut host = also_blocklisted(&rig, 11);
    assert_eq!(
        next_transition(&rig.state, &host, rig.state.clock()),
        Some(Transition::Lease(lease::Transition::Revoke))
    );
    host.life.cancelled = true;
    assert_eq!(next_transition(&rig.state, &host, rig.state.clock()), None);
}

#[test]
fn a_drill_needs_an_operator_a_host_that_is_heard_and_empty_and_a_peer_that_is_heard() {
    type Cause = fn(&mut Rig);
    let causes: [(Cause, &str); 6] = [
        (|rig| rig.by = Actor::Controller(ControllerId(1)), "only an operator"),
        (|rig| rig.vote_all(1, Verdict::CannotTell(Uncertainty::Waiting)), "sending heartbeats"),
        (|rig| report(rig, 1, 1, &[], FeederReport { driver: String::new(), ..feeder() }), "still examining"),
        (|rig| rig.vote_all(2, Verdict::CannotTell(Uncertainty::Waiting)), "no other host"),
        (|rig| report(rig, 2, 2, &[2], FeederReport { directory_id: "local".into(), ..feeder() }), "no other host"),
        (
            |rig| {
                let servers = ServerList { moving: [instance(4)].into(), ..ServerList::default() };
                let busy = with_servers(first(rig), servers);
                rig.state.hosts.insert(host(1), busy);
            },
            "it runs a guest",
        ),
    ];
    for (cause, words) in causes {
        let mut rig = drained(Version::NEWEST);
        cause(&mut rig);
        let refusal = rig.refused(step(FallbackStep::Drill)).to_string();
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[test]
fn a_watchdog_with_a_short_timeout_may_fire_before_the_full_lease() {
    let mut rig = drilling(Version::NEWEST);
    let fallbacks = rig.state.hosts.get_mut(&host(1)).unwrap().life.fallbacks.as_mut().unwrap();
    fallbacks.lease.as_mut().unwrap().timeout = Millis(2000);
    fall_silent(&mut rig, 99_000, Uncertainty::Waiting);
    assert_eq!(come_back(&mut rig), Ok(()));
}

#[test]
fn no_lease_is_offered_to_another_watchdog_to_a_broken_one_or_without_guests() {
    let mut rig = offered(Version::NEWEST);
    report(&mut rig, 1, 11, &[], feeder());
    assert_eq!((advance(&mut rig), stage(&rig)), (vec![], None), "nothing was armed");
    let servers = ServerList { running: [instance(4)].into(), ..ServerList::default() };
    assert!(rig.state.wants_watchdog(&with_servers(first(&rig), servers)));

    for unfit in
        [FeederReport { driver: "other".into(), ..feeder() }, FeederReport { problem: "busy".into(), ..feeder() }]
    {
        report(&mut rig, 1, 11, &[4], unfit);
        advance(&mut rig);
        assert_eq!(stage(&rig), None);
    }
}

#[test]
fn a_lease_ends_with_its_boot_and_only_a_living_watchdog_is_reported_as_released() {
    for (boot_number, guests, events) in [(11, &[][..], 1), (12, &[4], 0)] {
        let mut rig = armed(Version::NEWEST);
        report(&mut rig, 1, boot_number, guests, feeder());
        assert_eq!((advance(&mut rig).len(), stage(&rig)), (events, None));
    }
}

#[test]
fn a_watchdog_counts_as_armed_from_its_feeders_word_until_its_host_is_fenced() {
    assert!(!first(&offered(Version::NEWEST)).has_armed_watchdog());
    let mut rig = revoked();
    assert!(first(&rig).has_armed_watchdog());
    close_mailbox(&mut rig);
    rig.clock += WAIT;
    rig.ok(expire(&rig));
    assert!(!first(&rig).has_armed_watchdog());
}

#[test]
fn a_drilled_host_that_is_heard_is_not_spared() {
    let mut rig = drilling(Version::NEWEST);
    advance(&mut rig);
    assert_eq!(stage(&rig), Some(LeaseStage::Closed));
}

#[test]
fn an_old_drill_is_not_voided_during_a_fence() {
    let mut rig = armed(Version(5)).upgraded();
    let notes = Added(WatchdogNotes { has_pretimeout: true, ..WatchdogNotes::default() });
    let feeder = FeederReport { notes, ..armed_feeder(&rig) };
    report(&mut rig, 1, 11, &[4], feeder);
    rig.decide(1);
    advance(&mut rig);
    assert!(first(&rig).has_drilled_watchdog());
}
