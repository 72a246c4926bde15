//! Instances (libvirt guests): listing, actions, recovery targets and drain plans.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::stream;
use futures_util::stream::BoxStream;
use quorumfence_drivers::hypervisor::correction::removed_paths;
use quorumfence_drivers::hypervisor::definition;
use quorumfence_drivers::hypervisor::record::Record;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::RECONNECT_TIME;
use quorumfence_machine::health::GuestState;
use quorumfence_machine::health::{AgentRefusal, RefusedAgent};
use quorumfence_machine::protection::Code;
use quorumfence_machine::{
    Change, Correction, DrainStep, GuestAction, HostId, Instance, InstanceId, InstanceState, Obstacle, Parking,
    Rejected, State, obstacle, pinned, plan_drain, plan_move,
};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb::Presence;
use quorumfence_proto::{convert, pb};
use quorumfence_raft::Clock;

use super::mutation::propose_with_reason;
use super::placement::broken_rules;
use super::servers::Listing;
use super::{Caller, Error, Node};

/// Targets and obstacles that are listed for each guest when all guests are asked for.
const HOSTS_LISTED: usize = 3;

/// Lists all instances. Each definition is decrypted only when it is sent.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<BoxStream<'static, pb::Instance>, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    let down = node.controller.hypervisors_down();
    let rows = |state: &State| state.instances().map(|row| (row.clone(), presence(state, &down, row))).collect();
    let rows: Vec<_> = node.controller.replica().read(rows);
    let key = node.cluster_key.clone();
    Ok(Box::pin(stream::iter(rows.into_iter().map(move |(row, presence)| redacted(&key, row, presence)))))
}

/// Returns an instance, by UUID or name.
pub async fn show<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::InstanceRequest,
) -> Result<pb::Instance, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    report(node, &request)
}

/// Requests an action on an instance.
pub async fn act<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::InstanceActRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let pb::InstanceActRequest { mutation, instance, action } = request;
    let instance = InstanceId(convert::uuid(instance, "instance")?);
    let mut action = convert::required(action, "action")?;
    if let GuestAction::Correct(correction) = &mut action {
        check_and_seal(node, instance, correction).await?;
    }
    if action == GuestAction::ConfirmDisks {
        check_no_unknown_host(node).await?;
    }
    let change = Change::InstanceRequest { instance, action };
    propose_with_reason(node, by, mutation.as_ref(), change).await
}

/// Refuses while a host that the restored log lacks may be running guests (rule 65 in deploy/docs/safety.md).
pub(super) async fn check_no_unknown_host<E: Environment>(node: &Node<E>) -> Result<(), Error> {
    // Right after the restored controller's start, agents have not found it yet.
    tokio::time::sleep((RECONNECT_TIME - node.controller.listening_for()).into()).await;
    let wall = node.clock.wall();
    for RefusedAgent { host, why, .. } in node.controller.connection_facts().refused {
        let code = Code::AgentRefused.name();
        let is_accepted = node.controller.replica().read(|state| state.acceptance(code, host.as_str(), wall).is_some());
        if why == AgentRefusal::UnknownHost && !is_accepted {
            return Err(Rejected::Conflict(format!(
                "{host} has a valid certificate, but the cluster does not know that host, and it may be running these \
                 guests. Run 'quorumfence agent join --again' there. If it runs no guests, run 'quorumfence finding accept \
                 {code} {host}'"
            ))
            .into());
        }
    }
    Ok(())
}

/// The log cannot read definitions, so it relies on this check.
async fn check_and_seal<E: Environment>(
    node: &Node<E>,
    id: InstanceId,
    correction: &mut Correction,
) -> Result<(), Error> {
    node.read_barrier(false).await?;
    let row = node.controller.replica().read(|state| state.instance(&id).cloned());
    let old = open_record(&node.cluster_key, &row.ok_or_else(|| unknown(&id.to_string()))?)?.started;
    correction.removed = removed_paths(&old, &correction.definition).map_err(Rejected::Invalid)?;
    correction.definition = node.cluster_key.compress_and_seal_definition(id, &correction.definition);
    Ok(())
}

/// Removes an instance from the cluster's records.
pub async fn forget<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::InstanceForgetRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let pb::InstanceForgetRequest { mutation, instance } = request;
    let instance = InstanceId(convert::uuid(instance, "instance")?);
    propose_with_reason(node, by, mutation.as_ref(), Change::InstanceForget { instance }).await
}

