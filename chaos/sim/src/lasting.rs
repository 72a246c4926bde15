//! Scripts whose faults stay: a mount or a bridge that never returns, a full disk, a host that never boots, a copy
//! of a host, and a controller that keeps pausing.
//!
//! Other runs heal everything before they judge progress, so they never see a guest that waits for a repair. A script
//! from here keeps a quorum, heals nothing, and ends with `status --check`, by which L6 is judged.
//!
//! A script is a few *episodes* with calm between them. Some end with an operator who follows the advice of `status`.

use quorumfence_machine::Millis;

use crate::fault::{Deed, Fault, ProtectionDeed};
use crate::rng::Rng;
use crate::script::{Action, Script};
use crate::swarm::Shape;

/// The time from the last fault to the verdict. It outlasts two moves of a guest, and the longest pause of a retry.
const SETTLE: Millis = Millis(420_000);

/// The time between two pauses of a controller that keeps pausing.
const PAUSE_INTERVAL: Millis = Millis(60_000);

/// What a script may speak of.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Site {
    /// The number of hosts.
    pub hosts: u8,
    /// The name of each guest, with the number of its first host.
    pub guests: Vec<(String, u8)>,
    /// What runs the guests.
    pub kind: SiteKind,
}

/// What runs the guests of a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SiteKind {
    /// The simulator's libvirt.
    Libvirt,
    /// The simulator's Nova.
    Nova,
    /// Real libvirtd and QEMU. Time is dear there, and only some faults can be made.
    RealHosts,
}

impl Site {
    pub(crate) fn of(shape: &Shape) -> Self {
        let mut guests = Vec::new();
        for host in 1..=shape.hosts {
            for letter in ('a'..='z').take(shape.instances_per_host.into()) {
                guests.push((format!("vm{host}{letter}"), host));
            }
        }
        Self { hosts: shape.hosts, guests, kind: if shape.nova { SiteKind::Nova } else { SiteKind::Libvirt } }
    }

    /// Returns three real hosts with these guests.
    pub fn of_real_hosts(guests: Vec<(String, u8)>) -> Self {
        Self { hosts: 3, guests, kind: SiteKind::RealHosts }
    }
}

/// Returns whether a script has L6 judged, so that its faults stay.
pub fn checks_status(script: &Script) -> bool {
    let check = Fault::Operator(Deed::Protection(ProtectionDeed::CheckStatus));
    script.actions.iter().any(|action| action.fault == check)
}

/// Returns what an operator does who is advised these commands: the first that would bring a guest back.
pub fn first_step(commands: impl IntoIterator<Item = String>) -> Option<Fault> {
    commands.into_iter().find_map(|command| {
        let words = Vec::from_iter(command.split(' '));
        let line = match words[1..] {
            ["instance", "start", guest] => format!("instance {guest} request-start"),
            ["instance", "move", guest] => format!("instance {guest} request-move"),
            ["host", "maintenance", "off", host, ..] => format!("operator end-maintenance {host}"),
            ["arm", ..] => "operator arm".into(),
            _ => return None,
        };
        line.parse().ok()
    })
}

/// Returns the script of a seed.
pub fn script(seed: u64, site: &Site) -> Script {
    let mut writer = Writer { site, rng: Rng::new(seed, "lasting"), now: Millis(25_000), actions: Vec::new() };
    if site.kind == SiteKind::RealHosts {
        writer.real_episodes();
        writer.now = writer.now + Millis(150_000);
    } else {
        writer.simulated_episodes();
        writer.now = writer.now + SETTLE;
    }
    if writer.rng.percent(20) {
        writer.keep_pausing_a_controller();
    }
    writer.after(0, "operator check-status");
    writer.actions.sort_by_key(|action| action.at);
    Script { actions: writer.actions }
}

struct Writer<'a> {
    site: &'a Site,
    rng: Rng,
    now: Millis,
    actions: Vec<Action>,
}

