//! Seeds that test the forecast: a fleet gets random defects and settles, and then one host fails.
//!
//! Every defect is one that the cluster can notice. Those that only a drill finds, such as a BMC that ignores orders, are
//! left out. One seed in five has routine work in place of defects, and any alarm in it is needless. Another has a
//! controller on each host, and defects of the controllers' disks, links and clocks.

use quorumfence_machine::protection::HostFailure;
use quorumfence_machine::{HostId, Millis, Platform};

use super::{Run, host};
use crate::fault::{Deed, Fault, ProtectionDeed};
use crate::liveness::SETTLE;
use crate::rng::Rng;
use crate::script::{Action, Script};
use crate::swarm::{Lifecycle, Plan, Profile, Shape, Workload};

/// Time between two faults of the defects.
const STEP: Millis = Millis(1000);

/// How long tenants are at work in a seed of routine work.
const TENANTS_SHORT: Millis = Millis(240_000);
const TENANTS_LONG: Millis = Millis(3_600_000);

/// How long the outcome is watched.
const OUTCOME: Millis = Millis(110_000);

impl Run {
    /// Returns the run of a seed that compares a forecast with what follows.
    pub fn with_forecast(seed: u64) -> Self {
        Self::forecast_on(Platform::Libvirt, seed)
    }

    /// Returns such a run where the guests are Nova's servers.
    pub fn with_forecast_on_nova(seed: u64) -> Self {
        Self::forecast_on(Platform::Nova, seed)
    }

    /// Returns whether nothing but routine work comes before the forecast.
    pub(super) fn is_ordinary_day(&self) -> bool {
        let Some((_, before)) = self.script.as_ref().and_then(|script| script.actions.split_last()) else {
            return false;
        };
        self.shape.forecast && self.shape.room_for.is_none() && before == routine(self.seed, &self.shape)
    }

    fn forecast_on(platform: Platform, seed: u64) -> Self {
        let mut rng = Rng::new(seed, "defects");
        let mut shape = Shape { nova: platform.is_nova(), defined: !platform.is_nova(), ..shape(seed, &mut rng) };
        let victim = u8::try_from(rng.between(1, shape.hosts.into())).unwrap_or(1);
        let mut actions = Vec::new();
        if seed.is_multiple_of(5) {
            shape.room_for = None;
            actions = routine(seed, &shape);
        } else {
            shape.controllers_on_hosts = seed % 5 == 3;
            let defects = Defects { shape: &shape, victim, rng: &mut rng };
            let lines = if shape.controllers_on_hosts { defects.of_quorum() } else { defects.draw() };
            for (step, line) in (1..).zip(lines) {
                actions.push(action(STEP.times(step), &line));
            }
        }
        let at = actions.last().map_or(Millis::ZERO, |last| last.at) + SETTLE + STEP;
        let failure = *rng
            .pick(&[
                HostFailure::PowerLoss,
                HostFailure::PowerLoss,
                HostFailure::Hang,
                HostFailure::Hang,
                HostFailure::Dark,
            ])
            .expect("there are some");
        actions.push(Action {
            at,
            fault: Fault::Operator(Deed::Protection(ProtectionDeed::Forecast(host(victim), failure))),
        });
        Self { seed, shape, chaos: at + OUTCOME, script: Some(Script { actions }) }
    }
}

fn action(at: Millis, line: &str) -> Action {
    Action { at, fault: line.parse().expect("the defects are written in the script's language") }
}

/// Returns three pieces of work that must raise no alarm.
fn routine(seed: u64, shape: &Shape) -> Vec<Action> {
    let mut rng = Rng::new(seed, "routine");
    let mut actions = Vec::new();
    for turn in 0..3 {
        let number = rng.between(1, shape.hosts.into());
        let next = number % u64::from(shape.hosts) + 1;
        let controller = rng.between(1, shape.controllers.into());
        let lines = match rng.below(if shape.nova { 4 } else { 7 }) {
            0 => vec![format!("host host{number} planned-restart")],
            1 => vec![format!("controller {controller} kill"), format!("controller {controller} start")],
            2 => vec![format!("hypervisor host{number} hangs"), format!("hypervisor host{number} works")],
            3 => vec![
                format!("operator start-maintenance host{number}"),
                format!("operator end-maintenance host{number}"),
            ],
            4 => vec![format!("host host{number} boot-time 20s"), format!("host host{number} planned-reboot")],
            5 => vec![format!("operator drain host{number}"), format!("operator end-maintenance host{number}")],
            _ => vec![format!("instance vm{number}a migrate host{next}")],
        };
        for (step, line) in (1..).zip(lines) {
            actions.push(action(SETTLE.times(turn) + STEP.times(10 * step), &line));
        }
    }
    // A full hour in every such seed would take most of a sweep's time.
    if shape.nova {
        let lasts = if seed.is_multiple_of(50) { TENANTS_LONG } else { TENANTS_SHORT };
        actions.push(action(SETTLE.times(3), "nova tenants"));
        actions.push(action(SETTLE.times(3) + lasts, "nova works"));
    }
    actions
}

