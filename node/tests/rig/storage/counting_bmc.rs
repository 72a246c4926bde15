//! A mock BMC for host2 whose watchdog timer counts down, which neither `ipmi_sim`'s nor QEMU's does.

use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::site::{Site, until, until_within};

/// Each controller reads a timer about once a minute.
const FIRST_READINGS: Duration = Duration::from_secs(200);

pub(crate) struct CountingBmc(Child);

impl CountingBmc {
    /// Takes the place of `ipmi_sim`. An emulated host that boots afterwards is connected to it.
    pub(crate) fn start(site: &Site) -> Self {
        let host = site.host(2);
        let bmc = host.bmc();
        bmc.kill();
        let mut mock = Command::new("/usr/bin/python3")
            .arg("tests/rig/storage/counting_bmc.py")
            .args([site.0.rig().directory(), host.directory()])
            .args([bmc.address().ip().to_string(), bmc.address().port().to_string(), host.system_uuid().to_string()])
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let password = String::from_utf8_lossy(bmc.password().expose());
        writeln!(mock.stdin.as_mut().unwrap(), "{}\n{password}", bmc.user()).unwrap();
        until(|| host.directory().join("bmc/in-band").exists(), |listens| *listens);
        Self(mock)
    }
}

impl Drop for CountingBmc {
    fn drop(&mut self) {
        // Waiting closes its input, which ends it.
        drop(self.0.wait());
    }
}

impl Site {
    /// Switches the BMC timer on, and waits until that of host2 counts.
    pub(crate) fn use_bmc_heartbeat(&self) {
        self.run("segment set demo --bmc-heartbeat on");
        let findings = || self.attempt("finding list -o json").1;
        let unused = "the BMC timer of host host2 does not count";
        until(findings, |said| said.contains(unused));
        until_within(FIRST_READINGS, findings, |said| !said.contains(unused));
    }
}
