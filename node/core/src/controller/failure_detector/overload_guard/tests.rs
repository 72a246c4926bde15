use quorumfence_machine::Evidence;
use tokio::sync::mpsc;

use super::*;
use crate::controller::Backlog;
use crate::sample::host;

/// A controller to which `a` and `b` are silent. `a` has no connection; that of `b` is open and empty.
struct Fixture {
    overload_guard: OverloadGuard,
    local: LocalState,
    unprobed: Option<HostId>,
}

impl Fixture {
    fn new() -> Self {
        let mut fixture =
            Self { overload_guard: OverloadGuard::default(), local: LocalState::default(), unprobed: None };
        fixture.local.view.hosts = ["a", "b"].map(|name| (host(name), HostObservation::default())).into();
        fixture.add_session("b", Backlog::default());
        fixture
    }

    fn add_session(&mut self, name: &str, backlog: Backlog) -> u64 {
        self.local.add_session(&host(name), mpsc::channel(1).0, backlog)
    }

    fn others_connect(&mut self, numbers: Range<usize>) {
        for number in numbers {
            self.add_session(&format!("other{number}"), Backlog::default());
        }
    }

    fn disconnect(&mut self, name: &str, at: u64) {
        self.local.disconnected.insert(host(name), Disconnect { at: Millis(at), was_kept_waiting: false });
    }

    /// `a` disconnects at time 0, and `others` more hosts within two seconds.
    fn a_disconnects_with(others: usize) -> Self {
        let mut fixture = Self::new();
        fixture.disconnect("a", 0);
        (0..others).for_each(|number| fixture.disconnect(&format!("other{number}"), 2000));
        fixture
    }

    /// Returns the hosts for which this verdict is not withheld.
    fn cast(&mut self, verdict: Verdict, now: u64) -> Vec<String> {
        let mut votes = ["a", "b"].map(|name| Vote { host: host(name), verdict, evidence: Evidence::default() });
        let is_unprobed = |host: &HostId, _: &HostObservation| Some(host) == self.unprobed.as_ref();
        self.overload_guard.withhold(votes.iter_mut(), &mut self.local, is_unprobed, Millis(now));
        let stay = votes.iter().filter(|vote| vote.verdict != Verdict::CannotTell(Uncertainty::CutOff));
        stay.inspect(|vote| assert_eq!(vote.verdict, verdict)).map(|vote| vote.host.to_string()).collect()
    }

    fn voted_dead(&mut self, now: u64) -> Vec<String> {
        self.cast(Verdict::Unreachable, now)
    }
}

#[test]
fn a_host_is_not_silent_for_as_long_as_its_data_is_unread_and_is_counted_once() {
    let mut fixture = Fixture::new();
    fixture.add_session("a", Backlog::new(|| true));
    for now in [0, 20_000, 600_000] {
        assert_eq!(fixture.voted_dead(now), ["b"]);
    }
    assert_eq!(fixture.local.local_counters.verdicts_withheld, 1);
}

#[test]
fn what_a_bmc_says_counts_whatever_waits() {
    let mut fixture = Fixture::new();
    fixture.add_session("a", Backlog::new(|| true));
    assert_eq!(fixture.cast(Verdict::PoweredOff, 0), ["a", "b"]);
}

#[test]
fn a_host_is_not_voted_dead_before_it_was_probed() {
    let mut fixture = Fixture { unprobed: Some(host("b")), ..Fixture::new() };
    assert_eq!(fixture.voted_dead(0), ["a"]);
}

#[test]
fn an_agent_that_was_kept_waiting_and_disconnected_has_time_to_reconnect() {
    let mut fixture = Fixture::new();
    fixture.local.disconnected.insert(host("a"), Disconnect { at: Millis::ZERO, was_kept_waiting: true });
    assert_eq!(fixture.voted_dead(15_000), ["b"]);
    assert_eq!(fixture.voted_dead(15_001), ["a", "b"]);
}

