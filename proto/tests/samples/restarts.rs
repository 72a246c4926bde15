//! Samples of restarts.

use quorumfence_machine::{
    Change, ClusterTime, Finding, LogIndex, Millis, Notification, Record, Remedy, Restart, RestartEnding, RestartStep,
    Rules, Settled, WallMillis,
};

use super::{INSTANCE, segment_id};

const ENDINGS: [RestartEnding; 14] = [
    RestartEnding::Restarted,
    RestartEnding::Moved,
    RestartEnding::NotMoved,
    RestartEnding::NotOptedIn,
    RestartEnding::Gone,
    RestartEnding::LeftAlone,
    RestartEnding::Held,
    RestartEnding::Failed,
    RestartEnding::Refused,
    RestartEnding::KeepsCrashing,
    RestartEnding::TooMany,
    RestartEnding::Expired,
    RestartEnding::TooOld,
    RestartEnding::HostFailed,
];

pub(super) fn changes() -> Vec<Change> {
    let rules = [
        Rules { restart_instances: true, ..Rules::default() },
        Rules { process_all_instances: true, ..Rules::default() },
        Rules { restart_metadata_key: "keep".into(), ..Rules::default() },
        Rules { max_restart_attempts: 0, ..Rules::default() },
    ];
    let rules = rules.map(|rules| Change::SegmentRecovery { segment: segment_id(), method: None, rules: Some(rules) });
    let steps = [
        RestartStep::Mark("req-1".into()),
        RestartStep::Intent(Millis(20_000)),
        RestartStep::NotTaken,
        RestartStep::Runs("req-2".into()),
    ];
    let change = |step| Change::InstanceRestart { notification: LogIndex(4711), after: LogIndex(4712), step };
    steps.into_iter().chain(ENDINGS.map(RestartStep::End)).map(change).chain(rules).collect()
}

pub(super) fn records(plain: &Notification) -> [Record; 2] {
    let wall = WallMillis(1_700_000_000_003);
    let last = Restart {
        instance: INSTANCE,
        moves: true,
        remedy: Remedy::Migrate,
        mark: Some("req-2".into()),
        last_step: LogIndex(4712),
        calls: 2,
        not_before: ClusterTime(97_000),
        rebooted: Some(wall),
        after_host_failure: Default::default(),
    };
    let first = Restart { moves: false, remedy: Remedy::Reboot, mark: None, rebooted: None, ..last };
    let finding = Finding::Instance { instance: INSTANCE, ending: RestartEnding::Moved };
    [(first, None), (last, Some(Settled { finding, fence: None, wall }))].map(|(restart, settled)| {
        Record::Notification(Notification { restart: Some(restart), settled, ..plain.clone() })
    })
}
