//! Finds the host that a BMC belongs to, by the system UUID that both the BMC and the host's agent report.

use quorumfence_drivers::fencing::identity::{is_placeholder, same_machine};
use quorumfence_machine::{HostId, SystemUuid};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;

use super::verify::Draft;
use crate::service::{Caller, Error, Node};

/// Logs in to a BMC, and returns its host. Nothing is stored.
pub async fn find_host<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::DeviceMatchRequest,
) -> Result<pb::DeviceMatchReply, Error> {
    caller.authorize_change()?;
    node.leader_read_barrier(false).await?;
    let device = request.device.ok_or_else(|| Error::missing_field("device"))?;
    let nobody = "unknown".parse().expect("it is a name");
    let named = Draft::new(&nobody, device)?.system_uuid(node).await?;
    let machines = node
        .controller
        .replica()
        .read(|state| Vec::from_iter(state.hosts().filter_map(|host| Some((host.id.clone(), state.machine(host)?)))));
    let host = only_match(named, &machines).map_err(Error::FailedPrecondition)?;
    Ok(pb::DeviceMatchReply { host: host.to_string() })
}

/// A placeholder, or a UUID that two hosts share, identifies nothing (rule 12 in deploy/docs/safety.md).
fn only_match(named: Option<SystemUuid>, machines: &[(HostId, SystemUuid)]) -> Result<&HostId, String> {
    let named = named.filter(|uuid| !is_placeholder(*uuid)).ok_or("its BMC reports no UUID, or a placeholder")?;
    let mut hosts = machines.iter().filter(|(_, machine)| same_machine(named, *machine)).map(|(host, _)| host);
    match (hosts.next(), hosts.next()) {
        (Some(host), None) => Ok(host),
        (Some(one), Some(other)) => Err(format!("hosts {one} and {other} both report the UUID of its BMC")),
        (None, _) => Err("no agent reports the UUID of its BMC".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_uuid_that_one_host_has_identifies_it() {
        let machines = [("a", 1), ("b", 2), ("c", 2), ("d", 0xff)];
        let machines = machines.map(|(name, byte)| (name.parse().unwrap(), SystemUuid([byte; 16])));
        let found = |byte: Option<u8>| only_match(byte.map(|byte| SystemUuid([byte; 16])), &machines).ok();
        assert_eq!(
            [Some(1), Some(2), Some(3), Some(0xff), None].map(found),
            [Some(&machines[0].0), None, None, None, None]
        );
    }
}
