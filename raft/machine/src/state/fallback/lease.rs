//! The lease that keeps a host's watchdog fed, and the proof by its end (rule 16 in deploy/docs/safety.md).
//!
//! | stage | ends when | next |
//! | --- | --- | --- |
//! | none | a drilled host gets a protected guest, or a drill begins | `Offered` |
//! | `Offered` | the feeder reports that it has armed the watchdog | `Armed` |
//! | `Armed` | the host's fence may use fallbacks, or its drill goes on | `Revoked` |
//! | `Revoked` | a peer reports that it has overwritten the mailbox | `Closed` |
//! | `Closed` | the watchdog must have fired | the proof |
//!
//! In any stage a lease is released once it is not needed. It is offered anew, in another epoch, if its terms change or
//! a revoked host is spared.
//!
//! Invariant: the wait for the proof begins only when neither the controllers nor the mailbox renew the lease.

use std::collections::BTreeSet;

use super::{event, may_act, open_fence, update};
use crate::command::Verdict;
use crate::event::Event;
use crate::fallback::{
    DrilledWatchdog, FallbackEvent, FeederOrders, FeederReport, Grant, Lease, LeaseStage, LeaseStanding, Mailbox,
    WATCHDOG_TIMEOUTS,
};
use crate::id::{BootId, HostId};
use crate::lifecycle::StopKind;
use crate::reply::Rejected;
use crate::state::lifecycle::power;
use crate::state::{Cluster, Host, HostState, Proof, State, fence};
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;
use crate::version::Version;

/// Peers that are asked to overwrite one mailbox.
const REVOKERS: usize = 3;

/// A person is called if no peer has done so within this time, or no proof has followed this long after it was due.
const OVERDUE: Millis = Millis(60_000);

/// The next change of a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Transition {
    /// Begin an epoch of this boot.
    Offer {
        boot: BootId,
        directory: String,
        length: Millis,
    },
    Release,
    Revoke,
}

impl Host {
    /// Returns the lease of its watchdog.
    pub fn lease(&self) -> Option<&Lease> {
        self.fallbacks()?.lease.as_ref()
    }

    /// Returns what its feeder reported last; `None` if its agent reaches none, or does not ask.
    pub fn feeder(&self) -> Option<&FeederReport> {
        self.agent.as_ref()?.details.as_ref()?.feeder.as_deref()
    }

    pub(in crate::state) fn drilled_watchdog(&self) -> Option<&DrilledWatchdog> {
        self.fallbacks()?.drilled.as_ref()
    }

    /// Returns whether the watchdog that its feeder reports has passed a drill.
    pub fn has_drilled_watchdog(&self) -> bool {
        match (self.drilled_watchdog(), self.feeder()) {
            (Some(drilled), Some(feeder)) => drilled.driver == feeder.driver,
            _ => false,
        }
    }

    /// Returns whether its feeder's last word is that its watchdog is armed, in a boot that may still run.
    pub fn has_armed_watchdog(&self) -> bool {
        let may_run = !matches!(self.state, HostState::Fenced { .. });
        may_run && self.feeder().is_some_and(|feeder| feeder.epoch.is_some())
    }

    fn is_heard_by_some_voter(&self, boot: BootId) -> bool {
        self.votes.values().any(|vote| vote.verdict == Verdict::Alive { boot })
    }
}

impl State {
    /// Returns what a boot of a host is told about its lease. The caller MUST have made a linearizable read.
    pub fn lease_standing(&self, host: &HostId, boot: BootId) -> LeaseStanding {
        let Some(lease) = self.host(host).and_then(Host::lease).filter(|lease| lease.grant.mailbox.boot == boot) else {
            return LeaseStanding::Released;
        };
        match lease.stage {
            LeaseStage::Offered | LeaseStage::Armed => LeaseStanding::Granted(lease.grant.clone()),
            LeaseStage::Revoked | LeaseStage::Closed => LeaseStanding::Revoked,
        }
    }

