//! Report limits: fits a host's inventory into one report, so that no guest can block the reporting of others.
//!
//! A report that has no room for all definitions carries those that the log lacks, and digests of the rest.

use std::collections::BTreeMap;

use quorumfence_drivers::order::Domain;
use quorumfence_machine::{Custody, InstanceId, Location, Ownership};
use quorumfence_proto::CONTROL_MESSAGE_BYTES_MAX;

/// Most protected guests on one host.
const GUESTS_MAX: usize = 1000;

/// Room for the rows of a report. The rest of the frame is for what the host offers and for the results of requests.
const ROWS_BYTES_MAX: usize = CONTROL_MESSAGE_BYTES_MAX - (512 << 10);

/// Room for the rows without their definitions. It leaves room for the largest definition.
const DETAILS_BYTES_MAX: usize = 2 << 20;

/// Upper bounds of what protobuf adds to the texts of a row, and to those of one of its files or needs.
const ROW_BYTES: usize = 126;
const ITEM_BYTES: usize = 16;

/// Refuses protection to the guests that are past a limit, and leaves out the definitions for which there is no room.
///
/// `reported` has the digests of the last report. Returns whether it has refused a guest.
pub(crate) fn fit(domains: &mut [Domain], custody: &Custody, reported: &BTreeMap<InstanceId, u64>) -> bool {
    let tagged = domains.iter().filter(|domain| domain.ha_enabled).count();
    // A newcomer is refused, and never takes the place of a guest that is protected already.
    let is_protected = |id| custody.guests.get(&id).is_some_and(|known| known.protected && !is_elsewhere(known));
    domains.sort_by_key(|domain| {
        (!is_protected(domain.instance), !domain.ha_enabled, !domain.state.is_here(), domain.instance)
    });
    let (mut protected, mut bytes) = (0, 0);
    for domain in domains.iter_mut() {
        if domain.ha_enabled && protected >= GUESTS_MAX {
            refuse(domain, format!("its host has {GUESTS_MAX} protected guests already, which is the limit"));
        } else if domain.ha_enabled && bytes + size(domain) > DETAILS_BYTES_MAX {
            refuse(domain, format!("the disk paths of its host's guests take more than {DETAILS_BYTES_MAX} bytes"));
        }
        if bytes + size(domain) > DETAILS_BYTES_MAX {
            domain.details.exclusive_disks.clear();
            // A protected guest that is this large was refused above.
            drop_record(domain);
        }
        protected += usize::from(domain.ha_enabled);
        bytes += size(domain);
    }
    domains.sort_by_key(|domain| {
        let is_wanted = custody.definitions_wanted.contains(&domain.instance);
        let has_changed = reported.get(&domain.instance) != Some(&domain.details.digest);
        (!(is_wanted || has_changed), !domain.ha_enabled, domain.instance)
    });
    for domain in domains {
        if bytes + domain.definition.len() > ROWS_BYTES_MAX {
            domain.definition = String::new();
        }
        bytes += domain.definition.len();
    }
    protected < tagged
}

fn is_elsewhere(known: &Ownership) -> bool {
    matches!(known.location, Location::Elsewhere(_))
}

fn refuse(domain: &mut Domain, why: String) {
    domain.ha_enabled = false;
    domain.details.notes.is_undecided = true;
    domain.details.problem = why;
    drop_record(domain);
}

fn drop_record(domain: &mut Domain) {
    let details = &mut domain.details;
    details.files.clear();
    details.needs.clear();
    details.network_disks.clear();
    details.copied_state.clear();
    *details.disks_digest = None;
    *details.notes.record = None;
}

fn size(domain: &Domain) -> usize {
    let files = domain.details.files.iter().chain(domain.details.exclusive_disks.iter());
    let files = files.map(|file| file.path.len() + file.mount.len() + ITEM_BYTES);
    let needs = domain.details.needs.iter().map(|need| need.name.len() + ITEM_BYTES);
    // The debug form holds every text of a disk, and is longer than its encoding.
    let disks = domain.details.network_disks.iter().map(|disk| format!("{disk:?}").len());
    let copies = domain.details.copied_state.values().map(|failure| failure.len() + ITEM_BYTES);
    let record = domain.details.record().map(|facts| format!("{facts:?}").len());
    let items: usize = files.chain(record).chain(needs).chain(disks).chain(copies).sum();
    ROW_BYTES + domain.name.len() + domain.details.problem.len() + domain.details.notes.unknown_element.len() + items
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{GuestDetails, InstanceState};

    use super::*;

    fn guests(count: usize, bytes: usize) -> Vec<Domain> {
        let guest = |number: usize| Domain {
            instance: InstanceId((number as u128).to_be_bytes()),
            name: format!("vm{number}"),
            state: InstanceState::Running,
            definition: "x".repeat(bytes),
            ha_enabled: true,
            priority: 500,
            memory_mib: 1,
            autostart: false,
            details: GuestDetails::default(),
        };
        (0..count).map(guest).collect()
    }

    #[test]
    fn definitions_that_do_not_fit_one_report_arrive_with_the_next_ones() {
        for (count, bytes, reports) in [(1000, 10_000, 3), (7, 1 << 20, 3)] {
            let all = guests(count, bytes);
            let reported: BTreeMap<InstanceId, u64> = all.iter().map(|guest| (guest.instance, 0)).collect();
            let mut custody = Custody { definitions_wanted: reported.keys().copied().collect(), ..Custody::default() };
            for _ in 0..reports {
                let mut report = all.clone();
                fit(&mut report, &custody, &reported);
                assert!(
                    report.iter().map(|guest| size(guest) + guest.definition.len()).sum::<usize>() <= ROWS_BYTES_MAX
                );
                assert!(report.iter().all(|guest| guest.ha_enabled));
                for sent in report.iter().filter(|guest| !guest.definition.is_empty()) {
                    custody.definitions_wanted.remove(&sent.instance);
                }
            }
            assert_eq!(custody.definitions_wanted.len(), 0);
        }
    }

    #[test]
    fn past_the_limit_the_newcomer_alone_is_refused() {
        let mut all = guests(GUESTS_MAX + 1, 1);
        let known = Ownership { protected: true, location: Location::Here, ..Ownership::default() };
        let guests = all[1..].iter().map(|guest| (guest.instance, known.clone())).collect();
        fit(&mut all, &Custody { guests, ..Custody::default() }, &BTreeMap::new());
        let refused = Vec::from_iter(
            all.iter().filter(|guest| !guest.ha_enabled).map(|guest| (&*guest.name, &*guest.details.problem)),
        );
        assert_eq!(refused, [("vm0", "its host has 1000 protected guests already, which is the limit")]);
    }
}
