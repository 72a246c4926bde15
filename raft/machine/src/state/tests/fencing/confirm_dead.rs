//! `host confirm-dead`: an operator's confirmation as a proof, and the votes that block it.

use crate::command::{Actor, Change, Uncertainty, Verdict};
use crate::id::ControllerId;
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::state::HostState;
use crate::state::tests::recovery::{plan, to};
use crate::state::tests::rig::{Rig, boot, host, instance, operator};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};

#[test]
fn confirmation_needs_an_operator_and_a_lost_host_that_no_voter_hears() {
    let confirm = Change::HostConfirmDead { host: host(2), reason: "plug is out".into(), boot: None };
    let mut rig = Rig::green();
    assert_eq!(rig.refused(confirm.clone()), Rejected::HostLives(host(2)));
    rig.lose(2);
    let refused = rig.refused(confirm.clone());
    assert!(matches!(refused, Rejected::Invalid(_)), "the third voter may hear it: {refused}");
    rig.vote(3, 2, Verdict::Unreachable);
    rig.by = Actor::Controller(ControllerId(1));
    assert!(matches!(rig.refused(confirm.clone()), Rejected::Invalid(_)), "a controller is no person");
    rig.by = operator();
    rig.ok(confirm);
    let token = Token(LogIndex(rig.index));
    assert_eq!(rig.state.host(&host(2)).unwrap().state, HostState::Fenced { token });
}

#[test]
fn confirmation_is_accepted_when_all_voters_are_cut_off_or_never_saw_the_host() {
    let confirm = || Change::HostConfirmDead { host: host(2), reason: "hangs in its firmware".into(), boot: None };
    for unclear in [Uncertainty::NeverSeen, Uncertainty::CutOff] {
        let mut rig = Rig::green();
        rig.vote_all(2, Verdict::CannotTell(unclear));
        rig.ok(confirm());
        assert!(matches!(rig.state.host(&host(2)).unwrap().state, HostState::Fenced { .. }));
    }
    let mut rig = Rig::green();
    rig.vote_all(2, Verdict::CannotTell(Uncertainty::AgentSilent));
    assert_eq!(rig.apply(confirm()).reply, Err(Rejected::HostLives(host(2))), "it answers otherwise");
    rig.vote(1, 2, Verdict::CannotTell(Uncertainty::CutOff));
    rig.vote(2, 2, Verdict::CannotTell(Uncertainty::CutOff));
    rig.vote(3, 2, Verdict::Alive { boot: boot(2) });
    assert!(matches!(rig.apply(confirm()).reply, Err(Rejected::Invalid(_))), "somebody hears it");
}

#[test]
fn alive_vote_blocks_a_confirmation_for_five_seconds_unless_it_is_repeated() {
    type Prepare = fn(&mut Rig);
    let lost: Prepare = |rig| {
        rig.lose(2);
    };
    let fencing: Prepare = |rig| {
        rig.decide(2);
    };
    let alive = Verdict::Alive { boot: boot(2) };
    for prepare in [lost, fencing] {
        let mut rig = Rig::green();
        prepare(&mut rig);
        let confirm = Change::HostConfirmDead { host: host(2), reason: "plug is out".into(), boot: None };
        rig.clock += 4999;
        assert!(matches!(rig.refused(confirm.clone()), Rejected::Invalid(_)), "controller 3 may be about to repeat it");
        rig.clock += 1;
        let mut heard = Rig { state: rig.state.clone(), by: operator(), ..rig };
        rig.ok(confirm.clone());
        heard.vote(3, 2, alive);
        let Rejected::Invalid(words) = heard.refused(confirm) else { panic!("it has words of its own") };
        assert!(words.starts_with("controller-3 heard host host2 alive"), "{words}");
    }
}

#[test]
fn wait_for_repeated_alive_votes_begins_when_the_host_is_lost() {
    let mut rig = Rig::green();
    let confirm = Change::HostConfirmDead { host: host(2), reason: "plug is out".into(), boot: None };
    rig.clock += 60_000;
    rig.vote(1, 2, Verdict::Unreachable);
    rig.vote(2, 2, Verdict::Alive { boot: boot(12) });
    rig.clock += 4999;
    assert!(matches!(rig.refused(confirm.clone()), Rejected::Invalid(_)), "controllers 2 and 3 may still live");
    rig.clock += 1;
    rig.ok(confirm);
}

