//! Inventory cache: keeps vanished domains so that they can be reported as migrated or crashed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use quorumfence_machine::{InstanceId, InstanceState};

use crate::order::Domain;

/// Number of inventories to wait for the event that explains a vanished domain: libvirt's list may be ahead of it.
const LISTS_MAX: u32 = 8;

/// The last inventory, and what vanished from it lately.
#[derive(Debug, Default)]
pub(super) struct InventoryCache(Mutex<BTreeMap<InstanceId, CachedDomain>>);

/// A domain as it was listed last.
#[derive(Debug, Clone)]
struct CachedDomain {
    domain: Domain,
    /// Inventories taken since then.
    lists: u32,
}

impl InventoryCache {
    /// Returns the inventory with the mounts on which running guests opened their files. After `umount -l` a guest goes
    /// on writing there, while its paths lead to what lies below the mount point.
    pub(super) fn with_mounts_in_use(&self, mut listed: Vec<Domain>) -> Vec<Domain> {
        let last = super::lock(&self.0);
        for domain in listed.iter_mut().filter(|domain| domain.state == InstanceState::Running) {
            let ran =
                last.get(&domain.instance).filter(|row| row.lists == 0 && row.domain.state == InstanceState::Running);
            if let Some(details) = ran.and_then(|row| domain.details.with_mounts_of(&row.domain.details)) {
                domain.details = details;
            }
        }
        listed
    }

    /// Returns the domains that ran in the last inventory, and do not in this one.
    pub(super) fn no_longer_running(&self, listed: &[Domain]) -> BTreeSet<InstanceId> {
        let last = super::lock(&self.0);
        let ran = last.iter().filter(|(_, row)| row.lists == 0 && row.domain.state == InstanceState::Running);
        let mut stopped = BTreeSet::from_iter(ran.map(|(id, _)| *id));
        for domain in listed.iter().filter(|domain| domain.state == InstanceState::Running) {
            stopped.remove(&domain.instance);
        }
        stopped
    }

    /// Returns the inventory in which a domain that got a signal still runs. Only the event of its stop tells whether its
    /// owner has destroyed it, and a guest that was listed as stopped or in transit would not be restarted.
    pub(super) fn with_signalled(&self, mut listed: Vec<Domain>, signalled: &BTreeSet<InstanceId>) -> Vec<Domain> {
        let last = super::lock(&self.0);
        let ran = signalled.iter().filter_map(|id| last.get(id)).filter(|row| row.lists == 0);
        for CachedDomain { domain, .. } in ran.filter(|row| row.domain.state == InstanceState::Running) {
            listed.retain(|row| row.instance != domain.instance);
            listed.push(domain.clone());
        }
        listed
    }

    /// Returns the inventory with the crashes that libvirt does not show. A transient domain vanishes. A persistent one
    /// looks shut down after a signal, and after a restart of libvirt.
    pub(super) fn with_crashed(&self, mut listed: Vec<Domain>, crashed: &BTreeSet<InstanceId>) -> Vec<Domain> {
        let last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for row in
            listed.iter_mut().filter(|row| row.state == InstanceState::Stopped && crashed.contains(&row.instance))
        {
            row.state = InstanceState::Crashed;
        }
        for domain in crashed.iter().filter_map(|id| Some(&last.get(id)?.domain)) {
            let ran = matches!(domain.state, InstanceState::Running | InstanceState::Crashed);
            if ran
                && domain.ha_enabled
                && domain.details.transient
                && listed.iter().all(|row| row.instance != domain.instance)
            {
                listed.push(Domain { state: InstanceState::Crashed, ..domain.clone() });
            }
        }
        listed
    }

