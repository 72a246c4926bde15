//! Agent state machine: one host's lease, its quarantine, and the orders to start and stop its instances.
//!
//! The agent acts only on orders, and only after a quorum read has confirmed that this host, in this boot, holds the
//! instance under that token. Orders may be duplicated, late, or from a deposed leader.

mod message;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub use self::message::{Action, Answer, Holder, Holding, Input, Order, Output, Refused, Stray};
use crate::{
    Added, BootId, ControllerId, Doubt, HostId, InstanceId, InstanceState, LogIndex, Millis, Outcome, Refusal, Token,
};

/// Orders that may be open at once; more are answered with [`Doubt::Busy`].
const OPEN_ORDERS_MAX: usize = 1024;

/// How long a quorum read of an instance's holder is valid, counted from the request. A process that stalled for longer
/// must read again: the instance may have come and gone since (rule 18 in deploy/docs/safety.md).
const QUORUM_READ_TTL: Millis = Millis(5000);

/// One host's agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agent {
    host: HostId,
    boot: BootId,
    admitted: bool,
    newest: BTreeMap<InstanceId, Token>,
    closed: BTreeMap<InstanceId, (Token, StartResult)>,
    open: BTreeMap<InstanceId, OpenOrder>,
    /// The latest inventory. Nothing is started while it is `None`.
    listed: Option<Inventory>,
    acknowledged: BTreeMap<ControllerId, Millis>,
    controllers: BTreeSet<ControllerId>,
    lease: Millis,
}

/// An order that is being carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
struct OpenOrder {
    order: Order,
    from: BTreeSet<ControllerId>,
    /// When it came.
    since: Millis,
    /// When the quorum read that authorizes it was requested.
    asked: Option<Millis>,
    /// Whether it was dispatched to the hypervisor.
    is_dispatched: bool,
}

/// The final result of a start. A repeated order gets the same answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartResult {
    Refused(Refusal),
    /// It ran here. If it does not any more it has ended or was moved on, and is not started a second time under one
    /// token (S1).
    Started,
}

/// The instances on this host at the last inventory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The last entry that the agent knew of before it took the inventory.
    pub as_of: LogIndex,
    /// The instances that ran.
    pub running: BTreeSet<InstanceId>,
    /// Those that a live migration brought or took away.
    pub moving: BTreeSet<InstanceId>,
}

impl Agent {
    /// Creates the agent of a host in one boot. It starts quarantined. `lease` is how long an acknowledged heartbeat
    /// counts.
    pub fn new(host: HostId, boot: BootId, lease: Millis) -> Self {
        Self {
            host,
            boot,
            admitted: false,
            newest: BTreeMap::new(),
            closed: BTreeMap::new(),
            open: BTreeMap::new(),
            listed: None,
            acknowledged: BTreeMap::new(),
            controllers: BTreeSet::new(),
            lease,
        }
    }

    /// Returns the orders that must never run again: at most one per instance, and none that the log itself repeats.
    ///
    /// They MUST be persisted before they are answered: after a refusal another host starts the instance, and a started
    /// instance may be migrated away. Without them a restarted agent would carry out a late copy of the order.
    pub fn refusals(&self) -> Vec<Refused> {
        let refused = |(instance, (token, closed)): (&InstanceId, &(Token, StartResult))| {
            let refusal = match closed {
                StartResult::Refused(refusal) => Some(*refusal),
                StartResult::Started => None,
            };
            Refused { instance: *instance, token: *token, refusal }
        };
        self.closed.iter().map(refused).collect()
    }

    /// Restores the closed orders that an earlier process of this boot persisted.
    pub fn restore(&mut self, refusals: impl IntoIterator<Item = Refused>) {
        for Refused { instance, token, refusal } in refusals {
            self.newest.insert(instance, token);
            self.closed.insert(instance, (token, refusal.map_or(StartResult::Started, StartResult::Refused)));
        }
    }

    /// Handles one input, and returns its effects.
    pub fn handle(&mut self, input: Input, now: Millis) -> Vec<Output> {
        match input {
            Input::Acknowledged { from, sent, admitted } => self.acknowledged(from, sent, admitted),
            Input::Controllers(controllers) => {
                self.acknowledged.retain(|id, _| controllers.contains(id));
                self.controllers = controllers;
                Vec::new()
            }
            Input::Order { from, order } => self.on_order(from, order, now),
            Input::Holder { instance, asked, holding } => self.holder(instance, asked, holding),
            Input::Inventory(listed) => self.listed(listed),
            Input::Hypervisor { instance, token, outcome } => self.on_hypervisor_result(instance, token, outcome),
        }
    }

