//! Tests with valid and invalid histories, written by hand and generated.

use super::history::{Answer, History, Operation};
use super::sample::{ABSENT, Scenario, create, take, value, write};
use super::*;

mod crowds;

const BUDGET: u64 = 100_000;

#[track_caller]
fn innocent(scenario: &Scenario) {
    let report = judge(&scenario.history, BUDGET);
    assert!(report.holds(), "{report}");
}

#[track_caller]
fn guilty(scenario: &Scenario, words: &str) {
    let report = judge(&scenario.history, BUDGET);
    assert_eq!(report.undecided, Vec::<String>::new());
    assert!(report.broken.iter().any(|breach| breach.why.contains(words)), "{report}");
}

const SETTINGS: &str = "settings";

#[test]
fn reads_that_follow_the_writes_are_innocent() {
    let scenario = Scenario::default()
        .opens(SETTINGS, "a")
        .does(1, SETTINGS, Operation::Read, value("a"))
        .does(2, SETTINGS, write("b"), Answer::Done)
        .does(3, SETTINGS, Operation::Read, value("b"));
    innocent(&scenario);
}

#[test]
fn a_read_during_a_write_may_see_either_value() {
    let during = |seen: &str| {
        Scenario::default()
            .opens(SETTINGS, "a")
            .asks(1, SETTINGS, write("b"))
            .does(2, SETTINGS, Operation::Read, value(seen))
            .hears(1, Answer::Done)
    };
    innocent(&during("a"));
    innocent(&during("b"));
}

#[test]
fn a_stale_read_is_detected() {
    let scenario = Scenario::default().opens(SETTINGS, "a").does(1, SETTINGS, write("b"), Answer::Done).does(
        2,
        SETTINGS,
        Operation::Read,
        value("a"),
    );
    guilty(&scenario, "no order of its operations explains every answer");
}

#[test]
fn a_lost_write_is_detected() {
    let scenario = Scenario::default()
        .does(1, SETTINGS, write("a"), Answer::Done)
        .does(2, SETTINGS, write("b"), Answer::Done)
        .does(3, SETTINGS, Operation::Read, value("a"));
    guilty(&scenario, "it is \"a\"");
}

#[test]
fn a_write_that_is_seen_and_then_unseen_is_detected() {
    let scenario = Scenario::default()
        .opens(SETTINGS, "a")
        .asks(1, SETTINGS, write("b"))
        .does(2, SETTINGS, Operation::Read, value("b"))
        .does(3, SETTINGS, Operation::Read, value("a"))
        .hears(1, Answer::Done);
    guilty(&scenario, "no place");
}

#[test]
fn a_value_that_nobody_wrote_is_detected() {
    let scenario = Scenario::default().opens(SETTINGS, "a").does(1, SETTINGS, Operation::Read, value("half of b"));
    guilty(&scenario, "\"half of b\" is read, and nobody ever wrote it");
}

#[test]
fn a_write_that_did_nothing_and_is_seen_is_detected() {
    let scenario = Scenario::default().does(1, SETTINGS, write("b"), Answer::Nothing).does(
        2,
        SETTINGS,
        Operation::Read,
        value("b"),
    );
    guilty(&scenario, "who wrote it was told that nothing was done");
}

#[test]
fn an_unknown_write_may_take_effect_late_or_never() {
    let unknown = Scenario::default()
        .opens(SETTINGS, "a")
        .does(1, SETTINGS, write("b"), Answer::Unknown)
        .does(2, SETTINGS, Operation::Read, value("a"))
        .does(3, SETTINGS, write("c"), Answer::Done)
        .does(4, SETTINGS, Operation::Read, value("c"));
    innocent(&unknown);
    innocent(&unknown.does(5, SETTINGS, Operation::Read, value("b")));
}

#[test]
fn an_unknown_write_that_takes_effect_and_disappears_is_detected() {
    let scenario = Scenario::default()
        .opens(SETTINGS, "a")
        .asks(1, SETTINGS, write("b"))
        .does(2, SETTINGS, Operation::Read, value("b"))
        .does(3, SETTINGS, Operation::Read, value("a"));
    guilty(&scenario, "no order");
}

