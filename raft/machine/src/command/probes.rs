//! A host's probe addresses.

use serde::{Deserialize, Serialize};

use super::Enrolment;

/// Ping addresses of one host, and health endpoints: more than it has networks.
pub const PROBES_MAX: usize = 8;

/// The probes after the first of each kind, which stays where release 0.1.0 reads it.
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
        let (mut pings, mut health) = (pings.into_iter(), health.into_iter());
        (self.ping, self.health) = (pings.next(), health.next());
        *self.more_probes = MoreProbes { pings: pings.collect(), health: health.collect() };
    }
}
