//! Fault injection into real processes.

use std::time::Duration;

use anyhow::{Context, bail};
use quorumfence_drivers::lab::HypervisorMode;
use quorumfence_machine::{ControllerId, HostId};

use super::Processes;
use super::controllers::stall;
use super::found::words;
use crate::fault::{
    Blow, BmcTrouble, Deed, DiskTrouble, Fault, Gear, HostBlow, Impairment, Kept, Levels, OperatorAction, Which,
};
use crate::observation::Seen;
use crate::world::sim::{act_as_operator, hypervisor_mode};

/// Says why this world cannot do a fault, where it cannot.
pub fn supports(fault: &Fault) -> Result<(), &'static str> {
    match fault {
        Fault::Controller(_, Blow::Snapshot) => Err("no verb of the product asks a controller for a snapshot"),
        Fault::Disk(_, DiskTrouble::Flip(Kept::Log | Kept::Meta | Kept::Records)) => {
            Err("nobody outside can tell which byte of RocksDB's files holds what; the disk's own tests flip them")
        }
        Fault::Lifecycle(..)
        | Fault::SwitchReboot(..)
        | Fault::Probes { .. }
        | Fault::LateListener(_)
        | Fault::Controller(_, Blow::SmallMtu | Blow::WrongDate | Blow::Blocks(_))
        | Fault::Operator(Deed::Host(..) | Deed::Policy(_) | Deed::Placement(_) | Deed::Protection(_)) => {
            Err("only the simulation has it")
        }
        Fault::Nova(_) => Err("the instances of this world are libvirt's"),
        Fault::Operator(Deed::Enrol(_, levels)) => drives(levels),
        Fault::Operator(Deed::RevokeToken(_)) => Err("the product draws the names of its join tokens"),
        Fault::Operator(Deed::Upgrade) => Err("the product founds a cluster with the newest version"),
        Fault::Instance(_, OperatorAction::Defined(_) | OperatorAction::Twin(_))
        | Fault::Operator(Deed::Overcommit(_)) => Err("only the simulation has defined guests"),
        Fault::Operator(Deed::LetIn(_) | Deed::Rotate) => Err("one person operates this world"),
        Fault::Operator(Deed::Report(_) | Deed::Regroup(_)) => {
            Err("the controllers of this world do not speak Masakari's API")
        }
        Fault::Controller(
            _,
            Blow::Kill | Blow::PowerCut | Blow::Start | Blow::Pause(_) | Blow::HandOver | Blow::Stall(..) | Blow::Wipe,
        )
        | Fault::Disk(
            _,
            DiskTrouble::Works
            | DiskTrouble::Slow(_)
            | DiskTrouble::FailSync
            | DiskTrouble::Full
            | DiskTrouble::Flip(Kept::Snapshot),
        )
        | Fault::Cut { .. }
        | Fault::Join { .. }
        | Fault::Isolate(_)
        | Fault::Reject(_)
        | Fault::Rejoin(_)
        | Fault::Weather(_)
        | Fault::Host(..)
        | Fault::Bmc(..)
        | Fault::Hypervisor(..)
        | Fault::WallClock(..)
        | Fault::Member(_)
        | Fault::Instance(..)
        | Fault::Explain(_)
        | Fault::Operator(
            Deed::Arm
            | Deed::Disarm
            | Deed::DisarmFor(_)
            | Deed::StartMaintenance(_)
            | Deed::EndMaintenance(_)
            | Deed::ConfirmDead(_)
            | Deed::InsistDead(_)
            | Deed::Set(_)
            | Deed::Retire(_)
            | Deed::ShowOut(_),
        )
        | Fault::Heal => Ok(()),
    }
}

/// Says why a host cannot be fenced with these levels here, where it cannot.
pub(super) fn drives(levels: &Levels) -> Result<(), &'static str> {
    for level in &levels.0 {
        match level.as_slice() {
            [Gear::Bmc | Gear::BmcOf(_)] => {}
            [Gear::Pdu | Gear::Feed(_) | Gear::PduOf(_) | Gear::Agent] => {
                return Err("this world has no power outlets");
            }
            [Gear::Ipmi] => return Err("here every BMC speaks IPMI, and no driver refuses it"),
            [Gear::StrangeBmc] => return Err("every BMC of this world belongs to one of its hosts"),
            [Gear::CabledTo(_)] => return Err("the command line enrols no device that names no machine"),
            _ => return Err("the command line enrols one device a level"),
        }
    }
    Ok(())
}

