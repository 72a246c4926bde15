//! Network probes: ping and health endpoint, to tell a dead host from a dead agent.
//!
//! A reply can only prevent a dead vote, so probes are frequent while heartbeats are late and rare otherwise.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use quorumfence_machine::{
    ControllerId, Host, HostId, HostObservation, Millis, Outcome, PartialFailure, State, Uncertainty, Verdict, View,
    Vote, Watched,
};

use super::{Sweep, Visit};
use crate::environment::Probes;

/// Concurrent probes of late hosts. The sweep has a separate limit of the same size, because the verdict on a late host
/// waits for its probe.
const IN_FLIGHT_MAX: usize = 64;

/// Further probes of hosts that have just fallen silent. Each takes its whole deadline, and a verdict waits for it. A
/// host gets such a place once for each silence, so hosts that stay silent cost no more for it.
const FIRST_PROBES_MAX: usize = 1024;

/// Probe interval for a host whose heartbeats arrive.
const SWEEP_INTERVAL: Millis = Millis(30_000);

/// Longest timeout of one probe.
const DEADLINE_MAX: Millis = Millis(1000);

/// Timeout for a process to respond. On a host that is only overloaded, that can take seconds.
const RESPONSE_DEADLINE: Millis = Millis(10_000);

/// Shortest interval between probes of one host.
const INTERVAL_MIN: Millis = Millis(200);
/// Longest interval while heartbeats are late, so that a few lost packets never decide a fence.
const INTERVAL_MAX: Millis = Millis(2000);

/// One probe of a host, by its kind and its place among those of that kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Channel {
    Ping(usize),
    Health(usize),
    /// Whether a process is behind a health endpoint. The kernel of a frozen host accepts connections too.
    Response(usize),
}

/// Why a host is probed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trigger {
    /// Its heartbeats are late.
    Late,
    /// It is late, and has not been probed since its last heartbeat.
    JustSilent,
    /// The periodic sweep reached it.
    Sweep,
    /// It is late and answers, so it may be frozen.
    MayBeFrozen,
}

/// Probe order of late hosts, by their last sign of life. An unresponsive host holds its slot until the deadline, so a
/// few dozen would otherwise starve a live one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// Some address has not been probed since. The host closest to a dead vote goes first.
    MayAnswer(Option<Millis>),
    /// Every address has. The most recently alive goes first: one packet may have been lost.
    Unresponsive(Reverse<Option<Millis>>),
}

/// A request to probe one address of a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProbeRequest {
    pub(crate) host: HostId,
    pub(crate) channel: Channel,
    pub(crate) address: String,
    pub(crate) asked: Millis,
    pub(crate) deadline: Duration,
}

/// The result of a probe.
#[derive(Debug)]
pub(crate) struct ProbeResult {
    pub(crate) request: ProbeRequest,
    pub(crate) outcome: Outcome<bool>,
}

/// Runs one probe.
pub(crate) async fn probe<P: Probes>(probes: P, request: ProbeRequest) -> ProbeResult {
    let outcome = match request.channel {
        Channel::Ping(_) => probes.ping(&request.address, request.deadline).await,
        Channel::Health(_) => probes.health(&request.address, request.deadline).await,
        Channel::Response(_) => probes.responds(&request.address, request.deadline).await,
    };
    ProbeResult { request, outcome }
}

impl ProbeResult {
    /// Notes an answer, or that the probe could not be sent. An answer counts from when the probe was sent.
    pub(crate) fn record(&self, view: &mut View) {
        let asked = Some(self.request.asked);
        if matches!(self.outcome, Outcome::Observed(false) | Outcome::Unknown(_)) {
            return;
        }
        let observation = view.hosts.entry(self.request.host.clone()).or_default();
        let last = match self.request.channel {
            // A process might have responded to a probe that could not be sent.
            Channel::Response(_) => &mut observation.responded,
            _ if matches!(self.outcome, Outcome::Refused(_)) => &mut observation.probe_failed,
            Channel::Ping(_) => &mut observation.ping,
            Channel::Health(_) => &mut observation.health,
        };
        *last = asked.max(*last);
    }
}

