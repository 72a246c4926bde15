//! The agent's state machine: the orders to start and stop guests on one host, and that host's lease.
//!
//! An order may be duplicated, late, or from a deposed leader, so the agent never acts on the order alone. It first
//! reads through a quorum who holds the guest. Each guest has at most one open order, which takes these steps:
//!
//! | stage      | input                 | if all is well                      | otherwise                     |
//! | ---------- | --------------------- | ----------------------------------- | ----------------------------- |
//! | none       | [`Input::Order`]      | open: the quorum is asked           | answered at once              |
//! | open       | [`Input::Holder`]     | confirmed: it is to be carried out  | closed, as refused or unknown |
//! | confirmed  | [`Agent::dispatch`]   | dispatched: the hypervisor gets it  | not sent: the read is too old |
//! | dispatched | [`Input::Hypervisor`] | closed with the hypervisor's answer |                               |
//!
//! An inventory that shows the guest on this host can close a start earlier.
//!
//! The invariant (S1, S3 and S9 in deploy/docs/safety.md): a guest starts only if a recent quorum read assigns it to
//! this host, in this boot, under the order's token. A start that was done or refused never runs again under that
//! token.

mod disks;
mod feeder;
mod guard;
mod guest_watch;
mod message;
mod peer_watch;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub use self::disks::{
    DiskList, DiskOrders, DiskQuestion, DiskWriter, GuestDisks, HostDisks, QUESTION_DISKS_MAX, disk_key,
};
pub use self::feeder::{Feeder, FeederDuty};
pub use self::guard::{Custody, CustodyMode, GuardTable, GuestRecord, Location, Ownership, StartVerdict};
pub use self::guest_watch::{GuestWatch, Pulse};
pub use self::message::{Action, Answer, Holder, Holding, Input, Order, Output, Refused};
pub use self::peer_watch::{PeerReading, PeerWatch, STORAGE_INTERVAL, Stamp};
use crate::added::Added;
use crate::id::{BootId, ControllerId, HostId, InstanceId};
use crate::outcome::{Doubt, InstanceState, Outcome, Refusal};
use crate::time::Millis;
use crate::token::{LogIndex, Token};

/// Orders that may be open at once; more are answered with [`Doubt::Busy`].
const OPEN_ORDERS_MAX: usize = 1024;

/// How long a quorum read of a guest's holder is valid, counted from the request. A process that stalled for longer
/// must read again: the guest may have come and gone since (rule 18 in deploy/docs/safety.md).
const QUORUM_READ_TTL: Millis = Millis(5000);

/// One host's agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agent {
    host: HostId,
    boot: BootId,
    admitted: bool,
    /// The highest token that was accepted for each guest. Orders with a lower one are refused.
    newest: BTreeMap<InstanceId, Token>,
    /// The token and the final result of each guest's last start.
    closed: BTreeMap<InstanceId, (Token, StartResult)>,
    open: BTreeMap<InstanceId, OpenOrder>,
    /// The latest inventory. Nothing is started while it is `None`.
    listed: Option<Inventory>,
    /// For each controller, when the latest heartbeat that it has answered was sent.
    acknowledged: BTreeMap<ControllerId, Millis>,
    controllers: BTreeSet<ControllerId>,
    lease: Millis,
}

/// An order that is being carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
struct OpenOrder {
    order: Order,
    /// The controllers that have sent this order. Each gets the answer.
    from: BTreeSet<ControllerId>,
    /// When the order first arrived.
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
    /// The guest ran here. If it no longer does, it has ended or migrated, and must not be started again (S1).
    Started,
}

/// The guests on this host at the last inventory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The last entry that the agent knew of before it took the inventory.
    pub as_of: LogIndex,
    /// The guests that ran.
    pub running: BTreeSet<InstanceId>,
    /// The guests that a live migration was bringing or taking away.
    pub moving: BTreeSet<InstanceId>,
}

impl Agent {
    /// Creates the agent of a host in one boot, not yet admitted. `lease` is how long an answered heartbeat counts.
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

    /// Returns the starts that must never run again, because they were refused or done. Each guest has at most one.
    ///
    /// They MUST be persisted before they are answered: after a refusal another host starts the guest, and a started
    /// guest may be migrated away. Without them a restarted agent would carry out a late copy of the order.
    pub fn refusals(&self) -> Vec<Refused> {
        let mut closed = Vec::new();
        for (&instance, &(token, result)) in &self.closed {
            let refusal = match result {
                StartResult::Refused(refusal) => Some(refusal),
                StartResult::Started => None,
            };
            closed.push(Refused { instance, token, refusal });
        }
        closed
    }

