//! Keeps a controller whose clock may be years behind from signing certificates, which would have ended once it is right.
//!
//! If its own certificate begins in the future, either its clock is behind now, or it was ahead when it signed. An
//! agent's certificate that is in force by this clock tells the two apart. Nothing is stored.

use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use quorumfence_machine::Millis;
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::validity::Validity;

use super::{Error, Node};

/// The earliest certificate that an agent has shown.
#[derive(Debug, Default)]
pub(super) struct ClockEvidence(Mutex<Option<Validity>>);

impl<E: Environment> Node<E> {
    pub(crate) fn note_certificate_in_force(&self, validity: Validity) {
        let mut earliest = self.assessor.clock.0.lock().unwrap_or_else(PoisonError::into_inner);
        if earliest.is_none_or(|earliest| validity.signed < earliest.signed || earliest.ends < SystemTime::now()) {
            *earliest = Some(validity);
        }
    }

    /// Returns by how much the clock is earlier than the signing of all certificates that this controller knows.
    pub(crate) fn early_clock(&self) -> Option<Millis> {
        let (now, own) = (SystemTime::now(), self.identity.get().validity());
        let agents = *self.assessor.clock.0.lock().unwrap_or_else(PoisonError::into_inner);
        if own.has_begun(now) || agents.is_some_and(|validity| validity.has_begun(now)) {
            return None;
        }
        Some(Millis(u64::try_from(own.signed.duration_since(now).ok()?.as_millis()).ok()?))
    }

    pub(crate) fn check_clock(&self) -> Result<(), Error> {
        if self.early_clock().is_none() {
            return Ok(());
        }
        let id = self.description.controller;
        Err(quorumfence_machine::Rejected::Conflict(format!(
            "the clock of {id} is earlier than the signing of its own certificate, so it signs no other; set its clock, \
             or if that is right, run 'quorumfence cert rotate {id}'"
        ))
        .into())
    }
}
