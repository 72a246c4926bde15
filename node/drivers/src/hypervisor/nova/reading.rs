//! Classification of Nova's server and migration states. Pure functions.

use quorumfence_machine::{
    Ending, EvacuateWork, HostId, InstanceId, NovaInstance, NovaState, Restore, Rules, TargetAttempt,
};

use super::messages::{Fault, Image, Migration, Server};
use super::tags;
use crate::hypervisor::describe::one_line;
use crate::order::{Disks, EvacuationStatus};

/// How Nova explains an evacuation that it stopped before it touched anything: there is no room, or a member of the same group.
const EARLY_FAULTS: [&str; 2] = ["aborted: ", "group policy was violated"];

pub(super) fn instance<'a>(
    server: &Server,
    rules: &Rules,
    group: Option<&String>,
    migrations: impl Iterator<Item = &'a Migration>,
) -> Option<NovaInstance> {
    let (ended, moving): (Vec<&Migration>, Vec<&Migration>) = migrations.partition(|migration| migration.has_ended());
    let first_moving = moving.iter().map(|migration| migration.id).min();
    let before = ended.iter().map(|migration| migration.id).filter(|id| first_moving.is_none_or(|moving| *id < moving));
    let excluded = tags::exclusion(server, rules).value;
    let restore =
        match server.vm_state.as_deref().filter(|_| rules.restore_states && state(server) == NovaState::Paused) {
            Some("paused") => Some(Restore::Paused),
            Some("suspended") => Some(Restore::Suspended),
            _ => None,
        };
    let own = if restore.is_some() { NovaState::Running } else { state(server) };
    Some(NovaInstance {
        id: server.id.parse::<InstanceId>().ok()?,
        name: server.name.clone(),
        // No tag hides that it may run elsewhere: the return of its host depends on that.
        state: excluded.filter(|_| !server.is_migrating()).unwrap_or(own),
        has_local_disk: server.has_local_disk() && !tags::gives_up_disks(server, rules.rebuild_local_disks),
        group: group.cloned(),
        last_migration: before.max().unwrap_or(0),
        harmless_to: 0,
        priority: tags::priority(&server.metadata, rules).value,
        tags_unread: server.tags_unread,
        restore,
    })
}

/// Classifies a server. A lock does not block an evacuation, and is preserved.
pub(super) fn state(server: &Server) -> NovaState {
    match server.vm_state.as_deref() {
        _ if server.is_migrating() => NovaState::Moving,
        _ if server.is_being_deleted() => NovaState::Other,
        Some("active") => NovaState::Running,
        Some("stopped") => NovaState::Stopped,
        Some("error") => NovaState::Broken,
        Some("paused" | "suspended" | "rescued") => NovaState::Paused,
        Some("resized") if server.ran() => NovaState::Running,
        Some("resized") => NovaState::Resized,
        Some("shelved" | "shelved_offloaded") => NovaState::Shelved,
        Some(_) | None => NovaState::Other,
    }
}

/// Classifies a server in ERROR that was running. The usual cause is a failed migration, which can leave the guest
/// anywhere, so it is moved only if its last migration is known to have left it here.
pub(super) fn state_of_broken(server: &Server, host: &HostId, migrations: &[Migration], rules: &Rules) -> NovaState {
    let left_it_here = |row: &Migration| match row.status.as_str() {
        "done" | "completed" | "confirmed" => {
            row.dest_compute.as_deref().is_some_and(|target| target.eq_ignore_ascii_case(host.as_str()))
        }
        "reverted" => row.leaves(host),
        _ => false,
    };
    let last = newest(migrations);
    if lacked_a_host(host, migrations) && !may_run_elsewhere(server, host, 0, migrations) {
        // Its only fault is that no host had room.
        return NovaState::Running;
    }
    match last {
        Some(last) if !left_it_here(last) => NovaState::Moving,
        Some(_) | None if rules.ignore_instances_in_error_state => NovaState::Broken,
        Some(_) | None => NovaState::Running,
    }
}

/// Returns a server's last migration. Each cell numbers its own, and a server may have moved between cells.
pub(super) fn newest(migrations: &[Migration]) -> Option<&Migration> {
    migrations.iter().max_by_key(|row| (&row.created_at, row.id))
}

/// Returns the evacuations from a host since the server last left it, newest first. They are all of that host's cell.
pub(super) fn attempts_to_leave<'a>(host: &HostId, migrations: &'a [Migration]) -> Vec<&'a Migration> {
    let mut from_here = Vec::from_iter(migrations.iter().filter(|row| row.kind == "evacuation" && row.leaves(host)));
    from_here.sort_by_key(|row| std::cmp::Reverse(row.id));
    from_here.into_iter().take_while(|row| !["done", "completed"].contains(&row.status.as_str())).collect()
}

