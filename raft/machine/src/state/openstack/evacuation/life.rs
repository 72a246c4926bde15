//! The life of an intent: how long its proposer may send calls to Nova.

use crate::reply::Rejected;
use crate::state::State;
use crate::time::Millis;
use crate::version::Version;

/// The most that a slow Nova adds to `permit_life`. An intent covers the readings before its call too.
const SLOW_NOVA: Millis = Millis(180_000);

impl State {
    /// Returns the longest life that an intent may ask for.
    pub fn intent_life_max(&self) -> Millis {
        let more = if self.version() >= Version::REPLACES_MASAKARI { SLOW_NOVA } else { Millis::ZERO };
        self.settings().permit_life + more
    }
}

pub(in crate::state) fn check_life(state: &State, life: Millis) -> Result<(), Rejected> {
    if life > state.intent_life_max() {
        return Err(Rejected::Invalid("the intent asks for a longer life than the settings allow a permit".into()));
    }
    Ok(())
}
