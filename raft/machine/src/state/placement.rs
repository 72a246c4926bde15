//! The replicated part of placement: labels, rules, start orders, drains and restores, and the checks of a target.

pub(super) mod broken;
pub(crate) mod eligibility;
pub(super) mod reboot;
pub(crate) mod relocation;
pub(crate) mod room;
pub(super) mod rules;
mod start_order;

use super::apply::Effect;
use super::{Instance, State};
use crate::id::{HostId, InstanceId};
use crate::lifecycle::HostEvent;
use crate::placement::{LABELS_MAX, Labels, PlacementChange};
use crate::reply::{Rejected, Reply};
use crate::text::guest_argument;
use crate::token::LogIndex;
use crate::version::Version;

impl State {
    /// Returns whether the cluster version in force has rules, homes, drains and restores.
    pub fn plans_placement(&self) -> bool {
        self.version() >= Version::PLANS_PLACEMENT
    }

    /// Returns the guests of a name. One that was deleted does not compete with the one that was made in its place.
    pub fn instances_named(&self, name: &str) -> Vec<&Instance> {
        let mut named = Vec::from_iter(self.instances().filter(|guest| guest.name == name));
        if named.iter().any(|guest| !guest.tracking.undefined) {
            named.retain(|guest| !guest.tracking.undefined);
        }
        named
    }

    /// Returns a guest's name, or its UUID while it is not registered, as after the restore of a backup.
    pub fn guest_name(&self, id: &InstanceId) -> String {
        match self.instance(id) {
            Some(guest) => guest.name.clone(),
            None => id.to_string(),
        }
    }

    /// Returns how the commands in a refusal name a guest.
    pub(super) fn guest_in_commands(&self, guest: &Instance) -> String {
        if self.version() < Version::QUOTES_GUEST_NAMES {
            return guest.name.clone();
        }
        guest_argument(guest.id, &guest.name)
    }
}

pub(super) fn change(state: &mut State, at: LogIndex, change: &PlacementChange) -> Effect {
    let events = match change {
        PlacementChange::RuleSet(rule) => rules::set(state, rule)?,
        PlacementChange::RuleDelete(id) => vec![rules::delete(state, id)?],
        PlacementChange::Labels { host, labels } => return set_labels(state, host, labels),
        PlacementChange::Relocate { host, kind, options } => relocation::begin(state, at, host, kind, options)?,
        PlacementChange::RelocationCancel(host) => relocation::cancel(state, host)?,
        PlacementChange::RelocationStep { host, began, step } => relocation::step(state, at, host, *began, step)?,
        PlacementChange::Queue(guests) => return queue(state, guests),
        PlacementChange::Gates(gates) => start_order::update(state, gates),
    };
    Ok((Reply::Done, events))
}

fn set_labels(state: &mut State, name: &HostId, labels: &Labels) -> Effect {
    if labels.len() > LABELS_MAX {
        return Err(Rejected::Invalid(format!(
            "a host has at most {LABELS_MAX} labels, and these are {}",
            labels.len()
        )));
    }
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if *host.life.labels == *labels {
        return Ok((Reply::Done, Vec::new()));
    }
    *host.life.labels = labels.clone();
    Ok((Reply::Done, vec![host.event(HostEvent::Labelled(labels.clone()))]))
}

/// Records the planned targets of guests in recovery that still wait for their start. Later plans prefer those targets.
fn queue(state: &mut State, guests: &[(InstanceId, HostId)]) -> Effect {
    for (id, target) in guests {
        let Some(guest) = state.instances.get_mut(id) else { continue };
        if guest.recovery.is_some() && guest.assignment().is_none() {
            *guest.tracking.queued_for = Some(target.clone());
        }
    }
    Ok((Reply::Done, Vec::new()))
}