/// Returns whether the last migration is an evacuation from this host for which no other had room.
pub(super) fn lacked_a_host(host: &HostId, migrations: &[Migration]) -> bool {
    let last = newest(migrations);
    last.is_some_and(|row| row.kind == "evacuation" && row.status == "error" && row.leaves(host))
}

/// Returns whether the last migration is a live one for which no target was chosen, so that the guest is nowhere else.
pub(super) fn never_left(migrations: &[Migration]) -> bool {
    let last = newest(migrations);
    last.is_some_and(|row| row.kind == "live-migration" && row.status == "accepted" && row.dest_compute.is_none())
}

impl Migration {
    /// `None` if it has no target, or one whose name is not a valid host id.
    fn attempt(&self, fault: Option<&Fault>) -> Option<TargetAttempt> {
        Some(TargetAttempt {
            migration: self.id,
            target: self.dest_compute.as_deref()?.to_ascii_lowercase().parse().ok()?,
            has_failed: self.status == "failed",
            fault: fault.map(|fault| one_line(&fault.message)).unwrap_or_default(),
        })
    }

    /// Returns whether it may be a record that Nova never updates. Its conductor takes a server's first `accepted`
    /// record for the evacuation's, and that can be a failed order's, or a live migration's that waits for the dead host.
    fn may_be_passed_over(&self) -> bool {
        self.status == "accepted"
    }

    pub(super) fn has_ended(&self) -> bool {
        ["done", "completed", "error", "failed"].contains(&self.status.as_str())
    }

    pub(super) fn leaves(&self, host: &HostId) -> bool {
        self.source_compute.as_deref().is_some_and(|source| source.eq_ignore_ascii_case(host.as_str()))
    }
}

impl Server {
    /// Returns its host in lower case; `None` if it has none, or one whose name is not a valid host id.
    pub(super) fn host_id(&self) -> Option<HostId> {
        self.host.as_ref()?.to_ascii_lowercase().parse().ok()
    }

    /// Returns whether a live migration or a resize was under way. Whether its guest runs on the other host, only that one knows.
    pub(super) fn is_migrating(&self) -> bool {
        self.task_state.as_deref().is_some_and(|task| task == "migrating" || task.starts_with("resize_"))
    }

    /// Returns whether a rebuild or an evacuation was ordered and has not ended, on whatever host.
    pub(super) fn is_being_rebuilt(&self) -> bool {
        self.task_state.as_deref().is_some_and(|task| task.starts_with("rebuild"))
    }

    /// Returns whether a disk of it was made on its host: from an image, or as a flavor's second one.
    pub(super) fn has_local_disk(&self) -> bool {
        !self.boots_from_a_volume() || self.flavor.ephemeral > 0
    }

    pub(super) fn boots_from_a_volume(&self) -> bool {
        self.boots_from_volume || matches!(&self.image, Image::None(none) if none.is_empty())
    }

    pub(super) fn has_tpm(&self) -> bool {
        self.flavor.extra_specs.contains_key("hw:tpm_version")
    }

    pub(super) fn is_broken(&self) -> bool {
        self.vm_state.as_deref() == Some("error")
    }

    pub(super) fn is_being_deleted(&self) -> bool {
        self.task_state.as_deref().is_some_and(|task| task.ends_with("deleting"))
    }

    /// Returns whether it ran as far as its host knew.
    pub(super) fn ran(&self) -> bool {
        const RUNNING: u32 = 1;
        self.power_state == Some(RUNNING)
    }
}

/// Returns whether the guest of a broken server may run where an evacuation failed: Nova says `failed` also when it has booted there.
/// Up to `harmless_to` it is known that none did.
fn may_run_elsewhere(server: &Server, host: &HostId, harmless_to: u64, migrations: &[Migration]) -> bool {
    !doubtful_failures(server, host, harmless_to, migrations).is_empty()
}

/// Returns the failed evacuations that may have started the guest of a broken server.
fn doubtful_failures<'a>(
    server: &Server,
    host: &HostId,
    harmless_to: u64,
    migrations: &'a [Migration],
) -> Vec<&'a Migration> {
    let from_here = migrations.iter().filter(|migration| migration.id > harmless_to && migration.leaves(host));
    let mut from_here: Vec<&Migration> = from_here.collect();
    from_here.sort_by_key(|migration| std::cmp::Reverse(migration.id));
    // What was moved away was on this host again later.
    let since = from_here.iter().take_while(|migration| !["done", "completed"].contains(&migration.status.as_str()));
    let failed: Vec<&Migration> = since.filter(|row| row.status == "failed").copied().collect();
    let is_early = |fault: &Fault| EARLY_FAULTS.iter().any(|words| fault.message.contains(words));
    let has_stopped_early = server.fault.as_ref().is_some_and(is_early);
    let last = from_here.first().map(|migration| migration.id);
    let is_harmless = has_stopped_early && matches!(failed[..], [only] if Some(only.id) == last);
    if server.is_broken() && !is_harmless { failed } else { Vec::new() }
}

