//! Which authority a controller signs with: the later one of its directory's and its log's.
//!
//! A certificate that is signed as of an entry MUST be of the authority that this entry knows, or of a later one. That is how
//! everybody tells from a serial number who has renewed.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{LogIndex, State};

use super::authority::{Authority, Error};

/// What a controller found in its directory at its start.
#[derive(Debug)]
pub struct Signer {
    /// The authority.
    pub found: Arc<Authority>,
    /// The entry as of which its own certificate was signed. One that joined reads the log from its beginning, and must not go
    /// back to the authorities of old.
    pub as_of: LogIndex,
    /// How long every certificate is valid that it signs, where that was said.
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
    use crate::directory::draw_cluster_key;

    #[test]
    fn a_log_that_is_read_from_its_beginning_takes_no_controller_back() {
        let create = || Authority::create(&ClusterId([7; 16]), SystemTime::now()).expect("an authority");
        let (logged, key) = (create(), draw_cluster_key().expect("entropy"));
        let signer = Signer { found: Arc::new(create()), as_of: LogIndex(7), life: None };
        for (changed, expect) in [(7, signer.found.fingerprint()), (8, logged.fingerprint())] {
            let sealed = logged.seal(&key).expect("entropy");
            let row = AuthorityRecord { signer: sealed, changed: LogIndex(changed), rotation: None };
            let state = State::from_records([Record::Authority(row)]);
            assert_eq!(signer.authority(&state, &key).expect("it opens").fingerprint(), expect);
        }
    }
}
