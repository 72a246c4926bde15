//! Checks that the hosts of a segment reach the same storage. The forecast says whether a guest has a target left.

use std::collections::{BTreeMap, BTreeSet};

use crate::health::losses::hosts_by_segment;
use crate::health::protection::Code;
use crate::health::{Finding, Findings, Operation as Op};
use crate::names::named;
use crate::segment::Segment;
use crate::state::{Host, State, pinned, store_needs};
use crate::store::{HeartbeatSetting, Store, StoreNeed, StoreReading, StoreStatus};
use crate::switches::RecoverySwitch;
use crate::version::Version;

pub(super) fn check(state: &State, findings: &mut Findings) {
    for (segment, hosts) in hosts_by_segment(state) {
        let needs = needs_of(state, segment, &hosts);
        for host in hosts.iter().filter(|host| host.up_boot().is_some()) {
            let Some(report) = host.storage() else {
                if !needs.is_empty() || !segment.policy.storage_heartbeat.is_unset() {
                    findings.push(without_checks(state, host));
                }
                continue;
            };
            for (need, guests) in &needs {
                if let Some(reading) = report.stores.get(&need.store) {
                    check_reading(host, need, reading, guests, findings);
                }
            }
            if segment.platform.is_nova() {
                report.stores.iter().for_each(|(store, reading)| check_ceph_of_nova(host, store, reading, findings));
            }
            if state.is_switched_on(&host.id, RecoverySwitch::ReleaseFileLocks) {
                check_file_clients(state, segment, host, findings);
            }
            for (place, link) in &report.shared_links {
                check_shared_link(segment, host, place, link, findings);
            }
        }
        if let Some(finding) = unshared_heartbeats(segment, &hosts) {
            findings.push(finding);
        }
    }
}

/// Finds a mount with guests' disks whose locks would outlast the host, although its segment has opted in.
fn check_file_clients(state: &State, segment: &Segment, host: &Host, findings: &mut Findings) {
    let guests = state.instances_of(&host.id).filter(|guest| guest.ha_enabled);
    let mut mounts =
        BTreeSet::from_iter(guests.flat_map(|guest| guest.locked_files(host)).map(|(file, _)| &file.mount));
    if segment.platform.is_nova() {
        // The files of Nova's servers are not known.
        mounts.extend(state.definitions_on(&host.id).into_iter().flat_map(|row| row.report.file_clients.keys()));
    }
    let mut problems = Vec::new();
    for mount in mounts {
        match state.file_client(&host.id, mount) {
            Some(Ok(_)) => {}
            Some(Err(why)) => problems.push(format!("For '{mount}', {why}.")),
            None => problems.push(format!("Its agent has reported no client of NFS 4 or CephFS for '{mount}'.")),
        }
    }
    if !problems.is_empty() {
        let text = format!("the file locks of {} would not be released", host.id);
        findings.push(Finding::hint(Code::LocksNotReleased, host, text).detail(&problems.join(" ")));
    }
}

/// Returns what the guests that could leave their hosts need, each need with the names of its guests.
fn needs_of(state: &State, segment: &Segment, hosts: &[&Host]) -> BTreeMap<StoreNeed, Vec<String>> {
    let mut needs: BTreeMap<StoreNeed, Vec<String>> = BTreeMap::new();
    for host in hosts {
        for guest in state.instances_of(&host.id) {
            if !guest.ha_enabled || guest.tracking.undefined || pinned(guest, &segment.placement).is_some() {
                continue;
            }
            for need in store_needs(guest, &segment.placement, Some(host)) {
                needs.entry(need).or_default().push(guest.name.clone());
            }
        }
    }
    needs
}

