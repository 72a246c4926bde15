//! The host lifecycle: announced stops, paused and withdrawn fences, power jobs, quarantine and removal.

use crate::added::Added;
use crate::command::{Actor, AgentReport, Change, Evidence, Uncertainty, Verdict, Vote};
use crate::id::ControllerId;
use crate::lifecycle::{Announcement, ConditionKind, Hold, HostStep, StopKind};
use crate::location::{PolicyChange, SegmentPatch};
use crate::outcome::{Doubt, Outcome, Power};
use crate::policy::{View, decide};
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::segment::Segment;
use crate::state::tests::rig::{OFF, Rig, boot, host, instance};
use crate::state::{Host, HostState, Presence, Settings};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};
use crate::version::Version;
use crate::work::Work;

fn rig() -> Rig {
    Rig::green().upgraded()
}

fn step(step: HostStep) -> Change {
    Change::Host { host: host(1), step }
}

fn order(force: bool) -> Change {
    step(HostStep::Fence { reason: "it hangs".into(), boot: None, force })
}

fn patch(patch: SegmentPatch) -> Change {
    Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch })
}

fn grant(token: Token) -> Change {
    Change::PermitGrant { token, executor: ControllerId(1), level: 0, life: Millis(20_000) }
}

fn held(hold: Hold) -> Rejected {
    Rejected::Held(Reason::Host(hold))
}

fn first(rig: &Rig) -> &Host {
    rig.state.host(&host(1)).unwrap()
}

fn decision(rig: &Rig, number: u8) -> Change {
    let lost_at = rig.state.lost_at(rig.state.host(&host(number)).unwrap()).unwrap();
    Change::FenceDecide { host: host(number), lost_at }
}

/// Applies what a leader would propose at this time.
pub(crate) fn lead(rig: &mut Rig, clock: u64) {
    rig.clock = clock;
    let view = View { leading: Some((Millis::ZERO, ClusterTime(clock))), ..View::default() };
    let operator = std::mem::replace(&mut rig.by, Actor::Controller(ControllerId(1)));
    for change in decide(&rig.state, &view, Millis::ZERO).changes {
        rig.ok(change);
    }
    rig.by = operator;
}

pub(crate) fn announce(rig: &mut Rig, sent: u64, stop: Option<StopKind>) {
    let boot = rig.state.host(&host(1)).unwrap().up_boot().unwrap_or(boot(1));
    let announcement = Added(Some(Box::new(Announcement { boot, sent: Millis(sent), stop })));
    let vote = Vote {
        host: host(1),
        verdict: Verdict::CannotTell(Uncertainty::Stopping),
        evidence: Evidence { announcement, ..Evidence::default() },
    };
    rig.ok(Change::Votes { controller: ControllerId(3), votes: vec![vote] });
}

#[test]
fn the_guests_of_a_host_that_shuts_down_are_listed_as_down() {
    for (stop, presence) in [(StopKind::Host, Presence::Down), (StopKind::Agent, Presence::AsReported)] {
        let mut rig = rig();
        announce(&mut rig, 1, Some(stop));
        let guest = rig.state.instances().find(|row| row.owner == host(1)).unwrap();
        assert_eq!(rig.state.presence(guest), presence, "{stop:?}");
    }
}

#[test]
fn a_fence_of_a_host_that_is_heard_again_is_withdrawn_after_the_last_possible_order() {
    let mut rig = rig();
    let token = rig.decide(1);
    rig.permit(token);
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    assert!(!rig.state.may_power_off(token));
    assert_eq!(rig.refused(grant(token)), held(Hold::Heard));
    lead(&mut rig, 49_999);
    assert_eq!(first(&rig).state, HostState::Fencing { token });
    lead(&mut rig, 50_000);
    assert_eq!(
        (first(&rig).state, rig.state.fence(&token), rig.state.work()),
        (HostState::Up { boot: boot(1) }, None, vec![])
    );
}

