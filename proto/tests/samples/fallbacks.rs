//! Samples of Ceph fencing, self-fencing and the BMC timer.

use std::sync::Arc;

use quorumfence_machine::*;

use super::{BOOT, INSTANCE, host};

fn access() -> CephAccess {
    CephAccess { fsid: "0a1b2c3d-0000-4000-8000-00000000abcd".into(), user: "fence".into() }
}

fn patch() -> FencingPatch {
    FencingPatch {
        ceph: Some(CephFencing(Some(access()))),
        watchdog: Some(WatchdogFencing(Some("/mail".into()))),
        lease: Some(Millis(60_000)),
        bmc_heartbeat: Some(true),
    }
}

pub(super) fn changes() -> Vec<Change> {
    let as_of = LogIndex(7);
    let goals = [BlocklistGoal::Add, BlocklistGoal::Resolve, BlocklistGoal::Keep, BlocklistGoal::Remove];
    let permits = goals.map(|goal| FallbackStep::Permit { as_of, goal, executor: ControllerId(2), life: Millis(9) });
    let readings = [BlocklistReading::Listed, BlocklistReading::Absent, BlocklistReading::Failed("why".into())];
    let others = [
        FallbackStep::Advance,
        FallbackStep::Expire { epoch: as_of },
        FallbackStep::Refute { epoch: as_of },
        FallbackStep::Drill,
    ];
    let steps = permits.into_iter().chain(readings.map(|reading| FallbackStep::Read { as_of, reading })).chain(others);
    let off = FencingPatch {
        ceph: Some(CephFencing(None)),
        watchdog: Some(WatchdogFencing(None)),
        ..FencingPatch::default()
    };
    let patches = [patch(), off].map(|fencing| {
        let patch = SegmentPatch { fencing: Added(fencing), ..SegmentPatch::default() };
        Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch })
    });
    let parked = Move { instance: INSTANCE, to: Destination::Parked(Parking::MayStillWrite) };
    let plan = Change::RecoveryPlan { token: Token(as_of), moves: vec![parked] };
    steps
        .map(|step| Change::Host { host: host(), step: HostStep::Fallback(step) })
        .chain(patches)
        .chain([plan])
        .collect()
}

pub(super) fn events() -> Vec<Event> {
    let steps = [
        FallbackEvent::BlocklistOrdered("192.0.2.1".into()),
        FallbackEvent::BlocklistFailed("why".into()),
        FallbackEvent::BlocklistVanished,
        FallbackEvent::BlocklistRestored,
        FallbackEvent::BlocklistCleared,
        FallbackEvent::BootEnded,
        FallbackEvent::WatchdogArmed(Millis(10_000)),
        FallbackEvent::WatchdogReleased,
        FallbackEvent::LeaseRevoked,
        FallbackEvent::MailboxClosed(Millis(134_300)),
        FallbackEvent::WatchdogDistrusted,
        FallbackEvent::DrillStarted,
        FallbackEvent::DrillPassed("iTCO_wdt".into()),
        FallbackEvent::DrillFailed("why".into()),
    ];
    let proofs = [Proof::StorageBlocked { cluster: access().fsid }, Proof::LeaseExpired { waited: Millis(134_300) }];
    let proofs = proofs.map(|proof| Event::HostFenced { host: host(), token: Token(LogIndex(7)), proof });
    steps
        .map(|what| Event::HostChanged { host: host(), what: HostEvent::Fallback(what) })
        .into_iter()
        .chain(proofs)
        .collect()
}

