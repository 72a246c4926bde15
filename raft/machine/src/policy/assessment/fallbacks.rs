//! Assessment of fallbacks: what Ceph fencing, self-fencing and the BMC heartbeat would achieve for a host.

use std::collections::BTreeMap;

use super::devices::Lack;
use super::voters::Voter;
use super::{Findings, is_assessed};
use crate::protection::{Code, Finding, Observations, Outlook};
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

    /// The same for all that are protected.
    pub(super) fn covers_all(&self, host: &Host) -> bool {
        let guests = self.state.instances_of(&host.id).filter(|guest| is_assessed(guest)).map(|guest| guest.id);
        let servers = self.observations.servers.get(&host.id).into_iter().flatten().filter(|server| server.is_opted_in);
        guests.chain(servers.map(|server| server.id)).all(|id| self.covers(host, id))
    }

    /// Returns how long it would take to blocklist a host; `None` if its segment has no Ceph fencing.
    pub(super) fn blocklist(&self, host: &Host, surviving: &[&Voter<'_>]) -> Option<Result<Millis, Lack>> {
        let access = self.access(host)?;
        let id = &host.id;
        let sharer = |address: &str| self.ceph_users.get(address)?.iter().copied().find(|other| *other != id);
        if let Err(why) = self.state.blockable_unless_shared(host, sharer) {
            let advice = if host.ceph_clients().is_empty() {
                "It does so once a protected guest of its segment has an RBD disk. If none will, switch Ceph fencing off."
            } else {
                "Give each host an address of its own, and compare the segment's fsid with 'ceph fsid'."
            };
            let text = format!("host {id} cannot be blocklisted in Ceph: {why}");
            return Some(Err(Lack::certain(Finding::new(Code::NotBlockable, id, text, advice))));
        }
        // The leader does it, and any voter may lead by then.
        for voter in surviving {
            let Some(seen) = voter.seen() else { continue };
            let controller = voter.id();
            match seen.ceph_checks.get(&access.to_string()) {
                Some(why) if why.is_empty() => {}
                Some(why) => {
                    let finding = ceph_unusable(controller, why);
                    let leads = self.observations.leader == Some(controller);
                    return Some(Err(if leads { Lack::certain(finding) } else { Lack::possible(finding) }));
                }
                None => {
                    let text = format!("{controller} has not checked its access to Ceph yet");
                    let finding = Finding::new(Code::CephUnusable, controller, text, "That takes some seconds.");
                    return Some(Err(Lack::possible(finding.needs_person_if(false))));
                }
            }
        }
        Some(Ok(ORDER_TIME))
    }

    /// Returns how long it would take until a host's lease has run out; `None` if its segment has no self-fencing.
    pub(super) fn watchdog(&self, host: &Host, lost: &[&Host]) -> Option<Result<Millis, Lack>> {
        let options = self.state.fencing_options(host).filter(|options| options.watchdog.0.is_some())?;
        let id = &host.id;
        let finding = |why: &str, advice: &str| {
            Finding::new(Code::WatchdogUnusable, id, format!("host {id} cannot fence itself: {why}"), advice)
        };
        let feeder = match self.check_feeder(host, lost) {
            Ok(feeder) => feeder,
            Err((why, advice)) => return Some(Err(Lack::certain(finding(&why, &advice)))),
        };
        Some(match host.lease().filter(|lease| lease.stage != LeaseStage::Offered) {
            Some(lease) if feeder.epoch == Some(lease.epoch()) => Ok(ORDER_TIME + lease.wait()),
            None if !self.state.wants_watchdog(host) => Ok(ORDER_TIME + Lease::wait_for(options.lease, USUAL_TIMEOUT)),
            Some(_) | None => {
                let finding = finding("its watchdog is not armed yet", "That takes some seconds.");
                Err(Lack::possible(finding.needs_person_if(false)))
            }
        })
    }

    /// Returns a feeder's report, or what is wrong and what to do.
    fn check_feeder(&self, host: &'a Host, lost: &[&Host]) -> Result<&'a FeederReport, (String, String)> {
        let feeder = host.feeder().ok_or_else(|| (NO_FEEDER.into(), START_FEEDER.into()))?;
        if !feeder.problem.is_empty() {
            return Err((feeder.problem.clone(), "Follow the setup in deploy/docs/dark-hosts.md.".into()));
        }
        if !feeder.directory_problem.is_empty() {
            return Err((feeder.directory_problem.clone(), MOUNT_DIRECTORY.into()));
        }
        if !host.has_drilled_watchdog() {
            let id = &host.id;
            let advice =
                format!("Run 'quorumfence host drain {id}', and then 'quorumfence fence drill {id} --watchdog'.");
            return Err(("its watchdog has not passed a drill".into(), advice));
        }
        let directory_id = host.lease().map(|lease| &lease.directory_id).filter(|id| !id.is_empty());
        let mut peers = self.state.mailbox_peers(host, directory_id.unwrap_or(&feeder.directory_id));
        if !peers.any(|peer| lost.iter().all(|other| other.id != peer.id)) {
            return Err(("no other host that is up sees its mailbox directory".into(), MOUNT_DIRECTORY.into()));
        }
        Ok(feeder)
    }

    /// Returns how many of these voters would see a hang by the BMC heartbeat, and the finding in case they are too few.
    pub(super) fn count_timer_readers(&self, host: &Host, surviving: &[&Voter<'_>]) -> Option<(usize, Finding)> {
        self.state.fencing_options(host).filter(|options| options.bmc_heartbeat)?;
        let id = &host.id;
        let notes = Vec::from_iter(surviving.iter().filter_map(|voter| voter.seen()?.timers.get(id)));
        let of_host = host.feeder().map_or(NO_FEEDER, |feeder| &feeder.timer_problem);
        let of_voters = notes.iter().map(|note| note.as_str()).find(|note| !note.is_empty());
        let why = Some(of_host).filter(|why| !why.is_empty()).or(of_voters).unwrap_or("it has not been read yet");
        let advice = match host.feeder() {
            Some(_) => "It needs /dev/ipmi0 on the host, and the driver ipmi for its BMC.",
            None => START_FEEDER,
        };
        let text = format!("the BMC heartbeat of host {id} does not count: {why}");
        let readers = notes.iter().filter(|note| note.is_empty() && of_host.is_empty()).count();
        Some((readers, Finding::new(Code::BmcHeartbeatUnused, id, text, advice).needs_person_if(false)))
    }

    /// Lists what is the matter with a host's fallbacks right now.
    pub(super) fn list_present(&self, host: &Host, findings: &mut Findings) {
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
            findings.add(Finding::new(Code::WatchdogStillArmed, id, text, advice).needs_person_if(false));
        }
        let Some(blocklisting) = host.blocklisting() else { return };
        if blocklisting.stage == BlocklistStage::Vanished {
            let text = format!("host {id} is missing from Ceph's blocklist, and may be running");
            findings.add(Finding::new(Code::BlocklistVanished, id, text, "Power it off now."));
        } else if !blocklisting.trouble.is_empty() {
            let text = format!(
                "the entries of host {id} in Ceph's blocklist cannot be read or changed: {}",
                blocklisting.trouble
            );
            findings.add(Finding::new(Code::BlocklistFailing, id, text, "Repair the leader's access to Ceph."));
        }
        if blocklisting.is_only_proof() {
            let text = format!("host {id} is blocklisted in Ceph, and is not proven off");
            let advice = format!("Power it off by hand, then run 'quorumfence host confirm-dead {id} --reason TEXT'.");
            findings.add(Finding::new(Code::OnlyBlocklisted, id, text, advice));
        }
    }
}

fn ceph_unusable(controller: ControllerId, why: &str) -> Finding {
    let text = format!("{controller} could not blocklist a host in Ceph: {why}");
    let advice = "Give it librbd, a ceph.conf and a keyring, as deploy/docs/dark-hosts.md shows.";
    Finding::new(Code::CephUnusable, controller, text, advice)
}

/// Returns the outlook of a host's levels with a fallback behind them. If both are blocked and the host merely has no
/// such level, the obstacle is the fallback's, since that is what its operator relies on.
pub(super) fn after_levels(by_power: &Outlook, fallback: &Outlook) -> Outlook {
    match (by_power, fallback) {
        (Outlook::Blocked(lack), Outlook::Blocked(_)) if is_absent_level(lack) => fallback.clone(),
        _ => by_power.or(fallback),
    }
}

pub(super) fn is_absent_level(finding: &Finding) -> bool {
    [Code::NoFencingDevice, Code::NoOutlets].contains(&finding.code)
}
