use quorumfence_machine::Evidence;
use tokio::sync::mpsc;

use super::*;
use crate::controller::Backlog;
use crate::sample::host;

/// A controller to which `a` and `b` are silent. `a` has no connection; that of `b` is open and empty.
struct Rig {
    behind: Behind,
    board: Board,
    unprobed: Option<HostId>,
}

impl Rig {
    fn new() -> Self {
        let mut rig = Self { behind: Behind::default(), board: Board::default(), unprobed: None };
        rig.board.view.hosts = ["a", "b"].map(|name| (host(name), Sight::default())).into();
        rig.sit("b", Backlog::default());
        rig
    }

    fn sit(&mut self, name: &str, backlog: Backlog) -> u64 {
        self.board.sit(&host(name), mpsc::channel(1).0, backlog)
    }

    fn others_call(&mut self, numbers: Range<usize>) {
        for number in numbers {
            self.sit(&format!("other{number}"), Backlog::default());
        }
    }

    fn hang_up(&mut self, name: &str, at: u64) {
        self.board.hung_up.insert(host(name), HungUp { at: Millis(at), was_kept_waiting: false });
    }

    /// `a` disconnects at time 0, and `others` more hosts within two seconds.
    fn a_hangs_up_with(others: usize) -> Self {
        let mut rig = Self::new();
        rig.hang_up("a", 0);
        (0..others).for_each(|number| rig.hang_up(&format!("other{number}"), 2000));
        rig
    }

    /// Returns the hosts for which this verdict is not withheld.
    fn cast(&mut self, verdict: Verdict, now: u64) -> Vec<String> {
        let mut votes = ["a", "b"].map(|name| Vote { host: host(name), verdict, evidence: Evidence::default() });
        let is_unprobed = |host: &HostId, _: &Sight| Some(host) == self.unprobed.as_ref();
        self.behind.withhold(votes.iter_mut(), &mut self.board, is_unprobed, Millis(now));
        let stay = votes.iter().filter(|vote| vote.verdict != Verdict::CannotTell(Uncertainty::CutOff));
        stay.inspect(|vote| assert_eq!(vote.verdict, verdict)).map(|vote| vote.host.to_string()).collect()
    }

    fn condemned(&mut self, now: u64) -> Vec<String> {
        self.cast(Verdict::Unreachable, now)
    }
}

#[test]
fn a_host_is_not_silent_for_as_long_as_its_words_wait_and_is_counted_once() {
    let mut rig = Rig::new();
    rig.sit("a", Backlog::new(|| true));
    for now in [0, 20_000, 600_000] {
        assert_eq!(rig.condemned(now), ["b"]);
    }
    assert_eq!(rig.board.noticed.verdicts_withheld, 1);
}

#[test]
fn what_a_bmc_says_counts_whatever_waits() {
    let mut rig = Rig::new();
    rig.sit("a", Backlog::new(|| true));
    assert_eq!(rig.cast(Verdict::PoweredOff, 0), ["a", "b"]);
}

#[test]
fn a_host_is_not_condemned_before_it_was_probed() {
    let mut rig = Rig { unprobed: Some(host("b")), ..Rig::new() };
    assert_eq!(rig.condemned(0), ["a"]);
}

#[test]
fn an_agent_that_was_kept_waiting_and_hung_up_has_time_to_call_again() {
    let mut rig = Rig::new();
    rig.board.hung_up.insert(host("a"), HungUp { at: Millis::ZERO, was_kept_waiting: true });
    assert_eq!(rig.condemned(15_000), ["b"]);
    assert_eq!(rig.condemned(15_001), ["a", "b"]);
}

/// When thousands of hosts reconnect, the last get through more than five seconds after the first half.
#[test]
fn a_host_without_a_line_is_not_condemned_until_the_crowd_is_through() {
    let mut rig = Rig::new();
    for second in 0..60 {
        rig.others_call(second * CROWD..(second + 1) * CROWD);
        assert_eq!(rig.condemned(second as u64 * 1000), ["b"]);
    }
    assert_eq!(rig.condemned(64_000), ["b"]);
    assert_eq!(rig.condemned(64_001), ["a", "b"]);
}

#[test]
fn a_crowd_that_never_stops_calling_holds_a_verdict_back_for_five_minutes() {
    let mut rig = Rig::new();
    let first = (0..600).find(|second| {
        rig.others_call(0..CROWD);
        rig.condemned(second * 1000) == ["a", "b"]
    });
    assert_eq!(first, Some(301));
}

#[test]
fn a_host_without_a_line_has_time_to_call_again_after_calls_were_taken_late() {
    let mut rig = Rig::new();
    let looks = [(0, 500), (0, 501), (5500, 5501), (5500, 5502)].map(|(listened, now)| {
        rig.board.listened = Some(Millis(listened));
        rig.condemned(now).concat()
    });
    assert_eq!(looks, ["ab", "b", "b", "ab"]);
}

#[test]
fn calls_that_are_always_taken_late_excuse_for_five_minutes_and_a_crowd_after_that_excuses_again() {
    let mut rig = Rig::new();
    rig.board.listened = Some(Millis::ZERO);
    assert_eq!((1..600).find(|second| rig.condemned(second * 1000) == ["a", "b"]), Some(302));
    rig.others_call(0..CROWD);
    assert_eq!(rig.condemned(303_000), ["b"]);
}

#[test]
fn a_few_agents_are_no_crowd_however_often_they_call() {
    let mut rig = Rig::new();
    for now in 0..100 {
        // With `b` they are one short.
        rig.others_call(2..CROWD);
        assert_eq!(rig.condemned(now), ["a", "b"]);
    }
}

#[test]
fn who_hung_up_in_a_crowd_is_excused_for_five_minutes_also_when_the_others_are_back() {
    let mut rig = Rig::a_hangs_up_with(CROWD - 1);
    assert_eq!(rig.condemned(3000), ["b"]);
    for (number, now) in (0..CROWD - 1).zip((4000..).step_by(1000)) {
        rig.others_call(number..number + 1);
        assert_eq!(rig.condemned(now), ["b"]);
    }
    assert_eq!(rig.condemned(300_000), ["b"]);
    assert_eq!(rig.condemned(300_001), ["a", "b"]);
}

#[test]
fn who_hung_up_with_fewer_is_condemned_at_once() {
    assert_eq!(Rig::a_hangs_up_with(CROWD - 2).condemned(3000), ["a", "b"]);
}

#[test]
fn a_crowd_that_hung_up_excuses_nobody_else() {
    let mut rig = Rig::a_hangs_up_with(CROWD);
    rig.board.hung_up.remove(&host("a"));
    assert_eq!(rig.condemned(3000), ["a", "b"]);
}

#[test]
fn an_agent_that_got_through_is_excused_no_more() {
    let mut rig = Rig::a_hangs_up_with(CROWD);
    assert_eq!(rig.condemned(3000), ["b"]);
    let seat = rig.sit("a", Backlog::default());
    assert_eq!(rig.condemned(3001), ["a", "b"]);
    rig.board.leave(&host("a"), seat);
    assert_eq!(rig.condemned(3002), ["a", "b"]);
}
