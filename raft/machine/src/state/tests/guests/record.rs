//! The log as the record of guests: forgotten ones, disks that two of them write, and replaced definitions.

use super::*;
use crate::added::Added;
use crate::agent::StartVerdict;
use crate::event::Event;
use crate::guest::GuestEvent;
use crate::health::problems::ProblemKind;
use crate::id::InstanceId;
use crate::state::{FORGOTTEN_MAX, ForgottenGuest, Record, State};

fn writing(path: &str, is_remote: bool) -> GuestDetails {
    let disk = GuestFile { kind: StateKind::Disk, path: path.into(), mount: String::new(), is_remote };
    GuestDetails { exclusive_disks: Added(vec![disk]), ..GuestDetails::default() }
}

fn conflict(rig: &Rig, number: u8) -> Option<String> {
    rig.state.guest_record(&host(number), instance(number)).unwrap().conditions.0.conflict
}

#[test]
fn a_forgotten_guest_is_refused_and_unregistered_until_it_runs() {
    let mut rig = site();
    rig.fence(1);
    rig.ok(Change::InstanceForget { instance: instance(1) });
    let mut leftover = running(2, &[1, 2]);
    leftover.instances[0].state = InstanceState::Stopped;
    assert!(!differs(&rig.state, &host(2), &leftover));
    rig.ok(Change::AgentReport { host: host(2), report: leftover });
    assert_eq!(rig.state.instance(&instance(1)), None);
    let custody = rig.state.custody(&host(2), boot(2), &[instance(1)]);
    assert_eq!(StartVerdict::of(false, custody.guests.get(&instance(1))), StartVerdict::Forgotten);

    send(&mut rig, 2, running(2, &[1, 2]));
    assert_eq!(rig.state.custody(&host(2), boot(2), &[instance(1)]).guests[&instance(1)].location, Location::Here);
    assert!(!rig.state.records().iter().any(|record| matches!(record, Record::Forgotten(_))));
}

#[test]
fn the_oldest_forgotten_guest_makes_room() {
    let mut rig = site();
    rig.fence(1);
    let id = |number: usize| InstanceId((u128::MAX - number as u128).to_be_bytes());
    let older = (0..FORGOTTEN_MAX).map(|number| {
        Record::Forgotten(ForgottenGuest { id: id(number), at: LogIndex(number.min(1) as u64), was_protected: true })
    });
    rig.state = State::from_records(rig.state.records().into_iter().chain(older));
    rig.ok(Change::InstanceForget { instance: instance(1) });
    let custody = rig.state.custody(&host(2), boot(2), &[id(0), id(1), instance(1)]);
    assert_eq!([id(0), id(1), instance(1)].map(|id| *custody.guests[&id].is_forgotten), [false, true, true]);
}

#[test]
fn two_guests_that_write_one_disk_are_named_and_a_local_path_is_another_disk_on_each_host() {
    for (is_remote, problems) in [(true, 2), (false, 0)] {
        let mut rig = site();
        for number in 1..=2 {
            send(&mut rig, number, list(number, &[number], InstanceState::Running, &writing("/a", is_remote)));
        }
        let found = rig.state.guest_problems();
        assert_eq!(found.iter().filter(|problem| problem.kind == ProblemKind::RunsTwice).count(), problems);
    }
}

#[test]
fn of_two_guests_with_one_disk_only_the_first_is_started() {
    let mut rig = site();
    for number in [2, 1] {
        send(&mut rig, number, list(number, &[number], InstanceState::Stopped, &writing("/a", true)));
        rig.ok(Change::InstanceRequest { instance: instance(number), action: GuestAction::Start });
    }
    assert_eq!([conflict(&rig, 1).is_some(), conflict(&rig, 2).is_some()], [true, false]);
    send(&mut rig, 2, list(2, &[2], InstanceState::Running, &writing("/a", true)));
    rig.lose(2);
    assert!(conflict(&rig, 1).unwrap().contains("writes its disk /a too"));
}

#[test]
fn a_reverted_definition_is_an_event_and_its_autostart_is_given_back() {
    let with_autostart = GuestDetails { autostart: true, ..GuestDetails::default() };
    let mut reverted = running(1, &[1]);
    reverted.instances[0].ha_enabled = false;
    let given_back = GuestAction::Tag(TagChange { autostart: Some(true), ..TagChange::default() });
    let asked = GuestAction::Tag(TagChange { enabled: Some(false), autostart: Some(false), ..TagChange::default() });
    for (is_asked_for, pending) in [(false, given_back), (true, asked.clone())] {
        let mut rig = site();
        send(&mut rig, 1, list(1, &[1], InstanceState::Running, &with_autostart));
        if is_asked_for {
            rig.ok(request(asked.clone()));
        }
        send(&mut rig, 1, reverted.clone());
        let is_loss = |event: &Event| matches!(event, Event::InstanceChanged { what: GuestEvent::ProtectionLost, .. });
        assert_eq!(rig.state.events_from(0).any(|record| is_loss(&record.event)), !is_asked_for);
        assert_eq!(first(&rig).tracking.requests[0].action, pending);
    }
}

#[test]
fn a_guest_that_loses_its_tag_gets_it_back_and_is_marked_until_then() {
    let mut rig = site();
    let mut details = GuestDetails { heartbeat: true, max_restarts: Some(7), ..GuestDetails::default() };
    let tagged = list(1, &[1], InstanceState::Running, &details);
    send(&mut rig, 1, tagged.clone());
    let priority = first(&rig).priority;
    details = GuestDetails::default();
    details.notes.is_undecided = true;
    let mut untagged = list(1, &[1], InstanceState::Running, &details);
    (untagged.instances[0].ha_enabled, untagged.instances[0].priority) = (false, priority + 1);
    send(&mut rig, 1, untagged.clone());
    let tag = TagChange {
        enabled: Some(true),
        priority: Some(priority),
        may_lose: Some([].into()),
        max_restarts: Some(7),
        heartbeat: Some(true),
        copy_state: Added(Some(true)),
        ..TagChange::default()
    };
    assert_eq!(first(&rig).tracking.requests[0].action, GuestAction::Tag(tag));
    assert!(*first(&rig).tracking.lost_protection);
    send(&mut rig, 1, tagged);
    assert!(!*first(&rig).tracking.lost_protection);

    let mut older = Rig::green();
    older.ok(Change::ClusterUpgrade { to: Version(5) });
    let report = older.state.storable(&untagged).into_owned();
    assert_eq!(
        older.refused(Change::AgentReport { host: host(1), report: untagged }),
        Rejected::NeedsVersion(Version(6))
    );
    older.ok(Change::AgentReport { host: host(1), report });
}
