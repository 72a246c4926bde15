//! Stall detection: finds protected guests and Nova's servers whose QEMU or disks do not answer, or whose QEMU has stopped them by itself.
//!
//! libvirt lists all of them as active. Only QEMU's monitor tells more, and a call to a hung one never returns. So the
//! probes have their own connection and threads, and an inventory reads what they have found.

mod queues;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use quorumfence_machine::{Added, FaultKind, GuestFault, InstanceId, InstanceState};
use virt::connect::Connect;
use virt::domain::{DomainPausedReason, DomainState, DomainStateReason};
use virt::error::ErrorNumber;
use virt::sys;

use self::queues::{BusyQueues, QueueWatch, STALL_TIME};
use super::events::EventState;
use super::session::ConnectionManager;
use super::{Failure, lock, state};
use crate::hypervisor::describe::NOVA_NAMESPACES;
use crate::order::Domain;

/// Time between two probes of a guest.
const INTERVAL: Duration = Duration::from_secs(15);

/// A QEMU that leaves a probe unanswered for this long hangs. libvirt itself gives up waiting for a guest then.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A QEMU that is silent for this long may be restarted. Storage that has failed has shown itself by then.
const HANG_TIME: Duration = Duration::from_secs(60);

/// Most probes at a time, hung ones included. libvirt serves five calls of a connection, and has 20 workers.
const PROBES_MAX: usize = 4;

/// The probes of one libvirt's guests.
#[derive(Debug)]
pub(super) struct StallDetector {
    link: Arc<ConnectionManager>,
    /// Wakes the inventory.
    events: Arc<EventState>,
    probes: Arc<Mutex<Probes>>,
}

#[derive(Debug, Default)]
struct Probes {
    guests: BTreeMap<InstanceId, Probe>,
    threads: usize,
}

#[derive(Debug, Default)]
struct Probe {
    /// When the last one began.
    began: Option<Instant>,
    is_in_flight: bool,
    /// When the first of those began that have got no answer.
    silent_since: Option<Instant>,
    /// QEMU's run state, if the guest is paused and libvirt does not know why.
    paused_as: Option<String>,
    queues: QueueWatch,
    /// The disk or controller whose requests get no answer.
    stalled_device: Option<String>,
    /// Whether its disk queues are read. That makes libvirt call a guest tainted, so Nova's servers are spared.
    reads_queues: bool,
    /// When libvirt was last asked, the guest had no job and no stalled disk.
    was_idle: bool,
    /// Neither of those explains the present silence.
    is_unexplained: bool,
}

/// The result of one probe.
enum Answer {
    /// QEMU answers, or the guest is busy with something that libvirt knows of.
    Fine,
    /// The guest runs, and these of its disk queues have unfinished requests.
    Runs(BusyQueues),
    /// libvirt has given up waiting for an earlier call to QEMU, which may be one that only reads.
    Blocked { by_query: bool },
    /// The guest is paused in this run state.
    Paused(String),
    /// libvirt itself has not answered.
    Unknown,
}

impl StallDetector {
    pub(super) fn new(uri: &str, events: Arc<EventState>) -> Self {
        Self { link: Arc::new(ConnectionManager::new(uri, Arc::default())), events, probes: Arc::default() }
    }

    /// Notes the stalls in an inventory, and starts the probes that are due.
    ///
    /// `steady` has the guests that libvirt shows as running, with `false`, or as paused for no known reason, with `true`.
    pub(super) fn mark(
        &self,
        domains: &mut [Domain],
        steady: &BTreeMap<InstanceId, bool>,
        faults: &mut BTreeMap<InstanceId, GuestFault>,
    ) {
        let mut probes = lock(&self.probes);
        let mut earlier = std::mem::take(&mut probes.guests);
        let is_exhausted = are_all_threads_stuck(&earlier, Instant::now());
        for domain in domains.iter_mut() {
            let Some(is_paused) = steady.get(&domain.instance) else { continue };
            let mut probe = earlier.remove(&domain.instance).unwrap_or_default();
            probe.reads_queues = domain.ha_enabled;
            probe.paused_as.take_if(|_| !is_paused);
            if *is_paused && probe.paused_as.is_none() && probe.silent_since.is_none() {
                // It has just been paused, and need not wait for its turn.
                probe.began.take_if(|began| began.elapsed() > Duration::from_secs(1));
            }
            if probe.has_failed() {
                faults.insert(domain.instance, GuestFault { kind: FaultKind::Hung, since: None });
            }
            *domain.details.stall = probe.stall(Instant::now()).unwrap_or_default();
            if is_exhausted && domain.details.stall.is_empty() {
                let problem = format!("its QEMU is not checked while {PROBES_MAX} others on its host do not answer");
                domain.details.add_problem(&problem);
            }
            probes.guests.insert(domain.instance, probe);
        }
        // One thread takes all guests in turn. If a guest holds it up, the next inventory starts another.
        if probes.threads < PROBES_MAX && probes.guests.values().any(Probe::is_due) {
            probes.threads += usize::from(self.spawn());
        }
    }