#[test]
fn a_paused_fence_is_still_proven_when_an_earlier_order_took_effect() {
    let pauses = [
        Change::Disarm { reason: "work".into() },
        step(HostStep::Cancel { reason: "work".into() }),
        Change::HostMaintenance { host: host(1), reason: Some("work".into()) },
    ];
    for pause in pauses {
        let mut rig = rig();
        let token = rig.decide(1);
        let permit = rig.permit(token);
        rig.ok(Change::FenceResult { token, permit, outcomes: vec![Outcome::Unknown(Doubt::Timeout)] });
        rig.ok(pause);
        assert!(matches!(rig.refused(grant(token)), Rejected::Held(_)));
        rig.vote_all(1, Verdict::PoweredOff);
        let Reply::ReadPermit(permit) = rig.ok(grant(token)) else { panic!("it must allow no order") };
        rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
        assert_eq!(first(&rig).state, HostState::Fenced { token });
    }
}

#[test]
fn fence_of_a_host_that_reads_off_bypasses_the_limits_but_allows_no_power_order() {
    let mut rig = rig();
    rig.ok(Change::SettingsSet {
        settings: Settings { fences_in_flight_max: 1, storm_fences_max: 1, ..Settings::default() },
    });
    rig.decide(2);
    rig.vote_all(1, Verdict::PoweredOff);
    let Reply::Fence(token) = rig.ok(decision(&rig, 1)) else { panic!("no fence") };
    rig.vote_all(1, Verdict::Unreachable);
    assert_eq!(rig.refused(grant(token)), held(Hold::NotOff));
    lead(&mut rig, 1);
    assert_eq!(rig.refused(decision(&rig, 1)), Rejected::Held(Reason::FencesInFlight { in_flight: 1, max: 1 }));
}

fn rig_at(version: Version) -> Rig {
    let mut rig = Rig::green();
    rig.ok(Change::ClusterUpgrade { to: version });
    rig
}

/// Decides a read-only fence by one vote of Off and one of silence. Then the third voter finds the host silent too.
fn fence_before_the_third_vote(rig: &mut Rig) -> Token {
    rig.vote(1, 1, Verdict::PoweredOff);
    rig.vote(2, 1, Verdict::Unreachable);
    let Reply::Fence(token) = rig.ok(decision(rig, 1)) else { panic!("no fence") };
    rig.vote(3, 1, Verdict::Unreachable);
    token
}

#[test]
fn a_read_only_fence_outlasts_a_majority_of_silence_for_two_attempts() {
    let mut rig = rig();
    let token = fence_before_the_third_vote(&mut rig);
    for _ in 0..2 {
        let Reply::ReadPermit(permit) = rig.ok(grant(token)) else { panic!("no permit to read") };
        assert!(!rig.state.may_power_off(token));
        rig.ok(Change::FenceResult { token, permit, outcomes: vec![Outcome::Unknown(Doubt::Timeout)] });
    }
    assert_eq!(rig.refused(grant(token)), held(Hold::NotOff));
}

#[test]
fn at_version_5_a_majority_of_silence_pauses_a_read_only_fence_at_once() {
    let mut rig = rig_at(Version(5));
    let token = fence_before_the_third_vote(&mut rig);
    assert_eq!(rig.refused(grant(token)), held(Hold::NotOff));
}

#[test]
fn the_first_host_to_return_does_not_get_the_others_powered_off() {
    let mut rig = rig();
    for number in 1..=3 {
        rig.lose(number);
    }
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    assert_eq!(rig.refused(decision(&rig, 1)), held(Hold::PeersReturning));
    rig.clock = 10_000;
    rig.ok(decision(&rig, 1));
}

#[test]
fn one_controller_that_got_an_announcement_protects_the_host_for_its_grace() {
    let mut rig = rig();
    announce(&mut rig, 5, Some(StopKind::Host));
    rig.lose(1);
    rig.clock = 899_999;
    assert_eq!(rig.refused(decision(&rig, 1)), held(Hold::PlannedStop));
    rig.clock = 900_000;
    rig.ok(decision(&rig, 1));
}

