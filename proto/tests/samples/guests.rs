//! Samples of what cluster version 4 adds about libvirt guests.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorumfence_machine::{
    Added, AgentReport, Change, ClusterTime, Destination, Event, GuestAction, GuestDetails, GuestEvent, GuestFile,
    GuestRequest, HostDetails, InstanceReport, InstanceState, Migration, Millis, Move, Need, Outcome, Parking,
    Placement, Record, Refusal, RequestResult, Resource, StateKind, TagChange, Tracking,
};

use super::{BOOT, INSTANCE, OTHER_INSTANCE, TOKEN, host, other_host, record_name, segment_id};

const RESOURCES: [Resource; 8] = [
    Resource::Mount,
    Resource::Pool,
    Resource::Network,
    Resource::Interface,
    Resource::Secret,
    Resource::Platform,
    Resource::CpuModel,
    Resource::CpuFeature,
];

fn actions() -> [GuestAction; 8] {
    let tag = TagChange {
        enabled: Some(false),
        priority: Some(7),
        may_lose: Some(BTreeSet::new()),
        autostart: Some(true),
        ..TagChange::default()
    };
    [
        GuestAction::Start,
        GuestAction::Autostart,
        GuestAction::Restart,
        GuestAction::Shutdown,
        GuestAction::Destroy,
        GuestAction::Tag(tag),
        GuestAction::Tag(TagChange::default()),
        GuestAction::Migrate(Box::new(Migration {
            to: other_host(),
            uri: "qemu+tls://other/system".into(),
            copy_files: vec!["/srv/a".into()],
            timeout: Millis(60_000),
            tls: true,
            allow_unsafe: false,
            requested_at: ClusterTime(7),
            target_ready: true,
            is_offline: Added(false),
            is_released: Added(false),
        })),
    ]
}

fn guest_details() -> Added<Option<Arc<GuestDetails>>> {
    let file = |kind| GuestFile { kind, path: "/srv/a".into(), mount: "nas:/vm on /srv".into(), is_remote: true };
    Added(Some(Arc::new(GuestDetails {
        transient: true,
        autostart: true,
        booted: true,
        start_deferred: true,
        may_lose: [StateKind::Tpm].into(),
        files: StateKind::ALL.map(file).into(),
        needs: RESOURCES.map(|resource| Need { resource, name: "n".into() }).into(),
        problem: "its tags differ".into(),
        digest: u64::MAX - 1,
        ..GuestDetails::default()
    })))
}

fn host_details() -> Added<Option<Arc<HostDetails>>> {
    Added(Some(Arc::new(HostDetails {
        offers: RESOURCES.map(|resource| (resource, "a\nb".into())).into(),
        guard_missing: true,
        unguarded: [OTHER_INSTANCE].into(),
        results: vec![RequestResult { instance: INSTANCE, token: TOKEN, failure: "no disk".into() }],
        ..HostDetails::default()
    })))
}

fn placement() -> Placement {
    Placement { overcommit_percent: 150, shared_storage: ["/a".into(), "/b".into()].into() }
}

pub(super) fn changes() -> Vec<Change> {
    let row = InstanceReport {
        id: INSTANCE,
        name: "db".into(),
        state: InstanceState::Running,
        ha_enabled: true,
        priority: 1,
        memory_mib: 2,
        definition: "".into(),
        details: guest_details(),
    };
    let report = AgentReport {
        boot: BOOT,
        system_uuid: None,
        memory_mib: 3,
        instances: vec![row],
        cannot_refuse: false,
        listed: Millis(4),
        as_of: None,
        details: host_details(),
    };
    let parked = Move { instance: INSTANCE, to: Destination::Parked(Parking::NoEligibleHost) };
    let outcome = Outcome::Refused(Refusal::Hypervisor);
    let mut changes = vec![
        Change::AgentReport { host: host(), report },
        Change::InstanceForget { instance: INSTANCE },
        Change::RecoveryPlan { token: TOKEN, moves: vec![parked] },
        Change::RecoveryResult { instance: INSTANCE, token: TOKEN, outcome, reason: Added("no disk".into()) },
        Change::SegmentPlacement { segment: segment_id(), overcommit_percent: Some(150), shared_storage: None },
        Change::SegmentPlacement {
            segment: segment_id(),
            overcommit_percent: None,
            shared_storage: Some(BTreeSet::new()),
        },
    ];
    changes.extend(actions().map(|action| Change::InstanceRequest { instance: INSTANCE, action }));
    changes
}

pub(super) fn events() -> Vec<Event> {
    let happened = [
        GuestEvent::Requested(GuestAction::Start),
        GuestEvent::Done(GuestAction::Destroy),
        GuestEvent::Failed("no disk".into()),
        GuestEvent::Forgotten("db".into()),
        GuestEvent::CopyStopped { was_only: false },
        GuestEvent::StateLeftBehind(StateKind::ALL.into()),
    ];
    let reason = Added("no disk".into());
    let mut events = vec![
        Event::PlacementChanged { segment: segment_id(), placement: placement() },
        Event::StartRefused { instance: INSTANCE, host: host(), token: TOKEN, refusal: Refusal::Hypervisor, reason },
    ];
    events.extend(happened.map(|what| Event::InstanceChanged { instance: INSTANCE, host: host(), what }));
    events
}

/// Returns one of each kind of these records that has new fields, with those fields set.
pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let extended = |mut record: Record| {
        if let Record::Cluster(row) = &mut record {
            *row.disarmed_unarmed = true;
        } else if let Record::Segment(row) = &mut record {
            *row.placement = placement();
        } else if let Record::Host(row) = &mut record {
            row.agent.as_mut()?.details = host_details();
        } else if let Record::Event(row) = &mut record {
            *row.instance_name = "db".into();
        } else if let Record::Instance(row) = &mut record {
            row.details = guest_details();
            *row.tracking = Tracking {
                requests: vec![GuestRequest { token: TOKEN, action: GuestAction::Restart }],
                refused_by: [host(), other_host()].into(),
                failure: "no disk".into(),
                ordered_elsewhere: true,
                undefined: true,
                definition_outdated: true,
                left_down: true,
                ..Tracking::default()
            };
        } else {
            return None;
        }
        Some(record)
    };
    let mut kinds = BTreeSet::new();
    older.iter().cloned().filter_map(extended).filter(|record| kinds.insert(record_name(record))).collect()
}
