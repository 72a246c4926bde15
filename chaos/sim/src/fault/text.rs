//! Formatting of faults as lines of a script.

use std::fmt;

use quorumfence_machine::Millis;

use super::{
    Blow, BmcTrouble, Deed, DiskTrouble, Fault, HostBlow, HypervisorTrouble, Kept, Member, NovaTrouble, OperatorAction,
    Place, Which,
};

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Controller(which, blow) => write!(f, "controller {which} {blow}"),
            Self::Disk(id, trouble) => write!(f, "disk {} {trouble}", id.0),
            Self::WallClock(id, millis) => write!(f, "clock {} {millis:+}ms", id.0),
            Self::Cut { from, to } => write!(f, "cut {from} -> {to}"),
            Self::Join { from, to } => write!(f, "join {from} -> {to}"),
            Self::Isolate(place) => write!(f, "isolate {place}"),
            Self::Reject(place) => write!(f, "reject {place}"),
            Self::Rejoin(place) => write!(f, "rejoin {place}"),
            Self::Weather(impairment) => write!(
                f,
                "weather loss {}% duplicate {}% delay {}",
                impairment.loss_percent,
                impairment.duplicate_percent,
                Time(impairment.delay_max)
            ),
            Self::Host(host, blow) => write!(f, "host {host} {blow}"),
            Self::Lifecycle(host, action) => write!(f, "host {host} {action}"),
            Self::SwitchReboot(lasts, places) => {
                write!(f, "switch-reboot {}", Time(*lasts))?;
                places.iter().try_for_each(|place| write!(f, " {place}"))
            }
            Self::Probes { of, sendable } => {
                let state = if *sendable { "sendable" } else { "unsendable" };
                write!(f, "probes {} {state}", of.map_or(Which::All, Which::One))
            }
            Self::LateListener(lasts) => write!(f, "listeners late {}", Time(*lasts)),
            Self::Bmc(host, trouble) => write!(f, "bmc {host} {trouble}"),
            Self::Hypervisor(host, trouble) => write!(f, "hypervisor {host} {trouble}"),
            Self::Nova(trouble) => write!(f, "nova {trouble}"),
            Self::Instance(name, operator_action) => write!(f, "instance {name} {operator_action}"),
            Self::Operator(deed) => write!(f, "operator {deed}"),
            Self::Member(Member::Add) => f.write_str("member add"),
            Self::Member(Member::Demote(id)) => write!(f, "member demote {}", id.0),
            Self::Member(Member::Promote(id)) => write!(f, "member promote {}", id.0),
            Self::Member(Member::Remove(id)) => write!(f, "member remove {}", id.0),
            Self::Explain(host) => write!(f, "explain {host}"),
            Self::Heal => f.write_str("heal"),
        }
    }
}

/// A length of time as scripts write it.
pub(crate) struct Time(pub(crate) Millis);

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.0 {
            millis if millis % 1000 == 0 => write!(f, "{}s", millis / 1000),
            millis => write!(f, "{millis}ms"),
        }
    }
}

impl fmt::Display for Which {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(id) => id.0.fmt(f),
            Self::Leader => f.write_str("leader"),
            Self::All => f.write_str("all"),
        }
    }
}

impl fmt::Display for Blow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill => f.write_str("kill"),
            Self::PowerCut => f.write_str("power-cut"),
            Self::Start => f.write_str("start"),
            Self::Pause(time) => write!(f, "pause {}", Time(*time)),
            Self::Snapshot => f.write_str("snapshot"),
            Self::HandOver => f.write_str("hand-over"),
            Self::Stall(point, time) => write!(f, "stall {point} {}", Time(*time)),
            Self::SmallMtu => f.write_str("small-mtu"),
            Self::Blocks(other) => write!(f, "blocks {}", other.0),
            Self::WrongDate => f.write_str("wrong-date"),
            Self::Wipe => f.write_str("wipe"),
        }
    }
}

impl fmt::Display for DiskTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Works => f.write_str("works"),
            Self::Slow(time) => write!(f, "slow {}", Time(*time)),
            Self::FailSync => f.write_str("fail-sync"),
            Self::Full => f.write_str("full"),
            Self::Flip(Kept::Log) => f.write_str("flip log"),
            Self::Flip(Kept::Meta) => f.write_str("flip meta"),
            Self::Flip(Kept::Records) => f.write_str("flip records"),
            Self::Flip(Kept::Snapshot) => f.write_str("flip snapshot"),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Controller(id) => write!(f, "controller {}", id.0),
            Self::Host(host) => write!(f, "host {host}"),
            Self::Bmc(host) => write!(f, "bmc {host}"),
        }
    }
}

