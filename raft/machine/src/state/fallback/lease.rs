//! Self-fencing in the state. [`crate::Lease`] has the stages.

use super::{event, is_due, open_fence, update};
use crate::state::lifecycle::power;
use crate::state::{Host, HostState, Proof, State, fence};
use crate::{
    BootId, ClusterTime, Event, FallbackEvent, FeederOrders, FeederReport, Grant, HostId, Lease, LeaseStage,
    LeaseStanding, LogIndex, Mailbox, Millis, Rejected, StopKind, Verdict, WATCHDOG_TIMEOUTS,
};

/// Peers that are asked to overwrite one mailbox.
const REVOKERS: usize = 3;

/// A person is called if no peer has done so within this time, or no proof has followed this long after it was due.
const OVERDUE: Millis = Millis(60_000);

/// The next change of a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Next {
    /// Begin an epoch with this directory and length.
    Offer(String, Millis),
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

    /// Returns whether the watchdog that its feeder reports has passed a drill.
    pub fn has_drilled_watchdog(&self) -> bool {
        let drilled = self.fallbacks().and_then(|fallbacks| fallbacks.drilled.as_ref());
        drilled.zip(self.feeder()).is_some_and(|(drilled, feeder)| drilled.driver == feeder.driver)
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
    pub(in crate::state) fn feeder_orders(&self, host: &Host) -> FeederOrders {
        let options = self.fencing_options(host);
        let revoked =
            self.hosts_with_revoked_leases().filter(|other| self.revokers(other).any(|peer| peer.id == host.id));
        FeederOrders {
            directory: options.and_then(|options| options.watchdog.0.clone()),
            epoch: host.lease().map(Lease::epoch),
            revocations: revoked.filter_map(|other| Some(other.lease()?.grant.mailbox.clone())).collect(),
            bmc_heartbeat: options.is_some_and(|options| options.bmc_heartbeat),
        }
    }

    /// Returns the hosts that can overwrite a host's mailbox: those that are heard, and see the same directory.
    pub(crate) fn mailbox_peers<'a>(&'a self, host: &'a Host, directory_id: &'a str) -> impl Iterator<Item = &'a Host> {
        let majority = self.cluster().map_or(1, crate::Cluster::majority);
        self.hosts_around(&host.id).filter(move |peer| {
            let hearing = peer.votes.values().filter(|vote| matches!(vote.verdict, Verdict::Alive { .. })).count();
            let sees_it = peer.feeder().is_some_and(|feeder| feeder.directory_id == directory_id);
            peer.id != host.id && sees_it && peer.up_boot().is_some() && hearing >= majority
        })
    }

    fn revokers<'a>(&'a self, host: &'a Host) -> impl Iterator<Item = &'a Host> {
        host.lease().into_iter().flat_map(move |lease| self.mailbox_peers(host, &lease.directory_id)).take(REVOKERS)
    }

    /// Returns whether a host's watchdog is to be armed, if it can be.
    pub(crate) fn wants_watchdog(&self, host: &Host) -> bool {
        if !self.is_armed_for(&host.id) {
            return false;
        }
        if host.watchdog_drill().is_some() {
            return true;
        }
        let has_servers =
            host.agent.as_ref().and_then(|agent| agent.servers()).is_some_and(|all| !all.running.is_empty());
        let has_guests = has_servers
            || self.instances_of(&host.id).any(|guest| guest.ha_enabled && guest.state.dies_with_its_owner());
        // The guests of a host that is not up may have left, and its old copies must still end.
        let is_needed = has_guests || host.up_boot().is_none();
        is_needed && host.maintenance.is_none() && host.announced_stop() != Some(StopKind::Host)
    }
}

fn is_trusted(host: &Host) -> bool {
    host.fallbacks().is_some_and(|fallbacks| fallbacks.drilled.is_some())
}

/// Returns whether a fence could begin with a host's lease.
pub(super) fn is_usable(host: &Host) -> bool {
    is_trusted(host) && host.lease().is_some_and(|lease| lease.stage != LeaseStage::Offered)
}

