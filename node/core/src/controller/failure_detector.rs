//! Failure detector: turns heartbeats and probes into votes. Runs on every controller, and also logs events.
//!
//! ```text
//! local.view ──▶ judge ──▶ PendingVotes ──▶ Change::Votes        suspects ──▶ probes::bmc ──▶ local.view
//! ```
//!
//! Level-triggered: each tick derives the due votes and probes from the replicated and the local state. A vote whose
//! proposal failed or has an unknown outcome is proposed again.

mod overload_guard;
mod pending_votes;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorumfence_machine::{
    Actor, Change, ControllerId, HostId, HostObservation, LogIndex, Millis, PartialFailure, Power, RECONNECT_TIME,
    Settings, State, UnlistedHosts, Verdict, Version, Vote,
};
use quorumfence_raft::{Clock, Failpoint, Leadership, Members, ProposeError, Runtime};
use tokio::sync::watch::Receiver;

use self::overload_guard::OverloadGuard;
use self::pending_votes::PendingVotes;
use super::identity;
use super::probes::trust::TrustMonitor;
use super::probes::{bmc, network};
use crate::controller::{LocalState, NewTimelineEvent, Shared, TimelineKind};
use crate::environment::Environment;
use crate::message::Controllers;

/// Timeout for a proposal of votes. Votes that still differ are proposed again.
const CAST_DEADLINE: Duration = Duration::from_millis(1000);

/// Proposals of votes in flight at once: the first may hang on a leader that is gone.
const CASTS_MAX: usize = 4;

/// After this many missed ticks the machine counts as paused. Silence during a pause is no evidence: heartbeats may
/// still be waiting to be read.
///
/// In ticks, because the failure timeout may be shorter than any fixed time: three checks of 250 ms in `fast`.
const TICKS_MISSED_MAX: u64 = 4;

/// Shortest time between two judgements, however much evidence arrives.
const JUDGE_PAUSE: Millis = Millis(10);

/// After a slow judgement, new evidence waits this multiple of its duration, since judging blocks heartbeats.
/// Only the hosts on the watchlist are judged, so that happens while many are silent.
const BACKOFF_FACTOR: u64 = 3;

/// Bounds of the interval between judgements.
const TICK_MIN: Millis = Millis(20);
const TICK_MAX: Millis = Millis(250);

/// Poll interval for the membership.
const MEMBERS_INTERVAL: Millis = Millis(1000);

/// Runs the failure detector until the controller stops.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>) {
    let mut events = shared.replica.events();
    let mut leadership = shared.replica.leadership();
    let mut detector = FailureDetector::new(shared, &leadership);
    let stop = detector.shared.stop.clone();
    loop {
        let wait = detector.wait();
        tokio::select! {
            biased;
            () = stop.stopped() => return,
            () = E::Runtime::sleep(wait) => {}
            Some(cast) = detector.casts.next(), if !detector.casts.is_empty() => detector.cast(cast),
            Some(result) = detector.bmc_probes.next(), if !detector.bmc_probes.is_empty() => detector.on_bmc_result(result),
            Some(result) = detector.network_probes.next(), if !detector.network_probes.is_empty() => detector.on_network_result(&result),
            Some(result) = detector.old_address_probes.next(), if !detector.old_address_probes.is_empty() => {
                detector.shared.local().identities.probed(&result, detector.shared.clock.now());
            }
            Some(()) = detector.findings.next(), if !detector.findings.is_empty() => {}
            Some(()) = detector.candidacy.next(), if !detector.candidacy.is_empty() => {}
            changed = events.changed() => match changed {
                Ok(()) => detector.shared.follow_events(),
                Err(_) => return,
            },
            changed = leadership.changed() => match changed {
                Ok(()) => detector.follow_leader(&leadership),
                Err(_) => return,
            },
            () = detector.shared.evidence_changed.notified() => detector.evidence_changed(),
        }
        let now = detector.shared.clock.now();
        if now >= detector.next_judgement {
            detector.tick(now);
        }
    }
}

type VoteResult = (Vec<Vote>, Option<Result<LogIndex, ProposeError>>);