impl fmt::Display for HostBlow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PowerCut => f.write_str("power-cut"),
            Self::PowerOn => f.write_str("power-on"),
            Self::Reboot => f.write_str("reboot"),
            Self::Freeze(time) => write!(f, "freeze {}", Time(*time)),
            Self::Watchdog(time) => write!(f, "watchdog {}", Time(*time)),
            Self::RestartAgent => f.write_str("restart-agent"),
            Self::Stall(point, time) => write!(f, "stall {point} {}", Time(*time)),
        }
    }
}

impl fmt::Display for BmcTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Works => f.write_str("works"),
            Self::Silent => f.write_str("silent"),
            Self::Ignores => f.write_str("ignores"),
            Self::RefusesLogin => f.write_str("refuses-login"),
            Self::Late(time) => write!(f, "late {}", Time(*time)),
            Self::Stale => f.write_str("stale"),
            Self::Busy => f.write_str("busy"),
            Self::PowersBackOn(time) => write!(f, "powers-back-on {}", Time(*time)),
            Self::LosesAnswer => f.write_str("loses-answer"),
            Self::Restarts(time) => write!(f, "restarts {}", Time(*time)),
            Self::Falters => f.write_str("falters"),
            Self::Swapped => f.write_str("swapped"),
            Self::Slow(time) => write!(f, "slow {}", Time(*time)),
            Self::SaysOff => f.write_str("says-off"),
        }
    }
}

impl fmt::Display for HypervisorTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Works => f.write_str("works"),
            Self::Fails => f.write_str("fails"),
            Self::Hangs => f.write_str("hangs"),
            Self::LosesAnswer => f.write_str("loses-answer"),
            Self::Late(time) => write!(f, "late {}", Time(*time)),
            Self::Stale => f.write_str("stale"),
            Self::RefusesLate(time) => write!(f, "refuses-late {}", Time(*time)),
        }
    }
}

impl fmt::Display for NovaTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Works => f.write_str("works"),
            Self::Silent => f.write_str("silent"),
            Self::RefusesLogin => f.write_str("refuses-login"),
            Self::LosesAnswer => f.write_str("loses-answer"),
            Self::Late(time) => write!(f, "late {}", Time(*time)),
            Self::Fails => f.write_str("fails"),
            Self::FailsMidway => f.write_str("fails-midway"),
            Self::Stalls => f.write_str("stalls"),
            Self::Queues => f.write_str("queues"),
            Self::NoScheduler => f.write_str("no-scheduler"),
            Self::NoConductor => f.write_str("no-conductor"),
            Self::Tenants => f.write_str("tenants"),
            Self::Group(hosts) => write!(f, "group {hosts}"),
            Self::StartsAndFails => f.write_str("starts-and-fails"),
        }
    }
}

impl fmt::Display for OperatorAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Defined(step) => f.write_str(step.word()),
            Self::End => f.write_str("end"),
            Self::Start(host) => write!(f, "start {host}"),
            Self::Migrate(host) => write!(f, "migrate {host}"),
            Self::Move(host) => write!(f, "move {host}"),
            Self::Twin(host) => write!(f, "twin {host}"),
        }
    }
}

impl fmt::Display for Deed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Arm => f.write_str("arm"),
            Self::Disarm => f.write_str("disarm"),
            Self::DisarmFor(time) => write!(f, "disarm-for {}", Time(*time)),
            Self::StartMaintenance(host) => write!(f, "start-maintenance {host}"),
            Self::EndMaintenance(host) => write!(f, "end-maintenance {host}"),
            Self::ConfirmDead(host) => write!(f, "confirm-dead {host}"),
            Self::InsistDead(host) => write!(f, "insist-dead {host}"),
            Self::Enrol(host, levels) => write!(f, "enrol {host} {levels}"),
            Self::Set(line) => write!(f, "set {line}"),
            Self::RevokeToken(id) => write!(f, "revoke-token {id}"),
            Self::Upgrade => f.write_str("upgrade"),
            Self::Retire(id) => write!(f, "retire {}", id.0),
            Self::LetIn(name) => write!(f, "let-in {name}"),
            Self::ShowOut(name) => write!(f, "show-out {name}"),
            Self::Overcommit(percent) => write!(f, "overcommit {percent}"),
            Self::Host(host, deed) => write!(f, "{deed} {host}"),
            Self::Policy(deed) => deed.fmt(f),
            Self::Placement(deed) => deed.fmt(f),
            Self::Protection(deed) => deed.fmt(f),
            Self::Rotate => f.write_str("rotate"),
            Self::Report(host) => write!(f, "report {host}"),
            Self::Regroup(host) => write!(f, "regroup {host}"),
        }
    }
}
