//! Segments and recovery policy.

use futures_util::stream::{self, BoxStream};
use quorumfence_machine::{Change, Segment};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};

use super::mutation::propose_with_reason;
use super::{Caller, Error, Node};

/// Creates a segment.
pub async fn create<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::SegmentCreateRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let segment: Segment = convert::required(request.segment, "segment")?;
    propose_with_reason(node, by, request.mutation.as_ref(), Change::SegmentCreate { segment }).await
}

/// Switches a segment's evacuation on or off.
pub async fn set_evacuation<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::SegmentSetRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let pb::SegmentSetRequest { mutation, segment, evacuation_enabled } = request;
    let segment = convert::name(segment, "segment")?;
    let evacuation_enabled = evacuation_enabled.ok_or_else(|| Error::missing_field("evacuation_enabled"))?;
    propose_with_reason(node, by, mutation.as_ref(), Change::SegmentSwitch { segment, evacuation_enabled }).await
}

/// Changes the recovery policy.
pub async fn set_policy<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::PolicySetRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let pb::PolicySetRequest { mutation, change } = request;
    propose_with_reason(node, by, mutation.as_ref(), Change::Policy(convert::required(change, "change")?)).await
}

/// Lists the location rules.
pub async fn list_locations<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::LocationListReply, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    let locations = node.controller.replica().read(|state| state.locations().cloned().map(Into::into).collect());
    Ok(pb::LocationListReply { locations })
}

/// Lists the segments that set leftovers aside or move snapshot records.
pub(crate) async fn definition_options<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::DefinitionOptionsRequest,
) -> Result<BoxStream<'static, pb::SegmentDefinitions>, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    let rows = node.controller.replica().read(|state| Vec::from_iter(state.segment_definitions().cloned()));
    Ok(Box::pin(stream::iter(rows.into_iter().map(Into::into))))
}

/// Lists the segments that have a recovery switch on.
pub(crate) async fn recovery_switches<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::RecoverySwitchesRequest,
) -> Result<BoxStream<'static, pb::SegmentSwitches>, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    let rows = node.controller.replica().read(|state| Vec::from_iter(state.segment_switches().cloned()));
    Ok(Box::pin(stream::iter(rows.into_iter().map(Into::into))))
}

/// Sets a segment's overcommit and shared storage.
pub async fn set_placement<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::SegmentPlaceRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let pb::SegmentPlaceRequest { mutation, segment, overcommit_percent, shared_storage } = request;
    let segment = convert::name(segment, "segment")?;
    let shared_storage = convert::optional(shared_storage, "shared_storage")?;
    let change = Change::SegmentPlacement { segment, overcommit_percent, shared_storage };
    propose_with_reason(node, by, mutation.as_ref(), change).await
}

/// Sets a segment's recovery method and rules.
pub async fn set_recovery<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::SegmentRecoverRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    propose_with_reason(node, by, request.mutation.as_ref(), convert::required(request.recovery, "recovery")?).await
}

/// Deletes a segment.
pub async fn delete<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::SegmentDeleteRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let segment = convert::name(request.segment, "segment")?;
    propose_with_reason(node, by, request.mutation.as_ref(), Change::SegmentDelete { segment }).await
}

/// Lists all segments.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::SegmentListReply, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    let segments: Vec<Segment> = node.controller.replica().read(|state| state.segments().cloned().collect());
    Ok(pb::SegmentListReply { segments: segments.into_iter().map(Into::into).collect() })
}
