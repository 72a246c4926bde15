//! One name, one machine: decides whose heartbeats count for a host, and remembers whom this controller refuses.
//!
//! A copy of a host's system disk has its certificate, and a boot id of its own. Taken for a reboot, it would get the
//! living host's guests started twice. So a boot that is neither the log's nor the one heard last is a *claim*:
//!
//! | a claim does not count while | the agent is refused as |
//! | --- | --- |
//! | its system UUID is not the host's | another machine |
//! | the boot before still sends heartbeats, or writes storage heartbeats | a second machine |
//! | it has ever been heard side by side with the boot before | a second machine |
//! | it has another address, and the old one has not stopped answering | a second machine |
//!
//! Invariant: a new boot id proves nothing while the boot before shows life (rule 80 in deploy/docs/safety.md).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::join;
use quorumfence_machine::health::{AgentRefusal, ConnectionFacts, RefusedAgent};
use quorumfence_machine::{
    ANSWER_FRESH, BootId, Host, HostId, HostState, Millis, Outcome, State, SystemUuid, View, inventory,
};
use quorumfence_raft::Clock;

use super::Controller;
use crate::environment::{Environment, Probes};

/// A real reset is a claim for some seconds, so only a refusal that lasts this long is shown.
const SHOWN_AFTER: Millis = Millis(8000);

/// A refusal is over when its agent has not been back for this long.
const REFUSAL_LIFE: Millis = Millis(15_000);

/// Most refusals that are remembered. Only holders of a certificate cause one.
const REFUSALS_MAX: usize = 1024;

/// An old address has stopped answering after this many probes in a row, each with this deadline.
const MISSES_MIN: u32 = 2;
const PROBE_DEADLINE: Duration = Duration::from_millis(750);
const PROBE_INTERVAL: Millis = Millis(500);

/// A connection to this port is tried beside the ping. The kernel's refusal is an answer too.
const SSH_PORT: u16 = 22;

/// What an agent's connection says about its machine.
#[derive(Debug, Clone, Default)]
pub(super) struct Claimant {
    pub(super) address: Option<IpAddr>,
    /// All addresses of its machine; empty if it has not said.
    pub(super) own_addresses: BTreeSet<IpAddr>,
    pub(super) machine: Option<SystemUuid>,
}

#[derive(Debug)]
struct Refusal {
    why: AgentRefusal,
    since: Millis,
    last: Millis,
}

/// The probes of the address that a host had before a claim.
#[derive(Debug)]
struct OldAddress {
    address: IpAddr,
    wanted_at: Millis,
    /// `None` while a probe is under way.
    next_probe: Option<Millis>,
    misses: u32,
}

/// What one controller knows about the machines behind hosts' names.
#[derive(Debug, Default)]
pub(crate) struct Identities {
    refusals: BTreeMap<(HostId, Option<IpAddr>), Refusal>,
    old_addresses: BTreeMap<HostId, OldAddress>,
    /// The machine of each host's last claim, so that its next connection is judged from the first heartbeat.
    claimed_machines: BTreeMap<HostId, (BootId, SystemUuid)>,
    /// The claims that are open on each host, each with the time at which it was first heard.
    claims: BTreeMap<(HostId, BootId), Millis>,
    /// The boots that have run beside another boot of their host. No later silence makes one of them that host.
    copies: BTreeSet<(HostId, BootId)>,
    /// All addresses of each host, as the agent that counts has reported them.
    own_addresses: BTreeMap<HostId, BTreeSet<IpAddr>>,
}

/// A heartbeat to be judged.
pub(super) struct Claim<'a> {
    pub(super) host: &'a Host,
    pub(super) boot: BootId,
    pub(super) claimant: &'a Claimant,
    /// The address of the agent that has counted so far.
    pub(super) known_address: Option<IpAddr>,
}

