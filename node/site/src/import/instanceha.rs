//! Importer for the `fencing.yaml` of Red Hat's instanceha.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::bmc::{Fields, flag};
use super::{Found, FoundDevice, Remarks};
use crate::file::{Driver, Name};
use crate::yaml;

const EXPECTED: &str = "'FencingConfig', with a mapping of plain values for each host";

#[derive(Deserialize)]
struct Document {
    #[serde(rename = "FencingConfig")]
    hosts: Option<BTreeMap<String, BTreeMap<String, Option<String>>>>,
    /// Of the Kubernetes Secret that carries the file.
    #[serde(rename = "stringData", default)]
    files: BTreeMap<String, String>,
}

pub(super) fn read(text: &str, remarks: &mut Remarks) -> Result<Vec<Found>, String> {
    let mut document: Document = yaml::parse_secret(text, EXPECTED)?;
    if let Some(inner) = document.files.get("fencing.yaml") {
        document = yaml::parse_secret(inner, EXPECTED).map_err(|why| format!("in its fencing.yaml, {why}"))?;
    }
    let hosts = document.hosts.ok_or("it has no key FencingConfig; a Secret's 'data' must be decoded first")?;
    let mut found = Vec::new();
    for (key, fields) in hosts {
        let name: Name = key.parse().map_err(|error| format!("host {key:?}: {error}"))?;
        let mut fields = Fields::of(fields.into_iter().map(|(name, value)| (name, value.unwrap_or_default())));
        let device = device(&mut fields, &name, remarks);
        let device = device.inspect_err(|why| remarks.add(&name, format!("its device is not imported: {why}"))).ok();
        fields.list_rest(&name, remarks);
        found.push(Found::new(format!("entry {key}"), name, device));
    }
    Ok(found)
}

fn device(fields: &mut Fields, name: &Name, remarks: &mut Remarks) -> Result<FoundDevice, String> {
    let driver = match fields.take(&["agent"]).unwrap_or_default().to_ascii_lowercase() {
        agent if agent.contains("ipmi") => Driver::Ipmi,
        agent if agent.contains("redfish") => Driver::Redfish,
        agent => return Err(format!("agent {agent:?} names no BMC")),
    };
    let address = fields.take(&["ipaddr"]).ok_or("it has no ipaddr")?;
    let device = FoundDevice::new(driver, Some(address), fields.take(&["ipport"]))
        .account(fields.take(&["login"]), fields.take(&["passwd"]));
    if driver == Driver::Ipmi {
        return device.ipmi(None, None, None);
    }
    let is_http = fields.take(&["tls"]).and_then(|tls| flag(&tls)) != Some(true);
    // Despite its name, this is the last part of the System's path.
    let system = fields.take(&["uuid"]).unwrap_or_else(|| "System.Embedded.1".into());
    Ok(device.option("system", Some(system)).without_http(is_http, name, remarks))
}