    /// Returns what the log wants of a host's feeder.
    pub(crate) fn feeder_orders(&self, host: &Host) -> FeederOrders {
        let options = self.fencing_options(host);
        let mut revocations = BTreeSet::new();
        for other in self.hosts_with_revoked_leases() {
            let Some(lease) = other.lease() else { continue };
            if self.mailbox_peers(other, &lease.directory_id).take(REVOKERS).any(|peer| peer.id == host.id) {
                revocations.insert(lease.grant.mailbox.clone());
            }
        }
        FeederOrders {
            directory: options.and_then(|options| options.watchdog.0.clone()),
            epoch: host.lease().map(Lease::epoch),
            revocations,
            bmc_heartbeat: options.is_some_and(|options| options.bmc_heartbeat),
        }
    }

    /// Returns the hosts that can overwrite a host's mailbox: those that are heard, and see the same directory.
    pub(crate) fn mailbox_peers<'a>(&'a self, host: &'a Host, directory_id: &'a str) -> impl Iterator<Item = &'a Host> {
        let majority = self.cluster().map_or(1, Cluster::majority);
        self.hosts_around(&host.id).filter(move |peer| {
            let hearing = peer.votes.values().filter(|vote| matches!(vote.verdict, Verdict::Alive { .. })).count();
            let sees_it = peer.feeder().is_some_and(|feeder| feeder.directory_id == directory_id);
            peer.id != host.id && sees_it && peer.up_boot().is_some() && hearing >= majority
        })
    }

    /// Returns whether a host's watchdog is to be armed, if it can be.
    pub(crate) fn wants_watchdog(&self, host: &Host) -> bool {
        if !self.is_armed_for(&host.id) {
            return false;
        }
        if host.watchdog_drill().is_some() {
            return true;
        }
        let is_stopping = match host.announced_stop() {
            Some(StopKind::Host) => true,
            // Without its agent only the mailbox renews the lease, so one stall of that storage would reset the host.
            Some(StopKind::Agent) => self.version() >= Version::RELEASES_AT_AGENT_STOP,
            None => false,
        };
        if is_stopping || host.maintenance.is_some() {
            return false;
        }
        // The guests of a host that is not up may have left, and its old copies must still end.
        host.up_boot().is_none() || self.runs_protected_guest(host)
    }

    fn runs_protected_guest(&self, host: &Host) -> bool {
        if let Some(servers) = host.agent.as_ref().and_then(|agent| agent.servers())
            && !servers.running.is_empty()
        {
            return true;
        }
        self.instances_of(&host.id).any(|guest| guest.ha_enabled && self.occupies_owner(guest))
    }
}

/// Returns a host's lease if its watchdog has passed a drill. Any other lease proves nothing.
fn trusted_lease(host: &Host) -> Option<&Lease> {
    host.drilled_watchdog()?;
    host.lease()
}

/// Returns whether a fence could begin with a host's lease.
pub(super) fn is_usable(host: &Host) -> bool {
    trusted_lease(host).is_some_and(|lease| lease.stage != LeaseStage::Offered)
}

/// Returns whether a proof by a host's lease is on its way, and not overdue.
pub(super) fn is_proof_expected(host: &Host, clock: ClusterTime) -> bool {
    let Some(lease) = trusted_lease(host) else { return false };
    match lease.stage {
        LeaseStage::Offered => false,
        LeaseStage::Armed => true,
        LeaseStage::Revoked => clock.since(lease.since) < OVERDUE,
        // A new leader begins the wait again.
        LeaseStage::Closed => clock.since(lease.since) < lease.wait().times(2) + OVERDUE,
    }
}

/// Returns the mailbox directory and the length of the lease that a host should have, if it should have one.
fn wanted_terms<'a>(state: &'a State, host: &Host) -> Option<(&'a String, Millis)> {
    let options = state.fencing_options(host)?;
    let directory = options.watchdog.0.as_ref()?;
    let may_be_armed = host.drilled_watchdog().is_some() || host.watchdog_drill().is_some();
    if may_be_armed && state.wants_watchdog(host) { Some((directory, options.lease)) } else { None }
}

