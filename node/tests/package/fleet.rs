//! Three machines on one network, with libvirtd, shared storage and an `ipmi_sim` for each.
//!
//! The third carries the bridge and the BMCs. A BMC records its orders; only [`Fleet::kill`] ends a machine.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use quorumfence_machine::address::with_brackets;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::Machine;

/// Of the BMCs' user `admin`.
pub(crate) const PASSWORD: &str = "s3cret";
/// Of their user `fence`.
pub(crate) const OPERATOR_PASSWORD: &str = "0perator";

pub(crate) struct Fleet {
    /// `host1` at 192.0.2.1 with its BMC at 192.0.2.101, and so on.
    pub(crate) machines: [Machine; 3],
    family: Family,
    _shared: TempDir,
}

/// The only kind of address that a fleet has.
#[derive(Clone, Copy)]
pub(crate) enum Family {
    Ipv4,
    Ipv6,
}

impl Family {
    fn address(self, number: usize) -> String {
        match self {
            Self::Ipv4 => format!("192.0.2.{number}"),
            Self::Ipv6 => format!("fd00::{number}"),
        }
    }

    /// Returns the command that gives an interface that address.
    fn add_address(self, number: usize, interface: &str) -> String {
        let rest = match self {
            Self::Ipv4 => "24",
            Self::Ipv6 => "64 nodad",
        };
        format!("ip address add {}/{rest} dev {interface}", self.address(number))
    }
}

impl Fleet {
    pub(crate) fn boot(package: &str) -> Self {
        Self::boot_in(Family::Ipv4, package)
    }

    pub(crate) fn boot_in(family: Family, package: &str) -> Self {
        Self::boot_all([Path::new("/"); 3], family, package)
    }

    /// Boots each machine from the files below its path.
    pub(crate) fn boot_systems(systems: [&Path; 3], package: &str) -> Self {
        Self::boot_all(systems, Family::Ipv4, package)
    }

    fn boot_all(systems: [&Path; 3], family: Family, package: &str) -> Self {
        let shared = tempfile::tempdir().expect("a temporary directory");
        std::fs::set_permissions(&shared, PermissionsExt::from_mode(0o777)).expect("it is ours");
        let machines = systems.map(|system| Machine::boot_system(system, package, Some(shared.path())));
        let mut fleet = Self { machines, family, _shared: shared };
        fleet.host(3).must(&format!(
            "ip link add lan address 02:00:00:00:00:03 up type bridge && {}",
            family.add_address(3, "lan")
        ));
        for number in 1..=3 {
            fleet.prepare(fleet.host(number), number);
            fleet.start_bmc(number);
        }
        fleet
    }

    pub(crate) fn host(&self, number: usize) -> &Machine {
        &self.machines[number - 1]
    }

    /// Boots a further machine on the same network. It has no BMC.
    pub(crate) fn boot_another(&self, number: usize, package: &str) -> Machine {
        let machine = Machine::boot(package);
        self.prepare(&machine, number);
        machine
    }

    fn prepare(&self, machine: &Machine, number: usize) {
        // Container images forbid packages to touch services; a hypervisor has no such policy.
        machine.must(&format!(
            "hostname host{number} && rm --force /usr/sbin/policy-rc.d && systemctl start libvirtd.service"
        ));
        // The firmware's own file belongs to the machine that runs this test.
        machine.must(&format!(
            "echo 33221100-5544-7766-8899-aabbccddeef{number} >/uuid && mkdir -p /etc/quorumfence/agent.d && \
             echo 'system_uuid_file = \"/uuid\"' >/etc/quorumfence/agent.d/10-firmware.toml"
        ));
        if number != 3 {
            let link = format!("ip link add up master lan type veth peer eth0 netns {}", machine.first);
            let added = Command::new("nsenter")
                .arg(format!("--net=/proc/{}/ns/net", self.host(3).first))
                .args(link.split(' '))
                .status();
            assert!(added.expect("nsenter").success());
            machine.must(&format!(
                "ip link set eth0 address 02:00:00:00:00:0{number} up && {}",
                self.family.add_address(number, "eth0")
            ));
        }
    }

    fn start_bmc(&mut self, number: usize) {
        let address = self.family.address(100 + number);
        let add_address = self.family.add_address(100 + number, "lan");
        let (machine, here) = (&mut self.machines[2], format!("/bmc{number}"));
        machine.must(&format!("mkdir -p {here}/state && echo 1 >{here}/power && touch {here}/orders && {add_address}"));
        for name in ["chassis.sh", "lan.conf", "sim.emu"] {
            let text = std::fs::read_to_string(format!("drivers/fixtures/ipmi_sim/{name}")).expect("a fixture");
            let text = text.replace("@HERE@", &here).replace("127.0.0.1 @PORT@", &format!("{address} 623"));
            let text = text.replace("ddeeff", &format!("ddeef{number}\n    lan_config_program \"{here}/lan.sh\""));
            machine.must(&format!("cat >{here}/{name} <<'END'\n{text}END"));
        }
        machine
            .must(&format!("printf '#!/bin/sh\\necho ip_addr:{address}\\necho ip_addr_src:static\\n' >{here}/lan.sh"));
        machine.must(&format!(
            "cd {here} && chmod +x *.sh && systemd-run --same-dir ipmi_sim -c lan.conf -f sim.emu -s state -n"
        ));
        machine.until_prints("ss --udp --listening --numeric", &format!("{}:623", with_brackets(&address)));
    }

