//! A host with two power feeds: a QEMU guest, `ipmi_sim`, and Debian's `fence_apc_snmp` against snmpsim.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use crate::site::{Site, has, until};
use crate::writer::{file_disk, sh};

/// A PDU whose two outlets feed host2.
struct Pdu {
    process: Child,
    directory: PathBuf,
}

impl Pdu {
    fn start(site: &Site) -> Self {
        // The controllers may run whatever is in the place of the demo's agent.
        let directory = site.0.context().with_file_name("pdus");
        sh(&format!(
            "mkdir {0}; cd {0}; ln -s /usr/sbin/fence_apc_snmp fence_demo_pdu; umask 077; echo 0perator >community",
            directory.display()
        ));
        let python = Path::new(&std::env::var("QUORUMFENCE_TEST_DEVICES").unwrap()).join("bin/python3");
        let process = Command::new(python)
            .args(["-B", "drivers/fixtures/pdu/apc_pdu.py"])
            .arg(&directory)
            .arg("2")
            .spawn()
            .unwrap();
        let pdu = Self { process, directory };
        until(|| pdu.read("port"), |port| !port.is_empty());
        pdu
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.join(name)).unwrap_or_default()
    }

    fn outlets(&self) -> String {
        self.read("1/power") + &self.read("2/power")
    }

    fn add(&self, site: &Site, plug: u8) -> String {
        site.run(&format!(
            "host device add host2 --level 2 --agent fence_demo_pdu --address 127.0.0.1:{} --option plug={plug} \
             --secret-file community={}/community",
            self.read("port"),
            self.directory.display()
        ))
    }
}

impl Drop for Pdu {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[test]
#[ignore = "needs root, libvirt, QEMU and the device simulators"]
fn one_feed_of_two_moves_no_guest_and_both_do() {
    let site = Site::armed();
    site.set("attempts_per_level", "1");
    site.run("segment set demo --check-interval 2s");
    site.declare(&site.shared(""));
    site.start_writer("db", &file_disk(&site.image("db.img")));
    let pdu = Pdu::start(&site);
    has(&pdu.add(&site, 1), "no fence uses it yet");
    site.doctor_says("needs a drill or an operator's word");

    let host = site.host(2);
    host.bmc().silence();
    host.isolate().unwrap();
    site.says("event list", "no level proves host2 off");
    assert_eq!((pdu.outlets(), site.events("host2 fenced")), ("11".into(), 0));
    assert_eq!([1, 3].map(|other| site.output(other, "db")), ["", ""]);

    pdu.add(&site, 2);
    site.run("fence vouch host2 --level 2 --reason traced");
    until(|| pdu.outlets(), |outlets| outlets == "00");
    host.power_off().unwrap();
    site.writes(1, "db", '2');

    // The host stays off when its outlets return, and its BMC comes back.
    host.heal().unwrap();
    site.run("host power on host2 --no-wait");
    until(|| pdu.outlets(), |outlets| outlets == "11");
    assert_eq!(site.events("host2 is powered on"), 0);
    host.bmc().wake();
    site.says("event list", "host2 is powered on");
    site.wait_for_admission(2);
}