impl Processes {
    /// Does what a fault says, and returns whether anything came of it.
    ///
    /// # Errors
    ///
    /// This world cannot do it, or it could not be done.
    pub(super) fn inflict(&mut self, fault: &Fault) -> anyhow::Result<bool> {
        supports(fault).map_err(|why| anyhow::anyhow!("'{fault}' cannot be done to processes: {why}"))?;
        let word = Seen::Fault { what: fault.to_string() };
        if let Fault::Instance(name, operator_action @ OperatorAction::End) = fault
            && let Some(domain) = self.domains.get(name)
        {
            let end = || act_as_operator(&self.laboratory, domain, operator_action);
            self.record.see_end(&self.laboratory, domain.instance, word, end);
            return Ok(true);
        }
        self.record.see(word);
        if self.declines(fault) {
            return Ok(false);
        }
        match fault {
            Fault::Controller(which, blow) => {
                self.chosen(*which).into_iter().try_for_each(|id| self.strike(id, *blow))?;
            }
            Fault::Disk(id, DiskTrouble::Flip(_)) => self.flip_snapshot(*id)?,
            Fault::Disk(id, trouble) => self.trouble_disk(*id, *trouble),
            Fault::WallClock(id, millis) => self.jump(*id, *millis)?,
            Fault::Member(change) => self.change_members(*change),
            Fault::Instance(name, operator_action) => {
                let Some(domain) = self.domains.get(name) else { return Ok(false) };
                match operator_action {
                    OperatorAction::Move(to) => self.move_by_hand(domain.instance, to)?,
                    OperatorAction::Defined(_) | OperatorAction::Twin(_) => bail!("this world cannot do it"),
                    OperatorAction::End | OperatorAction::Start(_) | OperatorAction::Migrate(_) => {
                        act_as_operator(&self.laboratory, domain, operator_action)
                    }
                }
            }
            Fault::Explain(host) => self.explain(host)?,
            Fault::Cut { from, to } => self.net.cut(from.clone(), to.clone()),
            Fault::Join { from, to } => self.net.join(from, to),
            Fault::Isolate(place) => self.net.isolate(place.clone()),
            Fault::Reject(place) => self.net.reject(place.clone()).context("a firewall")?,
            Fault::Rejoin(place) => self.net.rejoin(place).context("a firewall")?,
            Fault::Weather(impairment) => self.net.set_impairment(*impairment),
            Fault::Host(host, blow) => self.strike_host(host, *blow)?,
            Fault::Bmc(host, trouble) => self.trouble_bmc(host, *trouble),
            Fault::Hypervisor(host, trouble) => self.laboratory.set_hypervisor(host, hypervisor_mode(*trouble)),
            Fault::Operator(deed) => self.act(deed)?,
            // Refused above.
            Fault::Lifecycle(..)
            | Fault::SwitchReboot(..)
            | Fault::Probes { .. }
            | Fault::LateListener(_)
            | Fault::Nova(_) => {}
            Fault::Heal => self.heal()?,
        }
        Ok(true)
    }

    /// Returns whether nothing comes of a fault now: it lies outside of every promise, or there is nobody to strike.
    pub(super) fn declines(&self, fault: &Fault) -> bool {
        match fault {
            Fault::Controller(which, Blow::Wipe) => !self.chosen(*which).into_iter().any(|id| self.may_wipe(id)),
            Fault::Controller(which, _) => self.chosen(*which).is_empty(),
            Fault::Disk(id, DiskTrouble::Flip(_)) => self.newest_snapshot(*id).is_none(),
            Fault::Disk(id, _) => !self.nodes.contains_key(id),
            Fault::WallClock(id, _) => self.nodes.get(id).is_none_or(|node| node.clock.is_none()),
            Fault::Member(change) => !self.may_change(*change),
            // A BMC that goes on telling Off of a host that is on again lies. Against a liar there is no defence but a
            // second witness, which no level has here.
            Fault::Bmc(host, BmcTrouble::Stale) => !self.laboratory.is_on(host),
            // A person who confirms a living host breaks every promise by hand; this one looks first.
            Fault::Operator(Deed::ConfirmDead(host)) => self.laboratory.is_on(host),
            Fault::Cut { .. }
            | Fault::Join { .. }
            | Fault::Isolate(_)
            | Fault::Reject(_)
            | Fault::Rejoin(_)
            | Fault::Weather(_)
            | Fault::Host(..)
            | Fault::Bmc(..)
            | Fault::Hypervisor(..)
            | Fault::Instance(..)
            | Fault::Explain(_)
            | Fault::Operator(_)
            | Fault::Nova(_)
            | Fault::Lifecycle(..)
            | Fault::SwitchReboot(..)
            | Fault::Probes { .. }
            | Fault::LateListener(_)
            | Fault::Heal => false,
        }
    }