fn check_reading(host: &Host, need: &StoreNeed, reading: &StoreReading, guests: &[String], findings: &mut Findings) {
    let id = &host.id;
    let store = &need.store;
    let problem = &reading.problem;
    if let Some(objection) = need.objection(reading) {
        // Each cause has its own repair, so hosts are grouped by it.
        let cause = if problem.is_empty() { "they do not see the same one" } else { problem };
        let finding = Finding::hint(Code::StorageDiffers, host, format!("{id} {objection}"))
            .plural(format!("hosts cannot use the {store} for {} ({cause})", named(guests)))
            .meaning(format!("The cluster does not start {} there.", named(guests)));
        findings.push(finding.advise(repair(store, reading.status), []));
    } else if !reading.is_identified() {
        let mut meaning =
            format!("The cluster would start {} there, even if it is other storage or does not work.", named(guests));
        if matches!(store, Store::Ceph(_)) {
            meaning += " A dead host's lock would delay the first write by up to 30 s.";
        }
        let finding = Finding::hint(Code::StorageDiffers, host, format!("{id} cannot check the {store}: {problem}"))
            .plural(format!("hosts cannot check the {store}"))
            .advise("Remove the cause, or make sure by hand that all hosts have the same storage there.", []);
        findings.push(finding.meaning(meaning));
    }
}

/// The agents remove a dead compute host's RBD locks. QEMU's container may have Ceph's library while its host has none.
fn check_ceph_of_nova(host: &Host, store: &Store, reading: &StoreReading, findings: &mut Findings) {
    // A store that fails has its own finding.
    if matches!(store, Store::Ceph(_)) && !reading.is_identified() && reading.status != StoreStatus::Failed {
        let text = format!("{} cannot check the {store}: {}", host.id, reading.problem);
        let finding = Finding::hint(Code::StorageDiffers, host, text)
            .plural(format!("hosts cannot check the {store} ({})", reading.problem))
            .meaning("Its agent cannot remove a dead host's RBD locks, so an evacuated server may be unable to write.");
        findings.push(finding.advise("Remove the cause; the host notices by itself.", []));
    }
}

fn repair(store: &Store, status: StoreStatus) -> &'static str {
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

fn without_checks(state: &State, host: &Host) -> Finding {
    let finding = Finding::hint(Code::StorageDiffers, host, format!("{} does not check its storage", host.id))
        .plural("hosts do not check their storage")
        .meaning("A guest may be started there on another disk of the same name.");
    if state.version() < Version::IDENTIFIES_STORAGE {
        finding.advise("Upgrade all controllers and agents, and run {}.", [Op::Upgrade.plain()])
    } else {
        finding.advise("Upgrade and restart its agent.", [])
    }
}

fn unshared_heartbeats(segment: &Segment, hosts: &[&Host]) -> Option<Finding> {
    let HeartbeatSetting::Directory(path) = &*segment.policy.storage_heartbeat else { return None };
    let store = Store::Folder { path: path.clone(), mount: String::new() };
    let identities = hosts.iter().filter_map(|host| Some((*host, &host.storage()?.stores.get(&store)?.identity)));
    let mut known = identities.filter(|(_, identity)| !identity.is_empty());
    let (first, expected) = known.next()?;
    let (other, _) = known.find(|(_, identity)| *identity != expected)?;
    let text = format!("{} and {} do not see the same heartbeat directory {path}", first.id, other.id);
    let finding = Finding::hint(Code::StorageDiffers, other, text)
        .meaning("They cannot read each other's storage heartbeats, so these neither prevent nor hasten a fence.");
    Some(finding.advise("Choose a directory on storage that all hosts of the segment share.", []))
}

/// Says what follows from a place that a host reaches over the same link as the controllers.
fn check_shared_link(segment: &Segment, host: &Host, place: &str, link: &str, findings: &mut Findings) {
    let id = &host.id;
    let has_mailboxes = segment.policy.fencing.watchdog.0.as_deref() == Some(place);
    if has_mailboxes {
        let text = format!("{id} reaches both the controllers and its mailbox in {place} over {link}");
        let finding = Finding::hint(Code::SharedLink, host, text)
            .plural("hosts renew their watchdog's lease over a single link")
            .advise("Give the storage a network of its own, or bond the link over two switches.", []);
        findings.push(finding.meaning(
            "An outage of that link closes both channels of its lease. If that outlasts the lease, the healthy host resets.",
        ));
    }
    if !has_mailboxes
        || matches!(&*segment.policy.storage_heartbeat, HeartbeatSetting::Directory(path) if path == place)
    {
        let text = format!("{id} reaches both the controllers and {place} over {link}");
        let advice = "Give the storage a network of its own, or switch storage heartbeats off, or make sure that the link \
                      outlives the reboot of a switch.";
        findings.push(Finding::hint(Code::SharedLink, host, text).advise(advice, []));
    }
}
