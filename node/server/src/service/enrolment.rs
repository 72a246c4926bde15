//! Enrolment: a fencing device is accepted only after a successful login and an identity check.
//!
//! The password arrives in clear text over TLS, is tried once, and is kept only sealed. A device that does not work is
//! refused now, so that it does not first fail during an outage.

pub mod devices;
mod edit;
pub mod matching;
pub mod site;
mod verify;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use quorumfence_drivers::fencing::agent::is_outlet;
use quorumfence_drivers::fencing::identity::same_machine;
use quorumfence_drivers::fencing::with_port;
use quorumfence_machine::{
    Change, Device, Enrolment, HostId, Label, Level, Rejected, RequestId, SegmentId, State, Version,
};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};

use self::edit::Edit;
use self::verify::{Draft, resolve};
use super::mutation::{propose, request_id};
use super::{Caller, Error, Node, compute_names, hosts};
use crate::production::probes::{Probe, ProbeError};
#[doc(hidden)]
pub use quorumfence_node_client::view::enrolment::differences;

/// Time for one attempt at a new probe.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Devices in one request; the state machine has a limit of its own.
const DEVICES_MAX: usize = 64;

/// Enrols a host, or changes its enrolment.
pub async fn enrol<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    mut request: pb::HostEnrolRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let mutation = request.mutation.take();
    let id = request_id(mutation.as_ref())?;
    let replica = node.controller.replica();
    if let Some(first) = first_reply(node, id).await? {
        return Ok(first);
    }
    let (edit, naming) = checked(node, request).await?;
    let host = edit.host.clone();
    // The checks take seconds, so the merge uses what the host has now; this controller merges one change at a time.
    let _guard = if current(node, &edit.host).is_some() || !edit.levels.is_empty() {
        let guard = node.settings_lock.lock().await;
        replica.linearizable().await?;
        Some(guard)
    } else {
        None
    };
    let reply = propose(node, by.clone(), mutation.as_ref(), merged(node, edit)?).await?;
    if let Some((segment, label)) = naming {
        compute_names::store(node, by, host, segment, label).await?;
    }
    Ok(reply)
}

/// Returns the answer to a request that is being retried. Checked again, it would fail on what it has removed.
async fn first_reply<E: Environment>(node: &Node<E>, id: RequestId) -> Result<Option<pb::MutationReply>, Error> {
    let replica = node.controller.replica();
    replica.linearizable().await?;
    let Some(first) = replica.read(|state| state.answered(&id).cloned()) else { return Ok(None) };
    Ok(Some(pb::MutationReply { at: first.at.0, reply: Some(first.reply?.into()) }))
}

/// Tests an enrolment's devices and probes and returns the change. The caller has passed a read barrier.
pub(super) async fn change<E: Environment>(node: &Node<E>, request: pb::HostEnrolRequest) -> Result<Change, Error> {
    merged(node, checked(node, request).await?.0)
}

/// Describes what a change does to a host that is enrolled already, for a dry run. Its event names no addresses.
pub(super) fn steps<E: Environment>(node: &Node<E>, change: &Change) -> Vec<String> {
    let Change::HostEnrol { host, enrolment } = change else { return Vec::new() };
    let Some(known) = current(node, host) else { return Vec::new() };
    let mut steps = differences(&known, enrolment);
    for (number, level) in (1..).zip(&enrolment.levels) {
        let is_changed = known.levels.iter().all(|old| old.names() != level.names());
        let has_outlets = level.devices.iter().any(|device| is_outlet(&device.details.options));
        if is_changed && has_outlets {
            steps.push(format!("level {number} becomes {level}, and needs a drill or an operator's word"));
        }
    }
    steps
}

fn current<E: Environment>(node: &Node<E>, host: &HostId) -> Option<Enrolment> {
    node.controller.replica().read(|state| state.host(host)?.enrolment.clone())
}

