//! Live migrations that the cluster did not order, and hosts that die during them.
//!
//! The cluster learns of such a migration only from inventories, which arrive late and in any order. The target lists
//! the guest as `Moving` (incoming) and then as `Running`. The source lists it as `Migrated` (departed), or omits it.
//! If a host dies that listed a guest without owning it, the open question whether the guest died there is a *claim*.
//!
//! In most tests guest 2 migrates from its owner, host 2, to host 3. This file holds the shared fixtures.

mod back_or_onward;
mod claims;
mod departed;
mod host_failure;
mod stale_inventory;

use super::recovery::{plan, to};
use super::rig::{Rig, host, instance};
use crate::command::{AgentReport, Change};
use crate::id::{HostId, InstanceId};
use crate::outcome::{InstanceState, Outcome};
use crate::token::{LogIndex, Token};

fn owner(rig: &Rig, number: u8) -> (HostId, InstanceState) {
    let row = rig.state.instance(&instance(number)).unwrap();
    (row.owner.clone(), row.state)
}

/// Returns an inventory with guest 2 in this state, and with these running guests.
fn list(boot_number: u8, state: InstanceState, running: &[u8]) -> AgentReport {
    let mut report = Rig::list(boot_number, &[&[2], running].concat());
    report.instances[0].state = state;
    report
}

fn report(rig: &mut Rig, number: u8, report: AgentReport) {
    rig.ok(Change::AgentReport { host: host(number), report });
}

impl Rig {
    /// Recovers a guest of a fenced host on the target.
    fn recover(&mut self, fence: Token, number: u8, target: u8) {
        self.ok(plan(fence, number, to(target, target)));
        let (instance, token) = (instance(number), Token(LogIndex(self.index)));
        self.ok(Change::RecoveryResult {
            instance,
            token,
            outcome: Outcome::Observed(InstanceState::Running),
            reason: Default::default(),
        });
    }
}

/// Lets each host from which an inventory is requested repeat its last one, until no request is left.
fn send_requested_inventories(rig: &mut Rig) {
    for _ in 0..10 {
        let asked: Vec<(HostId, LogIndex)> = rig.state.unlisted().into_iter().collect();
        let is_heard = |host: &HostId| rig.state.host(host).is_some_and(|row| rig.state.lost_at(row).is_none());
        let asked = asked.into_iter().filter(|(host, _)| is_heard(host));
        let asked = asked.filter_map(|(host, since)| Some((rig.state.host(&host)?.agent.clone()?, host, since)));
        let told: Vec<(HostId, AgentReport)> = asked
            .map(|(facts, host, since)| {
                let row = |id: &InstanceId| {
                    let mut rows = Rig::list(1, &[id.0[0]]).instances;
                    rows[0].state =
                        if facts.moving.contains(id) { InstanceState::Moving } else { InstanceState::Running };
                    rows.remove(0)
                };
                let instances = facts.running.iter().map(row).collect();
                (host, AgentReport { boot: facts.boot, instances, as_of: Some(since), ..Rig::list(1, &[]) })
            })
            .collect();
        if told.is_empty() {
            return;
        }
        let mut is_news = false;
        for (host, report) in told {
            if rig.state.refreshes_inventory(&host, &report) || rig.state.advances_claim(&host, &report) {
                is_news = true;
                rig.ok(Change::AgentReport { host, report });
            }
        }
        assert!(is_news, "whoever is asked is heard");
    }
    panic!("somebody is asked again and again");
}

/// Returns a cluster in which host 3 lists guest 2 as incoming, and the source, host 2, lists it in this state.
fn migration_with_source(state: InstanceState) -> Rig {
    let mut rig = Rig::green();
    report(&mut rig, 3, list(3, InstanceState::Moving, &[3]));
    report(&mut rig, 2, list(2, state, &[]));
    rig
}