    /// Returns how long the lease still lasts at `now`: a majority of controllers answered heartbeats sent since.
    pub fn lease_left(&self, now: Millis) -> Millis {
        let majority = self.controllers.len() / 2 + 1;
        let mut sent: Vec<Millis> = self.acknowledged.values().copied().collect();
        sent.sort_unstable_by(|a, b| b.cmp(a));
        match sent.get(majority - 1) {
            Some(oldest) => *oldest + self.lease - now,
            None => Millis::ZERO,
        }
    }

    /// Returns whether the log admits this boot.
    pub fn is_admitted(&self) -> bool {
        self.admitted
    }

    /// Marks an order as dispatched, and returns how long it may still be sent to the hypervisor. `None` if the order
    /// has ended meanwhile, or its quorum read has expired.
    ///
    /// A starting instance is listed as moving (libvirt: paused, starting up), and may be refused much later. So from
    /// here on an inventory ends the start only if it shows the instance running, and even a late refusal reaches the
    /// leader.
    pub fn dispatch(&mut self, instance: &InstanceId, token: Token, now: Millis) -> Option<Millis> {
        let open = self.open.get_mut(instance).filter(|open| open.order.token == token)?;
        let age = now - open.asked?;
        open.is_dispatched = age <= QUORUM_READ_TTL;
        open.is_dispatched.then(|| QUORUM_READ_TTL - age)
    }

    fn acknowledged(&mut self, from: ControllerId, sent: Millis, admitted: Option<BootId>) -> Vec<Output> {
        let newest = self.acknowledged.entry(from).or_default();
        *newest = (*newest).max(sent);
        let is_admitted = admitted == Some(self.boot);
        if is_admitted == self.admitted {
            return Vec::new();
        }
        self.admitted = is_admitted;
        vec![Output::Admitted(is_admitted)]
    }

    fn on_order(&mut self, from: ControllerId, order: Order, now: Millis) -> Vec<Output> {
        let instance = order.instance;
        if order.boot != self.boot {
            return vec![answer(from, &order, Outcome::Refused(Refusal::WrongBoot))];
        }
        if self.newest.get(&instance).is_some_and(|newest| order.token < *newest) {
            return vec![answer(from, &order, Outcome::Refused(Refusal::OldToken))];
        }
        if let Some((token, closed)) = self.closed.get(&instance)
            && *token == order.token
            && matches!(order.action, Action::Start { .. })
        {
            return vec![answer(from, &order, closed.outcome())];
        }
        if let Some(open) = self.open.get_mut(&instance) {
            if open.order == order {
                open.from.insert(from);
                return Vec::new();
            }
            return vec![answer(from, &order, Outcome::Unknown(Doubt::Busy))];
        }
        let is_start = matches!(order.action, Action::Start { .. });
        if (is_start && self.listed.is_none()) || self.open.len() >= OPEN_ORDERS_MAX {
            return vec![answer(from, &order, Outcome::Unknown(Doubt::Busy))];
        }
        if let Some(outcome) = self.listed.as_ref().and_then(|listed| listed.outcome_for(&order)) {
            return vec![answer(from, &order, outcome)];
        }
        self.newest.insert(instance, order.token);
        // The result of an older token need not be persisted. The leader orders only what is committed, so the log no
        // longer assigns the instance under that token, and every process reads the log before it acts.
        self.closed.remove(&instance);
        self.open.insert(
            instance,
            OpenOrder { order, from: BTreeSet::from([from]), since: now, asked: None, is_dispatched: false },
        );
        vec![Output::AskHolder { instance }]
    }

    /// Completes the starts of instances that run here, whether started or migrated in; the same inventory goes to the
    /// log. An undispatched start of any other instance that is here or arriving ends too: it needs a new order and a
    /// new quorum read.
    fn listed(&mut self, listed: Inventory) -> Vec<Output> {
        let ended = self.open.values().filter_map(|open| {
            let outcome = listed.outcome_for(&open.order)?;
            let is_done = matches!(outcome, Outcome::Observed(_));
            (is_done || !open.is_dispatched).then_some((open.order.instance, outcome))
        });
        let ended: Vec<_> = ended.collect();
        self.listed = Some(listed);
        ended.into_iter().flat_map(|(instance, outcome)| self.close(instance, outcome)).collect()
    }

