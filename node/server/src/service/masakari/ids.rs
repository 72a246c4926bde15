//! Masakari ids: UUIDs and numbers for objects that the cluster knows by name.
//!
//! They are derived from the cluster id and the name, so all controllers agree, also on objects created outside this
//! API. An object that is deleted and recreated under its name gets the same ids. An imported one keeps Masakari's.

use quorumfence_machine::{ClusterId, HostId, Label, RequestId, Segment};
use sha2::{Digest, Sha256};

/// The kinds of objects that have a UUID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ObjectKind {
    Segment,
    Host,
    Notification,
    Vmove,
}

/// The ids of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObjectId {
    /// Shown to users and used in paths.
    pub(crate) uuid: String,
    /// The paging marker. It has 53 bits, so JavaScript represents it exactly.
    pub(crate) number: u64,
}

impl ObjectId {
    pub(crate) fn of(cluster: ClusterId, kind: ObjectKind, name: &str) -> Self {
        let kind = match kind {
            ObjectKind::Segment => "segment",
            ObjectKind::Host => "host",
            ObjectKind::Notification => "notification",
            ObjectKind::Vmove => "vmove",
        };
        let hash =
            Sha256::new().chain_update(cluster.0).chain_update(kind).chain_update([0]).chain_update(name).finalize();
        let (mut uuid, mut number) = ([0; 16], [0; 8]);
        uuid.copy_from_slice(&hash[..16]);
        number.copy_from_slice(&hash[16..24]);
        // Version 8: custom (RFC 9562).
        uuid[6] = uuid[6] & 0x0f | 0x80;
        uuid[8] = uuid[8] & 0x3f | 0x80;
        Self { uuid: RequestId(uuid).into(), number: u64::from_be_bytes(number) >> 11 }
    }

    pub(crate) fn of_segment(cluster: ClusterId, segment: &Segment) -> Self {
        Self::imported(&segment.label).unwrap_or_else(|| Self::of(cluster, ObjectKind::Segment, segment.id.as_str()))
    }

    pub(crate) fn of_host(cluster: ClusterId, host: &HostId, label: &Label) -> Self {
        Self::imported(label).unwrap_or_else(|| Self::of(cluster, ObjectKind::Host, host.as_str()))
    }

    fn imported(label: &Label) -> Option<Self> {
        label.alias.imported.map(|(uuid, number)| Self { uuid: uuid.into(), number })
    }

    /// Returns whether a path or a marker names this object. openstacksdk sends the number in place of the UUID.
    pub(crate) fn is(&self, text: &str) -> bool {
        self.uuid == text || text.parse() == Ok(self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_two_kinds_or_clusters_have_nothing_in_common() {
        let of = |cluster, kind, name| ObjectId::of(ClusterId([cluster; 16]), kind, name);
        let first = of(7, ObjectKind::Segment, "rack-7");
        // Clients store these ids, so they must be stable.
        assert_eq!(first, of(7, ObjectKind::Segment, "rack-7"));
        for other in [
            of(8, ObjectKind::Segment, "rack-7"),
            of(7, ObjectKind::Host, "rack-7"),
            of(7, ObjectKind::Segment, "rack-8"),
        ] {
            assert!(other.uuid != first.uuid && other.number != first.number);
        }
        assert!(first.number < 1 << 53);
        assert_eq!(first.uuid.chars().nth(14), Some('8'), "the version of a UUID that is made in a way of one's own");
        assert!(first.is(&first.uuid) && first.is(&first.number.to_string()) && !first.is("rack-7"));
    }
}