/// Returns whether a proof by a host's lease is on its way.
pub(super) fn is_pending(host: &Host, clock: ClusterTime) -> bool {
    host.lease().filter(|_| is_trusted(host)).is_some_and(|lease| match lease.stage {
        LeaseStage::Offered => false,
        LeaseStage::Armed => true,
        LeaseStage::Revoked => clock.since(lease.since) < OVERDUE,
        // A new leader begins the wait again.
        LeaseStage::Closed => clock.since(lease.since) < lease.wait().times(2) + OVERDUE,
    })
}

/// Returns the change of a host's lease that follows from the state.
pub(crate) fn next(state: &State, host: &Host) -> Option<Next> {
    let options = state.fencing_options(host);
    let terms = options.and_then(|options| Some((options.watchdog.0.as_ref()?, options.lease)));
    let is_drilled = host.watchdog_drill().is_some();
    let terms = terms.filter(|_| (is_trusted(host) || is_drilled) && state.wants_watchdog(host));
    let boot = host.agent.as_ref()?.boot;
    let Some(lease) = host.lease() else {
        let (directory, length) = terms?;
        let is_fit = host.feeder()?.problem.is_empty() && (host.has_drilled_watchdog() || is_drilled);
        return (is_fit && host.up_boot() == Some(boot)).then(|| Next::Offer(directory.clone(), length));
    };
    let Some((directory, length)) = terms.filter(|_| lease.grant.mailbox.boot == boot) else {
        return Some(Next::Release);
    };
    let offer = || Next::Offer(directory.clone(), length);
    match lease.stage {
        LeaseStage::Armed if is_drilled || is_due(state, host) => Some(Next::Revoke),
        LeaseStage::Offered | LeaseStage::Armed => {
            let has_changed = lease.grant.mailbox.directory != *directory || lease.grant.length != length;
            // A mailbox is never created twice: its revocation might be undone.
            let is_lost =
                host.feeder().is_some_and(|feeder| feeder.has_lost_mailbox && feeder.epoch == Some(lease.epoch()));
            ((has_changed || is_lost) && host.up_boot().is_some() && host.is_heard_by_some_voter(boot)).then(offer)
        }
        // It does not wait for the withdrawal of the fence: the lease might not last that long.
        LeaseStage::Revoked | LeaseStage::Closed => {
            let is_spared = match host.state {
                HostState::Fencing { token } => {
                    state.fence(&token).is_some_and(|fence| state.fence_hold(fence).is_some())
                }
                HostState::New | HostState::Up { .. } | HostState::Lost { .. } => !is_drilled,
                HostState::Fenced { .. } => false,
            };
            (is_spared && host.is_heard_by_some_voter(boot)).then(offer)
        }
    }
}

pub(super) fn take(state: &mut State, at: LogIndex, host: &Host, next: Next) -> Vec<Event> {
    let since = state.clock();
    match next {
        Next::Release => release(state, &host.id),
        Next::Offer(directory, length) => {
            let Some(boot) = host.agent.as_ref().map(|agent| agent.boot) else { return Vec::new() };
            let grant = Grant { mailbox: Mailbox { directory, host: host.id.clone(), boot, epoch: at }, length };
            let lease =
                Lease { grant, stage: LeaseStage::Offered, since, timeout: Millis::ZERO, directory_id: String::new() };
            update(state, &host.id, |fallbacks| fallbacks.lease = Some(lease));
            Vec::new()
        }
        Next::Revoke => {
            enter(state, &host.id, LeaseStage::Revoked);
            event(state, &host.id, FallbackEvent::LeaseRevoked)
        }
    }
}

fn enter(state: &mut State, name: &HostId, stage: LeaseStage) {
    let since = state.clock();
    update(state, name, |fallbacks| {
        fallbacks.lease = fallbacks.lease.take().map(|lease| Lease { stage, since, ..lease });
    });
}

pub(super) fn release(state: &mut State, name: &HostId) -> Vec<Event> {
    let was_armed = state.host(name).is_some_and(|host| {
        let boot = host.agent.as_ref().map(|agent| agent.boot);
        host.lease().is_some_and(|lease| lease.stage != LeaseStage::Offered && Some(lease.grant.mailbox.boot) == boot)
    });
    update(state, name, |fallbacks| fallbacks.lease = None);
    if was_armed { event(state, name, FallbackEvent::WatchdogReleased) } else { Vec::new() }
}

