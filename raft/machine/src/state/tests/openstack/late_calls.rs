//! Randomized evacuation test: while leaders stall and fail over, Nova never gets a call for an instance that is being
//! moved or was moved (promise S9).

use super::evacuation::{cloud, planned, running};
use crate::command::{Change, Verdict};
use crate::openstack::evacuation::Ending;
use crate::outcome::Outcome;
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::segment::Platform;
use crate::state::EvacuationStage;
use crate::state::tests::rig::{Rig, boot, host, instance};
use crate::time::Millis;
use crate::token::{LogIndex, Token};
use crate::work::Work;

/// How long a leader may act on its intent, and how much longer its call may be on its way.
const LIFE: u64 = 20_000;
const LATE: u64 = 300_000;

/// Seeds that are played. Each is a few minutes of the cluster's time.
const SEEDS: u64 = 3000;

/// A repeatable stream of numbers (SplitMix64).
struct Rng(u64);

impl Rng {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }
}

/// What Nova does with the instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Moving {
    Untouched,
    Until(u64),
    Failed,
    Done,
}

/// Somebody who has seen the instance untouched under an intent, and may call until that ends, however long it stands still.
struct Caller {
    until: u64,
}

struct World {
    rig: Rig,
    token: Token,
    rng: Rng,
    nova: Moving,
    migration: u64,
    callers: Vec<Caller>,
    /// When calls arrive that were sent.
    calls: Vec<u64>,
    /// The intent under which the present leader follows what becomes of the instance.
    follows: Option<LogIndex>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rig = cloud(Platform::Nova);
        let token = planned(&mut rig, 1, vec![running(1)]);
        let (rng, nova) = (Rng(seed), Moving::Untouched);
        Self { rig, token, rng, nova, migration: 0, callers: Vec::new(), calls: Vec::new(), follows: None }
    }

    /// Lets a second pass. Returns whether the instance has arrived, as the log says.
    fn tick(&mut self) -> bool {
        self.rig.clock += 1000;
        let now = self.rig.clock;
        let (arrived, on_their_way): (Vec<u64>, Vec<u64>) = self.calls.iter().partition(|at| **at <= now);
        self.calls = on_their_way;
        for _ in arrived {
            assert!(matches!(self.nova, Moving::Untouched | Moving::Failed), "a second call at {now}: {:?}", self.nova);
            self.nova = Moving::Until(now + 1000 * self.rng.below(40));
            self.migration += 1;
        }
        if matches!(self.nova, Moving::Until(end) if end <= now) {
            self.nova = if self.rng.below(4) == 0 { Moving::Failed } else { Moving::Done };
        }
        self.call();
        if self.rng.below(8) == 0 {
            // Another leads. Whoever led knows nothing of it yet, and its calls go on.
            self.follows = None;
        } else {
            self.lead();
        }
        let evacuee = self.rig.state.evacuee(&self.token, &instance(1)).unwrap();
        matches!(evacuee.stage, EvacuationStage::Evacuated(_))
    }

    /// Callers that did not die send their call at any time before their intent ends, and it takes any time.
    fn call(&mut self) {
        let now = self.rig.clock;
        self.callers.retain(|caller| caller.until > now);
        if self.rng.below(3) == 0 && self.callers.pop().is_some() {
            self.calls.push(now + self.rng.below(LATE));
        }
    }

    fn lead(&mut self) {
        let Some(Work::Evacuate(work)) = self.rig.state.work().pop() else { return };
        let now = self.rig.clock;
        if let Some(intent) = self.follows.or(work.intent) {
            return self.follow(intent, work.last_migration);
        }
        if work.not_before.0 > now {
            return;
        }
        let (token, instance) = (self.token, instance(1));
        let reply = self.rig.ok(Change::EvacuationIntent { token, instance: Some(instance), life: Millis(LIFE) });
        let Reply::Permit(intent) = reply else { panic!("an intent answers with its index, not {reply:?}") };
        self.follows = Some(intent);
        // It looks before it calls, and may see what other hands began.
        if self.is_untouched(work.last_migration) && self.rng.below(4) > 0 {
            self.callers.push(Caller { until: now + LIFE });
        }
    }

    fn is_untouched(&self, last_migration: u64) -> bool {
        self.nova == Moving::Untouched || (self.nova == Moving::Failed && self.migration <= last_migration)
    }

    fn follow(&mut self, intent: LogIndex, last_migration: u64) {
        let quiet_from = self.rig.state.evacuee(&self.token, &instance(1)).unwrap().quiet_from;
        let ending = match self.nova {
            _ if self.is_untouched(last_migration) && self.rig.clock < quiet_from.0 => return,
            _ if self.is_untouched(last_migration) => Ending::NeverBegan,
            Moving::Untouched | Moving::Until(_) => return,
            Moving::Failed => Ending::Failed(self.migration),
            Moving::Done => Ending::On(host(2)),
        };
        let outcome = Outcome::Observed(ending);
        self.rig.ok(Change::EvacuationResult {
            token: self.token,
            instance: instance(1),
            intent,
            outcome,
            is_settled: false,
        });
        self.follows = None;
    }
}

#[test]
fn nova_never_gets_a_duplicate_evacuation_call_across_leader_changes() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        let arrived = (0..4 * 3600).any(|_| world.tick());
        assert!(arrived, "seed {seed}: it was not moved within four hours: {:?}", world.nova);
    }
}

#[test]
fn admission_and_release_wait_for_every_force_down_call_that_may_still_arrive() {
    let take_down = |rig: &mut Rig, token| {
        let reply = rig.ok(Change::EvacuationIntent { token, instance: None, life: Millis(LIFE) });
        let Reply::Permit(intent) = reply else { panic!("an intent answers with its index, not {reply:?}") };
        intent
    };
    for (earlier, later, is_answered, is_admitted) in [
        (false, false, true, true),
        (false, false, false, false),
        (true, false, true, false),
        (false, true, true, false),
    ] {
        let mut rig = cloud(Platform::Nova);
        let token = rig.fence(1);
        if earlier {
            take_down(&mut rig, token);
        }
        let intent = take_down(&mut rig, token);
        if later {
            take_down(&mut rig, token);
        }
        let (instances, settled) = (Outcome::Observed(vec![]), is_answered.then_some(intent));
        rig.ok(Change::EvacuationPlan { token, instances, settled });
        rig.report(1, 11, &[]);
        rig.clock += 60_000 - 1;
        rig.vote_all(1, Verdict::Alive { boot: boot(11) });
        let admit = || Change::HostAdmit { host: host(1), boot: boot(11) };
        assert_eq!(rig.refused(admit()), Rejected::Held(Reason::WaitsForPermits));
        let left = Millis(if is_admitted { 1 } else { LIFE + LATE - 60_000 + 1 });
        let why = format!("Nova may still carry out what it was asked for about host host1; try again in {left}");
        assert_eq!(rig.refused(Change::HostRelease { host: host(1) }), Rejected::Conflict(why));
        rig.clock += 1;
        let admitted = rig.apply(admit()).reply;
        assert_eq!(admitted.is_ok(), is_admitted, "calls before: {earlier}, after: {later}, answered: {is_answered}");
    }
}
