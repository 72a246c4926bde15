//! S10's exceptions: a reaction to a partial failure acts only on a host that has really had it for the segment's wait.
//!
//! | by | no reaction |
//! | --- | --- |
//! | the log | without the segment's opt-in, while disarmed, or in maintenance |
//! | the world | to a failure that the host has never had, or before the wait can have passed |
//! | the world | to a failure that is over, has had a break within the wait, or that every other host has too |
//!
//! The last row counts only while nothing else keeps the controllers or the agents from knowing.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    Event, HostEvent, HostId, Millis, PartialFailure, PolicyEvent, ReactionEvent, ReactionOptions, Segment,
};

use super::fleet::{Fleet, Standing};
use super::hearing::Hearing;
use crate::fault::{Fault, HostAction};

/// This event loses a host without any vote.
pub(super) const FENCE_FOR_STORAGE: HostEvent =
    HostEvent::Reaction { failure: PartialFailure::Storage, what: ReactionEvent::Fences };

/// The log learns of a failure or of its end within this time, and may miss one that is shorter.
const NOTICED: Millis = Millis(12_000);

#[derive(Debug, Default)]
pub(super) struct Reactions {
    options: ReactionOptions,
    spells: BTreeMap<(HostId, PartialFailure), Spell>,
    /// A fault of another kind has come, and may have kept a report from the log.
    has_other_faults: bool,
    hurried: BTreeSet<HostId>,
    evicting: BTreeSet<HostId>,
    fences: BTreeMap<HostId, PartialFailure>,
    pub(super) judged: u64,
}

/// When one host has had one failure.
#[derive(Debug, Clone, Copy)]
struct Spell {
    first: Millis,
    /// Since when it has lasted without a break that the log must have seen.
    since: Millis,
    ended: Option<Millis>,
}

impl Spell {
    fn is_long_over(self, at: Millis) -> bool {
        self.ended.is_some_and(|ended| ended + NOTICED <= at)
    }
}

impl Reactions {
    /// Returns the failure for which a reaction has called for a host's fence.
    pub(super) fn fence_of(&self, host: &HostId) -> Option<PartialFailure> {
        self.fences.get(host).copied()
    }

    /// The agent checks the storage itself, so no other fault excuses an eviction after the storage is back.
    pub(super) fn may_end_stalled_guests(&self, host: &HostId, at: Millis) -> bool {
        let Some(spell) = self.spells.get(&(host.clone(), PartialFailure::Storage)) else { return false };
        self.evicting.contains(host) && !spell.is_long_over(at)
    }

    pub(super) fn fault(&mut self, fault: &Fault, at: Millis) {
        if *fault == Fault::Heal {
            for spell in self.spells.values_mut() {
                spell.ended.get_or_insert(at);
            }
        }
        let Some((host, failure, begins)) = partial_failure(fault) else {
            self.has_other_faults |= !matches!(fault, Fault::Explain(_) | Fault::Lifecycle(_, HostAction::QemuSticks));
            return;
        };
        let key = (host.clone(), failure);
        if begins {
            let spell = self.spells.entry(key).or_insert(Spell { first: at, since: at, ended: None });
            if spell.is_long_over(at) {
                spell.since = at;
            }
            spell.ended = None;
        } else if let Some(spell) = self.spells.get_mut(&key) {
            spell.ended.get_or_insert(at);
        }
    }

    pub(super) fn take(&mut self, event: &Event, at: Millis, fleet: &Fleet, hearing: &Hearing) -> Result<(), String> {
        if let Event::PolicyChanged(PolicyEvent::Segment(segment)) = event
            && segment.id == Segment::default().id
        {
            self.options.clone_from(&segment.policy.reactions);
        } else if let Event::HostAdmitted { host, .. } | Event::HostRegained { host } = event {
            self.fences.remove(host);
        }
        let Event::HostChanged { host, what: HostEvent::Reaction { failure, what } } = event else { return Ok(()) };
        match what {
            ReactionEvent::Noticed => {
                self.hurried.remove(host);
                self.evicting.remove(host);
            }
            ReactionEvent::Hurried => drop(self.hurried.insert(host.clone())),
            ReactionEvent::GaveUp | ReactionEvent::Ended => {}
            ReactionEvent::Began | ReactionEvent::Fences => {
                self.judged += 1;
                if let Some(why) = self.objection(host, *failure, at, fleet, hearing) {
                    return Err(format!("{event}, although {why}"));
                }
                if *what == ReactionEvent::Fences {
                    self.fences.insert(host.clone(), *failure);
                } else if *failure == PartialFailure::Storage {
                    self.evicting.insert(host.clone());
                }
            }
        }
        Ok(())
    }