#[test]
fn an_unknown_write_that_is_seen_before_it_was_sent_is_detected() {
    let scenario = Scenario::default().opens(SETTINGS, "a").does(1, SETTINGS, Operation::Read, value("b")).asks(
        2,
        SETTINGS,
        write("b"),
    );
    guilty(&scenario, "no order");
}

#[test]
fn a_retry_that_takes_effect_again_is_detected() {
    let scenario = Scenario::default()
        .asks(1, SETTINGS, write("a"))
        .attempt(1, 1, Some("done"))
        .hears(1, Answer::Done)
        .does(2, SETTINGS, write("b"), Answer::Done)
        .attempt(1, 2, Some("done"));
    innocent(&scenario.clone().does(3, SETTINGS, Operation::Read, value("b")));
    guilty(&scenario.does(3, SETTINGS, Operation::Read, value("a")), "no order");
}

#[test]
fn an_answer_that_fits_no_question_is_detected() {
    guilty(&Scenario::default().does(1, SETTINGS, Operation::Read, Answer::Done), "'done' is no answer to 'read'");
}

#[test]
fn a_latch_keeps_what_took_it_until_it_is_freed() {
    let host = "maintenance of host1";
    let scenario = Scenario::default()
        .does(1, host, take("disks"), Answer::Done)
        .does(2, host, take("memory"), Answer::Done)
        .does(3, host, Operation::Read, value("disks"));
    innocent(&scenario.clone().does(4, host, Operation::Free, Answer::Done).does(5, host, Operation::Read, ABSENT));
    guilty(&scenario.clone().does(4, host, Operation::Read, value("memory")), "no order");
    guilty(
        &scenario.clone().does(4, host, Operation::Free, Answer::Done).does(5, host, Operation::Read, value("disks")),
        "no order",
    );
    innocent(&scenario.does(4, host, Operation::Free, Answer::Unknown).does(5, host, Operation::Read, ABSENT));
}

#[test]
fn two_that_both_created_it_are_detected() {
    let segment = "segment rack1";
    let both =
        |second| Scenario::default().does(1, segment, create("a"), Answer::Done).does(2, segment, create("b"), second);
    innocent(&both(Answer::Refused).does(3, segment, Operation::Read, value("a")));
    guilty(&both(Answer::Done), "no order");
    guilty(&both(Answer::Refused).does(3, segment, Operation::Read, value("b")), "who wrote it was told");
    guilty(&both(Answer::Refused).does(3, segment, Operation::Read, ABSENT), "no order");
}

#[test]
fn who_is_refused_before_anybody_created_it_is_detected() {
    let segment = "segment rack1";
    let scenario =
        Scenario::default().does(1, segment, create("a"), Answer::Refused).does(2, segment, create("b"), Answer::Done);
    guilty(&scenario, "no order");
    let unknown = Scenario::default().does(3, segment, create("c"), Answer::Unknown);
    innocent(&unknown.clone().does(1, segment, create("a"), Answer::Refused));
    let never = unknown.does(1, segment, create("a"), Answer::Refused).does(2, segment, Operation::Read, ABSENT);
    guilty(&never, "no order");
}

#[test]
fn a_ticket_is_used_as_often_as_it_was_issued_for() {
    let token = "join token 1";
    let scenario = Scenario::default()
        .does(1, token, Operation::Use, Answer::Refused)
        .does(2, token, Operation::Issue(2), Answer::Done)
        .does(3, token, Operation::Use, Answer::Done)
        .does(4, token, Operation::Use, Answer::Done);
    innocent(&scenario.clone().does(5, token, Operation::Use, Answer::Refused));
    guilty(&scenario.clone().does(5, token, Operation::Use, Answer::Done), "good for 0 uses");
    let unknown = Scenario::default().does(1, token, Operation::Issue(1), Answer::Done).does(
        2,
        token,
        Operation::Use,
        Answer::Unknown,
    );
    innocent(&unknown.clone().does(3, token, Operation::Use, Answer::Refused));
    innocent(&unknown.clone().does(3, token, Operation::Use, Answer::Done));
    guilty(
        &unknown.does(3, token, Operation::Use, Answer::Done).does(4, token, Operation::Use, Answer::Done),
        "no order",
    );
}