/// Returns the status of an evacuation that has not ended, if there is one.
fn under_way(later: &[&Migration]) -> Option<EvacuationStatus> {
    let open: Vec<&Migration> = later.iter().filter(|migration| !migration.has_ended()).copied().collect();
    match open[..] {
        [] => None,
        // Before that the order is on the message bus, where it outlives its target.
        [only] if only.status == "pre-migrating" => {
            Some(only.attempt(None).map_or(EvacuationStatus::Moving, EvacuationStatus::Arriving))
        }
        _ => Some(EvacuationStatus::Moving),
    }
}

/// Returns the evacuations that are of this fence.
fn later<'a>(work: &EvacuateWork, migrations: &'a [Migration]) -> Vec<&'a Migration> {
    migrations.iter().filter(|migration| migration.id > work.last_migration && migration.leaves(&work.host)).collect()
}

/// Returns the records of this fence that are still `accepted`, unless some other evacuation is under way.
pub(super) fn accepted<'a>(work: &EvacuateWork, migrations: &'a [Migration]) -> Vec<&'a Migration> {
    let mut open = later(work, migrations);
    open.retain(|migration| !migration.has_ended());
    if open.iter().all(|migration| migration.may_be_passed_over()) { open } else { Vec::new() }
}

/// Returns an instance's evacuation status, if its migration records alone determine it.
///
/// `done` is the last thing that Nova writes: the server is on the other host by then, and stopped again if it was
/// (`finish_evacuation`). Not so `completed`, which a source that starts again also writes over what never ended.
pub(super) fn plain(work: &EvacuateWork, migrations: &[Migration]) -> Option<EvacuationStatus> {
    let later = later(work, migrations);
    if later.iter().any(|migration| migration.may_be_passed_over()) {
        return None;
    }
    if let Some(status) = under_way(&later) {
        return Some(status);
    }
    let [only] = later.as_slice() else { return None };
    let to = only.dest_compute.as_deref().filter(|_| only.status == "done")?.to_ascii_lowercase().parse().ok()?;
    Some(EvacuationStatus::Ended(Ending::On(to)))
}

fn stranded(attempt: Option<TargetAttempt>) -> EvacuationStatus {
    EvacuationStatus::Ended(attempt.map_or(Ending::Unclear, |attempt| Ending::Stranded(attempt.into())))
}

/// Returns what became of an instance since its host was fenced.
pub(super) fn judge(work: &EvacuateWork, server: &Server, migrations: &[Migration]) -> EvacuationStatus {
    let new_host = server.host.as_deref().filter(|host| !host.eq_ignore_ascii_case(work.host.as_str()));
    let mut later = later(work, migrations);
    later.retain(|migration| new_host.is_none() || !migration.may_be_passed_over());
    if let Some(status) = under_way(&later) {
        return status;
    }
    if let Some(host) = new_host {
        // Nova starts what was stopped, and stops it again.
        if server.task_state.is_some() {
            return EvacuationStatus::Moving;
        }
        // Where Nova's name of a host is longer than ours can be, only a person can say which one it is.
        return EvacuationStatus::Ended(host.to_ascii_lowercase().parse().map_or(Ending::Unclear, Ending::On));
    }
    // It notes that an evacuation failed before it says whether the guest may run there. Without an evacuation, the
    // task is one that a dead host was to carry out.
    if server.is_being_rebuilt() && !later.is_empty() {
        return EvacuationStatus::Moving;
    }
    match doubtful_failures(server, &work.host, work.harmless_to, migrations)[..] {
        [] => {}
        [only] => return stranded(only.attempt(server.fault.as_ref())),
        _ => return EvacuationStatus::Ended(Ending::Unclear),
    }
    let ended = |status: &str| later.iter().any(|migration| migration.status == status);
    let last = later.iter().max_by_key(|migration| migration.id);
    if let Some(last) = last.filter(|last| last.status == "completed" && server.is_broken()) {
        // It failed, and a source that was starting has overwritten the record.
        let attempt = last.attempt(server.fault.as_ref()).map(|attempt| TargetAttempt { has_failed: true, ..attempt });
        return stranded(attempt);
    }
    match last.map(|migration| migration.id) {
        Some(_) if ended("done") || ended("completed") => EvacuationStatus::Moving,
        // The target did nothing yet: it had no room, or a member of the same group. A retry may succeed.
        Some(last) if ended("failed") => EvacuationStatus::Ended(Ending::Failed(last)),
        Some(last) => EvacuationStatus::Ended(Ending::NoHost(last)),
        None if work.was_stopped && server.is_broken() => EvacuationStatus::Ended(Ending::NoHost(work.last_migration)),
        None if work.takes_disk || !server.has_local_disk() => EvacuationStatus::Untouched(Disks::Kept),
        None if tags::gives_up_disks(server, work.rebuilds_disks) => EvacuationStatus::Untouched(Disks::GivenUp),
        None => EvacuationStatus::Untouched(Disks::WantedBack),
    }
}
