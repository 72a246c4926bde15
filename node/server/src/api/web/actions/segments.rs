//! Actions on segments and locations.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    Change, Host, HostId, Inheritable, LocationId, LocationPolicy, Millis, Placement, Platform, PolicyChange,
    RecoveryMethod, Rejected, Reserve, Rules, Segment, SegmentId, SegmentPatch, ServiceStep,
};
use quorumfence_node_client::client::from_proto;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::operation::segment::new_segment;
use quorumfence_node_client::view::required_field;
use quorumfence_node_client::view::segment::INHERITABLE;
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::Because;
use crate::api::web::call::{Call, Done, decode, invalid, parse};

pub(crate) const PLATFORMS: [(&str, Platform); 3] =
    [("libvirt", Platform::Libvirt), ("nova", Platform::Nova), ("nova-shared-disks", Platform::NovaSharedDisks)];

/// A new segment, or a change of one, in which what is left out stays.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SegmentRequest {
    /// Only for a new segment.
    name: Option<String>,
    ha_enabled: Option<bool>,
    failure_threshold: Option<u32>,
    check_interval_ms: Option<u64>,
    evacuation_enabled: Option<bool>,
    minimum_healthy_percent: Option<u8>,
    power_on: Option<bool>,
    stop_grace_ms: Option<u64>,
    /// rados:POOL, rados:USER@POOL, a shared directory, or off.
    storage_heartbeat: Option<String>,
    /// libvirt, nova or nova-shared-disks.
    instances: Option<String>,
    /// auto, reserved_host, auto_priority or rh_priority.
    method: Option<String>,
    /// Rules of a Nova segment, by the names that its recovery shows.
    rules: Option<BTreeMap<String, Value>>,
    /// All its reserved hosts.
    reserved_hosts: Option<Vec<String>>,
    overcommit_percent: Option<u32>,
    shared_storage: Option<Vec<String>>,
    /// An empty name leaves the location.
    location: Option<String>,
    /// The values to take from the location again: ha, failure-threshold and evacuation.
    #[serde(default)]
    inherit: Vec<String>,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

fn named<T: Copy>(field: &str, choices: &[(&str, T)], name: &str) -> Result<T, Failure> {
    let found = choices.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
    found.ok_or_else(|| {
        invalid(field, format!("choose from {}", Vec::from_iter(choices.iter().map(|one| one.0)).join(", ")))
    })
}

impl SegmentRequest {
    fn patch(&self) -> Result<SegmentPatch, Failure> {
        let (enabled, failure_threshold) = (self.ha_enabled, self.failure_threshold);
        Ok(SegmentPatch {
            own: Inheritable { enabled, failure_threshold, evacuation_enabled: self.evacuation_enabled },
            inherit: self.inherit.iter().map(|name| named("inherit", &INHERITABLE, name)).collect::<Result<_, _>>()?,
            location: self.location.iter().find(|id| !id.is_empty()).map(|id| parse("location", id)).transpose()?,
            leave_location: self.location.as_deref() == Some(""),
            check_interval: self.check_interval_ms.map(Millis),
            minimum_healthy_percent: self.minimum_healthy_percent,
            power_on: self.power_on,
            stop_grace: self.stop_grace_ms.map(Millis),
            storage_heartbeat: self
                .storage_heartbeat
                .as_ref()
                .map(|place| parse("storageHeartbeat", place))
                .transpose()?,
            platform: self.instances.as_ref().map(|name| named("instances", &PLATFORMS, name)).transpose()?,
        })
    }

    fn method(&self) -> Result<Option<RecoveryMethod>, Failure> {
        let methods = RecoveryMethod::ALL.map(|method| (method.name(), method));
        self.method.as_ref().map(|name| named("method", &methods, name)).transpose()
    }

    fn rules(&self, known: &Rules) -> Result<Option<Rules>, Failure> {
        let Some(given) = &self.rules else { return Ok(None) };
        let mut all = serde_json::json!(known);
        given.iter().for_each(|(name, value)| all[name] = value.clone());
        decode(all).map(Some).map_err(|failure| invalid("rules", failure.message))
    }
}

pub(crate) async fn create(mut call: Call, given: SegmentRequest) -> Result<Done, Failure> {
    let id: SegmentId = parse("name", given.name.as_deref().unwrap_or_default())?;
    if given.reserved_hosts.as_ref().is_some_and(|hosts| !hosts.is_empty()) {
        return Err(invalid("reservedHosts", "a new segment has no hosts yet"));
    }
    let overcommit_percent = given.overcommit_percent.unwrap_or(Placement::default().overcommit_percent);
    let placement =
        Placement { overcommit_percent, shared_storage: given.shared_storage.iter().flatten().cloned().collect() };
    let segment = new_segment(id.clone(), given.patch()?, placement);
    let (method, rules) = (given.method()?, given.rules(&segment.rules)?);
    let segment =
        Segment { method: method.unwrap_or(segment.method), rules: rules.unwrap_or(segment.rules), ..segment };
    call.commit(Change::SegmentCreate { segment }, &given.reason).await?;
    call.done(format!("segment {id} is created"))
}

