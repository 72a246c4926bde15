//! The fields of a Redfish ComputerSystem that fencing needs.

use quorumfence_machine::{Doubt, Power, Refusal, SystemUuid};
use serde_json::Value;

use super::client::{link, path};
use crate::fencing::{DeviceError, identity, quoted};

/// A ComputerSystem resource.
#[derive(Debug)]
pub(super) struct System(pub(super) Value);

impl System {
    pub(super) fn identity(&self) -> Option<SystemUuid> {
        identity::known(self.0["UUID"].as_str()?.to_ascii_lowercase().parse().ok()?)
    }

    /// Only the word `Off` counts (rule 3 in deploy/docs/safety.md).
    pub(super) fn power(&self) -> Result<Power, DeviceError> {
        match self.0["PowerState"].as_str() {
            Some("On") => Ok(Power::On),
            Some("Off") => Ok(Power::Off),
            other => {
                let state = other.map_or_else(|| "missing".into(), |state| format!("{:?}", quoted(state, [])));
                Err(DeviceError::unknown(Doubt::Ambiguous, format!("its PowerState is {state}, neither On nor Off")))
            }
        }
    }

    pub(super) fn restore_policy(&self) -> Option<&'static str> {
        match self.0["PowerRestorePolicy"].as_str()? {
            "AlwaysOn" => Some("always-on"),
            "AlwaysOff" => Some("always-off"),
            "LastState" => Some("last-state"),
            _ => None,
        }
    }

    pub(super) fn chassis(&self) -> Option<String> {
        link(&self.0["Links"]["Chassis"][0])
    }

    /// Returns the link to its BMC.
    pub(super) fn manager(&self) -> &Value {
        &self.0["Links"]["ManagedBy"][0]
    }

    /// Describes the machine and its BMC, as far as they say.
    pub(super) fn model(&self, manager: &Value) -> String {
        let mut parts = Vec::new();
        for (label, value) in [
            ("manufacturer", &self.0["Manufacturer"]),
            ("product", &self.0["Model"]),
            ("BMC", &manager["Model"]),
            ("firmware", &manager["FirmwareVersion"]),
        ] {
            if let Some(text) = value.as_str() {
                parts.push(format!("{label} {}", quoted(text, [])));
            }
        }
        parts.join(", ")
    }

    pub(super) fn reset_target(&self) -> Result<String, DeviceError> {
        path(&self.reset()["target"])
            .ok_or_else(|| DeviceError::refused(Refusal::Unsupported, "the System has no action ComputerSystem.Reset"))
    }

    pub(super) fn inline_reset_types(&self) -> Option<Vec<String>> {
        strings(&self.reset()["ResetType@Redfish.AllowableValues"])
    }

    /// Returns the path of the resource that lists the reset types instead.
    pub(super) fn action_info(&self) -> Option<String> {
        path(&self.reset()["@Redfish.ActionInfo"])
    }

    fn reset(&self) -> &Value {
        &self.0["Actions"]["#ComputerSystem.Reset"]
    }
}

/// Returns the reset type that switches on a System with these.
pub(super) fn reset_type_for_on(offered: &[String]) -> &'static str {
    let offers = |kind: &str| offered.iter().any(|offered| offered == kind);
    if !offers("On") && offers("ForceOn") { "ForceOn" } else { "On" }
}

/// Returns the reset types in an ActionInfo resource.
pub(super) fn listed_reset_types(info: &Value) -> Option<Vec<String>> {
    let parameter = info["Parameters"].as_array()?.iter().find(|parameter| parameter["Name"] == "ResetType")?;
    strings(&parameter["AllowableValues"])
}

fn strings(list: &Value) -> Option<Vec<String>> {
    Some(list.as_array()?.iter().filter_map(|item| item.as_str().map(Into::into)).collect())
}