#[test]
fn a_request_keeps_its_first_answer() {
    let scenario = Scenario::default()
        .asks(1, "segment rack1", create("a"))
        .attempt(1, 1, None)
        .attempt(1, 2, Some("done"))
        .hears(1, Answer::Done);
    innocent(&scenario.clone().attempt(1, 3, Some("done")));
    guilty(
        &scenario.attempt(1, 3, Some("it exists")),
        "one request got two answers: \"done\" at controller-2, then \"it exists\"",
    );
}

#[test]
fn two_requests_that_are_given_the_same_token_are_detected() {
    let scenario = |second| {
        Scenario::default()
            .asks(1, "join token 1", Operation::Issue(1))
            .attempt(1, 1, Some("gave token x"))
            .asks(2, "join token 2", Operation::Issue(1))
            .attempt(2, 1, Some(second))
    };
    innocent(&scenario("gave token y"));
    guilty(&scenario("gave token x"), "calls 1 and 2 were both told \"gave token x\"");
}

#[test]
fn the_log_tells_once_of_what_was_asked_once() {
    let scenario = Scenario::default()
        .asks_for(1, "armed", write("armed: a"), "armed: a")
        .hears(1, Answer::Done)
        .asks_for(2, "armed", write("armed: b"), "armed: b")
        .asks_for(3, "armed", write("armed: c"), "armed: c")
        .hears(3, Answer::Nothing);
    innocent(&scenario.clone().log(&["armed: a"]));
    innocent(&scenario.clone().log(&["armed: a", "armed: b", "somebody else's"]));
    guilty(
        &scenario.clone().log(&["armed: a", "armed: a"]),
        "tells 2 times of \"armed: a\", which was asked for 1 times",
    );
    guilty(&scenario.clone().log(&["armed: b"]), "tells 0 times of \"armed: a\", which was acknowledged 1 times");
    guilty(&scenario.log(&["armed: a", "armed: c"]), "tells 1 times of \"armed: c\", which was asked for 0 times");
}

#[test]
fn entries_of_the_log_grow_as_time_does() {
    let scenario = Scenario::default().asks(1, "a", write("a")).asks(2, "b", write("b")).hears_at(1, Answer::Done, 7);
    innocent(&scenario.clone().hears_at(2, Answer::Done, 6));
    guilty(&scenario.clone().hears_at(2, Answer::Done, 7), "calls 1 and 2 are both at log #7");
    let later = scenario.asks(3, "c", write("c"));
    innocent(&later.clone().hears_at(3, Answer::Done, 8));
    guilty(&later.hears_at(3, Answer::Done, 6), "call 3 (write \"c\" to c) is at log #6, and call 1 had been answered");
    let read = Scenario::default().asks(1, "a", write("a")).hears_at(1, Answer::Done, 7).asks(2, "b", Operation::Read);
    innocent(&read.clone().hears_at(2, ABSENT, 7));
    guilty(&read.hears_at(2, ABSENT, 6), "is at log #6");
}

#[test]
fn what_a_controller_shows_may_be_old_and_never_goes_back() {
    let peek = |scenario: Scenario, call, controller, seen: &str, index| {
        scenario.asks(call, "armed", Operation::Peek).attempt(call, controller, None).hears_at(call, value(seen), index)
    };
    let written = Scenario::default().opens("armed", "a").asks(1, "armed", write("b")).hears_at(1, Answer::Done, 9);
    let scenario = peek(peek(written, 2, 1, "b", 9), 3, 2, "a", 5);
    innocent(&scenario);
    guilty(
        &peek(scenario.clone(), 4, 1, "a", 5),
        "controller-1 showed log #9 to call 2, and later only log #5 to call 4",
    );
    guilty(&peek(scenario, 4, 2, "c", 10), "call 4 saw \"c\" at armed, which nobody had written");
}