pub(super) fn report<E: Environment>(node: &Node<E>, request: &pb::InstanceRequest) -> Result<pb::Instance, Error> {
    let down = node.controller.hypervisors_down();
    let found = |state: &State| find(state, request).map(|row| (row.clone(), presence(state, &down, row)));
    let (row, presence) = node.controller.replica().read(found).map_err(|error| or_server(node, request, error))?;
    Ok(redacted(&node.cluster_key, row, presence))
}

/// Returns an instance with its whole definition.
pub async fn export<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::InstanceRequest,
) -> Result<pb::Instance, Error> {
    let by = caller.authorize_change()?;
    node.read_barrier(request.local).await?;
    let row = node.controller.replica().read(|state| find(state, &request).cloned())?;
    let definition = shown_definition(&row, open_record(&node.cluster_key, &row)?);
    let guest = pb::Instance { definition, ..row.into() };
    tracing::info!(%by, guest.name, "exported a definition");
    Ok(guest)
}

/// Returns the persistent definition, which scripts keep as a backup. For a guest that waits for its recovery, it
/// returns the text that the targets get, because that is what an operator may have to correct.
fn shown_definition(row: &Instance, record: Record) -> String {
    match record.persistent {
        Some(persistent) if row.recovery.is_none() => persistent,
        Some(_) | None => record.started,
    }
}

fn open_record(key: &ClusterKey, row: &Instance) -> Result<Record, Error> {
    let Instance { name, owner, .. } = row;
    if row.tracking.definition_outdated {
        let why = format!("the cluster lacks the present definition of {name}; use 'virsh dumpxml' on {owner}");
        return Err(Error::FailedPrecondition(why));
    }
    let definition = key.open_definition(row.id, &row.definition).map_err(|error| {
        Error::Internal(format!("the cluster.key of this controller does not open the definition of {name}: {error}"))
    })?;
    Ok(Record::read(&definition))
}

fn find<'a>(state: &'a State, request: &pb::InstanceRequest) -> Result<&'a Instance, Error> {
    let name = &request.name;
    if name.is_empty() || !request.instance.is_empty() {
        let id = InstanceId(convert::uuid(request.instance.clone(), "instance")?);
        return state.instance(&id).ok_or_else(|| unknown(&id.to_string()));
    }
    let named = state.instances_named(name);
    match named[..] {
        [] => Err(unknown(name)),
        [row] => Ok(row),
        [first, second, ..] => Err(Error::AlreadyExists(format!(
            "{} guests are named {name}, such as {} on {} and {} on {}; give the UUID",
            named.len(),
            first.id,
            first.owner,
            second.id,
            second.owner
        ))),
    }
}

/// Says so if the instance that was not found is Nova's.
fn or_server<E: Environment>(node: &Node<E>, request: &pb::InstanceRequest, error: Error) -> Error {
    let listing = Listing::of(node);
    let mut servers = listing.servers.values().map(|row| &row.instance);
    match servers.find(|row| row.id.0[..] == request.instance || (!row.name.is_empty() && row.name == request.name)) {
        Some(server) if matches!(error, Error::NotFound(_)) => Error::NotFound(format!(
            "{} is a server of Nova, and this command is for libvirt guests; use 'openstack server'",
            server.name.escape_debug()
        )),
        Some(_) | None => error,
    }
}

fn unknown(guest: &str) -> Error {
    Error::NotFound(format!("instance {guest} is not known; 'quorumfence instance list' shows the known ones"))
}

/// Returns how far the last report about a guest still holds. `down` are the hosts whose hypervisor does not answer.
pub(super) fn presence(state: &State, down: &BTreeSet<HostId>, row: &Instance) -> Presence {
    match GuestState::on_owner(state, down, row) {
        GuestState::Unknown => Presence::Unknown,
        GuestState::Paused => Presence::Paused,
        GuestState::Stalled => Presence::Stalled,
        GuestState::Running | GuestState::Stopped | GuestState::Down | GuestState::RunsTwice | _ => {
            state.presence(row).into()
        }
    }
}

