use quorumfence_machine::{Actor, ClusterTime, Event, LogIndex, Record, WallMillis};
use quorumfence_proto::convert::decode_record;

use super::*;

fn record(sequence: u64, reason: &str) -> EventRecord {
    EventRecord {
        sequence,
        at: LogIndex(10 * sequence),
        wall: WallMillis(1_700_000_000_000 + sequence),
        clock: ClusterTime(sequence),
        by: Actor::Operator("ada".into()),
        event: Event::Armed { reason: reason.into() },
        instance_name: Default::default(),
    }
}

/// Chains these events as a controller does.
fn linked(events: impl IntoIterator<Item = EventRecord>) -> Vec<Audited> {
    let mut previous = Link::default();
    let chained = events.into_iter().map(|record| {
        let audited = Audited { previous, record };
        previous = audited.link();
        audited
    });
    chained.collect()
}

fn history() -> Vec<EventRecord> {
    (1..=9).map(|number| record(number, &format!("reason {number}"))).collect()
}

fn chain(events: impl IntoIterator<Item = EventRecord>) -> Chain {
    let mut chain = Chain::default();
    for event in linked(events) {
        chain.push(event).expect("it follows");
    }
    chain
}

fn lines(events: Vec<Audited>) -> Vec<String> {
    events.into_iter().map(line).collect()
}

fn chain_error(lines: &[String]) -> Option<ChainError> {
    read(lines.concat().as_bytes()).expect("memory can be read").chain_error.map(|(_, chain_error)| chain_error)
}

/// Exported files are kept for years, and later releases must find them whole: a line that was released never changes.
/// `QUORUMFENCE_BLESS=1` writes the lines of events that are new.
#[test]
fn the_line_of_every_event_is_the_frozen_one() {
    let place = std::env::current_dir().expect("tests run in their package");
    let stored = std::fs::read_to_string(place.join("../proto/tests/frozen/v1/record_event.hex")).expect("it is there");
    let events = stored.split("\n\n").map(|event| {
        let bytes = hex::decode(event.split_whitespace().collect::<String>()).expect("hexadecimal digits");
        let Record::Event(record) = decode_record(&bytes).expect("a stored row") else { panic!("{event}") };
        record
    });
    let written: Vec<String> = events.map(|record| line(Audited { previous: Link::default(), record })).collect();
    for line in &written {
        assert_eq!(take(&mut Chain::default(), line.as_bytes()), Ok(()), "{line}");
    }
    let frozen = place.join("src/cli/trail/frozen.jsonl");
    if std::env::var_os("QUORUMFENCE_BLESS").is_some_and(|value| value == "1") {
        std::fs::write(&frozen, written.concat()).expect("it can be written");
    }
    let frozen = std::fs::read_to_string(frozen).expect("it is there");
    assert_eq!(written, frozen.split_inclusive('\n').collect::<Vec<_>>());
}

#[test]
fn a_whole_file_is_whole_wherever_a_crash_cut_it() {
    let text = lines(linked(history())).concat();
    for length in 0..=text.len() {
        let read = read(&text.as_bytes()[..length]).expect("memory can be read");
        assert_eq!(read.chain_error, None, "{length}");
        let whole = text[..length].rfind('\n').map_or(0, |end| end + 1);
        assert_eq!(read.rest, &text.as_bytes()[whole..length]);
    }
    assert_eq!(read(text.as_bytes()).expect("memory can be read").chain, chain(history()));
}

#[test]
fn every_changed_letter_of_a_file_is_found() {
    let text = lines(linked(history()[..3].to_vec())).concat();
    for place in 0..text.len() {
        let mut changed = text.clone().into_bytes();
        changed[place] ^= 1;
        let read = read(changed.as_slice()).expect("memory can be read");
        assert!(read.chain_error.is_some() || !read.rest.is_empty(), "{}", String::from_utf8_lossy(&changed));
    }
}