    /// Restores the closed orders that an earlier process of this boot persisted.
    pub fn restore(&mut self, refusals: impl IntoIterator<Item = Refused>) {
        for Refused { instance, token, refusal } in refusals {
            let result = match refusal {
                Some(refusal) => StartResult::Refused(refusal),
                None => StartResult::Started,
            };
            self.newest.insert(instance, token);
            self.closed.insert(instance, (token, result));
        }
    }

    /// Handles one input, and returns its effects.
    pub fn handle(&mut self, input: Input, now: Millis) -> Vec<Output> {
        match input {
            Input::Acknowledged { from, sent, admitted } => self.on_acknowledgement(from, sent, admitted),
            Input::Controllers(controllers) => {
                self.acknowledged.retain(|id, _| controllers.contains(id));
                self.controllers = controllers;
                Vec::new()
            }
            Input::Order { from, order } => self.on_order(from, order, now),
            Input::Holder { instance, asked, holding } => self.on_quorum_read(instance, asked, holding),
            Input::Inventory(inventory) => self.on_inventory(inventory),
            Input::Hypervisor { instance, token, outcome } => self.on_hypervisor_result(instance, token, outcome),
        }
    }

    /// Returns how much of the lease is left. The lease counts from the latest time since which a majority of the
    /// controllers have each answered a heartbeat.
    pub fn lease_left(&self, now: Millis) -> Millis {
        let majority = self.controllers.len() / 2 + 1;
        let mut newest_first: Vec<Millis> = self.acknowledged.values().copied().collect();
        newest_first.sort_unstable_by(|a, b| b.cmp(a));
        match newest_first.get(majority - 1) {
            Some(sent) => *sent + self.lease - now,
            None => Millis::ZERO,
        }
    }

    /// Returns whether the log admits this boot.
    pub fn is_admitted(&self) -> bool {
        self.admitted
    }

    /// Marks an order as dispatched, and returns how long it may still be sent to the hypervisor. Returns `None` if the
    /// order has ended meanwhile, or its quorum read has expired.
    pub fn dispatch(&mut self, instance: &InstanceId, token: Token, now: Millis) -> Option<Millis> {
        let open = self.open.get_mut(instance)?;
        if open.order.token != token {
            return None;
        }
        let age_of_read = now - open.asked?;
        if age_of_read > QUORUM_READ_TTL {
            open.is_dispatched = false;
            return None;
        }
        open.is_dispatched = true;
        Some(QUORUM_READ_TTL - age_of_read)
    }

    fn on_acknowledgement(&mut self, from: ControllerId, sent: Millis, admitted: Option<BootId>) -> Vec<Output> {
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
        // A delayed order must not start a guest after this host was fenced and has come back (rule 38).
        if order.boot != self.boot {
            return vec![answer(from, &order, Outcome::Refused(Refusal::WrongBoot))];
        }
        if self.newest.get(&instance).is_some_and(|newest| order.token < *newest) {
            return vec![answer(from, &order, Outcome::Refused(Refusal::OldToken))];
        }
        // A start that has ended gets the same answer again.
        if order.is_start()
            && let Some((token, result)) = self.closed.get(&instance)
            && *token == order.token
        {
            return vec![answer(from, &order, result.outcome())];
        }
        // A copy of the open order shares its answer. Any other order for the guest has to come again later.
        if let Some(open) = self.open.get_mut(&instance) {
            if open.order == order {
                open.from.insert(from);
                return Vec::new();
            }
            return vec![answer(from, &order, Outcome::Unknown(Doubt::Busy))];
        }
        if self.open.len() >= OPEN_ORDERS_MAX {
            return vec![answer(from, &order, Outcome::Unknown(Doubt::Busy))];
        }
        // Before its first inventory, the agent cannot tell whether the guest is here already.
        if order.is_start() && self.listed.is_none() {
            return vec![answer(from, &order, Outcome::Unknown(Doubt::Busy))];
        }
        if let Some(inventory) = &self.listed
            && let Some(outcome) = inventory.outcome_for(&order)
        {
            return vec![answer(from, &order, outcome)];
        }

        self.newest.insert(instance, order.token);
        // The result of an older token need not be persisted. The leader orders only what is committed, so the log no
        // longer assigns the guest under that token, and every process reads the log before it acts.
        self.closed.remove(&instance);
        self.open.insert(
            instance,
            OpenOrder { order, from: BTreeSet::from([from]), since: now, asked: None, is_dispatched: false },
        );
        vec![Output::AskHolder { instance }]
    }

