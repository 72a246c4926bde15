//! Evacuations that Nova does not finish by itself, and the choice and number of those that it is asked for.

use super::evacuation::{asked, intend, planned, running};
use super::servers::{admit_host_1, evacuate, lists, problems, site};
use crate::added::Added;
use crate::command::Change;
use crate::location::{PolicyChange, SegmentPatch};
use crate::openstack::evacuation::{CutOffMove, Ending, EvacuationLimitsPatch, NovaInstance, NovaState, Stay};
use crate::openstack::servers::{Aggregate, UnlikeHosts};
use crate::openstack::service::{Reserve, ServiceStep};
use crate::outcome::Outcome;
use crate::reply::{Rejected, Reply};
use crate::segment::RecoveryMethod;
use crate::state::EvacuationStage;
use crate::state::tests::rig::{Rig, host, instance};
use crate::time::Millis;
use crate::token::Token;
use crate::work::Work;

fn copy(rig: &Rig) -> Rig {
    Rig { state: rig.state.clone(), by: rig.by.clone(), ..*rig }
}

fn watched(rig: &Rig) -> usize {
    rig.state.work().iter().filter(|work| matches!(work, Work::Watch(_))).count()
}

/// Applies what the watch over server 1 has seen.
fn watch_sees(rig: &mut Rig, token: Token, ending: Ending) -> Result<Reply, Rejected> {
    let intent = rig.state.evacuations().next().unwrap().planned_at.unwrap();
    let outcome = Outcome::Observed(ending);
    rig.apply(Change::EvacuationResult { token, instance: instance(1), intent, outcome, is_settled: false }).reply
}

fn stage(rig: &Rig, token: Token) -> EvacuationStage {
    rig.state.evacuee(&token, &instance(1)).unwrap().stage.clone()
}

fn cut_off(state: NovaState) -> Ending {
    Ending::CutOff(CutOffMove { instance: NovaInstance { state, ..running(1) }, other_host: host(2) }.into())
}

#[test]
fn an_order_that_fails_in_the_conductor_is_repeated_without_a_limit() {
    let mut rig = site();
    let token = planned(&mut rig, 1, vec![running(1)]);
    for migration in 1..=20 {
        rig.clock += 600_000;
        evacuate(&mut rig, token, Ending::OrderFailed(migration));
        assert_eq!(asked(&rig), [(instance(1), false)]);
    }
    assert_eq!(problems(&rig), [format!("vm1 is down since host1 failed: {}", Stay::OrderFailed)]);
    admit_host_1(&mut rig);
    assert!(rig.state.down_servers().all(|(_, _, server)| server.why == Some(Stay::HostIsBack)));
}

#[test]
fn an_order_that_takes_too_long_is_only_watched_until_nova_shows_its_end() {
    let mut rig = site();
    let token = planned(&mut rig, 1, vec![running(1)]);
    assert_eq!(watch_sees(&mut rig, token, Ending::On(host(2))), Err(Rejected::NoAssignment(instance(1))));
    evacuate(&mut rig, token, Ending::Unclear);
    assert_eq!((asked(&rig), watched(&rig)), (vec![], 1));
    assert!(watch_sees(&mut rig, token, Ending::NeverBegan).is_err());

    let mut failed = copy(&rig);
    watch_sees(&mut failed, token, Ending::OrderFailed(8)).unwrap();
    assert_eq!((asked(&failed), watched(&failed)), (vec![(instance(1), false)], 0));

    watch_sees(&mut rig, token, Ending::On(host(2))).unwrap();
    assert_eq!((stage(&rig, token), problems(&rig)), (EvacuationStage::Evacuated(host(2)), vec![]));
}

#[test]
fn a_server_whose_migration_was_cut_off_waits_for_a_later_list_or_the_fence_of_the_other_host() {
    let mut rig = site();
    let token = planned(&mut rig, 1, vec![NovaInstance { state: NovaState::Moving, ..running(1) }]);
    assert!(watch_sees(&mut rig, token, Ending::NoHost(3)).is_err(), "its tags have not been judged");
    watch_sees(&mut rig, token, cut_off(NovaState::Running)).unwrap();
    assert_eq!(asked(&rig), []);
    lists(&mut rig, 2, 2, &[1]);
    assert_eq!(asked(&rig), [], "it has arrived there");

    let mut fenced = copy(&rig);
    fenced.fence(2);
    lists(&mut rig, 2, 2, &[]);
    assert_eq!([asked(&rig), asked(&fenced)], [[(instance(1), false)]; 2]);
}

