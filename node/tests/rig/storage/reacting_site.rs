//! What the tests and the benchmark of partial failures share: the opt-in, and a guest that answers on a bridge.

use std::path::Path;

use quorumfence_node_demo::hosts::ceph::Ceph;
use quorumfence_node_demo::hosts::fleet::{FEATURES, Fleet, Guest};

use crate::site::{Site, until};
use crate::writer::writer;

/// The guest `web`, which began on host2. It has a disk in Ceph and a card on `br6`.
pub(crate) struct BridgedGuest<'a> {
    fleet: Fleet<'a>,
    guest: Guest,
    _ceph: Ceph,
}

impl Site {
    pub(crate) fn recover_from(&self, failures: &str, wait: &str) {
        let uri = "qemu+tcp://{host}/system";
        self.run(&format!("segment set demo --recover-from {failures} --recover-after {wait} --restore-uri {uri}"));
    }

    /// Waits until the forecast says that the guests of host2 would come back after a failure.
    #[track_caller]
    pub(crate) fn forecasts_recovery_from(&self, failure: &str) {
        let outlook = || {
            let all = self.items("whatif host2")[0]["partialFailures"].take();
            all.as_array().into_iter().flatten().find(|outlook| outlook["failure"] == failure).cloned()
        };
        until(outlook, |outlook| outlook.as_ref().is_some_and(|outlook| outlook["afterMs"].is_u64()));
    }
}

impl<'a> BridgedGuest<'a> {
    pub(crate) fn start(site: &'a Site) -> Self {
        let fleet = Fleet::prepare(site.0.rig(), &[]).unwrap();
        for host in 1..=3 {
            site.listen_for_migrations(host);
            fleet.run(host, "connect_bridge 6").unwrap();
        }
        let features = Vec::from_iter(FEATURES.iter().filter(|feature| feature.name == "uplink"));
        let guest = Guest { name: "web".into(), number: 1, machine: "pc", features };
        let ceph = site.ceph();
        let disk = ceph.import(Path::new(&site.shared("responder")), "web").unwrap();
        let card = format!(
            "<interface type='bridge'><source bridge='br6'/><mac address='{}'/><model type='rtl8139'/>\
             <rom enabled='no'/></interface>",
            guest.mac()
        );
        site.start(2, "web", &writer("web", &(disk + &card)).replace("q35", guest.machine));
        let started = Self { fleet, guest, _ceph: ceph };
        until(|| started.works_on(2), |works| *works);
        started
    }

    /// Returns whether it has written on a host, and answers a ping.
    pub(crate) fn works_on(&self, host: u8) -> bool {
        self.fleet.works(host, &self.guest)
    }

    /// Sets the switch's port for a host's bridge `up` or `down`.
    pub(crate) fn set_port(&self, host: u8, state: &str) {
        self.fleet.outside(host, &format!("ip link set ${{VETH}}u6 {state}")).unwrap();
    }
}