fn merged<E: Environment>(node: &Node<E>, edit: Edit) -> Result<Change, Error> {
    let enrolment = edit.applied_to(current(node, &edit.host).as_ref())?;
    enrol_change(node, edit.host, enrolment, edit.binds_identity)
}

/// Returns the entry for an enrolment. Every way of enrolling passes through here.
fn enrol_change<E: Environment>(
    node: &Node<E>,
    host: HostId,
    mut enrolment: Enrolment,
    binds_identity: bool,
) -> Result<Change, Error> {
    let owned = node.controller.replica().read(|state| refuse_taken(state, &host, &enrolment, binds_identity));
    owned.map_err(|error| error.at("address"))?;
    // A device that was enrolled before the agent's first report has its UUID in the BMC's byte order, and the log
    // accepts only the host's.
    let machine = node.controller.replica().read(|state| state.machine(state.host(&host)?));
    for device in enrolment.levels.iter_mut().flat_map(|level| &mut level.devices) {
        if device.identity.zip(machine).is_some_and(|(named, machine)| same_machine(named, machine)) {
            device.identity = machine;
        }
    }
    Ok(Change::HostEnrol { host, enrolment })
}

/// Refuses a new device that another host has, under any address. Before their agents join, only the UUIDs that the BMCs
/// report can show that.
fn refuse_taken(state: &State, host: &HostId, enrolment: &Enrolment, binds_identity: bool) -> Result<(), Error> {
    let before = state.host(host).and_then(|host| host.enrolment.as_ref());
    // Earlier versions cannot store a binding, so nobody could overrule the refusal.
    let compares_uuids = !binds_identity && state.version() >= Version::GENERAL_DEVICES;
    let is_new = |device: &&Device| before.is_none_or(|before| before.devices().all(|old| !old.is_same(device)));
    for device in enrolment.devices().filter(is_new) {
        for other in state.hosts().filter(|other| other.id != *host) {
            if other.devices().any(|its| its.is_same(device)) {
                return Err(Rejected::DeviceTaken { address: device.name(), host: other.id.clone() }.into());
            }
            let is_twin =
                |its: &&Device| device.identity.zip(its.identity).is_some_and(|(one, two)| same_machine(one, two));
            if let Some(twin) = other.devices().find(is_twin).filter(|_| compares_uuids) {
                return Err(Error::FailedPrecondition(format!(
                    "the BMC at {} reports the same UUID as {} of host {}, so nothing was changed; check both addresses. \
                     If they are two machines, add --bind-identity, or bind_identity in a site file",
                    device.name(),
                    twin.name(),
                    other.id
                )));
            }
        }
    }
    Ok(())
}

/// Checks a request, sends its new probes and logs in to its devices. Also returns the label that names the host's
/// compute service, if that changes.
async fn checked<E: Environment>(
    node: &Node<E>,
    request: pb::HostEnrolRequest,
) -> Result<(Edit, Option<(SegmentId, Label)>), Error> {
    let mut edit = Edit::of(&request)?;
    let (segment, probes) = node.controller.replica().read(|state| {
        let host = hosts::known(state, &edit.host)?;
        let segment = edit.applied_to(host.enrolment.as_ref())?.segment;
        if state.segment(&segment).is_none() {
            return Err(Error::Rejected(Rejected::UnknownSegment(segment)));
        }
        Ok((segment, edit.new_probes(host.enrolment.as_ref())?))
    })?;
    let label = compute_names::label_for(node, &edit.host, &segment, request.compute_name.as_deref()).await?;
    if request.levels.iter().map(|level| level.devices.len()).sum::<usize>() > DEVICES_MAX {
        return Err(Error::InvalidArgument(format!("a host has at most {DEVICES_MAX} fencing devices")));
    }
    if !request.skip_probe_check {
        try_probes(node, probes).await?;
    }
    let known = current(node, &edit.host).filter(|_| !request.clear_levels);
    for level in request.levels {
        let mut devices = Vec::with_capacity(level.devices.len());
        for device in level.devices {
            devices.push(Draft::of_enrolment(node, &edit.host, known.as_ref(), device)?.verify(node).await?);
        }
        edit.levels.push(Level { devices });
    }
    Ok((edit, label.map(|label| (segment, label))))
}

