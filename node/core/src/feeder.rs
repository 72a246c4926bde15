//! Feeder: keeps a host's watchdog fed while its lease lasts, and its BMC's timer running.
//!
//! ```text
//! controllers ──LeaseAnswer──▶ agent ──▶ machine::Feeder ──duty──▶ watchdog
//! own mailbox ─────────────────────────────────▲
//! ```
//!
//! It is a process of its own and reads its mailbox itself, so a host does not reset for the loss of its agent. Each
//! duty has its own loop, so a mount or a BMC that hangs delays no renewal.
//!
//! Invariant (rule 60 in deploy/docs/safety.md): feeding starts no program, opens no file and writes no log. Nothing else
//! does so either while it holds the state of an armed feeder.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::FutureExt;
use futures_util::future::join_all;
use quorumfence_drivers::order::{BmcTimer, FeederRequest, FeederStatus, MailboxContent, Mailboxes, WatchdogDevice};
use quorumfence_machine::{
    Added, Feeder, FeederDuty, FeederOrders, FeederReport, LogIndex, Mailbox, Millis, RENEWAL_INTERVAL, TIMER_INTERVAL,
    WatchdogNotes,
};
use quorumfence_raft::{Clock, Runtime};
use tokio::sync::watch;

use crate::environment::AgentEnvironment;

/// How often [`FeederService::feed`] is called.
pub const FEED_INTERVAL: Millis = Millis(1000);

/// How often the watchdog and the host's settings are examined.
const EXAMINE_INTERVAL: Millis = Millis(30_000);

/// A directory that takes longer for one round is reported as not answering.
const STORAGE_TIMEOUT: Millis = Millis(15_000);

/// Pause before a mailbox is overwritten again after a failure.
const REVOKE_PAUSE: Millis = Millis(1000);

/// Failures in a row after which the timer's problem is reported.
const TIMER_FAILURES_MIN: u32 = 3;

/// The devices and files of a feeder.
#[derive(Debug, Clone)]
pub struct FeederDrivers {
    /// The watchdog.
    pub watchdog: Arc<dyn WatchdogDevice>,
    /// The mailboxes.
    pub mailboxes: Arc<dyn Mailboxes>,
    /// The BMC's timer.
    pub timer: Arc<dyn BmcTimer>,
}

/// The feeder of one host.
pub struct FeederService<E: AgentEnvironment> {
    drivers: FeederDrivers,
    clock: E::Clock,
    state: Mutex<FeederState>,
    /// Wakes the loops when the orders or the lease have changed.
    changed: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct FeederState {
    /// `None` until the agent has named the boot.
    lease: Option<Feeder>,
    orders: FeederOrders,
    /// The timeout of the device while that is armed.
    armed: Option<Millis>,
    /// The watchdog's driver, or why it cannot be used; `None` until it was examined.
    device: Option<Result<String, String>>,
    notes: WatchdogNotes,
    /// Why the last feeding failed, until that is logged.
    feed_error: Option<String>,
    /// The last directory that was used, with its identity or its problem.
    directory: Option<(String, Result<String, String>)>,
    /// When the round in the directory began that has not ended yet.
    waiting_since: Option<Millis>,
    lost_mailbox: Option<LogIndex>,
    revoked: BTreeSet<LogIndex>,
    timer_problem: String,
    /// The process is to end, so the watchdog is not armed any more.
    is_ending: bool,
}

impl FeederState {
    fn duty(&self, now: Millis) -> FeederDuty {
        match &self.lease {
            Some(lease) => lease.duty(now),
            None => FeederDuty::Disarm,
        }
    }

    fn held(&self) -> Option<Mailbox> {
        Some(self.lease.as_ref()?.held()?.mailbox.clone())
    }

    fn offered(&self) -> Option<Mailbox> {
        Some(self.lease.as_ref()?.offered()?.mailbox.clone())
    }

    fn wanted_directory(&self) -> Option<String> {
        self.offered()
            .or_else(|| self.held())
            .map(|mailbox| mailbox.directory)
            .or_else(|| self.orders.directory.clone())
    }

    fn report(&self, now: Millis) -> FeederReport {
        let epoch = if self.armed.is_some() { self.held().map(|mailbox| mailbox.epoch) } else { None };
        let mut report = FeederReport {
            epoch,
            timeout: self.armed.unwrap_or_default(),
            has_lost_mailbox: epoch.is_some() && self.lost_mailbox == epoch,
            revoked: self.revoked.clone(),
            notes: Added(self.notes),
            timer_problem: self.timer_problem.clone(),
            ..FeederReport::default()
        };
        match self.device.clone() {
            Some(Ok(driver)) => report.driver = driver,
            Some(Err(problem)) => report.problem = problem,
            None => {}
        }
        let Some(wanted) = self.wanted_directory() else { return report };
        match self.directory.clone().filter(|(path, _)| *path == wanted) {
            _ if self.waiting_since.is_some_and(|since| now - since > STORAGE_TIMEOUT) => {
                report.directory_problem = format!("its mailbox directory {wanted} does not answer");
            }
            Some((_, Ok(identity))) => report.directory_id = identity,
            Some((_, Err(problem))) => report.directory_problem = problem,
            None => {}
        }
        report
    }
}

impl<E: AgentEnvironment> FeederService<E> {
    /// Touches nothing until its agent brings orders or a lease.
    pub fn new(drivers: FeederDrivers, clock: E::Clock) -> Self {
        Self { drivers, clock, state: Mutex::default(), changed: watch::Sender::new(()) }
    }

