//! Failover segments.

use quorumfence_machine::{
    Change, Host, HostState, Label, RecoveryMethod, Rejected, Rules, Segment, SegmentId, Version,
};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::Clock;

use super::ids::ObjectId;
use super::{commit, in_use, read};
use crate::service::{Caller, Error, Node};

/// The fields of a segment to change.
#[derive(Debug)]
pub(crate) struct Update {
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
    let matches = |segment: &Segment| ObjectId::of_segment(node.description.cluster, segment).is(uuid);
    let found = list(node, caller).await?.into_iter().find(matches);
    found.ok_or_else(|| Error::NotFound(format!("No failover segment with id {uuid}.")))
}

/// Creates a segment that behaves as Masakari's do, and returns it as stored. Its id is derived from `name`.
pub(crate) async fn create<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    name: &str,
    mut segment: Segment,
) -> Result<Segment, Error> {
    let by = caller.authorize_change()?;
    let (is_taken, version) = read(node, |state| {
        // A controller that is not configured for the cloud yet follows the existing segments.
        let known = state.segments().map(|segment| segment.platform).find(|platform| platform.is_nova());
        segment.platform = known.unwrap_or(segment.platform);
        segment.id = SegmentId::for_api_name(name, |id| state.segment(id).is_some());
        (state.segments().any(|segment| segment.api_name() == name), state.version())
    })
    .await?;
    if is_taken {
        return Err(exists(name));
    }
    segment.label.alias.name = (segment.id.as_str() != name).then(|| name.into());
    segment.policy.enabled = segment.evacuation_enabled || version < Version::REPLACES_MASAKARI;
    if segment.platform.is_nova() {
        segment.rules = Rules::of_masakari(version);
    }
    let id = segment.id.clone();
    commit(node, &by, Change::SegmentCreate { segment }).await.map_err(|error| by_name(error, name))?;
    read_back(node, &id).await
}

fn exists(name: &str) -> Error {
    Error::AlreadyExists(format!("Failover segment with name {name} already exists."))
}

fn by_name(error: Error, name: &str) -> Error {
    if let Error::Rejected(Rejected::SegmentExists(_)) = error { exists(name) } else { error }
}

/// Commits the fields that differ and returns the segment as stored.
pub(crate) async fn update<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    uuid: &str,
    fields: Update,
) -> Result<Segment, Error> {
    let by = caller.authorize_change()?;
    let Segment { id, evacuation_enabled, label, method: known, policy, .. } = show(node, caller, uuid).await?;
    let mut wanted = Label {
        kind: fields.service_type.unwrap_or_else(|| label.kind.clone()),
        text: fields.description.unwrap_or_else(|| label.text.clone()),
        ..label.clone()
    };
    if let Some(name) = &fields.name {
        wanted.alias.name = (name != id.as_str()).then(|| name.clone());
    }
    let switched = fields.enabled.filter(|enabled| *enabled != evacuation_enabled);
    let has_policy = node.controller.replica().version() >= Version::REPLACES_MASAKARI;
    let fences = fields.enabled.filter(|enabled| has_policy && *enabled != policy.enabled);
    let method = fields.method.filter(|method| *method != known);
    if wanted != label || switched.or(fences).is_some() || method.is_some() {
        let label = Label { changed: Some(node.clock.wall()), ..wanted };
        let change = Change::SegmentSet { segment: id.clone(), evacuation_enabled: switched, label };
        commit(node, &by, change).await.map_err(|error| by_name(error, fields.name.as_deref().unwrap_or_default()))?;
    }
    if let Some(enabled) = fences {
        commit(node, &by, Change::enable_segment(id.clone(), enabled)).await?;
    }
    if method.is_some() {
        commit(node, &by, Change::SegmentRecovery { segment: id.clone(), method, rules: None }).await?;
    }
    read_back(node, &id).await
}

/// Deletes a segment and takes its hosts out, which lose their fencing devices.
pub(crate) async fn delete<E: Environment>(node: &Node<E>, caller: &Caller, uuid: &str) -> Result<(), Error> {
    let by = caller.authorize_change()?;
    let segment = show(node, caller, uuid).await?.id;
    let in_use = |error| in_use(&format!("Failover segment ({uuid})"), error);
    let is_in = |host: &&Host| host.segment() == Some(&segment);
    let hosts: Vec<_> =
        read(node, |state| state.hosts().filter(is_in).map(|host| (host.id.clone(), host.state)).collect()).await?;
    if let Some((host, _)) =
        hosts.iter().find(|(_, state)| matches!(state, HostState::Lost { .. } | HostState::Fencing { .. }))
    {
        return Err(in_use(Rejected::Conflict(format!("Host {host} has failed and is not fenced yet.")).into()));
    }
    // Fenced ones first: if one still needs the segment, the others stay in it.
    let (fenced, others): (Vec<_>, Vec<_>) =
        hosts.into_iter().partition(|(_, state)| matches!(state, HostState::Fenced { .. }));
    for (host, _) in fenced.into_iter().chain(others) {
        commit(node, &by, Change::HostRelease { host }).await.map_err(in_use)?;
    }
    commit(node, &by, Change::SegmentDelete { segment }).await?;
    Ok(())
}

async fn read_back<E: Environment>(node: &Node<E>, id: &SegmentId) -> Result<Segment, Error> {
    let segment = read(node, |state| state.segment(id).cloned()).await?;
    segment.ok_or_else(|| Error::NotFound(format!("segment {id} was deleted meanwhile")))
}
