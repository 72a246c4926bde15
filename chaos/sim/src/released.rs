//! Methods under the names that they had in release 0.2.0.

use quorumfence_storage::Column;

use crate::history::History;
use crate::verdict::Broken;
use crate::world::sim::disk::SimDisk;
use crate::world::sim::network::{self, SimNetwork};

#[doc(hidden)]
impl History {
    pub fn take_conviction(&mut self) -> Option<Broken> {
        self.take_violation()
    }
}

#[doc(hidden)]
impl SimDisk {
    pub fn on_platter(&self, column: Column, key: &[u8]) -> Option<Vec<u8>> {
        self.durable_value(column, key)
    }
}

#[doc(hidden)]
impl SimNetwork {
    pub fn set_weather(&self, impairment: network::Impairment) {
        self.set_impairment(impairment);
    }
}