    fn chosen(&self, which: Which) -> Vec<ControllerId> {
        match which {
            Which::One(id) => vec![id],
            Which::Leader => self.leader().into_iter().collect(),
            Which::All => self.nodes.keys().copied().collect(),
        }
    }

    fn strike(&mut self, id: ControllerId, blow: Blow) -> anyhow::Result<()> {
        match blow {
            Blow::Kill => self.kill(id),
            Blow::PowerCut => self.cut_controller(id)?,
            Blow::Start => self.start(id)?,
            Blow::Pause(time) => self.hold(id, time.into())?,
            // The product hands over when it is told to stop, and only then.
            Blow::HandOver => self.restart_in_order(id)?,
            Blow::Stall(point, time) => self.stall(id, point, time)?,
            Blow::Wipe => self.wipe(id)?,
            Blow::Snapshot | Blow::SmallMtu | Blow::WrongDate | Blow::Blocks(_) => {}
        }
        Ok(())
    }

    fn strike_host(&mut self, host: &HostId, blow: HostBlow) -> anyhow::Result<()> {
        match blow {
            HostBlow::PowerCut => self.laboratory.cut_power(host),
            HostBlow::PowerOn => self.restore_power(host),
            HostBlow::Reboot => {
                self.laboratory.cut_power(host);
                self.restore_power(host);
            }
            HostBlow::Freeze(time) => self.freeze(host, Duration::from(time))?,
            HostBlow::Watchdog(time) => self.laboratory.starve_watchdog(host, time.into()),
            HostBlow::RestartAgent => self.restart_agent(host),
            HostBlow::Stall(point, time) => stall(&self.place.join(host.as_str()), point, time)?,
        }
        self.tend_hosts()
    }

    fn act(&mut self, deed: &Deed) -> anyhow::Result<()> {
        let why = ["--reason", "by hand"];
        let said = match deed {
            Deed::Arm => vec!["arm"],
            Deed::Disarm => vec!["disarm"],
            Deed::DisarmFor(lasts) => {
                let lasts = format!("{}ms", lasts.0);
                return self.operator.begin(&[&["disarm", "--for", &lasts][..], &why].concat()).context("a deed");
            }
            Deed::StartMaintenance(host) => vec!["host", "maintenance", "on", host.as_str()],
            Deed::EndMaintenance(host) => vec!["host", "maintenance", "off", host.as_str()],
            Deed::ConfirmDead(host) | Deed::InsistDead(host) => vec!["--yes", "host", "confirm-dead", host.as_str()],
            Deed::Enrol(host, levels) => {
                let enrolment = self.enrol_words(host, levels)?;
                return self.operator.begin(&words(&enrolment)).context("a deed");
            }
            Deed::Set(line) => return self.change_settings(line),
            Deed::Upgrade => return self.operator.begin(&["--yes", "cluster", "upgrade"]).context("a deed"),
            Deed::Retire(id) => {
                return self.operator.begin(&["--yes", "member", "remove", &id.0.to_string()]).context("a deed");
            }
            Deed::RevokeToken(id) => return self.operator.begin(&["token", "revoke", id.as_str()]).context("a deed"),
            Deed::LetIn(_)
            | Deed::Rotate
            | Deed::Overcommit(_)
            | Deed::Host(..)
            | Deed::Policy(_)
            | Deed::Placement(_)
            | Deed::Protection(_)
            | Deed::Report(_)
            | Deed::Regroup(_) => {
                bail!("this world cannot do it")
            }
            Deed::ShowOut(name) => {
                let member = format!("{name}.operator");
                return self.operator.begin(&["--yes", "cert", "revoke", &member]).context("a deed");
            }
        };
        self.operator.begin(&[&said[..], &why].concat()).context("a deed")
    }

    /// Mends everything, starts whoever stopped, and opens the brakes.
    fn heal(&mut self) -> anyhow::Result<()> {
        self.net.heal().context("a firewall")?;
        self.net.set_impairment(Impairment::default());
        for host in self.stations.keys() {
            self.trouble_bmc(host, BmcTrouble::Works);
            self.laboratory.feed_watchdog(host);
            self.laboratory.set_hypervisor(host, HypervisorMode::Works);
        }
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.trouble_disk(id, DiskTrouble::Works);
        }
        self.mend_clocks()?;
        self.thaw()?;
        self.resume_controllers()?;
        self.heal_members();
        self.start_all()
    }

    /// Starts every controller that does not run and is whole, as its service manager would.
    pub(super) fn start_all(&mut self) -> anyhow::Result<()> {
        let whole: Vec<ControllerId> = self.nodes.keys().copied().filter(|id| !self.is_broken(*id)).collect();
        whole.into_iter().try_for_each(|id| self.start(id))
    }
}
