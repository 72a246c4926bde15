//! Adding, changing and removing single fencing devices of an enrolled host.

use quorumfence_drivers::fencing::agent::is_outlet;
use quorumfence_machine::{Change, Device, Enrolment, HostId, Level};
use quorumfence_node_client::view::enrolment::devices_named;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb::host_device_request::{self as request, Add, Set};
use quorumfence_proto::{convert, pb};

use super::verify::Draft;
use super::{enrol_change, first_reply};
use crate::service::mutation::{propose_with_reason, request_id};
use crate::service::{Caller, Error, Node, hosts};

/// A change whose device was logged in to.
struct Edit {
    host: HostId,
    /// The device that goes or is replaced.
    old: Option<Device>,
    new: Option<Device>,
    /// The level for the new device, from 1.
    level: Option<u32>,
    binds_identity: bool,
}

/// Adds, changes or removes a fencing device.
pub async fn edit<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    mut request: pb::HostDeviceRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let mutation = request.mutation.take();
    if let Some(first) = first_reply(node, request_id(mutation.as_ref())?).await? {
        return Ok(first);
    }
    let edit = checked(node, request).await?;
    // The login takes seconds, so the change applies to what the host has now.
    let _guard = node.settings_lock.lock().await;
    node.controller.replica().linearizable().await?;
    propose_with_reason(node, by, mutation.as_ref(), edit.change(node)?).await
}

/// Tests the device and returns the change. The caller has passed a read barrier.
pub(in crate::service) async fn change<E: Environment>(
    node: &Node<E>,
    request: pb::HostDeviceRequest,
) -> Result<Change, Error> {
    checked(node, request).await?.change(node)
}

async fn checked<E: Environment>(node: &Node<E>, request: pb::HostDeviceRequest) -> Result<Edit, Error> {
    let host: HostId = convert::name(request.host, "host")?;
    let enrolment = enrolment(node, &host)?;
    let (old, draft, level) = match request.change.ok_or_else(|| Error::missing_field("change"))? {
        request::Change::Add(Add { device, level }) => {
            let draft = Draft::new(&host, device.ok_or_else(|| Error::missing_field("add.device"))?)?;
            draft.check(node)?;
            (None, Some(draft), level)
        }
        request::Change::Set(Set { device, patch, unset, level, trust }) => {
            let old = select(&host, &enrolment, &device)?;
            let mut draft = Draft::of_known(node, &host, old)?;
            unset.iter().try_for_each(|name| draft.unset(name))?;
            draft.patch(patch.unwrap_or_default())?;
            draft.retrusts = trust;
            (Some(old.clone()), Some(draft), level)
        }
        request::Change::Remove(device) => (Some(select(&host, &enrolment, &device)?.clone()), None, None),
    };
    check_level(&enrolment.levels, level)?;
    let binds_identity = draft.as_ref().is_some_and(|draft| draft.binds_identity);
    let new = match draft {
        Some(draft) => Some(draft.verify(node).await?),
        None => None,
    };
    Ok(Edit { host, old, new, level, binds_identity })
}

fn enrolment<E: Environment>(node: &Node<E>, host: &HostId) -> Result<Enrolment, Error> {
    node.controller.replica().read(|state| hosts::known(state, host).map(|host| host.enrolment.clone()))?.ok_or_else(
        || {
            Error::FailedPrecondition(format!(
                "host {host} is not enrolled; run 'quorumfence host enrol {host} --segment SEGMENT' first"
            ))
        },
    )
}

/// Returns the device that `LEVEL.NUMBER` names, or the only one with this name or address.
pub fn select<'a>(host: &HostId, enrolment: &'a Enrolment, wanted: &str) -> Result<&'a Device, Error> {
    let list = format!("'quorumfence host device list {host}' shows them");
    match devices_named(enrolment, wanted)[..] {
        [] => Err(Error::NotFound(format!("host {host} has no fencing device {wanted:?}; {list}"))),
        [only] => Ok(only),
        _ => Err(Error::InvalidArgument(format!(
            "host {host} has several devices at {wanted}; name one as LEVEL.NUMBER. {list}"
        ))),
    }
}

fn check_level(levels: &[Level], level: Option<u32>) -> Result<(), Error> {
    let next = levels.len() + 1;
    match level {
        Some(level) if !(1..=next).contains(&(level as usize)) => Err(Error::InvalidArgument(format!(
            "there is no level {level}; levels count from 1, and {next} begins a new one"
        ))
        .at("level")),
        Some(_) | None => Ok(()),
    }
}

/// Chooses the level for an outlet that names none: the first one that has outlets, or else a new last one.
///
/// A host runs on any one of its power feeds, so an outlet in a level of its own could read Off while the guests run.
/// Joining a level only adds to what must read Off (rule 4), and the level then needs a new drill or word (rule 50).
fn index_for_outlet(levels: &[Level]) -> usize {
    let has_outlets = |level: &Level| level.devices.iter().any(|device| is_outlet(&device.details.options));
    levels.iter().position(has_outlets).unwrap_or(levels.len())
}

impl Edit {
    fn change<E: Environment>(self, node: &Node<E>) -> Result<Change, Error> {
        let mut enrolment = enrolment(node, &self.host)?;
        self.apply(&mut enrolment.levels)?;
        enrol_change(node, self.host, enrolment, self.binds_identity)
    }

    fn apply(&self, levels: &mut Vec<Level>) -> Result<(), Error> {
        let is_old = |device: &Device| self.old.as_ref().is_some_and(|old| old.is_same(device));
        let all = || levels.iter().flat_map(|level| &level.devices);
        if self.old.is_some() && !all().any(is_old) {
            return Err(Error::Aborted(format!(
                "the devices of host {} were changed meanwhile; look again",
                self.host
            )));
        }
        if let Some(twin) =
            all().find(|device| !is_old(device) && self.new.as_ref().is_some_and(|new| new.is_same(device)))
        {
            return Err(Error::AlreadyExists(format!(
                "host {0} has device {1} already; 'quorumfence host device set {0} DEVICE' changes it",
                self.host,
                twin.name()
            )));
        }
        check_level(levels, self.level)?;
        match (&self.old, &self.new, self.level) {
            (Some(_), Some(new), None) => {
                levels
                    .iter_mut()
                    .flat_map(|level| &mut level.devices)
                    .filter(|device| is_old(device))
                    .for_each(|old| old.clone_from(new));
            }
            (_, new, level) => {
                levels.iter_mut().for_each(|level| level.devices.retain(|device| !is_old(device)));
                let index = match (level, new) {
                    (Some(level), _) => level as usize - 1,
                    (None, Some(new)) if is_outlet(&new.details.options) => index_for_outlet(levels),
                    (None, _) => levels.len(),
                };
                levels.push(Level { devices: Vec::new() });
                levels[index].devices.extend(new.clone());
                levels.retain(|level| !level.devices.is_empty());
            }
        }
        Ok(())
    }
}
