//! The forecast of the fallbacks: what Ceph fencing, self-fencing and the BMC heartbeat would achieve for a host.

use std::collections::BTreeMap;

use super::voters::Voter;
use super::{Estimate, Gap, protected_guests};
use crate::health::{Finding, Findings, Operation as Op, UNKNOWN_GRACE};
use crate::protection::{Code, Observations};
use crate::{
    BlocklistStage, CephAccess, ControllerId, FeederReport, Host, HostId, InstanceId, Lease, LeaseStage, Millis, State,
};

/// From the permit until the entries are read back, or from a revocation until a peer has reported the mailbox closed.
const ORDER_TIME: Millis = Millis(3000);

/// The timeout that a feeder asks its device for.
const USUAL_TIMEOUT: Millis = Millis(10_000);

const NO_FEEDER: &str = "its agent reaches no feeder";
const START_FEEDER: &str = "Run 'systemctl start quorumfence-feeder' on the host.";
const MOUNT_DIRECTORY: &str =
    "Mount the same directory on all hosts of the segment. The feeder cannot see /home, /root and /tmp.";

/// What the forecasts of all fallbacks have in common.
pub(super) struct FallbackForecaster<'a> {
    state: &'a State,
    observations: &'a Observations,
    /// The hosts that Ceph knows by each address.
    ceph_users: BTreeMap<String, Vec<&'a HostId>>,
}

impl<'a> FallbackForecaster<'a> {
    pub(super) fn new(state: &'a State, observations: &'a Observations) -> Self {
        let mut ceph_users: BTreeMap<String, Vec<&HostId>> = BTreeMap::new();
        if state.segments().any(|segment| segment.policy.fencing.ceph.0.is_some()) {
            for host in state.hosts() {
                for client in host.ceph_clients() {
                    ceph_users.entry(client.address).or_default().push(&host.id);
                }
            }
        }
        Self { state, observations, ceph_users }
    }

