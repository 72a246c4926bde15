//! State copies: the cluster's copies of each guest's TPM state and UEFI variables, which libvirt keeps on one host.
//!
//! A copy is *sealed*, that is, encrypted with the cluster key. Its *summary* in the guest's record says which entry
//! stored it. A copy that came from a backup has no summary.
//!
//! | stage | who acts | function |
//! | --- | --- | --- |
//! | watched | The owner's agent uploads a file that differs from its copy. | [`State::watched_state`] |
//! | stored | The log accepts an upload that is known to be newer. | [`store`] |
//! | restored | An agent puts the copy in place before a start or a move. | [`State::copies_to_restore`] |
//! | dropped | The log deletes the copy when the owner stops copying. | [`drop_unwanted`] |
//!
//! Invariant: older state never replaces newer state (S11 and rule 53 in deploy/docs/safety.md).

use std::collections::BTreeMap;

use super::boot_holds_guests;
use crate::guest::{
    CopySummary, Placement, STATE_COPY_BYTES_MAX, StateCopy, StateDigest, StateFileId, StateKind, StateRestore,
    StateUpload,
};
use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::{Host, Instance, State};
use crate::time::WallMillis;
use crate::token::LogIndex;

/// Room for the nonce and the tag of a sealed copy.
const SEAL_BYTES_MAX: usize = 64;

impl Instance {
    /// Returns the kinds of the guest's state that the cluster copies. State on shared storage needs no copy, and must
    /// never be replaced by one.
    pub fn copied_state<'a>(&'a self, placement: &'a Placement) -> impl Iterator<Item = StateKind> + use<'a> {
        self.details.iter().flat_map(move |details| {
            let local = details.files.iter().filter(|file| !placement.is_shared(file));
            local.map(|file| file.kind).filter(|kind| details.copied_state.contains_key(kind))
        })
    }

    /// Returns why the cluster has no current copy of this state; `None` if it has one.
    pub fn missing_copy(&self, kind: StateKind) -> Option<&str> {
        match self.details.as_ref().and_then(|details| details.copied_state.get(&kind)) {
            None => Some("it is not copied"),
            Some(failure) if !failure.is_empty() => Some(failure),
            Some(_) if !self.tracking.state_copies.contains_key(&kind) => Some("no copy has arrived yet"),
            Some(_) => None,
        }
    }

    /// Returns whether `host` is known to have the guest's newest state files and its newest definition.
    pub(crate) fn is_newest_on(&self, host: &HostId) -> bool {
        self.owner == *host && !*self.tracking.died_on_arrival
    }

    fn takes_copies_from(&self, host: &Host, boot: BootId) -> bool {
        let is_on_owner = self.recovery.is_none() && self.state != InstanceState::Migrated;
        self.is_newest_on(&host.id) && is_on_owner && boot_holds_guests(host, boot)
    }
}

impl Host {
    /// Returns whether the host's agent can put state copies in place.
    pub fn restores_state(&self) -> bool {
        let Some(agent) = &self.agent else { return false };
        agent.details.as_ref().is_some_and(|details| *details.restores_state)
    }
}

impl State {
    /// Returns the cluster's copy of a state file, which is sealed.
    pub fn state_copy(&self, file: &StateFileId) -> Option<&StateCopy> {
        self.state_copies.get(file)
    }

    /// Returns all copies, which are sealed.
    pub fn state_copies(&self) -> impl Iterator<Item = &StateCopy> {
        self.state_copies.values()
    }

    fn copied_kinds(&self, guest: &Instance) -> Vec<StateKind> {
        let placement = match self.segment_of(&guest.owner) {
            Some(segment) => &segment.placement,
            None => &Placement::default(),
        };
        guest.copied_state(placement).collect()
    }

    /// Returns the state files that a host's agent is to watch, each with the digest of the cluster's copy.
    pub(crate) fn watched_state(&self, host: &Host, boot: BootId) -> BTreeMap<StateFileId, Option<StateDigest>> {
        let mut files = BTreeMap::new();
        for guest in self.instances_of(&host.id).filter(|guest| guest.takes_copies_from(host, boot)) {
            for kind in self.copied_kinds(guest) {
                let file = (guest.id, kind);
                let has_summary = guest.tracking.state_copies.contains_key(&kind);
                let digest = match self.state_copies.get(&file) {
                    Some(copy) if has_summary => Some(copy.digest),
                    // A copy from a backup counts only once the host has confirmed it with an upload.
                    Some(_) | None => None,
                };
                files.insert(file, digest);
            }
        }
        files
    }

