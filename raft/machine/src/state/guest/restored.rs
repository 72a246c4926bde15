//! Guests after `cluster restore` or `cluster recover` (rule 65 in deploy/docs/safety.md).
//!
//! The restored state may be older than a guest's last move or snapshot. So each protected guest is kept as stopped and
//! *unconfirmed*, and each host is new again. It keeps only its last boot, so that it can be confirmed dead.
//!
//! | event | the unconfirmed guest |
//! | --- | --- |
//! | An admitted host lists it as running. | is adopted, with that host's definition |
//! | Its owner lists it as stopped. | takes the owner's definition, which cannot be older, and stays unconfirmed |
//! | An operator stops it. | no longer counts as down, and stays unconfirmed |
//! | An operator confirms its disks. | is an ordinary guest again, and starts if it was to run |
//!
//! Invariant: neither the cluster nor the start guard starts an unconfirmed guest, and none is confirmed while a host has
//! neither listed its guests nor been fenced.

use std::collections::{BTreeMap, BTreeSet};

use super::request;
use crate::added::Added;
use crate::desired::DesiredState;
use crate::guest::{GuestAction, GuestEvent, Tracking, Unconfirmed};
use crate::id::{HostId, InstanceId};
use crate::lifecycle::HostLife;
use crate::names::named;
use crate::outcome::InstanceState;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::{AgentFacts, Host, HostState, Instance, Record, State};
use crate::time::Millis;
use crate::token::LogIndex;

impl State {
    /// Returns the hosts and the guests with which a cluster begins that is restored from this state at an entry.
    ///
    /// If there are guests, that cluster MUST be at [`crate::Version::KEEPS_RESTORED_GUESTS`] or later.
    pub fn restored_hosts_and_guests(&self, at: LogIndex) -> Vec<Record> {
        let hosts = self.hosts().map(|host| Record::Host(self.restored_host(host, at)));
        let mut records = Vec::from_iter(hosts);
        for old in self.instances() {
            let desired = self.desired_state(&old.id);
            records.push(Record::Instance(restored_guest(old, desired)));
            records.extend(desired.map(|desired| Record::DesiredState(self.restored_desired_state(desired))));
        }
        records
    }

    fn restored_host(&self, old: &Host, at: LogIndex) -> Host {
        let life = HostLife {
            labels: old.life.labels.clone(),
            recovery_drill: Added(old.life.recovery_drill.0.clone().filter(|drill| !drill.is_open())),
            ..HostLife::default()
        };
        // A fenced host may have returned since, so its old proof is void.
        let mut host =
            Host { agent: None, state: HostState::New, votes: BTreeMap::new(), life: Added(life), ..old.clone() };
        // Nova knows where its servers are. A reboot since the backup must not count as a failure, and evacuate them.
        if self.platform(&old.id).is_nova() || self.instances().next().is_none() {
            return host;
        }
        host.agent = old.agent.as_ref().map(|facts| without_inventory(facts, at));
        host
    }

    /// Returns the hosts that may run any guest: they have not listed their guests lately, and are not proven off.
    fn unaccounted_hosts(&self) -> Vec<&HostId> {
        let mut unaccounted = Vec::new();
        for host in self.hosts().filter(|host| !self.platform(&host.id).is_nova()) {
            let is_off = matches!(host.state, HostState::Fenced { .. }) && !host.is_only_blocklisted();
            let has_listed = match &host.agent {
                Some(facts) => facts.is_current(),
                // A host that is only declared has never had guests of this cluster.
                None => !host.agent_joined,
            };
            if !is_off && !has_listed {
                unaccounted.push(&host.id);
            }
        }
        unaccounted
    }
}

impl Host {
    /// Returns whether its facts come from a restore, and its agent has not reported since.
    pub fn is_only_restored(&self) -> bool {
        self.agent.as_ref().is_some_and(|facts| facts.as_of == Some(LogIndex(0)) && facts.listed == Millis::ZERO)
    }
}

