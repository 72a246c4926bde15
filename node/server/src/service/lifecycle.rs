//! Host lifecycle: fence, cancel, power, maintenance, reservation, quarantine and removal.

use quorumfence_machine::{Actor, BootId, Change, HostId, HostStep, Millis, Outcome, Power, ServiceStep};
use quorumfence_node_client::operation::fence::require_empty;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};

use super::mutation::{checked_reason, propose, propose_with_reason, reason, request_id};
use super::{Caller, Error, Node, dry_run, fences, hosts};

/// Carries out an operator's order for a host, such as a fence or a power-on.
pub async fn act<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostActRequest,
) -> Result<pb::HostActReply, Error> {
    let by = caller.authorize_change()?;
    let pb::HostActRequest { mutation, host, step, only_if_empty } = request;
    let (host, step): (HostId, _) = (convert::name(host, "host")?, convert::required(step, "step")?);
    check_step(&step)?;
    let mutation = mutation.map(|mutation| with_one_reason(mutation, &step));
    node.leader_read_barrier(false).await?;
    let id = request_id(mutation.as_ref())?;
    // The first attempt of a repeated request has changed what the checks look at.
    let is_new = node.controller.replica().read(|state| state.answered(&id).is_none());
    if is_new && only_if_empty {
        check_empty(node, &host)?;
    }
    if is_new && let HostStep::Drill { level, .. } = step {
        check_drill(node, &by, &host, level, &step).await?;
    }
    if is_new && matches!(step, HostStep::RecoveryDrill { .. } | HostStep::RecoveryTour { .. }) {
        check_recovery_drill(node, &by, &host, &step).await?;
    }
    let at = propose_with_reason(node, by, mutation.as_ref(), Change::Host { host: host.clone(), step }).await?.at;
    Ok(pb::HostActReply { at, delay_ms: power_delay(node, &host).0 })
}

/// Refuses to cut the power of a host on which guests may run.
fn check_empty<E: Environment>(node: &Node<E>, name: &HostId) -> Result<(), Error> {
    let replica = node.controller.replica();
    let report =
        hosts::report(node, &node.assessor.latest(), replica.read(|state| hosts::known(state, name).cloned())?);
    replica.read(|state| {
        let host = hosts::known(state, name)?;
        let fence = host.fence().and_then(|token| state.fence(&token));
        let is_nova = state.platform(name).is_nova();
        require_empty(host, fence, &report, is_nova, &state.settings())
            .map_err(|why| Error::FailedPrecondition(why).at("force"))
    })
}

/// Refuses a drill unless each of its devices reads On. One that reads Off now would pass without having switched anything.
async fn check_drill<E: Environment>(
    node: &Node<E>,
    by: &Actor,
    host: &HostId,
    level: Option<u8>,
    step: &HostStep,
) -> Result<(), Error> {
    let levels = (0..).zip(read_before_drill(node, by, host, step).await?);
    let mut devices =
        levels.filter(|(number, _)| level.is_none_or(|level| level == *number)).flat_map(|(_, level)| level.devices);
    let on = Some(Outcome::Observed(Power::On).into());
    devices.find(|device| device.power != on).map_or(Ok(()), |device| {
        Err(Error::FailedPrecondition(format!(
            "device {} does not read on, so nothing was switched; see 'quorumfence fence test {host}'",
            format!("{} {}", device.address, device.target).trim()
        )))
    })
}

/// Refuses a recovery drill unless the devices of some level read On.
async fn check_recovery_drill<E: Environment>(
    node: &Node<E>,
    by: &Actor,
    host: &HostId,
    step: &HostStep,
) -> Result<(), Error> {
    let reads_on = |device: &pb::DeviceTest| {
        device.power == Some(Outcome::Observed(Power::On).into()) && device.objection.is_none()
    };
    let levels = read_before_drill(node, by, host, step).await?;
    if levels.iter().any(|level| !level.unconfirmed && level.devices.iter().all(reads_on)) {
        return Ok(());
    }
    let why = format!("no usable fencing level reads on, so nothing was switched; see 'quorumfence fence test {host}'");
    Err(Error::FailedPrecondition(why))
}

/// Reads a host's devices, unless the log would refuse its drill.
async fn read_before_drill<E: Environment>(
    node: &Node<E>,
    by: &Actor,
    host: &HostId,
    step: &HostStep,
) -> Result<Vec<pb::LevelTest>, Error> {
    let (by, change) = (by.clone(), Change::Host { host: host.clone(), step: step.clone() });
    dry_run::evaluate(node, Vec::new(), move |controller| controller.dry_run(by, change)).await?;
    Ok(fences::read_devices(node, host).await?.levels)
}