    /// Returns the guests whose QEMU hangs for no reason that libvirt knows.
    pub(super) fn hung(&self) -> BTreeSet<InstanceId> {
        hung_alone(&lock(&self.probes).guests, Instant::now()).into_iter().collect()
    }

    fn spawn(&self) -> bool {
        let link = Arc::clone(&self.link);
        let events = Arc::clone(&self.events);
        let probes = Arc::clone(&self.probes);
        let started = thread::Builder::new().name("qemu-probe".into()).spawn(move || {
            while let Some((instance, reads_queues)) = take_due(&probes) {
                let note_job = |has_job| {
                    lock(&probes).guests.entry(instance).and_modify(|probe| probe.note_job(has_job));
                };
                let answer =
                    link.read(|connect| ask(connect, instance, reads_queues, note_job).unwrap_or(Answer::Fine));
                let answer = answer.unwrap_or(Answer::Unknown);
                if lock(&probes).guests.get_mut(&instance).is_some_and(|probe| probe.finish(answer)) {
                    events.change.notify_one();
                }
            }
        });
        started.inspect_err(|error| tracing::error!(%error, "cannot start a thread to probe QEMU")).is_ok()
    }
}

/// Returns whether hung QEMUs hold every thread, so that no other guest is probed.
fn are_all_threads_stuck(probes: &BTreeMap<InstanceId, Probe>, now: Instant) -> bool {
    probes.values().filter(|probe| probe.is_in_flight && probe.is_silent(now)).count() >= PROBES_MAX
}

/// Several QEMUs that fall silent together wait for something that they share, and a restart would cure none.
fn hung_alone(probes: &BTreeMap<InstanceId, Probe>, now: Instant) -> Option<InstanceId> {
    let silent = Vec::from_iter(probes.iter().filter(|(_, probe)| probe.is_silent(now)));
    let [(instance, probe)] = silent[..] else { return None };
    let has_lasted = probe.silent_since.is_some_and(|since| now - since >= HANG_TIME);
    (has_lasted && probe.is_unexplained).then_some(*instance)
}

/// Begins the next probe. Without one, the calling thread is to end.
fn take_due(probes: &Mutex<Probes>) -> Option<(InstanceId, bool)> {
    let mut probes = lock(probes);
    let Some((instance, probe)) = probes.guests.iter_mut().find(|(_, probe)| probe.is_due()) else {
        probes.threads -= 1;
        return None;
    };
    probe.begin(Instant::now());
    Some((*instance, probe.reads_queues))
}

impl Probe {
    fn is_due(&self) -> bool {
        !self.is_in_flight && self.began.is_none_or(|began| began.elapsed() >= INTERVAL)
    }

    fn begin(&mut self, now: Instant) {
        self.began = Some(now);
        self.is_in_flight = true;
        if self.silent_since.is_none() {
            self.silent_since = Some(now);
            // libvirt may not even say whether it has a job, since it asks QEMU about one.
            self.is_unexplained = false;
        }
    }

    /// Takes libvirt's word on jobs, from right before QEMU is asked.
    fn note_job(&mut self, has_job: bool) {
        self.was_idle = !has_job && self.stalled_device.is_none();
        self.is_unexplained = self.was_idle;
    }

    /// Returns whether the answer changes what is reported.
    fn finish(&mut self, answer: Answer) -> bool {
        let before = self.stall(Instant::now());
        self.is_in_flight = false;
        if matches!(answer, Answer::Unknown) && before.is_some() {
            return false;
        }
        self.silent_since.take_if(|_| !matches!(answer, Answer::Blocked { .. }));
        self.is_unexplained = self.was_idle && matches!(answer, Answer::Blocked { by_query: true });
        let (paused_as, busy) = match answer {
            Answer::Paused(run_state) => (Some(run_state), BusyQueues::new()),
            Answer::Runs(busy) => (None, busy),
            Answer::Fine | Answer::Blocked { .. } | Answer::Unknown => (None, BusyQueues::new()),
        };
        self.paused_as = paused_as;
        self.stalled_device = self.queues.update(busy, Instant::now());
        before != self.stall(Instant::now())
    }