struct FailureDetector<E: Environment> {
    shared: Arc<Shared<E>>,
    me: ControllerId,
    pending_votes: PendingVotes,
    overload_guard: OverloadGuard,
    casts: FuturesUnordered<BoxFuture<'static, VoteResult>>,
    bmc: bmc::Scheduler,
    bmc_probes: FuturesUnordered<BoxFuture<'static, bmc::ProbeResult>>,
    trust: TrustMonitor,
    /// Proposals about the trust of devices.
    findings: FuturesUnordered<BoxFuture<'static, ()>>,
    /// At most one request to stand for election.
    candidacy: FuturesUnordered<BoxFuture<'static, ()>>,
    network: network::Scheduler,
    network_probes: FuturesUnordered<BoxFuture<'static, network::ProbeResult>>,
    /// Probes of the addresses that hosts had before a new boot.
    old_address_probes: FuturesUnordered<BoxFuture<'static, (HostId, identity::Probed)>>,
    suspected: Vec<HostId>,
    /// The applied index at the last search for missing inventories.
    unlisted_at: Option<LogIndex>,
    /// The cluster version under which the reports were last compared with the state.
    compared_under: Version,
    unlisted: UnlistedHosts,
    leader: Option<ControllerId>,
    leaderless_since: Option<Millis>,
    last_judgement: Millis,
    /// Earliest time at which new evidence triggers a judgement.
    earliest_judgement: Millis,
    next_judgement: Millis,
    /// The interval between judgements, from the settings at the last one.
    tick: Millis,
    next_members: Millis,
}

/// The result of one tick, computed under the locks.
struct Judgement {
    votes: Vec<Vote>,
    bmc: Vec<bmc::ProbeRequest>,
    network: Vec<network::ProbeRequest>,
    suspects: Vec<HostId>,
    findings: Vec<Change>,
    /// A host reads Off, and the log lacks this controller's vote on that.
    has_uncast_off: bool,
    settings: Settings,
}

impl<E: Environment> FailureDetector<E> {
    fn new(shared: Arc<Shared<E>>, leadership: &Receiver<Leadership>) -> Self {
        let now = shared.clock.now();
        let leader = leadership.borrow().leader.as_ref().map(|leader| leader.id);
        Self {
            me: shared.replica.id(),
            pending_votes: PendingVotes::default(),
            overload_guard: OverloadGuard::default(),
            casts: FuturesUnordered::new(),
            bmc: bmc::Scheduler::default(),
            bmc_probes: FuturesUnordered::new(),
            trust: TrustMonitor::default(),
            findings: FuturesUnordered::new(),
            candidacy: FuturesUnordered::new(),
            network: network::Scheduler::default(),
            network_probes: FuturesUnordered::new(),
            old_address_probes: FuturesUnordered::new(),
            suspected: Vec::new(),
            unlisted_at: None,
            compared_under: Version::FIRST,
            unlisted: UnlistedHosts::default(),
            leader,
            leaderless_since: leader.is_none().then_some(now),
            last_judgement: now,
            earliest_judgement: now,
            next_judgement: now,
            tick: TICK_MAX,
            next_members: now,
            shared,
        }
    }

    fn wait(&self) -> Duration {
        (self.next_judgement - self.shared.clock.now()).max(Millis(1)).into()
    }

    fn evidence_changed(&mut self) {
        self.next_judgement = self.next_judgement.min(self.earliest_judgement);
    }

