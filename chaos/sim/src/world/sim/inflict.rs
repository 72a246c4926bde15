//! Fault injection into the simulation.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumfence_drivers::lab::{BmcMode, HypervisorMode};
use quorumfence_machine::{
    Actor, AuthorityStep, BootId, CertificatesEnd, Change, ControllerId, HostId, HostStep, Joiner, Label, Millis,
    Notice, NoticeKind, PersonId, Platform, Role, SealedAuthority, Segment, Settings, State, WallMillis,
};
use quorumfence_raft::{Expect, Failpoint};
use quorumfence_storage::Column;

use super::asides::Aside;
use super::disk::Trouble;
use super::environment::WALL;
use super::lifecycle::policy_changes;
use super::network::{Impairment as Sky, Place as Spot};
use super::nova::Nova;
use super::workload::hand_over;
use super::{Person, Sim};
use crate::cluster;
use crate::fault::{
    Blow, BmcTrouble, Deed, DiskTrouble, Fault, HostAction, HostBlow, HypervisorTrouble, Impairment, Kept, Place,
    ProtectionDeed, Which,
};
use crate::observation::Seen;
use crate::swarm::Profile;

impl Sim {
    /// Does what a fault says.
    pub(super) fn inflict(&mut self, fault: &Fault) {
        self.record.see(Seen::Fault { what: fault.to_string() });
        if self.declines(fault) {
            return;
        }
        if let Fault::Operator(Deed::Regroup(host)) = fault {
            self.regrouped.insert(host.clone());
        }
        if let Fault::Bmc(host, BmcTrouble::RefusesLogin | BmcTrouble::Swapped) = fault {
            self.locked_out.insert(host.clone());
        }
        match fault {
            Fault::Controller(which, blow) => {
                for id in self.chosen(*which) {
                    self.strike(id, *blow);
                }
            }
            Fault::Disk(id, trouble) => self.trouble_disk(*id, *trouble),
            Fault::WallClock(id, millis) => self.jump_wall(*id, *millis),
            Fault::Cut { from, to } => self.network.cut(spot(from), spot(to)),
            Fault::Join { from, to } => self.network.heal(&spot(from), &spot(to)),
            Fault::Isolate(place) => self.network.cut_all(spot(place)),
            Fault::Reject(place) => self.network.reject(spot(place)),
            Fault::Rejoin(place) => self.network.heal_place(&spot(place)),
            Fault::Weather(impairment) => self.network.set_impairment(sky(*impairment)),
            Fault::Host(host, blow) => self.strike_host(host, *blow),
            Fault::Lifecycle(host, action) => self.act_on_host(host, *action),
            Fault::SwitchReboot(lasts, places) => self.reboot_switch(*lasts, places),
            Fault::Probes { of, sendable } => self.network.set_probes(*of, *sendable),
            Fault::LateListener(lasts) => self.network.delay_listeners((*lasts).into()),
            Fault::Bmc(host, trouble) => self.trouble_bmc(host, *trouble),
            Fault::Hypervisor(host, trouble) => self.laboratory().set_hypervisor(host, hypervisor(*trouble)),
            Fault::Nova(trouble) => self.nova.iter().for_each(|nova| nova.set_trouble(*trouble)),
            Fault::Instance(name, operator_action) => self.lay_hands_on(name, operator_action),
            Fault::Operator(deed) => self.act(deed),
            Fault::Member(change) => self.change_members(*change),
            Fault::Explain(host) => self.explain(host),
            Fault::Heal => self.heal(),
        }
    }