#[test]
fn an_announcement_that_arrives_after_the_agent_has_resumed_is_ignored() {
    let mut rig = rig();
    announce(&mut rig, 5, Some(StopKind::Agent));
    announce(&mut rig, 9, None);
    announce(&mut rig, 6, Some(StopKind::Agent));
    assert_eq!(first(&rig).announced_stop(), None);
}

#[test]
fn manual_fence_needs_force_while_the_host_is_heard_and_expires_while_disarmed() {
    let mut rig = rig();
    assert!(matches!(rig.refused(order(false)), Rejected::Conflict(_)));
    rig.ok(order(true));
    rig.ok(Change::Disarm { reason: "work".into() });
    assert_eq!(rig.refused(order(true)), Rejected::Held(Reason::Disarmed));
    lead(&mut rig, 120_000);
    assert_eq!((first(&rig).state, first(&rig).life.order), (HostState::Up { boot: boot(1) }, None));
}

#[test]
fn a_fenced_boot_that_is_heard_again_is_shown_and_powered_off_again() {
    let mut rig = rig();
    rig.vote_all(1, Verdict::CannotTell(Uncertainty::Waiting));
    rig.ok(Change::HostConfirmDead { host: host(1), reason: "it looks dark".into(), boot: None });
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    assert_eq!(first(&rig).life.power, None, "these heartbeats may have been on their way");
    rig.clock = 3000;
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    let kind = |rig: &Rig| rig.state.host_condition(first(rig), ClusterTime(3000)).map(|condition| condition.kind);
    assert_eq!(kind(&rig), Some(ConditionKind::FencedButAlive));
    let job = first(&rig).life.power.unwrap().at;
    rig.ok(step(HostStep::PowerPermit { job, executor: ControllerId(1), life: Millis(20_000) }));
    rig.ok(step(HostStep::PowerResult { permit: LogIndex(rig.index), outcome: Outcome::Observed(()) }));
    assert_eq!((kind(&rig), rig.state.work()), (None, vec![]));
}

#[test]
fn a_segment_powers_a_host_on_after_its_recovery_and_after_the_last_possible_order() {
    let mut rig = rig();
    rig.ok(patch(SegmentPatch { power_on: Some(true), ..SegmentPatch::default() }));
    rig.fence(1);
    lead(&mut rig, 1);
    assert_eq!(first(&rig).life.power, None, "its guest was waiting for a plan");
    lead(&mut rig, 2);
    let [Work::Power(work)] = &rig.state.work()[..] else { panic!("no power job") };
    assert_eq!((work.power, work.not_before), (Power::On, ClusterTime(30_000)));
    let early = HostStep::PowerPermit { job: work.job, executor: ControllerId(1), life: Millis(1000) };
    assert_eq!(rig.refused(step(early)), Rejected::Held(Reason::WaitsForPermits));
}

#[test]
fn three_losses_within_an_hour_quarantine_a_host_for_two() {
    let mut rig = rig();
    for (minute, until) in [(0, None), (30, None), (60, None), (89, Some(209))] {
        rig.clock = minute * 60_000;
        rig.lose(1);
        rig.vote_all(1, Verdict::Alive { boot: boot(1) });
        assert_eq!(first(&rig).life.quarantined_until, until.map(|minute| ClusterTime(minute * 60_000)));
    }
    lead(&mut rig, 209 * 60_000);
    assert_eq!(first(&rig).life.quarantined_until, None);
}