    fn tick(&mut self, now: Millis) {
        if now - self.last_judgement > self.tick.times(TICKS_MISSED_MAX) {
            tracing::warn!(paused = %(now - self.last_judgement), "this controller was paused; that time does not count as any host's silence");
            let mut local = self.shared.local();
            local.listening_since = now;
            local.resume_watch(self.last_judgement, now);
        }
        self.follow_members(now);
        self.check_inventories();
        let judged = self.judge(now);
        self.last_judgement = now;
        let took = self.shared.clock.now() - now;
        self.earliest_judgement = now + JUDGE_PAUSE.max(took.times(1 + BACKOFF_FACTOR));
        self.tick = tick(&judged.settings);
        self.next_judgement = now + self.tick;
        self.note_suspects(judged.suspects, now);
        self.propose(judged.votes);
        self.propose_findings(judged.findings);
        if judged.has_uncast_off {
            self.replace_silent_leader();
        }
        for request in judged.bmc {
            if request.trigger == bmc::Trigger::Suspect {
                self.shared.note(&request.host, None, TimelineKind::BmcAsked);
            }
            let (devices, settings, version) =
                (self.shared.devices.clone(), judged.settings.clone(), self.shared.replica.version());
            let probe = async move {
                E::pass(Failpoint::EvidenceBeforeLook).await;
                let result = bmc::probe(devices, request, settings, version).await;
                E::pass(Failpoint::EvidenceAfterLook).await;
                result
            };
            self.bmc_probes.push(probe.boxed());
        }
        for request in judged.network {
            self.network_probes.push(network::probe(self.shared.probes.clone(), request).boxed());
        }
        let old_addresses = {
            let local = &mut *self.shared.local();
            local.identities.settle(&local.view);
            local.identities.due_probes(now)
        };
        for (host, address) in old_addresses {
            self.old_address_probes.push(identity::probe(self.shared.probes.clone(), host, address).boxed());
        }
    }

    /// Requests missing inventories, and sets aside reports that the state already holds. Every controller does this,
    /// because an agent may be cut off from the leader.
    fn check_inventories(&mut self) {
        let shared = &self.shared;
        let applied = *shared.replica.applied().borrow();
        let has_changed = self.unlisted_at.replace(applied) != Some(applied);
        shared.replica.read(|state| {
            let unlisted = if has_changed { Some(self.unlisted.update(state)) } else { None };
            let mut local = shared.local();
            if let Some(unlisted) = unlisted {
                local.request_inventories(unlisted);
            }
            // After an upgrade from an older version than this, the agents report again by themselves.
            let before = std::mem::replace(&mut self.compared_under, state.version());
            if before >= Version::IDENTIFIES_STORAGE && before != state.version() {
                local.requeue_reports();
            }
            local.reconcile_reports(state);
        });
    }

    fn judge(&mut self, now: Millis) -> Judgement {
        let shared = Arc::clone(&self.shared);
        shared.replica.read(|state| {
            let local: &mut LocalState = &mut shared.local();
            let watched = local.watchlist.update(state, &local.view, self.me, now);
            let mut verdicts = watched.changed_votes(self.me);
            let suspects = watched.suspects();
            let network = self.network.due(state, &watched, now);
            local.witnesses = watched.storage_witnesses();
            let outage = watched.outage();
            let is_unprobed = |id: &HostId, observation: &HostObservation| {
                state.host(id).is_some_and(|host| self.network.may_answer(host, observation))
            };
            // Off is no evidence while the host may answer a probe (rule 12 in deploy/docs/safety.md).
            verdicts.retain(|vote| {
                vote.verdict != Verdict::PoweredOff
                    || local.view.hosts.get(&vote.host).is_none_or(|seen| !is_unprobed(&vote.host, seen))
            });
            verdicts.retain(|vote| !self.network.has_yet_to_ask_again(state, &local.view, self.me, vote));
            local.watchlist.rest(&watched, self.me, &verdicts);
            local.view.outage = outage.or(local.view.outage);
            // A later reconnect storm does not withdraw a cast vote, or the controllers might never agree at once.
            let cast = |vote: &Vote| Some(state.host(&vote.host)?.votes.get(&self.me)?.verdict);
            let uncast = verdicts.iter_mut().filter(|vote| cast(vote) != Some(vote.verdict));
            // The kernel of a frozen host answers every probe, and its verdict has allowed for that.
            let awaits_probe = |id: &HostId, observation: &HostObservation| {
                let is_frozen = state.host(id).and_then(|host| host.to_be_fenced_for(PartialFailure::Frozen)).is_some();
                !is_frozen && is_unprobed(id, observation)
            };
            self.overload_guard.withhold(uncast, local, awaits_probe, now);
            local.judged = now;
            std::mem::take(&mut local.rechecks).iter().for_each(|host| self.bmc.recheck(host));
            let view = &local.view;
            let has_uncast_off = verdicts.iter().any(|vote| vote.verdict == Verdict::PoweredOff);
            let may_vote = self.casts.len() < CASTS_MAX;
            let votes = if may_vote { self.pending_votes.changed(state, self.me, verdicts, now) } else { Vec::new() };
            let named = suspects
                .iter()
                .filter_map(|id| Some((state.host(id)?, view.hosts.get(id).and_then(|observation| observation.power))));
            let rank = rank(state, self.me);
            let mut bmc = self.bmc.suspects(&named.collect::<Vec<_>>(), rank, now);
            bmc.extend(self.bmc.sweep(state, rank, now));
            for request in &mut bmc {
                request.heard = view.hosts.get(&request.host).and_then(|seen| Some(seen.heartbeat?.boot));
                let options = state.host(&request.host).and_then(|host| state.fencing_options(host));
                request.reads_timer = options.is_some_and(|options| options.bmc_heartbeat);
                request.paces = local.paces.get(&request.host).cloned().unwrap_or_default();
            }
            let findings = self.trust.contradicted(state, view, now);
            Judgement { votes, bmc, network, suspects, findings, has_uncast_off, settings: state.settings() }
        })
    }