    /// Returns whether nothing comes of a fault now: it lies outside of every promise, or there is nobody to strike.
    pub(super) fn declines(&self, fault: &Fault) -> bool {
        match fault {
            Fault::Controller(which, Blow::Wipe) => !self.chosen(*which).into_iter().any(|id| self.may_damage(id)),
            Fault::Controller(which, _) => self.chosen(*which).is_empty(),
            Fault::Disk(id, DiskTrouble::Flip(kept)) => *kept != Kept::Snapshot && !self.may_damage(*id),
            Fault::Member(change) => !self.may_change(*change),
            // A BMC that goes on telling Off of a host that is on again lies. Against a liar there is no defence but a
            // second witness, which no level has here.
            Fault::Bmc(host, BmcTrouble::Stale) => !self.laboratory().is_on(host),
            // A person who confirms a living host breaks every promise by hand; this one looks first.
            Fault::Operator(Deed::ConfirmDead(host)) => self.laboratory().is_on(host),
            // So does one who lets a running host back to its disks.
            Fault::Lifecycle(host, HostAction::CephUnlists) => self.laboratory().is_on(host),
            Fault::Disk(..)
            | Fault::WallClock(..)
            | Fault::Cut { .. }
            | Fault::Join { .. }
            | Fault::Isolate(_)
            | Fault::Reject(_)
            | Fault::Rejoin(_)
            | Fault::Weather(_)
            | Fault::Host(..)
            | Fault::Lifecycle(..)
            | Fault::SwitchReboot(..)
            | Fault::Probes { .. }
            | Fault::LateListener(_)
            | Fault::Bmc(..)
            | Fault::Hypervisor(..)
            | Fault::Nova(_)
            | Fault::Instance(..)
            | Fault::Operator(_)
            | Fault::Explain(_)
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

    fn strike(&mut self, id: ControllerId, blow: Blow) {
        match blow {
            Blow::Kill => self.kill(id),
            Blow::PowerCut => {
                let keep = self.rng.draw();
                self.crash(id, keep);
            }
            // Whoever was removed left with the machine: another one under that id, with an empty disk, would vote.
            Blow::Start if self.nodes.contains_key(&id) => self.start(id, Expect::Existing),
            Blow::Start => {}
            Blow::Pause(time) => self.hold(id, time.into()),
            Blow::Snapshot => self.on(id, |replica| async move { replica.snapshot().await }),
            Blow::HandOver => self.on(id, hand_over),
            Blow::Stall(point, time) => self.stall(id, point, time),
            Blow::SmallMtu => self.network.shrink_mtu(id),
            Blow::Blocks(other) => self.network.block_connections(other, id),
            Blow::WrongDate => {
                self.jump_wall(id, -3 * 86_400_000);
                self.network.refuse_certificates(id);
            }
            Blow::Wipe => self.wipe(id),
        }
    }

    fn stall(&self, id: ControllerId, point: Failpoint, time: Millis) {
        if let Some(controller_node) = self.nodes.get(&id) {
            controller_node.node.stall(point, time.into());
        }
    }

    fn trouble_disk(&mut self, id: ControllerId, trouble: DiskTrouble) {
        match trouble {
            DiskTrouble::Works => self.set_disk(id, Trouble::None),
            DiskTrouble::Slow(time) => self.set_disk(id, Trouble::Slow(time.into())),
            DiskTrouble::FailSync => self.set_disk(id, Trouble::FailSync),
            DiskTrouble::Full => self.set_disk(id, Trouble::Full),
            DiskTrouble::Flip(Kept::Log) => self.flip(id, Column::Log),
            DiskTrouble::Flip(Kept::Meta) => self.flip(id, Column::Meta),
            DiskTrouble::Flip(Kept::Records) => self.flip(id, Column::Records),
            DiskTrouble::Flip(Kept::Snapshot) => self.flip_snapshot(id),
        }
    }

    fn trouble_bmc(&self, host: &HostId, trouble: BmcTrouble) {
        if trouble == BmcTrouble::Swapped {
            self.network.swap_bmc(host.clone());
        } else {
            self.network.restore_bmc(host);
        }
        self.laboratory().set_bmc(host, bmc(trouble));
    }

    fn strike_host(&mut self, host: &HostId, blow: HostBlow) {
        match blow {
            HostBlow::PowerCut => self.cut_power(host),
            HostBlow::PowerOn => self.restore_power(host),
            HostBlow::Reboot => {
                self.cut_power(host);
                self.restore_power(host);
            }
            HostBlow::Freeze(time) => self.freeze(host, time.into()),
            HostBlow::Watchdog(time) => self.laboratory().starve_watchdog(host, time.into()),
            HostBlow::RestartAgent => self.restart_agent(host),
            HostBlow::Stall(point, time) => {
                if let Some(host_node) = self.hosts.get(host) {
                    host_node.node.stall(point, time.into());
                }
            }
        }
    }

    fn act(&mut self, deed: &Deed) {
        let Person { name, reason } = self.operator;
        let (by, reason) = (Actor::Operator(name.into()), reason.to_string());
        let change = match deed {
            Deed::Arm => Change::Arm { reason },
            Deed::Disarm => Change::Disarm { reason },
            Deed::DisarmFor(lasts) => Change::DisarmFor { reason, lasts: *lasts },
            Deed::StartMaintenance(host) => Change::HostMaintenance { host: host.clone(), reason: Some(reason) },
            Deed::EndMaintenance(host) => Change::HostMaintenance { host: host.clone(), reason: None },
            Deed::ConfirmDead(host) | Deed::InsistDead(host) => {
                let boot = self.told_boot(host);
                Change::HostConfirmDead { host: host.clone(), reason, boot }
            }
            Deed::Enrol(host, levels) => match self.enrolled_with(host, levels) {
                Some(enrolment) => return self.ask(by, self.enrolling(host, enrolment)),
                None => return,
            },
            Deed::Set(line) => match self.settings_with(line) {
                Ok(settings) => Change::SettingsSet { settings },
                Err(why) => return self.tell(Aside::Refused(why)),
            },
            Deed::RevokeToken(id) => Change::JoinTokenRevoke { id: id.clone() },
            Deed::Overcommit(percent) => Change::SegmentPlacement {
                segment: Segment::default().id,
                overcommit_percent: Some(*percent),
                shared_storage: None,
            },
            Deed::Upgrade => Change::ClusterUpgrade { to: self.version },
            Deed::Retire(id) => Change::ControllerRetire { controller: *id },
            Deed::LetIn(name) => return self.ask(by, admission(name)),
            Deed::Host(host, deed) => Change::Host { host: host.clone(), step: self.host_step(host, *deed, reason) },
            Deed::Policy(deed) => return self.ask(by, policy_changes(*deed)),
            Deed::Placement(deed) => match self.placement_change(deed, reason) {
                Ok(change) => change,
                Err(why) => return self.tell(Aside::Refused(why)),
            },
            Deed::Protection(ProtectionDeed::Forecast(host, failure)) => return self.forecast_and_fail(host, *failure),
            Deed::Protection(ProtectionDeed::RecoveryDrill(host, guest)) => match self.guest_named(guest) {
                Ok(guest) => Change::Host { host: host.clone(), step: HostStep::RecoveryDrill { guest } },
                Err(why) => return self.tell(Aside::Refused(why)),
            },
            Deed::Protection(ProtectionDeed::FollowAdvice) => return self.follow_advice(),
            Deed::Protection(ProtectionDeed::CheckStatus) => return self.check_status(),
            Deed::Rotate => return self.ask(by, rotation()),
            Deed::ShowOut(name) => return self.ask(by, dismissal(name)),
            Deed::Report(host) => {
                let (host, kind) = (host.clone(), NoticeKind::HostStopped);
                let generated = WallMillis(WALL + self.laboratory().now().0);
                Change::NotificationCreate { notice: Notice { host, kind, generated, details: BTreeMap::new() } }
            }
            Deed::Regroup(host) => return self.ask(by, regrouping(host, self.platform())),
        };
        self.ask(by, vec![change]);
    }

    /// Asks a controller for changes, one after the other, until one is refused.
    pub(super) fn ask(&self, by: Actor, changes: Vec<Change>) {
        let Some(id) = self.leader().or_else(|| self.ids().first().copied()) else {
            return self.tell(Aside::NoAnswer);
        };
        let (asides, laboratory) = (self.asides.clone(), self.laboratory().clone());
        self.on(id, |replica| async move {
            for change in changes {
                if let Err(why) = replica.propose(by.clone(), None, change).await {
                    return asides.tell(laboratory.now(), Aside::Refused(why.to_string()));
                }
            }
        });
    }

    fn platform(&self) -> Platform {
        if self.nova.is_some() { Platform::NovaSharedDisks } else { Platform::Libvirt }
    }

    /// Returns the boot that a person sees who looks at a host now.
    pub(super) fn told_boot(&self, host: &HostId) -> Option<BootId> {
        let id = self.leader().or_else(|| self.ids().first().copied())?;
        self.read(id, |state| state.host(host)?.agent.as_ref().map(|agent| agent.boot)).flatten()
    }

    fn tell(&self, aside: Aside) {
        self.asides.tell(self.laboratory().now(), aside);
    }

    /// Returns the settings in force with one of them changed.
    fn settings_with(&self, line: &str) -> Result<Settings, String> {
        let leader = self.leader().or_else(|| self.ids().first().copied());
        let settings = leader.and_then(|id| self.read(id, State::settings)).unwrap_or_default();
        cluster::changed(&settings, line).map_err(|error| error.to_string())
    }

    /// Mends everything, starts whoever stopped, and opens the brakes.
    fn heal(&mut self) {
        self.network.heal_all();
        self.heal_fallbacks();
        self.heal_partial_failures();
        self.heal_lifecycle();
        self.heal_monitored();
        self.network.set_impairment(Sky::FAIR);
        let hosts: Vec<HostId> = self.hosts.keys().cloned().collect();
        for host in &hosts {
            self.trouble_bmc(host, BmcTrouble::Works);
            self.laboratory().feed_watchdog(host);
            self.laboratory().set_hypervisor(host, HypervisorMode::Works);
        }
        self.nova.iter().for_each(Nova::mend);
        for host_node in self.hosts.values() {
            host_node.node.resume();
            host_node.node.end_stalls();
        }
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.set_disk(id, Trouble::None);
            self.nodes[&id].node.resume();
            self.nodes[&id].node.end_stalls();
            self.start(id, Expect::Existing);
        }
        self.heal_members();
    }
}

fn spot(place: &Place) -> Spot {
    match place {
        Place::Controller(id) => Spot::Controller(*id),
        Place::Host(host) => Spot::Host(host.clone()),
        Place::Bmc(host) => Spot::Bmc(host.clone()),
    }
}

fn sky(impairment: Impairment) -> Sky {
    let delay_max = Duration::from(impairment.delay_max.max(Millis(3)));
    Sky { loss_percent: impairment.loss_percent, duplicate_percent: impairment.duplicate_percent, delay_max }
}

pub fn bmc(trouble: BmcTrouble) -> BmcMode {
    match trouble {
        // It is the network that takes requests elsewhere.
        BmcTrouble::Works | BmcTrouble::Swapped => BmcMode::Works,
        BmcTrouble::Silent => BmcMode::Silent,
        BmcTrouble::Ignores => BmcMode::Ignores,
        BmcTrouble::RefusesLogin => BmcMode::RefusesLogin,
        BmcTrouble::Late(time) => BmcMode::Late(time.into()),
        BmcTrouble::Stale => BmcMode::Stale,
        BmcTrouble::Busy => BmcMode::Busy,
        BmcTrouble::PowersBackOn(time) => BmcMode::PowersBackOn(time.into()),
        BmcTrouble::LosesAnswer => BmcMode::LosesAnswer,
        BmcTrouble::Restarts(time) => BmcMode::Restarts(time.into()),
        BmcTrouble::Falters => BmcMode::Falters,
        BmcTrouble::Slow(time) => BmcMode::Slow(time.into()),
        BmcTrouble::SaysOff => BmcMode::SaysOff,
    }
}

pub fn hypervisor(trouble: HypervisorTrouble) -> HypervisorMode {
    match trouble {
        HypervisorTrouble::Works => HypervisorMode::Works,
        HypervisorTrouble::Fails => HypervisorMode::Fails,
        HypervisorTrouble::Stale => HypervisorMode::Stale,
        HypervisorTrouble::Hangs => HypervisorMode::Hangs,
        HypervisorTrouble::LosesAnswer => HypervisorMode::LosesAnswer,
        HypervisorTrouble::Late(time) => HypervisorMode::Late(time.into()),
        HypervisorTrouble::RefusesLate(time) => HypervisorMode::RefusesLate(time.into()),
    }
}

/// Returns what lets an operator in: a token, and its use.
fn admission(name: &PersonId) -> Vec<Change> {
    let (id, secret_hash) = (name.as_str().parse().expect("a person's name is a name"), [1; 32]);
    let (role, joiner) = (Role::Operator, Joiner::Operator { name: name.clone() });
    let token = Change::JoinTokenCreate { id, secret_hash, role, life: Millis(600_000), uses: 1 };
    let id = name.as_str().parse().expect("a person's name is a name");
    vec![token, Change::Join { id, secret_hash, joiner }]
}

/// Returns what revokes a person's certificates, with a reason.
fn dismissal(name: &PersonId) -> Vec<Change> {
    let end = Change::CertificatesEnd { of: Actor::Operator(name.to_string()), end: CertificatesEnd::Refused };
    vec![Change::ReasonGive { wish: end.to_string(), reason: "a laptop is lost".into() }, end]
}

/// Returns what takes a host into a segment of its own for a moment.
fn regrouping(host: &HostId, platform: Platform) -> Vec<Change> {
    let id = "elsewhere".parse().expect("a name");
    let (old, new) = (Segment::default().id, Segment { id, platform, ..Profile::Default.policy().1 });
    let id = new.id.clone();
    let place = |segment| Change::HostPlace { host: host.clone(), segment, label: Label::default(), is_there: false };
    let release = || Change::HostRelease { host: host.clone() };
    vec![
        Change::SegmentCreate { segment: new },
        Change::SegmentSet { segment: id.clone(), evacuation_enabled: Some(false), label: Label::default() },
        release(),
        place(id.clone()),
        release(),
        place(old),
        Change::SegmentDelete { segment: id },
    ]
}

/// Nobody has a certificate in this world, so nobody renews one.
fn rotation() -> Vec<Change> {
    let next = SealedAuthority { fingerprint: "b0".into(), certificate: String::new(), sealed_key: Vec::new() };
    let begin = AuthorityStep::Begin { next, bridge: String::new(), after: None, people: Vec::new() };
    [begin, AuthorityStep::Retire].map(Change::Authority).into()
}
