//! Failover segments.

use quorumfence_machine::{Change, Label, RecoveryMethod, Rejected, Segment, SegmentId};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::Clock;

use super::ids::{ObjectId, ObjectKind};
use super::{commit, invalid_field, read};
use crate::service::{Caller, Error, Node};

/// The fields of a segment to change.
#[derive(Debug)]
pub(crate) struct Update {
    /// Accepted only if it is the current name.
    pub(crate) name: Option<String>,
    pub(crate) service_type: Option<String>,
    pub(crate) description: Option<String>,
    pub(crate) enabled: Option<bool>,
    pub(crate) method: Option<RecoveryMethod>,
}

/// Lists all segments.
pub(crate) async fn list<E: Environment>(node: &Node<E>, caller: &Caller) -> Result<Vec<Segment>, Error> {
    caller.authorize_read()?;
    read(node, |state| state.segments().cloned().collect()).await
}

/// Returns the segment with a UUID.
pub(crate) async fn show<E: Environment>(node: &Node<E>, caller: &Caller, uuid: &str) -> Result<Segment, Error> {
    let matches =
        |segment: &Segment| ObjectId::of(node.description.cluster, ObjectKind::Segment, segment.id.as_str()).is(uuid);
    let found = list(node, caller).await?.into_iter().find(matches);
    found.ok_or_else(|| Error::NotFound(format!("No failover segment with id {uuid}.")))
}

/// Creates a segment and returns it as stored.
pub(crate) async fn create<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    mut segment: Segment,
) -> Result<Segment, Error> {
    let by = caller.authorize_change()?;
    // A controller that is not configured for the cloud yet follows the existing segments.
    let known =
        read(node, |state| state.segments().map(|segment| segment.platform).find(|platform| platform.is_nova()));
    segment.platform = known.await?.unwrap_or(segment.platform);
    let id = segment.id.clone();
    commit(node, &by, Change::SegmentCreate { segment }).await.map_err(|error| {
        if let Error::Rejected(Rejected::SegmentExists(_)) = error {
            return Error::AlreadyExists(format!("Failover segment with name {id} already exists."));
        }
        error
    })?;
    read_back(node, &id).await
}

/// Commits the fields that differ and returns the segment as stored.
pub(crate) async fn update<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    uuid: &str,
    fields: Update,
) -> Result<Segment, Error> {
    let by = caller.authorize_change()?;
    let Segment { id, evacuation_enabled, label, method: known, .. } = show(node, caller, uuid).await?;
    if fields.name.is_some_and(|name| name != id.as_str()) {
        return Err(invalid_field("name", "A segment keeps its name: hosts, settings and the history refer to it."));
    }
    let wanted = Label {
        kind: fields.service_type.unwrap_or_else(|| label.kind.clone()),
        text: fields.description.unwrap_or_else(|| label.text.clone()),
        ..label.clone()
    };
    let switched = fields.enabled.filter(|enabled| *enabled != evacuation_enabled);
    let method = fields.method.filter(|method| *method != known);
    if wanted != label || switched.is_some() || method.is_some() {
        let label = Label { changed: Some(node.clock.wall()), ..wanted };
        let change = Change::SegmentSet { segment: id.clone(), evacuation_enabled: switched, label };
        commit(node, &by, change).await?;
    }
    if method.is_some() {
        commit(node, &by, Change::SegmentRecovery { segment: id.clone(), method, rules: None }).await?;
    }
    read_back(node, &id).await
}

/// Deletes a segment.
pub(crate) async fn delete<E: Environment>(node: &Node<E>, caller: &Caller, uuid: &str) -> Result<(), Error> {
    let by = caller.authorize_change()?;
    let segment = show(node, caller, uuid).await?.id;
    commit(node, &by, Change::SegmentDelete { segment }).await?;
    Ok(())
}

async fn read_back<E: Environment>(node: &Node<E>, id: &SegmentId) -> Result<Segment, Error> {
    let segment = read(node, |state| state.segment(id).cloned()).await?;
    segment.ok_or_else(|| Error::NotFound(format!("segment {id} was deleted meanwhile")))
}
