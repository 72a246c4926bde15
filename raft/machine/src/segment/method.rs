//! Recovery methods: the order in which a segment uses its ordinary and its reserved hosts as targets.

use crate::id::HostId;
use crate::openstack::service::Reserve;
use crate::segment::RecoveryMethod;

/// A class of targets. A reserved host that already stands in for a dead host is in both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pool {
    /// The hosts that are not kept free.
    Ordinary,
    /// The hosts that are kept free, or were until a host died.
    Reserved,
}

impl RecoveryMethod {
    /// Returns the pools in which the method looks for a target, in order. A guest that finds no place in them is
    /// parked, however much room the other hosts have.
    pub(crate) fn pools(self) -> &'static [Pool] {
        match self {
            Self::Auto => &[Pool::Ordinary],
            Self::ReservedHost => &[Pool::Reserved],
            Self::AutoPriority => &[Pool::Ordinary, Pool::Reserved],
            Self::RhPriority => &[Pool::Reserved, Pool::Ordinary],
        }
    }

    /// Ranks a host as a target for the guests of `dead`: by the position of its pool, and then within that pool. The
    /// lowest rank is tried first. Returns `None` if the method does not use the host.
    pub(crate) fn rank(self, reserve: &Reserve, dead: &HostId) -> Option<(usize, u8)> {
        for (position, pool) in self.pools().iter().enumerate() {
            if let Some(rank_in_pool) = pool.rank(reserve, dead) {
                return Some((position, rank_in_pool));
            }
        }
        None
    }
}

impl Pool {
    /// Ranks a host as a target for the guests of `dead`, lowest first. Returns `None` if it is not in this pool.
    pub(crate) fn rank(self, reserve: &Reserve, dead: &HostId) -> Option<u8> {
        match (self, reserve) {
            (Self::Ordinary, Reserve::Reserved) | (Self::Reserved, Reserve::No) => None,
            (Self::Ordinary, Reserve::No | Reserve::StandsIn(_)) => Some(0),
            // One reserved host is filled before the next is used. The stand-in of another dead host comes last.
            (Self::Reserved, Reserve::StandsIn(host)) if host == dead => Some(0),
            (Self::Reserved, Reserve::Reserved) => Some(1),
            (Self::Reserved, Reserve::StandsIn(_)) => Some(2),
        }
    }
}
