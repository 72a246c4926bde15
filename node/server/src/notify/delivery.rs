//! One leader's deliveries to one target.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use quorumfence_machine::{Change, IntegrationChange, Millis, NotifyTarget, RecipientProgress, Version};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::Clock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::channel::{Channel, Failure, FailureKind};
use super::message::{self, Message, PERSON_NEEDED};
use super::{INTERVAL, commit, incidents};
use crate::service::Node;

/// The pause after a failure doubles up to this.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// Messages that are read at a time, and so the most in one digest.
const BATCH_MAX: usize = 100;

/// A cursor is moved over this many events that its target does not want, long before they are pruned.
const SKIPPED_MAX: u64 = 1000;

/// After this many errors in a row, other messages are tried, to see whether the error is about one of them.
const ERRORS_MAX: usize = 4;

/// A delivery that takes longer is shown as failing while it goes on.
const SLOW: Duration = Duration::from_secs(60);

struct Delivery<'a, E: Environment> {
    node: &'a Node<E>,
    target: &'a NotifyTarget,
    channel: &'a Channel,
    progress: watch::Sender<BTreeMap<String, RecipientProgress>>,
    /// Why deliveries fail, by recipient.
    failures: watch::Sender<BTreeMap<String, String>>,
}

/// Runs until it is aborted.
pub(super) async fn run<E: Environment>(
    node: Arc<Node<E>>,
    target: NotifyTarget,
    unlogged: watch::Receiver<Vec<(u64, Message)>>,
) {
    let channel = loop {
        match Channel::of(&node.cluster_key, &target) {
            Ok(channel) => break channel,
            Err(why) => show_failure(&node, &target, Some(why)),
        }
        sleep(BACKOFF_MAX).await;
    };
    let unsent = RecipientProgress { cursor: target.cursor, ..RecipientProgress::default() };
    let known = |name: String| {
        let progress = target.recipients.get(&name).unwrap_or(&unsent).clone();
        (name, progress)
    };
    let progress = watch::Sender::new(channel.recipients().into_iter().map(known).collect());
    let delivery =
        Delivery { node: &node, target: &target, channel: &channel, progress, failures: watch::Sender::default() };
    if let Some(interval) = *target.heartbeat {
        return delivery.beat(interval).await;
    }
    let recipients = channel.recipients();
    let sending = recipients.iter().map(|name| Recipient::new(&delivery, name, unlogged.clone()).run());
    join(join_all(sending), delivery.commit_progress()).await;
}

fn show_failure<E: Environment>(node: &Node<E>, target: &NotifyTarget, why: Option<String>) {
    let (id, now) = (&target.id, node.clock.now());
    node.delivery_failures.send_modify(|failures| {
        let earlier = failures.remove(id);
        let Some(why) = why else { return };
        if earlier.is_none() {
            node.assessor.deliveries_failing_since.send_modify(|began| {
                began.insert(id.clone(), now);
            });
        }
        if earlier.as_ref() != Some(&why) {
            tracing::warn!(%id, why, "notifications are not delivered; they are kept and tried again");
        }
        failures.insert(id.clone(), why);
    });
}

impl<E: Environment> Delivery<'_, E> {
    fn note_failure(&self, recipient: &str, why: Option<String>) {
        self.failures.send_modify(|failures| match why {
            Some(why) => drop(failures.insert(recipient.into(), why)),
            None => drop(failures.remove(recipient)),
        });
        show_failure(self.node, self.target, self.failures.borrow().values().next().cloned());
    }

    /// Calls a dead man's switch, each time after a quorum has confirmed this leader.
    async fn beat(&self, interval: Millis) {
        let mut pause = INTERVAL;
        loop {
            let (began, mut wait) = (Instant::now(), Duration::from(interval));
            if self.node.linearizable().await.is_ok() {
                let failure = self.channel.send(&self.node.description, "", &[], self.node.clock.wall()).await.err();
                pause = if failure.is_some() { (pause * 2).min(wait) } else { INTERVAL };
                wait = failure.as_ref().map_or(wait, |failure| pause.max(failure.retry_after()));
                self.note_failure("", failure.map(|failure| self.channel.describe("", &failure)));
            }
            sleep_until(began + wait).await;
        }
    }

    /// Commits the progress whenever it has changed.
    async fn commit_progress(&self) {
        let (mut updates, id) = (self.progress.subscribe(), &self.target.id);
        let replica = self.node.controller.replica();
        while updates.changed().await.is_ok() {
            let recipients = updates.borrow_and_update().clone();
            let change = if replica.version() >= Version::RECORDS_FINDINGS {
                IntegrationChange::Progress { target: id.clone(), recipients }
            } else {
                let through = recipients.values().map(|progress| progress.cursor).min().unwrap_or_default();
                IntegrationChange::Delivered { target: id.clone(), through }
            };
            let is_current = replica.read(|state| {
                state.notify_targets().any(|row| row.id == *id && super::is_same(&row.sealed, &self.target.sealed))
            });
            if is_current && !commit(self.node, Change::Integration(change)).await {
                updates.mark_changed();
            }
            sleep(INTERVAL).await;
        }
    }
}

