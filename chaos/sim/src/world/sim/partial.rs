//! Reactions to partial failures in the simulation: an operator's opt-in, the questions to targets, and the repairs.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorumfence_machine::protection::plan_losses;
use quorumfence_machine::{
    Added, Change, Millis, PartialFailure, PartialFailures, PolicyChange, ReactionPatch, Segment, SegmentPatch, State,
};

use super::Sim;

const PLAN_INTERVAL: Millis = Millis(2000);

impl Sim {
    /// Opts the segment in to every reaction that can work there.
    pub(super) async fn opt_in_to_reactions(&self) -> anyhow::Result<()> {
        let Some(wait) = self.means.recover_after else { return Ok(()) };
        let can_work = |failure: &PartialFailure| match failure {
            PartialFailure::Uplink | PartialFailure::Storage => self.nova.is_none(),
            PartialFailure::Frozen => self.means.bmc_heartbeat,
        };
        let failures = PartialFailures(PartialFailure::ALL.into_iter().filter(can_work).collect());
        let reactions = Added(ReactionPatch { failures: Some(failures), wait: Some(wait) });
        let patch = SegmentPatch { reactions, ..SegmentPatch::default() };
        self.propose(Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch })).await.map(drop)
    }

    /// Tells the controllers which hosts to ask about each guest, and what Nova lists, as their servers do after each assessment.
    pub(super) fn ask_targets(&mut self) {
        let now = self.laboratory().now();
        let has_targets = self.means.recover_after.is_some() || self.has_lasting_faults;
        if now < self.next_plans {
            return;
        }
        self.next_plans = now + PLAN_INTERVAL;
        for station in self.ids().into_iter().filter_map(|id| self.network.station(id)) {
            let Some(controller) = station.controller else { continue };
            if has_targets {
                let plans = station.replica.read(|state| plan_losses(state, &BTreeSet::new()));
                station.node.enter(|| controller.ask_targets(Arc::new(plans)));
            }
            if let Some(nova) = &self.nova {
                let servers = station.replica.read(|state| nova.current_list(state));
                station.node.enter(|| controller.note_servers(servers));
            }
        }
    }

    /// Repairs every uplink and every way to Ceph.
    pub(super) fn heal_partial_failures(&self) {
        for host in self.hosts.keys() {
            self.laboratory().set_uplink_lost(host, false);
            self.laboratory().regain_ceph(host);
        }
    }

    /// Returns whether the log has learnt that every partial failure is over, and no reaction has left anything to do.
    pub(super) fn are_reactions_over(&self, state: &State) -> bool {
        if self.means.recover_after.is_none() {
            return true;
        }
        state.hosts().filter(|host| host.up_boot().is_some()).all(|host| {
            let details = host.agent.as_ref().and_then(|agent| agent.details.as_ref());
            let has_signs = details.is_some_and(|details| !details.failure_signs.is_unset());
            let has_failed_store = host.storage().is_some_and(|storage| storage.failed().next().is_some());
            host.reaction().is_none() && host.open_relocation().is_none() && !has_signs && !has_failed_store
        })
    }
}
