//! An armed cluster of two machines: a controller, and a host whose BMC is `ipmi_sim`.
//!
//! The BMC records its orders and leaves the host running. The network exists only in the two machines' namespaces.

use std::time::{Duration, SystemTime};

use crate::{Machine, package};

pub(crate) const CONTROLLER: &str = "192.0.2.1";
pub(crate) const HOST: &str = "192.0.2.2";

/// The segment's failure threshold, in checks of one second.
const THRESHOLD: u64 = 4;

pub(crate) struct Site {
    pub(crate) controller: Machine,
    pub(crate) host: Machine,
}

impl Site {
    /// `probes` are further arguments of `host enrol`.
    pub(crate) fn armed(hypervisor: &str, probes: &str) -> Self {
        let built = tempfile::tempdir().expect("a temporary directory");
        let package = package(built.path());
        let mut site = Self { controller: Machine::boot(&package), host: Machine::boot(&package) };
        site.controller.must("ip link add lan address 02:00:00:00:00:01 up type bridge");
        site.controller.must(&format!("ip address add {CONTROLLER}/24 dev lan"));
        site.connect();
        site.start_bmc();
        let Self { controller, host } = &site;
        for machine in [controller, host] {
            machine.must("dpkg --install /quorumfence.deb");
        }
        controller.must(&format!("quorumfence cluster init --name lab --advertise {CONTROLLER}:7420"));
        controller.must("systemctl start quorumfence-controller.service");
        controller.must(&format!(
            "quorumfence segment create default --failure-threshold {THRESHOLD} --check-interval 1s --minimum-healthy 0"
        ));
        if hypervisor.starts_with("qemu") {
            host.must("systemctl add-wants package.target libvirtd.service && systemctl start libvirtd.service");
        }
        host.start_agent("host1", controller, CONTROLLER, hypervisor);
        host.must("systemctl add-wants package.target quorumfence-agent.service");
        controller.must(&format!(
            "echo s3cret | quorumfence host enrol host1 --segment default --bmc 127.0.0.1 --user admin --password-file - --wait {probes}"
        ));
        // A controller without heartbeats from any host assumes that it is isolated, and fences nothing.
        controller.must("echo '<node/>' >/empty.xml");
        controller.start_agent("host2", controller, CONTROLLER, "test:///empty.xml");
        controller.must("quorumfence host enrol host2 --segment default --wait");
        controller.must("quorumfence arm --reason tested");
        site
    }

    /// Plugs the host in. Each of its boots begins without an interface.
    pub(crate) fn connect(&self) {
        let namespace = |machine: &Machine| format!("--net=/proc/{}/ns/net", machine.first);
        let link = format!("ip link add up master lan type veth peer eth0 netns {}", self.host.first);
        let added =
            std::process::Command::new("nsenter").arg(namespace(&self.controller)).args(link.split(' ')).status();
        assert!(added.expect("nsenter").success());
        self.host.must(&format!("ip link set eth0 address 02:00:00:00:00:02 up && ip address add {HOST}/24 dev eth0"));
    }

    fn start_bmc(&mut self) {
        self.controller.must("mkdir -p /bmc/state && echo 1 >/bmc/power && touch /bmc/orders");
        for name in ["chassis.sh", "lan.conf", "sim.emu"] {
            let text = std::fs::read_to_string(format!("drivers/fixtures/ipmi_sim/{name}")).expect("a fixture");
            let text = text.replace("@HERE@", "/bmc").replace("@PORT@", "623");
            self.controller.must(&format!("cat >/bmc/{name} <<'END'\n{text}END"));
        }
        self.controller.must(
            "cd /bmc && chmod +x chassis.sh && systemd-run --same-dir ipmi_sim -c lan.conf -f sim.emu -s state -n",
        );
        self.controller.until_prints("ss --udp --listening --numeric", "127.0.0.1:623");
    }

    /// Waits until so many events have these words.
    pub(crate) fn until_events(&mut self, words: &str, count: usize) {
        self.controller.until(&format!("{count} events say '{words}'"), |controller| {
            controller.must("quorumfence event list").matches(words).count() == count
        });
    }

    /// Watches for three times the threshold that no fence is decided and the BMC gets no order.
    pub(crate) fn assert_not_fenced(&mut self) {
        let end = SystemTime::now() + Duration::from_secs(3 * THRESHOLD);
        self.controller.until("the threshold has long passed", |_| SystemTime::now() > end);
        assert_eq!(self.fences_and_orders(), (0, String::new()), "{}", self.controller.must("quorumfence event list"));
    }

    /// Waits for the first fence.
    pub(crate) fn assert_fenced(&mut self) {
        self.controller.until_prints("cat /bmc/orders", "off");
        assert_eq!(self.fences_and_orders(), (1, "off\n".into()));
    }

    fn fences_and_orders(&self) -> (usize, String) {
        let events = self.controller.must("quorumfence event list --output json");
        (events.matches("\"FenceDecided\"").count(), self.controller.must("uniq /bmc/orders"))
    }

    /// Ends the agent without an announcement, and keeps systemd from starting it again.
    pub(crate) fn kill_agent(&self) {
        self.host.must("printf '[Service]\\nRestart=no\\n' >/etc/systemd/system/quorumfence-agent.service.d/once.conf");
        self.host
            .must("systemctl daemon-reload && systemctl kill --kill-who main --signal KILL quorumfence-agent.service");
    }
}
