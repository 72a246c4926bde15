//! State monitor: sends the cluster a copy of a guest's TPM state or UEFI variables whenever they have changed.
//!
//! The custody has the digest of each copy in the log, so a lost upload is noticed and an unchanged file is never sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::order::{Domain, StateReader};
use quorumfence_machine::{InstanceId, InstanceState, LogIndex, Millis, StateDigest, StateFileId, StateUpload};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use crate::environment::AgentEnvironment;
use crate::message::AgentMessage;

/// Time between two looks at the files' stamps.
const INTERVAL: Duration = Duration::from_secs(1);

/// Pause before an upload that the log lacks is repeated, and before a file that failed is read again.
const RETRY: Millis = Millis(3000);

/// Longest time for which an inventory waits until the state of new arrivals is durable.
const FLUSH_WAIT: Duration = Duration::from_secs(1);

/// Most files that are read in one interval, so that an agent's start does not flood the log.
const READS_MAX: usize = 32;

/// A file may be copied this often in quick succession, as during a boot. After that it is copied once in each
/// [`SLOW_INTERVAL`].
const BURST: u64 = 60;
const SLOW_INTERVAL: Millis = Millis(30_000);

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The guests of the last inventory that are neither arriving nor leaving. Others' files may be half written.
    settled: BTreeSet<InstanceId>,
    /// Those of them that run.
    running: BTreeSet<InstanceId>,
    watches: BTreeMap<StateFileId, Watch>,
}

/// What is known about one file.
#[derive(Debug, Clone, Default)]
struct Watch {
    /// The stamp and the digest of its last reading.
    read: Option<(Option<u64>, StateDigest)>,
    /// The last upload: when it was sent, and the digest that the log had then.
    sent: Option<(Millis, Option<StateDigest>)>,
    /// When a reading failed last, and why.
    failed: Option<(Millis, String)>,
    /// Whether that failure is reported. One alone may be a restart of the state service.
    is_failing: bool,
    /// Each copy moves this on by [`SLOW_INTERVAL`].
    spent_until: Millis,
    /// Whether it has used up its burst, and not yet earned half of it back.
    is_slowed: bool,
}

impl Watch {
    fn is_due(&self, stamp: Option<u64>, logged: Option<StateDigest>, now: Millis) -> bool {
        if let Some((at, _)) = &self.failed {
            return now - *at >= RETRY;
        }
        let is_current = logged.is_some_and(|digest| self.read == Some((stamp, digest)));
        let is_in_flight = self.sent.is_some_and(|(at, before)| before == logged && now - at < RETRY);
        stamp.is_some() && !is_current && !is_in_flight && self.spent_until - now < SLOW_INTERVAL.times(BURST)
    }

    fn note_reading(&mut self, stamp: Option<u64>, digest: StateDigest, now: Millis) {
        if self.read.is_none_or(|(_, last)| last != digest) {
            self.spent_until = self.spent_until.max(now) + SLOW_INTERVAL;
        }
        self.read = Some((stamp, digest));
        self.note_success();
    }

    fn note_success(&mut self) {
        self.failed = None;
        self.is_failing = false;
    }

    fn note_failure(&mut self, why: String, now: Millis) {
        self.is_failing = self.failed.is_some() || self.read.is_none();
        self.failed = Some((now, why));
    }

    fn update_pace(&mut self, now: Millis) {
        let debt = self.spent_until - now;
        self.is_slowed = debt >= SLOW_INTERVAL.times(if self.is_slowed { BURST / 2 } else { BURST });
    }

    /// Returns what the inventory says about it: why it fails, and whether it is slowed.
    fn finding(&self) -> (Option<&String>, bool) {
        (self.failed.as_ref().filter(|_| self.is_failing).map(|(_, why)| why), self.is_slowed)
    }
}

impl Findings {
    fn summary(&self) -> Vec<(StateFileId, Option<String>, bool)> {
        let findings = self.watches.iter().map(|(file, watch)| (*file, watch.finding()));
        let notable = findings.filter(|(_, (failure, is_slowed))| failure.is_some() || *is_slowed);
        notable.map(|(file, (failure, is_slowed))| (file, failure.cloned(), is_slowed)).collect()
    }
}

