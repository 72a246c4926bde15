//! Recovery methods: the order in which a segment uses its ordinary and its reserved hosts as targets.

use crate::{HostId, RecoveryMethod, Reserve};

/// A class of candidate targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pool {
    /// Those that are not kept free.
    Ordinary,
    /// Those that are kept free, or were until a host died.
    Reserved,
}

impl RecoveryMethod {
    /// Returns where it looks for a target, in order.
    pub(crate) fn pools(self) -> &'static [Pool] {
        match self {
            Self::Auto => &[Pool::Ordinary],
            Self::ReservedHost => &[Pool::Reserved],
            Self::AutoPriority => &[Pool::Ordinary, Pool::Reserved],
            Self::RhPriority => &[Pool::Reserved, Pool::Ordinary],
        }
    }

    /// Returns a host's rank as a target for guests of `dead`, lowest first; `None` if the method does not use it.
    pub(in crate::policy) fn rank(self, reserve: &Reserve, dead: &HostId) -> Option<(usize, u8)> {
        self.pools().iter().enumerate().find_map(|(place, pool)| Some((place, pool.rank(reserve, dead)?)))
    }
}

impl Pool {
    /// Returns a host's rank as a target for instances of `dead`, lowest first; `None` if it is not in this pool. One
    /// reserved host is filled before the next is used, and the replacement of another dead host comes last.
    pub(crate) fn rank(self, reserve: &Reserve, dead: &HostId) -> Option<u8> {
        match (self, reserve) {
            (Self::Ordinary, Reserve::Reserved) | (Self::Reserved, Reserve::No) => None,
            (Self::Ordinary, Reserve::No | Reserve::StandsIn(_)) => Some(0),
            (Self::Reserved, Reserve::StandsIn(host)) if host == dead => Some(0),
            (Self::Reserved, Reserve::Reserved) => Some(1),
            (Self::Reserved, Reserve::StandsIn(_)) => Some(2),
        }
    }
}