    /// Returns the copies that a host is to put in place before it starts or defines a guest.
    pub(crate) fn copies_to_restore(&self, guest: &Instance, host: &HostId) -> Vec<StateRestore> {
        let mut restores = Vec::new();
        for kind in self.copied_kinds(guest) {
            let Some(copy) = self.state_copies.get(&(guest.id, kind)) else { continue };
            let summary = guest.tracking.state_copies.get(&kind);
            let is_from_backup = summary.is_none();
            restores.push(StateRestore {
                copy: copy.clone(),
                at: summary.map(|summary| summary.at).unwrap_or_default(),
                // A copy that may be older than the host's file is better than no state, but it must not replace any.
                only_if_missing: guest.is_newest_on(host) || is_from_backup,
                may_fail: guest.details.as_ref().is_some_and(|details| details.may_lose.contains(&kind)),
            });
        }
        restores
    }

    /// Removes a guest with its copies.
    pub(in crate::state) fn remove_instance(&mut self, id: InstanceId) -> Option<Instance> {
        for kind in [StateKind::Tpm, StateKind::Nvram] {
            self.state_copies.remove(&(id, kind));
        }
        self.instances.remove(&id)
    }
}

/// Stores a copy, if it is known to be newer than the one that it replaces.
pub(in crate::state) fn store(
    state: &mut State,
    at: LogIndex,
    wall: WallMillis,
    host: &HostId,
    upload: &StateUpload,
) -> Effect {
    state.check_upload(host, upload)?;
    let (id, kind) = upload.copy.file();
    state.state_copies.insert((id, kind), upload.copy.clone());
    if let Some(guest) = state.instances.get_mut(&id) {
        guest.tracking.state_copies.insert(kind, CopySummary { at, stored: wall });
    }
    Ok((Reply::Done, Vec::new()))
}

impl State {
    /// Returns why a copy would be refused. Controllers ask before they propose one, so that it costs the log nothing.
    pub fn check_upload(&self, host: &HostId, upload: &StateUpload) -> Result<(), Rejected> {
        let (id, kind) = upload.copy.file();
        if upload.copy.data.0.len() > STATE_COPY_BYTES_MAX + SEAL_BYTES_MAX {
            return Err(Rejected::Invalid(format!("a state copy has at most {STATE_COPY_BYTES_MAX} bytes")));
        }
        let sender = self.host(host).ok_or_else(|| Rejected::UnknownHost(host.clone()))?;
        let guest = match self.instance(&id) {
            Some(guest) if guest.takes_copies_from(sender, upload.boot) && self.copied_kinds(guest).contains(&kind) => {
                guest
            }
            Some(_) | None => {
                return Err(Rejected::Conflict(format!("the cluster takes no such copy of {id} from {host}")));
            }
        };
        // The agent must have read the file after the guest came to its host, and after the last copy was stored.
        let predates_owner = upload.as_of < guest.token.0;
        let predates_last_copy = guest.tracking.state_copies.get(&kind).is_some_and(|last| upload.as_of < last.at);
        if predates_owner || predates_last_copy {
            return Err(Rejected::Conflict(format!("the copy of {id} may be older than the cluster's")));
        }
        Ok(())
    }
}

/// Deletes the copies of state that a guest's owner no longer copies: the guest has opted out, or lost that device.
pub(in crate::state) fn drop_unwanted(state: &mut State, id: InstanceId) {
    let Some(guest) = state.instance(&id) else { return };
    let wanted = state.copied_kinds(guest);
    let stored = guest.tracking.state_copies.keys().copied();
    let unwanted: Vec<StateKind> = stored.filter(|kind| !wanted.contains(kind)).collect();
    for kind in unwanted {
        state.state_copies.remove(&(id, kind));
        if let Some(guest) = state.instances.get_mut(&id) {
            guest.tracking.state_copies.remove(&kind);
        }
    }
}