/// Takes an inventory, and adds to it how the copying of each guest's state goes.
pub(in crate::agent) async fn listed<E: AgentEnvironment>(shared: &Shared<E>, domains: &mut [Domain]) {
    // A service that hangs must not keep the report back.
    drop(E::Runtime::timeout(FLUSH_WAIT, flush_arrivals(shared, domains)).await);
    let found = &mut shared.findings().state_copies;
    let is_settled = |domain: &&Domain| !matches!(domain.state, InstanceState::Moving | InstanceState::Migrated);
    found.settled = domains.iter().filter(is_settled).map(|domain| domain.instance).collect();
    for Domain { instance, details, .. } in domains {
        if shared.monitors.state.is_none() {
            details.copied_state.clear();
        }
        for kind in Vec::from_iter(details.copied_state.keys().copied()) {
            let Some((failure, is_slowed)) = found.watches.get(&(*instance, kind)).map(Watch::finding) else {
                continue;
            };
            details.copied_state.insert(kind, failure.cloned().unwrap_or_default());
            if is_slowed {
                let state = kind.noun();
                let seconds = SLOW_INTERVAL.0 / 1000;
                details.add_problem(&format!(
                    "it rewrites its {state} without pause, so a copy is taken every {seconds} s"
                ));
            }
        }
    }
}

/// Makes the state of guests that have just arrived durable, which reading it does. Once the log gives them to this
/// host, its files count as the newest, also after a power cut.
async fn flush_arrivals<E: AgentEnvironment>(shared: &Shared<E>, domains: &[Domain]) {
    let Some(reader) = &shared.monitors.state else { return };
    let running = domains.iter().filter(|domain| domain.state == InstanceState::Running);
    let ids = running.clone().map(|domain| domain.instance).collect();
    let ran_before = std::mem::replace(&mut shared.findings().state_copies.running, ids);
    for domain in running.filter(|domain| !domain.details.booted && !ran_before.contains(&domain.instance)) {
        for kind in domain.details.copied_state.keys() {
            drop(reader.read((domain.instance, *kind)).await);
        }
    }
}

/// Copies what has changed, once in every interval. Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, reader: &dyn StateReader) {
    loop {
        E::Runtime::sleep(INTERVAL).await;
        let before = shared.findings().state_copies.summary();
        poll(shared, reader).await;
        if shared.findings().state_copies.summary() != before {
            shared.guests.relist.notify_one();
        }
    }
}

async fn poll<E: AgentEnvironment>(shared: &Shared<E>, reader: &dyn StateReader) {
    // Taken before any file is read: the log accepts a copy only if that came after the last one.
    let (as_of, custody) = shared.guests.custody.borrow().clone();
    let files: Vec<StateFileId> = {
        let found = &mut shared.findings().state_copies;
        found.watches.retain(|file, _| custody.watched_state.contains_key(file));
        custody.watched_state.keys().copied().filter(|(id, _)| found.settled.contains(id)).collect()
    };
    if files.is_empty() {
        return;
    }
    let stamps = reader.stamps(files.clone()).await;
    let now = shared.clock.now();
    let mut due = Vec::new();
    for (place, file) in files.into_iter().enumerate() {
        let logged = custody.watched_state[&file];
        let found = &mut shared.findings().state_copies;
        let watch = found.watches.entry(file).or_default();
        watch.update_pace(now);
        match stamps.as_ref().map(|stamps| stamps.get(place).copied().flatten()) {
            Ok(stamp) if watch.is_due(stamp, logged, now) => due.push((watch.spent_until, file, logged)),
            Ok(_) => {}
            Err(_) if watch.failed.as_ref().is_some_and(|(at, _)| now - *at < RETRY) => {}
            Err(why) => watch.note_failure(why.clone(), now),
        }
    }
    // Quiet files first, so that busy ones cannot delay them.
    due.sort_unstable();
    for (_, file, logged) in due.into_iter().take(READS_MAX) {
        copy(shared, reader, file, logged, as_of).await;
    }
}

