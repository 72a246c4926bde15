//! The forecast of Ceph fencing: whether a host would be blocklisted, which guests that recovers, and what it breaks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::voters::Voter;
use super::{Estimate, Gap, protected_guests};
use crate::fallback::{BlocklistStage, CephAccess};
use crate::health::protection::{Code, Observations};
use crate::health::{Finding, Findings, Operation as Op, RESTART_GRACE, Subject, UNKNOWN_GRACE};
use crate::id::{ControllerId, HostId, InstanceId};
use crate::names::named;
use crate::state::{Host, Instance, State};
use crate::store::Store;
use crate::time::Millis;

/// From the permit until the entries are read back.
const ORDER_TIME: Millis = Millis(3000);

/// What Ceph fencing would achieve for one host.
pub(super) struct CephForecast {
    /// The time until it would be listed; `None` if it would not be, because it has no guest to recover.
    pub(super) estimate: Option<Estimate>,
    /// Its protected guests that write only to Ceph, each with the reason why it would wait all the same.
    pub(super) guests: BTreeMap<InstanceId, Option<Gap>>,
    /// Whether those are all of its protected guests.
    pub(super) has_no_other_guests: bool,
}

pub(super) struct CephForecaster<'a> {
    state: &'a State,
    observations: &'a Observations,
    /// The hosts that Ceph knows by each address.
    users: BTreeMap<String, Vec<&'a HostId>>,
}

impl<'a> CephForecaster<'a> {
    pub(super) fn new(state: &'a State, observations: &'a Observations) -> Self {
        let mut users: BTreeMap<String, Vec<&HostId>> = BTreeMap::new();
        if state.segments().any(|segment| segment.policy.fencing.ceph.0.is_some()) {
            for host in state.hosts() {
                for address in BTreeSet::from_iter(host.all_ceph_addresses()) {
                    users.entry(address.clone()).or_default().push(&host.id);
                }
            }
        }
        Self { state, observations, users }
    }