impl Identities {
    /// Returns why a heartbeat does not count.
    pub(super) fn judge(&mut self, state: &State, view: &View, claim: &Claim<'_>, now: Millis) -> Option<AgentRefusal> {
        let Claim { host, boot, claimant, known_address } = *claim;
        let logged = host.agent.as_ref().filter(|agent| agent.boot != boot)?;
        if let Some(machine) = claimant.machine {
            self.claimed_machines.insert(host.id.clone(), (boot, machine));
        }
        if let Some(&(claimed_boot, machine)) = self.claimed_machines.get(&host.id)
            && claimed_boot == boot
            && host.state != HostState::New
            && inventory::contradict(logged.system_uuid, Some(machine))
        {
            return Some(AgentRefusal::OtherMachine(machine));
        }

        let observed = view.hosts.get(&host.id);
        let last = observed.and_then(|observed| observed.heartbeat);
        if last.is_some_and(|last| last.boot == boot) {
            return None;
        }
        if self.is_copy((host.id.clone(), boot), last.map(|last| last.at), now) {
            return Some(AgentRefusal::SecondMachine(known_address));
        }
        let settings = state.settings();
        let patience =
            settings.suspect_after + last.map_or(Millis::ZERO, |last| last.slack(settings.heartbeat_interval));
        let mut shows_life = last.is_some_and(|last| now - last.at <= patience);
        if !matches!(host.state, HostState::New | HostState::Fenced { .. }) {
            if let Some((last, wrote)) = last.zip(observed.and_then(|observed| observed.storage.wrote)) {
                shows_life |= wrote - last.at > patience && now - wrote <= ANSWER_FRESH;
            }
            if let Some(old) = known_address.filter(|old| claimant.has_left(*old)) {
                shows_life |= self.may_answer(&host.id, old, now);
            }
        }
        if shows_life {
            return Some(AgentRefusal::SecondMachine(known_address));
        }
        self.claims.remove(&(host.id.clone(), boot));
        None
    }

    /// Returns whether the host's other boot has been heard long after this one first was.
    fn is_copy(&mut self, claim: (HostId, BootId), other_heard_at: Option<Millis>, now: Millis) -> bool {
        if self.copies.contains(&claim) {
            return true;
        }
        if self.claims.len() + self.copies.len() >= REFUSALS_MAX {
            self.claims.retain(|_, since| now - *since <= REFUSAL_LIFE);
        }
        let since = *self.claims.entry(claim.clone()).or_insert(now);
        let is_copy = other_heard_at.is_some_and(|heard_at| heard_at - since >= SHOWN_AFTER);
        if is_copy && self.copies.len() < REFUSALS_MAX {
            self.claims.remove(&claim);
            self.copies.insert(claim);
        }
        is_copy
    }

    /// Has a host's old address probed, and returns whether it may still answer.
    fn may_answer(&mut self, host: &HostId, address: IpAddr, now: Millis) -> bool {
        let fresh = || OldAddress { address, wanted_at: now, next_probe: Some(now), misses: 0 };
        let old = self.old_addresses.entry(host.clone()).or_insert_with(fresh);
        if old.address != address {
            *old = fresh();
        }
        old.wanted_at = now;
        old.misses < MISSES_MIN
    }

    /// Returns the old addresses that are to be probed now.
    pub(crate) fn due_probes(&mut self, now: Millis) -> Vec<(HostId, IpAddr)> {
        self.old_addresses.retain(|_, old| now - old.wanted_at <= REFUSAL_LIFE);
        let mut due = Vec::new();
        for (host, old) in &mut self.old_addresses {
            if old.next_probe.take_if(|next| *next <= now).is_some() {
                due.push((host.clone(), old.address));
            }
        }
        due
    }

    pub(crate) fn probed(&mut self, (host, may_answer): &(HostId, bool), now: Millis) {
        if let Some(old) = self.old_addresses.get_mut(host) {
            old.misses = if *may_answer { 0 } else { old.misses + 1 };
            old.next_probe = Some(if old.misses == 1 { now } else { now + PROBE_INTERVAL });
        }
    }

    pub(super) fn refuse(&mut self, agent: RefusedAgent, now: Millis) {
        self.refusals.retain(|_, refusal| refusal.lasts(now));
        let key = (agent.host, agent.address);
        if let Some(refusal) = self.refusals.get_mut(&key) {
            (refusal.why, refusal.last) = (agent.why, now);
        } else if self.refusals.len() < REFUSALS_MAX {
            self.refusals.insert(key, Refusal { why: agent.why, since: now, last: now });
        }
    }

