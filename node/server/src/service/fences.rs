//! Fence listing, and the read-only test of fencing devices.

use futures_util::future::join_all;
use quorumfence_drivers::fencing::agent::too_slow;
use quorumfence_drivers::fencing::sequence::{OffOrder, Reading, read_once};
use quorumfence_drivers::order::{DeviceNotes, FenceDevice, OFF_IN_DOUBT};
use quorumfence_machine::protection::describe_check;
use quorumfence_machine::{
    Device, Doubt, Fence, Host, HostId, HostState, Millis, Outcome, Power, Refusal, State, Trust, Wiring,
};
use quorumfence_node_core::environment::{Devices, Environment};
use quorumfence_proto::{convert, pb};
use quorumfence_raft::Clock;

use super::{Caller, Error, Node, hosts, status};

/// Longest wait for a further heartbeat, within a call.
const HEARTBEAT_WAIT_MAX: Millis = Millis(5000);

/// The same for a repeated check of devices.
const RECHECK_WAIT_MAX: Millis = Millis(3000);
const RECHECK_POLL: Millis = Millis(50);

/// Lists the retained fences of one host or of all hosts.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::FenceStatusRequest,
) -> Result<pb::FenceStatusReply, Error> {
    caller.authorize_read()?;
    let host: Option<HostId> = request.host.map(|host| convert::name(host, "host")).transpose()?;
    node.read_barrier(request.local).await?;
    let fences = kept(node, host.as_ref())?;
    let paused_fences = status::paused_fences(node, &fences);
    Ok(pb::FenceStatusReply { fences: fences.into_iter().map(Into::into).collect(), paused_fences })
}

/// Returns the kept fences, oldest first.
pub(super) fn kept<E: Environment>(node: &Node<E>, host: Option<&HostId>) -> Result<Vec<Fence>, Error> {
    node.controller.replica().read(|state| {
        if let Some(host) = host {
            hosts::known(state, host)?;
        }
        Ok(state.fences().filter(|fence| host.is_none_or(|host| fence.host == *host)).cloned().collect())
    })
}

/// Logs in to every fencing device of a host, compares its identity as a fence would, and reads the power. Switches
/// nothing.
///
/// Each device gets its own timeouts, so one that is too slow for a real fence fails here too.
pub async fn test<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostRequest,
) -> Result<pb::FenceTestReply, Error> {
    caller.authorize_change()?;
    let host: HostId = convert::name(request.host, "host")?;
    node.read_barrier(request.local).await?;
    let reply = read_devices(node, &host).await?;
    update_readiness(node, &host, &reply).await;
    update_trust(node, &host, &reply).await;
    Ok(reply)
}

/// Has a device that is not trusted yet checked at once if it reads On, and waits a while for the result.
async fn update_trust<E: Environment>(node: &Node<E>, host: &HostId, tested: &pb::FenceTestReply) {
    let waits = |state: &State| {
        let tests = tested.levels.iter().flat_map(|level| &level.devices);
        state.host(host).into_iter().flat_map(Host::devices).zip(tests).any(|(device, test)| {
            state.protects_hosts()
                && device.trust() == Trust::Unverified
                && test.power == Some(Outcome::Observed(Power::On).into())
        })
    };
    if is_heard(node, host) && node.controller.replica().read(waits) {
        node.controller.recheck_devices(host);
        let until = node.clock.now() + RECHECK_WAIT_MAX;
        while node.clock.now() < until && node.controller.replica().read(waits) {
            tokio::time::sleep(RECHECK_POLL.into()).await;
        }
    }
}

/// Says why a tested device cannot be used.
fn failure(device: &Device, test: &pb::DeviceTest) -> Option<String> {
    let objection = Refusal::try_from(test.objection()).ok().map(Outcome::Refused);
    let power = objection.or_else(|| test.power?.try_into().ok())?;
    (!matches!(power, Outcome::Observed(_))).then(|| describe_check(&device.name(), &power, test.error.as_deref()))
}

/// Has the periodic check repeated if the test found an account repaired or broken, and waits a while for that.
async fn update_readiness<E: Environment>(node: &Node<E>, host: &HostId, tested: &pb::FenceTestReply) {
    let readiness = || node.controller.host_health(host).readiness;
    let Some(before) = readiness() else { return };
    let tests = tested.levels.iter().flat_map(|level| &level.devices);
    let differs = tests.zip(&before.devices).any(|(test, check)| {
        let was_refused =
            matches!(check.power, Outcome::Refused(Refusal::Credentials | Refusal::Privilege | Refusal::PermitEnded));
        test.power == Some(Outcome::Observed(Power::On).into())
            && was_refused != matches!(test.objection(), pb::Refusal::Privilege | pb::Refusal::PermitEnded)
    });
    if differs {
        node.controller.recheck_devices(host);
        let until = node.clock.now() + RECHECK_WAIT_MAX;
        while node.clock.now() < until && readiness().is_some_and(|now| now.at == before.at) {
            tokio::time::sleep(RECHECK_POLL.into()).await;
        }
    }
}