/// Decides when each host is probed. Pure.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    hosts: BTreeMap<HostId, Vec<LastProbe>>,
    /// How many probes are in flight for each reason.
    in_flight: BTreeMap<Trigger, usize>,
    sweep: Sweep,
}

/// The last probe of one channel.
#[derive(Debug)]
struct LastProbe {
    channel: Channel,
    asked: Millis,
    in_flight: Option<Trigger>,
    /// Start time of the last finished probe.
    ended: Option<Millis>,
}

impl Scheduler {
    /// Returns the due probes, and marks them in flight.
    pub(crate) fn due(&mut self, state: &State, watched: &Watched<'_>, now: Millis) -> Vec<ProbeRequest> {
        let mut late = watched.to_probe();
        late.retain(|(host, _)| addresses(host).next().is_some());
        if self.room(Trigger::Late) > 0 {
            late.sort_by_cached_key(|(host, observation)| self.urgency(host, observation));
        }
        let mut requests = Vec::new();
        for trigger in [Trigger::Late, Trigger::JustSilent, Trigger::MayBeFrozen] {
            let room = requests.len() + self.room(trigger);
            for (host, observation) in &late {
                if requests.len() >= room {
                    break;
                }
                let is_wanted = match trigger {
                    Trigger::Late | Trigger::Sweep => true,
                    Trigger::JustSilent => self.is_just_silent(host, observation),
                    Trigger::MayBeFrozen => may_be_frozen(state, host, observation),
                };
                if is_wanted {
                    requests.extend(self.request(state, host, trigger, now));
                }
            }
        }
        let room = requests.len() + self.room(Trigger::Sweep);
        let mut sweep = std::mem::take(&mut self.sweep);
        sweep.run(state, now, |host| {
            if requests.len() >= room {
                return Visit::NoRoom;
            }
            requests.extend(self.request(state, host, Trigger::Sweep, now));
            match self.longest_unasked_since(host) {
                Some(asked) => Visit::AgainAt(asked + SWEEP_INTERVAL),
                None => Visit::Done,
            }
        });
        self.sweep = sweep;
        requests
    }

    /// Returns the oldest of the last probes of a host's addresses; `None` if one was never probed, or there is none.
    fn longest_unasked_since(&self, host: &Host) -> Option<Millis> {
        self.last_probes(host).map(|last| Some(last?.asked)).min().flatten()
    }

    /// Returns the last probe of each of a host's addresses.
    fn last_probes(&self, host: &Host) -> impl Iterator<Item = Option<&LastProbe>> {
        let known = self.hosts.get(&host.id).map_or(&[][..], Vec::as_slice);
        addresses(host).map(move |(channel, _)| known.iter().find(|last| last.channel == channel))
    }

    fn is_just_silent(&self, host: &Host, observation: &HostObservation) -> bool {
        observation.heartbeat.is_some_and(|beat| self.longest_unasked_since(host) <= Some(beat.at))
    }

    /// Returns whether a host has an address without a failed probe since its last sign of life. If so, only its agent
    /// is known to be gone (rule 25 in deploy/docs/safety.md).
    pub(crate) fn may_answer(&self, host: &Host, observation: &HostObservation) -> bool {
        self.last_probes(host).any(|last| last.and_then(|last| last.ended) <= last_alive(observation))
    }

