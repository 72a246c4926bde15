//! Rotation of the cluster key, which *seals* (encrypts) the secrets in the state.
//!
//! | stage | entered by | during the stage |
//! | --- | --- | --- |
//! | `Distributing` | an operator's `Begin` | One controller generates a key (`Offer`), and the others store it. |
//! | `Resealing` | `Advance` | Controllers seal with the new key, and the leader replaces old values (`Reseal`). |
//! | `Finished` | `Advance` | The state holds nothing that an older key sealed. |
//!
//! A controller reports `Ready` when it has done its part of a stage, and `Advance` waits for all controllers.
//! Invariant: nothing is sealed with a key before every controller has it, because any of them may be the next that has
//! to fence a host or start a guest.

use std::collections::BTreeSet;

use super::State;
use super::apply::Effect;
use crate::event::Event;
use crate::guest::StateData;
use crate::id::ControllerId;
use crate::key_rotation::{KeyId, KeyRotation, KeyStage, KeyStep, Resealed, SealedPlace};
use crate::reply::{Rejected, Reply};

impl State {
    /// Returns the last rotation of the cluster key.
    pub fn key_rotation(&self) -> Option<&KeyRotation> {
        self.key_rotation.get(&())
    }

    /// Returns the controllers that the present stage of a rotation waits for.
    pub fn unready_for_key(&self) -> Vec<ControllerId> {
        let Some(rotation) = self.key_rotation() else { return Vec::new() };
        if rotation.stage == KeyStage::Finished {
            return Vec::new();
        }
        self.controllers.keys().copied().filter(|id| !rotation.ready.contains(id)).collect()
    }

    /// Returns whether a rotation needs an offer: no key was offered yet, or all controllers that had it were removed.
    pub fn needs_next_key(&self) -> bool {
        let Some(rotation) = self.key_rotation() else { return false };
        rotation.stage == KeyStage::Distributing && !rotation.ready.iter().any(|id| self.controllers.contains(id))
    }
}

/// Applies one step of a rotation. A controller's step that comes too late changes nothing, and is not an error.
pub(super) fn apply_step(state: &mut State, step: &KeyStep) -> Effect {
    let mut events = Vec::new();
    match step {
        KeyStep::Begin => events.push(begin(state)?),
        KeyStep::Offer { controller, key } => offer(state, *controller, *key),
        KeyStep::Ready { controller, key, stage } => {
            if let Some(rotation) = rotation_at(state, *key, *stage) {
                rotation.ready.insert(*controller);
            }
        }
        KeyStep::Advance { key, stage } => events.extend(advance(state, *key, *stage)),
        KeyStep::Reseal(values) => {
            for value in values {
                reseal(state, value);
            }
        }
    }
    Ok((Reply::Done, events))
}

fn begin(state: &mut State) -> Result<Event, Rejected> {
    let last = state.key_rotation();
    if last.is_some_and(|rotation| rotation.stage != KeyStage::Finished) {
        let why = "the cluster key is being replaced already; 'quorumfence cluster-key show' says what that waits for";
        return Err(Rejected::Conflict(why.into()));
    }
    let key = last.and_then(|rotation| rotation.key);
    let stage = KeyStage::Distributing;
    state.key_rotation.insert((), KeyRotation { key, next: None, stage, ready: BTreeSet::new() });
    Ok(Event::KeyRotated { stage, key })
}

fn offer(state: &mut State, controller: ControllerId, key: KeyId) {
    if state.needs_next_key()
        && let Some(rotation) = state.key_rotation.get_mut(&())
    {
        rotation.next = Some(key);
        rotation.ready = BTreeSet::from([controller]);
    }
}

/// Returns the rotation if it is in this stage for this key, and `None` for a step that was meant for another.
fn rotation_at(state: &mut State, key: KeyId, stage: KeyStage) -> Option<&mut KeyRotation> {
    let rotation = state.key_rotation()?;
    if rotation.stage != stage || rotation.subject() != Some(key) {
        return None;
    }
    state.key_rotation.get_mut(&())
}

/// Ends `stage` and enters the next one, if every controller is ready.
fn advance(state: &mut State, key: KeyId, stage: KeyStage) -> Option<Event> {
    if !state.unready_for_key().is_empty() {
        return None;
    }
    let rotation = rotation_at(state, key, stage)?;
    let stage = if stage == KeyStage::Distributing { KeyStage::Resealing } else { KeyStage::Finished };
    *rotation = KeyRotation { key: Some(key), next: None, stage, ready: BTreeSet::new() };
    Some(Event::KeyRotated { stage, key: Some(key) })
}

/// Replaces a sealed value by the same secret under the new key, unless it has changed since the leader read it.
///
/// Only the bytes change: a device keeps its trust and its drill, and a state copy keeps its age.
fn reseal(state: &mut State, value: &Resealed) {
    let replace = |sealed: &mut Vec<u8>| {
        if value.replaces(sealed) {
            sealed.clone_from(&value.sealed);
        }
    };
    match &value.place {
        SealedPlace::Devices(host) => {
            let Some(host) = state.hosts.get_mut(host) else { return };
            for device in host.levels_mut().iter_mut().flat_map(|level| &mut level.devices) {
                replace(&mut device.sealed_password);
                device.details.sealed_secrets.values_mut().for_each(replace);
            }
        }
        SealedPlace::Target(id) => {
            if let Some(target) = state.notify_targets.get_mut(id) {
                replace(&mut target.sealed);
            }
        }
        SealedPlace::Authority => {
            if let Some(authority) = state.authority.get_mut(&()) {
                replace(&mut authority.signer.sealed_key);
            }
        }
        SealedPlace::Definition(id) => {
            if let Some(guest) = state.instances.get_mut(id)
                && value.replaces(guest.definition.as_bytes())
                && let Ok(definition) = std::str::from_utf8(&value.sealed)
            {
                guest.definition = definition.into();
            }
        }
        SealedPlace::StateCopy(file) => {
            if let Some(copy) = state.state_copies.get_mut(file)
                && value.replaces(&copy.data.0)
            {
                copy.data = StateData(value.sealed.as_slice().into());
            }
        }
    }
}