    fn holder(&mut self, instance: InstanceId, asked: Millis, holding: Outcome<Holding>) -> Vec<Output> {
        // Ignore a read that was requested for an earlier order; this order's own read is still pending.
        let Some(open) = self.open.get_mut(&instance).filter(|open| open.since <= asked) else { return Vec::new() };
        open.asked = Some(asked);
        let order = open.order.clone();
        let Holding { holder, strays, .. } = match holding {
            Outcome::Observed(holding) => holding,
            Outcome::Refused(refusal) => return self.close(instance, Outcome::Refused(refusal)),
            Outcome::Unknown(doubt) => return self.close(instance, Outcome::Unknown(doubt)),
        };
        let here = holder.filter(|holder| holder.host == self.host);
        // The order may come from a lagging voter, so only the current state counts. A committed start is done already,
        // and the guest's user may have stopped it since. A former stray copy may by now be the instance itself,
        // migrated back.
        let is_due = match order.action {
            Action::Start { .. } => here.is_some_and(|holder| {
                let is_open = holder.boot == Some(self.boot);
                is_open && holder.token == order.token
            }),
            Action::Stop => strays.iter().any(|stray| stray.host == self.host && stray.boot == self.boot),
        };
        if is_due {
            vec![Output::Carry { order }]
        } else {
            self.close(instance, Outcome::Refused(Refusal::NotAssigned))
        }
    }

    fn on_hypervisor_result(
        &mut self,
        instance: InstanceId,
        token: Token,
        outcome: Outcome<InstanceState>,
    ) -> Vec<Output> {
        match self.open.get(&instance) {
            Some(open) if open.order.token == token => self.close(instance, outcome),
            Some(_) | None => Vec::new(),
        }
    }

    /// Ends an order. The end of a start is final for its token: a late copy of the order must not start what the log
    /// has by then given to another host, or what was moved there. An unknown result is not remembered: the leader asks
    /// again and the hypervisor says. A stop that is not wanted now may be wanted later.
    fn close(&mut self, instance: InstanceId, outcome: Outcome<InstanceState>) -> Vec<Output> {
        let Some(open) = self.open.remove(&instance) else { return Vec::new() };
        if let (Some(closed), Action::Start { .. }) = (StartResult::by(&outcome), &open.order.action) {
            self.closed.insert(instance, (open.order.token, closed));
        }
        open.from.iter().map(|to| answer(*to, &open.order, outcome.clone())).collect()
    }
}

impl StartResult {
    fn by(outcome: &Outcome<InstanceState>) -> Option<Self> {
        match outcome {
            Outcome::Refused(refusal) => Some(Self::Refused(*refusal)),
            Outcome::Observed(InstanceState::Running) => Some(Self::Started),
            Outcome::Observed(
                InstanceState::Stopped | InstanceState::Crashed | InstanceState::Moving | InstanceState::Migrated,
            )
            | Outcome::Unknown(_) => None,
        }
    }

    fn outcome(self) -> Outcome<InstanceState> {
        match self {
            Self::Refused(refusal) => Outcome::Refused(refusal),
            Self::Started => Outcome::Observed(InstanceState::Running),
        }
    }
}

impl Inventory {
    /// Returns the outcome that this inventory implies for a start, if any. The start is done if the instance runs and
    /// the inventory is newer than the order.
    ///
    /// Any other instance that is present is not started either: that would create a second copy if it were migrated
    /// away while this process stalls (S1). A later inventory decides.
    fn outcome_for(&self, order: &Order) -> Option<Outcome<InstanceState>> {
        let is_done = self.running.contains(&order.instance) && order.token.0 <= self.as_of;
        let is_start = matches!(order.action, Action::Start { .. });
        (is_start && self.has(&order.instance)).then_some(if is_done {
            Outcome::Observed(InstanceState::Running)
        } else {
            Outcome::Unknown(Doubt::Busy)
        })
    }

    fn has(&self, instance: &InstanceId) -> bool {
        self.running.contains(instance) || self.moving.contains(instance)
    }
}

fn answer(to: ControllerId, order: &Order, outcome: Outcome<InstanceState>) -> Output {
    Output::Answer {
        to,
        answer: Answer { token: order.token, instance: order.instance, outcome, reason: Added::default() },
    }
}