    /// Returns whether a vote would withdraw `AgentSilent` only because the host's next probe is late.
    ///
    /// When thousands of agents are silent, an answer expires before its host is asked again. The votes on each of them
    /// would otherwise change twice in every round of probes.
    pub(crate) fn has_yet_to_ask_again(&self, state: &State, view: &View, me: ControllerId, vote: &Vote) -> bool {
        let says_no_answer = matches!(
            vote.verdict,
            Verdict::Unreachable
                | Verdict::CannotTell(Uncertainty::NeverSeen | Uncertainty::Waiting | Uncertainty::CutOff)
        );
        if !says_no_answer || vote.evidence.announcement.is_some() {
            return false;
        }
        let Some(host) = state.host(&vote.host) else { return false };
        let Some(observation) = view.hosts.get(&vote.host) else { return false };
        host.votes.get(&me).is_some_and(|cast| cast.verdict == Verdict::CannotTell(Uncertainty::AgentSilent))
            && observation.ping.max(observation.health).is_some()
            && self.may_answer(host, observation)
    }

    fn room(&self, trigger: Trigger) -> usize {
        let places = if trigger == Trigger::JustSilent { FIRST_PROBES_MAX } else { IN_FLIGHT_MAX };
        places.saturating_sub(self.in_flight.get(&trigger).copied().unwrap_or_default())
    }

    fn urgency(&self, host: &Host, observation: &HostObservation) -> Urgency {
        let last_alive = last_alive(observation);
        if self.longest_unasked_since(host) > last_alive {
            Urgency::Unresponsive(Reverse(last_alive))
        } else {
            Urgency::MayAnswer(last_alive)
        }
    }

    /// Returns one host's due probes, and marks them in flight.
    fn request(&mut self, state: &State, host: &Host, trigger: Trigger, now: Millis) -> Vec<ProbeRequest> {
        let Some(enrolment) = &host.enrolment else { return Vec::new() };
        let check = state
            .segment(&enrolment.segment)
            .map_or(DEADLINE_MAX, |row| row.check_interval)
            .clamp(INTERVAL_MIN, INTERVAL_MAX);
        let interval = match trigger {
            Trigger::Late | Trigger::JustSilent | Trigger::MayBeFrozen => check,
            Trigger::Sweep => SWEEP_INTERVAL,
        };
        let mut requests = Vec::new();
        for (channel, address) in addresses(host) {
            let (channel, deadline) = match (trigger, channel) {
                (Trigger::Late | Trigger::JustSilent | Trigger::Sweep, _) => (channel, check.min(DEADLINE_MAX)),
                (Trigger::MayBeFrozen, Channel::Health(place)) => (Channel::Response(place), RESPONSE_DEADLINE),
                (Trigger::MayBeFrozen, Channel::Ping(_) | Channel::Response(_)) => continue,
            };
            let known = self.hosts.entry(host.id.clone()).or_default();
            match known.iter_mut().find(|last| last.channel == channel) {
                Some(last) if last.in_flight.is_some() || now - last.asked < interval => continue,
                Some(last) => (last.asked, last.in_flight) = (now, Some(trigger)),
                None => known.push(LastProbe { channel, asked: now, in_flight: Some(trigger), ended: None }),
            }
            *self.in_flight.entry(trigger).or_default() += 1;
            let (host, address) = (host.id.clone(), address.clone());
            requests.push(ProbeRequest { host, channel, address, asked: now, deadline: deadline.into() });
        }
        requests
    }

    /// Records the end of a probe.
    pub(crate) fn ended(&mut self, request: &ProbeRequest) {
        let mut known = self.hosts.get_mut(&request.host).into_iter().flatten();
        let Some(last) = known.find(|last| last.channel == request.channel) else { return };
        last.ended = Some(request.asked);
        if let Some(count) = last.in_flight.take().and_then(|trigger| self.in_flight.get_mut(&trigger)) {
            *count -= 1;
        }
    }
}

fn addresses(host: &Host) -> impl Iterator<Item = (Channel, &String)> {
    host.enrolment.iter().flat_map(|row| {
        let pings = (0..).map(Channel::Ping).zip(row.pings());
        pings.chain((0..).map(Channel::Health).zip(row.health_checks()))
    })
}

