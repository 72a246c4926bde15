//! Dry runs: apply a change, and the leader's resulting decisions, to a copy of the state.

mod arming;

use std::collections::BTreeSet;

use quorumfence_machine::{
    Actor, Applied, Change, ClusterTime, Command, ControllerId, Event, LogIndex, Rejected, State, WallMillis, decide,
};
use quorumfence_proto::pb;
use quorumfence_raft::Clock;

use super::Controller;
use crate::environment::Environment;

/// Rounds of decisions that can follow each other without an external result: a fence, then a placement.
const DECISIONS_MAX: usize = 4;

/// What a change would do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DryRunResult {
    /// What it would change.
    pub events: Vec<Event>,
    /// What would change next, by what the leader decides because of it.
    pub next: Vec<Event>,
    /// For arming only: what it would set off, host by host.
    pub arm_effects: Vec<pb::ArmEffect>,
}

impl<E: Environment> Controller<E> {
    /// Returns what a change would do if it were committed at this moment, or why it would be refused. Nothing is
    /// proposed.
    ///
    /// Only the leader has the full view for deciding, so a follower may predict fewer effects. Copying the state
    /// blocks the caller and the apply loop, some milliseconds for ten thousand instances.
    pub fn dry_run(&self, by: Actor, change: Change) -> Result<DryRunResult, Rejected> {
        self.dry_run_after(by, Vec::new(), change)
    }

    /// Like [`Self::dry_run`], for a change that follows others.
    pub fn dry_run_after(&self, by: Actor, earlier: Vec<Change>, change: Change) -> Result<DryRunResult, Rejected> {
        self.project(|projection| {
            for change in earlier {
                projection.apply(by.clone(), change).reply?;
            }
            let applied = projection.apply(by, change);
            applied.reply.map(|_| applied.events)
        })
    }

    /// Dry run of a membership change: `voters` become the voters, and `leaver` retires.
    pub fn dry_run_members(
        &self,
        by: Actor,
        voters: Option<&BTreeSet<ControllerId>>,
        leaver: Option<ControllerId>,
    ) -> Result<DryRunResult, Rejected> {
        self.project(|projection| {
            let at = projection.next();
            let mut events = voters.map(|voters| projection.state.apply_voters(at, voters)).unwrap_or_default();
            let retire = leaver.map(|controller| Change::ControllerRetire { controller });
            // Older cluster versions lack this command.
            if let Some(retire) = retire.filter(|retire| projection.state.version() >= retire.since()) {
                let retired = projection.apply(by, retire);
                retired.reply?;
                events.extend(retired.events);
            }
            Ok(events)
        })
    }

    fn project(
        &self,
        begin: impl FnOnce(&mut Projection) -> Result<Vec<Event>, Rejected>,
    ) -> Result<DryRunResult, Rejected> {
        let shared = &self.shared;
        let state = shared.replica.read(State::clone);
        let view = shared.local().view.clone();
        let (now, wall) = (shared.clock.now(), shared.clock.wall());
        let (at, clock) =
            state.cluster().map_or((LogIndex(0), ClusterTime::default()), |cluster| (cluster.applied, cluster.clock));
        let clock = view.cluster_time(clock, now);
        let baseline = decide(&state, &view, now).changes;
        let before = arming::Baseline::of(&state);
        let mut projection = Projection { state, at, wall, clock };
        let events = begin(&mut projection)?;
        let (leader, mut next) = (Actor::Controller(shared.replica.id()), Vec::new());
        for _ in 0..DECISIONS_MAX {
            let decided = decide(&projection.state, &view, now).changes;
            for change in decided.into_iter().filter(|change| !baseline.contains(change)) {
                next.extend(projection.apply(leader.clone(), change).events);
            }
        }
        let arms = events.iter().any(|event| matches!(event, Event::Armed { .. }));
        let arm_effects = if arms {
            before.effects(&projection.state, &decide(&projection.state, &view, now).report)
        } else {
            Vec::new()
        };
        Ok(DryRunResult { events, next, arm_effects })
    }
}

/// A copy of the state that advances without the log.
struct Projection {
    state: State,
    /// The last entry that it has applied.
    at: LogIndex,
    wall: WallMillis,
    clock: ClusterTime,
}

impl Projection {
    fn apply(&mut self, by: Actor, change: Change) -> Applied {
        let at = self.next();
        self.state.apply(at, &Command { by, wall: self.wall, clock: self.clock, request: None, change })
    }

    fn next(&mut self) -> LogIndex {
        self.at = LogIndex(self.at.0 + 1);
        self.at
    }
}