/// Refuses probes that get no answer: they would not protect the host from a power-off.
async fn try_probes<E: Environment>(node: &Node<E>, probes: Vec<(String, Probe)>) -> Result<(), Error> {
    let tried = probes.into_iter().map(|(name, probe)| async move {
        let mut result = probe.send(PROBE_TIMEOUT).await;
        // One lost packet is no reason to refuse.
        if matches!(result, Err(ProbeError::Silent(_))) {
            result = probe.send(PROBE_TIMEOUT).await;
        }
        result.err().map(|error| format!("{name}: {error}"))
    });
    let failures: Vec<String> = join_all(tried).await.into_iter().flatten().collect();
    if failures.is_empty() {
        return Ok(());
    }
    Err(Error::FailedPrecondition(format!(
        "a probe from {} failed, so nothing was changed: {}. To accept it anyway, add --skip-probe-check",
        node.description.controller,
        failures.join("; ")
    )))
}

/// Replaces a device's credentials after a successful login, so that wrong ones never replace working ones.
pub async fn change_login<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    mut request: pb::HostCredentialsRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let mutation = request.mutation.take();
    request_id(mutation.as_ref())?;
    let change = login_change(node, request).await?;
    let _guard = node.settings_lock.lock().await;
    propose(node, by, mutation.as_ref(), change).await
}

/// Logs in with the new credentials and returns the change that stores them.
pub(super) async fn login_change<E: Environment>(
    node: &Node<E>,
    request: pb::HostCredentialsRequest,
) -> Result<Change, Error> {
    let host: HostId = convert::name(request.host, "host")?;
    node.controller.replica().linearizable().await?;
    let devices: Vec<Device> = node
        .controller
        .replica()
        .read(|state| hosts::known(state, &host).map(|host| host.devices().cloned().collect()))?;
    let wanted = match &request.address {
        Some(address) => Some(stored_address(&devices, address).await?),
        None => None,
    };
    let known = select_device(&host, &devices, wanted.as_deref())?;
    let mut draft = Draft::of_known(node, &host, known)?;
    draft.patch(pb::ClearDevice {
        user: request.user.unwrap_or_default(),
        password: request.password,
        ..Default::default()
    })?;
    let Device { address, user, sealed_password, suite, .. } = draft.verify(node).await?;
    Ok(Change::DeviceCredentials { host, address, user, sealed_password, suite })
}

/// Returns an address as it was enrolled. Release 0.1.0 stored the IP address of a host name.
async fn stored_address(devices: &[Device], given: &str) -> Result<String, Error> {
    let address = with_port(given, None).map_err(|error| Error::InvalidArgument(error.to_string()))?;
    if devices.iter().any(|device| device.address == address) { Ok(address) } else { resolve(&address).await }
}

/// Returns the device at an address; without one, the only device that has an account.
fn select_device<'a>(host: &HostId, devices: &'a [Device], wanted: Option<&str>) -> Result<&'a Device, Error> {
    let is_meant = |device: &&Device| {
        wanted.map_or(!device.user.is_empty() || devices.len() == 1, |wanted| wanted == device.address)
    };
    let mut found = devices.iter().filter(is_meant);
    // One device may be in several levels.
    if let Some(device) = found.next().filter(|device| found.all(|other| other.address == device.address)) {
        return Ok(device);
    }
    let known: BTreeSet<&str> = devices.iter().map(|device| device.address.as_str()).collect();
    let message = if known.is_empty() {
        format!("host {host} has no fencing device, so nothing was changed; give it one with 'quorumfence host enrol'")
    } else {
        let known: Vec<&str> = known.into_iter().collect();
        format!(
            "it is not clear which device of host {host} is meant, so nothing was changed; it has {}. Name one with --bmc",
            known.join(", ")
        )
    };
    Err(Error::FailedPrecondition(message))
}
