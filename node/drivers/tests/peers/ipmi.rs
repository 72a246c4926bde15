//! Other people's IPMI BMCs: OpenIPMI's `ipmi_sim` and pyghmi's fake BMC.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorumfence_drivers::fencing::ipmi::Bmc;
use quorumfence_drivers::order::{DeviceAccess, FenceDevice, FenceSession};
use quorumfence_drivers::secret::Secret;
use quorumfence_machine::Outcome;
use tokio::time::{Instant, sleep};

use super::process::{START_MAX, fixture, pyghmi_python};
use super::{PASSWORD, Peer, USER, free_address, write_program};

/// Another process can take a free port between finding and using it.
const STARTS_MAX: usize = 5;

/// Which BMC is started.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Maker {
    /// OpenIPMI's simulator, which speaks suite 3 alone. It ends when it is given a Kg, and takes every account for an
    /// operator's, so those two are for pyghmi.
    Openipmi,
    /// pyghmi's fake BMC, in the given suite.
    Pyghmi { suite: u8, kg: Option<&'static str> },
}

impl Maker {
    /// Starts a BMC whose machine is on, and waits until it answers.
    pub(crate) async fn start(self) -> Peer {
        let mut errors = String::new();
        for _ in 0..STARTS_MAX {
            let port = free_address().port();
            let mut peer = Peer::spawn(port, |directory| self.command(directory, port));
            let device = Bmc::new(self.access(&peer)).expect("the access is usable");
            let end = Instant::now() + START_MAX;
            while Instant::now() < end && peer.runs() {
                if let Outcome::Observed(session) = device.open(Duration::from_millis(500)).await {
                    session.close().await;
                    return peer;
                }
                sleep(Duration::from_millis(20)).await;
            }
            errors = peer.read("errors");
        }
        panic!("{self:?} did not answer in {STARTS_MAX} starts; './deploy/test.sh cluster' installs it: {errors}");
    }

    /// Returns an access that works.
    pub(crate) fn access(self, peer: &Peer) -> DeviceAccess {
        let (kg, suite) = match self {
            Self::Openipmi => (None, 3),
            Self::Pyghmi { suite, kg } => (kg, suite),
        };
        DeviceAccess {
            address: peer.address().to_string(),
            user: USER.into(),
            password: Secret::new(PASSWORD),
            kg: kg.map(Secret::new),
            suite: Some(suite),
        }
    }

    fn command(self, directory: &Path, port: u16) -> Command {
        match self {
            Self::Openipmi => openipmi(directory, port),
            Self::Pyghmi { suite, kg } => {
                let mut command = Command::new(pyghmi_python());
                command.arg(fixture("ipmi_sim/pyghmi_bmc.py")).arg(directory);
                command.args([port.to_string(), suite.to_string()]).args(kg);
                command
            }
        }
    }
}

fn openipmi(directory: &Path, port: u16) -> Command {
    let path = directory.to_str().expect("a temporary directory has a plain name");
    let filled = |name: &str| {
        let text = fs::read_to_string(fixture("ipmi_sim").join(name)).expect("a fixture of this repository");
        text.replace("@HERE@", path).replace("@PORT@", &port.to_string())
    };
    for name in ["lan.conf", "sim.emu"] {
        fs::write(directory.join(name), filled(name)).expect("the simulator's file");
    }
    write_program(&directory.join("chassis.sh"), &filled("chassis.sh"));
    fs::create_dir(directory.join("state")).expect("the simulator's state");
    let mut command = Command::new("ipmi_sim");
    command.current_dir(directory).args(["-c", "lan.conf", "-f", "sim.emu", "-s", "state", "-n"]);
    command
}