    /// Answers the agent. Never blocks.
    pub fn exchange(&self, request: FeederRequest) -> FeederStatus {
        let now = self.clock.now();
        let mut state = self.state();
        let before = (state.orders.clone(), state.held(), state.offered());
        let lease = state.lease.get_or_insert_with(|| Feeder::new(request.boot));
        // No renewal may count from the future.
        request.answers.iter().filter(|answer| answer.asked <= now).for_each(|answer| lease.answered(answer));
        if let Some(orders) = request.orders {
            state.revoked.retain(|epoch| orders.revocations.iter().any(|mailbox| mailbox.epoch == *epoch));
            state.orders = orders;
        }
        if before != (state.orders.clone(), state.held(), state.offered()) {
            self.changed.send_replace(());
        }
        let has_lease = state.held().or(state.offered()).is_some();
        let is_in_use = has_lease || state.armed.is_some() || state.orders != FeederOrders::default();
        let report = if is_in_use { Some(state.report(now)) } else { None };
        FeederStatus { now, has_lease, report }
    }

    /// Feeds the watchdog once, if it is armed and the lease lasts.
    pub fn feed(&self) {
        let mut state = self.state();
        if state.armed.is_some()
            && state.duty(self.clock.now()) == FeederDuty::Feed
            && let Err(why) = self.drivers.watchdog.feed()
        {
            state.feed_error = Some(why);
        }
    }

    /// Does all its duties on one task. Never returns.
    pub async fn run(&self) {
        let feeding = async {
            loop {
                self.feed();
                E::Runtime::sleep(FEED_INTERVAL.into()).await;
            }
        };
        join_all([feeding.boxed(), self.run_without_feeding().boxed()]).await;
    }

    /// Does every other duty, while a thread of the caller's calls [`Self::feed`]. Never returns.
    pub async fn run_without_feeding(&self) {
        join_all([
            self.follow_lease().boxed(),
            self.examine_watchdog().boxed(),
            self.read_own_mailbox().boxed(),
            self.revoke_mailboxes().boxed(),
            self.restart_timer().boxed(),
        ])
        .await;
    }

    /// Returns whether the end of this process would reset the host.
    pub fn is_armed(&self) -> bool {
        self.state().armed.is_some()
    }

    /// Waits until the process can end without resetting the host, and stops the BMC's timer. [`Self::run`] MUST go on
    /// meanwhile.
    pub async fn prepare_to_end(&self) {
        self.state().is_ending = true;
        if self.is_armed() {
            tracing::warn!("the watchdog is armed, so the feeder ends only once the cluster has released its lease");
        }
        while self.is_armed() {
            E::Runtime::sleep(FEED_INTERVAL.into()).await;
        }
        self.drivers.timer.stop().await;
    }

    fn state(&self) -> MutexGuard<'_, FeederState> {
        self.state.lock().expect("nothing panics while it holds the feeder's state")
    }

    /// Waits for a change, and no longer than `time` if one is given.
    async fn pause(changes: &mut watch::Receiver<()>, time: Option<Millis>) {
        tokio::select! {
            biased;
            changed = changes.changed() => assert!(changed.is_ok(), "the feeder holds the sender"),
            () = E::Runtime::sleep(time.unwrap_or_default().into()), if time.is_some() => {}
        }
    }

    async fn follow_lease(&self) {
        let mut changes = self.changed.subscribe();
        let mut last_duty = FeederDuty::Disarm;
        loop {
            let duty = self.arm_or_disarm();
            if duty == FeederDuty::Starve && last_duty != duty {
                tracing::error!(
                    "neither the controllers nor the mailbox have renewed the lease; the watchdog resets this host"
                );
            }
            last_duty = duty;
            let is_idle = duty == FeederDuty::Disarm && self.state().armed.is_none();
            Self::pause(&mut changes, (!is_idle).then_some(FEED_INTERVAL)).await;
        }
    }

