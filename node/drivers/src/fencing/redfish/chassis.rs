//! The Redfish Chassis of a System: a second opinion on the power, and the power supplies.

use std::time::Duration;

use quorumfence_machine::Doubt;
use serde_json::Value;

use super::Session;
use super::client::links;
use crate::fencing::DeviceError;

/// Kinds of Chassis that have power of their own.
const CONTAINERS: [&str; 5] = ["Enclosure", "Rack", "RackGroup", "Row", "Pod"];

const SUPPLIES_MAX: usize = 16;

fn is_shared(chassis: &Value) -> bool {
    CONTAINERS.iter().any(|kind| chassis["ChassisType"] == *kind)
        || links(&chassis["Links"]["ComputerSystems"]).len() > 1
}

/// Refuses a System's Off unless its Chassis agrees. OpenBMC also says Off for a state that it does not know.
pub(super) fn confirm_off(chassis: &Value) -> Result<(), DeviceError> {
    if is_shared(chassis) || chassis["PowerState"].as_str().is_none_or(|state| state == "Off") {
        return Ok(());
    }
    Err(DeviceError::unknown(Doubt::Ambiguous, "its System reads Off and its Chassis does not, so it may be running"))
}

/// Counts the power supplies that are fitted, by the older schema or the newer one.
pub(super) async fn power_supplies(session: &Session, path: &str, limit: Duration) -> Option<u32> {
    let chassis = session.get(path, limit).await.ok().filter(|chassis| !is_shared(chassis))?;
    let power = session.follow(&chassis["Power"], limit).await.unwrap_or_default();
    let mut supplies = power["PowerSupplies"].as_array().cloned().unwrap_or_default();
    if supplies.is_empty() {
        let subsystem = session.follow(&chassis["PowerSubsystem"], limit).await?;
        let members = links(&session.follow(&subsystem["PowerSupplies"], limit).await?["Members"]);
        for path in members.into_iter().take(SUPPLIES_MAX) {
            supplies.push(session.get(&path, limit).await.ok()?);
        }
    }
    supplies.iter().filter(|supply| supply["Status"]["State"] != "Absent").count().try_into().ok()
}
