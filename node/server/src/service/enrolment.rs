//! Enrolment: a fencing device is accepted only after a successful login and an identity check.
//!
//! The password arrives in clear text over TLS, is tried once, and is kept only sealed. A device that does not work is
//! refused now, so that it does not first fail during an outage.

mod edit;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use quorumfence_drivers::fencing::identity::same_machine;
use quorumfence_drivers::fencing::ipmi::{self, Bmc};
use quorumfence_drivers::order::DeviceAccess;
use quorumfence_drivers::secret::{NONCE_BYTES, Purpose, Secret, SecretPart};
use quorumfence_machine::{
    Change, Device, Doubt, Driver, Enrolment, HostId, Level, Outcome, Refusal, Rejected, SystemUuid,
};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};

use self::edit::Edit;
pub use self::edit::differences;
use super::mutation::{propose, request_id};
use super::{Caller, Error, Node, hosts};
use crate::production::probes::{Probe, ProbeError};

/// Time for one attempt at a new probe.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Time for one BMC to be found, logged in to and read: some take seconds for each suite that they lack.
const ENROL_TIMEOUT: Duration = Duration::from_secs(8);

/// Time to find a BMC's address by its name.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);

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
    replica.linearizable().await?;
    // A retry gets the first answer. Checked again, it would fail on the probe that it has removed.
    if let Some(first) = replica.read(|state| state.answered(&id).cloned()) {
        let reply = first.reply?;
        return Ok(pb::MutationReply { at: first.at.0, reply: Some(reply.into()) });
    }
    let edit = checked(node, request).await?;
    // The checks take seconds, so the merge uses what the host has now; this controller merges one change at a time.
    let _guard = if current(node, &edit.host).is_some() {
        let guard = node.settings_lock.lock().await;
        replica.linearizable().await?;
        Some(guard)
    } else {
        None
    };
    propose(node, by, mutation.as_ref(), merged(node, edit)?).await
}

/// Tests an enrolment's devices and probes and returns the change. The caller has passed a read barrier.
pub(super) async fn change<E: Environment>(node: &Node<E>, request: pb::HostEnrolRequest) -> Result<Change, Error> {
    merged(node, checked(node, request).await?)
}

/// Describes what a change does to a host that is enrolled already, for a dry run. Its event names no addresses.
pub(super) fn steps<E: Environment>(node: &Node<E>, change: &Change) -> Vec<String> {
    let Change::HostEnrol { host, enrolment } = change else { return Vec::new() };
    current(node, host).map(|known| differences(&known, enrolment)).unwrap_or_default()
}

fn current<E: Environment>(node: &Node<E>, host: &HostId) -> Option<Enrolment> {
    node.controller.replica().read(|state| state.host(host)?.enrolment.clone())
}

fn merged<E: Environment>(node: &Node<E>, edit: Edit) -> Result<Change, Error> {
    let enrolment = edit.applied_to(current(node, &edit.host).as_ref())?;
    Ok(Change::HostEnrol { host: edit.host, enrolment })
}

/// Checks a request, sends its new probes and logs in to its devices.
async fn checked<E: Environment>(node: &Node<E>, request: pb::HostEnrolRequest) -> Result<Edit, Error> {
    let mut edit = Edit::of(&request)?;
    let (machine, probes) = node.controller.replica().read(|state| {
        let host = hosts::known(state, &edit.host)?;
        let segment = edit.applied_to(host.enrolment.as_ref())?.segment;
        if state.segment(&segment).is_none() {
            return Err(Error::Rejected(Rejected::UnknownSegment(segment)));
        }
        Ok((state.machine(host), edit.new_probes(host.enrolment.as_ref())?))
    })?;
    if request.levels.iter().map(|level| level.devices.len()).sum::<usize>() > DEVICES_MAX {
        return Err(Error::InvalidArgument(format!("a host has at most {DEVICES_MAX} fencing devices")));
    }
    if !request.skip_probe_check {
        try_probes(node, probes).await?;
    }
    for level in request.levels {
        let mut devices = Vec::with_capacity(level.devices.len());
        for device in level.devices {
            devices.push(verify_device(node, &edit.host, machine, device).await?);
        }
        edit.levels.push(Level { devices });
    }
    Ok(edit)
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
    let wanted = match &request.address {
        Some(address) => Some(resolve(address).await?.to_string()),
        None => None,
    };
    node.controller.replica().linearizable().await?;
    let (devices, machine) = node.controller.replica().read(|state| {
        let host = hosts::known(state, &host)?;
        let levels = host.enrolment.iter().flat_map(|enrolment| &enrolment.levels);
        let devices: Vec<Device> = levels.flat_map(|level| &level.devices).cloned().collect();
        Ok::<_, Error>((devices, state.machine(host)))
    })?;
    let known = select_device(&host, &devices, wanted.as_deref())?;
    let clear = pb::ClearDevice {
        driver: pb::Driver::from(known.driver).into(),
        address: known.address.clone(),
        user: request.user.unwrap_or_else(|| known.user.clone()),
        password: request.password,
    };
    let Device { address, user, sealed_password, suite, .. } =
        verify_device(node, &host, machine.or(known.identity), clear).await?;
    Ok(Change::DeviceCredentials { host, address, user, sealed_password, suite })
}

