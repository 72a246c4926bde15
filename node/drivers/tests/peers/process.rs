//! Processes of simulated devices, each on a loopback port of its own.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use super::Machine;

/// Longest time that a device takes to answer after its start, on a busy machine.
pub(super) const START_MAX: Duration = Duration::from_secs(40);

/// A device's process and its directory, which is also its machine. The process ends with this value.
pub(crate) struct Peer {
    pub(super) child: Child,
    pub(super) port: u16,
    machine: Machine,
    _directory: TempDir,
}

impl Peer {
    /// Starts `fixtures/redfish/mock_bmc.py`.
    pub(crate) async fn redfish_mock(habits: Value) -> Self {
        Self::script("python3".into(), "redfish/mock_bmc.py", &[]).await.with(habits)
    }

    /// Starts sushy-emulator, with the machine `files` or `shipped`.
    pub(crate) async fn sushy(machine: &str) -> Self {
        Self::script(devices_python(), "redfish/sushy_bmc.py", &[machine]).await
    }

    /// Starts snmpsim as a PDU with three outlets.
    pub(crate) async fn pdu() -> Self {
        Self::script(devices_python(), "pdu/apc_pdu.py", &["3"]).await
    }

    /// Starts `fixtures/ipmi_sim/habits_bmc.py`.
    pub(crate) async fn ipmi_with_habits(habits: Value) -> Self {
        Self::script(pyghmi_python(), "ipmi_sim/habits_bmc.py", &[]).await.with(habits)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    /// Replaces the device's habits. The fixture lists them.
    pub(crate) fn habits(&self, habits: Value) {
        self.write("habits", &habits.to_string());
    }

    /// Returns a further machine: a PDU's outlet by its number, or the mock's `second` System.
    pub(crate) fn machine(&self, name: &str) -> Machine {
        Machine(self.0.join(name))
    }

    /// Starts the command that `command` makes for a new directory.
    pub(super) fn spawn(port: u16, command: impl FnOnce(&Path) -> Command) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let machine = Machine::create(directory.path());
        let errors = File::create(directory.path().join("errors")).expect("a file of ours");
        let mut command = command(directory.path());
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors).spawn().unwrap_or_else(|error| {
            panic!("{:?} did not start ({error}); './deploy/test.sh cluster' installs it", command.get_program())
        });
        Self { child, port, machine, _directory: directory }
    }

    pub(super) fn runs(&mut self) -> bool {
        self.child.try_wait().expect("a child of ours").is_none()
    }

    fn with(self, habits: Value) -> Self {
        self.habits(habits);
        self
    }

    /// Starts a fixture that chooses its port, and writes it to a file when it listens.
    async fn script(python: PathBuf, script: &str, arguments: &[&str]) -> Self {
        let mut peer = Self::spawn(0, |directory| {
            let mut command = Command::new(python);
            command.arg(fixture(script)).arg(directory).args(arguments);
            command
        });
        let end = Instant::now() + START_MAX;
        while Instant::now() < end && peer.runs() {
            if let Ok(port) = fs::read_to_string(peer.0.join("port")) {
                peer.port = port.parse().expect("a port");
                return peer;
            }
            sleep(Duration::from_millis(20)).await;
        }
        panic!("{script} did not start; './deploy/test.sh cluster' installs what it needs: {}", peer.read("errors"));
    }
}

impl Deref for Peer {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.machine
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.child.kill().expect("a child of ours can be killed");
        self.child.wait().expect("a child of ours can be waited for");
    }
}

/// Tests run in the package's directory.
pub(super) fn fixture(name: &str) -> PathBuf {
    Path::new("fixtures").join(name)
}

pub(super) fn pyghmi_python() -> PathBuf {
    std::env::var_os("QUORUMFENCE_TEST_PYTHON").map_or_else(|| "python3".into(), Into::into)
}

fn devices_python() -> PathBuf {
    let directory = std::env::var_os("QUORUMFENCE_TEST_DEVICES");
    directory.map_or_else(|| "python3".into(), |directory| Path::new(&directory).join("bin/python3"))
}
