//! Signer: selects the newer of the CA in a controller's directory and the one in the replicated state.
//!
//! A certificate signed as of a log index MUST come from the CA in force at that index, or a later one, so that its
//! serial number shows whether the member has renewed.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{LogIndex, State};

use super::authority::{Authority, Error};

/// The signing state loaded from a controller's directory at startup.
#[derive(Debug)]
pub struct Signer {
    /// The authority.
    pub found: Arc<Authority>,
    /// The log index of its own certificate. A controller that joined replays the log from the start, and must not
    /// go back to retired CAs.
    pub as_of: LogIndex,
    /// Configured lifetime of the certificates that it signs.
    pub life: Option<Duration>,
}

impl Signer {
    /// Returns the authority that signs.
    pub fn authority(&self, state: &State, key: &ClusterKey) -> Result<Arc<Authority>, Error> {
        match state.authority().filter(|row| row.changed > self.as_of) {
            Some(row) => Ok(Arc::new(Authority::open(row, key)?.with_life(self.life))),
            None => Ok(Arc::clone(&self.found)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use quorumfence_machine::{AuthorityRecord, ClusterId, Record};

    use super::*;
    use crate::directory::generate_cluster_key;

    #[test]
    fn a_log_that_is_read_from_its_beginning_takes_no_controller_back() {
        let create = || Authority::create(&ClusterId([7; 16]), SystemTime::now()).expect("an authority");
        let (logged, key) = (create(), generate_cluster_key().expect("entropy"));
        let signer = Signer { found: Arc::new(create()), as_of: LogIndex(7), life: None };
        for (changed, expect) in [(7, signer.found.fingerprint()), (8, logged.fingerprint())] {
            let sealed = logged.seal(&key).expect("entropy");
            let row = AuthorityRecord { signer: sealed, changed: LogIndex(changed), rotation: None };
            let state = State::from_records([Record::Authority(row)]);
            assert_eq!(signer.authority(&state, &key).expect("it opens").fingerprint(), expect);
        }
    }
}
