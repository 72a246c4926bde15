//! Storage check: whether the hosts of a segment reach the same storage, and what could not be checked.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    HeartbeatSetting, Host, HostId, Segment, Store, StoreNeed, StoreReading, StoreStatus, Version, pinned, store_needs,
};

use super::{Check, ClusterView, Finding, named};

/// Returns `None` if no guest has shared storage and nothing is wrong.
pub(super) fn check(cluster: &ClusterView) -> Option<Check> {
    let mut findings = Vec::new();
    let mut stores = BTreeSet::new();
    for segment in &cluster.segments {
        let members = cluster.hosts.iter().filter(|host| host.segment() == Some(&segment.id));
        let members: BTreeMap<&HostId, &Host> = members.map(|host| (&host.id, host)).collect();
        let needs = needs_of(cluster, segment, &members);
        let has_duties = !needs.is_empty() || !segment.policy.storage_heartbeat.is_unset();
        for host in members.values().filter(|host| host.up_boot().is_some()) {
            let Some(report) = host.storage() else {
                findings.extend(has_duties.then(|| outdated(cluster, &host.id)));
                continue;
            };
            for (need, guests) in &needs {
                findings.extend(
                    report.stores.get(&need.store).and_then(|reading| of_reading(&host.id, need, reading, guests)),
                );
            }
            for (place, link) in &report.shared_links {
                findings.extend(shared_link(segment, &host.id, place, link));
            }
        }
        findings.extend(unshared_heartbeats(segment, &members));
        stores.extend(needs.into_keys().map(|need| need.store));
    }
    let seen = format!("protected guests use {} shared store(s)", stores.len());
    (!stores.is_empty() || !findings.is_empty()).then_some(Check { name: "storage", seen, findings })
}

/// Returns what the guests that could leave their hosts need, each need with the names of its guests.
fn needs_of(
    cluster: &ClusterView,
    segment: &Segment,
    members: &BTreeMap<&HostId, &Host>,
) -> BTreeMap<StoreNeed, Vec<String>> {
    let mut needs: BTreeMap<StoreNeed, Vec<String>> = BTreeMap::new();
    for guest in cluster.instances.iter().filter(|guest| guest.ha_enabled && !guest.tracking.undefined) {
        let Some(owner) = members.get(&guest.owner).filter(|_| pinned(guest, &segment.placement).is_none()) else {
            continue;
        };
        for need in store_needs(guest, &segment.placement, Some(owner)) {
            needs.entry(need).or_default().push(guest.name.clone());
        }
    }
    needs
}

fn of_reading(host: &HostId, need: &StoreNeed, reading: &StoreReading, guests: &[String]) -> Option<Finding> {
    let store = &need.store;
    let problem = &reading.problem;
    if let Some(objection) = need.objection(reading) {
        let meaning = format!("The cluster does not start {} there.", named(guests));
        let finding = Finding::warning(format!("{host} {objection}"), meaning, advice(store, reading.status));
        // Each cause has its own repair.
        let cause = if problem.is_empty() { "they do not see the same one" } else { problem };
        let plural = format!("hosts cannot use the {store} for {} ({cause})", named(guests));
        return Some(finding.grouped_as(plural, host));
    }
    if reading.identity.is_empty() {
        let mut meaning =
            format!("The cluster would start {} there, even if it is other storage or does not work.", named(guests));
        if matches!(store, Store::Ceph(_)) {
            meaning += " A dead host's lock would delay the first write by up to 30 s.";
        }
        let what = format!("{host} cannot check the {store}: {problem}");
        let finding = Finding::warning(
            what,
            meaning,
            "Remove the cause, or make sure by hand that all hosts have the same storage there.",
        );
        return Some(finding.grouped_as(format!("hosts cannot check the {store}"), host));
    }
    (need.is_written && !problem.is_empty()).then(|| {
        Finding::warning(
            format!("on {host}, the key for the {store} is too weak: {problem}"),
            format!("After a crash, every write of {} may fail.", named(guests)),
            "Change them with 'ceph auth caps', and keep those that the key has for other pools.",
        )
        .grouped_as(format!("hosts have a key for the {store} that is too weak"), host)
    })
}