/// Returns the change of a host's lease that follows from the state.
pub(super) fn next_transition(state: &State, host: &Host) -> Option<Transition> {
    let boot = host.reported_boot()?;
    let Some((directory, length)) = wanted_terms(state, host) else {
        return host.lease().and(Some(Transition::Release));
    };
    let is_in_drill = host.watchdog_drill().is_some();
    let must_offer = match host.lease() {
        None => {
            let is_fit = host.feeder()?.problem.is_empty() && (host.has_drilled_watchdog() || is_in_drill);
            is_fit && host.up_boot() == Some(boot)
        }
        Some(lease) if lease.grant.mailbox.boot != boot => return Some(Transition::Release),
        // A new epoch gives up the proof by the old one, so only a host that is heard gets it.
        Some(lease) => match lease.stage {
            LeaseStage::Armed if is_in_drill || may_act(state, host) => return Some(Transition::Revoke),
            LeaseStage::Offered | LeaseStage::Armed => {
                let has_other_terms = lease.grant.mailbox.directory != *directory || lease.grant.length != length;
                let is_outdated = has_other_terms || has_lost_mailbox(host, lease);
                is_outdated && host.up_boot().is_some() && host.is_heard_by_some_voter(boot)
            }
            LeaseStage::Revoked | LeaseStage::Closed => is_spared(state, host) && host.is_heard_by_some_voter(boot),
        },
    };
    if must_offer { Some(Transition::Offer { boot, directory: directory.clone(), length }) } else { None }
}

/// A lost mailbox needs a new epoch. Creating it again might undo its revocation.
fn has_lost_mailbox(host: &Host, lease: &Lease) -> bool {
    host.feeder().is_some_and(|feeder| feeder.has_lost_mailbox && feeder.epoch == Some(lease.epoch()))
}

/// Returns whether a host with a revoked lease is no longer meant to reset.
fn is_spared(state: &State, host: &Host) -> bool {
    match host.state {
        // It does not wait for the withdrawal of the fence: the lease might not last that long.
        HostState::Fencing { token } => state.fence(&token).is_some_and(|fence| state.fence_hold(fence).is_some()),
        HostState::New | HostState::Up { .. } | HostState::Lost { .. } => host.watchdog_drill().is_none(),
        HostState::Fenced { .. } => false,
    }
}

pub(super) fn apply(state: &mut State, at: LogIndex, host: &Host, transition: Transition) -> Vec<Event> {
    match transition {
        Transition::Release => release(state, &host.id),
        Transition::Offer { boot, directory, length } => {
            let lease = Lease {
                grant: Grant { mailbox: Mailbox { directory, host: host.id.clone(), boot, epoch: at }, length },
                stage: LeaseStage::Offered,
                since: state.clock(),
                timeout: Millis::ZERO,
                directory_id: String::new(),
            };
            update(state, &host.id, |fallbacks| fallbacks.lease = Some(lease));
            Vec::new()
        }
        Transition::Revoke => {
            enter(state, &host.id, LeaseStage::Revoked);
            vec![event(&host.id, FallbackEvent::LeaseRevoked)]
        }
    }
}

fn enter(state: &mut State, name: &HostId, stage: LeaseStage) {
    let now = state.clock();
    update(state, name, |fallbacks| {
        if let Some(lease) = &mut fallbacks.lease {
            lease.stage = stage;
            lease.since = now;
        }
    });
}

pub(super) fn release(state: &mut State, name: &HostId) -> Vec<Event> {
    let Some(host) = state.host(name) else { return Vec::new() };
    let Some(lease) = host.lease() else { return Vec::new() };
    let is_armed = lease.stage != LeaseStage::Offered && Some(lease.grant.mailbox.boot) == host.reported_boot();
    update(state, name, |fallbacks| fallbacks.lease = None);
    if is_armed { vec![event(name, FallbackEvent::WatchdogReleased)] } else { Vec::new() }
}

/// Ends every lease. A restored cluster begins with a disarm, so no proof rests on a lease whose release it has lost.
pub(in crate::state) fn release_all(state: &mut State) -> Vec<Event> {
    let leased = Vec::from_iter(state.hosts().filter(|host| host.lease().is_some()).map(|host| host.id.clone()));
    leased.iter().flat_map(|name| release(state, name)).collect()
}