/// Returns whether a late host has answered a probe since its last heartbeat, and its segment recovers frozen hosts.
fn may_be_frozen(state: &State, host: &Host, observation: &HostObservation) -> bool {
    let segment = || state.segment(host.segment()?);
    observation.ping.max(observation.health) > observation.heartbeat.map(|beat| beat.at)
        && segment().is_some_and(|segment| segment.policy.reactions.covers(PartialFailure::Frozen))
}

/// Returns a host's last sign of life.
fn last_alive(observation: &HostObservation) -> Option<Millis> {
    observation.heartbeat.map(|beat| beat.at).max(observation.ping).max(observation.health)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorumfence_machine::{Actor, Change, Doubt, Enrolment, Refusal};

    use super::*;
    use crate::sample::{Log, ME, boot, enrolment, host};

    fn due(scheduler: &mut Scheduler, state: &State, view: &View, now: Millis) -> Vec<ProbeRequest> {
        scheduler.due(state, &Watched::all(state, view, now), now)
    }

    /// Two hundred hosts with a ping address; all but the last have a heartbeat at `now`.
    fn site(now: Millis) -> (Log, View) {
        let (mut log, mut view) = (Log::of_many(200), View::default());
        for name in log.state.hosts().map(|row| row.id.clone()).collect::<Vec<_>>() {
            let enrolment = Enrolment { ping: Some("192.0.2.1".into()), ..enrolment(name.as_str(), "secret") };
            view.heard(&name, boot(1), if name == host("h0199") { Millis::ZERO } else { now }, Millis::ZERO);
            log.apply(Actor::Controller(ME), Change::HostEnrol { host: name, enrolment }).unwrap();
        }
        (log, view)
    }

    #[test]
    fn a_host_that_is_late_does_not_wait_for_the_slow_schedule() {
        let (log, view) = site(Millis(2000));
        let mut scheduler = Scheduler::default();
        assert_eq!(
            due(&mut scheduler, &log.state, &view, Millis::ZERO).len(),
            IN_FLIGHT_MAX,
            "none is late yet, and none answers"
        );
        let asked: Vec<HostId> =
            due(&mut scheduler, &log.state, &view, Millis(2000)).into_iter().map(|request| request.host).collect();
        assert_eq!(asked, [host("h0199")]);
    }

    /// All hosts fall silent, and a probe that is not answered takes its whole deadline. Returns the longest time for
    /// which one that `answers` was without a sign of life, from the fifth second on: the first round of so many takes
    /// longer than silence may.
    fn longest_gap(answers: impl Fn(&HostId) -> bool) -> Millis {
        let (log, mut view) = site(Millis::ZERO);
        let (mut scheduler, mut in_flight, mut longest) =
            (Scheduler::default(), Vec::<ProbeRequest>::new(), Millis::ZERO);
        for now in (1500..60_000).step_by(250).map(Millis) {
            for request in
                in_flight.extract_if(.., |request| answers(&request.host) || now - request.asked >= DEADLINE_MAX)
            {
                scheduler.ended(&request);
                ProbeResult { outcome: Outcome::Observed(answers(&request.host)), request }.record(&mut view);
            }
            in_flight.extend(due(&mut scheduler, &log.state, &view, now));
            let living = view.hosts.iter().filter(|(host, _)| answers(host) && now >= Millis(5000));
            longest =
                living.map(|(_, observation)| now - observation.ping.unwrap_or_default()).fold(longest, Millis::max);
        }
        longest
    }

    #[test]
    fn once_all_were_asked_a_host_that_answers_is_probed_again_before_its_failure_timeout() {
        for name in ["h0000", "h0100", "h0199"] {
            assert!(longest_gap(|id| *id == host(name)) < Millis(3000), "{name}");
        }
        assert!(longest_gap(|_| true) < Millis(3000));
    }

    #[test]
    fn a_host_may_answer_until_a_probe_that_began_after_its_last_heartbeat_has_ended() {
        let (log, view) = site(Millis::ZERO);
        let mut scheduler = Scheduler::default();
        let open = |scheduler: &Scheduler| {
            view.of_hosts(&log.state).filter(|(host, observation)| scheduler.may_answer(host, observation)).count()
        };
        due(&mut scheduler, &log.state, &view, Millis::ZERO).iter().for_each(|request| scheduler.ended(request));
        assert_eq!(open(&scheduler), 200, "those were asked while they spoke");
        let requests = due(&mut scheduler, &log.state, &view, Millis(2000));
        assert_eq!(open(&scheduler), 200, "an answer may be on its way");
        requests.iter().for_each(|request| scheduler.ended(request));
        assert_eq!(open(&scheduler), 200 - requests.len());
        for now in [3000, 4000] {
            due(&mut scheduler, &log.state, &view, Millis(now)).iter().for_each(|request| scheduler.ended(request));
        }
        assert_eq!(open(&scheduler), 0);
    }

    #[test]
    fn hosts_that_fall_silent_together_are_all_probed_at_once_but_only_the_first_time() {
        let (log, view) = site(Millis::ZERO);
        let mut scheduler = Scheduler::default();
        let first = due(&mut scheduler, &log.state, &view, Millis(2000));
        assert_eq!(first.len(), 200);
        first.iter().for_each(|request| scheduler.ended(request));
        assert_eq!(due(&mut scheduler, &log.state, &view, Millis(5000)).len(), IN_FLIGHT_MAX);
    }

    #[test]
    fn an_answer_that_has_only_expired_changes_no_vote() {
        let (mut log, mut view) = site(Millis::ZERO);
        let name = host("h0000");
        let vote = |why| Vote { host: name.clone(), verdict: Verdict::CannotTell(why), evidence: Default::default() };
        log.vote(vec![vote(Uncertainty::AgentSilent)]);
        let mut scheduler = Scheduler::default();
        let mut is_kept_after = |now, outcome: Outcome<bool>| {
            for request in due(&mut scheduler, &log.state, &view, now) {
                scheduler.ended(&request);
                ProbeResult { request, outcome: outcome.clone() }.record(&mut view);
            }
            scheduler.has_yet_to_ask_again(&log.state, &view, ME, &vote(Uncertainty::Waiting))
        };
        assert!(is_kept_after(Millis(2000), Outcome::Observed(true)));
        let kept =
            [3, 4, 5, 6, 7, 8].map(|second| is_kept_after(Millis(second * 1000), Outcome::Unknown(Doubt::Timeout)));
        assert_eq!(kept.last(), Some(&false));
    }

    #[test]
    fn a_process_may_respond_to_a_probe_that_could_not_be_sent() {
        let responded = |outcome| {
            let mut view = View::default();
            let request = ProbeRequest {
                host: host("a"),
                channel: Channel::Response(0),
                address: String::new(),
                asked: Millis(7),
                deadline: RESPONSE_DEADLINE.into(),
            };
            ProbeResult { request, outcome }.record(&mut view);
            view.hosts.get(&host("a"))?.responded
        };
        assert_eq!(responded(Outcome::Observed(true)), Some(Millis(7)));
        assert_eq!(responded(Outcome::Refused(Refusal::Unsupported)), Some(Millis(7)));
        assert_eq!(responded(Outcome::Unknown(Doubt::Timeout)), None);
    }

    #[test]
    fn a_host_without_an_address_is_not_waited_for() {
        let log = Log::of(&["a"]);
        let host = log.state.host(&host("a")).expect("it is enrolled");
        assert!(!Scheduler::default().may_answer(host, &HostObservation::default()));
    }

    #[test]
    fn the_slow_schedule_comes_to_every_host_however_long_a_round_takes() {
        let (log, view) = site(Millis(1_000_000));
        let (mut scheduler, mut asked) = (Scheduler::default(), BTreeSet::new());
        for round in 0..4 {
            for request in due(&mut scheduler, &log.state, &view, SWEEP_INTERVAL.times(round)) {
                scheduler.ended(&request);
                asked.insert(request.host);
            }
        }
        assert_eq!(asked.len(), 200);
    }
}
