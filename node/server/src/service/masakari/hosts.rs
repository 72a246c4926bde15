//! Hosts of a failover segment: those that are enrolled in it.

use quorumfence_machine::{
    Actor, Change, Downtime, Host, HostId, InstanceId, Label, Rejected, Reserve, Segment, ServiceStep,
};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::Clock;

use super::ids::ObjectId;
use super::{commit, in_use, invalid_field, read, segments};
use crate::service::compute_names::Names;
use crate::service::{Caller, Error, Node};

/// The part of a host's record that Masakari's clients see; the rest is large.
#[derive(Debug, Clone)]
pub(crate) struct SegmentHost {
    pub(crate) id: HostId,
    /// The name of its compute service.
    pub(crate) name: String,
    pub(crate) label: Label,
    pub(crate) on_maintenance: bool,
    pub(crate) reserved: bool,
}

impl From<&Host> for SegmentHost {
    fn from(host: &Host) -> Self {
        Self {
            id: host.id.clone(),
            label: host.label.clone(),
            name: host.compute_name().into(),
            on_maintenance: host.maintenance.is_some() || *host.service.downtime == Downtime::Failed,
            reserved: host.service.reserve == Reserve::Reserved,
        }
    }
}

/// A host to add to a segment.
#[derive(Debug)]
pub(crate) struct NewHost {
    pub(crate) name: String,
    pub(crate) label: Label,
    pub(crate) reserved: Option<bool>,
    pub(crate) on_maintenance: Option<bool>,
}

/// The fields of a host to change.
#[derive(Debug)]
pub(crate) struct Update {
    /// Accepted only if it is the current name.
    pub(crate) name: Option<String>,
    pub(crate) kind: Option<String>,
    pub(crate) control_attributes: Option<String>,
    pub(crate) reserved: Option<bool>,
    pub(crate) on_maintenance: Option<bool>,
}

/// Returns a segment and its hosts.
pub(crate) async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    segment_uuid: &str,
) -> Result<(Segment, Vec<SegmentHost>), Error> {
    let segment = segments::show(node, caller, segment_uuid).await?;
    let hosts = hosts_of(node, &segment).await?;
    Ok((segment, hosts))
}

/// Returns a segment and one of its hosts.
pub(crate) async fn show<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    segment_uuid: &str,
    uuid: &str,
) -> Result<(Segment, SegmentHost), Error> {
    let (segment, hosts) = list(node, caller, segment_uuid).await?;
    let matches = |host: &SegmentHost| ObjectId::of_host(node.description.cluster, &host.id, &host.label).is(uuid);
    let unknown = || match uuid.parse::<InstanceId>() {
        Ok(_) => Error::NotFound(format!("Host '{uuid}' under failover_segment '{segment_uuid}' could not be found.")),
        Err(_) => Error::NotFound(format!("No host with id {uuid}.")),
    };
    Ok((segment, hosts.into_iter().find(matches).ok_or_else(unknown)?))
}

/// Adds a host whose agent has joined to a segment. It has no fencing level until an operator enrols one.
pub(crate) async fn create<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    segment_uuid: &str,
    new: NewHost,
) -> Result<(Segment, SegmentHost), Error> {
    let by = caller.authorize_change()?;
    let NewHost { name, mut label, reserved, on_maintenance } = new;
    let segment = segments::show(node, caller, segment_uuid).await?;
    let unknown =
        |why: &str| Error::InvalidArgument(format!("Compute service with name {name} could not be found. {why}"));
    let names = Names::read(node, &segment.id).await;
    if let Some(why) = names.lateness() {
        return Err(Error::Unavailable(why));
    }
    let found = read(node, |state| {
        let host = super::host_named(state, &name).or_else(|| state.host(&names.agent_of(&name)?));
        host.map(|host| (host.id.clone(), host.segment().cloned()))
    });
    let (host, known) =
        found.await?.ok_or_else(|| unknown("No agent has joined under this name or its short form."))?;
    if let Some(other) = known {
        return Err(Error::AlreadyExists(format!("Host with name {name} already exists. It is in segment {other}.")));
    }
    label.alias.name = names.alias_of(&host, None).map_err(|why| unknown(&why))?;
    // Before it is placed, so that a request that is cut off can be repeated.
    if on_maintenance == Some(true) {
        set_maintenance(node, &by, &host, true).await?;
    }
    let place = Change::HostPlace { host: host.clone(), segment: segment.id.clone(), label, is_there: false };
    commit(node, &by, place).await?;
    if reserved == Some(true) {
        commit(node, &by, Change::HostService { host: host.clone(), step: ServiceStep::Reserve }).await?;
    }
    if on_maintenance == Some(false) {
        set_maintenance(node, &by, &host, false).await?;
    }
    read_back(node, segment, &host).await
}