#[test]
fn a_host_is_removed_only_without_running_protected_guests_and_its_agent_is_shut_out() {
    let mut rig = rig();
    assert!(rig.refused(step(HostStep::Remove)).to_string().contains("host drain host1"));
    rig.report(1, 1, &[]);
    rig.ok(step(HostStep::Remove));
    assert_eq!((rig.state.host(&host(1)), rig.state.instance(&instance(1))), (None, None));
    assert_eq!(rig.state.certificates_of(&Actor::Agent(host(1))).unwrap().refused, Some(LogIndex(rig.index)));
}

#[test]
fn a_declared_host_is_enrolled_before_its_agent_joins_and_a_known_one_is_left_alone() {
    let mut rig = rig();
    let before = first(&rig).clone();
    rig.ok(step(HostStep::Declare));
    assert_eq!(*first(&rig), before);
    rig.ok(Change::Host { host: host(9), step: HostStep::Declare });
    rig.ok(rig.enrolment(9, 1));
    let declared = rig.state.host(&host(9)).unwrap();
    assert_eq!((declared.agent_joined, &declared.state, declared.devices().count()), (false, &HostState::New, 1));
}

#[test]
fn a_host_that_stays_silent_in_maintenance_needs_a_person_only_if_guests_were_left_on_it() {
    let needs_person = |running: &[u8], minutes: u64| {
        let mut rig = rig();
        rig.report(1, 1, running);
        rig.ok(Change::HostMaintenance { host: host(1), reason: Some("work".into()) });
        rig.vote_all(1, Verdict::Unreachable);
        rig.state.host_condition(first(&rig), ClusterTime(minutes * 60_000)).unwrap().needs_person
    };
    assert_eq!([needs_person(&[1], 14), needs_person(&[1], 16), needs_person(&[], 16)], [false, true, false]);
}

fn confirmation() -> Change {
    Change::HostConfirmDead { host: host(1), reason: "it looks dark".into(), boot: None }
}

/// Returns a cluster whose first host was wrongly confirmed dead, and is heard again.
fn fenced_but_alive() -> Rig {
    let mut rig = rig();
    rig.report(1, 1, &[]);
    rig.vote_all(1, Verdict::CannotTell(Uncertainty::Waiting));
    rig.ok(confirmation());
    rig.clock = 3000;
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    assert!(is_powering_off(&rig));
    rig
}

fn is_powering_off(rig: &Rig) -> bool {
    rig.state.power_work(first(rig)).is_some_and(|work| work.power == Power::Off)
}

#[test]
fn a_lost_host_is_not_confirmed_dead_while_it_answers_probes() {
    for is_decided in [false, true] {
        let mut rig = rig();
        rig.lose(1);
        if is_decided {
            rig.ok(decision(&rig, 1));
        }
        rig.vote_all(1, Verdict::CannotTell(Uncertainty::AgentSilent));
        assert!(rig.refused(confirmation()).to_string().contains("answers probes"));
        rig.vote_all(1, Verdict::CannotTell(Uncertainty::Waiting));
        assert!(matches!(rig.ok(confirmation()), Reply::Fence(_)));
    }
}

#[test]
fn a_lost_host_is_not_confirmed_dead_while_it_writes_storage_heartbeats() {
    for is_decided in [false, true] {
        let mut rig = rig();
        rig.lose(1);
        if is_decided {
            rig.ok(decision(&rig, 1));
        }
        rig.vote_all(1, Verdict::CannotTell(Uncertainty::Writing));
        assert!(rig.refused(confirmation()).to_string().contains("still writes storage heartbeats"));
        rig.vote_all(1, Verdict::Unreachable);
        assert!(matches!(rig.ok(confirmation()), Reply::Fence(_)));
    }
}

#[test]
fn only_a_forced_fence_lets_a_host_be_confirmed_dead_whose_last_write_nobody_can_check() {
    let mut rig = rig();
    rig.vote_all(1, Verdict::CannotTell(Uncertainty::Writing));
    rig.ok(order(false));
    rig.ok(decision(&rig, 1));
    assert!(rig.refused(confirmation()).to_string().contains("--force"));
    rig.ok(order(true));
    assert!(matches!(rig.ok(confirmation()), Reply::Fence(_)));
}