    fn note_suspects(&mut self, suspects: Vec<HostId>, now: Millis) {
        for host in suspects.iter().filter(|host| self.suspected.binary_search(host).is_err()) {
            let heard = self.shared.local().view.hosts.get(host).and_then(|observation| observation.heartbeat);
            let Some(at) = heard.map(|beat| beat.at) else { continue };
            let wall = quorumfence_machine::WallMillis(self.shared.clock.wall().0.saturating_sub((now - at).0));
            self.shared.timeline.note(NewTimelineEvent {
                at,
                wall,
                host: host.clone(),
                token: None,
                kind: TimelineKind::LastHeartbeat,
            });
            tracing::info!(%host, silent_for = %(now - at), "heartbeats are late");
        }
        self.suspected = suspects;
    }

    fn propose(&mut self, votes: Vec<Vote>) {
        if votes.is_empty() {
            return;
        }
        for vote in &votes {
            self.shared.note(&vote.host, None, TimelineKind::Voted(vote.verdict));
        }
        let (replica, me) = (self.shared.replica.clone(), self.me);
        let cast = async move {
            E::pass(Failpoint::VotesBeforeCast).await;
            let change = Change::Votes { controller: me, votes: votes.clone() };
            let proposed = replica.propose(Actor::Controller(me), None, change);
            let ended = E::Runtime::timeout(CAST_DEADLINE, proposed).await.ok();
            E::pass(Failpoint::VotesAfterCast).await;
            (votes, ended.map(|proposed| proposed.map(|(at, _)| at)))
        };
        self.casts.push(cast.boxed());
    }

    /// The host that reads Off may be the leader's. If that is silent too, waiting for the election timeout would only
    /// delay the recovery. A leader that is heard keeps its lease, and then this has no effect.
    fn replace_silent_leader(&mut self) {
        // Without a known leader an election is under way, which a new one would only disturb.
        let follows = self.leaderless_since.is_none() && self.leader != Some(self.me);
        if follows && self.candidacy.is_empty() {
            let replica = self.shared.replica.clone();
            self.candidacy.push(async move { replica.stand_for_election().await }.boxed());
        }
    }

    /// A finding that does not reach the log is made again: by the next sweep, or by the trust monitor.
    fn propose_findings(&mut self, findings: Vec<Change>) {
        for change in findings {
            let (replica, by) = (self.shared.replica.clone(), Actor::Controller(self.me));
            let proposal = async move {
                if !matches!(E::Runtime::timeout(CAST_DEADLINE, replica.propose(by, None, change)).await, Ok(Ok(_))) {
                    tracing::debug!("a finding about a fencing device was not committed");
                }
            };
            self.findings.push(proposal.boxed());
        }
    }

    fn cast(&mut self, (votes, ended): VoteResult) {
        match ended {
            Some(Ok(at)) => self.pending_votes.committed(&votes, at),
            Some(Err(error)) => {
                tracing::debug!(%error, votes = votes.len(), "votes were not cast");
                self.pending_votes.failed(&votes);
            }
            None => self.pending_votes.failed(&votes),
        }
    }