#[test]
fn the_first_entry_that_was_changed_removed_or_inserted_is_told() {
    let whole = lines(linked(history()));
    let check = |change: fn(&mut Vec<String>), expected: Option<&str>| {
        let mut lines = whole.clone();
        change(&mut lines);
        assert_eq!(chain_error(&lines).map(|chain_error| chain_error.to_string()).as_deref(), expected);
    };
    check(|_| {}, None);
    check(
        |lines| lines[4] = lines[4].replace("reason 5", "no reason"),
        Some("event 5 was changed: its hash does not match its content"),
    );
    check(
        |lines| lines[4] = lines[4].replace("{\"seq", "{\"note\":\"approved\",\"seq"),
        Some("event 5 was changed: its hash does not match its content"),
    );
    check(|lines| drop(lines.remove(4)), Some("event 5 was removed"));
    check(|lines| drop(lines.drain(2..6)), Some("events 3 to 6 were removed"));
    check(|lines| lines.insert(6, lines[1].clone()), Some("event 2 was inserted: it comes after event 6"));
    check(
        |lines| lines[4] = self::lines(linked([record(5, "another")])).remove(0),
        Some("event 5 is not chained to the one before it: one of the two was replaced"),
    );
    check(|lines| lines.insert(2, "approved\n".into()), Some("'quorumfence audit export' writes no such line"));
    // The rest of a trail is one too; that its beginning is missing is seen from its first event.
    check(|lines| drop(lines.drain(..3)), None);
}

/// With all links recomputed the file is consistent, and only a comparison with the controllers finds the edit.
#[test]
fn a_history_that_was_written_anew_is_found_by_comparison() {
    let trusted = chain(history());
    let check = |change: fn(&mut Vec<EventRecord>), expected: Comparison| {
        let mut events = history();
        change(&mut events);
        for (event, number) in events.iter_mut().zip(1..) {
            event.sequence = number;
        }
        assert_eq!(chain_error(&lines(linked(events.clone()))), None);
        assert_eq!(trusted.compare(&chain(events)), expected);
    };
    check(|_| {}, Comparison::Equal { until: 9 });
    check(|events| events.truncate(7), Comparison::Equal { until: 7 });
    check(|events| events.push(record(0, "later")), Comparison::Equal { until: 9 });
    check(|events| events[3] = record(4, "other"), Comparison::Differs { event: 4, how: "changed" });
    check(|events| drop(events.remove(3)), Comparison::Differs { event: 4, how: "removed" });
    check(|events| events.insert(3, record(0, "new")), Comparison::Differs { event: 4, how: "inserted" });
}

#[test]
fn what_is_older_than_all_that_is_kept_is_told_as_such() {
    let from = |first: usize, history: Vec<EventRecord>| {
        let mut chain = Chain::default();
        for event in linked(history).split_off(first) {
            chain.push(event).expect("it follows");
        }
        chain
    };
    let mut forged = history();
    forged[1] = record(2, "other");
    assert_eq!(from(5, history()).compare(&chain(forged)), Comparison::DiffersBefore { event: 6 });
    assert_eq!(from(5, history()).compare(&chain(history()[..5].to_vec())), Comparison::Equal { until: 5 });
    assert_eq!(from(5, history()).compare(&chain(history()[..4].to_vec())), Comparison::Apart);
    assert_eq!(from(5, history()).compare(&Chain::default()), Comparison::Apart);
}

#[test]
fn most_controllers_are_believed_and_one_alone_is_not() {
    let (honest, mut events) = (chain(history()), history());
    events[1] = record(2, "other");
    let forged = chain(events);
    let behind = chain(history()[..4].to_vec());
    assert_eq!(majority_trail(&[&forged, &honest, &behind]), Some((&honest, 2)));
    assert_eq!(majority_trail(&[&honest]), Some((&honest, 1)));
    assert_eq!(majority_trail(&[&forged, &honest]).map(|(_, agreeing)| agreeing), Some(1));
    // A trail that has no event in common with the others is no evidence about them.
    let mut late = Chain::default();
    for event in linked(history()).split_off(5) {
        late.push(event).expect("it follows");
    }
    assert_eq!(majority_trail(&[&behind, &late, &late]), Some((&late, 2)));
    assert_eq!(majority_trail(&[]), None);
    assert_eq!(majority_trail(&[&Chain::default()]), None);
}