/// When thousands of hosts reconnect, the last get through more than five seconds after the first half.
#[test]
fn a_host_without_a_connection_is_not_voted_dead_until_the_storm_is_over() {
    let mut fixture = Fixture::new();
    for second in 0..60 {
        fixture.others_connect(second * STORM_HOSTS..(second + 1) * STORM_HOSTS);
        assert_eq!(fixture.voted_dead(second as u64 * 1000), ["b"]);
    }
    assert_eq!(fixture.voted_dead(64_000), ["b"]);
    assert_eq!(fixture.voted_dead(64_001), ["a", "b"]);
}

#[test]
fn an_endless_storm_holds_a_verdict_back_for_five_minutes() {
    let mut fixture = Fixture::new();
    let first = (0..600).find(|second| {
        fixture.others_connect(0..STORM_HOSTS);
        fixture.voted_dead(second * 1000) == ["a", "b"]
    });
    assert_eq!(first, Some(301));
}

#[test]
fn a_host_without_a_connection_has_time_to_reconnect_after_acceptor_lag() {
    let mut fixture = Fixture::new();
    let ticks = [(0, 500), (0, 501), (5500, 5501), (5500, 5502)].map(|(acceptor_ran_at, now)| {
        fixture.local.acceptor_ran_at = Some(Millis(acceptor_ran_at));
        fixture.voted_dead(now).concat()
    });
    assert_eq!(ticks, ["ab", "b", "b", "ab"]);
}

#[test]
fn constant_acceptor_lag_excuses_for_five_minutes_and_a_later_storm_excuses_again() {
    let mut fixture = Fixture::new();
    fixture.local.acceptor_ran_at = Some(Millis::ZERO);
    assert_eq!((1..600).find(|second| fixture.voted_dead(second * 1000) == ["a", "b"]), Some(302));
    fixture.others_connect(0..STORM_HOSTS);
    assert_eq!(fixture.voted_dead(303_000), ["b"]);
}

#[test]
fn a_few_agents_are_no_storm_however_often_they_reconnect() {
    let mut fixture = Fixture::new();
    for now in 0..100 {
        // With `b` they are one short.
        fixture.others_connect(2..STORM_HOSTS);
        assert_eq!(fixture.voted_dead(now), ["a", "b"]);
    }
}

#[test]
fn a_host_in_a_mass_disconnect_is_excused_for_five_minutes_also_when_the_others_are_back() {
    let mut fixture = Fixture::a_disconnects_with(STORM_HOSTS - 1);
    assert_eq!(fixture.voted_dead(3000), ["b"]);
    for (number, now) in (0..STORM_HOSTS - 1).zip((4000..).step_by(1000)) {
        fixture.others_connect(number..number + 1);
        assert_eq!(fixture.voted_dead(now), ["b"]);
    }
    assert_eq!(fixture.voted_dead(300_000), ["b"]);
    assert_eq!(fixture.voted_dead(300_001), ["a", "b"]);
}

#[test]
fn a_host_that_disconnected_with_fewer_is_voted_dead_at_once() {
    assert_eq!(Fixture::a_disconnects_with(STORM_HOSTS - 2).voted_dead(3000), ["a", "b"]);
}

#[test]
fn a_mass_disconnect_excuses_no_other_host() {
    let mut fixture = Fixture::a_disconnects_with(STORM_HOSTS);
    fixture.local.disconnected.remove(&host("a"));
    assert_eq!(fixture.voted_dead(3000), ["a", "b"]);
}

#[test]
fn an_agent_that_got_through_is_excused_no_more() {
    let mut fixture = Fixture::a_disconnects_with(STORM_HOSTS);
    assert_eq!(fixture.voted_dead(3000), ["b"]);
    let session_id = fixture.add_session("a", Backlog::default());
    assert_eq!(fixture.voted_dead(3001), ["a", "b"]);
    fixture.local.remove_session(&host("a"), session_id);
    assert_eq!(fixture.voted_dead(3002), ["a", "b"]);
}