    fn arm_or_disarm(&self) -> FeederDuty {
        let watchdog = &self.drivers.watchdog;
        let mut state = self.state();
        let duty = state.duty(self.clock.now());
        let done = match (duty, state.armed) {
            (FeederDuty::Feed, Some(_)) => match state.feed_error.take() {
                Some(why) => Err(why),
                None => Ok(()),
            },
            (FeederDuty::Feed, None) if matches!(state.device, Some(Ok(_))) && !state.is_ending => {
                watchdog.arm().map(|timeout| state.armed = Some(timeout))
            }
            (FeederDuty::Disarm, Some(_)) => watchdog.disarm().map(|()| state.armed = None),
            (FeederDuty::Starve, _) | (FeederDuty::Feed | FeederDuty::Disarm, None) => Ok(()),
        };
        if let Err(why) = done {
            state.device = Some(Err(why.clone()));
            drop(state);
            tracing::error!("{why}");
        }
        duty
    }

    async fn examine_watchdog(&self) {
        let mut changes = self.changed.subscribe();
        loop {
            let is_wanted = self.state().wanted_directory().is_some();
            let device = if is_wanted { Some(self.drivers.watchdog.examine().await) } else { None };
            let notes = self.drivers.watchdog.notes();
            self.state().device = device;
            self.state().notes = notes;
            Self::pause(&mut changes, is_wanted.then_some(EXAMINE_INTERVAL)).await;
        }
    }

    async fn read_own_mailbox(&self) {
        let mut changes = self.changed.subscribe();
        loop {
            let wanted = self.state().wanted_directory();
            if let Some(directory) = wanted.clone() {
                self.state().waiting_since = Some(self.clock.now());
                let identity = self.use_directory(&directory).await;
                let mut state = self.state();
                state.waiting_since = None;
                state.directory = Some((directory, identity));
            }
            Self::pause(&mut changes, wanted.map(|_| RENEWAL_INTERVAL)).await;
        }
    }

    /// Renews the lease and takes an offered one. Returns the directory's identity.
    async fn use_directory(&self, directory: &str) -> Result<String, String> {
        let mailboxes = &self.drivers.mailboxes;
        // The lease in force comes first: it may be in another directory than one that fails.
        let held = self.state().held();
        let renewed = match &held {
            Some(mailbox) => self.renew(mailbox).await,
            None => Ok(()),
        };
        let identity = mailboxes.identify(directory).await?;
        let Some(offered) = self.state().offered() else { return renewed.map(|()| identity) };
        mailboxes.create(&offered).await?;
        // The log stores the identity that is reported together with a new epoch.
        self.state().directory = Some((directory.into(), Ok(identity.clone())));
        self.renew(&offered).await?;
        if self.state().held().as_ref() == Some(&offered) {
            tracing::info!(epoch = %offered.epoch, "took a lease for the watchdog");
            self.changed.send_replace(());
            mailboxes.remove_others(&offered).await;
        }
        Ok(identity)
    }

    async fn renew(&self, mailbox: &Mailbox) -> Result<(), String> {
        let began = self.clock.now();
        let content = self.drivers.mailboxes.read(mailbox).await?;
        let mut state = self.state();
        state.lost_mailbox = (content == MailboxContent::Lost).then_some(mailbox.epoch);
        if let (MailboxContent::Valid, Some(lease)) = (content, &mut state.lease) {
            lease.mailbox_read(mailbox, began);
        }
        Ok(())
    }

    async fn revoke_mailboxes(&self) {
        let mut changes = self.changed.subscribe();
        // A log that stalls takes only so many lines before it blocks the renewals too.
        let mut logged = BTreeSet::new();
        loop {
            let mut open = self.state().orders.revocations.clone();
            open.retain(|mailbox| !self.state().revoked.contains(&mailbox.epoch));
            for mailbox in &open {
                match self.drivers.mailboxes.revoke(mailbox).await {
                    Ok(()) => drop(self.state().revoked.insert(mailbox.epoch)),
                    Err(_) if logged.contains(mailbox) => {}
                    Err(why) => tracing::warn!(host = %mailbox.host, "cannot revoke a lease: {why}"),
                }
            }
            logged.clone_from(&open);
            Self::pause(&mut changes, (!open.is_empty()).then_some(REVOKE_PAUSE)).await;
        }
    }

    async fn restart_timer(&self) {
        let mut changes = self.changed.subscribe();
        let mut failures = 0_u32;
        let mut was_wanted = false;
        loop {
            let is_wanted = {
                let state = self.state();
                state.orders.bmc_heartbeat && (!state.is_ending || state.armed.is_some())
            };
            let restarted = if is_wanted { self.drivers.timer.restart().await } else { Ok(()) };
            if was_wanted && !is_wanted {
                self.drivers.timer.stop().await;
            }
            was_wanted = is_wanted;
            failures = if restarted.is_ok() { 0 } else { failures.saturating_add(1) };
            self.state().timer_problem = match restarted {
                Err(why) if failures >= TIMER_FAILURES_MIN => why,
                Ok(()) | Err(_) => String::new(),
            };
            Self::pause(&mut changes, is_wanted.then_some(TIMER_INTERVAL)).await;
        }
    }
}

impl<E: AgentEnvironment> fmt::Debug for FeederService<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FeederService").field("state", &self.state).finish_non_exhaustive()
    }
}