async fn copy<E: AgentEnvironment>(
    shared: &Shared<E>,
    reader: &dyn StateReader,
    file: StateFileId,
    logged: Option<StateDigest>,
    as_of: LogIndex,
) {
    let reading = reader.read(file).await;
    let now = shared.clock.now();
    let changed = {
        let found = &mut shared.findings().state_copies;
        let watch = found.watches.entry(file).or_default();
        match reading {
            Err(why) => return watch.note_failure(why, now),
            // The cluster's copy stays: it is all that is left of this state.
            Ok(None) => return watch.note_success(),
            Ok(Some(reading)) => {
                watch.note_reading(reading.stamp, reading.copy.digest, now);
                watch.sent = (logged != Some(reading.copy.digest)).then_some((now, logged));
                watch.sent.map(|_| reading.copy)
            }
        }
    };
    if let Some(copy) = changed {
        send(shared, StateUpload { boot: shared.boot, as_of, copy });
    }
}

/// Sends a copy to one controller. It is chosen by chance, so that a repetition gets past one that is cut off.
fn send<E: AgentEnvironment>(shared: &Shared<E>, upload: StateUpload) {
    let outbound = shared.outbound();
    let connected = Vec::from_iter(outbound.values().filter(|handle| handle.acknowledged.is_some()));
    let chosen = E::random().checked_rem(connected.len() as u64).and_then(|place| usize::try_from(place).ok());
    if let Some(handle) = chosen.map(|place| connected[place]) {
        // If the queue is full, the copy is sent again later.
        drop(handle.messages.try_send(AgentMessage::State(Arc::new(upload))));
    }
}

/// Returns whether the log has the last state of a stopped guest, or why it never will.
pub(in crate::agent) async fn is_copied<E: AgentEnvironment>(
    shared: &Shared<E>,
    id: InstanceId,
) -> Result<bool, String> {
    let Some(reader) = &shared.monitors.state else { return Ok(true) };
    let custody = shared.guests.custody();
    for (file, logged) in custody.watched_state.iter().filter(|((guest, _), _)| *guest == id) {
        let reading =
            reader.read(*file).await.map_err(|why| format!("its {} cannot be copied: {why}", file.1.noun()))?;
        if reading.is_some_and(|reading| Some(reading.copy.digest) != *logged) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a file that changes every second for so long, and returns the seconds at which it was copied.
    fn copies(watch: &mut Watch, seconds: u8) -> Vec<u8> {
        let mut logged = None;
        let mut times = Vec::new();
        for second in 1..=seconds {
            let now = Millis(1000).times(second.into());
            let stamp = Some(second.into());
            watch.update_pace(now);
            if watch.is_due(stamp, logged, now) {
                watch.note_reading(stamp, [second; 32], now);
                logged = Some([second; 32]);
                times.push(second);
            }
        }
        times
    }

    #[test]
    fn a_file_that_is_rewritten_without_pause_is_slowed_and_named_until_it_has_rested() {
        let mut watch = Watch::default();
        assert_eq!((copies(&mut watch, 50).len(), watch.is_slowed), (50, false));
        let mut watch = Watch::default();
        assert_eq!(copies(&mut watch, 200)[62..], [63, 92, 122, 152, 182]);
        assert!(watch.is_slowed);
        watch.update_pace(Millis(1_200_000));
        assert!(!watch.is_slowed);
    }

    #[test]
    fn a_file_is_read_again_only_if_it_changed_or_the_log_lacks_it() {
        let mut watch = Watch::default();
        watch.note_reading(Some(1), [1; 32], Millis(0));
        watch.sent = Some((Millis(0), None));
        let due = |stamp, logged, now| watch.is_due(Some(stamp), logged, Millis(now));
        assert_eq!([due(1, None, 1000), due(1, None, 3000)], [false, true]);
        assert_eq!([due(1, Some([1; 32]), 1000), due(2, Some([1; 32]), 1000)], [false, true]);
    }

    #[test]
    fn one_failure_of_a_file_that_was_copied_is_not_reported() {
        let mut watch = Watch::default();
        watch.note_reading(Some(1), [1; 32], Millis(0));
        watch.note_failure("why".into(), Millis(1000));
        assert_eq!(watch.finding(), (None, false));
        watch.note_failure("why".into(), Millis(4000));
        assert_eq!(watch.finding(), (Some(&"why".into()), false));
    }
}
