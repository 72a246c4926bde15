//! Scale tests: ten thousand hosts, from the evidence of three controllers to the fencing limits.

use super::NOW;
use crate::command::{Actor, AgentReport, Change, Command, Joiner, Role};
use crate::id::{ControllerId, HostId, JoinTokenId};
use crate::policy::{View, decide, judge_changes};
use crate::reason::Reason;
use crate::state::tests_rig::{Rig, boot, operator};
use crate::state::{HostState, Settings};
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::LogIndex;

const HOSTS: usize = 10_000;

/// Applies without the rig's look at the whole state after each entry.
fn apply(rig: &mut Rig, by: Actor, change: Change) -> bool {
    rig.index += 1;
    let command = Command { by, wall: WallMillis(0), clock: ClusterTime(rig.clock), request: None, change };
    rig.state.apply(LogIndex(rig.index), &command).reply.is_ok()
}

/// Lets all three voters say what they make of a view in which the first so many hosts are silent.
fn vote(rig: &mut Rig, silent: usize) -> View {
    let mut view = View::default();
    for (place, host) in rig.state.hosts().enumerate() {
        let at = if place < silent { NOW - Millis(9000) } else { NOW };
        view.heard(&host.id, host.agent.as_ref().unwrap().boot, at, Millis(2500));
    }
    for controller in [1, 2, 3].map(ControllerId) {
        let votes = judge_changes(&rig.state, &view, controller, NOW);
        for votes in votes.chunks(1000) {
            assert!(apply(rig, Actor::Controller(controller), Change::Votes { controller, votes: votes.to_vec() }));
        }
    }
    view
}

fn site() -> Rig {
    let mut rig = Rig::green();
    let (id, secret_hash) = ("site".parse::<JoinTokenId>().unwrap(), [7; 32]);
    rig.ok(Change::JoinTokenCreate {
        id: id.clone(),
        secret_hash,
        role: Role::Agent,
        life: Millis(1000),
        uses: 10_000,
    });
    let hosts: Vec<HostId> = (3..HOSTS).map(|number| format!("compute{number}").parse().unwrap()).collect();
    for host in &hosts {
        let Change::HostEnrol { mut enrolment, .. } = rig.enrolment(1, 1) else { unreachable!() };
        enrolment.levels[0].devices[0].address = format!("{host}:623");
        let join = Change::Join { id: id.clone(), secret_hash, joiner: Joiner::Agent { host: host.clone() } };
        let report = AgentReport { as_of: Some(LogIndex(rig.index)), ..Rig::list(9, &[]) };
        let changes = [
            (operator(), join),
            (operator(), Change::HostEnrol { host: host.clone(), enrolment }),
            (Actor::Agent(host.clone()), Change::AgentReport { host: host.clone(), report }),
        ];
        changes.into_iter().for_each(|(by, change)| assert!(apply(&mut rig, by, change), "{host}"));
    }
    vote(&mut rig, 0);
    for host in hosts {
        assert!(apply(&mut rig, Actor::Controller(ControllerId(1)), Change::HostAdmit { host, boot: boot(9) }));
    }
    rig
}

#[test]
fn when_three_thousand_of_ten_thousand_hosts_fall_silent_all_are_lost_and_the_storm_limit_holds() {
    let mut rig = site();
    // No other brake comes first.
    let settings = Settings { fences_in_flight_max: 100, ..Settings::default() };
    rig.ok(Change::SettingsSet { settings: settings.clone() });
    let view = vote(&mut rig, 3000);
    let lost = |rig: &Rig| rig.state.hosts().filter(|host| matches!(host.state, HostState::Lost { .. })).count();
    assert_eq!(lost(&rig), 3000);
    let proposed = decide(&rig.state, &view, NOW).changes;
    let decided =
        proposed.into_iter().filter(|change| apply(&mut rig, Actor::Controller(ControllerId(1)), change.clone()));
    let most = settings.storm_fences_max as usize;
    assert_eq!((decided.count(), rig.state.fences().count(), lost(&rig)), (most, most, 3000 - most));
    let afterwards = decide(&rig.state, &view, NOW);
    let held = afterwards.report.hosts.values().filter(|reasons| **reasons == [Reason::StormBrake]).count();
    assert_eq!((afterwards.changes, held, rig.state.check()), (vec![], 3000 - most, vec![]));
}