/// Returns the state to report, so that a client unaware of `presence` never shows a down guest as running.
pub(super) fn reported_state(row: &Instance, presence: Presence) -> InstanceState {
    if presence == Presence::Down { InstanceState::Crashed } else { row.state }
}

/// Returns an instance without the passwords in its definition, or without a definition if that cannot be read.
pub(super) fn redacted(key: &ClusterKey, row: Instance, presence: Presence) -> pb::Instance {
    let opened = key.open_definition(row.id, &row.definition);
    let shown = opened.map(|text| shown_definition(&row, Record::read(&text))).unwrap_or_default();
    let definition = definition::without_passwords(&shown).unwrap_or_default();
    let row = Instance { definition: definition.into(), state: reported_state(&row, presence), ..row };
    pb::Instance { presence: presence.into(), ..row.into() }
}

/// Returns where one guest, or each protected one, could be recovered. The state is locked for one guest at a time.
pub async fn targets<E: Environment>(
    node: &Arc<Node<E>>,
    caller: &Caller,
    request: pb::InstanceTargetsRequest,
) -> Result<BoxStream<'static, pb::InstanceTargetsReply>, Error> {
    caller.authorize_read()?;
    let pb::InstanceTargetsRequest { instance, local } = request;
    let one = instance.map(|id| convert::uuid(id, "instance").map(InstanceId)).transpose()?;
    node.read_barrier(local).await?;
    let down = node.controller.hypervisors_down();
    let unusable = node.assessor.latest().unusable_targets.clone();
    let is_protected = |row: &&Instance| row.ha_enabled && !row.tracking.undefined;
    let all = |state: &State| state.instances().filter(is_protected).map(|row| row.id).collect();
    let (ids, most) =
        one.map_or_else(|| (node.controller.replica().read(all), HOSTS_LISTED), |id| (vec![id], usize::MAX));
    let node = Arc::clone(node);
    let replies = ids.into_iter().filter_map(move |id| {
        node.controller.replica().read(|state| Some(targets_of(state, &down, &unusable, state.instance(&id)?, most)))
    });
    Ok(Box::pin(stream::iter(replies)))
}

pub(super) fn targets_of(
    state: &State,
    hypervisors_down: &BTreeSet<HostId>,
    unusable_targets: &BTreeSet<HostId>,
    guest: &Instance,
    most: usize,
) -> pb::InstanceTargetsReply {
    let mut reply =
        pb::InstanceTargetsReply { instance: guest.id.0.into(), name: guest.name.clone(), ..Default::default() };
    reply.waits = state.why_held(guest).unwrap_or_default();
    let segment = state.host(&guest.owner).and_then(|owner| state.segment(owner.segment()?));
    reply.pinned = match segment {
        _ if !guest.ha_enabled => "it is not protected".into(),
        None => "its host is not enrolled".into(),
        Some(segment) if !segment.evacuation_enabled => Parking::EvacuationDisabled.to_string(),
        Some(segment) => pinned(guest, &segment.placement).map(|why| why.to_string()).unwrap_or_default(),
    };
    let Some(segment) = segment.filter(|_| reply.pinned.is_empty()) else { return reply };
    for host in state.hosts().filter(|host| host.segment() == Some(&segment.id) && host.id != guest.owner) {
        if reply.targets.len() >= most {
            reply.has_more = true;
            break;
        }
        let why = if hypervisors_down.contains(&host.id) {
            Some(Obstacle::Unavailable("has a hypervisor that does not answer"))
        } else if unusable_targets.contains(&host.id) {
            Some(Obstacle::Unavailable("is not heard by the leader"))
        } else {
            obstacle(state, segment, guest, host)
        };
        let why = why.map(|why| why.to_string());
        match why.or_else(|| forbidding_rule(state, guest, &host.id)) {
            None => {
                reply.targets.push(host.id.to_string());
                if let Some(why) = host.why_start_is_unknown(guest) {
                    reply.unknown.push(pb::instance_targets_reply::Obstacle { host: host.id.to_string(), why });
                }
            }
            Some(_) if reply.obstacles.len() >= most => reply.has_more = true,
            Some(why) => reply.obstacles.push(pb::instance_targets_reply::Obstacle { host: host.id.to_string(), why }),
        }
    }
    reply
}

