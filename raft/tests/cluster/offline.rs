//! Offline inspection of a replica's files.

use quorumfence_machine::LogIndex;
use quorumfence_raft::offline::{StorePaths, StoreReport, survey};
use quorumfence_raft::{EntryContent, Expect, Options};

use crate::group::{Group, create, eventually, eventually_some, identity};

fn read(group: &Group, id: u64) -> Option<(StoreReport, Vec<LogIndex>)> {
    let place = StorePaths { database: group.path(id).join("db"), snapshots: group.path(id).join("snapshots") };
    let mut commands = Vec::new();
    let survey = survey(&place, &identity(id), |at, _, said| {
        if matches!(said, EntryContent::Command(_)) {
            commands.push(at);
        }
    });
    survey.ok().map(|survey| (survey, commands))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_of_every_kind_of_replica_are_whole() {
    let frequent_snapshots = Options { snapshot_after: 20, log_kept: 2, ..Options::fast() };
    let mut group = Group::bootstrap_with(3, frequent_snapshots).await;
    let (leader, behind) = group.leader_and_follower().await;
    group.stop(behind).await;
    let mut last = LogIndex(0);
    for number in 100..160 {
        last = create(group.leader().await, &format!("s{number}")).await;
    }
    eventually("the log was purged", || async { group.replica(leader).status().purged.is_some() }).await;
    // This one is brought up to date by a snapshot.
    group.start(behind, Expect::Existing).await;
    let digest = group.digest_at(last).await;
    for id in 1..=3 {
        group.stop(id).await;
        let (survey, commands) = eventually_some("the files are free", || async { read(&group, id) }).await;
        assert_eq!(survey.damages, [], "replica {id}");
        assert_eq!(survey.state.map(|state| state.digest()), Some(digest), "replica {id}");
        assert!(survey.snapshots.iter().any(|snapshot| snapshot.rows > 0), "replica {id}");
        assert_eq!((survey.voters.len(), survey.learners.len()), (3, 0));
        assert!(survey.applied >= Some(last) && survey.purged < survey.applied);
        let log = survey.log.expect("it ends with what was not purged");
        assert!(commands.iter().all(|at| (log.first..=log.last).contains(at)));
    }
}