/// Reads all devices at once, so that a dead one does not use up the caller's time.
pub(super) async fn read_devices<E: Environment>(node: &Node<E>, host: &HostId) -> Result<pb::FenceTestReply, Error> {
    let row = node.controller.replica().read(|state| hosts::known(state, host).cloned())?;
    let row = &row;
    let levels = (0..).zip(row.levels()).map(|(number, level)| async move {
        let devices = join_all(level.devices.iter().map(|device| read_device(node, row, device))).await;
        let failures =
            Vec::from_iter(level.devices.iter().zip(&devices).filter_map(|(device, test)| failure(device, test)));
        node.controller.note_level_test(host, (number, level), failures);
        pb::LevelTest { unconfirmed: level.wiring() == Some(Wiring::Unconfirmed), devices }
    });
    Ok(pb::FenceTestReply { levels: join_all(levels).await })
}

async fn read_device<E: Environment>(node: &Node<E>, host: &Host, device: &Device) -> pb::DeviceTest {
    let timeouts = node.controller.replica().read(|state| device.longest_timeouts(&state.settings(), state.version()));
    let machine = host.agent.as_ref().and_then(|agent| agent.system_uuid);
    let order = OffOrder { inspects: true, ..OffOrder::of(device, machine, timeouts, timeouts.login.into()) };
    let began = node.clock.now();
    let (Reading { named, power }, mut notes) = match node.devices.device(&host.id, device) {
        Outcome::Observed(driver) => {
            let mut reading = read_once(&driver, order).await;
            let mut notes = driver.notes();
            let is_fenced = matches!(host.state, HostState::Fenced { .. });
            if reading.power == Outcome::Observed(Power::Off) && driver.off_can_mean_unknown() && !is_fenced {
                reading.power = Outcome::Unknown(Doubt::Ambiguous);
                notes.error = Some(OFF_IN_DOUBT.into());
            }
            (reading, notes)
        }
        Outcome::Refused(refusal) => {
            (Reading { named: None, power: Outcome::Refused(refusal) }, DeviceNotes::default())
        }
        Outcome::Unknown(doubt) => (Reading { named: None, power: Outcome::Unknown(doubt) }, DeviceNotes::default()),
    };
    let took_ms = (node.clock.now() - began).0;
    let too_slow = node.controller.replica().read(|state| too_slow(device, Millis(took_ms), &state.settings()));
    let objection = match power {
        Outcome::Observed(power) if !device.trust().believes(power) => Some(pb::Refusal::Untrusted),
        Outcome::Observed(_) if notes.may_switch == Some(false) => Some(pb::Refusal::Privilege),
        Outcome::Observed(Power::Off) if keeps_running(node, &host.id).await => Some(pb::Refusal::StillRuns),
        Outcome::Observed(Power::On) if too_slow.is_some() => {
            notes.error = too_slow;
            Some(pb::Refusal::PermitEnded)
        }
        Outcome::Observed(_) | Outcome::Refused(_) | Outcome::Unknown(_) => None,
    };
    pb::DeviceTest {
        driver: pb::Driver::from(device.driver).into(),
        driver_name: device.driver_name().into(),
        address: device.address.clone(),
        target: device.details.target.clone(),
        power: Some(power.into()),
        objection: objection.map(Into::into),
        identity: named.map(|named| named.0.to_vec()),
        suite: device.suite.map(u32::from),
        error: notes.error,
        restore_policy: notes.restore_policy.map(Into::into),
        took_ms,
        power_supplies: notes.power_supplies,
        model: notes.model,
    }
}

/// Returns whether this controller has a recent heartbeat of a host.
pub(super) fn is_heard<E: Environment>(node: &Node<E>, host: &HostId) -> bool {
    let suspect_after = node.controller.replica().read(|state| state.settings().suspect_after);
    node.controller.host_health(host).heartbeat_age.is_some_and(|age| age <= suspect_after)
}

/// Returns whether a host's heartbeats go on. The last one may be recent although the host has just lost its power.
pub(super) async fn keeps_running<E: Environment>(node: &Node<E>, host: &HostId) -> bool {
    if !is_heard(node, host) {
        return false;
    }
    let wait = node.controller.replica().read(|state| state.settings().suspect_after).min(HEARTBEAT_WAIT_MAX);
    tokio::time::sleep(wait.into()).await;
    is_heard(node, host)
}
