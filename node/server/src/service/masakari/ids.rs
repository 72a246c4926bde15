//! UUIDs and numbers for what has a name of its own here.
//!
//! They follow from the cluster and the name, so that every controller gives the same ones, also to what was there before
//! anybody asked. Whatever is deleted and made again under its name has them again.

use quorumfence_machine::{ClusterId, RequestId};
use sha2::{Digest, Sha256};

/// What Masakari gives a UUID to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Segment,
    Host,
    Notification,
    Vmove,
}

/// How Masakari's clients name a thing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    /// For people and paths.
    pub(crate) uuid: String,
    /// By which pages go on. JavaScript keeps it exactly.
    pub(crate) number: u64,
}

impl Identity {
    pub(crate) fn of(cluster: ClusterId, kind: Kind, name: &str) -> Self {
        let kind = match kind {
            Kind::Segment => "segment",
            Kind::Host => "host",
            Kind::Notification => "notification",
            Kind::Vmove => "vmove",
        };
        let hash =
            Sha256::new().chain_update(cluster.0).chain_update(kind).chain_update([0]).chain_update(name).finalize();
        let (mut uuid, mut number) = ([0; 16], [0; 8]);
        uuid.copy_from_slice(&hash[..16]);
        number.copy_from_slice(&hash[16..24]);
        // Version 8: made in a way of one's own (RFC 9562).
        uuid[6] = uuid[6] & 0x0f | 0x80;
        uuid[8] = uuid[8] & 0x3f | 0x80;
        Self { uuid: RequestId(uuid).into(), number: u64::from_be_bytes(number) >> 11 }
    }

    /// Returns whether a path or a marker names this. openstacksdk's objects give their number where Masakari wants a UUID.
    pub(crate) fn is(&self, text: &str) -> bool {
        self.uuid == text || text.parse() == Ok(self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_two_kinds_or_clusters_have_nothing_in_common() {
        let of = |cluster, kind, name| Identity::of(ClusterId([cluster; 16]), kind, name);
        let first = of(7, Kind::Segment, "rack-7");
        // A change of these would give everything that clients know another name.
        assert_eq!(first, of(7, Kind::Segment, "rack-7"));
        for other in [of(8, Kind::Segment, "rack-7"), of(7, Kind::Host, "rack-7"), of(7, Kind::Segment, "rack-8")] {
            assert!(other.uuid != first.uuid && other.number != first.number);
        }
        assert!(first.number < 1 << 53);
        assert_eq!(first.uuid.chars().nth(14), Some('8'), "the version of a UUID that is made in a way of one's own");
        assert!(first.is(&first.uuid) && first.is(&first.number.to_string()) && !first.is("rack-7"));
    }
}