    /// Returns `None` if the host's segment has no Ceph fencing.
    pub(super) fn forecast(
        &self,
        host: &Host,
        surviving: &[&Voter<'_>],
        findings: &mut Findings,
    ) -> Option<CephForecast> {
        let access = self.state.ceph_access(host)?;
        let protected = protected_guests(self.state, self.observations, host);
        let in_ceph = protected.iter().filter(|id| self.state.is_only_in_ceph(**id, host));
        let mut guests: BTreeMap<InstanceId, Option<Gap>> = in_ceph.map(|id| (*id, None)).collect();
        let has_no_other_guests = guests.len() == protected.len();

        let estimate = match self.addresses(host) {
            Err(gap) => Some(Err(gap)),
            Ok(_) if !self.state.knows_ceph_clients() => Some(self.check_access(access, surviving)),
            Ok(_) if protected.is_empty() => None,
            Ok(_) if guests.is_empty() => {
                let text = format!(
                    "host {} would not be blocklisted in Ceph, because each of its protected guests also writes elsewhere",
                    host.id
                );
                let advice = "Move all their disks to RBD, or give the host outlets or self-fencing.";
                Some(Err(Gap::certain(Finding::note(Code::NotBlockable, host, text).advise(advice, []))))
            }
            Ok(addresses) => {
                for (id, gap) in &mut guests {
                    *gap = self.check_clients(host, *id, &addresses);
                }
                self.report_bystanders(host, &guests, findings);
                Some(self.check_access(access, surviving))
            }
        };
        Some(CephForecast { estimate, guests, has_no_other_guests })
    }

    /// Returns the addresses at which a host could be listed.
    fn addresses(&self, host: &Host) -> Result<BTreeSet<String>, Gap> {
        let id = &host.id;
        let other_user = |address: &str| self.users.get(address)?.iter().copied().find(|other| *other != id);
        let addresses = self.state.own_ceph_addresses(host, other_user).map_err(|why| {
            let advice = if host.ceph_clients().is_empty() {
                "It does so once a protected guest of its segment has an RBD disk. If none will, switch Ceph fencing off."
            } else {
                "Let each host reach Ceph from a primary address of its own, and compare the segment's fsid with 'ceph fsid'."
            };
            let text = format!("host {id} cannot be blocklisted in Ceph: {why}");
            Gap::certain(Finding::new(Code::NotBlockable, host, text).advise(advice, []))
        })?;
        let mut servers = self.observations.controllers.values().flat_map(|seen| &seen.metadata_servers);
        if let Some(address) = servers.find(|address| addresses.contains(*address)) {
            let text = format!("host {id} is not blocklisted while Ceph hears its metadata server at {address}");
            let advice = "An entry would take CephFS down. Move that server to another machine or address.";
            // A host that has lost its power is listed once Ceph misses the server.
            return Err(Gap::unknown(Finding::new(Code::NotBlockable, host, text).advise(advice, [])));
        }
        Ok(addresses)
    }

    /// The leader does the blocklisting, and any voter may lead by then.
    fn check_access(&self, access: &CephAccess, surviving: &[&Voter<'_>]) -> Estimate {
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

    /// Returns why entries for these addresses would be no proof for a guest.
    fn check_clients(&self, host: &Host, id: InstanceId, addresses: &BTreeSet<String>) -> Option<Gap> {
        // A guest that is down has no forecast, and a finding of its own.
        if self.state.instance(&id).is_some_and(|guest| guest.recovery.is_some() || !guest.state.is_here()) {
            return None;
        }
        let name = self.name_of(host, id);
        let waits = |why: &str| {
            let text = format!("Ceph fencing of {} would not recover {name}: {why}", host.id);
            Finding::new(Code::CephClientUnlisted, Subject::guest(id, &name), text).after(UNKNOWN_GRACE)
        };
        let Some(clients) = host.ceph_usage().and_then(|usage| usage.guests.get(&id)) else {
            let finding = waits("its agent has not reported its Ceph client").note_unless(false);
            return Some(Gap::unknown(finding.advise("If that lasts, upgrade the agent.", [])));
        };
        let Some(why) = clients.why_not_blocked_by(addresses) else {
            if clients.problem.is_empty() {
                return None;
            }
            // The recovery would still be tried, since every known client is listed.
            let text = format!("Ceph fencing of {} could miss a writer of {name}: {}", host.id, clients.problem);
            let finding = Finding::new(Code::CephClientUnlisted, Subject::guest(id, &name), text).after(UNKNOWN_GRACE);
            return Some(Gap::unknown(finding.advise("Check its images with 'rbd info' and 'rbd status'.", [])));
        };
        let advice = "Compare 'rbd status' and 'rbd lock ls' of its images with its host's primary address. A live \
                      migration gives it a new client.";
        let finding = waits(&why).advise(advice, []);
        Some(if clients.is_seen { Gap::certain(finding) } else { Gap::unknown(finding) })
    }

    fn name_of(&self, host: &Host, id: InstanceId) -> String {
        match self.observations.servers_of(host).iter().find(|server| server.id == id) {
            Some(server) => server.name.clone(),
            None => self.state.guest_name(&id),
        }
    }

    /// Names the guests and mounts that a host's entries would cut off from Ceph, beside those that they are meant for.
    fn report_bystanders(&self, host: &Host, meant: &BTreeMap<InstanceId, Option<Gap>>, findings: &mut Findings) {
        let Some(usage) = host.ceph_usage() else { return };
        let mut users: BTreeSet<InstanceId> = usage.guests.keys().copied().collect();
        let running = self.state.instances_of(&host.id).filter(|guest| guest.state.is_here());
        users.extend(running.filter(|guest| uses_ceph(guest, &usage.mounts)).map(|guest| guest.id));
        // A guest that is migrating to this host is assessed on its owner.
        users
            .retain(|id| !meant.contains_key(id) && self.state.instance(id).is_none_or(|guest| guest.owner == host.id));

        let mut broken = Vec::new();
        if !users.is_empty() {
            let names = Vec::from_iter(users.into_iter().map(|id| self.name_of(host, id)));
            broken.push(format!("the disks of {}", named(&names)));
        }
        if !usage.mounts.is_empty() {
            broken.push(format!("the mount of {}", named(&Vec::from_iter(usage.mounts.iter().cloned()))));
        }
        if !broken.is_empty() {
            let text = format!("blocklisting host {} would also break {}", host.id, broken.join(", and "));
            let advice = "Protect such guests and keep all their disks in RBD, or move them to another host.";
            findings.add(Finding::note(Code::BlocklistBreaks, host, text).advise(advice, []));
        }
    }

    /// Reports what is the matter with a host's entries right now.
    pub(super) fn report_present(&self, host: &Host, findings: &mut Findings) {
        let id = &host.id;
        // The forecast stops at a host's own obstacle, and would name these only once that is removed.
        if let Some(access) = self.state.ceph_access(host).map(ToString::to_string) {
            for (controller, seen) in &self.observations.controllers {
                if let Some(why) = seen.ceph_checks.get(&access).filter(|why| !why.is_empty()) {
                    findings.add(ceph_unusable(*controller, why));
                }
            }
        }
        let lost_mounts = &host.fallback_evidence().lost_mounts;
        // A host is admitted only when its entries are gone, and a mount would fail before that.
        if !lost_mounts.is_empty() && host.up_boot().is_some() {
            let mounts = named(&Vec::from_iter(lost_mounts.iter().cloned()));
            let text = format!("host {id} booted while Ceph still refused it, and has not mounted {mounts}");
            let advice = "Ceph accepts it again. Run 'mount -a' on {name}, or reboot it.";
            findings.add(Finding::new(Code::MountLost, host, text).advise(advice, []).after(RESTART_GRACE));
        }
        let Some(blocklisting) = host.blocklisting() else { return };
        if blocklisting.stage == BlocklistStage::Vanished {
            let text = format!("host {id} is missing from Ceph's blocklist, and may be running");
            findings.add(Finding::new(Code::BlocklistVanished, host, text).advise("Power it off now.", []));
        } else if !blocklisting.trouble.is_empty() {
            let why = &blocklisting.trouble;
            let text = format!("the entries of host {id} in Ceph's blocklist cannot be read or changed: {why}");
            findings.add(
                Finding::new(Code::BlocklistFailing, host, text)
                    .advise("Correct that cause. The leader keeps trying.", []),
            );
        }
        if blocklisting.is_only_proof() {
            let text = format!("host {id} is blocklisted in Ceph, and is not proven off");
            let finding = Finding::new(Code::OnlyBlocklisted, host, text);
            findings.add(finding.advise("Power it off by hand, then run {}.", [Op::ConfirmDead.with_reason()]));
        }
    }
}

/// Returns whether a guest has an RBD disk, or a disk on one of these mounts.
fn uses_ceph(guest: &Instance, mounts: &BTreeSet<String>) -> bool {
    let Some(details) = guest.details.as_ref() else { return false };
    // Of an unprotected guest the log has only the exclusive disks.
    for file in details.exclusive_disks.iter().chain(&details.files) {
        let is_rbd = file.path.starts_with("rbd:") || file.path.starts_with("/dev/rbd");
        if is_rbd || mounts.iter().any(|mount| Path::new(&file.path).starts_with(mount)) {
            return true;
        }
    }
    details.network_disks.iter().any(|disk| matches!(disk.store, Store::Ceph(_)))
}

fn ceph_unusable(controller: ControllerId, why: &str) -> Finding {
    Finding::new(Code::CephUnusable, controller, format!("{controller} could not blocklist a host in Ceph: {why}"))
        .advise(
            "Give it librbd, a ceph.conf and a keyring, as \
             /usr/share/doc/quorumfence/deploy/docs/fencing/dark-hosts.md shows.",
            [],
        )
        // One check can fail while Ceph's monitors elect a leader.
        .after(UNKNOWN_GRACE)
}
