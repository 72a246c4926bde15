//! Backups of a running cluster.

use quorumfence_machine::ControllerId;
use quorumfence_raft::Backup;

use crate::group::{Group, create};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_backs_up_what_was_acknowledged_elsewhere() {
    let group = Group::bootstrap(3).await;
    let (leader, follower) = group.leader_and_follower().await;
    for number in 10..30 {
        let name = format!("s{number}");
        let at = create(group.replica(leader), &name).await;
        let backup = Backup::read(&group.replica(follower).backup().await.unwrap()).unwrap();
        assert!(backup.at >= at, "{} is older than {at}", backup.at);
        assert!(backup.state.segment(&name.parse().unwrap()).is_some());
    }
    let at = create(group.replica(leader), "t").await;
    let backup = Backup::read(&group.replica(follower).backup().await.unwrap()).unwrap();
    assert_eq!(backup.state.digest(), group.digest_at(at).await);
    assert_eq!((backup.by, backup.members.peers.len()), (ControllerId(follower), 3));
}