pub(crate) async fn set(mut call: Call, given: SegmentRequest) -> Result<Done, Failure> {
    let id: SegmentId = call.path("segment")?;
    if given.name.is_some() {
        return Err(invalid("name", "a segment cannot be renamed"));
    }
    let known = read::segments(&mut call.client, false).await?.into_iter().find(|row| row.id == id);
    let known = known.ok_or_else(|| Failure::of(Exit::NotFound, &Rejected::UnknownSegment(id.clone())))?;
    let mut patch = given.patch()?;
    // Repeating the value must work at every cluster version.
    patch.storage_heartbeat.take_if(|setting| *setting == *known.policy.storage_heartbeat);
    let method = given.method()?;
    let rules = given.rules(&known.rules)?;
    let overcommit_percent = given.overcommit_percent;
    let shared_storage = given.shared_storage.map(BTreeSet::from_iter);
    let mut changes = Vec::new();
    if patch != SegmentPatch::default() {
        changes.push(Change::Policy(PolicyChange::Segment { segment: id.clone(), patch }));
    }
    if method.is_some() || rules.is_some() {
        changes.push(Change::SegmentRecovery { segment: id.clone(), method, rules });
    }
    if overcommit_percent.is_some() || shared_storage.is_some() {
        changes.push(Change::SegmentPlacement { segment: id.clone(), overcommit_percent, shared_storage });
    }
    if let Some(names) = &given.reserved_hosts {
        changes.extend(reservations(&mut call, &id, names).await?);
    }
    // Each is an entry of its own, so all are checked before the first is made.
    for change in changes.iter().skip(1) {
        read::dry_run(&mut call.client, Wish::Change(change.clone().into())).await?;
    }
    for change in changes {
        call.commit(change, &given.reason).await?;
    }
    call.done(format!("segment {id} is changed"))
}

/// Returns the changes after which exactly these hosts of a segment are reserved.
async fn reservations(call: &mut Call, segment: &SegmentId, names: &[String]) -> Result<Vec<Change>, Failure> {
    let mut wanted: BTreeSet<HostId> =
        names.iter().map(|name| parse("reservedHosts", name)).collect::<Result<_, _>>()?;
    let (client, mut changes) = (&mut call.client, Vec::new());
    for report in rpc!(client.read, host_list, pb::ReadRequest { local: false })?.hosts {
        let host: Host = from_proto(required_field(report.host)?)?;
        let is_wanted = host.segment() == Some(segment) && wanted.remove(&host.id);
        if host.segment() == Some(segment) && is_wanted != (host.service.reserve == Reserve::Reserved) {
            let step = if is_wanted { ServiceStep::Reserve } else { ServiceStep::Unreserve };
            changes.push(Change::HostService { host: host.id, step });
        }
    }
    wanted
        .first()
        .map_or(Ok(changes), |host| Err(invalid("reservedHosts", format!("{host} is not in segment {segment}"))))
}

pub(crate) async fn delete(mut call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    let segment: SegmentId = call.path("segment")?;
    call.commit(Change::SegmentDelete { segment: segment.clone() }, &reason).await?;
    call.done(format!("segment {segment} is deleted"))
}

/// A new location, or a change of one, in which what is left out stays.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct LocationRequest {
    /// Only for a new location.
    name: Option<String>,
    ha_enabled: Option<bool>,
    failure_threshold: Option<u32>,
    evacuation_enabled: Option<bool>,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn create_location(mut call: Call, given: LocationRequest) -> Result<Done, Failure> {
    let (id, usual): (LocationId, _) = (parse("name", given.name.as_deref().unwrap_or_default())?, Segment::default());
    let location = LocationPolicy {
        id: id.clone(),
        enabled: given.ha_enabled.unwrap_or(usual.policy.enabled),
        failure_threshold: given.failure_threshold.unwrap_or(usual.failure_threshold),
        evacuation_enabled: given.evacuation_enabled.unwrap_or(usual.evacuation_enabled),
    };
    call.commit(Change::Policy(PolicyChange::LocationCreate(location)), &given.reason).await?;
    call.done(format!("location {id} is created"))
}

pub(crate) async fn set_location(mut call: Call, given: LocationRequest) -> Result<Done, Failure> {
    let LocationRequest { name: None, ha_enabled: enabled, failure_threshold, evacuation_enabled, reason } = given
    else {
        return Err(invalid("name", "a location cannot be renamed"));
    };
    let (location, patch) = (call.path("location")?, Inheritable { enabled, failure_threshold, evacuation_enabled });
    call.commit(Change::Policy(PolicyChange::Location { location, patch }), &reason).await?;
    call.done("the location is changed")
}

pub(crate) async fn delete_location(mut call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    call.commit(Change::Policy(PolicyChange::LocationDelete(call.path("location")?)), &reason).await?;
    call.done("the location is deleted")
}
