//! Version check that stops an older release in an upgraded cluster.

use quorumfence_machine::Version;

/// Something was written for a later cluster version than this replica speaks.
///
/// A replica can neither apply nor skip an entry that it cannot decode, so it stops and changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{what} needs cluster version {needs}, and this release speaks {speaks} at most, so nothing was changed; install the release \
     that the other controllers run, since an upgraded cluster does not go back"
)]
pub struct TooOld {
    /// What needs it.
    pub what: &'static str,
    /// The version that it needs.
    pub needs: Version,
    /// The newest version that this replica speaks.
    pub speaks: Version,
}

impl TooOld {
    /// Refuses what needs more than this replica speaks.
    pub(crate) fn check(what: &'static str, needs: Version, speaks: Version) -> Result<(), Self> {
        if needs <= speaks { Ok(()) } else { Err(Self { what, needs, speaks }) }
    }
}
