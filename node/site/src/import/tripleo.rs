//! Importer for TripleO's `instackenv.json`, which may also be YAML.

use super::bmc::Fields;
use super::{Found, FoundDevice, Remarks, nodes};
use crate::file::{Driver, Name};

pub(super) fn read(text: &str, remarks: &mut Remarks) -> Result<Vec<Found>, String> {
    let mut found = Vec::new();
    for (number, node) in (1..).zip(nodes::records(nodes::document(text)?)) {
        let place = format!("node {number}");
        let mut fields = Fields::of_json(&node).map_err(|why| format!("{place}: {why}"))?;
        let name = fields.take(&["name"]).and_then(|name| name.parse::<Name>().ok());
        let unnamed = name.is_none().then(|| format!("{place} ({})", node["pm_addr"].as_str().unwrap_or("no pm_addr")));
        let name = name.unwrap_or_else(|| Found::provisional_name(number));
        let device = device(&mut fields, &name, remarks);
        let device = device.inspect_err(|why| remarks.add(&name, format!("its BMC is not imported: {why}"))).ok();
        fields.list_rest(&name, remarks);
        found.push(Found { unnamed, ..Found::new(place, name, device) });
    }
    Ok(found)
}

/// TripleO fences iDRAC and iLO over IPMI.
fn device(fields: &mut Fields, name: &Name, remarks: &mut Remarks) -> Result<FoundDevice, String> {
    let kind = fields.take(&["pm_type"]).unwrap_or_else(|| "ipmi".into()).to_ascii_lowercase();
    let driver = match &kind {
        kind if kind.contains("redfish") => Driver::Redfish,
        kind if ["ipmi", "drac", "ilo"].iter().any(|part| kind.contains(part)) => Driver::Ipmi,
        kind => return Err(format!("pm_type {kind} has no driver")),
    };
    let address = fields.take(&["pm_addr"]).ok_or("it has no pm_addr")?;
    // The port of an iDRAC or an iLO is that of its web service.
    let port = (driver == Driver::Redfish || kind.contains("ipmi")).then(|| fields.take(&["pm_port"])).flatten();
    let device = FoundDevice::new(driver, Some(address.clone()), port)
        .account(fields.take(&["pm_user"]), fields.take(&["pm_password"]));
    if driver == Driver::Ipmi {
        return device.ipmi(fields.take(&["pm_priv_level"]), None, None);
    }
    let verify = fields.take(&["redfish_verify_ca"]).unwrap_or_else(|| "true".into());
    let device = device.option("system", fields.take(&["pm_system_id"])).verify(&verify, name, remarks);
    Ok(device.without_http(address.starts_with("http://"), name, remarks))
}
