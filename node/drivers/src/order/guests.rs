//! Guest control interface: operators' requests, autostart and the start guard's table.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::definitions::DefinitionReport;
use quorumfence_machine::{
    BootId, DiskList, GuardTable, GuestDetails, GuestFile, GuestRecord, HostDetails, InstanceId, Location, Migration,
    NetworkDisk, Outcome, RecordOrigin, StartConditions, StateRestore, StoreNeed, TagChange,
};
use serde::{Deserialize, Serialize};

/// Management of the guests on this host.
pub trait GuestControl: Send + Sync + 'static {
    /// Returns what the host offered at the last inventory.
    fn host_details(&self) -> HostDetails;

    /// Carries out one operation. Idempotent. MUST return within the deadline.
    fn operate(
        &self,
        instance: InstanceId,
        operation: Operation,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<()>> + Send;

    /// Returns the hypervisor's own reason if the last start of an instance, or the last operation on it, failed.
    fn failure(&self, instance: InstanceId) -> Option<String>;

    /// Returns the table that the start guard reads.
    fn guard_table(&self) -> GuardTable;

    /// Replaces that table durably, and returns whether it did.
    fn store_guard_table(&self, table: GuardTable) -> impl Future<Output = bool> + Send;

    /// Tells the start guard that the log has admitted a boot, and returns whether it did. In any other boot the guard
    /// refuses protected guests that migrate to the host.
    fn store_admission(&self, _boot: BootId) -> impl Future<Output = bool> + Send {
        std::future::ready(true)
    }

    /// Returns the digest of the list of disks that the start guard reads; `None` if this driver keeps none.
    fn disk_list_digest(&self) -> Option<u64> {
        None
    }

    /// Replaces that list durably. After a failure it keeps its digest.
    fn store_disk_list(&self, _list: Arc<DiskList>) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Returns the snapshot records at the last inventory. As leftovers it names every persistent definition without a
    /// process, because only the agent knows whose they are.
    fn definitions(&self) -> Option<DefinitionReport> {
        None
    }

    /// Returns the guests whose process has hung for long, and has no job of the hypervisor's. Their storage is not
    /// considered.
    fn hung_processes(&self) -> std::collections::BTreeSet<InstanceId> {
        std::collections::BTreeSet::new()
    }
}

/// An operation on one guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Only asks about it, to see whether the hypervisor answers.
    Ping,
    /// Starts it on the host that owns it.
    Start {
        /// The definition to use if the host has none.
        definition: String,
        /// How.
        plan: StartPlan,
    },
    /// Asks its operating system to shut down.
    Shutdown,
    /// Stops it at once.
    Destroy,
    /// Stops it if it is the target of a post-copy migration, which cannot go on without its source.
    DestroyIncomplete,
    /// Changes its metadata, live and persistent.
    Tag(TagChange),
    /// Notes its autostart in its metadata, and switches the hypervisor's own off.
    TakeAutostart,
    /// Undoes [`Self::TakeAutostart`].
    ReturnAutostart,
    /// Checks that a live migration to this host would overwrite no file, and keeps a definition that it would replace.
    PrepareMigration(Box<MigrationPlan>),
    /// Live-migrates it away. It is aborted at its own timeout, and when the caller stops waiting.
    Migrate(Box<MigrationPlan>),
    /// Checks that nothing of it would be left behind here if it moved: no process and no saved image.
    Release,
    /// Defines it and restores its state, as a start would.
    Define {
        /// Its definition.
        definition: String,
        /// How.
        plan: StartPlan,
    },
    /// Takes its definition out of the hypervisor, unless it has a process or a saved image, and keeps all of it. The
    /// inventory goes on listing it as stopped, and whatever needs the definition puts it back.
    SetAside,
    /// Does a [`Self::Migrate`] or a [`Self::Release`], and sends the records of its snapshots and checkpoints along.
    WithSnapshots(Box<Operation>),
}