/// Returns the device at an address; without one, the only device.
fn select_device<'a>(host: &HostId, devices: &'a [Device], wanted: Option<&str>) -> Result<&'a Device, Error> {
    let mut found = devices.iter().filter(|device| wanted.is_none_or(|wanted| wanted == device.address));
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
            "it is not clear which device of host {host} is meant, so nothing was changed; it has {}",
            known.join(", ")
        )
    };
    Err(Error::FailedPrecondition(message))
}

async fn verify_device<E: Environment>(
    node: &Node<E>,
    host: &HostId,
    machine: Option<SystemUuid>,
    clear: pb::ClearDevice,
) -> Result<Device, Error> {
    let driver: Driver = convert::number::<pb::Driver, _>(clear.driver, "driver")?;
    match driver {
        Driver::Ipmi => {}
        Driver::Laboratory => {
            return Err(Error::FailedPrecondition(
                "the laboratory driver is not part of this program; use ipmi".into(),
            ));
        }
    }
    let address = resolve(&clear.address).await?;
    let password = Secret::new(clear.password.into_bytes());
    let access = DeviceAccess { address, user: clear.user.clone(), password: password.clone(), kg: None, suite: None };
    let bmc = Bmc::new(access).map_err(|error| Error::InvalidArgument(error.to_string()))?;
    let learnt = answered(&clear.address, &clear.user, bmc.enrol(ENROL_TIMEOUT).await)?;
    if let (Some(found), Some(machine)) = (learnt.identity, machine)
        && !same_machine(found, machine)
    {
        return Err(Error::Rejected(Rejected::WrongMachine { address: clear.address, host: host.clone() }));
    }
    let purpose = Purpose { host, address, part: SecretPart::Password };
    let sealed = node.cluster_key.seal(&purpose, &password, nonce::<E>());
    let sealed = sealed.map_err(|error| Error::Internal(error.to_string()))?;
    Ok(Device {
        driver,
        address: address.to_string(),
        user: clear.user,
        sealed_password: sealed.0,
        suite: Some(learnt.suite.number()),
        // Prefer the UUID that the host reports: the BMC may send its bytes in another order.
        identity: learnt.identity.map(|found| machine.unwrap_or(found)),
    })
}

/// Resolves the address once. The log stores the IP address, so a DNS change cannot redirect a fence.
async fn resolve(address: &str) -> Result<SocketAddr, Error> {
    let found = tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host(address)).await;
    let first = found.ok().and_then(Result::ok).and_then(|mut addresses| addresses.next());
    first.ok_or_else(|| {
        Error::FailedPrecondition(format!(
            "the BMC's address {address} is not found, so nothing was changed; give its IP address and port"
        ))
    })
}

fn answered(address: &str, user: &str, learnt: Outcome<ipmi::Enrolment>) -> Result<ipmi::Enrolment, Error> {
    let message = match learnt {
        Outcome::Observed(learnt) => return Ok(learnt),
        Outcome::Refused(Refusal::Credentials) => format!(
            "the BMC at {address} refused user {user}, so nothing was changed; correct the name or the password file. \
             It was tried once only, because BMCs lock accounts"
        ),
        Outcome::Refused(why) => format!("the BMC at {address} cannot be used: {why}; nothing was changed"),
        Outcome::Unknown(Doubt::Timeout | Doubt::Unreachable) => format!(
            "the BMC at {address} did not answer, so nothing was changed; check its address, that IPMI over LAN is on, \
             and that every controller can reach UDP port 623"
        ),
        Outcome::Unknown(why) => {
            format!("the BMC at {address} gave no clear answer: {why}; nothing was changed, try again")
        }
    };
    Err(Error::FailedPrecondition(message))
}

fn nonce<E: Environment>() -> [u8; NONCE_BYTES] {
    let mut nonce = [0; NONCE_BYTES];
    nonce.chunks_exact_mut(8).for_each(|chunk| chunk.copy_from_slice(&E::random().to_be_bytes()));
    nonce
}