/// Starts or ends a host's maintenance.
pub async fn set_maintenance<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostMaintenanceRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let mutation = request.mutation.as_ref();
    let host: HostId = convert::name(request.host, "host")?;
    if !request.start {
        return propose_with_reason(node, by, mutation, Change::HostMaintenance { host, reason: None }).await;
    }
    let change = Change::HostMaintenance { host: host.clone(), reason: Some(reason(mutation)?) };
    let reply = propose(node, by.clone(), mutation, change).await?;
    let replica = node.controller.replica();
    if request.is_drained && replica.read(|state| state.platform(&host).is_nova()) {
        replica.propose(by, None, Change::HostService { host, step: ServiceStep::Drained }).await?;
    }
    Ok(reply)
}

/// Records an operator's confirmation that a host is off.
pub async fn confirm_dead<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostConfirmDeadRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let reason = reason(request.mutation.as_ref())?;
    let host: HostId = convert::name(request.host, "host")?;
    let given = request.boot.map(|boot| convert::uuid(boot, "boot")).transpose()?.map(BootId);
    let known = || node.controller.replica().read(|state| state.host(&host)?.agent.as_ref().map(|agent| agent.boot));
    let boot = given.or_else(known);
    check_no_fresh_writes(node, &host)?;
    let change = Change::HostConfirmDead { host, reason, boot };
    propose(node, by, request.mutation.as_ref(), change).await
}

/// Refuses to call a host dead whose forced fence is open, and whose storage heartbeat has just advanced.
///
/// After a forced fence the log ignores the votes about storage heartbeats, since a vote does not say how old the last
/// write is. Only a controller knows that.
pub(super) fn check_no_fresh_writes<E: Environment>(node: &Node<E>, name: &HostId) -> Result<(), Error> {
    let order = node.controller.replica().read(|state| state.host(name)?.life.order);
    if order.is_some_and(|order| order.force) && node.controller.sees_writes_of(name) {
        return Err(Error::FailedPrecondition(format!(
            "host {name} wrote a storage heartbeat a moment ago, so its guests may be running; power it off by hand, then try again"
        )));
    }
    Ok(())
}

/// Takes a host out of its segment.
pub async fn release<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostReleaseRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let host = convert::name(request.host, "host")?;
    propose_with_reason(node, by, request.mutation.as_ref(), Change::HostRelease { host }).await
}

/// Puts a host into a segment, with what Masakari's clients keep about it.
pub async fn place<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostPlaceRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let (host, segment) = (convert::name(request.host, "host")?, convert::name(request.segment, "segment")?);
    let change = Change::HostPlace { host, segment, label: convert::label(request.label)?, is_there: false };
    propose(node, by, request.mutation.as_ref(), change).await
}

/// Reserves a host for recoveries, or ends the reservation.
pub async fn reserve<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostReserveRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let host = convert::name(request.host, "host")?;
    let step = if request.end { ServiceStep::Unreserve } else { ServiceStep::Reserve };
    propose_with_reason(node, by, request.mutation.as_ref(), Change::HostService { host, step }).await
}

/// Refuses the steps of controllers, since a made-up result would count as proof, and unusable reasons.
pub(super) fn check_step(step: &HostStep) -> Result<(), Error> {
    if !step.is_for_operators() {
        return Err(Error::InvalidArgument("field 'step': only controllers take this step".into()));
    }
    own_reason(step).map(checked_reason).transpose().map(drop)
}

/// Drops the request's reason if the step records one itself.
fn with_one_reason(mut mutation: pb::Mutation, step: &HostStep) -> pb::Mutation {
    if own_reason(step).is_some() {
        mutation.reason.clear();
    }
    mutation
}

fn own_reason(step: &HostStep) -> Option<&str> {
    if let HostStep::Fence { reason, .. } | HostStep::Cancel { reason } | HostStep::Vouch { reason, .. } = step {
        Some(reason)
    } else {
        None
    }
}

/// Returns the time from the last entry until the host's power job may start.
fn power_delay<E: Environment>(node: &Node<E>, host: &HostId) -> Millis {
    let delay = node.controller.replica().read(|state| {
        let work = state.power_work(state.host(host)?)?;
        Some(work.not_before.since(state.cluster()?.clock))
    });
    delay.unwrap_or_default()
}
