//! Random numbers that decide the fate of a message.

use std::sync::Arc;
use std::time::Duration;

use super::Place;
use crate::rng::{Rng, mix};
use crate::world::sim::runtime::{Node, Schedule};

/// The random numbers for one property of messages, such as their delay.
pub(super) struct Dice {
    seed: u64,
    stream: Arc<Node>,
}

impl Dice {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, stream: Node::new(seed) }
    }

    /// Returns the number for a message that leaves now.
    pub(super) fn roll(&self, from: &Place, to: &Place, now: Duration) -> u64 {
        match Schedule::current() {
            Schedule::Shuffled => self.stream.draw(),
            // Only the line and the time count, so a further message does not delay or lose any other.
            Schedule::Stable => {
                let line = mix_in(mix_in(self.seed, from), to);
                mix(mix(line ^ now.as_secs()) ^ u64::from(now.subsec_millis()))
            }
        }
    }
}

fn mix_in(seed: u64, place: &Place) -> u64 {
    let mut rng = match place {
        Place::Controller(id) => Rng::new(seed ^ id.0, "controller"),
        Place::Host(host) => Rng::new(seed, host.as_str()),
        Place::Storage(host) => Rng::new(seed ^ 1, host.as_str()),
        Place::Bmc(host) => Rng::new(seed ^ 2, host.as_str()),
        Place::Nova => Rng::new(seed, "nova"),
    };
    rng.draw()
}