#[test]
fn confirmation_of_a_fenced_hosts_new_boot_is_a_new_fence_and_frees_its_guests() {
    let mut rig = Rig::green();
    let token = rig.fence(2);
    rig.report(2, 12, &[2]);
    let elsewhere = plan(token, 2, to(3, 3));
    assert_eq!(rig.refused(elsewhere.clone()), Rejected::NoAssignment(instance(2)), "it may run in the new boot");
    rig.by = operator();
    let word = || Change::HostConfirmDead { host: host(2), reason: "it is on my desk".into(), boot: None };
    rig.vote(3, 2, Verdict::Alive { boot: boot(12) });
    assert!(rig.refused(word()).to_string().starts_with("controller-3 heard host host2 alive"));
    rig.vote(3, 2, Verdict::Unreachable);
    let Reply::Fence(again) = rig.ok(word()) else { panic!("a word that counts is a fence of its own") };
    assert_eq!(rig.state.fence(&again).unwrap().boot, Some(boot(12)));
    rig.ok(elsewhere);
    assert_eq!(rig.ok(word()), Reply::Done, "nothing is left to say");
}

#[test]
fn alive_vote_on_a_host_that_is_not_lost_blocks_a_confirmation_for_30_seconds_unless_repeated() {
    let mut rig = Rig::green();
    rig.by = operator();
    let word = Change::HostConfirmDead { host: host(2), reason: "the feed failed".into(), boot: None };
    rig.vote(1, 2, Verdict::CannotTell(Uncertainty::CutOff));
    rig.vote(2, 2, Verdict::Unreachable);
    rig.clock += 30_000;
    assert!(matches!(rig.refused(word.clone()), Rejected::Invalid(_)), "controller 3 may hear it");
    rig.clock += 1;
    let mut lives = rig.state.clone();
    std::mem::swap(&mut rig.state, &mut lives);
    rig.vote(3, 2, Verdict::Alive { boot: boot(2) });
    assert!(matches!(rig.refused(word.clone()), Rejected::Invalid(_)), "it has said so again");
    rig.state = lives;
    rig.ok(word);
    assert_eq!(Millis(rig.clock), Millis(30_001));
}

#[test]
fn admission_after_a_confirmation_still_waits_for_the_previous_fences_permits() {
    let mut rig = Rig::green();
    let token = rig.fence(2);
    rig.ok(plan(token, 2, to(1, 1)));
    rig.report(1, 1, &[1, 2]);
    rig.report(2, 12, &[]);
    rig.by = operator();
    let Reply::Fence(again) =
        rig.ok(Change::HostConfirmDead { host: host(2), reason: "it is dark".into(), boot: None })
    else {
        panic!("a word that counts is a fence of its own")
    };
    let permits = |token| rig.state.fence(&token).unwrap().permits.clone();
    assert_eq!(permits(again), permits(token));
    assert!(!permits(again).is_empty());
    rig.report(2, 22, &[]);
    rig.vote_all(2, Verdict::Alive { boot: boot(22) });
    let admit = Change::HostAdmit { host: host(2), boot: boot(22) };
    assert_eq!(rig.refused(admit.clone()), Rejected::Held(Reason::WaitsForPermits));
    rig.clock += 60_000;
    rig.ok(admit);
}

#[test]
fn alive_vote_on_a_returned_host_blocks_a_confirmation_for_30_seconds() {
    let mut rig = Rig::green();
    rig.fence(2);
    rig.report(2, 12, &[]);
    rig.vote(3, 2, Verdict::Alive { boot: boot(12) });
    rig.vote(1, 2, Verdict::CannotTell(Uncertainty::NeverSeen));
    rig.vote(2, 2, Verdict::Unreachable);
    rig.by = operator();
    let word = Change::HostConfirmDead { host: host(2), reason: "it is dark".into(), boot: None };
    rig.clock += 30_000;
    assert!(matches!(rig.refused(word.clone()), Rejected::Invalid(_)), "controller 3 may hear it");
    rig.clock += 1;
    rig.ok(word);
    assert_eq!((Millis(rig.clock), ClusterTime(rig.clock)), (Millis(30_001), ClusterTime(30_001)));
}

#[test]
fn confirmation_that_names_an_earlier_boot_is_refused() {
    let mut rig = Rig::green();
    let token = rig.fence(2);
    rig.ok(plan(token, 2, to(1, 1)));
    rig.report(1, 1, &[1, 2]);
    rig.by = operator();
    let word =
        |number| Change::HostConfirmDead { host: host(2), reason: "it is dark".into(), boot: Some(boot(number)) };
    rig.ok(word(2));
    assert_eq!(rig.state.fences().count(), 1, "it is proven dead already");
    rig.report(2, 12, &[2]);
    let Rejected::Invalid(why) = rig.refused(word(2)) else { panic!("it has come up since") };
    assert!(why.starts_with("host host2 has come up in another boot since you looked"), "{why}");
    rig.ok(word(12));
    assert_eq!(rig.state.fences().count(), 2);
}
