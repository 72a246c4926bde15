//! Conversions of the copies of guests' TPM state and UEFI variables.

use quorumfence_machine::{
    BootId, CopySummary, InstanceId, LogIndex, StateCopy, StateData, StateDigest, StateFileId, StateKind, StateRestore,
    StateUpload, WallMillis,
};

use super::{Error, fixed, number, required, uuid};
use crate::pb;

impl From<StateCopy> for pb::StateCopy {
    fn from(copy: StateCopy) -> Self {
        Self {
            instance: copy.instance.0.into(),
            kind: pb::StateKind::from(copy.kind).into(),
            digest: copy.digest.into(),
            data: copy.data.0.to_vec(),
        }
    }
}

impl TryFrom<pb::StateCopy> for StateCopy {
    type Error = Error;
    fn try_from(message: pb::StateCopy) -> Result<Self, Error> {
        Ok(Self {
            instance: InstanceId(uuid(message.instance, "instance")?),
            kind: number::<pb::StateKind, _>(message.kind, "kind")?,
            digest: fixed(message.digest, "digest")?,
            data: StateData(message.data.into()),
        })
    }
}

impl From<StateUpload> for pb::StateUpload {
    fn from(upload: StateUpload) -> Self {
        Self { boot: upload.boot.0.into(), as_of: upload.as_of.0, copy: Some(upload.copy.into()) }
    }
}

impl TryFrom<pb::StateUpload> for StateUpload {
    type Error = Error;
    fn try_from(message: pb::StateUpload) -> Result<Self, Error> {
        Ok(Self {
            boot: BootId(uuid(message.boot, "boot")?),
            as_of: LogIndex(message.as_of),
            copy: required(message.copy, "copy")?,
        })
    }
}

impl From<(StateKind, CopySummary)> for pb::CopySummary {
    fn from((kind, summary): (StateKind, CopySummary)) -> Self {
        Self { kind: pb::StateKind::from(kind).into(), at: summary.at.0, stored_ms: summary.stored.0 }
    }
}

impl TryFrom<pb::CopySummary> for (StateKind, CopySummary) {
    type Error = Error;
    fn try_from(message: pb::CopySummary) -> Result<Self, Error> {
        let summary = CopySummary { at: LogIndex(message.at), stored: WallMillis(message.stored_ms) };
        Ok((number::<pb::StateKind, _>(message.kind, "kind")?, summary))
    }
}

impl From<(StateFileId, Option<StateDigest>)> for pb::WatchedState {
    fn from(((instance, kind), digest): (StateFileId, Option<StateDigest>)) -> Self {
        Self { instance: instance.0.into(), kind: pb::StateKind::from(kind).into(), digest: digest.map(Into::into) }
    }
}

impl TryFrom<pb::WatchedState> for (StateFileId, Option<StateDigest>) {
    type Error = Error;
    fn try_from(message: pb::WatchedState) -> Result<Self, Error> {
        let instance = InstanceId(uuid(message.instance, "instance")?);
        let kind = number::<pb::StateKind, _>(message.kind, "kind")?;
        Ok(((instance, kind), message.digest.map(|digest| fixed(digest, "digest")).transpose()?))
    }
}

impl From<StateRestore> for pb::StateRestore {
    fn from(restore: StateRestore) -> Self {
        Self {
            copy: Some(restore.copy.into()),
            at: restore.at.0,
            only_if_missing: restore.only_if_missing,
            may_fail: restore.may_fail,
        }
    }
}

impl TryFrom<pb::StateRestore> for StateRestore {
    type Error = Error;
    fn try_from(message: pb::StateRestore) -> Result<Self, Error> {
        Ok(Self {
            copy: required(message.copy, "copy")?,
            at: LogIndex(message.at),
            only_if_missing: message.only_if_missing,
            may_fail: message.may_fail,
        })
    }
}