/// Returns facts that only a report from after the entry `at` brings up to date.
fn without_inventory(old: &AgentFacts, at: LogIndex) -> AgentFacts {
    AgentFacts {
        boot_at: at,
        running: BTreeSet::new(),
        moving: BTreeSet::new(),
        brought: BTreeSet::new(),
        ran_before: BTreeSet::new(),
        came_before: BTreeSet::new(),
        listed: Millis::ZERO,
        as_of: Some(LogIndex(0)),
        list_at: at,
        heard_again_at: at,
        // Its Ceph addresses may have changed, and must not serve as a proof.
        details: Added(None),
        ..old.clone()
    }
}

fn restored_guest(old: &Instance, desired: Option<&DesiredState>) -> Instance {
    let was_to_run = match *old.tracking.unconfirmed {
        Some(earlier) => earlier.is_to_run,
        None => match desired {
            Some(desired) => desired.should_run(),
            None => old.requested_power().unwrap_or(old.state != InstanceState::Stopped),
        },
    };
    let tracking = Tracking {
        // It may have run elsewhere since, which makes a saved image on its owner stale.
        ordered_elsewhere: old.ha_enabled,
        undefined: old.tracking.undefined,
        definition_outdated: old.tracking.definition_outdated,
        stores: old.tracking.stores.clone(),
        state_copies: old.tracking.state_copies.clone(),
        died_on_arrival: old.tracking.died_on_arrival,
        unconfirmed: Added(old.ha_enabled.then_some(Unconfirmed { is_to_run: was_to_run })),
        ..Tracking::default()
    };
    Instance {
        state: InstanceState::Stopped,
        left_at: None,
        recovery: None,
        may_have_died: None,
        tracking: Added(tracking),
        ..old.clone()
    }
}

impl Instance {
    /// Returns whether its record comes from a restore, and nothing has shown yet that it is the newest.
    pub fn is_unconfirmed(&self) -> bool {
        self.tracking.unconfirmed.is_some()
    }

    /// Returns whether it starts as soon as its disks are confirmed.
    pub fn waits_for_confirmation(&self) -> bool {
        self.tracking.unconfirmed.is_some_and(|unconfirmed| unconfirmed.is_to_run || self.is_requested_to_run())
    }
}

/// Applies a request to start, stop or move an unconfirmed guest.
pub(super) fn request_unconfirmed(state: &mut State, id: InstanceId, action: &GuestAction) -> Effect {
    let guest = state.instances.get_mut(&id).ok_or(Rejected::NoAssignment(id))?;
    if !action.wants_stopped() {
        return Err(Rejected::Conflict(format!(
            "{} comes from a restore, which may be older than its last snapshot or move; check its disks with 'quorumfence \
             instance confirm-disks {id}'",
            guest.name
        )));
    }
    guest.drop_power_request();
    *guest.tracking.unconfirmed = Some(Unconfirmed { is_to_run: false });
    Ok((Reply::Done, vec![guest.event(GuestEvent::Requested(action.clone()))]))
}

/// Takes an operator's word that a guest's record is its newest. The caller has found no copy of it on another host.
pub(super) fn confirm(state: &mut State, at: LogIndex, guest: &Instance) -> Effect {
    if !guest.is_unconfirmed() {
        return Ok((Reply::Done, Vec::new()));
    }
    let unaccounted = Vec::from_iter(state.unaccounted_hosts().into_iter().map(HostId::to_string));
    if let Some(first) = unaccounted.first() {
        return Err(Rejected::Conflict(format!(
            "{} may be running on a host that has not listed its guests since the restore: {}. Bring each back, or switch \
             it off and run 'quorumfence host confirm-dead {first} --reason TEXT'",
            guest.name,
            named(&unaccounted)
        )));
    }
    let mut events = vec![guest.event(GuestEvent::Done(GuestAction::ConfirmDisks))];
    if guest.waits_for_confirmation() {
        // This comes first, because it changes nothing if it is rejected. Like any start after a boot, it follows the
        // start orders and is retried.
        let (_, requested) = request::carry_out(state, at, guest.id, &GuestAction::Autostart)?;
        events.extend(requested);
    }
    if let Some(guest) = state.instances.get_mut(&guest.id) {
        *guest.tracking.unconfirmed = None;
    }
    Ok((Reply::Done, events))
}