#[test]
fn a_log_of_version_5_still_replays_the_confirmation_of_a_writing_host() {
    let mut rig = rig_at(Version(5));
    rig.lose(1);
    rig.vote_all(1, Verdict::CannotTell(Uncertainty::Writing));
    assert!(matches!(rig.ok(confirmation()), Reply::Fence(_)));
}

#[test]
fn the_grace_of_a_stop_begins_again_when_maintenance_ends() {
    let mut rig = rig();
    rig.ok(Change::HostMaintenance { host: host(1), reason: Some("new memory".into()) });
    announce(&mut rig, 5, Some(StopKind::Host));
    rig.clock = 3_600_000;
    rig.lose(1);
    rig.ok(Change::HostMaintenance { host: host(1), reason: None });
    rig.clock = 4_499_999;
    assert_eq!(rig.refused(decision(&rig, 1)), held(Hold::PlannedStop));
    rig.clock = 4_500_000;
    rig.ok(decision(&rig, 1));
}

#[test]
fn controllers_that_cannot_tell_do_not_get_a_lost_host_powered_off() {
    for why in [Uncertainty::CutOff, Uncertainty::NeverSeen] {
        let mut rig = rig();
        rig.lose(1);
        rig.vote_all(1, Verdict::CannotTell(Uncertainty::AgentSilent));
        rig.vote_all(1, Verdict::CannotTell(why));
        assert_eq!(rig.refused(decision(&rig, 1)), Rejected::Held(Reason::NobodyCanTell { host: host(1) }));
        rig.vote_all(1, Verdict::Unreachable);
        rig.ok(decision(&rig, 1));
    }
}

#[test]
fn a_cancelled_second_power_off_is_not_revived_by_a_change_of_the_enrolment() {
    let mut rig = fenced_but_alive();
    rig.ok(step(HostStep::Cancel { reason: "its copy is the good one".into() }));
    rig.ok(rig.enrolment(1, 1));
    assert!(!is_powering_off(&rig));
    rig.ok(order(true));
    assert_eq!((is_powering_off(&rig), first(&rig).life.cancelled), (true, false));
}

#[test]
fn a_second_power_off_waits_for_an_announced_reboot_but_not_for_a_stopped_agent() {
    for (stop, is_wanted) in [(StopKind::Host, false), (StopKind::Agent, true)] {
        let mut rig = fenced_but_alive();
        announce(&mut rig, 5, Some(stop));
        assert_eq!(is_powering_off(&rig), is_wanted);
    }
}

#[test]
fn a_second_power_off_outlasts_an_order_that_lapsed() {
    let mut rig = fenced_but_alive();
    rig.ok(order(true));
    rig.ok(Change::Disarm { reason: "work".into() });
    lead(&mut rig, 123_000);
    rig.ok(Change::Arm { reason: "done".into() });
    assert_eq!((is_powering_off(&rig), first(&rig).life.power.map(|job| job.by_operator)), (true, Some(false)));
}

#[test]
fn a_host_that_survived_its_fence_is_not_released() {
    let mut rig = fenced_but_alive();
    assert!(rig.refused(Change::HostRelease { host: host(1) }).to_string().contains("still running"));
}

#[test]
fn only_an_unannounced_reboot_is_an_incident() {
    for (stop, incidents) in [(Some(StopKind::Host), 0), (Some(StopKind::Agent), 0), (None, 1)] {
        let mut rig = rig().upgraded();
        announce(&mut rig, 1, stop);
        let report = AgentReport { as_of: Some(LogIndex(u64::MAX)), ..Rig::list(9, &[]) };
        rig.ok(Change::AgentReport { host: host(1), report });
        assert!(matches!(first(&rig).state, HostState::Lost { .. }));
        assert_eq!(rig.state.incidents().len(), incidents, "{stop:?}");
    }
}