    fn on_bmc_result(&mut self, mut result: bmc::ProbeResult) {
        result.keep_inspection(self.shared.local().readiness.get(&result.request.host));
        let result = &result;
        let (now, wall) = (self.shared.clock.now(), self.shared.clock.wall());
        let host = &result.request.host;
        self.bmc.ended(result, now);
        let findings = self.shared.replica.read(|state| self.trust.read(result, state, &self.shared.local().view, now));
        self.propose_findings(findings);
        let settings = self.shared.replica.read(State::settings);
        {
            let mut local = self.shared.local();
            result.record_timer(&mut local, &settings, now);
            local.paces.insert(host.clone(), result.paces());
            if let Some(reading) = result.reading() {
                local.note_bmc_answer(host, reading.at);
                local.view.read_power(host, reading);
            }
            result.level_results().for_each(|level| local.level_checks.record(host, level, now));
            let was_unfenceable = local.readiness.get(host).is_some_and(|last| last.unfenceable_since.is_some());
            if result.is_complete() || (was_unfenceable && result.is_fenceable()) {
                let readiness = result.readiness(wall, local.readiness.get(host));
                local.readiness.insert(host.clone(), readiness);
            }
        }
        match result.request.trigger {
            bmc::Trigger::Suspect => {
                if let Some(power) = result.power() {
                    self.shared.note(host, None, TimelineKind::BmcRead(power));
                }
                self.evidence_changed();
            }
            bmc::Trigger::Sweep if !result.is_fenceable() => {
                tracing::warn!(%host, outcome = ?result.power(), "no fencing level of this host answers; it could not be fenced");
            }
            bmc::Trigger::Sweep => {}
        }
    }

    fn on_network_result(&mut self, result: &network::ProbeResult) {
        self.network.ended(&result.request);
        let mut local = self.shared.local();
        result.record(&mut local.view);
        // A vote may have waited for this probe.
        local.watchlist.wake(&result.request.host);
        if matches!(result.request.channel, network::Channel::Response(_)) {
            // The address has its own result, from the health probe.
            return;
        }
        let results = local.probes.entry(result.request.host.clone()).or_default();
        results.retain(|(address, _)| *address != result.request.address);
        results.push((result.request.address.clone(), result.outcome.clone()));
        // A reading of Off may have been waiting for this probe to fail.
        let power = local.view.hosts.get(&result.request.host).and_then(|seen| seen.power);
        drop(local);
        if power.is_some_and(|reading| reading.power == Power::Off) {
            self.evidence_changed();
        }
    }

    /// Silence during an election is not a host's silence (rule 19 in deploy/docs/safety.md).
    fn follow_leader(&mut self, leadership: &Receiver<Leadership>) {
        let leader = leadership.borrow().leader.as_ref().map(|leader| leader.id);
        let now = self.shared.clock.now();
        if leader.is_none() {
            self.leaderless_since.get_or_insert(now);
            return;
        }
        let leaderless_since = self.leaderless_since.take().unwrap_or(now);
        if leader == self.leader {
            return;
        }
        self.shared.local().local_counters.leader_changes += u64::from(self.leader.is_some());
        self.leader = leader;
        self.pending_votes.forget_unanswered();
        self.evidence_changed();
        // Whatever ended the last leader's term began before this controller noticed it.
        self.shared.local().resume_watch(leaderless_since - RECONNECT_TIME, now);
    }

    fn follow_members(&mut self, now: Millis) {
        if now < self.next_members {
            return;
        }
        self.next_members = now + MEMBERS_INTERVAL;
        let Members { at, peers } = self.shared.replica.applied_members();
        let mut local = self.shared.local();
        let controllers = Controllers { at, peers };
        if *local.peers != controllers {
            local.peers = Arc::new(controllers);
        }
    }
}

/// Often enough that a late heartbeat is noticed in a quarter of an interval.
fn tick(settings: &Settings) -> Millis {
    Millis(settings.heartbeat_interval.0 / 4).clamp(TICK_MIN, TICK_MAX)
}

/// Returns this controller's rank: the number of voters with a lower id.
pub(crate) fn rank(state: &State, me: ControllerId) -> u64 {
    let ahead = state.cluster().map_or(0, |cluster| cluster.voters.range(..me).count());
    u64::try_from(ahead).unwrap_or(u64::MAX)
}
