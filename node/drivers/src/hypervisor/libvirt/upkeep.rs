//! What an inventory puts right on its host before it is reported, and the rows that it adds.
//!
//! | a guest | gets |
//! | --- | --- |
//! | has returned to a host that had set it aside | its definition back (`aside`) |
//! | has arrived without a fitting definition | one as it runs (`arrival`) |
//! | has arrived with snapshot records, or has stayed after a migration that took them | those records (`snapshots`) |
//!
//! Each step goes by what libvirt and the agent's directory hold, so it also ends what an earlier process had begun.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Instant;

use quorumfence_machine::definitions::DefinitionReport;
use quorumfence_machine::{GuardTable, InstanceId, InstanceState, Location};
use virt::connect::Connect;

use super::inventory::{self, Reading};
use super::migration::has_job;
use super::outgoing::Outgoing;
use super::reader::GuestReader;
use super::saved::SavedGuests;
use super::session::Session;
use super::state::find;
use super::transient::TransientGuests;
use super::{Failure, arrival, aside, libvirt_guests, snapshots};
use crate::hypervisor::describe::one_line;
use crate::hypervisor::guard::GuardFiles;
use crate::hypervisor::needs::HostView;
use crate::order::Domain;

/// One inventory of a host whose libvirt has an agent.
#[derive(Debug)]
pub(super) struct Upkeep<'a> {
    pub(super) session: &'a Session,
    pub(super) files: &'a GuardFiles,
    pub(super) table: &'a GuardTable,
    pub(super) saved: &'a SavedGuests,
    pub(super) transient: Option<&'a TransientGuests>,
    /// As in [`arrival::define_all`].
    pub(super) arriving: &'a BTreeMap<InstanceId, String>,
    /// A migration holds it while libvirt lacks its guest's snapshot records.
    pub(super) moving_records: &'a Mutex<()>,
}

