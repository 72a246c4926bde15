//! A host's probe addresses.

use serde::{Deserialize, Serialize};

use super::Enrolment;

/// The limit for a host's ping addresses, and for its health endpoints. It is more than a host has networks.
pub const PROBES_MAX: usize = 8;

/// A host's further probes. The first of each kind is a field of [`Enrolment`], where release 0.1.0 reads it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MoreProbes {
    /// Addresses to ping.
    pub pings: Vec<String>,
    /// Health endpoints.
    pub health: Vec<String>,
}

impl Enrolment {
    /// Returns all addresses to ping.
    pub fn pings(&self) -> impl Iterator<Item = &String> {
        self.ping.iter().chain(&self.more_probes.pings)
    }

    /// Returns all health endpoints.
    pub fn health_checks(&self) -> impl Iterator<Item = &String> {
        self.health.iter().chain(&self.more_probes.health)
    }

    /// Replaces all probes.
    pub fn set_probes(&mut self, pings: Vec<String>, health: Vec<String>) {
        let mut pings = pings.into_iter();
        let mut health = health.into_iter();
        self.ping = pings.next();
        self.health = health.next();
        *self.more_probes = MoreProbes { pings: pings.collect(), health: health.collect() };
    }
}