    /// Notes that the heartbeats of a connection count.
    pub(super) fn accept(&mut self, host: &HostId, claimant: &Claimant) {
        self.refusals.remove(&(host.clone(), claimant.address));
        self.refusals.retain(|(name, _), refusal| name != host || refusal.why != AgentRefusal::UnknownHost);
        self.old_addresses.remove(host);
        self.note_addresses(host, claimant);
    }

    pub(super) fn note_addresses(&mut self, host: &HostId, claimant: &Claimant) {
        self.own_addresses.insert(host.clone(), claimant.own_addresses.clone());
    }

    pub(crate) fn forget(&mut self, host: &HostId) {
        self.claimed_machines.remove(host);
        self.copies.retain(|(name, _)| name != host);
        self.own_addresses.remove(host);
    }

    /// Returns a host's first ping address that its agent does not have. Names are not looked up.
    fn foreign_ping(&self, host: &Host) -> Option<String> {
        let own = self.own_addresses.get(&host.id).filter(|own| !own.is_empty())?;
        // The forecast has words of its own for a loopback address, and agents report no link-local ones.
        let is_foreign = |address: IpAddr| !own.contains(&address) && !is_local_only(address);
        host.enrolment.as_ref()?.pings().find(|ping| ping.parse().is_ok_and(is_foreign)).cloned()
    }
}