/// Commits the fields that differ and returns the host as stored.
pub(crate) async fn update<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    segment_uuid: &str,
    uuid: &str,
    fields: Update,
) -> Result<(Segment, SegmentHost), Error> {
    let by = caller.authorize_change()?;
    let (segment, SegmentHost { id, name, label, on_maintenance, reserved }) =
        show(node, caller, segment_uuid, uuid).await?;
    if fields.name.is_some_and(|given| !given.eq_ignore_ascii_case(&name) && !given.eq_ignore_ascii_case(id.as_str())) {
        return Err(invalid_field("name", "A host keeps the name that its agent's certificate has."));
    }
    if fields.reserved == Some(!reserved) {
        let step = if reserved { ServiceStep::Unreserve } else { ServiceStep::Reserve };
        commit(node, &by, Change::HostService { host: id.clone(), step }).await?;
    }
    if let Some(wanted) = fields.on_maintenance.filter(|wanted| *wanted != on_maintenance) {
        set_maintenance(node, &by, &id, wanted).await?;
    }
    let wanted = Label {
        kind: fields.kind.unwrap_or_else(|| label.kind.clone()),
        text: fields.control_attributes.unwrap_or_else(|| label.text.clone()),
        ..label.clone()
    };
    if wanted != label {
        let label = Label { changed: Some(node.clock.wall()), ..wanted };
        let relabel = Change::HostPlace { host: id.clone(), segment: segment.id.clone(), label, is_there: true };
        commit(node, &by, relabel).await?;
    }
    read_back(node, segment, &id).await
}

/// Takes a host out of its segment.
pub(crate) async fn delete<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    segment_uuid: &str,
    uuid: &str,
) -> Result<(), Error> {
    let by = caller.authorize_change()?;
    let (_, SegmentHost { id: host, .. }) = show(node, caller, segment_uuid, uuid).await?;
    commit(node, &by, Change::HostRelease { host }).await.map_err(|error| in_use(&format!("Host {uuid}"), error))?;
    Ok(())
}

async fn hosts_of<E: Environment>(node: &Node<E>, segment: &Segment) -> Result<Vec<SegmentHost>, Error> {
    read(node, |state| {
        state.hosts().filter(|host| host.segment() == Some(&segment.id)).map(SegmentHost::from).collect()
    })
    .await
}

async fn read_back<E: Environment>(
    node: &Node<E>,
    segment: Segment,
    id: &HostId,
) -> Result<(Segment, SegmentHost), Error> {
    let host = hosts_of(node, &segment).await?.into_iter().find(|host| host.id == *id);
    Ok((segment, host.ok_or_else(|| Error::NotFound(format!("host {id} has left its segment meanwhile")))?))
}

async fn set_maintenance<E: Environment>(node: &Node<E>, by: &Actor, host: &HostId, wanted: bool) -> Result<(), Error> {
    let reason = wanted.then(|| "on_maintenance was set through Masakari's API".into());
    let change = Change::HostMaintenance { host: host.clone(), reason };
    commit(node, by, change).await.map_err(|error| {
        // The host is being fenced: nothing is wrong with the request.
        if let Error::Rejected(Rejected::Invalid(why)) = error {
            return Error::FailedPrecondition(why);
        }
        error
    })?;
    Ok(())
}