    /// Closes the open starts of the guests that a new inventory shows on this host.
    fn on_inventory(&mut self, inventory: Inventory) -> Vec<Output> {
        let mut ended = Vec::new();
        for open in self.open.values() {
            let Some(outcome) = inventory.outcome_for(&open.order) else { continue };
            // libvirt lists a starting guest as moving, and may refuse the start much later. A dispatched start stays
            // open until the guest runs, so that such a refusal still reaches the leader.
            if open.is_dispatched && !matches!(outcome, Outcome::Observed(_)) {
                continue;
            }
            ended.push((open.order.instance, outcome));
        }
        self.listed = Some(inventory);
        let mut answers = Vec::new();
        for (instance, outcome) in ended {
            answers.extend(self.close(instance, outcome));
        }
        answers
    }

    fn on_quorum_read(&mut self, instance: InstanceId, asked: Millis, read: Outcome<Holding>) -> Vec<Output> {
        let Some(open) = self.open.get_mut(&instance) else { return Vec::new() };
        // This read was requested for an earlier order. The open order's own read is still pending.
        if asked < open.since {
            return Vec::new();
        }
        open.asked = Some(asked);
        let order = open.order.clone();
        match read {
            Outcome::Observed(holding) if self.is_confirmed(&order, &holding) => vec![Output::Carry { order }],
            Outcome::Observed(_) => self.close(instance, Outcome::Refused(Refusal::NotAssigned)),
            Outcome::Refused(refusal) => self.close(instance, Outcome::Refused(refusal)),
            Outcome::Unknown(doubt) => self.close(instance, Outcome::Unknown(doubt)),
        }
    }

    /// Returns whether the log still wants what an order asks for. The order may come from a controller that lags.
    fn is_confirmed(&self, order: &Order, holding: &Holding) -> bool {
        match order.action {
            Action::Start { .. } => {
                let Some(holder) = &holding.holder else { return false };
                // Without a boot, the start is committed as done. The guest's user may have stopped it since.
                let Some(boot) = holder.boot else { return false };
                holder.host == self.host && boot == self.boot && holder.token == order.token
            }
            // What was a stray copy when the stop was ordered may by now be the guest itself, migrated back.
            Action::Stop => holding.strays.iter().any(|stray| stray.host == self.host && stray.boot == self.boot),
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

    /// Ends a guest's open order, and answers every controller that has sent it.
    fn close(&mut self, instance: InstanceId, outcome: Outcome<InstanceState>) -> Vec<Output> {
        let Some(open) = self.open.remove(&instance) else { return Vec::new() };
        // The result of a start is final for its token: by the time a late copy of the order arrives, the guest may run
        // on another host. The result of a stop is not, because a stop that is refused now may be wanted later.
        if open.order.is_start()
            && let Some(result) = StartResult::from_outcome(&outcome)
        {
            self.closed.insert(instance, (open.order.token, result));
        }
        open.from.iter().map(|to| answer(*to, &open.order, outcome.clone())).collect()
    }
}

impl Order {
    fn is_start(&self) -> bool {
        matches!(self.action, Action::Start { .. })
    }
}

impl StartResult {
    /// Returns the final result in an outcome. If there is none, a repeated order is handled like a new one.
    fn from_outcome(outcome: &Outcome<InstanceState>) -> Option<Self> {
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
    /// Returns the answer to the start of a guest that is on this host already, or `None` for any other order.
    fn outcome_for(&self, order: &Order) -> Option<Outcome<InstanceState>> {
        if !order.is_start() {
            return None;
        }
        let is_running = self.running.contains(&order.instance);
        let is_newer_than_order = order.token.0 <= self.as_of;
        if is_running && is_newer_than_order {
            return Some(Outcome::Observed(InstanceState::Running));
        }
        // The start is not known to be done, but must not run either: if the guest migrated away while this process
        // stalled, the start would make a second copy (S1). A later inventory decides.
        if is_running || self.moving.contains(&order.instance) {
            return Some(Outcome::Unknown(Doubt::Busy));
        }
        None
    }
}

fn answer(to: ControllerId, order: &Order, outcome: Outcome<InstanceState>) -> Output {
    Output::Answer {
        to,
        answer: Answer { token: order.token, instance: order.instance, outcome, reason: Added::default() },
    }
}