fn advice(store: &Store, status: StoreStatus) -> &'static str {
    match (store, status) {
        (Store::Folder { .. }, StoreStatus::Reached | StoreStatus::Missing) => {
            "Mount the same storage there. If the folder is local, take it out of the segment's --shared-storage. If you \
             have replaced the storage on purpose, start each guest once with 'virsh start'."
        }
        (Store::Device(_), StoreStatus::Reached) => {
            "Give the guest a name that is the same on all hosts, such as one in /dev/disk/by-id."
        }
        (Store::Device(_), StoreStatus::Missing) => {
            "Present the LUN to that host, or activate the logical volume there."
        }
        (Store::Ceph(_), StoreStatus::Reached | StoreStatus::Missing) => {
            "Give that host the same Ceph configuration and libvirt secret as the guest's own."
        }
        _ => "Repair it; the host notices by itself.",
    }
}

fn outdated(cluster: &ClusterView, host: &HostId) -> Finding {
    let advice = if cluster.version < Version::IDENTIFIES_STORAGE {
        "Upgrade all controllers and agents, and run 'quorumfence cluster upgrade'."
    } else {
        "Upgrade and restart its agent."
    };
    let meaning = "A guest may be started there on another disk of the same name.";
    Finding::warning(format!("{host} does not check its storage"), meaning, advice)
        .grouped_as("hosts do not check their storage", host)
}

fn unshared_heartbeats(segment: &Segment, members: &BTreeMap<&HostId, &Host>) -> Option<Finding> {
    let HeartbeatSetting::Directory(path) = &*segment.policy.storage_heartbeat else { return None };
    let store = Store::Folder { path: path.clone(), mount: String::new() };
    let identities = members.iter().filter_map(|(id, host)| Some((id, &host.storage()?.stores.get(&store)?.identity)));
    let mut known = identities.filter(|(_, identity)| !identity.is_empty());
    let (first, expected) = known.next()?;
    let (other, _) = known.find(|(_, identity)| *identity != expected)?;
    Some(Finding::warning(
        format!("{first} and {other} do not see the same heartbeat directory {path}"),
        "They cannot read each other's storage heartbeats, so these neither prevent nor hasten a fence.",
        "Choose a directory on storage that all hosts of the segment share.",
    ))
}

/// Returns what follows from a place that a host reaches over the same link as the controllers.
fn shared_link(segment: &Segment, host: &HostId, place: &str, link: &str) -> Vec<Finding> {
    let has_mailboxes = segment.policy.fencing.watchdog.0.as_deref() == Some(place);
    let heartbeats = &*segment.policy.storage_heartbeat;
    let has_heartbeats = !has_mailboxes || matches!(heartbeats, HeartbeatSetting::Directory(path) if path == place);
    let mut findings = Vec::from_iter(has_mailboxes.then(|| lease_over_one_link(host, place, link)));
    findings.extend(has_heartbeats.then(|| heartbeats_over_one_link(host, place, link)));
    findings
}

fn lease_over_one_link(host: &HostId, place: &str, link: &str) -> Finding {
    Finding::warning(
        format!("{host} reaches both the controllers and its mailbox in {place} over {link}"),
        "An outage of that link closes both channels of its lease. If that outlasts the lease, the healthy host resets.",
        "Give the storage a network of its own, or bond the link over two switches.",
    )
    .grouped_as("hosts renew their watchdog's lease over a single link", host)
}

fn heartbeats_over_one_link(host: &HostId, place: &str, link: &str) -> Finding {
    Finding::warning(
        format!("{host} reaches both the controllers and {place} over {link}"),
        "An outage of that link stops both kinds of heartbeat, so 15 s of it can get a healthy host powered off.",
        "Give the storage a network of its own, or switch storage heartbeats off, or make sure that the link outlives the \
         reboot of a switch.",
    )
    .grouped_as("hosts send network and storage heartbeats over one link", host)
}

#[cfg(test)]
mod tests {
    use super::super::sample::cluster;
    use super::*;

    #[test]
    fn a_shared_link_is_explained_by_what_the_place_is_used_for() {
        let mut segment = cluster().segments.remove(0);
        let host: HostId = "a".parse().unwrap();
        let found = |segment: &Segment| {
            Vec::from_iter(shared_link(segment, &host, "/srv/ha", "eno1").into_iter().map(|finding| finding.what))
        };
        let heartbeats = "a reaches both the controllers and /srv/ha over eno1";
        let mailbox = "a reaches both the controllers and its mailbox in /srv/ha over eno1";
        assert_eq!(found(&segment), [heartbeats]);
        segment.policy.fencing.watchdog.0 = Some("/srv/ha".into());
        assert_eq!(found(&segment), [mailbox]);
        *segment.policy.storage_heartbeat = HeartbeatSetting::Directory("/srv/ha".into());
        assert_eq!(found(&segment), [mailbox, heartbeats]);
    }
}