/// Takes in what a feeder has done: armed its own watchdog, or overwritten the mailboxes of others.
pub(super) fn reported(state: &mut State, name: &HostId) -> Vec<Event> {
    let Some(host) = state.host(name) else { return Vec::new() };
    let Some(feeder) = host.feeder().cloned() else { return Vec::new() };
    let mut events = Vec::new();
    if let Some(offer) = host.lease()
        && has_taken_offer(host, offer, &feeder)
        && (state.version() < Version::CHECKS_ARMED_WATCHDOG || has_armed_the_tried_device(host, &feeder))
    {
        let armed = Lease {
            grant: offer.grant.clone(),
            stage: LeaseStage::Armed,
            since: state.clock(),
            timeout: feeder.timeout,
            directory_id: feeder.directory_id,
        };
        update(state, name, |fallbacks| fallbacks.lease = Some(armed));
        events.push(event(name, FallbackEvent::WatchdogArmed(feeder.timeout)));
    }

    let mut closed = Vec::new();
    for other in state.hosts_with_revoked_leases() {
        if let Some(lease) = other.lease()
            && feeder.revoked.contains(&lease.epoch())
        {
            closed.push((other.id.clone(), lease.wait()));
        }
    }
    for (other, wait) in closed {
        enter(state, &other, LeaseStage::Closed);
        events.push(event(&other, FallbackEvent::MailboxClosed(wait)));
    }
    events
}

/// Returns whether a feeder has armed its watchdog under an offered lease, with values that a proof can rest on.
fn has_taken_offer(host: &Host, lease: &Lease, feeder: &FeederReport) -> bool {
    lease.stage == LeaseStage::Offered
        && feeder.epoch == Some(lease.epoch())
        && host.reported_boot() == Some(lease.grant.mailbox.boot)
        && WATCHDOG_TIMEOUTS.contains(&feeder.timeout)
        && !feeder.directory_id.is_empty()
}

/// A feeder may have chosen another device since the offer, and no drill has shown that this one resets the host.
fn has_armed_the_tried_device(host: &Host, feeder: &FeederReport) -> bool {
    match host.watchdog_drill() {
        Some(drill) => drill.driver == feeder.driver,
        None => host.has_drilled_watchdog(),
    }
}

/// Returns a host's lease if both its channels were closed long enough ago.
pub(crate) fn run_out(host: &Host, clock: ClusterTime) -> Option<&Lease> {
    host.lease().filter(|lease| lease.stage == LeaseStage::Closed && clock.since(lease.since) >= lease.wait())
}

fn check_run_out<'a>(state: &State, host: &'a Host, epoch: LogIndex) -> Result<&'a Lease, Rejected> {
    match run_out(host, state.clock()) {
        Some(lease) if lease.epoch() == epoch => Ok(lease),
        Some(_) | None => Err(Rejected::NoParent(epoch)),
    }
}

/// Returns whether a lease that has run out would prove something that is not proven yet.
pub(crate) fn is_awaited(state: &State, host: &Host) -> bool {
    let Some(lease) = trusted_lease(host) else { return false };
    let boot = lease.grant.mailbox.boot;
    let is_fence_open = open_fence(state, host).is_some_and(|fence| fence.boot == Some(boot));
    let is_only_blocklisted = host.blocklisting().is_some_and(|record| record.is_only_proof() && record.boot == boot);
    is_fence_open || is_only_blocklisted
}

/// Takes the end of a lease as the proof that its boot is over.
pub(super) fn expire(state: &mut State, at: LogIndex, host: &Host, epoch: LogIndex) -> Result<Vec<Event>, Rejected> {
    let lease = check_run_out(state, host, epoch)?;
    let token = host.fence().ok_or(Rejected::NoParent(epoch))?;
    if !is_awaited(state, host) {
        return Err(Rejected::NoParent(epoch));
    }
    if host.is_only_blocklisted() {
        return Ok(power::proven_over(state, &host.id));
    }
    Ok(fence::prove(state, at, token, Proof::LeaseExpired { waited: lease.wait() }, LogIndex::default()))
}

/// Takes the leader's word that a host is still heard after the end of its lease.
pub(super) fn refute(state: &mut State, host: &Host, epoch: LogIndex) -> Result<Vec<Event>, Rejected> {
    check_run_out(state, host, epoch)?;
    Ok(super::watchdog_drill::fail_as_late(state, &host.id))
}

/// Ends the trust in a watchdog that has not reset its host. Only another drill restores it.
pub(in crate::state) fn distrust(state: &mut State, name: &HostId) -> Vec<Event> {
    update(state, name, |fallbacks| {
        fallbacks.drilled = None;
        fallbacks.lease = None;
    });
    vec![event(name, FallbackEvent::WatchdogDistrusted)]
}