impl Writer<'_> {
    /// Adds a line, some seconds after the one before.
    fn after(&mut self, seconds: u64, line: &str) {
        self.now = self.now + Millis(1000).times(seconds);
        let fault = line.parse().expect("episodes are written in the script's language");
        self.actions.push(Action { at: self.now, fault });
    }

    fn after_up_to(&mut self, seconds: u64, line: &str) {
        let seconds = self.rng.between(1, seconds);
        self.after(seconds, line);
    }

    fn host(&mut self) -> String {
        format!("host{}", self.rng.between(1, self.site.hosts.into()))
    }

    /// Returns a guest, and the host that it began on.
    fn guest(&mut self) -> (String, String) {
        let (name, host) = self.rng.pick(&self.site.guests).expect("a site has guests");
        (name.clone(), format!("host{host}"))
    }

    fn one_of(&mut self, words: &[&'static str]) -> &'static str {
        self.rng.pick(words).expect("there is a choice")
    }

    fn defect(&mut self) -> &'static str {
        self.one_of(&["loses-mount", "loses-mount", "loses-bridge", "disk-fills"])
    }

    fn simulated_episodes(&mut self) {
        self.after(0, "operator segment stop-grace 60s");
        let copied = self.rng.percent(25).then(|| self.host());
        if let Some(host) = &copied {
            self.after(1, &format!("host {host} copy-boots"));
            self.now = self.now + Millis(20_000);
        }
        for _ in 0..self.rng.between(1, 3) {
            match self.rng.below(9) {
                0..=2 => self.boot_with_a_defect(),
                3 => self.stop_a_guest(),
                4 => self.crash_a_guest(),
                5 => self.reboot_in_order(),
                6 => self.lose_storage_everywhere(),
                7 => self.crash_on_a_defect(),
                _ => self.end_unseen(),
            }
            if self.rng.percent(40) {
                self.after_up_to(60, "operator follow-advice");
            }
            self.now = self.now + self.rng.time(Millis(40_000), Millis(150_000));
        }
        if self.rng.percent(35) {
            // After a cold start, a refused agent with a host's name prevents that host's fence (rule 79).
            if let Some(host) = copied {
                self.after(0, &format!("host {host} copy-stops"));
                // If both fell silent together, only a person could tell whose power is off (rule 80).
                self.now = self.now + Millis(10_000);
            }
            self.lose_a_host_for_good();
        }
    }

    fn real_episodes(&mut self) {
        if self.rng.percent(60) {
            let (guest, _) = self.guest();
            self.after(0, &format!("instance {guest} end"));
        }
        let (host, defect) = (self.host(), self.one_of(&["loses-mount", "disk-fills"]));
        self.after(10, &format!("host {host} {defect}"));
        self.after(0, &format!("host {host} planned-reboot"));
        if self.rng.percent(50) {
            self.after(40, "operator follow-advice");
        }
    }

    fn boot_with_a_defect(&mut self) {
        let (host, defect) = (self.host(), self.defect());
        let reboot = self.one_of(&["planned-reboot", "planned-reboot", "reboot"]);
        self.after(1, &format!("host {host} {defect}"));
        self.after(0, &format!("host {host} {reboot}"));
        if self.rng.percent(25) {
            self.after(20, "operator follow-advice");
            self.after_up_to(200, &format!("host {host} repaired"));
        }
    }

    /// Somebody stops a guest. Then its host may reboot, and a start of it may fail.
    fn stop_a_guest(&mut self) {
        let (guest, host) = self.guest();
        let stop =
            if self.site.kind == SiteKind::Nova { "request-stop" } else { self.one_of(&["end", "request-stop"]) };
        self.after(1, &format!("instance {guest} {stop}"));
        match self.rng.below(4) {
            0 => self.after(15, &format!("host {host} planned-reboot")),
            1 => self.after(15, &format!("host {host} soft-reboot")),
            2 => {
                self.after(5, &format!("host {host} loses-bridge"));
                self.after(10, &format!("instance {guest} request-start"));
                self.after(10, &format!("host {host} repaired"));
            }
            _ => {}
        }
    }

    /// A guest crashes, perhaps while the cluster may not restart it.
    fn crash_a_guest(&mut self) {
        let (guest, host) = self.guest();
        let is_disarmed = self.rng.percent(40);
        if is_disarmed {
            self.after(1, "operator disarm");
        }
        self.after(5, &format!("instance {guest} crash"));
        if self.rng.percent(50) {
            self.after(15, &format!("host {host} restart-libvirt"));
        }
        if is_disarmed {
            self.after(15, "operator arm");
        }
    }

    fn reboot_in_order(&mut self) {
        let (host, reboot) = (self.host(), self.one_of(&["planned-reboot", "soft-reboot"]));
        self.after(1, &format!("host {host} {reboot}"));
    }

    /// A host boots while no host has its storage, which may then return to one after the other.
    fn lose_storage_everywhere(&mut self) {
        for number in 1..=self.site.hosts {
            self.after(0, &format!("host host{number} loses-mount"));
        }
        let host = self.host();
        self.after(10, &format!("host {host} planned-reboot"));
        self.now = self.now + Millis(100_000);
        if self.rng.percent(70) {
            for number in 1..=self.site.hosts {
                self.after_up_to(15, &format!("host host{number} repaired"));
            }
        }
    }

    /// A guest crashes on a host that could not start it again.
    fn crash_on_a_defect(&mut self) {
        let ((guest, host), defect) = (self.guest(), self.one_of(&["loses-mount", "loses-bridge"]));
        self.after(1, &format!("host {host} {defect}"));
        self.after(10, &format!("instance {guest} crash"));
    }

    /// A guest crashes while no agent looks, and libvirt forgets why it has ended.
    fn end_unseen(&mut self) {
        let (guest, host) = self.guest();
        self.after(1, &format!("host {host} stop-agent"));
        self.after(5, &format!("instance {guest} crash"));
        self.after(1, &format!("host {host} restart-libvirt"));
        self.after(1, &format!("host {host} start-agent"));
    }

    /// It comes last, because the limits would hold the fence of a second such host.
    fn lose_a_host_for_good(&mut self) {
        let host = self.host();
        self.after(1, &format!("host {host} boot-time 86400s"));
        match self.rng.below(5) {
            0 => self.after(0, &format!("host {host} planned-reboot")),
            1 => self.after(0, &format!("host {host} kernel-hangs")),
            2 => {
                // The power of the controllers fails too, and this host stops in its firmware.
                self.after(0, "controller all power-cut");
                let is_whole_site = self.rng.percent(60);
                for other in (1..=self.site.hosts).map(|number| format!("host{number}")) {
                    if is_whole_site || other == host {
                        self.after(0, &format!("host {other} reboot"));
                    }
                }
                self.after(30, "controller all start");
            }
            _ => self.after(0, &format!("host {host} power-cut")),
        }
    }

    fn keep_pausing_a_controller(&mut self) {
        let line = format!("controller {} pause 1500ms", self.rng.between(1, 3));
        let end = std::mem::replace(&mut self.now, Millis(1000));
        // The last pause is over when the status is read.
        while self.now + PAUSE_INTERVAL + Millis(15_000) < end {
            self.now = self.now + PAUSE_INTERVAL;
            self.after(0, &line);
        }
        self.now = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::sim::Run;

    #[test]
    fn every_script_ends_with_the_status_and_heals_nothing() {
        for seed in 0..500 {
            let real = script(seed, &Site::of_real_hosts(vec![("web".into(), 1)]));
            let simulated = [false, true].map(|on_nova| Run::with_lasting_faults(seed, on_nova).script.unwrap());
            for script in simulated.into_iter().chain([real]) {
                assert_eq!(script.actions.last().unwrap().fault.to_string(), "operator check-status", "{seed}");
                assert!(script.actions.iter().all(|action| action.fault != Fault::Heal), "{seed}");
            }
        }
    }

    #[test]
    fn an_operator_runs_the_first_command_that_brings_a_guest_back() {
        let advice = ["instance show web", "instance stop web", "instance start web", "arm --reason outage"];
        let step = first_step(advice.map(|words| format!("quorumfence {words}")));
        assert_eq!(step.unwrap().to_string(), "instance web request-start");
    }
}