/// A live migration, with what the log says about its guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationPlan {
    /// The request, with the time that is left as its timeout.
    pub migration: Migration,
    /// The guest's definition.
    pub definition: String,
    /// Its files as its owner resolved them.
    pub files: Vec<GuestFile>,
    /// The stores that must be the same on the target.
    pub stores: Vec<StoreNeed>,
    /// The target lists the guest already, so this migration may have begun before the agent restarted.
    pub has_begun: bool,
}

impl MigrationPlan {
    /// How long the target gets to report a guest that has left while its agent was not watching. That report closes the
    /// request.
    pub(crate) const REPORT_TIME: Duration = Duration::from_secs(5);

    /// Returns the plan for a request in a guest's record.
    pub fn of(migration: &Migration, record: &GuestRecord) -> Self {
        Self {
            migration: migration.clone(),
            stores: record.conditions.stores.clone(),
            definition: record.definition.clone(),
            files: record.details.as_ref().map(|details| details.files.clone()).unwrap_or_default(),
            has_begun: record.ownership.location == Location::Elsewhere(migration.to.clone()),
        }
    }

    /// Returns the files that are copied.
    pub fn copied(&self) -> impl Iterator<Item = &GuestFile> {
        self.files.iter().filter(|file| self.migration.copy_files.contains(&file.path))
    }
}

/// How a guest is started. The default boots it as a transient guest, or replaces the definition that is there.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartPlan {
    /// Define it, if the host has no definition of it.
    pub persistent: bool,
    /// A definition on this host is the newest, and is started as it is.
    pub keeps_definition: bool,
    /// A saved image on this host matches its disks, and is resumed.
    pub resumes: bool,
    /// Its files as its owner resolved them, if the owner reported any. Each disk must resolve to one of them here.
    pub files: Vec<GuestFile>,
    /// Its network disks, on which a dead host may have left locks.
    pub network_disks: Vec<NetworkDisk>,
    /// What to check and clear first.
    pub conditions: StartConditions,
    /// The state copies to put in place.
    pub restores: Vec<StateRestore>,
    /// It was lost while it ran, so even its own host starts the record and not the persistent definition.
    #[serde(default)]
    pub was_lost: bool,
}

impl StartPlan {
    /// Returns the plan for what the log says about a guest.
    pub fn of(record: &GuestRecord) -> Self {
        let details = record.details.as_deref();
        let checked = details.filter(|details| !details.may_lose.contains(&quorumfence_machine::StateKind::Disk));
        let origin = details.and_then(GuestDetails::record).map(|facts| facts.origin);
        Self {
            // Without details there is no start guard either, and a definition that stayed behind could be started.
            persistent: details.is_some_and(|details| !details.transient),
            keeps_definition: record.is_owner && !*record.died_on_arrival && origin != Some(RecordOrigin::Corrected),
            was_lost: origin == Some(RecordOrigin::Running),
            restores: record.restores.0.clone(),
            network_disks: details.map(|details| details.network_disks.to_vec()).unwrap_or_default(),
            conditions: record.conditions.0.clone(),
            resumes: !record.ownership.stale,
            files: checked.map(|details| details.files.clone()).unwrap_or_default(),
        }
    }

    /// Returns why the log forbids this start, unless the guest runs already.
    pub(crate) fn veto(&self) -> Option<String> {
        if self.conditions.is_cancelled {
            return Some("an operator has stopped it".into());
        }
        self.conditions.conflict.clone()
    }

    /// Returns the plan for a stopped guest that moves here. Unlike a recovery it loses nothing.
    pub fn of_offline_migration(record: &GuestRecord) -> Self {
        let mut plan = Self { persistent: true, ..Self::of(record) };
        plan.files = record.details.as_ref().map(|details| details.files.clone()).unwrap_or_default();
        plan.restores.iter_mut().for_each(|restore| restore.may_fail = false);
        plan
    }
}
