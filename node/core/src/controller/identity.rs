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
//! | it comes from the address of such a copy | a second machine |
//! | it has another address, and the old one has not stopped answering | a second machine |
//!
//! A copy that boots first may be taken for the host. Then the host's BMC switches the machine that is refused. So a name
//! that two machines have is *contested*, and its Off is a proof only if the refused machine is heard afterwards.
//!
//! Invariant: a new boot id proves nothing while the boot before shows life (rule 80 in deploy/docs/safety.md).

#[cfg(test)]
mod tests;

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

/// A boot that has been heard beside the host's for this long is a copy. The host's last heartbeat may be 3 s old when
/// the refusal is shown, and what an operator has been told is a copy must stay one.
const COPY_AFTER: Millis = Millis(SHOWN_AFTER.0 - 3000);

/// A refusal is over when its agent has not been back for this long.
const REFUSAL_LIFE: Millis = Millis(15_000);

/// A name is no longer contested once its host has outlived the second machine by this time.
const OUTLIVED: Millis = Millis(3000);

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

/// The result of the probes of an old address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probed {
    Answered,
    Silent,
    NotSent,
}

/// What a controller has learnt about the machines behind hosts' names, and must know again after a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownMachines {
    /// The address of each host's agent.
    pub addresses: BTreeMap<HostId, IpAddr>,
    /// The boots that have run beside another boot of their host.
    pub copies: BTreeSet<(HostId, BootId)>,
    /// The addresses that those boots had.
    pub copy_addresses: BTreeSet<(HostId, IpAddr)>,
    /// The hosts that have not outlived a second machine with their name.
    pub contested: BTreeSet<HostId>,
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
    /// Where those boots were, so that a copy stays one when it reboots.
    copy_addresses: BTreeSet<(HostId, IpAddr)>,
    /// The contested hosts, each with the time at which its second machine was last heard.
    contested: BTreeMap<HostId, Millis>,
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
        let other_address = claimant.address.filter(|address| Some(*address) != known_address);
        let place = other_address.map(|address| (host.id.clone(), address));
        if self.is_copy((host.id.clone(), boot), last.map(|last| last.at), now) {
            if self.copy_addresses.len() < REFUSALS_MAX {
                self.copy_addresses.extend(place);
            }
            return Some(AgentRefusal::SecondMachine(known_address));
        }
        if place.is_some_and(|place| self.copy_addresses.contains(&place)) {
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
        if self.claims.len() >= REFUSALS_MAX {
            self.claims.retain(|_, since| now - *since <= REFUSAL_LIFE);
        }
        let since = *self.claims.entry(claim.clone()).or_insert(now);
        let is_copy = other_heard_at.is_some_and(|heard_at| heard_at - since >= COPY_AFTER);
        if is_copy {
            if self.copies.len() >= REFUSALS_MAX {
                self.copies.pop_first();
            }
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

    pub(crate) fn probed(&mut self, (host, probed): &(HostId, Probed), now: Millis) {
        if let Some(old) = self.old_addresses.get_mut(host) {
            old.misses = match probed {
                Probed::Silent => old.misses + 1,
                // A probe that cannot be sent shows nothing (rule 25).
                Probed::NotSent | Probed::Answered => 0,
            };
            old.next_probe = Some(if old.misses == 1 { now } else { now + PROBE_INTERVAL });
        }
    }

    pub(super) fn refuse(&mut self, agent: RefusedAgent, now: Millis) {
        self.refusals.retain(|_, refusal| refusal.lasts(now));
        let key = (agent.host, agent.address);
        if let Some(refusal) = self.refusals.get_mut(&key) {
            (refusal.why, refusal.last) = (agent.why, now);
            if matches!(refusal.why, AgentRefusal::SecondMachine(_)) && refusal.is_shown(now) {
                self.contested.insert(key.0, now);
            }
        } else if self.refusals.len() < REFUSALS_MAX {
            self.refusals.insert(key, Refusal { why: agent.why, since: now, last: now });
        }
    }

    /// Returns when the second machine of a contested host was last heard.
    pub(crate) fn contested_at(&self, host: &HostId) -> Option<Millis> {
        self.contested.get(host).copied()
    }

    /// Ends the contests of the hosts that have outlived their second machine.
    pub(crate) fn settle(&mut self, view: &View) {
        self.contested.retain(|host, second_heard_at| {
            let beat = view.hosts.get(host).and_then(|observed| observed.heartbeat);
            beat.is_none_or(|beat| beat.at - *second_heard_at <= OUTLIVED)
        });
    }

    /// Takes the enrolment of a fenced host as an operator's word that the machine which has its name now is that host.
    /// Any other host may only be cut off, and an edit of its devices or its segment must not let its copy in.
    pub(crate) fn enrolled(&mut self, host: &Host) {
        if matches!(host.state, HostState::Fenced { .. }) {
            self.forget_copies(&host.id);
        }
    }

    fn forget_copies(&mut self, host: &HostId) {
        self.copies.retain(|(name, _)| name != host);
        self.copy_addresses.retain(|(name, _)| name != host);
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
        self.forget_copies(host);
        self.contested.remove(host);
        self.own_addresses.remove(host);
    }

    /// Returns whether another host's agent is at an address now, and claims a new boot. Two hosts that have swapped
    /// their addresses would otherwise wait for each other for ever.
    pub(super) fn has_other_claim_at(&self, host: &HostId, address: IpAddr, now: Millis) -> bool {
        self.refusals.iter().any(|((other, at), refusal)| {
            let is_claim = matches!(refusal.why, AgentRefusal::SecondMachine(_) | AgentRefusal::OtherMachine(_));
            other != host && *at == Some(address) && is_claim && refusal.lasts(now)
        })
    }

    /// Returns a host's first ping address that its agent does not have. A name counts by its last lookup.
    fn foreign_ping(&self, host: &Host, look_up: impl Fn(&str) -> Vec<IpAddr>) -> Option<String> {
        let own = self.own_addresses.get(&host.id).filter(|own| !own.is_empty())?;
        // The forecast has words of its own for a loopback address, and agents report no link-local ones.
        let is_foreign = |address: &IpAddr| !own.contains(address) && !is_local_only(*address);
        let addresses = |ping: &str| ping.parse().map_or_else(|_| look_up(ping), |address| vec![address]);
        host.enrolment.as_ref()?.pings().find(|ping| addresses(ping).iter().any(is_foreign)).cloned()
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

/// Probes a host's old address.
pub(crate) async fn probe<P: Probes>(probes: P, host: HostId, address: IpAddr) -> (HostId, Probed) {
    let endpoint = format!("tcp://{}", SocketAddr::new(address, SSH_PORT));
    let address = address.to_string();
    let outcomes = join(probes.ping(&address, PROBE_DEADLINE), probes.health(&endpoint, PROBE_DEADLINE)).await;
    let outcomes = <[_; 2]>::from(outcomes);
    let probed = if outcomes.contains(&Outcome::Observed(true)) {
        Probed::Answered
    } else if outcomes.iter().all(|outcome| matches!(outcome, Outcome::Refused(_))) {
        Probed::NotSent
    } else {
        Probed::Silent
    };
    (host, probed)
}

impl<E: Environment> Controller<E> {
    /// Records that an agent's connection was refused.
    pub fn note_refusal(&self, agent: RefusedAgent) {
        let now = self.shared.clock.now();
        let mut local = self.shared.local();
        local.watchlist.refused(&agent.host, now);
        local.identities.refuse(agent, now);
    }

    /// Records a TLS handshake that has failed over a certificate. Nothing in that certificate can be believed, so the
    /// failure counts only for a silent host whose agent was last heard at this address.
    pub fn note_failed_handshake(&self, from: IpAddr, words: &str) {
        let from = from.to_canonical();
        let now = self.shared.clock.now();
        let silence_min = self.shared.replica.read(|state| state.settings().suspect_after);
        let host = {
            let local = self.shared.local();
            let is_heard = |host: &HostId| {
                let beat = local.view.hosts.get(host).and_then(|observed| observed.heartbeat);
                beat.is_some_and(|beat| now - beat.at <= silence_min)
            };
            let there = local.addresses.iter().filter(|(_, address)| **address == from);
            there.map(|(host, _)| host).find(|host| !is_heard(host)).cloned()
        };
        if let Some(host) = host {
            self.note_refusal(RefusedAgent { host, address: Some(from), why: AgentRefusal::Handshake(words.into()) });
        }
    }

    /// Returns what [`Self::remember_machines`] needs after a restart.
    pub fn known_machines(&self) -> KnownMachines {
        let local = self.shared.local();
        KnownMachines {
            addresses: local.addresses.clone(),
            copies: local.identities.copies.clone(),
            copy_addresses: local.identities.copy_addresses.clone(),
            contested: local.identities.contested.keys().cloned().collect(),
        }
    }

    /// Takes what an earlier process of this controller knew. It comes before the first session.
    pub fn remember_machines(&self, known: KnownMachines) {
        let now = self.shared.clock.now();
        let mut local = self.shared.local();
        local.addresses = known.addresses;
        local.identities.copies = known.copies;
        local.identities.copy_addresses = known.copy_addresses;
        local.identities.contested = known.contested.into_iter().map(|host| (host, now)).collect();
    }

    /// Returns what the connections of agents have shown.
    pub fn connection_facts(&self) -> ConnectionFacts {
        let now = self.shared.clock.now();
        self.shared.replica.read(|state| {
            let local = self.shared.local();
            let identities = &local.identities;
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
            for (host, second_heard_at) in &identities.contested {
                let is_being_fenced =
                    state.host(host).is_some_and(|host| matches!(host.state, HostState::Fencing { .. }));
                if is_being_fenced && now - *second_heard_at > OUTLIVED {
                    facts.refused.retain(|agent| agent.host != *host);
                    let address = local.addresses.get(host).copied();
                    facts.refused.push(RefusedAgent { host: host.clone(), address, why: AgentRefusal::Contested });
                }
            }
            let look_up = |name: &str| self.shared.probes.last_addresses(name);
            let foreign = |host: &Host| Some((host.id.clone(), identities.foreign_ping(host, look_up)?));
            facts.foreign_pings = state.hosts().filter_map(foreign).collect();
            facts
        })
    }

    /// Returns for how long this controller has been listening since its start or its last pause.
    pub fn listening_for(&self) -> Millis {
        self.shared.clock.now() - self.shared.local().listening_since
    }
}
