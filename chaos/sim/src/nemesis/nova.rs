//! Faults of OpenStack Nova.

use quorumfence_machine::Millis;

use super::{Blowing, Nemesis};
use crate::fault::{Fault, NovaTrouble};

impl Nemesis {
    pub(super) fn nova(&mut self) -> Blowing {
        let trouble = match self.rng.below(12) {
            0 => NovaTrouble::Silent,
            1 => NovaTrouble::RefusesLogin,
            2 => NovaTrouble::LosesAnswer,
            3 => NovaTrouble::Fails,
            4 => NovaTrouble::StartsAndFails,
            5 => NovaTrouble::FailsMidway,
            6 => NovaTrouble::Stalls,
            7 | 8 => NovaTrouble::Queues,
            9 => NovaTrouble::NoScheduler,
            10 => NovaTrouble::NoConductor,
            _ => NovaTrouble::Late(self.rng.time(Millis(300), Millis(290_000))),
        };
        let after = self.rng.time(Millis(1000), Millis(40_000));
        (Fault::Nova(trouble), Some((after, Fault::Nova(NovaTrouble::Works))))
    }
}
