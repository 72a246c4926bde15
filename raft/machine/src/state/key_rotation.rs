//! Rotation of the cluster key in the state: its stages, and the replacement of sealed values.

use std::collections::BTreeSet;

use super::State;
use super::apply::Effect;
use crate::{
    ControllerId, Event, KeyId, KeyRotation, KeyStage, KeyStep, Rejected, Reply, Resealed, SealedPlace, StateData,
};

impl State {
    /// Returns the last rotation of the cluster key.
    pub fn key_rotation(&self) -> Option<&KeyRotation> {
        self.key_rotation.get(&())
    }

    /// Returns the controllers that the present stage of a rotation waits for.
    pub fn unready_for_key(&self) -> Vec<ControllerId> {
        let Some(rotation) = self.key_rotation().filter(|rotation| rotation.stage != KeyStage::Finished) else {
            return Vec::new();
        };
        self.controllers.keys().copied().filter(|id| !rotation.ready.contains(id)).collect()
    }

    /// Returns whether a rotation lacks its next key: none was offered, or all that had it were removed.
    pub fn needs_next_key(&self) -> bool {
        self.key_rotation().is_some_and(|rotation| {
            rotation.stage == KeyStage::Distributing && !rotation.ready.iter().any(|id| self.controllers.contains(id))
        })
    }
}

/// A controller's step that comes too late changes nothing, and is no error.
pub(super) fn take(state: &mut State, step: &KeyStep) -> Effect {
    let mut event = None;
    match step {
        KeyStep::Begin => event = Some(begin(state)?),
        KeyStep::Offer { controller, key } => offer(state, *controller, *key),
        KeyStep::Ready { controller, key, stage } => {
            if let Some(rotation) = rotation_at(state, *key, *stage) {
                rotation.ready.insert(*controller);
            }
        }
        KeyStep::Advance { key, stage } => event = advance(state, *key, *stage),
        KeyStep::Reseal(values) => values.iter().for_each(|value| reseal(state, value)),
    }
    Ok((Reply::Done, Vec::from_iter(event)))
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

fn rotation_at(state: &mut State, key: KeyId, stage: KeyStage) -> Option<&mut KeyRotation> {
    state.key_rotation().filter(|rotation| rotation.stage == stage && rotation.subject() == Some(key))?;
    state.key_rotation.get_mut(&())
}

/// Any controller may have to fence or to start a guest next, so none seals with a key before all have it.
fn advance(state: &mut State, key: KeyId, stage: KeyStage) -> Option<Event> {
    if !state.unready_for_key().is_empty() {
        return None;
    }
    let rotation = rotation_at(state, key, stage)?;
    let stage = if stage == KeyStage::Distributing { KeyStage::Resealing } else { KeyStage::Finished };
    *rotation = KeyRotation { key: Some(key), next: None, stage, ready: BTreeSet::new() };
    Some(Event::KeyRotated { stage, key: Some(key) })
}

/// Changes the bytes alone: a device keeps its trust and its drill, and a copy its age.
fn reseal(state: &mut State, value: &Resealed) {
    let replace = |sealed: &mut Vec<u8>| {
        if value.replaces(sealed) {
            sealed.clone_from(&value.sealed);
        }
    };
    match &value.place {
        SealedPlace::Devices(host) => {
            let levels = state.hosts.get_mut(host).into_iter().flat_map(|host| host.levels_mut());
            for device in levels.flat_map(|level| &mut level.devices) {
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
            if let Some(guest) = state.instances.get_mut(id).filter(|guest| value.replaces(guest.definition.as_bytes()))
                && let Ok(definition) = std::str::from_utf8(&value.sealed)
            {
                guest.definition = definition.into();
            }
        }
        SealedPlace::StateCopy(file) => {
            if let Some(copy) = state.state_copies.get_mut(file).filter(|copy| value.replaces(&copy.data.0)) {
                copy.data = StateData(value.sealed.as_slice().into());
            }
        }
    }
}
