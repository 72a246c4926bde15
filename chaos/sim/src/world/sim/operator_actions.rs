//! Operator actions: what somebody with a shell on the hosts does to instances.

use std::collections::BTreeMap;

use quorumfence_drivers::lab::{GuestMode, Laboratory};
use quorumfence_drivers::order::Domain;
use quorumfence_machine::{
    Actor, Change, ControllerId, DrainStep, GuestAction, HostId, InstanceId, LogIndex, Migration, Millis, Notice,
    NoticeKind, WallMillis, plan_move,
};

use super::Sim;
use super::environment::{WALL, clock_offset};
use crate::fault::{GuestStep, OperatorAction};
use crate::swarm::Guests;

/// To copy an instance's memory takes at least this long.
pub const COPY: Millis = Millis(400);

/// A move that takes longer is given up.
pub const MOVE_MAX: Millis = Millis(10_000);

/// Moves that have begun, when, and how far the log was. What it listed until then is of a move before.
pub(super) type Moves = BTreeMap<InstanceId, (Millis, LogIndex)>;

impl Sim {
    pub(super) fn lay_hands_on(&mut self, name: &str, operator_action: &OperatorAction) {
        let Some(domain) = self.domains.get(name).cloned() else { return };
        match operator_action {
            OperatorAction::Move(to) => {
                let known = self.newest().map_or(LogIndex::default(), |(_, applied)| applied);
                self.laboratory().begin_move(domain.instance, to);
                self.moves.insert(domain.instance, (self.laboratory().now(), known));
            }
            OperatorAction::Defined(step) => self.take_step(domain.instance, *step),
            OperatorAction::Twin(host) => self.laboratory().start_twin(host, domain.instance),
            OperatorAction::Start(host) if self.guests != Guests::Transient => {
                self.laboratory().start_by_hand(host, domain)
            }
            OperatorAction::End if self.nova.is_some() => self.crash_guest(domain.instance),
            OperatorAction::End => {
                // Nothing tells a stop by hand from the stop that a host's shutdown makes.
                if !self.laboratory().runs_on(domain.instance).iter().any(|host| self.is_shutting_down(host)) {
                    self.record.expect_stop_report(domain.instance);
                }
                self.laboratory().end_instance(domain.instance);
            }
            OperatorAction::Migrate(to) if self.guard_holds_moves_of(&domain) => self.begin_guarded_move(&domain, to),
            OperatorAction::Start(_) | OperatorAction::Migrate(_) => {
                act_as_operator(self.laboratory(), &domain, operator_action)
            }
        }
    }

    /// Ends an instance of Nova. The monitor on its host reports that, once, by a clock that was set like the leader's.
    fn crash_guest(&self, instance: InstanceId) {
        let Some(host) = self.laboratory().runs_on(instance).pop() else { return };
        self.nova.iter().for_each(|nova| nova.crash(instance));
        let details =
            [("event", "LIFECYCLE"), ("vir_domain_event", "STOPPED_FAILED"), ("instance_uuid", &instance.to_string())];
        let details = details.map(|(name, value)| (name.into(), value.into())).into();
        let generated = WallMillis(WALL + self.laboratory().now().0 + self.leader().map_or(0, |id| clock_offset(id).0));
        let notice = Notice { host, kind: NoticeKind::Instance, generated, details };
        self.ask(Actor::Operator("monitor".into()), vec![Change::NotificationCreate { notice }]);
    }

    /// Goes on with the moves that have begun. Whoever moves an instance by hand waits until the log lists the copy at
    /// its target: before that, nothing but the source knows of it.
    pub(super) fn tend_moves(&mut self) {
        let now = self.laboratory().now();
        for (instance, (since, known)) in self.moves.clone() {
            let to = self.laboratory().moves_to(instance);
            let is_listed = to.as_ref().is_some_and(|to| self.is_listed(instance, to, known));
            if is_listed && since + COPY <= now {
                self.laboratory().finish_move(instance);
            } else if to.is_some() && now - since > MOVE_MAX {
                self.laboratory().abandon_move(instance);
            }
            if self.laboratory().moves_to(instance).is_none() {
                self.moves.remove(&instance);
            }
        }
    }