    /// Returns whether QEMU cannot go on with the guest, as after a KVM internal error.
    fn has_failed(&self) -> bool {
        self.paused_as.as_deref() == Some("internal-error")
    }

    fn is_silent(&self, now: Instant) -> bool {
        self.silent_since.is_some_and(|since| now - since >= SILENCE_MAX)
    }

    fn stall(&self, now: Instant) -> Option<String> {
        if self.is_silent(now) {
            return Some("its QEMU does not answer; check its storage, or stop it with --force and start it".into());
        }
        if let Some(device) = &self.stalled_device {
            return Some(format!(
                "its {device} has answered no request for over {} s; check its storage",
                STALL_TIME.as_secs()
            ));
        }
        let run_state = self.paused_as.as_ref()?;
        Some(format!(
            "QEMU has paused it (state '{run_state}'); look at its log in /var/log/libvirt/qemu, then resume it"
        ))
    }
}

/// Returns the guests that [`StallDetector::mark`] looks at. The others are paused on purpose, or by a known fault.
pub(super) fn steady(connect: &Connect, domains: &[Domain]) -> Result<BTreeMap<InstanceId, bool>, Failure> {
    // One call lists all that run. Only the few paused guests need a call each.
    let mut found = BTreeMap::new();
    for guest in connect.list_all_domains(sys::VIR_CONNECT_LIST_DOMAINS_RUNNING)? {
        found.insert(InstanceId(guest.uuid()?.into_bytes()), false);
    }
    for guest in connect.list_all_domains(sys::VIR_CONNECT_LIST_DOMAINS_PAUSED)? {
        if let Some(is_paused) = is_paused_unexplained(&guest) {
            found.insert(InstanceId(guest.uuid()?.into_bytes()), is_paused);
        }
    }
    let mut steady = BTreeMap::new();
    for domain in domains.iter().filter(|domain| domain.state == InstanceState::Running) {
        let Some(&is_paused) = found.get(&domain.instance) else { continue };
        // Nova shows a server that is paused.
        if domain.ha_enabled || (!is_paused && domain.definition.contains(NOVA_NAMESPACES)) {
            steady.insert(domain.instance, is_paused);
        }
    }
    Ok(steady)
}

/// Returns the servers of Nova that [`StallDetector::mark`] has found stalled. Their rows do not reach the log.
pub(super) fn stalled_servers(domains: &[Domain]) -> Added<BTreeSet<InstanceId>> {
    let stalled = domains.iter().filter(|domain| !domain.ha_enabled && !domain.details.stall.is_empty());
    Added(stalled.map(|domain| domain.instance).collect())
}

/// `None` if the guest is neither running nor paused for no known reason.
fn is_paused_unexplained(guest: &virt::domain::Domain) -> Option<bool> {
    let (state, reason) = guest.state().ok()?;
    let unexplained = [DomainPausedReason::Unknown, DomainPausedReason::APIError];
    if unexplained.into_iter().any(|paused| reason == DomainStateReason::Paused(paused.into()).into()) {
        return Some(true);
    }
    (state == DomainState::Running.into()).then_some(false)
}

