//! Samples of what cluster version 5 adds about placement.

use std::sync::Arc;

use quorumfence_machine::{
    Actor, Added, Change, ClusterTime, Event, EventRecord, GuestDetails, GuestEvent, GuestSize, Hardware, HostDetails,
    HostEvent, HostLabel, Labels, LiveOptions, LogIndex, Millis, MoveState, PlacementChange, PlacementRule, Planning,
    PlanningPatch, PolicyChange, PolicyEvent, Record, RelocatedGuest, Relocation, RelocationEnd, RelocationKind,
    RelocationStep, RuleId, RuleKind, RuleRecord, Segment, SegmentPatch, StartGate, StartOrder, WallMillis,
};

use super::{BOOT, INSTANCE, OTHER_INSTANCE, host, other_host};

fn label() -> HostLabel {
    "rack=a".parse().expect("a label")
}

fn labels() -> Labels {
    [(label().key, label().value)].into()
}

fn rule_id() -> RuleId {
    "db-pair".parse().expect("a name")
}

fn rules() -> [PlacementRule; 5] {
    let order = StartOrder {
        awaited: [OTHER_INSTANCE].into(),
        needs_agent: true,
        delay: Millis(7000),
        timeout: Millis(90_000),
    };
    let kinds = [
        RuleKind::Apart(None),
        RuleKind::Apart(Some(label().key)),
        RuleKind::Together,
        RuleKind::On(label()),
        RuleKind::After(order),
    ];
    kinds.map(|kind| PlacementRule {
        id: rule_id(),
        guests: [INSTANCE].into(),
        is_hard: kind == RuleKind::Together,
        kind,
    })
}

fn kinds() -> [RelocationKind; 3] {
    let drain = RelocationKind::Drain { to: [other_host()].into(), reason: "firmware".into() };
    [drain, RelocationKind::Restore, RelocationKind::AutomaticRestore]
}

fn ends() -> [RelocationEnd; 4] {
    [RelocationEnd::Done, RelocationEnd::Incomplete("db".into()), RelocationEnd::Cancelled, RelocationEnd::Interrupted]
}

fn options() -> LiveOptions {
    LiveOptions { tls: true, allow_unsafe: true, ..LiveOptions::default() }
}

pub(super) fn changes() -> Vec<Change> {
    let mut changes = Vec::from_iter(rules().map(PlacementChange::RuleSet));
    changes.extend(kinds().map(|kind| PlacementChange::Relocate { host: host(), kind, options: options() }));
    let steps = [RelocationStep::Migrate { instance: INSTANCE, to: other_host() }, RelocationStep::Settle];
    let steps = steps.into_iter().chain(ends().map(RelocationStep::End));
    changes.extend(steps.map(|step| PlacementChange::RelocationStep { host: host(), began: LogIndex(4711), step }));
    changes.extend([
        PlacementChange::RuleDelete(rule_id()),
        PlacementChange::Labels { host: host(), labels: labels() },
        PlacementChange::RelocationCancel(host()),
        PlacementChange::Queue(vec![(INSTANCE, other_host())]),
        PlacementChange::Gates(vec![(rule_id(), true)]),
    ]);
    let planning = PlanningPatch {
        vcpu_percent: Some(400),
        losses_wanted: Some(2),
        restore_after: Some(Millis(600_000)),
        restore_uri: Some("qemu+tls://{host}/system".into()),
        restore_tls: Some(true),
    };
    let mut segment = Segment::default();
    *segment.policy.planning = Planning::default().patched(&planning);
    let patch = SegmentPatch { planning: Added(planning), ..SegmentPatch::default() };
    let policy = [
        Change::Policy(PolicyChange::Segment { segment: segment.id.clone(), patch }),
        Change::SegmentCreate { segment },
    ];
    changes.into_iter().map(Change::Placement).chain(policy).collect()
}

fn relocation() -> Relocation {
    let guests = [MoveState::Moved, MoveState::Failed("why".into()), MoveState::UnderWay].map(|state| RelocatedGuest {
        instance: INSTANCE,
        name: "db".into(),
        from: host(),
        to: other_host(),
        copy_files: vec!["/a".into()],
        deadline: ClusterTime(95_000),
        state,
    });
    Relocation {
        kind: RelocationKind::Restore,
        options: options(),
        began: LogIndex(4711),
        boot: BOOT,
        not_before: ClusterTime(91_000),
        guests: guests.into(),
        is_cancelled: true,
        end: Some(RelocationEnd::Cancelled),
    }
}

fn events() -> Vec<Event> {
    let [rule, ..] = rules();
    let [drain, ..] = kinds();
    let of_hosts = [
        HostEvent::Labelled(labels()),
        HostEvent::RelocationBegan(drain),
        HostEvent::RelocationEnded { is_drain: true, end: RelocationEnd::Done },
    ];
    let mut events = Vec::from_iter(of_hosts.map(|what| Event::HostChanged { host: host(), what }));
    events.extend([
        Event::PolicyChanged(PolicyEvent::Rule {
            rule: Box::new(rule),
            text: "db should run on different hosts".into(),
        }),
        Event::PolicyChanged(PolicyEvent::RuleDeleted(rule_id())),
        Event::InstanceChanged { instance: INSTANCE, host: host(), what: GuestEvent::WaitTimedOut(rule_id()) },
    ]);
    events
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let mut records = super::crashes::records(older);
    let [Record::Instance(guest), Record::Host(row)] = &mut records[..] else { panic!("a guest and a host") };
    *guest.tracking.home = Some(host());
    *guest.tracking.queued_for = Some(other_host());
    let size = Added(GuestSize { vcpus: 4, huge_page_kib: 2048 });
    *guest.details = Some(Arc::new(GuestDetails { size, answers: Added(true), ..GuestDetails::default() }));
    let hardware = Added(Hardware { cpus: 64, huge_pages_mib: [(2048, 4096)].into() });
    *row.agent.as_mut().expect("it has an agent").details =
        Some(Arc::new(HostDetails { hardware, ..HostDetails::default() }));
    *row.life.labels = labels();
    *row.life.relocation = Some(Box::new(relocation()));
    let [.., rule] = rules();
    let gate = StartGate {
        ready_since: Some(ClusterTime(90_000)),
        is_open: true,
        waiting: [(INSTANCE, ClusterTime(80_000))].into(),
        expired: [OTHER_INSTANCE].into(),
    };
    records.push(Record::Rule(RuleRecord { rule, gate }));
    records.extend(events().into_iter().map(|event| {
        Record::Event(EventRecord {
            sequence: 1,
            at: LogIndex(4711),
            wall: WallMillis(1_700_000_000_000),
            clock: ClusterTime(90_000),
            by: Actor::Operator("anna".into()),
            event,
            instance_name: Added::default(),
        })
    }));
    records
}