fn shape(seed: u64, rng: &mut Rng) -> Shape {
    let usual = Plan::of(seed).shape;
    let spare = u8::try_from(rng.below(2)).unwrap_or(0);
    Shape {
        hosts: usual.hosts.min(5),
        room_for: rng.percent(25).then_some(usual.instances_per_host + spare),
        ping: rng.percent(50),
        monitors: rng.percent(40),
        versions: false,
        forecast: true,
        lifecycle: Some(Lifecycle { check_interval: None, storage_ping: rng.percent(50) }),
        profile: Profile::Default,
        outage: None,
        one_stays_off: false,
        workload: Workload { clients: 0, ..Workload::default() },
        ..usual
    }
}

struct Defects<'a> {
    shape: &'a Shape,
    victim: u8,
    rng: &'a mut Rng,
}

impl Defects<'_> {
    /// Returns the lines of up to three defects, after those that give some hosts outlets.
    fn draw(mut self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.rng.percent(35) {
            let host = self.mostly_victim();
            lines.push(format!("operator enrol {host} bmc feed-a+feed-b"));
            lines.extend(self.rng.percent(80).then(|| format!("operator vouch {host}")));
        }
        for _ in 0..self.rng.below(4) {
            let defect = match self.rng.below(5) {
                0 => self.of_devices(),
                1 => self.of_voters(),
                2 => self.of_targets(),
                3 => self.of_probes(),
                _ => self.of_policy(),
            };
            lines.extend(defect);
        }
        // Nothing contradicts a false Off of a host that is silent on every network. That is outside the promises.
        for host in (1..=self.shape.hosts).map(host) {
            let has_no_agent = lines.contains(&format!("host {host} stop-agent"));
            if lines.contains(&format!("isolate host {host}")) || (has_no_agent && !self.shape.ping) {
                lines.retain(|line| *line != format!("bmc {host} says-off"));
            }
        }
        lines
    }

    fn other(&mut self) -> HostId {
        let others = Vec::from_iter((1..=self.shape.hosts).filter(|number| *number != self.victim));
        host(*self.rng.pick(&others).expect("there are three hosts or more"))
    }

    fn mostly_victim(&mut self) -> HostId {
        if self.rng.percent(75) { host(self.victim) } else { self.other() }
    }

    /// Returns one controller, or two that may be the same.
    fn controllers(&mut self) -> Vec<u64> {
        (0..self.rng.between(1, 2)).map(|_| self.rng.between(1, self.shape.controllers.into())).collect()
    }

    fn of_devices(&mut self) -> Vec<String> {
        let host = self.mostly_victim();
        match self.rng.below(8) {
            0 | 1 => vec![format!("bmc {host} silent")],
            2 => vec![format!("bmc {host} refuses-login")],
            3 => vec![format!("bmc {host} {}", if self.rng.percent(50) { "swapped" } else { "busy" })],
            4 => vec![format!("operator enrol {host} none")],
            5 => vec![format!("operator enrol {host} agent"), format!("operator vouch {host}")],
            _ => self.controllers().iter().map(|id| format!("cut controller {id} -> bmc {host}")).collect(),
        }
    }

    fn of_voters(&mut self) -> Vec<String> {
        let (host, ids) = (self.mostly_victim(), self.controllers());
        let each = |line: &dyn Fn(u64) -> String| ids.iter().copied().map(line).collect();
        match self.rng.below(5) {
            0 | 1 => each(&|id| format!("controller {id} kill")),
            2 => each(&|id| format!("probes {id} unsendable")),
            3 => vec![
                format!("cut host {host} -> controller {}", ids[0]),
                format!("controller {} kill", ids[0]),
                format!("controller {} start", ids[0]),
            ],
            _ => vec![format!("isolate controller {}", ids[0])],
        }
    }

    fn of_quorum(mut self) -> Vec<String> {
        let mut lines = Vec::new();
        let count = u64::from(self.shape.controllers);
        for id in self.controllers() {
            let other = (id + self.rng.below(count.max(2) - 1)) % count + 1;
            lines.push(match self.rng.below(5) {
                0 => format!("disk {id} slow {}ms", self.rng.between(50, 2000)),
                1 => format!("controller {id} small-mtu"),
                2 => format!("controller {id} blocks {other}"),
                3 => format!("controller {id} wrong-date"),
                _ => format!("cut controller {id} -> controller {other}"),
            });
        }
        lines
    }

    fn of_targets(&mut self) -> Vec<String> {
        let others = Vec::from_iter((0..self.rng.between(1, 3)).map(|_| self.other()));
        let each = |line: &dyn Fn(&HostId) -> String| others.iter().map(line).collect();
        match self.rng.below(7) {
            0 => each(&|host| format!("hypervisor {host} hangs")),
            1 => each(&|host| format!("operator start-maintenance {host}")),
            2 => each(&|host| format!("host {host} stop-agent")),
            3 => each(&|host| format!("host {host} mount-hangs")),
            4 => each(&|host| format!("host {host} service-breaks")),
            5 => vec![format!("host {} mount-hangs", host(self.victim))],
            _ => vec![format!("host {} power-cut", others[0])],
        }
    }

    fn of_probes(&mut self) -> Vec<String> {
        let host = if self.rng.percent(50) { host(self.victim) } else { self.other() };
        vec![match self.rng.below(if self.shape.nova { 8 } else { 6 }) {
            0 => format!("host {host} checks-fail"),
            1 => format!("host {host} checks-time-out"),
            2 => format!("host {host} checks-babble"),
            3 => format!("hypervisor {host} hangs"),
            4 => format!("bmc {host} says-off"),
            5 => format!("bmc {host} slow 30s"),
            6 => "nova silent".into(),
            _ => "nova refuses-login".into(),
        }]
    }

    fn of_policy(&mut self) -> Vec<String> {
        let victim = self.victim;
        match self.rng.below(8) {
            0 => vec!["operator disarm".into()],
            1 => vec!["operator segment off".into()],
            2 => vec![format!("operator start-maintenance {}", self.mostly_victim())],
            3 if self.shape.nova => vec![format!("nova group {}", self.rng.between(2, self.shape.hosts.into()))],
            4 if self.shape.nova => {
                vec![format!("nova no-{}", if self.rng.percent(50) { "scheduler" } else { "conductor" })]
            }
            3 => {
                let guests = Vec::from_iter((1..=self.shape.hosts).map(|number| format!("vm{number}a"))).join(",");
                vec![format!(
                    "operator {} apart {guests} apart",
                    if self.rng.percent(60) { "hard-rule" } else { "rule" }
                )]
            }
            4 => vec![format!(
                "operator rule first vm{victim}a after vm{}a runs delay 5s timeout 30s",
                victim % self.shape.hosts + 1
            )],
            // The first uses the limit up, and a second trips it.
            _ => {
                let silenced = (0..self.rng.between(1, 2)).map(|_| format!("isolate host {}", self.other()));
                ["operator set storm_fences_max = 1".into()].into_iter().chain(Vec::from_iter(silenced)).collect()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bmc_of_an_isolated_host_does_not_lie() {
        let actions = Run::with_forecast(28_782_313_976_001).script.unwrap().actions;
        let has = |line| actions.iter().any(|action| action.fault.to_string() == line);
        assert!(has("isolate host host2") && !has("bmc host2 says-off"));
    }

    #[test]
    fn every_seed_has_a_script_that_ends_with_its_forecast() {
        for seed in 0..2000 {
            for run in [Run::with_forecast(seed), Run::with_forecast_on_nova(seed)] {
                assert_eq!(run.is_ordinary_day(), seed % 5 == 0, "{seed}");
                let last = run.script.unwrap().actions.pop().unwrap();
                assert!(last.fault.to_string().starts_with("operator forecast "), "{seed}");
            }
        }
    }
}
