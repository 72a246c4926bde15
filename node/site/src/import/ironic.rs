//! Importer for Ironic's nodes, as its API or its command line prints them, or as Bifrost's inventory has them.

use serde_json::Value;

use super::bmc::Fields;
use super::{Found, FoundDevice, Remarks, nodes};
use crate::file::{Driver, Name};

/// Returns the nodes of Bifrost's inventory in the form of Ironic's API; `None` if it is no such inventory.
fn of_bifrost(document: &Value, remarks: &mut Remarks) -> Option<Vec<Value>> {
    let entries = document.as_object()?;
    if !entries.values().any(|entry| entry["driver_info"].is_object()) {
        return None;
    }
    let mut nodes = Vec::new();
    for (key, entry) in entries {
        let Some(mut info) = entry["driver_info"].as_object().cloned() else {
            remarks.add(&format_args!("entry {key}"), "not imported, because it has no driver_info");
            continue;
        };
        // Older inventories have the BMC one level down.
        if let Some(Value::Object(power)) = info.remove("power") {
            info.extend(power);
        }
        let mut node = entry.clone();
        node["driver_info"] = info.into();
        if node["name"].is_null() {
            node["name"] = key.as_str().into();
        }
        nodes.push(node);
    }
    Some(nodes)
}

pub(super) fn read(text: &str, remarks: &mut Remarks) -> Result<Vec<Found>, String> {
    let document = nodes::document(text)?;
    if document["next"].is_string() {
        return Err("it is one page of a longer listing; use 'openstack baremetal node list --long -f json'".into());
    }
    let nodes = of_bifrost(&document, remarks).unwrap_or_else(|| nodes::records(document));
    let mut found = Vec::new();
    for (number, node) in (1..).zip(nodes) {
        let place = format!("node {number}");
        // The command line writes "Driver Info" for driver_info.
        let get = |key: &str| {
            let mut entries = node.as_object().into_iter().flatten();
            entries.find(|(name, _)| name.to_ascii_lowercase().replace(' ', "_") == key).map(|(_, value)| value)
        };
        let word = |key: &str| get(key).and_then(Value::as_str).unwrap_or_default();
        let info =
            get("driver_info").ok_or_else(|| format!("{place} has no driver_info; list the nodes with --long"))?;
        let mut fields = Fields::of_json(info).map_err(|why| format!("{place}: driver_info: {why}"))?;
        if fields.0.contains_key("content") {
            return Err(format!(
                "{place}: Ironic hides driver_info from this user; list the nodes as an administrator"
            ));
        }
        let name = word("name").parse::<Name>().ok();
        let known_as = [word("name"), word("uuid")].into_iter().find(|word| !word.is_empty());
        let unnamed = name.is_none().then(|| format!("{place} ({})", known_as.unwrap_or("no UUID")));
        let name = name.unwrap_or_else(|| Found::provisional_name(number));
        let interface = [word("power_interface"), word("driver")].into_iter().find(|word| !word.is_empty());
        let device = device(&mut fields, interface.unwrap_or_default(), &name, remarks);
        let device = device.inspect_err(|why| remarks.add(&name, format!("its BMC is not imported: {why}"))).ok();
        fields.list_rest(&name, remarks);
        found.push(Found { unnamed, ..Found::new(place, name, device) });
    }
    Ok(found)
}

fn device(fields: &mut Fields, interface: &str, name: &Name, remarks: &mut Remarks) -> Result<FoundDevice, String> {
    let has_ipmi = fields.0.contains_key("ipmi_address");
    if (!has_ipmi || !interface.contains("ipmi"))
        && let Some(url) = fields.take(&["redfish_address"])
    {
        let verify = fields.take(&["redfish_verify_ca"]).unwrap_or_else(|| "true".into());
        return Ok(FoundDevice::new(Driver::Redfish, Some(url.clone()), None)
            .account(fields.take(&["redfish_username"]), fields.take(&["redfish_password"]))
            .option("system", fields.take(&["redfish_system_id"]))
            .option("auth", fields.take(&["redfish_auth_type"]).filter(|auth| auth != "auto"))
            .verify(&verify, name, remarks)
            .without_http(url.starts_with("http://"), name, remarks));
    }
    if !has_ipmi {
        return Err("it has neither ipmi_address nor redfish_address".into());
    }
    if fields.take(&["ipmi_bridging"]).is_some_and(|bridging| bridging != "no") {
        return Err("it is behind an IPMI bridge, and without that another controller would be addressed".into());
    }
    if fields.take(&["ipmi_protocol_version"]).is_some_and(|version| version == "1.5") {
        return Err("IPMI 1.5 is not supported".into());
    }
    FoundDevice::new(Driver::Ipmi, fields.take(&["ipmi_address"]), fields.take(&["ipmi_port"]))
        .account(fields.take(&["ipmi_username"]), fields.take(&["ipmi_password"]))
        .ipmi(fields.take(&["ipmi_priv_level"]), fields.take(&["ipmi_cipher_suite"]), fields.take(&["ipmi_hex_kg_key"]))
}
