//! Variations of known cases: a run that once failed, with another seed and small changes.
//!
//! It took thousands of seeds, or a thought, to find the corner where it happened, and chance rarely comes back there. A
//! run that begins in the corner finds what else is in it.

use quorumfence_machine::Millis;

use super::Run;
use crate::fault::{Deed, Fault, OperatorAction};
use crate::rng::Rng;
use crate::script::{Action, Script};
use crate::swarm::Plan;

/// A moment is bent by up to this much.
const BEND: Millis = Millis(1000);

/// A fault comes again after up to this long.
const AGAIN: Millis = Millis(15_000);

impl Run {
    /// Returns what a seed makes of one of the known runs; nothing where none is known.
    pub fn around(seed: u64, known: &[Self]) -> Option<Self> {
        let mut rng = Rng::new(seed, "around");
        let known: Vec<&Self> = known.iter().filter(|run| run.may_be_bent()).collect();
        let mut run = Self { seed, ..(*rng.pick(&known)?).clone() };
        if let Some(script) = &mut run.script {
            bend(&mut rng, script);
        }
        if rng.percent(20) {
            let Plan { shape, .. } = Plan::of(seed);
            run.shape.snapshot_after = shape.snapshot_after;
            run.shape.outage = shape.outage;
        }
        Some(run)
    }

    /// Whether it may be told otherwise and every promise still hold. Who starts a guest by hand, moves it without asking
    /// anybody, or calls a host dead without looking makes it run twice when the moment is another, whatever the product does.
    pub fn may_be_bent(&self) -> bool {
        let blind = |action: &Action| {
            let fault = &action.fault;
            matches!(
                fault,
                Fault::Instance(_, OperatorAction::Start(_) | OperatorAction::Migrate(_))
                    | Fault::Operator(Deed::InsistDead(_))
            )
        };
        !self.shape.forecast && !self.script.iter().flat_map(|script| &script.actions).any(blind)
    }
}

/// Three times in ten only the seed is another.
fn bend(rng: &mut Rng, script: &mut Script) {
    let actions = &mut script.actions;
    let nth = rng.below(actions.len().max(1) as u64);
    let nth = usize::try_from(nth).unwrap_or_default();
    match rng.below(10) {
        0..=2 => {}
        3 if actions.len() > 1 => drop(actions.remove(nth)),
        4 => {
            let again = actions.get(nth).cloned();
            actions.extend(again.map(|action| Action { at: action.at + rng.time(Millis::ZERO, AGAIN), ..action }));
        }
        _ => {
            for action in actions.iter_mut() {
                if rng.percent(50) {
                    action.at = action.at + rng.time(Millis::ZERO, Millis(2 * BEND.0)) - BEND;
                }
            }
        }
    }
    // Stable: what was at one moment stays in its order.
    actions.sort_by_key(|action| action.at);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn known() -> Vec<Run> {
        ["1s isolate host host1\n20s rejoin host host1\n", "5s host host2 power-cut\n"]
            .map(|text| Run { script: Some(text.parse().unwrap()), ..Run::of(1) })
            .into()
    }

    #[test]
    fn a_seed_makes_the_same_of_what_is_known() {
        assert_eq!(Run::around(7, &known()), Run::around(7, &known()));
        assert_eq!(Run::around(7, &[]), None);
    }

    #[test]
    fn what_people_do_blindly_is_not_bent() {
        let script = "1s instance vm1a move host2\n2s instance vm1a start host3\n".parse().ok();
        assert_eq!(Run::around(7, &[Run { script, ..Run::of(1) }]), None);
    }

    #[test]
    fn seeds_bend_moments_leave_out_and_repeat() {
        let told = |run: Run| run.script.map(|script| script.to_string());
        let scripts: BTreeSet<String> = (0..200).filter_map(|seed| told(Run::around(seed, &known())?)).collect();
        let lengths: BTreeSet<usize> = scripts.iter().map(|text| text.lines().count()).collect();
        assert_eq!(lengths, BTreeSet::from([1, 2, 3]));
        assert!(known().into_iter().filter_map(told).all(|text| scripts.contains(&text)), "some are not bent");
        assert!(scripts.len() > 50, "{} scripts", scripts.len());
        // Who reads a script refuses one whose times do not grow.
        assert!(scripts.iter().all(|text| text.parse::<Script>().is_ok()));
    }
}