fn fallbacks() -> Fallbacks {
    let mailbox = Mailbox { directory: "/mail".into(), host: host(), boot: BOOT, epoch: LogIndex(7) };
    let client =
        CephClient { store: Store::Ceph(CephPool::default()), identity: "Ceph".into(), address: "192.0.2.1".into() };
    Fallbacks {
        ceph_clients: [client].into(),
        evidence: Added::default(),
        blocklisting: Some(Blocklisting {
            access: access(),
            addresses: ["192.0.2.1".into()].into(),
            boot: BOOT,
            stage: BlocklistStage::Vanished,
            as_of: LogIndex(9),
            round: LogIndex(8),
            quiet_from: ClusterTime(3),
            quiet_without_permit: Some(ClusterTime(2)),
            failed: 1,
            not_before: ClusterTime(4),
            trouble: "why".into(),
        }),
        lease: Some(Lease {
            grant: Grant { mailbox, length: Millis(60_000) },
            stage: LeaseStage::Closed,
            since: ClusterTime(5),
            timeout: Millis(10_000),
            directory_id: "a1".into(),
        }),
        drilled: Some(DrilledWatchdog { driver: "iTCO_wdt".into(), date: WallMillis(6) }),
        drill: Some(WatchdogDrill { at: LogIndex(6), began: ClusterTime(1), boot: BOOT, driver: "iTCO_wdt".into() }),
    }
}

fn feeder() -> FeederReport {
    FeederReport {
        driver: "iTCO_wdt".into(),
        problem: "a".into(),
        epoch: Some(LogIndex(7)),
        timeout: Millis(10_000),
        directory_id: "a1".into(),
        directory_problem: "b".into(),
        has_lost_mailbox: true,
        revoked: [LogIndex(5)].into(),
        timer_problem: "c".into(),
        notes: Added::default(),
    }
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let Some(Record::Host(mut row)) = super::crashes::records(older).pop() else { panic!("a host") };
    *row.life.fallbacks = Some(Box::new(fallbacks()));
    let servers = ServerList { outside_ceph: Added([INSTANCE].into()), ..ServerList::default() };
    let details = HostDetails {
        feeder: Added(Some(Box::new(feeder()))),
        servers: Added(Some(servers)),
        ..HostDetails::default()
    };
    *row.agent.as_mut().expect("it has an agent").details = Some(Arc::new(details));
    let mut segment = Segment::default();
    *segment.policy.fencing = FencingOptions::default().patched(&patch());
    let Some(Record::Fence(mut fence)) = older.iter().find(|record| matches!(record, Record::Fence(_))).cloned() else {
        panic!("a fence")
    };
    *fence.devices.is_exhausted = true;
    let events = events().into_iter().map(|event| {
        Record::Event(EventRecord {
            sequence: 1,
            at: LogIndex(4711),
            wall: WallMillis(1_700_000_000_000),
            clock: ClusterTime(90_000),
            by: Actor::Controller(ControllerId(2)),
            event,
            instance_name: Added::default(),
        })
    });
    [Record::Host(row), Record::Segment(segment), Record::Fence(fence)].into_iter().chain(events).collect()
}

/// Returns a host with what cluster version 6 adds to fallbacks.
pub(super) fn host_with_evidence(older: &[Record]) -> Record {
    let Some(Record::Host(mut row)) = super::crashes::records(older).pop() else { panic!("a host") };
    let one = |text: &str| [text.to_string()].into();
    let evidence = FallbackEvidence {
        guest_addresses: one("192.0.2.1"),
        movable_addresses: one("192.0.2.2"),
        blocked_guests: Some([INSTANCE].into()),
        lost_mounts: one("/a"),
        drill_silent_since: Some(ClusterTime(1)),
        old_drills: [WallMillis(2)].into(),
    };
    *row.life.fallbacks = Some(Box::new(Fallbacks { evidence: Added(evidence), ..Fallbacks::default() }));
    let clients = GuestClients {
        sessions: Added(one("192.0.2.1:0/7")),
        is_seen: true,
        problem: "why".into(),
        addresses: one("192.0.2.3"),
        foreign_locks: one("192.0.2.4"),
        second_writers: one("192.0.2.5"),
    };
    let ceph = Added(CephUsage { guests: [(INSTANCE, clients)].into(), movable: one("192.0.2.6"), mounts: one("/b") });
    let notes = Added(WatchdogNotes { has_pretimeout: true, has_crash_kernel: true });
    let details = HostDetails {
        feeder: Added(Some(Box::new(FeederReport { notes, ..FeederReport::default() }))),
        storage: Added(Some(StorageReport { ceph, ..StorageReport::default() })),
        ..HostDetails::default()
    };
    *row.agent.as_mut().expect("it has an agent").details = Some(Arc::new(details));
    Record::Host(row)
}
