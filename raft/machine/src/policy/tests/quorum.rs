//! Quorum protection tests: hosts that run controllers.

use std::collections::BTreeSet;

use super::{NOW, alive};
use crate::command::{Change, Uncertainty, Verdict};
use crate::id::ControllerId;
use crate::policy::{View, decide, lost_host_of, successors};
use crate::reason::Reason;
use crate::state::Settings;
use crate::state::tests_rig::{Rig, boot, host};
use crate::token::LogIndex;

/// What a controller says of the host that it runs on, once its agent is silent.
const RUNS_THERE: Verdict = Verdict::CannotTell(Uncertainty::RunsThere);

/// Returns the hosts that a leader would fence which these controllers answer, and those that it holds back.
fn decided(rig: &Rig, answering: &[u64]) -> (Vec<u8>, Vec<u8>) {
    let view = View { answering: answering.iter().copied().map(ControllerId).collect(), ..View::default() };
    let decision = decide(&rig.state, &view, NOW);
    let is_fenced = |number: &u8| {
        let of = |change: &Change| matches!(change, Change::FenceDecide { host: of, .. } if *of == host(*number));
        decision.changes.iter().any(of)
    };
    let is_held = |number: &u8| {
        let reasons = decision.report.hosts.get(&host(*number));
        reasons.is_some_and(|reasons| *reasons == [Reason::BreaksQuorum { remain: 1, needed: 2 }])
    };
    ((1..=3).filter(is_fenced).collect(), (1..=3).filter(is_held).collect())
}

/// Host 2 is lost to controllers 1 and 3, and controller 2 is on it.
fn lost_under_two() -> Rig {
    let mut rig = Rig::green().upgraded();
    let settings = Settings { fences_in_flight_max: 3, storm_fences_max: 3, ..rig.state.settings() };
    rig.ok(Change::SettingsSet { settings });
    rig.vote(2, 2, RUNS_THERE);
    rig.vote(1, 2, Verdict::Unreachable);
    rig.vote(3, 2, Verdict::Unreachable);
    rig
}

#[test]
fn a_host_is_fenced_only_while_a_quorum_remains_without_the_controllers_on_it() {
    let rig = lost_under_two();
    assert_eq!(decided(&rig, &[1, 2, 3]), (vec![2], vec![]));
    assert_eq!(decided(&rig, &[1, 2]), (vec![], vec![2]), "controller 3 died since it voted");
    assert_eq!(decided(&rig, &[1, 3]), (vec![2], vec![]), "controller 2 went with its host already");
    assert_eq!(decided(&rig, &[1]), (vec![2], vec![]), "without a quorum nothing is committed anyway");
}

/// It was switched on again, answers pings, and runs no agent.
#[test]
fn host_that_only_answers_probes_is_not_assumed_to_run_a_controller() {
    let silent = Verdict::CannotTell(Uncertainty::AgentSilent);
    let mut rig = Rig::green();
    rig.lose(2);
    rig.vote_all(2, silent);
    assert_eq!(decided(&rig, &[1, 2, 3]), (vec![2], vec![]));

    let mut rig = lost_under_two();
    rig.fence(1);
    rig.vote_all(1, silent);
    assert_eq!(decided(&rig, &[1, 2]), (vec![], vec![2]), "a host that was fenced takes no controller with it");
}

#[test]
fn two_hosts_with_a_controller_each_are_not_fenced_at_once() {
    let mut rig = lost_under_two();
    rig.vote(1, 1, RUNS_THERE);
    rig.vote(2, 1, Verdict::Unreachable);
    rig.vote(3, 1, Verdict::Unreachable);
    assert_eq!(decided(&rig, &[1, 2, 3]), (vec![1], vec![2]), "also before the first decision is in the log");
    assert_eq!(successors(&rig.state), BTreeSet::from([ControllerId(3)]));
    let lost_at = LogIndex(rig.index);
    rig.ok(Change::FenceDecide { host: host(1), lost_at });
    assert_eq!(decided(&rig, &[1, 2, 3]), (vec![], vec![2]), "controller 1 still answers and will not for long");
    assert_eq!(decided(&rig, &[2, 3]), (vec![], vec![2]));
}

#[test]
fn a_controller_that_says_nothing_of_a_lost_host_yet_may_be_on_it() {
    let mut rig = Rig::green();
    rig.vote_all(2, alive(2));
    rig.lose(2);
    assert_eq!(decided(&rig, &[1, 2, 3]), (vec![2], vec![]));
    assert_eq!(decided(&rig, &[1, 3]), (vec![], vec![2]), "controller 3 heard it last");
    rig.vote(3, 2, Verdict::Unreachable);
    assert_eq!(decided(&rig, &[1, 3]), (vec![2], vec![]));
}

#[test]
fn lost_host_is_found_by_its_boot_from_the_loss_until_the_proof() {
    let mut rig = Rig::green();
    let under = |rig: &Rig, number| lost_host_of(&rig.state, boot(number)).cloned();
    assert_eq!(under(&rig, 2), None);
    rig.lose(2);
    assert_eq!((under(&rig, 2), under(&rig, 3)), (Some(host(2)), None));
    let mut rig = Rig::green();
    let token = rig.decide(2);
    assert_eq!((under(&rig, 2), under(&rig, 12)), (Some(host(2)), None));
    rig.report(2, 12, &[]);
    rig.ok(Change::FenceNewBoot { token, boot: boot(12) });
    assert_eq!((under(&rig, 2), under(&rig, 12)), (None, None));
}
