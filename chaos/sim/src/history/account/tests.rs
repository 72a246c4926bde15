use quorumfence_machine::{ControllerId, GuestAction, LogIndex, Segment, Settings};

use super::*;
use crate::invariants::sample::{
    admitted, armed, boot, decided, fenced, host, instance, off_proof, planned, runs, token,
};
use crate::observation::Cause;
use crate::verdict::Checker;

/// What a controller applied: the wall clock's milliseconds, the entry, what it changed.
type List = Vec<(u64, u64, Event)>;

/// Host a is cut at 1000 ms, fenced, and its instance is planned for b at 1300 ms.
fn recovery() -> List {
    vec![
        (100, 5, armed()),
        (200, 6, admitted("a", 1)),
        (200, 7, admitted("b", 1)),
        (1100, 8, decided("a", 8)),
        (1200, 9, fenced("a", 8, off_proof())),
        (1300, 10, planned(1, "a", "b", 10)),
        (1900, 11, runs(1, "b", 10)),
    ]
}

/// Returns the history of the rig's facts and of what the first controllers applied.
fn heard(mut facts: Vec<Fact>, lists: &[List]) -> Vec<Observation> {
    for (list, controller) in lists.iter().zip((1..).map(ControllerId)) {
        for (at, index, event) in list {
            let (index, events) = (LogIndex(*index), vec![event.clone()]);
            facts.push(fact(*at, Seen::Applied { controller, index, content: 0, events, digest: None }));
        }
    }
    history(facts, WallMillis(0), WallMillis(500))
}

fn fact(at: u64, seen: Seen) -> Fact {
    Fact { at: WallMillis(at), seen }
}

fn started(at: u64, on: &str) -> Fact {
    fact(at, Seen::Started { instance: instance(1), host: host(on), token: None })
}

fn cut(at: u64) -> Fact {
    fact(at, Seen::PowerOff { host: host("a"), cause: Cause::Outside })
}

fn judged(facts: Vec<Fact>, lists: &[List]) -> Option<String> {
    let mut checker = Checker::default();
    let opened = Seen::Opened { run: "test".into(), settings: Settings::default(), segment: Segment::default() };
    let opened = Observation { at: Millis(0), seen: opened };
    let history = heard(facts, lists);
    std::iter::once(&opened).chain(&history).find_map(|seen| checker.see(seen)).map(|broken| broken.to_string())
}

#[test]
fn a_host_that_was_off_before_its_guest_started_elsewhere_breaks_nothing() {
    assert_eq!(judged(vec![started(300, "a"), cut(1000), started(1500, "b")], &[recovery()]), None);
}

#[test]
fn a_start_while_the_host_has_power_is_detected_although_its_fence_is_committed() {
    let broken = judged(vec![started(300, "a"), started(1500, "b")], &[recovery()]);
    assert!(broken.as_ref().is_some_and(|broken| broken.starts_with("S2 is broken at 1.200 s")), "{broken:?}");
}

#[test]
fn a_start_that_no_plan_ordered_is_detected() {
    let broken = judged(vec![started(300, "a"), cut(1000), started(1500, "c")], &[recovery()]);
    assert!(broken.as_ref().is_some_and(|broken| broken.contains("ordered it to b")), "{broken:?}");
    let none = vec![(100, 3, armed())];
    let broken = judged(vec![started(300, "a"), cut(1000), started(1500, "b")], &[none]);
    assert!(broken.as_ref().is_some_and(|broken| broken.contains("no committed recovery ordered")), "{broken:?}");
}

#[track_caller]
fn assert_violation(later: Vec<Fact>, lists: &[List], [promise, why]: [&str; 2]) {
    let facts = [started(300, "a"), cut(1000)].into_iter().chain(later).collect();
    let broken = judged(facts, lists).unwrap_or_default();
    assert!(broken.starts_with(promise) && broken.contains(why), "{broken:?}");
}

#[test]
fn a_start_that_the_log_tells_of_and_no_host_saw_is_detected() {
    assert_violation(Vec::new(), &[recovery()], ["S3", "it has not run there since that order"]);
}

#[test]
fn a_token_that_is_not_the_index_of_its_decision_is_detected() {
    let mut list = recovery();
    list[5].2 = planned(1, "a", "b", 9);
    assert_violation(Vec::new(), &[list], ["S3", "has token #9 and is decided at #10"]);
}

#[test]
fn a_bmc_that_cuts_the_power_without_a_decision_is_detected() {
    let off = fact(1050, Seen::PowerOff { host: host("b"), cause: Cause::Bmc });
    assert_violation(vec![off], &[recovery()], ["S4", "no fence of that host was ever decided"]);
}

#[test]
fn a_second_start_on_one_plan_is_detected() {
    let ended = fact(2000, Seen::Ended { instance: instance(1), host: host("b") });
    assert_violation(
        vec![started(1500, "b"), ended, started(2100, "b")],
        &[recovery()],
        ["S9", "which started it on b"],
    );
}

#[test]
fn a_start_that_the_log_asked_of_the_owner_needs_no_plan() {
    let again = || vec![started(1500, "b"), fact(2000, Seen::Ended { instance: instance(1), host: host("b") })];
    let asked_of = |name: &str| {
        let what = GuestEvent::Requested(GuestAction::Restart);
        let mut list = recovery();
        list.push((2050, 12, Event::InstanceChanged { instance: instance(1), host: host(name), what }));
        list
    };
    let facts = [vec![started(300, "a"), cut(1000)], again(), vec![started(2100, "b")]].concat();
    assert_eq!(judged(facts, &[asked_of("b")]), None);
    assert_violation([again(), vec![started(2100, "b")]].concat(), &[asked_of("c")], ["S9", "which started it on b"]);
}

#[test]
fn lists_that_differ_are_detected() {
    assert_eq!(judged(vec![started(300, "a"), cut(1000), started(1500, "b")], &[recovery(), recovery()]), None);
    let mut other = recovery();
    other[2].2 = admitted("c", 1);
    assert_violation(Vec::new(), &[recovery(), other], ["S8", "#7 changed one thing at controller-1 and another"]);
}

#[test]
fn a_start_by_the_worlds_own_hand_has_no_token_and_a_later_one_has_that_of_its_plan() {
    let seen = heard(vec![started(300, "a"), started(1500, "b")], &[recovery()]);
    let tokens: Vec<Option<Token>> = seen
        .iter()
        .filter_map(|row| if let Seen::Started { token, .. } = &row.seen { Some(*token) } else { None })
        .collect();
    assert_eq!(tokens, [None, Some(token(10))]);
}

#[test]
fn an_off_order_without_a_permit_is_detected() {
    let sent = fact(1150, Seen::OffSent { controller: ControllerId(2), host: host("a") });
    assert_violation(vec![sent], &[recovery()], ["S4", "holding no permit of token #8"]);
}

#[test]
fn what_the_hardware_did_in_the_same_millisecond_comes_before_what_rests_on_it() {
    let on = fact(1200, Seen::PowerOn { host: host("a"), boot: boot(9) });
    let seen = heard(vec![on, cut(1200)], &[recovery()]);
    let kinds: Vec<u8> = seen.iter().filter(|row| row.at == Millis(1200)).map(|row| rank(&row.seen)).collect();
    assert_eq!(kinds, [0, 1, 3]);
}