/// Says so if a hard rule would keep a guest from a host after the death of its own.
fn forbidding_rule(state: &State, guest: &Instance, host: &HostId) -> Option<String> {
    state.rules_of(guest.id).find(|rule| rule.is_hard)?;
    let mut places = BTreeMap::from_iter(state.instances_of(&guest.owner).map(|row| (row.id, None)));
    places.insert(guest.id, Some(host.clone()));
    let rule = state.rules_broken_by(guest.id, &places).into_iter().find(|rule| rule.is_hard)?;
    Some(format!("would break rule {}", rule.id))
}

/// Plans the drain of a host or the move of one of its guests, among the targets whose agents are connected to this controller.
pub async fn drain_plan<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostDrainPlanRequest,
) -> Result<pb::HostDrainPlanReply, Error> {
    caller.authorize_read()?;
    node.read_barrier(false).await?;
    let host: HostId = convert::name(request.host, "host")?;
    let targets = request.targets.into_iter().map(|name| convert::name(name, "targets"));
    let targets = targets.collect::<Result<BTreeSet<HostId>, _>>()?;
    let only = Some(request.instance).filter(|id| !id.is_empty());
    let only = only.map(|id| convert::uuid(id, "instance")).transpose()?.map(InstanceId);
    if node.controller.replica().read(|state| state.follows_servers() && state.platform(&host).is_nova()) {
        return super::servers::drain::plan(node, &host, &targets, only).await;
    }
    let trouble = agent_troubles(node);
    let excluded = |id: &HostId| {
        if targets.is_empty() || targets.contains(id) { trouble(id) } else { Some("is not a chosen target") }
    };
    let planned = node.controller.replica().read(|state| {
        if let Some(unknown) = targets.iter().find(|id| state.host(id).is_none()) {
            return Err(Rejected::UnknownHost(unknown.clone()));
        }
        let plan = match only {
            None => plan_drain(state, &host, excluded)?,
            Some(id) => {
                let guest = state.instance(&id).filter(|guest| guest.owner == host);
                let guest = guest.ok_or_else(|| Rejected::Conflict(format!("instance {id} is not on {host}")))?;
                vec![(guest, plan_move(state, guest, excluded)?)]
            }
        };
        match trouble(&host) {
            Some(why) => Err(Rejected::Conflict(format!("{host} {why}; see 'quorumfence host show {host}'"))),
            None => Ok(planned_guests(state, plan)),
        }
    });
    Ok(pb::HostDrainPlanReply { guests: planned? })
}

/// Returns why a host can take part in no migration, as this controller sees it.
pub(super) fn agent_troubles<E: Environment>(node: &Node<E>) -> impl Fn(&HostId) -> Option<&'static str> + use<E> {
    let health_by_host = node.controller.health_by_host();
    move |id| match health_by_host.get(id).filter(|health| health.connected) {
        None => Some("has an agent that is not connected"),
        Some(health) => health.hypervisor_down.then_some("has a hypervisor that does not answer"),
    }
}

/// Converts the plan of a drain, a move or a restore.
pub(super) fn planned_guests(
    state: &State,
    plan: Vec<(&Instance, DrainStep)>,
) -> Vec<pb::host_drain_plan_reply::Guest> {
    let mut places = BTreeMap::new();
    for (guest, step) in &plan {
        if let DrainStep::Move { to, .. } = step {
            places.insert(guest.id, Some(to.clone()));
        }
    }
    let guests = plan.into_iter().map(|(guest, step)| pb::host_drain_plan_reply::Guest {
        broken_rules: broken_rules(state, guest.id, &places),
        ..planned_guest(guest, step)
    });
    guests.collect()
}

fn planned_guest(guest: &Instance, step: DrainStep) -> pb::host_drain_plan_reply::Guest {
    use pb::host_drain_plan_reply::guest::Step;
    let (step, copy_files) = match step {
        DrainStep::Move { to, copy_files } => (Step::MoveTo(to.to_string()), copy_files),
        DrainStep::UnderWay(to) => (Step::UnderWayTo(to.to_string()), Vec::new()),
        DrainStep::Blocked(why) => (Step::Blocked(why), Vec::new()),
        DrainStep::Stays(why) => (Step::Stays(why.into()), Vec::new()),
    };
    pb::host_drain_plan_reply::Guest {
        instance: guest.id.0.into(),
        name: guest.name.clone(),
        step: Some(step),
        copy_files,
        ..Default::default()
    }
}
