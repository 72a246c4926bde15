//! The replicated part of placement: labels, rules, start orders, drains and restores.

pub(super) mod broken;
mod relocation;
pub(super) mod rules;
mod start_order;

use super::apply::Effect;
use super::{Instance, State};
use crate::{HostEvent, HostId, InstanceId, LABELS_MAX, Labels, LogIndex, PlacementChange, Rejected, Reply, Version};

impl State {
    /// Returns whether the cluster version in force has rules, homes, drains and restores.
    pub fn plans_placement(&self) -> bool {
        self.version() >= Version::PLANS_PLACEMENT
    }

    /// Returns the guests of a name. One that was deleted does not compete with the one that was made in its place.
    pub fn instances_named(&self, name: &str) -> Vec<&Instance> {
        let mut named = Vec::from_iter(self.instances().filter(|row| row.name == name));
        if named.iter().any(|row| !row.tracking.undefined) {
            named.retain(|row| !row.tracking.undefined);
        }
        named
    }

    /// Returns a guest's name, or its UUID while it is not registered, as after the restore of a backup.
    pub fn guest_name(&self, id: &InstanceId) -> String {
        self.instance(id).map_or_else(|| id.to_string(), |row| row.name.clone())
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
    let before = std::mem::replace(&mut *host.life.labels, labels.clone());
    let event = (before != *labels).then(|| host.event(HostEvent::Labelled(labels.clone())));
    Ok((Reply::Done, Vec::from_iter(event)))
}

fn queue(state: &mut State, guests: &[(InstanceId, HostId)]) -> Effect {
    for (id, target) in guests {
        let waiting = state.instances.get_mut(id).filter(|row| row.recovery.is_some() && row.assignment().is_none());
        if let Some(row) = waiting {
            *row.tracking.queued_for = Some(target.clone());
        }
    }
    Ok((Reply::Done, Vec::new()))
}