fn is_local_only(address: IpAddr) -> bool {
    address.is_loopback() || matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

impl Claimant {
    /// Returns whether this machine is known not to have an address.
    fn has_left(&self, old: IpAddr) -> bool {
        self.address.is_some_and(|address| address != old) && !self.own_addresses.contains(&old)
    }
}

impl Refusal {
    /// A host that the log lacks may go on running guests after its agent has stopped.
    fn lasts(&self, now: Millis) -> bool {
        self.why == AgentRefusal::UnknownHost || now - self.last <= REFUSAL_LIFE
    }

    fn is_shown(&self, now: Millis) -> bool {
        self.lasts(now) && (self.why == AgentRefusal::UnknownHost || self.last - self.since >= SHOWN_AFTER)
    }
}

/// Returns whether anything may answer at a host's old address.
pub(crate) async fn probe<P: Probes>(probes: P, host: HostId, address: IpAddr) -> (HostId, bool) {
    let endpoint = format!("tcp://{}", SocketAddr::new(address, SSH_PORT));
    let address = address.to_string();
    let outcomes = join(probes.ping(&address, PROBE_DEADLINE), probes.health(&endpoint, PROBE_DEADLINE)).await;
    (host, !is_silence(&outcomes.into()))
}

/// Returns whether a probe has left and none was answered. One that cannot be sent shows nothing (rule 25).
fn is_silence(outcomes: &[Outcome<bool>; 2]) -> bool {
    let was_sent = outcomes.iter().any(|outcome| !matches!(outcome, Outcome::Refused(_)));
    was_sent && !outcomes.contains(&Outcome::Observed(true))
}

impl<E: Environment> Controller<E> {
    /// Records that an agent's connection was refused.
    pub fn note_refusal(&self, agent: RefusedAgent) {
        let now = self.shared.clock.now();
        let mut local = self.shared.local();
        local.watchlist.refused(&agent.host, now);
        local.identities.refuse(agent, now);
    }

    /// Returns what the connections of agents have shown.
    pub fn connection_facts(&self) -> ConnectionFacts {
        let now = self.shared.clock.now();
        self.shared.replica.read(|state| {
            let identities = &self.shared.local().identities;
            let mut facts = ConnectionFacts::default();
            for ((host, address), refusal) in identities.refusals.iter().filter(|(_, refusal)| refusal.is_shown(now)) {
                if refusal.why != AgentRefusal::UnknownHost || state.host(host).is_none() {
                    facts.refused.push(RefusedAgent {
                        host: host.clone(),
                        address: *address,
                        why: refusal.why.clone(),
                    });
                }
            }
            let foreign = |host: &Host| Some((host.id.clone(), identities.foreign_ping(host)?));
            facts.foreign_pings = state.hosts().filter_map(foreign).collect();
            facts
        })
    }

    /// Returns for how long this controller has been listening since its start or its last pause.
    pub fn listening_for(&self) -> Millis {
        self.shared.clock.now() - self.shared.local().listening_since
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Actor, Change, Evidence, Verdict, Vote};

    use super::*;
    use crate::sample::{Log, ME, boot, host, report};

    const OLD: [u8; 4] = [192, 0, 2, 1];

    struct Site {
        log: Log,
        view: View,
        identities: Identities,
    }

    impl Site {
        /// The host has booted with the id 1, and was last heard at 100 s.
        fn new() -> Self {
            let mut view = View::default();
            view.heard(&host("a"), boot(1), Millis(100_000), Millis(1000));
            let mut log = Log::of(&["a"]);
            log.report("a", report(1, Vec::new()));
            log.vote(vec![Vote {
                host: host("a"),
                verdict: Verdict::Alive { boot: boot(1) },
                evidence: Evidence::default(),
            }]);
            log.apply(Actor::Controller(ME), Change::HostAdmit { host: host("a"), boot: boot(1) }).unwrap();
            Self { log, view, identities: Identities::default() }
        }

        fn counts(&mut self, number: u8, claimant: &Claimant, now: u64) -> bool {
            let host = self.log.state.host(&host("a")).unwrap();
            let claim = Claim { host, boot: boot(number), claimant, known_address: Some(OLD.into()) };
            self.identities.judge(&self.log.state, &self.view, &claim, Millis(now)).is_none()
        }

        fn probe(&mut self, has_answered: bool, now: u64) {
            assert_eq!(self.identities.due_probes(Millis(now)), [(host("a"), OLD.into())]);
            self.identities.probed(&(host("a"), has_answered), Millis(now));
        }
    }

    fn at(address: [u8; 4]) -> Claimant {
        Claimant { address: Some(address.into()), ..Claimant::default() }
    }

    #[test]
    fn a_new_boot_counts_once_the_boot_before_is_silent_on_the_network_and_on_its_storage() {
        let mut site = Site::new();
        assert!(site.counts(1, &at(OLD), 100_100));
        assert!(!site.counts(2, &at(OLD), 100_100));
        assert!(site.counts(2, &at(OLD), 103_001));
        site.view.hosts.get_mut(&host("a")).unwrap().storage.wrote = Some(Millis(120_000));
        assert!(!site.counts(2, &at(OLD), 125_000));
        assert!(site.counts(2, &at(OLD), 131_000));
    }

    #[test]
    fn at_another_address_it_counts_once_the_old_one_has_stopped_answering() {
        let mut site = Site::new();
        let copy = at([192, 0, 2, 9]);
        for (has_answered, now) in
            [(true, 110_000), (false, 111_000), (true, 112_000), (false, 113_000), (false, 114_000)]
        {
            assert!(!site.counts(2, &copy, now));
            site.probe(has_answered, now);
        }
        assert!(site.counts(2, &copy, 115_000));

        let has_both = Claimant { own_addresses: [OLD.into()].into(), ..copy };
        assert!(Site::new().counts(2, &has_both, 110_000));
    }

    #[test]
    fn a_boot_that_ran_beside_the_host_does_not_take_its_place_when_the_host_dies() {
        let mut site = Site::new();
        assert!(!site.counts(2, &at(OLD), 100_100));
        site.view.heard(&host("a"), boot(1), Millis(110_000), Millis(1000));
        assert!(!site.counts(2, &at(OLD), 500_000));
        assert!(site.counts(3, &at(OLD), 500_000));
    }

    #[test]
    fn probes_that_cannot_be_sent_are_no_silence() {
        let unsent = || Outcome::Refused(quorumfence_machine::Refusal::Unsupported);
        let lost = || Outcome::Unknown(quorumfence_machine::Doubt::Timeout);
        assert!(!is_silence(&[unsent(), unsent()]));
        assert!(!is_silence(&[lost(), Outcome::Observed(true)]));
        assert!(is_silence(&[unsent(), lost()]));
    }
}