/// Blocks for as long as QEMU does.
fn ask(connect: &Connect, instance: InstanceId, reads_queues: bool, note_job: impl Fn(bool)) -> Option<Answer> {
    let guest = state::find(connect, instance).ok()??;
    let command = |text: &str| guest.qemu_monitor_command(text, 0);
    let read_running = || -> Result<Answer, virt::error::Error> {
        let has_job = guest.job_info()?.r#type != sys::VIR_DOMAIN_JOB_NONE.cast_signed();
        let definition = guest.xml_desc(0)?;
        // A block copy or commit, as in Nova's live snapshot, shows only in the definition.
        note_job(has_job || definition.contains("<mirror "));
        // The statistics show whether QEMU answers at all, also for a guest without a virtio disk.
        guest.block_stats("")?;
        if reads_queues { queues::read(&definition, command).map(Answer::Runs) } else { Ok(Answer::Fine) }
    };
    let answer = if is_paused_unexplained(&guest)? && reads_queues {
        command(r#"{"execute":"query-status"}"#).map(|reply| run_state(&reply).map_or(Answer::Fine, Answer::Paused))
    } else {
        read_running()
    };
    Some(match answer {
        Ok(answer) => answer,
        Err(error) if error.code() == ErrorNumber::OperationTimeout.into() => {
            Answer::Blocked { by_query: is_held_by_query(error.message()) }
        }
        Err(_) => Answer::Fine,
    })
}

/// Reads libvirt's "cannot acquire state change lock (held by monitor=remoteDispatchDomainBlockStats)".
fn is_held_by_query(message: &str) -> bool {
    let holder = message.split_once("monitor=").and_then(|(_, rest)| rest.split([' ', ')']).next());
    holder.is_some_and(|call| !call.contains("Job") && ["Stats", "GetBlockInfo"].iter().any(|end| call.ends_with(end)))
}

/// Returns the run state in a reply to `query-status`, unless the guest runs.
fn run_state(reply: &str) -> Option<String> {
    let reply: serde_json::Value = serde_json::from_str(reply).ok()?;
    let status = reply["return"]["status"].as_str().filter(|status| *status != "running")?;
    Some(crate::hypervisor::describe::one_line(status))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(reply: &str) -> Probe {
        let mut probe = Probe::default();
        probe.begin(Instant::now());
        probe.finish(run_state(reply).map_or(Answer::Fine, Answer::Paused));
        probe
    }

    #[test]
    fn only_an_internal_error_is_a_reason_for_a_restart() {
        for (status, is_stalled, has_failed) in
            [("running", false, false), ("paused", true, false), ("internal-error", true, true)]
        {
            let probe = after(&format!(r#"{{"return":{{"status":"{status}","running":false}},"id":"libvirt-9"}}"#));
            assert_eq!((probe.stall(Instant::now()).is_some(), probe.has_failed()), (is_stalled, has_failed));
        }
    }

    #[test]
    fn no_further_guest_is_probed_once_hung_qemus_hold_every_thread() {
        let began = Instant::now();
        let mut probes = BTreeMap::new();
        for number in 1..=PROBES_MAX {
            assert!(!are_all_threads_stuck(&probes, began + SILENCE_MAX));
            let instance = format!("{number:08}-0000-4000-8000-000000000000").parse().unwrap();
            probes.entry(instance).or_insert_with(Probe::default).begin(began);
        }
        assert_eq!([INTERVAL, SILENCE_MAX].map(|later| are_all_threads_stuck(&probes, began + later)), [false, true]);
    }

    #[test]
    fn silence_counts_from_the_first_probe_without_an_answer_until_one_comes() {
        let mut probe = Probe::default();
        let first = Instant::now();
        probe.begin(first);
        probe.finish(Answer::Blocked { by_query: true });
        probe.begin(first + INTERVAL);
        assert_eq!([INTERVAL, SILENCE_MAX].map(|later| probe.stall(first + later).is_some()), [false, true]);
        probe.finish(Answer::Fine);
        assert_eq!(probe.stall(first + SILENCE_MAX), None);
    }

    #[test]
    fn a_qemu_is_hung_only_if_it_is_silent_alone_and_without_a_job() {
        let began = Instant::now();
        let silent = |has_job: Option<bool>| {
            let mut probe = Probe::default();
            probe.note_job(false);
            probe.begin(began);
            has_job.into_iter().for_each(|has_job| probe.note_job(has_job));
            probe
        };
        let hung = |probes: Vec<Probe>, after| {
            hung_alone(&(1..).map(|number| InstanceId([number; 16])).zip(probes).collect(), began + after).is_some()
        };
        assert!(hung(vec![silent(Some(false)), Probe::default()], HANG_TIME));
        assert!(!hung(vec![silent(Some(false))], SILENCE_MAX));
        assert!(!hung(vec![silent(Some(true))], HANG_TIME));
        assert!(!hung(vec![silent(None)], HANG_TIME), "libvirt has not said whether it has a job");
        assert!(!hung(vec![silent(Some(false)), silent(Some(false))], HANG_TIME));
        for (holder, is_hung) in [("ConnectGetAllDomainStats", true), ("DomainSnapshotCreateXML", false)] {
            let message = format!("cannot acquire state change lock (held by monitor=remoteDispatch{holder})");
            let mut probe = silent(None);
            probe.finish(Answer::Blocked { by_query: is_held_by_query(&message) });
            assert_eq!(hung(vec![probe], HANG_TIME), is_hung, "{holder}");
        }
    }

    #[test]
    fn a_probe_that_does_not_reach_libvirt_ends_no_stall() {
        let mut probe = after(r#"{"return":{"status":"internal-error"}}"#);
        probe.begin(Instant::now());
        probe.finish(Answer::Unknown);
        assert!(probe.has_failed());
    }
}