#[test]
fn a_value_that_is_written_twice_cannot_be_decided() {
    let scenario =
        Scenario::default().does(1, SETTINGS, write("a"), Answer::Done).does(2, SETTINGS, write("a"), Answer::Done);
    let report = judge(&scenario.history, BUDGET);
    assert_eq!((report.broken.len(), report.undecided.len(), report.holds()), (0, 1, false), "{report}");
}

fn verdict(scenario: &Scenario) -> anyhow::Result<Option<&'static str>> {
    Ok(judge(&scenario.history, BUDGET).verdict(Millis::ZERO)?.map(|broken| broken.promise))
}

#[test]
fn a_breach_names_its_promise() {
    let written = || Scenario::default().asks_for(1, "a", write("a"), "a").hears_at(1, Answer::Done, 7);
    let unseen = || written().does(2, "a", Operation::Read, ABSENT);
    let created = |scenario: Scenario, call, value| scenario.does(call, "b", create(value), Answer::Done);
    let peeked = |scenario: Scenario, call, index| {
        scenario.asks(call, "b", Operation::Peek).attempt(call, 1, None).hears_at(call, ABSENT, index)
    };
    for (scenario, promise) in [
        (written().log(&["a"]), None),
        (unseen().log(&["a"]), Some("S7")),
        (unseen().log(&[]), Some("S6")),
        (created(created(written(), 2, "b"), 3, "c"), Some("S6")),
        (written().asks(2, "b", write("b")).hears_at(2, Answer::Done, 6), Some("S6")),
        (written().asks(2, "b", Operation::Read).hears_at(2, ABSENT, 6), Some("S7")),
        (peeked(peeked(written(), 2, 7), 3, 6), Some("S8")),
    ] {
        assert_eq!(verdict(&scenario).unwrap(), promise, "{scenario:?}");
    }
}

#[test]
fn a_breach_is_the_verdict_although_another_object_is_not_decided() {
    let undecided = Scenario::default().does(1, "a", write("a"), Answer::Done).does(2, "a", write("a"), Answer::Done);
    let why = verdict(&undecided).unwrap_err().to_string();
    assert!(why.starts_with("the clients' history is not decided"), "{why}");
    assert_eq!(verdict(&undecided.does(3, "b", Operation::Read, value("b"))).unwrap(), Some("S7"));
}

#[test]
fn only_what_was_answered_puts_a_promise_to_the_test() {
    let scenario = Scenario::default()
        .does(1, "a", write("a"), Answer::Done)
        .does(2, "a", write("b"), Answer::Unknown)
        .does(3, "a", Operation::Read, value("a"))
        .does(4, "a", Operation::Read, Answer::Unknown)
        .does(5, "a", Operation::Peek, value("a"))
        .asks(6, "a", Operation::Read);
    let report = judge(&scenario.history, BUDGET);
    assert_eq!((report.calls, report.acknowledged, report.reads), (6, 1, 1));
}

#[test]
fn what_is_written_is_read_back_as_it_was() {
    let history = Scenario::default()
        .opens(SETTINGS, "a \"quoted\"\nword")
        .asks_for(1, SETTINGS, write("b"), "settings changed")
        .asks(2, "segment rack1", create("c"))
        .attempt(1, 3, Some("done"))
        .hears_at(1, Answer::Done, u64::MAX)
        .does(3, "join token 1", Operation::Issue(7), Answer::Nothing)
        .does(4, "join token 1", Operation::Use, Answer::Refused)
        .does(5, "host1", take("d"), Answer::Unknown)
        .does(6, "host1", Operation::Free, Answer::Done)
        .does(7, SETTINGS, Operation::Peek, value("a"))
        .does(8, "host1", Operation::Read, ABSENT)
        .log(&["settings changed"])
        .history;
    let mut bytes = Vec::new();
    history.write(&mut bytes).unwrap();
    assert_eq!(bytes.iter().filter(|byte| **byte == b'\n').count(), history.records.len());
    assert_eq!(History::read(bytes.as_slice()).unwrap(), history);
    let error = History::read(&b"{\"at\":1,\"client\":2}\n"[..]).unwrap_err();
    assert_eq!(error.to_string(), "line 1 of the clients' history is malformed");
}