    /// Whether the log has come to say that a move brings an instance to a host, in its present boot.
    fn is_listed(&self, instance: InstanceId, host: &HostId, known: LogIndex) -> bool {
        let boot = self.laboratory().boot(host);
        let listed = self.newest().and_then(|(id, _)| {
            self.read(id, |state| {
                let facts = state.host(host).and_then(|row| row.agent.as_ref());
                facts.is_some_and(|facts| {
                    let lists = facts.list_at > known && facts.moving.contains(&instance);
                    lists && Some(facts.boot) == boot
                })
            })
        });
        listed.unwrap_or(false)
    }

    /// Returns the running controller that has applied most, and how far it is.
    fn newest(&self) -> Option<(ControllerId, LogIndex)> {
        let applied = |id| Some((id, *self.network.station(id)?.replica.applied().borrow()));
        self.ids().into_iter().filter_map(applied).max_by_key(|(_, applied)| *applied)
    }

    /// Returns the host to which `instance move` would take a guest.
    fn planned_target(&self, instance: InstanceId) -> Option<HostId> {
        let (id, _) = self.newest()?;
        let step = self.read(id, |state| plan_move(state, state.instance(&instance)?, |_| None).ok())??;
        if let DrainStep::Move { to, .. } = step { Some(to) } else { None }
    }

    fn take_step(&self, instance: InstanceId, step: GuestStep) {
        if let Some(nova) = &self.nova
            && matches!(step, GuestStep::RequestStart | GuestStep::RequestStop)
        {
            return nova.obey_user(instance, step == GuestStep::RequestStart);
        }
        let change = match step {
            GuestStep::Save => return self.laboratory().save_instance(instance),
            GuestStep::OptIn | GuestStep::OptOut => {
                return self.laboratory().tag_instance(instance, step == GuestStep::OptIn);
            }
            GuestStep::WriteState => return self.laboratory().write_state(instance),
            GuestStep::Snapshot => return self.laboratory().snapshot(instance),
            GuestStep::MigrateOut => return self.laboratory().begin_outside_migration(instance),
            GuestStep::SlipOut => return self.laboratory().migrate_out(instance),
            GuestStep::Crash => return self.kill_guest(instance),
            GuestStep::Hang => return self.laboratory().set_guest(instance, GuestMode::Hangs),
            GuestStep::FreezeAgent => return self.laboratory().set_guest(instance, GuestMode::AgentFrozen),
            GuestStep::IoError => return self.laboratory().set_guest(instance, GuestMode::IoError),
            GuestStep::Recover => return self.laboratory().set_guest(instance, GuestMode::Works),
            GuestStep::RequestStart => Change::InstanceRequest { instance, action: GuestAction::Start },
            GuestStep::RequestStop => Change::InstanceRequest { instance, action: GuestAction::Shutdown },
            GuestStep::RequestMove => {
                let Some(to) = self.planned_target(instance) else { return };
                Change::InstanceRequest { instance, action: GuestAction::Migrate(Box::new(Migration::offline(to))) }
            }
            GuestStep::Forget => Change::InstanceForget { instance },
        };
        self.ask(Actor::Operator(self.operator.name.into()), vec![change]);
    }
}

/// Returns every instance with the host that it runs on, by name.
pub fn homes(laboratory: &Laboratory, domains: &BTreeMap<String, Domain>) -> Vec<(String, HostId)> {
    let home = |domain: &Domain| laboratory.runs_on(domain.instance).first().cloned();
    domains.iter().filter_map(|(name, domain)| Some((name.clone(), home(domain)?))).collect()
}

/// Does what somebody does who asks nobody.
pub fn act_as_operator(laboratory: &Laboratory, domain: &Domain, operator_action: &OperatorAction) {
    let instance = domain.instance;
    match operator_action {
        OperatorAction::Start(host) => laboratory.seed_instance(host, domain.clone()),
        OperatorAction::Migrate(host) => {
            laboratory.begin_move(instance, host);
            laboratory.finish_move(instance);
        }
        OperatorAction::Move(host) => laboratory.begin_move(instance, host),
        OperatorAction::Defined(_) | OperatorAction::Twin(_) => {
            unreachable!("the simulation takes these steps itself, and other worlds refuse them")
        }
        OperatorAction::End => laboratory.end_instance(instance),
    }
}