    /// Founds a cluster on the third machine, enrols all three in a segment with these options, and arms it.
    pub(crate) fn arm(&self, segment_options: &str) {
        let third = self.host(3);
        let controller = with_brackets(&self.family.address(3));
        third.must(&format!(
            "quorumfence cluster init --name lab --advertise {controller}:7420 && systemctl start quorumfence-controller"
        ));
        third.must(&format!("quorumfence segment create default {segment_options}"));
        for number in 1..=3 {
            self.host(number).start_agent(&format!("host{number}"), third, &controller, "qemu:///system");
            let bmc = self.family.address(100 + number);
            third.must(&format!(
                "echo {PASSWORD} | quorumfence host enrol host{number} --segment default --bmc {bmc} --user admin \
                 --password-file - --wait"
            ));
        }
        third.must("quorumfence arm --reason tested --despite 'the controller runs on a host'");
    }

    /// Lets a machine's ipmitool reach its BMC. The kernel here has no IPMI device, so it goes over the network.
    pub(crate) fn wire_in_band(&self, number: usize) {
        self.host(number).must(&format!(
            "touch /dev/ipmi0 && echo {PASSWORD} >/in-band && cd /usr/local/bin && \
             printf '#!/bin/sh\\nexec /usr/bin/ipmitool -I lanplus -C 3 -H 192.0.2.10{number} -U admin -f /in-band \"$@\"\\n' >ipmitool && \
             chmod +x ipmitool"
        ));
    }

    /// Gives a controller the boot id of its container, as boot.sh does for the agent. With that mount its unit can no
    /// longer allow pings, so this does.
    pub(crate) fn let_controller_see_its_host(&self, number: usize) {
        self.host(number).must(
            "cd /etc/systemd/system && cp --recursive quorumfence-agent.service.d/. quorumfence-controller.service.d && \
             systemctl daemon-reload && echo 0 65535 >/proc/sys/net/ipv4/ping_group_range",
        );
    }

    /// Starts a guest with autostart. Its disk is in this directory, and `more` is added to its definition.
    fn start_domain(&self, number: usize, name: &str, directory: &str, more: &str) {
        let xml = format!(
            "<domain type='qemu'><name>{name}</name><memory unit='MiB'>24</memory><os><type machine='q35'>hvm</type></os>\
             <devices><disk><source file='{directory}/{name}.img'/><target dev='vda'/></disk></devices>{more}</domain>"
        );
        let host = self.host(number);
        host.must(&format!("truncate --size 1M {directory}/{name}.img && echo \"{xml}\" | virsh define /dev/stdin"));
        host.must(&format!("virsh start {name} && virsh autostart {name}"));
    }

    /// Starts a guest that has no tag.
    pub(crate) fn start_plain_guest(&self, number: usize, name: &str, directory: &str) {
        self.start_domain(number, name, directory, "");
    }

    /// Starts the protected guest `web` on host1, with its disk on the shared storage.
    pub(crate) fn start_guest(&mut self) {
        let tag = "<metadata><qf:vm xmlns:qf='https://quorumfence.dev/xmlns/vm/1' enabled='true'/></metadata>";
        self.start_domain(1, "web", "/shared", tag);
        self.machines[2].until_prints("quorumfence instance list | grep -w web | grep -w host1", "running");
    }

    /// Ends a machine as a kernel panic would, with its power still on.
    pub(crate) fn kill(&self, number: usize) {
        let init = Pid::from_raw(self.host(number).first.parse().expect("a process id")).expect("it is not zero");
        kill_process(init, Signal::KILL).expect("it was started here");
    }

    /// Kills host1, and waits until its guest runs elsewhere.
    pub(crate) fn crash(&mut self, target: &str) {
        assert_eq!(self.orders(), "", "nothing was fenced before");
        self.kill(1);
        let listed = format!("quorumfence instance list | grep -w web | grep -wE '{target}'");
        self.machines[2].until_prints(&listed, "running");
        let copies = [2, 3].map(|number| self.host(number).must("virsh list --name"));
        assert_eq!((copies.concat().trim(), self.orders().as_str()), ("web", "/bmc1/orders:off\n"));
    }

    /// Boots host1 after its crash.
    pub(crate) fn boot_again(&mut self) {
        self.host(3).must("echo 1 >/bmc1/power");
        self.machines[0].start();
        self.prepare(self.host(1), 1);
    }

    /// The same, and waits until it is admitted.
    pub(crate) fn repair(&mut self) {
        self.boot_again();
        self.host(1).must("systemctl start quorumfence-controller.service quorumfence-agent.service");
        self.machines[2].until_prints("quorumfence host show host1 --output json", "\"state\": \"up\"");
    }

    /// Returns what the BMCs were ordered to do.
    pub(crate) fn orders(&self) -> String {
        self.host(3).must("grep . /bmc?/orders | uniq")
    }
}
