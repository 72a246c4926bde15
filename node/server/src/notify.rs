//! Notifier: the leader sends events to each notification target, and commits how far it has come.
//!
//! A cursor advances only after its messages were accepted, so a new leader may repeat a message but skips none. Each
//! target has a task of its own, and no decision waits for one.

pub(crate) mod channel;
pub(crate) mod message;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{Actor, Change, IntegrationChange, IntegrationId, NotifyTarget, Stage, State};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::Clock;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use self::channel::Channel;
use self::message::{Message, PERSON_NEEDED};
use crate::service::Node;
use crate::service::problems::{self, Now, Problem, ProblemKind};
use crate::service::view::problem::{HostProblemView, named};

/// Events of this long go out together, so that a host with many guests makes few mails.
const INTERVAL: Duration = Duration::from_millis(500);

/// Time between two searches for hosts that need a person.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(5);

/// The pause after a failure doubles up to this.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// Messages between two commits of a cursor.
const BATCH_MAX: usize = 100;

/// A cursor is moved over this many events that its target does not want, long before they are pruned.
const SKIPPED_MAX: u64 = 1000;

/// The hosts that need a person, by kind of problem, each with its description.
type Conditions = BTreeMap<ProblemKind, BTreeMap<String, HostProblemView>>;

/// Keeps one delivery task for each target while this controller leads. Never returns.
pub(crate) async fn run<E: Environment>(node: Arc<Node<E>>) {
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<IntegrationId, AbortHandle>::new());
    let (conditions, mut searched) = (watch::Sender::new(Conditions::new()), Instant::now());
    loop {
        sleep(INTERVAL).await;
        let replica = node.controller.replica();
        let leads = replica.leadership().borrow().lead_term.is_some();
        let names = |state: &State| state.notify_targets().map(|target| target.id.clone()).collect();
        let wanted: BTreeSet<IntegrationId> = if leads { replica.read(names) } else { BTreeSet::new() };
        running.extract_if(.., |id, _| !wanted.contains(id)).for_each(|(_, task)| task.abort());
        node.delivery_failures.send_modify(|failures| failures.retain(|id, _| wanted.contains(id)));
        while tasks.try_join_next().is_some() {}
        if wanted.is_empty() {
            conditions.send_replace(Conditions::new());
            searched = Instant::now();
        } else if searched.elapsed() >= PROBLEM_INTERVAL {
            conditions.send_replace(find_conditions(&node));
            searched = Instant::now();
        }
        for id in wanted {
            let start =
                |id: &IntegrationId| tasks.spawn(deliver(Arc::clone(&node), id.clone(), conditions.subscribe()));
            running.entry(id).or_insert_with_key(start);
        }
    }
}

/// Finds what no event announces, such as a lost host whose fence is held back.
fn find_conditions<E: Environment>(node: &Node<E>) -> Conditions {
    let (health, now, mut conditions) = (node.controller.health_by_host(), Now::at(node), Conditions::new());
    node.controller.replica().read(|state| {
        for (host, found) in problems::of_all(state, &health, now) {
            let fence = state.host(&host).and_then(|row| state.fence(&row.fence()?));
            let has_event = fence.is_some_and(|fence| fence.stage == Stage::NeedsHuman);
            // The repair of a host whose guests were recovered wakes nobody.
            let is_urgent = |problem: &Problem| problem.needs_person && problem.kind != ProblemKind::Fenced;
            for problem in found.iter().filter(|problem| is_urgent(problem) && !has_event) {
                conditions.entry(problem.kind).or_default().insert(host.to_string(), problem.message(&host).into());
            }
        }
    });
    conditions
}

async fn deliver<E: Environment>(node: Arc<Node<E>>, id: IntegrationId, conditions: watch::Receiver<Conditions>) {
    let mut delivery = Delivery { node: &node, announced: BTreeSet::new(), seen: 0 };
    let mut pause = INTERVAL;
    loop {
        let target = node.controller.replica().read(|state| state.notify_targets().find(|row| row.id == id).cloned());
        let current = conditions.borrow().clone();
        let result = match target {
            Some(target) => delivery.round(target, current).await,
            None => Ok(()),
        };
        pause = if result.is_ok() { INTERVAL } else { (pause * 2).min(BACKOFF_MAX) };
        node.delivery_failures.send_modify(|failures| match result {
            Ok(()) => drop(failures.remove(&id)),
            Err(why) => {
                if failures.insert(id.clone(), why.clone()).as_ref() != Some(&why) {
                    tracing::warn!(%id, why, "notifications are not delivered; they are kept and tried again");
                }
            }
        });
        sleep(pause).await;
    }
}

/// One leader's deliveries to one target.
struct Delivery<'a, E: Environment> {
    node: &'a Node<E>,
    /// The conditions that the target knows of. A new leader announces them again.
    announced: BTreeSet<(ProblemKind, String)>,
    /// The last event that needs no delivery; the committed cursor may be behind it.
    seen: u64,
}

impl<E: Environment> Delivery<'_, E> {
    async fn round(&mut self, target: NotifyTarget, conditions: Conditions) -> Result<(), String> {
        let (replica, now) = (self.node.controller.replica(), self.node.clock.wall());
        let (committed, target) = (target.cursor, NotifyTarget { cursor: target.cursor.max(self.seen), ..target });
        let (mut messages, through) = replica.read(|state| message::pending(state, &target, BATCH_MAX));
        let has_events = !messages.is_empty();
        for (kind, hosts) in conditions.iter().filter(|_| message::is_wanted(&target, PERSON_NEEDED)) {
            let mut by_advice: BTreeMap<String, Vec<_>> = BTreeMap::new();
            for (host, problem) in hosts.iter().filter(|(host, _)| !self.announced.contains(&(*kind, (*host).clone())))
            {
                by_advice.entry(problem.advice.replace(host, "")).or_default().push((host, problem));
            }
            for ((host, problem), others) in by_advice.values().filter_map(|group| group.split_first()) {
                let others = Vec::from_iter(others.iter().map(|(host, _)| (*host).clone()));
                let also = if others.is_empty() { String::new() } else { format!(", as have {}", named(&others)) };
                let text = format!("{}{also}. {}", problem.sentence(host), problem.advice);
                let message = Message::new(PERSON_NEEDED, format!("{}-{host}-{}", kind.name(), now.0), now, text);
                messages.push(Message { host: Some((*host).clone()), ..message });
            }
        }
        if !messages.is_empty() {
            Channel::of(&self.node.cluster_key, &target)?.send(&self.node.description, &messages, now).await?;
        }
        let pairs = conditions.into_iter().flat_map(|(kind, hosts)| hosts.into_keys().map(move |host| (kind, host)));
        (self.announced, self.seen) = (pairs.collect(), through);
        if has_events || through >= committed + SKIPPED_MAX {
            let change = Change::Integration(IntegrationChange::Delivered { target: target.id, through });
            if let Err(error) = replica.propose(Actor::Controller(replica.id()), None, change).await {
                tracing::debug!(%error, "a cursor was not committed, so the next leader repeats some notifications");
            }
        }
        Ok(())
    }
}
