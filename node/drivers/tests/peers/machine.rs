//! The machine behind a simulated device: the files that `fixtures/ipmi_sim/chassis.sh` describes.

use std::fs;
use std::path::{Path, PathBuf};

use quorumfence_drivers::fencing::conformance::{Obedience, Order};
use quorumfence_machine::Power;

/// A directory with the files `power`, `orders` and `jammed`.
#[derive(Debug, Clone)]
pub(crate) struct Machine(pub(crate) PathBuf);

impl Machine {
    /// Creates a machine that is on.
    pub(crate) fn create(directory: &Path) -> Self {
        let machine = Self(directory.into());
        machine.switch(Power::On);
        machine.write("orders", "");
        machine
    }

    pub(crate) fn switch(&self, power: Power) {
        let text = match power {
            Power::On => "1",
            Power::Off => "0",
        };
        self.write("power", text);
    }

    pub(crate) fn truth(&self) -> Power {
        match self.read("power").trim() {
            "1" => Power::On,
            "0" => Power::Off,
            other => panic!("the machine's power is {other:?}"),
        }
    }

    pub(crate) fn obedience(&self, obedience: Obedience) {
        match obedience {
            Obedience::Follows => fs::remove_file(self.0.join("jammed")).expect("the machine was jammed"),
            Obedience::Ignores => self.write("jammed", ""),
        }
    }

    pub(crate) fn orders(&self) -> Vec<Order> {
        self.lines("orders").iter().map(|word| if word == "off" { Order::Off } else { Order::Other }).collect()
    }

    /// Returns the power and the orders so far.
    pub(crate) fn state(&self) -> (Power, Vec<Order>) {
        (self.truth(), self.orders())
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).unwrap_or_else(|error| panic!("the device's file {name}: {error}"))
    }

    pub(crate) fn lines(&self, name: &str) -> Vec<String> {
        self.read(name).lines().map(Into::into).collect()
    }

    /// Replaces a file at once, because the device may be reading it.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let new = self.0.join("written");
        fs::write(&new, text).and_then(|()| fs::rename(new, self.0.join(name))).expect("a file of ours");
    }
}
