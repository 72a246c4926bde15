//! Reports how file servers know this boot, and releases the clients of ended boots (rule 89 in deploy/docs/safety.md).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumfence_drivers::order::{ClientCheck, StorageAccess};
use quorumfence_machine::file_locks::{FileClient, FileClients};
use quorumfence_machine::switches::RecoverySwitch;
use quorumfence_machine::{BootId, Millis};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use crate::environment::AgentEnvironment;

/// How often the opt-in and the host's mounts are looked at.
const TICK: Duration = Duration::from_secs(1);

/// Time between two checks of the clients, and the same while one of them could not be released.
const INTERVAL: Millis = Millis(300_000);
const INTERVAL_WITH_PROBLEM: Millis = Millis(30_000);

/// A release that has failed is repeated after this time, for as long as the controllers ask for it.
const RETRY: Duration = Duration::from_secs(2);

/// Releases that run at once. One may take a process.
const RELEASES_MAX: usize = 8;

type Release = (BootId, FileClient);

/// Keeps the host's clients in its report. Never returns.
pub(super) async fn check_clients<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess) {
    let mut known = FileClients::new();
    // The mounts at the last check, and when the next one is due.
    let mut checked = None;
    loop {
        if shared.disks.is_switched_on(RecoverySwitch::ReleaseFileLocks) {
            let mounts = access.file_mounts();
            let now = shared.clock.now();
            let is_due = checked.as_ref().is_none_or(|(last, due)| *last != mounts || now >= *due);
            if is_due {
                let checks = access.file_clients(shared.boot).await;
                let works = |check: &ClientCheck| matches!(check, ClientCheck::Releasable(_));
                let has_problem = checks.as_ref().is_none_or(|checks| !checks.values().all(works));
                checked = Some((mounts, now + if has_problem { INTERVAL_WITH_PROBLEM } else { INTERVAL }));
                if let Some(checks) = checks {
                    known = updated(known, checks);
                    shared.disks.set_file_clients(known.clone());
                }
            }
        } else if shared.disks.orders().is_some() {
            checked = None;
            shared.disks.set_file_clients(FileClients::new());
        }
        E::Runtime::sleep(TICK).await;
    }
}

/// A check without an answer leaves what was known.
fn updated(mut known: FileClients, checks: BTreeMap<String, ClientCheck>) -> FileClients {
    let mut clients = FileClients::new();
    for (mount, check) in checks {
        let client = match check {
            ClientCheck::Releasable(client) => Ok(client),
            ClientCheck::Unusable(why) => Err(why),
            ClientCheck::Unanswered(why) => known.remove(&mount).unwrap_or(Err(why)),
        };
        clients.insert(mount, client);
    }
    clients
}

/// Releases what the controllers ask for. Never returns.
///
/// The orders may be old, but a boot that has ended stays so, and they name nothing else. So no quorum is asked.
pub(super) async fn release<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess) {
    let mut updates = shared.disks.order_updates();
    // Those that are running or done.
    let mut begun = BTreeSet::new();
    let mut running = FuturesUnordered::new();
    loop {
        updates.mark_unchanged();
        let wanted = shared.disks.orders().map(|orders| orders.releases.clone()).unwrap_or_default();
        begun.retain(|release| wanted.contains(release));
        // If this very boot is among them, its proof was wrong.
        for release in wanted.into_iter().filter(|(boot, _)| *boot != shared.boot) {
            if running.len() < RELEASES_MAX && begun.insert(release.clone()) {
                running.push(attempt(shared, access, release));
            }
        }
        tokio::select! {
            biased;
            Some(ended) = running.next() => if let Err(release) = ended {
                begun.remove(&release);
            },
            changed = updates.changed() => assert!(changed.is_ok(), "the agent holds the sender"),
        }
    }
}

/// Returns a release that has failed, once it may be repeated.
async fn attempt<E: AgentEnvironment>(
    shared: &Shared<E>,
    access: &dyn StorageAccess,
    (boot, client): Release,
) -> Result<(), Release> {
    let Err(why) = access.release_client(boot, &client).await else {
        tracing::info!(host = %shared.host, %boot, ?client, "released the file locks of an ended boot");
        return Ok(());
    };
    tracing::warn!(host = %shared.host, %boot, ?client, why, "cannot release the file locks of an ended boot");
    E::Runtime::sleep(RETRY).await;
    Err((boot, client))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_does_not_answer_leaves_its_client_known_and_a_refusal_does_not() {
        let client = FileClient::CephFs { fsid: "a".into(), session: 7.try_into().unwrap() };
        let known =
            FileClients::from(["silent", "refusing", "unmounted"].map(|name| (name.into(), Ok(client.clone()))));
        let checks = [
            ("silent".into(), ClientCheck::Unanswered("late".into())),
            ("refusing".into(), ClientCheck::Unusable("no key".into())),
            ("new".into(), ClientCheck::Unanswered("late".into())),
        ];
        let expected = [
            ("silent".into(), Ok(client)),
            ("refusing".into(), Err("no key".into())),
            ("new".into(), Err("late".into())),
        ];
        assert_eq!(updated(known, checks.into()), FileClients::from(expected));
    }
}