/// The deliveries to one recipient.
struct Recipient<'a, E: Environment> {
    delivery: &'a Delivery<'a, E>,
    name: &'a str,
    /// The last event that needs no delivery. Its progress may be behind, by events that the target does not want.
    seen: u64,
    unlogged: watch::Receiver<Vec<(u64, Message)>>,
    /// The id of the last of those that needs no delivery.
    last_unlogged: Option<String>,
    /// When it last heard of an incident that waits, or this leader began its deliveries.
    reminded: Instant,
    pause: Duration,
    /// The rounds in a row in which the receiver has refused a message, or failed on it.
    errors: usize,
}

impl<'a, E: Environment> Recipient<'a, E> {
    fn new(delivery: &'a Delivery<'a, E>, name: &'a str, unlogged: watch::Receiver<Vec<(u64, Message)>>) -> Self {
        let seen = delivery.progress.borrow()[name].cursor;
        Self {
            delivery,
            name,
            seen,
            unlogged,
            last_unlogged: None,
            reminded: Instant::now(),
            pause: INTERVAL,
            errors: 0,
        }
    }

    async fn run(mut self) {
        loop {
            let failure = self.round().await.err();
            self.pause = if failure.is_some() { (self.pause * 2).min(BACKOFF_MAX) } else { INTERVAL };
            let wait = failure.as_ref().map_or(self.pause, |failure| self.pause.max(failure.retry_after()));
            self.delivery
                .note_failure(self.name, failure.map(|failure| self.delivery.channel.describe(self.name, &failure)));
            sleep(wait).await;
        }
    }

    async fn round(&mut self) -> Result<(), Failure> {
        let Delivery { node, target, .. } = self.delivery;
        let (messages, through) =
            node.controller.replica().read(|state| message::pending(state, target, self.seen, BATCH_MAX));
        self.send_all(&messages).await?;
        self.seen = through;
        if through >= self.delivery.progress.borrow()[self.name].cursor + SKIPPED_MAX {
            self.update(|progress| progress.cursor = through);
        }
        let kept = Vec::from_iter(self.unlogged.borrow().iter().map(|(_, message)| message.clone()));
        let next =
            kept.iter().position(|message| Some(&message.id) == self.last_unlogged.as_ref()).map_or(0, |last| last + 1);
        let wanted = kept.into_iter().skip(next).filter(|message| message::is_wanted(target, message.topic));
        self.send_all(&Vec::from_iter(wanted.take(BATCH_MAX))).await?;
        self.remind().await
    }

    /// Repeats the incidents that wait for a person, once the target's interval has passed. The log holds no reminder.
    async fn remind(&mut self) -> Result<(), Failure> {
        let Delivery { node, target, channel, .. } = self.delivery;
        let Some(interval) = channel.repeat else { return Ok(()) };
        if self.reminded.elapsed() < Duration::from(interval) || !message::is_wanted(target, PERSON_NEEDED) {
            return Ok(());
        }
        let protection = node.assessor.latest();
        let waiting = incidents::waiting(&protection);
        // An announcement that this recipient has yet to get comes first.
        if waiting.is_empty() || protection.state.last_event() > self.seen {
            return Ok(());
        }
        let now = node.clock.wall();
        let message = Message::new(PERSON_NEEDED, format!("reminder-{}", now.0), now, String::new());
        self.send_all(&[message.with_news(&protection.state, &incidents::reminder(node, &protection, &waiting))]).await
    }

