//! Snapshots: a header, and the rows as length-delimited records.

use prost::Message;
use quorumfence_machine::{Record, Version};
use quorumfence_proto::{SNAPSHOT_FORMAT, pb};
use quorumfence_storage as storage;

use super::{
    CodecError, log_id_from_pb, log_id_to_pb, required, row_from_value, row_to_stored, stored_membership_from_pb,
    stored_membership_to_pb,
};
use crate::Link;
use crate::types::{SnapshotMeta, StoredMembership};

/// Returns the header of a snapshot with that many rows.
pub(crate) fn header(meta: &SnapshotMeta, records: u64) -> pb::SnapshotHeader {
    pb::SnapshotHeader {
        format: SNAPSHOT_FORMAT,
        last_log_id: meta.last_log_id.as_ref().map(log_id_to_pb),
        membership: Some(stored_membership_to_pb(&meta.last_membership)),
        records,
    }
}

/// Returns what the header says about the snapshot.
pub(crate) fn meta(header: pb::SnapshotHeader) -> Result<SnapshotMeta, CodecError> {
    if header.format != SNAPSHOT_FORMAT {
        return Err(CodecError::Format { what: "a snapshot", found: header.format });
    }
    let membership = required(header.membership, "SnapshotHeader", "membership")?;
    Ok(SnapshotMeta {
        last_log_id: header.last_log_id.as_ref().map(log_id_from_pb),
        last_membership: stored_membership_from_pb(membership)?,
    })
}

/// Returns what a snapshot of records says about itself, from what the storage keeps beside them.
pub(crate) fn position(applied: Option<&[u8]>, membership: Option<&[u8]>) -> Result<SnapshotMeta, CodecError> {
    let last_log_id = applied.map(pb::LogId::decode).transpose()?.as_ref().map(log_id_from_pb);
    let last_membership = match membership {
        Some(bytes) => stored_membership_from_pb(pb::StoredMembership::decode(bytes)?)?,
        None => StoredMembership::default(),
    };
    Ok(SnapshotMeta { last_log_id, last_membership })
}

/// Joins the values of stored rows into the data of a snapshot.
pub(crate) fn data(records: &[storage::Record]) -> Vec<u8> {
    let mut data = Vec::with_capacity(records.iter().map(|record| record.value.len() + 5).sum());
    records.iter().for_each(|record| data.extend(piece(record)));
    data
}

/// Returns what one stored row is in that data.
pub(crate) fn piece(record: &storage::Record) -> Vec<u8> {
    let mut piece = Vec::with_capacity(record.value.len() + 5);
    prost::encode_length_delimiter(record.value.len(), &mut piece).expect("a vector grows as needed");
    piece.extend_from_slice(&record.value);
    piece
}

/// Splits the data of a snapshot into rows.
pub(crate) fn rows(data: &[u8]) -> Result<Vec<Record>, CodecError> {
    values(data).map(|value| row_from_value(value?)).collect()
}

/// Returns the audit trail's anchor in this snapshot data.
pub(crate) fn anchor(data: &[u8]) -> Result<Option<(u64, Link)>, CodecError> {
    super::anchor(values(data).next().transpose()?)
}

/// Returns how many rows the data has, without looking into them.
pub(crate) fn count(data: &[u8]) -> Result<u64, CodecError> {
    values(data).try_fold(0, |count, value| value.map(|_| count + 1))
}

fn values(mut data: &[u8]) -> impl Iterator<Item = Result<&[u8], CodecError>> {
    std::iter::from_fn(move || {
        if data.is_empty() {
            return None;
        }
        let value = prost::decode_length_delimiter(&mut data)
            .map_err(CodecError::from)
            .and_then(|length| data.split_at_checked(length).ok_or(CodecError::Truncated));
        match value {
            Ok((value, rest)) => {
                data = rest;
                Some(Ok(value))
            }
            Err(error) => {
                data = &[];
                Some(Err(error))
            }
        }
    })
}

/// Returns the cluster version that is in force in a snapshot or a database with these rows.
///
/// Decodes nothing else: a later version may have added rows that this release does not know.
pub(crate) fn version<'a>(mut rows: impl Iterator<Item = &'a [u8]>) -> Version {
    let of_cluster = |row| {
        let pb::record::Kind::Cluster(cluster) = pb::Record::decode(row).ok()?.kind? else { return None };
        Some(Version(cluster.version).max(Version::FIRST))
    };
    rows.find_map(of_cluster).unwrap_or(Version::FIRST)
}

/// Returns the cluster version that is in force in a snapshot with this data.
pub(crate) fn version_of(data: &[u8]) -> Version {
    version(values(data).map_while(Result::ok))
}

/// Reads a whole snapshot, and refuses one that is shorter or longer than its header says.
pub(crate) fn read(header: pb::SnapshotHeader, data: &[u8]) -> Result<(SnapshotMeta, Vec<Record>), CodecError> {
    let found = version_of(data);
    if found > Version::NEWEST {
        return Err(CodecError::Format { what: "the state", found: found.0 });
    }
    let expected = header.records;
    let meta = meta(header)?;
    let rows = rows(data)?;
    let found = rows.len() as u64;
    if found != expected {
        return Err(CodecError::Records { expected, found });
    }
    Ok((meta, rows))
}

/// Encodes rows for storage, with the audit trail's anchor.
pub(crate) fn stored(rows: &[Record], anchor: (u64, Link)) -> Vec<storage::Record> {
    rows.iter().map(|row| row_to_stored(row, anchor)).collect()
}