/// Ends every lease. A restored cluster begins with a disarm, so no proof rests on a lease whose release it has lost.
pub(in crate::state) fn release_all(state: &mut State) -> Vec<Event> {
    let leased = Vec::from_iter(state.hosts().filter(|host| host.lease().is_some()).map(|host| host.id.clone()));
    leased.iter().flat_map(|name| release(state, name)).collect()
}

/// Takes in what a feeder has done: armed its own watchdog, or overwritten the mailboxes of others.
pub(super) fn reported(state: &mut State, name: &HostId) -> Vec<Event> {
    let Some((host, feeder)) = state.host(name).and_then(|host| Some((host, host.feeder()?.clone()))) else {
        return Vec::new();
    };
    let is_armed = host.lease().is_some_and(|lease| {
        let is_its_boot = host.agent.as_ref().is_some_and(|agent| agent.boot == lease.grant.mailbox.boot);
        lease.stage == LeaseStage::Offered && feeder.epoch == Some(lease.epoch()) && is_its_boot
    });
    let mut events = Vec::new();
    if is_armed && WATCHDOG_TIMEOUTS.contains(&feeder.timeout) && !feeder.directory_id.is_empty() {
        enter(state, name, LeaseStage::Armed);
        update(state, name, |fallbacks| {
            if let Some(lease) = &mut fallbacks.lease {
                (lease.timeout, lease.directory_id) = (feeder.timeout, feeder.directory_id.clone());
            }
        });
        events.extend(event(state, name, FallbackEvent::WatchdogArmed(feeder.timeout)));
    }
    let revoked = state.hosts_with_revoked_leases().filter_map(|other| Some((other.id.clone(), other.lease()?)));
    let closed = revoked.filter(|(_, lease)| feeder.revoked.contains(&lease.epoch()));
    for (other, wait) in Vec::from_iter(closed.map(|(other, lease)| (other, lease.wait()))) {
        enter(state, &other, LeaseStage::Closed);
        events.extend(event(state, &other, FallbackEvent::MailboxClosed(wait)));
    }
    events
}

/// Returns a host's lease if both its channels were closed long enough ago.
pub(crate) fn run_out(host: &Host, clock: ClusterTime) -> Option<&Lease> {
    host.lease().filter(|lease| lease.stage == LeaseStage::Closed && clock.since(lease.since) >= lease.wait())
}

/// Returns whether a lease that has run out would prove something that is not proven yet.
pub(crate) fn is_awaited(state: &State, host: &Host) -> bool {
    let boot = host.lease().map(|lease| lease.grant.mailbox.boot);
    let is_open = open_fence(state, host).is_some_and(|fence| fence.boot == boot);
    is_trusted(host)
        && (is_open || host.blocklisting().is_some_and(|all| all.is_only_proof() && Some(all.boot) == boot))
}

pub(super) fn expire(state: &mut State, at: LogIndex, host: &Host, epoch: LogIndex) -> Result<Vec<Event>, Rejected> {
    let lease = run_out(host, state.clock()).filter(|lease| lease.epoch() == epoch && is_awaited(state, host));
    let (lease, token) = lease.zip(host.fence()).ok_or(Rejected::NoParent(epoch))?;
    if host.is_only_blocklisted() {
        return Ok(power::proven_over(state, &host.id));
    }
    Ok(fence::prove(state, at, token, Proof::LeaseExpired { waited: lease.wait() }, LogIndex::default()))
}

pub(super) fn refute(state: &mut State, host: &Host, epoch: LogIndex) -> Result<Vec<Event>, Rejected> {
    run_out(host, state.clock()).filter(|lease| lease.epoch() == epoch).ok_or(Rejected::NoParent(epoch))?;
    let mut events = distrust(state, &host.id);
    events.extend(super::watchdog_drill::fail(state, &host.id, "the host ran on after its lease had run out"));
    Ok(events)
}

/// Ends the trust in a watchdog that has not reset its host. Only another drill restores it.
pub(in crate::state) fn distrust(state: &mut State, name: &HostId) -> Vec<Event> {
    update(state, name, |fallbacks| (fallbacks.drilled, fallbacks.lease) = (None, None));
    event(state, name, FallbackEvent::WatchdogDistrusted)
}