    /// Sends the messages in order, until one may only be tried later.
    async fn send_all(&mut self, mut messages: &[Message]) -> Result<(), Failure> {
        let (channel, cluster) = (self.delivery.channel, &self.delivery.node.description.cluster_name);
        let mut most = BATCH_MAX;
        while !messages.is_empty() {
            let (part, rest) = messages.split_at(channel.fitting(cluster, messages).min(most));
            messages = match self.send(part).await {
                Ok(()) => {
                    self.settle(part, None);
                    rest
                }
                Err(failure) if failure.is_temporary() => return Err(failure),
                Err(failure) if failure.kind == FailureKind::Error && self.errors + 1 < ERRORS_MAX => {
                    self.errors += 1;
                    return Err(failure);
                }
                // One bad message must not take the others of its digest with it.
                Err(_) if part.len() > 1 => {
                    most = part.len() / 2;
                    messages
                }
                Err(failure) => self.pass_by(part, rest, failure).await?,
            };
        }
        Ok(())
    }

    /// Finds out whether a receiver refuses just this one message, and returns what is left to send.
    ///
    /// A chat that is switched off refuses everything, with the same status as a bad message. So a message is skipped only
    /// if it is refused again after a later one was accepted.
    async fn pass_by<'m>(
        &mut self,
        part: &[Message],
        rest: &'m [Message],
        failure: Failure,
    ) -> Result<&'m [Message], Failure> {
        self.errors += 1;
        // The next messages may be bad too, so each round tries one more.
        for (place, later) in rest.chunks(1).take(self.errors).enumerate() {
            match self.send(later).await {
                Ok(()) => {
                    self.send_last_time(part).await?;
                    for refused in rest[..place].chunks(1) {
                        self.send_last_time(refused).await?;
                    }
                    self.settle(later, None);
                    return Ok(&rest[place + 1..]);
                }
                Err(other) if other.is_temporary() => return Err(other),
                Err(_) => {}
            }
        }
        Err(failure)
    }

    /// Sends a part that was refused before, because its receiver may have been repaired just now.
    async fn send_last_time(&mut self, part: &[Message]) -> Result<(), Failure> {
        match self.send(part).await {
            Err(failure) if failure.is_temporary() => return Err(failure),
            result => self.settle(part, result.err()),
        }
        Ok(())
    }

    async fn send(&self, part: &[Message]) -> Result<(), Failure> {
        let Delivery { node, channel, .. } = self.delivery;
        let mut sending = std::pin::pin!(channel.send(&node.description, self.name, part, node.clock.wall()));
        if let Ok(result) = timeout(SLOW, &mut sending).await {
            return result;
        }
        let slow = Failure::later("no answer has come for over a minute");
        self.delivery.note_failure(self.name, Some(channel.describe(self.name, &slow)));
        sending.await
    }

    /// Moves past messages that were accepted, or refused for good.
    fn settle(&mut self, part: &[Message], refusal: Option<Failure>) {
        let Some(last) = part.last() else { return };
        if part.iter().any(|message| message.is_about_incidents() && message.topic == PERSON_NEEDED) {
            self.reminded = Instant::now();
        }
        match last.sequence {
            Some(sequence) => self.seen = sequence,
            None if last.is_about_incidents() => {}
            None => self.last_unlogged = Some(last.id.clone()),
        }
        (self.pause, self.errors) = (INTERVAL, 0);
        self.delivery.note_failure(self.name, None);
        if let Some(Failure { why, .. }) = &refusal {
            let (id, recipient, first) = (&self.delivery.target.id, self.name, &part[0].text);
            tracing::warn!(%id, recipient, why, count = part.len(), first, "notifications were refused, and are not sent again");
        }
        self.update(|progress| {
            (progress.cursor, progress.is_refusing) = (self.seen, refusal.is_some());
            if let Some(failure) = refusal {
                progress.refused = progress.refused.saturating_add(u32::try_from(part.len()).unwrap_or(u32::MAX));
                progress.answer = failure.why;
            }
        });
    }

    fn update(&self, change: impl FnOnce(&mut RecipientProgress)) {
        self.delivery.progress.send_modify(|all| change(all.entry(self.name.into()).or_default()));
    }
}