#[test]
fn a_server_whose_migration_was_cut_off_stays_if_it_has_not_opted_in() {
    let mut rig = site();
    let token = planned(&mut rig, 1, vec![NovaInstance { state: NovaState::Moving, ..running(1) }]);
    watch_sees(&mut rig, token, cut_off(NovaState::NotOptedIn)).unwrap();
    assert_eq!(stage(&rig, token), EvacuationStage::Stays(Stay::Unclear));
    lists(&mut rig, 2, 2, &[]);
    assert_eq!((stage(&rig, token), problems(&rig)), (EvacuationStage::Stays(Stay::NotOptedIn), vec![]));
}

#[test]
fn a_server_that_the_agent_ran_is_down_whatever_nova_had_it_as() {
    for state in [NovaState::Paused, NovaState::Stopped] {
        let mut rig = site();
        planned(&mut rig, 1, [1, 2].map(|number| NovaInstance { state, ..running(number) }).into());
        assert_eq!(Vec::from_iter(rig.state.down_servers().map(|(_, id, _)| id)), [instance(1)], "{state:?}");
    }
}

#[test]
fn a_segment_sets_how_many_evacuations_run_at_once_and_how_long_each_may_take() {
    let mut rig = site();
    let limits = |at_once, timeout| {
        let evacuations = Added(EvacuationLimitsPatch { at_once: Some(at_once), timeout: Some(Millis(timeout)) });
        let patch = SegmentPatch { evacuations, ..SegmentPatch::default() };
        Change::Policy(PolicyChange::Segment { segment: "cloud".parse().unwrap(), patch })
    };
    assert!(rig.refused(limits(201, 0)).to_string().contains("from 1 to 200"));
    assert!(rig.refused(limits(0, 59_000)).to_string().contains("from 1 min to 24 h"));
    let token = planned(&mut rig, 1, (1..=30).map(running).collect());
    assert_eq!(asked(&rig).len(), 8);
    rig.ok(limits(20, 100_000));
    assert_eq!(asked(&rig).len(), 20);
    intend(&mut rig, token, 1).unwrap();
    // The intent lives for 20 s.
    assert_eq!(rig.state.evacuation_deadline(&token, &instance(1)), Some(rig.state.clock().after(Millis(120_000))));
}

fn aggregate(zone: Option<&str>, hosts: &[u8]) -> Aggregate {
    Aggregate { zone: zone.map(Into::into), hosts: hosts.iter().copied().map(host).collect() }
}

/// Returns the reserved host that replaces host 1, of hosts 2 and 3.
fn replacement(aggregates: &[Aggregate], joins: bool) -> Option<u8> {
    let mut rig = site();
    let method = Some(RecoveryMethod::ReservedHost);
    rig.ok(Change::SegmentRecovery { segment: "cloud".parse().unwrap(), method, rules: None });
    for number in [2, 3] {
        rig.ok(Change::HostService { host: host(number), step: ServiceStep::Reserve });
    }
    planned(&mut rig, 1, vec![running(1)]);
    let unlike = UnlikeHosts::among(rig.state.hosts(), rig.state.host(&host(1)).unwrap(), aggregates, joins);
    rig.ok(Change::HostService { host: host(1), step: ServiceStep::Compared(unlike) });
    rig.ok(Change::HostService { host: host(1), step: ServiceStep::Replace });
    [2, 3].into_iter().find(|number| rig.state.host(&host(*number)).unwrap().service.reserve != Reserve::Reserved)
}

#[test]
fn a_reserved_host_comes_from_the_zone_and_if_possible_the_aggregates_of_the_dead_one() {
    assert_eq!(replacement(&[], false), Some(2));
    assert_eq!(replacement(&[aggregate(Some("east"), &[1, 3]), aggregate(Some("west"), &[2])], true), Some(3));
    assert_eq!(replacement(&[aggregate(None, &[1, 3])], false), Some(3));
    assert_eq!(replacement(&[aggregate(None, &[1])], false), Some(2));
    assert_eq!([false, true].map(|joins| replacement(&[aggregate(Some("east"), &[1])], joins)), [None, Some(2)]);
}