    /// Returns the inventory with what migrated: a transient domain vanishes when it does, and libvirt forgets why a persistent
    /// one is shut off when it is started again.
    pub(super) fn with_migrated(&self, listed: Vec<Domain>, migrated: &BTreeSet<InstanceId>) -> Vec<Domain> {
        let mut rows: BTreeMap<_, _> = listed.into_iter().map(|domain| (domain.instance, domain)).collect();
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for id in migrated {
            match rows.get_mut(id) {
                // A copy that was to come back and did not is left behind as failed.
                Some(row) if !row.state.is_here() => row.state = InstanceState::Migrated,
                Some(_) => {}
                None => {
                    let left = last.get(id).map(|row| Domain { state: InstanceState::Migrated, ..row.domain.clone() });
                    rows.extend(left.map(|row| (*id, row)));
                }
            }
        }
        last.values_mut().for_each(|row| row.lists += 1);
        last.retain(|_, row| row.lists < LISTS_MAX);
        last.extend(rows.iter().map(|(id, domain)| (*id, CachedDomain { domain: domain.clone(), lists: 0 })));
        rows.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VM: InstanceId = InstanceId([1; 16]);
    const OTHER: InstanceId = InstanceId([2; 16]);

    fn domain(instance: InstanceId, state: InstanceState) -> Domain {
        let definition = "<domain/>".into();
        Domain {
            instance,
            name: "vm".into(),
            state,
            definition,
            ha_enabled: true,
            priority: 0,
            memory_mib: 64,
            autostart: Default::default(),
            details: Default::default(),
        }
    }

    #[test]
    fn what_migrated_is_listed_as_such_for_as_long_as_it_is_away() {
        let memory = InventoryCache::default();
        let (here, away) = (domain(VM, InstanceState::Running), domain(VM, InstanceState::Migrated));
        let migrated = BTreeSet::from([VM]);
        assert_eq!(memory.with_migrated(vec![here.clone()], &BTreeSet::new()), vec![here.clone()]);
        assert_eq!(memory.with_migrated(vec![here.clone()], &migrated), vec![here.clone()], "the list is older");
        for _ in 0..2 {
            assert_eq!(memory.with_migrated(Vec::new(), &migrated), vec![away.clone()]);
        }
        assert_eq!(memory.with_migrated(vec![domain(VM, InstanceState::Stopped)], &migrated), [away]);
        assert_eq!(memory.with_migrated(vec![here.clone()], &BTreeSet::new()), [here]);
        assert_eq!(memory.with_migrated(Vec::new(), &BTreeSet::new()), []);
    }

    #[test]
    fn what_is_told_late_to_have_migrated_is_listed_so_all_the_same() {
        for (lists, is_known) in [(1, true), (LISTS_MAX - 1, true), (LISTS_MAX, false)] {
            let memory = InventoryCache::default();
            drop(memory.with_migrated(vec![domain(VM, InstanceState::Running)], &BTreeSet::new()));
            for _ in 0..lists {
                assert_eq!(memory.with_migrated(Vec::new(), &BTreeSet::new()), []);
            }
            let told = memory.with_migrated(Vec::new(), &BTreeSet::from([VM]));
            assert_eq!(told.len(), usize::from(is_known), "{lists} lists later");
        }
    }

    #[test]
    fn what_got_a_signal_runs_until_its_stop_is_known() {
        let running = domain(VM, InstanceState::Running);
        let only = BTreeSet::from([VM]);
        for listed in [vec![], vec![domain(VM, InstanceState::Moving)], vec![domain(VM, InstanceState::Stopped)]] {
            let memory = InventoryCache::default();
            assert_eq!(memory.with_signalled(listed.clone(), &only), listed, "it was never seen running");
            drop(memory.with_migrated(vec![running.clone()], &BTreeSet::new()));
            assert_eq!(memory.with_signalled(listed, &only), std::slice::from_ref(&running));
        }
    }

    #[test]
    fn what_failed_to_come_back_has_not_crashed_here() {
        let memory = InventoryCache::default();
        let left = memory.with_migrated(vec![domain(VM, InstanceState::Crashed)], &BTreeSet::from([VM]));
        assert_eq!(left, [domain(VM, InstanceState::Migrated)]);
        let crashed = memory.with_migrated(vec![domain(VM, InstanceState::Crashed)], &BTreeSet::new());
        assert_eq!(crashed, [domain(VM, InstanceState::Crashed)]);
    }

    #[test]
    fn what_was_never_listed_is_left_out_and_the_rest_stays_in_order() {
        let memory = InventoryCache::default();
        assert_eq!(memory.with_migrated(Vec::new(), &BTreeSet::from([VM])), []);
        let both = [domain(VM, InstanceState::Running), domain(OTHER, InstanceState::Running)];
        assert_eq!(memory.with_migrated(both.to_vec(), &BTreeSet::new()), both);
        let left = memory.with_migrated(both[1..].to_vec(), &BTreeSet::from([VM]));
        assert_eq!(left, [domain(VM, InstanceState::Migrated), both[1].clone()]);
    }
}