    fn access(&self, host: &Host) -> Option<&'a CephAccess> {
        self.state.fencing_options(host)?.ceph.0.as_ref()
    }

    /// Returns whether an entry in the blocklist would be a proof for a guest or server of a host.
    pub(super) fn covers(&self, host: &Host, id: InstanceId) -> bool {
        self.access(host).is_some_and(|access| self.state.is_only_in(&access.fsid, id, host))
    }

    /// Returns whether an entry in the blocklist would be a proof for every protected guest of a host.
    pub(super) fn covers_all(&self, host: &Host) -> bool {
        protected_guests(self.state, self.observations, host).into_iter().all(|id| self.covers(host, id))
    }

    /// Returns how long it would take to blocklist a host; `None` if its segment has no Ceph fencing.
    pub(super) fn blocklist(&self, host: &Host, surviving: &[&Voter<'_>]) -> Option<Estimate> {
        Some(self.blocklist_in(self.access(host)?, host, surviving))
    }

    fn blocklist_in(&self, access: &CephAccess, host: &Host, surviving: &[&Voter<'_>]) -> Estimate {
        let id = &host.id;
        let sharer = |address: &str| self.ceph_users.get(address)?.iter().copied().find(|other| *other != id);
        if let Err(why) = self.state.blockable_unless_shared(host, sharer) {
            let advice = if host.ceph_clients().is_empty() {
                "It does so once a protected guest of its segment has an RBD disk. If none will, switch Ceph fencing off."
            } else {
                "Give each host an address of its own, and compare the segment's fsid with 'ceph fsid'."
            };
            let text = format!("host {id} cannot be blocklisted in Ceph: {why}");
            return Err(Gap::certain(Finding::new(Code::NotBlockable, host, text).advise(advice, [])));
        }
        // The leader does it, and any voter may lead by then.
        for voter in surviving {
            let Some(seen) = voter.seen() else { continue };
            let controller = voter.id();
            let leads = self.observations.leader == Some(controller);
            match seen.ceph_checks.get(&access.to_string()) {
                Some(why) if why.is_empty() => {}
                Some(why) if leads => return Err(Gap::certain(ceph_unusable(controller, why))),
                Some(why) => return Err(Gap::unknown(ceph_unusable(controller, why))),
                None => {
                    let text = format!("{controller} has not checked its access to Ceph yet");
                    let finding = Finding::new(Code::CephUnusable, controller, text).after(UNKNOWN_GRACE);
                    return Err(Gap::unknown(
                        finding.advise("That takes some seconds. If it lasts, read its log.", []),
                    ));
                }
            }
        }
        Ok(ORDER_TIME)
    }

    /// Returns how long it would take until a host's lease has run out; `None` if its segment has no self-fencing.
    pub(super) fn watchdog(&self, host: &Host, lost: &[&Host]) -> Option<Estimate> {
        let options = self.state.fencing_options(host)?;
        options.watchdog.0.as_ref()?;
        Some(self.until_lease_ends(host, options.lease, lost))
    }

    fn until_lease_ends(&self, host: &Host, segment_lease: Millis, lost: &[&Host]) -> Estimate {
        let feeder = self.check_feeder(host, lost)?;
        match host.lease().filter(|lease| lease.stage != LeaseStage::Offered) {
            Some(lease) if feeder.epoch == Some(lease.epoch()) => Ok(ORDER_TIME + lease.wait()),
            // The watchdog is armed only when it is needed, and would be then.
            None if !self.state.wants_watchdog(host) => Ok(ORDER_TIME + Lease::wait_for(segment_lease, USUAL_TIMEOUT)),
            Some(_) | None => {
                let finding = watchdog_unusable(host, "its watchdog is not armed yet").after(UNKNOWN_GRACE);
                Err(Gap::unknown(finding.advise("That takes some seconds. If it lasts, read its feeder's log.", [])))
            }
        }
    }

    fn check_feeder(&self, host: &'a Host, lost: &[&Host]) -> Result<&'a FeederReport, Gap> {
        let unusable = |why: &str, advice| Err(Gap::certain(watchdog_unusable(host, why).advise(advice, [])));
        let Some(feeder) = host.feeder() else { return unusable(NO_FEEDER, START_FEEDER) };
        if !feeder.problem.is_empty() {
            return unusable(&feeder.problem, "Follow the setup in deploy/docs/dark-hosts.md.");
        }
        if !feeder.directory_problem.is_empty() {
            return unusable(&feeder.directory_problem, MOUNT_DIRECTORY);
        }
        if !host.has_drilled_watchdog() {
            let finding = watchdog_unusable(host, "its watchdog has not passed a drill");
            let remedies = [Op::Drain.plain(), Op::Drill.with("--watchdog")];
            return Err(Gap::certain(finding.advise("Run {}, and then {}.", remedies)));
        }
        // A peer must close the mailbox, or the host could go on renewing its lease through it.
        let directory_id = match host.lease() {
            Some(lease) if !lease.directory_id.is_empty() => &lease.directory_id,
            Some(_) | None => &feeder.directory_id,
        };
        let mut peers = self.state.mailbox_peers(host, directory_id);
        if !peers.any(|peer| lost.iter().all(|other| other.id != peer.id)) {
            return unusable("no other host that is up sees its mailbox directory", MOUNT_DIRECTORY);
        }
        Ok(feeder)
    }

    /// Returns how many of these voters would see a hang by the BMC heartbeat, and the finding in case they are too few.
    /// Returns `None` if the segment has no BMC heartbeat.
    pub(super) fn count_timer_readers(&self, host: &Host, surviving: &[&Voter<'_>]) -> Option<(usize, Finding)> {
        if !self.state.fencing_options(host)?.bmc_heartbeat {
            return None;
        }
        let unused = |why: &str, advice| {
            let text = format!("the BMC heartbeat of host {} does not count: {why}", host.id);
            Finding::note(Code::BmcHeartbeatUnused, host, text).advise(advice, [])
        };
        let Some(feeder) = host.feeder() else { return Some((0, unused(NO_FEEDER, START_FEEDER))) };
        let advice = "It needs /dev/ipmi0 on the host, and the driver ipmi for its BMC.";
        if !feeder.timer_problem.is_empty() {
            return Some((0, unused(&feeder.timer_problem, advice)));
        }
        let results = surviving.iter().filter_map(|voter| voter.seen()?.timers.get(&host.id));
        let (successes, failures): (Vec<&str>, Vec<&str>) = results.map(String::as_str).partition(|why| why.is_empty());
        Some((successes.len(), unused(failures.first().unwrap_or(&"it has not been read yet"), advice)))
    }

    /// Reports what is the matter with a host's fallbacks right now.
    pub(super) fn report_present(&self, host: &Host, findings: &mut Findings) {
        let id = &host.id;
        // The forecast stops at a host's own obstacle, and would name these only once that is removed.
        if let Some(access) = self.access(host).map(ToString::to_string) {
            for (controller, seen) in &self.observations.controllers {
                if let Some(why) = seen.ceph_checks.get(&access).filter(|why| !why.is_empty()) {
                    findings.add(ceph_unusable(*controller, why));
                }
            }
        }
        if host.has_armed_watchdog() && host.lease().is_none() {
            let text = format!("host {id} has not confirmed that its watchdog is disarmed");
            let advice = "Let its agent reach a quorum. Until then, do not take its mailbox directory away.";
            findings.add(Finding::note(Code::WatchdogStillArmed, host, text).advise(advice, []));
        }
        let Some(blocklisting) = host.blocklisting() else { return };
        if blocklisting.stage == BlocklistStage::Vanished {
            let text = format!("host {id} is missing from Ceph's blocklist, and may be running");
            findings.add(Finding::new(Code::BlocklistVanished, host, text).advise("Power it off now.", []));
        } else if !blocklisting.trouble.is_empty() {
            let why = &blocklisting.trouble;
            let text = format!("the entries of host {id} in Ceph's blocklist cannot be read or changed: {why}");
            findings.add(
                Finding::new(Code::BlocklistFailing, host, text).advise("Repair the leader's access to Ceph.", []),
            );
        }
        if blocklisting.is_only_proof() {
            let text = format!("host {id} is blocklisted in Ceph, and is not proven off");
            let finding = Finding::new(Code::OnlyBlocklisted, host, text);
            findings.add(finding.advise("Power it off by hand, then run {}.", [Op::ConfirmDead.with_reason()]));
        }
    }
}

fn watchdog_unusable(host: &Host, why: &str) -> Finding {
    Finding::new(Code::WatchdogUnusable, host, format!("host {} cannot fence itself: {why}", host.id))
}

fn ceph_unusable(controller: ControllerId, why: &str) -> Finding {
    Finding::new(Code::CephUnusable, controller, format!("{controller} could not blocklist a host in Ceph: {why}"))
        .advise("Give it librbd, a ceph.conf and a keyring, as deploy/docs/dark-hosts.md shows.", [])
}
