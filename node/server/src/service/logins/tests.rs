use std::sync::atomic::{AtomicBool, Ordering};

use quorumfence_node_pki::identity::Peer;

use super::*;

const NOW: WallMillis = WallMillis(1_700_000_000_000);
const NEVER: Basis = Basis::Certificate(WallMillis(u64::MAX));

/// A log that no controller has applied yet, so that only a commit finds an earlier end.
#[derive(Default)]
struct LaggingLog {
    committed: Mutex<Vec<LoginEnd>>,
    has_no_quorum: AtomicBool,
}

impl LoginLog for LaggingLog {
    fn applied(&self) -> LogIndex {
        LogIndex::default()
    }

    fn has(&self, _: &LoginEnd) -> bool {
        false
    }

    fn record(&self, end: LoginEnd) -> BoxFuture<'_, Recorded> {
        let mut committed = self.committed.lock().unwrap();
        let recorded = if self.has_no_quorum.load(Ordering::SeqCst) {
            Recorded::NotYet
        } else if committed.contains(&end) {
            Recorded::Before
        } else {
            committed.push(end);
            Recorded::Now
        };
        std::future::ready(recorded).boxed()
    }
}

fn console(key: u8) -> Logins {
    let key = quorumfence_drivers::secret::ClusterKey::from_bytes(&[key; 32]).unwrap();
    Logins::new(String::new(), Seal { key, cluster: quorumfence_machine::ClusterId([1; 16]) })
}

fn ada() -> User {
    User { peer: Peer::Reader("ada".into()), as_of: Some(LogIndex(7)) }
}

fn after(time: Millis) -> WallMillis {
    WallMillis(NOW.0 + time.0)
}

#[tokio::test]
async fn a_link_works_once_and_a_session_ends_in_time_or_with_its_certificate() {
    let logins = console(1);
    let link = |limit| logins.issue(Purpose::Link, &ada(), limit, false, NOW);
    assert_eq!(logins.redeem(&link(NEVER), None, after(LINK_LIFE)).await, Err(Refusal::Expired));
    for (limit, lasts) in [(NEVER, SESSION_LIFE), (Basis::Certificate(after(LINK_LIFE)), LINK_LIFE)] {
        let link = link(limit);
        assert_eq!(logins.user(&link, None, NOW), Err(Refusal::Forged));
        let (_, session) = logins.redeem(&link, None, NOW).await.unwrap();
        assert_eq!(logins.redeem(&link, None, NOW).await, Err(Refusal::Ended));
        assert_eq!(logins.redeem(&session, None, NOW).await, Err(Refusal::Forged));
        assert_eq!(logins.user(&session, None, after(lasts - Millis(1))), Ok(ada()));
        assert_eq!(logins.user(&session, None, after(lasts)), Err(Refusal::Expired));
    }
}

#[test]
fn a_ticket_of_another_cluster_or_with_another_role_is_refused() {
    let logins = console(1);
    let session = logins.issue(Purpose::Session, &ada(), NEVER, false, NOW);
    assert_eq!(console(2).user(&session, None, NOW), Err(Refusal::Forged));
    let operator = User { peer: Peer::Operator("ada".into()), ..ada() };
    let wish = console(2).issue(Purpose::Session, &operator, NEVER, false, NOW);
    let spliced = format!("{}.{}", wish.split_once('.').unwrap().0, session.split_once('.').unwrap().1);
    assert_eq!(logins.user(&spliced, None, NOW), Err(Refusal::Forged));
}

#[test]
fn a_session_whose_end_the_log_could_not_hold_stays_with_its_controller() {
    let session = console(1).issue(Purpose::Session, &ada(), NEVER, false, NOW);
    assert_eq!(console(1).user(&session, Some(&LaggingLog::default()), NOW), Err(Refusal::OtherController));
}

#[tokio::test]
async fn a_link_that_was_used_without_a_quorum_is_used_up_everywhere_once_there_is_one() {
    let [first, second] = [1, 1].map(console);
    let log = LaggingLog::default();
    let link = second.issue(Purpose::Link, &ada(), NEVER, true, NOW);
    log.has_no_quorum.store(true, Ordering::SeqCst);
    assert!(first.redeem(&link, Some(&log), NOW).await.is_ok());
    assert_eq!(first.redeem(&link, Some(&log), NOW).await, Err(Refusal::Ended));
    log.has_no_quorum.store(false, Ordering::SeqCst);
    first.record_missing(&log, NOW).await;
    assert_eq!(second.redeem(&link, Some(&log), NOW).await, Err(Refusal::Ended));
}

#[test]
fn a_controller_that_has_not_applied_version_5_yet_does_not_call_a_session_old() {
    let session = console(1).issue(Purpose::Session, &ada(), NEVER, true, NOW);
    assert_eq!(console(1).user(&session, None, NOW), Err(Refusal::Behind));
}

#[test]
fn a_session_of_single_sign_on_ends_with_its_grant() {
    let logins = console(1);
    let grant = Grant::of(&["ops"]);
    let session = logins.issue(Purpose::Session, &ada(), Basis::Group(grant.clone()), false, NOW);
    logins.set_grants([grant].into());
    assert_eq!(logins.user(&session, None, NOW), Ok(ada()));
    logins.set_grants([Grant::of(&["staff"])].into());
    assert_eq!(logins.user(&session, None, NOW), Err(Refusal::RoleWithdrawn));
}

#[tokio::test(start_paused = true)]
async fn a_slow_commit_is_awaited_only_while_a_quorum_answers() {
    let slow = RECORD_TIMEOUT * 2;
    for (time, has_quorum, is_awaited) in [(slow, true, true), (slow, false, false), (slow * 10, true, false)] {
        let answer = await_commit(tokio::time::sleep(time), std::future::ready(has_quorum)).await;
        assert_eq!(answer.is_some(), is_awaited, "{time:?}, {has_quorum}");
    }
}