impl Upkeep<'_> {
    /// Lists the host's guests, with those that are set aside, and transient ones of an earlier boot.
    pub(super) fn list(
        &self,
        host: &HostView,
        reader: Option<&GuestReader>,
    ) -> Result<(Vec<Domain>, DefinitionReport), Failure> {
        let connect = self.session.connect();
        let read = || {
            let mut readings = inventory::list(connect, host, reader)?;
            self.saved.notice_discarded(&mut readings);
            Ok::<_, Failure>(readings)
        };
        let readings = read()?;
        let migrations = outgoing_migrations(&readings);
        let (mut domains, with_parcels) = split(readings);
        // All of this comes before the report, which would make an old definition the cluster's.
        let mut has_changed = self.put_back_returned(&domains);
        has_changed |= arrival::define_all(self.session, &domains, self.table, self.arriving, self.files);
        let failures = self.settle_records(&domains, &with_parcels);
        if has_changed || !with_parcels.is_empty() {
            (domains, _) = split(read()?);
        }

        for domain in &mut domains {
            domain.details.start_deferred = self.files.is_deferred(domain.instance);
            if let Some(failure) = failures.get(&domain.instance) {
                domain.details.add_problem(&one_line(&format!("its snapshot records cannot be put back: {failure}")));
            }
            // A busy guest that was never read has no memory. Its QEMU must be probed all the same.
            let is_protected = self.table.guests.get(&domain.instance).is_some_and(|known| known.protected);
            domain.ha_enabled |= domain.memory_mib == 0 && is_protected;
        }
        libvirt_guests::mark(&self.files.root, &mut domains);
        let at_rest = domains.iter().filter(|domain| !domain.state.is_here() && !domain.details.transient);
        let report = DefinitionReport {
            leftovers: at_rest.map(|domain| domain.instance).collect(),
            records: snapshots::list(connect)?,
            ..migrations
        };
        let listed = BTreeSet::from_iter(domains.iter().map(|domain| domain.instance));
        let set_aside = aside::guests(self.files).into_iter().filter(|id| !listed.contains(id));
        domains.extend(set_aside.filter_map(|id| aside::row(self.files, id, host)));
        if let Some(transient) = self.transient {
            domains.extend(transient.update(&domains, self.table, Instant::now()));
        }
        domains.sort_by_key(|domain| domain.instance);
        Ok((domains, report))
    }

    /// Saves what [`Self::list`] has learnt, and returns what keeps it from that.
    pub(super) fn save_notes(&self) -> Vec<String> {
        let results = [Some(self.saved.sync()), self.transient.map(TransientGuests::sync)];
        results.into_iter().flatten().filter_map(Result::err).collect()
    }

    /// Returns whether it has put a definition back.
    fn put_back_returned(&self, domains: &[Domain]) -> bool {
        let mut has_changed = false;
        for id in aside::guests(self.files) {
            let state = state_of(domains, id);
            let is_owned = self.table.guests.get(&id).is_some_and(|known| known.location == Location::Here);
            if state == Some(InstanceState::Running) || (is_owned && state != Some(InstanceState::Moving)) {
                has_changed |= aside::put_back(self.session.connect(), id, Some(self.files));
            }
        }
        has_changed
    }

    /// Returns why some guests have not got their snapshot records.
    fn settle_records(&self, domains: &[Domain], with_parcels: &BTreeSet<InstanceId>) -> BTreeMap<InstanceId, Failure> {
        let no_migration = self.moving_records.try_lock();
        let outgoing = BTreeSet::from_iter(self.files.guests_in(snapshots::MOVING, "json").unwrap_or_default());
        let mut failures = BTreeMap::new();
        for id in outgoing.union(with_parcels) {
            let settled = match (outgoing.contains(id), state_of(domains, *id)) {
                (_, Some(InstanceState::Moving)) => Ok(()),
                (true, _) if no_migration.is_err() => Ok(()),
                (true, _) => settle_interrupted_migration(self.session.connect(), *id, self.files),
                (false, state) => self.open_parcel(*id, state),
            };
            if let Err(failure) = settled {
                tracing::warn!(instance = %id, %failure, "cannot put a guest's snapshot records back");
                failures.insert(*id, failure);
            }
        }
        failures
    }

    fn open_parcel(&self, id: InstanceId, state: Option<InstanceState>) -> Result<(), Failure> {
        let Some(guest) = find(self.session.before_deadline()?, id)? else { return Ok(()) };
        if state == Some(InstanceState::Running) {
            return snapshots::unpack(&guest, id, self.files);
        }
        // A stopped guest has its parcel from this host, until its move is over. The table must be newer than the parcel.
        match self.files.table().guests.get(&id).map(|known| &known.location) {
            None | Some(Location::Undecided) => return Ok(()),
            Some(Location::Elsewhere(_)) => snapshots::forget_all(&guest, id, self.files)?,
            Some(Location::Unregistered | Location::Here | Location::Migrated) => {}
        }
        snapshots::remove_parcel(&guest)
    }
}

/// Returns a report of only the guests' migrations. It lists all the guests that are staying.
fn outgoing_migrations(readings: &[Reading]) -> DefinitionReport {
    let mut report = DefinitionReport::default();
    for reading in readings {
        let id = reading.domain.instance;
        match reading.outgoing {
            Outgoing::Leaving(job) => report.leaving.extend([(id, job.elapsed)]),
            Outgoing::Staying => report.stayed.extend([id]),
            Outgoing::Unknown => {}
        }
    }
    report
}

fn split(readings: Vec<Reading>) -> (Vec<Domain>, BTreeSet<InstanceId>) {
    let with_parcels = readings.iter().filter(|reading| reading.has_parcel).map(|reading| reading.domain.instance);
    let with_parcels = with_parcels.collect();
    (readings.into_iter().map(|reading| reading.domain).collect(), with_parcels)
}

fn state_of(domains: &[Domain], id: InstanceId) -> Option<InstanceState> {
    domains.binary_search_by_key(&id, |domain| domain.instance).ok().map(|place| domains[place].state)
}

/// libvirt goes on with a migration when the agent ends.
fn settle_interrupted_migration(connect: &Connect, id: InstanceId, files: &GuardFiles) -> Result<(), Failure> {
    match super::migration::stayed(connect, id)? {
        Some(guest) if has_job(&guest) => Ok(()),
        stayed => snapshots::settle(connect, stayed.as_ref(), id, files),
    }
}
