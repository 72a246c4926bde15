//! Resting hosts, compared with a new judgement at every step of arbitrary histories.

use proptest::collection::vec;
use proptest::prelude::*;

use super::shortcuts::Follower;
use crate::command::Change;
use crate::id::ControllerId;
use crate::lifecycle::StopKind;
use crate::location::{PolicyChange, SegmentPatch};
use crate::outcome::Power;
use crate::segment::Segment;
use crate::state::Settings;
use crate::state::tests_rig::{Rig, boot, host};
use crate::time::Millis;

#[derive(Debug, Clone)]
enum Step {
    /// Time passes, in which the hosts up to this number send heartbeats.
    Wait(u64, u8),
    Heartbeat(u8, Option<StopKind>),
    Answer(u8),
    UnsentProbe(u8),
    Write(u8),
    StopWriting(u8),
    Dump(u8),
    ReadPower(u8, Power),
    Refuse(u8),
    Pause(u64),
    Restart,
    CheckInterval(u64),
    SuspectAfter(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let host = 1..=3_u8;
    let stop = prop_oneof![Just(None), Just(Some(StopKind::Agent)), Just(Some(StopKind::Host))];
    let millis = prop_oneof![8 => 0..3000_u64, 3 => 0..40_000_u64, 1 => 0..1_000_000_u64];
    prop_oneof![
        30 => (millis, prop_oneof![4 => Just(2), 1 => 0..=3_u8]).prop_map(|(millis, heard)| Step::Wait(millis, heard)),
        1 => (host.clone(), stop).prop_map(|(host, stop)| Step::Heartbeat(host, stop)),
        2 => host.clone().prop_map(Step::Answer),
        1 => host.clone().prop_map(Step::UnsentProbe),
        1 => host.clone().prop_map(Step::Write),
        1 => host.clone().prop_map(Step::StopWriting),
        1 => host.clone().prop_map(Step::Dump),
        2 => (host.clone(), prop_oneof![Just(Power::On), Just(Power::Off)]).prop_map(|(host, power)| Step::ReadPower(host, power)),
        1 => host.prop_map(Step::Refuse),
        1 => (0..5000_u64).prop_map(Step::Pause),
        1 => Just(Step::Restart),
        1 => (1000..30_000_u64).prop_map(Step::CheckInterval),
        1 => (1500..6000_u64).prop_map(Step::SuspectAfter),
    ]
}

struct Site {
    rig: Rig,
    follower: Follower,
}

impl Site {
    fn new() -> Self {
        let mut rig = Rig::green().upgraded();
        for number in 1..=3 {
            let mut change = rig.enrolment(number, 1);
            if let Change::HostEnrol { enrolment, .. } = &mut change {
                enrolment.ping = Some(format!("192.0.2.{number}"));
            }
            rig.ok(change);
        }
        Self { follower: Follower::of(&rig.state), rig }
    }

    /// Takes a step, and lets two controllers cast the votes that are then due.
    fn take(&mut self, step: &Step) {
        let Self { rig, follower } = self;
        let now = Some(follower.now);
        match *step {
            Step::Wait(millis, heard) => {
                follower.now = follower.now + Millis(millis);
                rig.clock += millis;
                (1..=heard).for_each(|number| follower.hear(&host(number), boot(number), None));
            }
            Step::Heartbeat(number, stop) => follower.hear(&host(number), boot(number), stop),
            Step::Answer(number) => follower.evidence(&host(number)).ping = now,
            Step::UnsentProbe(number) => follower.evidence(&host(number)).probe_failed = now,
            Step::Write(number) => follower.evidence(&host(number)).storage.wrote = now,
            Step::StopWriting(number) => follower.evidence(&host(number)).storage.stopped = now,
            Step::Dump(number) => follower.evidence(&host(number)).dumping = now,
            Step::ReadPower(number, power) => follower.read_power(&host(number), power),
            Step::Refuse(number) => follower.refuse(&host(number)),
            Step::Pause(millis) => follower.pause(Millis(millis)),
            Step::Restart => follower.restart(),
            Step::CheckInterval(millis) => {
                let patch = SegmentPatch { check_interval: Some(Millis(millis)), ..SegmentPatch::default() };
                rig.ok(Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch }));
            }
            Step::SuspectAfter(millis) => {
                rig.apply(Change::SettingsSet {
                    settings: Settings { suspect_after: Millis(millis), ..rig.state.settings() },
                });
            }
        }
        let votes = follower.judge(&rig.state);
        if !votes.is_empty() {
            for controller in [1, 2].map(ControllerId) {
                rig.ok(Change::Votes { controller, votes: votes.clone() });
            }
            follower.judge(&rig.state);
        }
    }

    fn resting(&mut self) -> usize {
        self.follower.resting(&self.rig.state)
    }
}

#[test]
fn a_silent_host_rests_until_its_deadline_or_until_its_evidence_changes() {
    let mut site = Site::new();
    site.take(&Step::CheckInterval(30_000));
    site.take(&Step::Wait(4000, 2));
    assert_eq!(site.resting(), 1, "it is waited for");
    site.follower.now = site.follower.now + Millis(86_000);
    assert_eq!(site.resting(), 1);
    site.follower.now = site.follower.now + Millis(1);
    assert_eq!(site.resting(), 0, "its 90 s are over");
    site.take(&Step::Wait(0, 2));
    assert_eq!(site.resting(), 1, "it is lost");
    site.follower.evidence(&host(3)).ping = Some(site.follower.now);
    assert_eq!(site.resting(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, ..ProptestConfig::default() })]

    #[test]
    fn a_resting_host_has_the_verdict_that_a_new_judgement_gives(steps in vec(step(), 1..120)) {
        let mut site = Site::new();
        steps.iter().for_each(|step| site.take(step));
    }
}