    fn objection(
        &self,
        host: &HostId,
        failure: PartialFailure,
        at: Millis,
        fleet: &Fleet,
        hearing: &Hearing,
    ) -> Option<String> {
        if !self.options.covers(failure) {
            return Some("its segment has not opted in".into());
        }
        if !fleet.is_armed() || fleet.is_in_maintenance(host) {
            return Some("the cluster is disarmed, or the host is in maintenance".into());
        }
        let Some(spell) = self.spells.get(&(host.clone(), failure)) else {
            return Some("it has never had that failure".into());
        };
        // A twentieth is left for clocks that run fast.
        let wait = if self.hurried.contains(host) { Millis::ZERO } else { Millis(self.options.wait.0 / 20 * 19) };
        let is_calm = !self.has_other_faults && hearing.is_calm_since(spell.since);
        let lasted = at - if is_calm { spell.since } else { spell.first };
        if lasted < wait {
            return Some(format!("that has lasted only {lasted}"));
        }
        if !is_calm {
            return None;
        }
        if spell.is_long_over(at) {
            return Some("that failure is over".into());
        }
        let has_it_too = |other: &HostId| {
            let spell = self.spells.get(&(other.clone(), failure));
            spell.is_some_and(|spell| spell.ended.is_none() && spell.since + NOTICED <= at)
        };
        let mut others = fleet.standings().filter(|(other, standing)| *other != host && *standing == Standing::Up);
        others.all(|(other, _)| has_it_too(other)).then(|| "every other host has that failure too".into())
    }
}

/// Returns the host and the failure of a fault, and whether the fault begins that failure or ends it.
#[expect(clippy::wildcard_enum_match_arm, reason = "only these actions are partial failures")]
fn partial_failure(fault: &Fault) -> Option<(&HostId, PartialFailure, bool)> {
    let Fault::Lifecycle(host, action) = fault else { return None };
    match action {
        HostAction::UplinkDown => Some((host, PartialFailure::Uplink, true)),
        HostAction::UplinkUp => Some((host, PartialFailure::Uplink, false)),
        HostAction::LoseCeph => Some((host, PartialFailure::Storage, true)),
        HostAction::RegainCeph => Some((host, PartialFailure::Storage, false)),
        HostAction::ProcessesStop => Some((host, PartialFailure::Frozen, true)),
        HostAction::ProcessesResume => Some((host, PartialFailure::Frozen, false)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::Added;

    use super::*;
    use crate::invariants::NoNeedlessOutage;
    use crate::invariants::sample::{Scenario, admitted, armed, assert_holds, assert_violation, host};
    use crate::observation::{GuestChange, Seen};

    /// Returns two hosts in a segment that recovers from lost storage after 20 s, with faults at these seconds.
    fn after(faults: &[(u64, &str)]) -> Scenario {
        let mut segment = Segment::default();
        segment.policy.reactions =
            Added(ReactionOptions { failures: "storage".parse().unwrap(), wait: Millis(20_000) });
        let opt_in = Event::PolicyChanged(PolicyEvent::Segment(Box::new(segment)));
        let mut scenario = Scenario::new().entry(5, vec![armed(), opt_in, admitted("a", 1), admitted("b", 1)]);
        for (second, what) in faults {
            scenario = scenario.at(second * 1000).seen(Seen::Fault { what: (*what).into() });
        }
        scenario
    }

    fn reaction(faults: &[(u64, &str)], failure: PartialFailure) -> Scenario {
        let what = HostEvent::Reaction { failure, what: ReactionEvent::Began };
        after(faults).at(100_000).entry(6, vec![Event::HostChanged { host: host("a"), what }])
    }

    #[test]
    fn a_reaction_needs_a_failure_that_has_lasted_on_one_host() {
        let lost = "host a lose-ceph";
        let back = "host a regain-ceph";
        assert_holds::<NoNeedlessOutage>(&reaction(&[(70, lost)], PartialFailure::Storage));
        for (faults, why) in [
            (&[(70, "host a kill-agent")][..], "never had"),
            (&[(90, lost)], "lasted only"),
            (&[(10, lost), (60, back), (90, lost)], "lasted only"),
            (&[(10, lost), (60, back)], "is over"),
            (&[(70, lost), (70, "host b lose-ceph")], "every other host"),
        ] {
            assert_violation::<NoNeedlessOutage>(&reaction(faults, PartialFailure::Storage), why);
        }
        let uplink = reaction(&[(70, "host a uplink-down")], PartialFailure::Uplink);
        assert_violation::<NoNeedlessOutage>(&uplink, "has not opted in");
    }

    #[test]
    fn a_stalled_guest_is_ended_only_by_a_reaction_and_while_its_storage_is_lost() {
        let lost = [(70, "host a lose-ceph")];
        let destroyed = |scenario: Scenario| scenario.at(130_000).changed(1, "a", GuestChange::Destroyed);
        let began = reaction(&lost, PartialFailure::Storage);
        assert_holds::<NoNeedlessOutage>(&destroyed(began.clone()));
        assert_violation::<NoNeedlessOutage>(&destroyed(after(&lost)), "does not hang");
        let repaired = began.seen(Seen::Fault { what: "host a regain-ceph".into() });
        assert_violation::<NoNeedlessOutage>(&destroyed(repaired), "does not hang");
    }
}
