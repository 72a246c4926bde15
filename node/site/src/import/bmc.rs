//! Builds a device from an inventory's fields. Each field is taken once, and the rest is listed.

use std::collections::BTreeMap;
use std::fmt::Display;

use quorumfence_machine::Millis;
use quorumfence_machine::address::{split, with_brackets};
use serde_json::Value;

use super::{FoundDevice, PASSWORD, Remarks};
use crate::file::{Device, Driver, Scalar, Time};

/// The fields of one record that have a value.
#[derive(Clone, Default)]
pub(super) struct Fields(pub(super) BTreeMap<String, String>);

impl Fields {
    pub(super) fn of(fields: impl IntoIterator<Item = (String, String)>) -> Self {
        Self(fields.into_iter().filter(|(_, value)| !value.is_empty()).collect())
    }

    /// A JSON number with a fraction or an exponent has lost its spelling, which matters for a password.
    pub(super) fn of_json(object: &Value) -> Result<Self, String> {
        let fields =
            object.as_object().ok_or("it is not a mapping of keys to values")?.iter().map(
                |(name, value)| match value {
                    Value::Null => Ok((name.clone(), String::new())),
                    Value::String(text) => Ok((name.clone(), text.clone())),
                    Value::Number(number) if number.is_f64() && name.contains("passw") => {
                        Err(format!("{name} needs quotes"))
                    }
                    Value::Number(_) | Value::Bool(_) | Value::Array(_) | Value::Object(_) => {
                        Ok((name.clone(), value.to_string()))
                    }
                },
            );
        Ok(Self::of(fields.collect::<Result<Vec<_>, _>>()?))
    }

    /// Takes the first of these spellings that is there.
    pub(super) fn take(&mut self, names: &[&str]) -> Option<String> {
        names.iter().find_map(|name| self.0.remove(*name))
    }

    /// Lists the names that were not taken. Their values may be secret.
    pub(super) fn list_rest(self, about: &impl Display, remarks: &mut Remarks) {
        if !self.0.is_empty() {
            remarks.add(about, format!("not carried over: {}", Vec::from_iter(self.0.into_keys()).join(", ")));
        }
    }
}

/// Returns a flag's value, in the spellings of these tools.
pub(super) fn flag(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Some(true),
        "0" | "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// Returns the Redfish System that a URL names.
pub(super) fn system_in(url: &str) -> Option<&str> {
    let mut parts = url.trim().split(['/', '?', '#']).skip_while(|part| !part.eq_ignore_ascii_case("systems"));
    parts.nth(1).filter(|id| !id.is_empty())
}

impl FoundDevice {
    /// `address` may be a URL. Of its path, only a Redfish System counts.
    pub(super) fn new(driver: Driver, address: Option<String>, port: Option<String>) -> Self {
        let system = address.as_deref().and_then(system_in).filter(|_| driver == Driver::Redfish).map(String::from);
        let address = address.map(|address| {
            let host = address.trim().split_once("://").map_or(address.trim(), |(_, rest)| rest);
            let host = host.split('/').next().unwrap_or(host);
            // An account in the URL must not reach the site file.
            let host = host.rsplit('@').next().unwrap_or(host);
            let has_port = split(host).1.is_some();
            let host = with_brackets(host);
            port.filter(|_| !has_port).map_or_else(|| host.clone(), |port| format!("{host}:{}", port.trim()))
        });
        let device = Device { driver: Some(driver), address, ..Device::default() };
        Self { device, secrets: BTreeMap::new() }.option("system", system)
    }

    pub(super) fn account(mut self, user: Option<String>, password: Option<String>) -> Self {
        self.device.user = user.map(Scalar);
        self.secret(PASSWORD, password)
    }

    /// Ironic hides secrets behind asterisks, and Pacemaker keeps some in files.
    pub(super) fn secret(mut self, name: &str, value: Option<String>) -> Self {
        self.secrets.extend(
            value.map(|value| (name.into(), Some(value).filter(|value| value != "******" && value != "lrm://"))),
        );
        self
    }

    pub(super) fn option(mut self, name: &str, value: Option<String>) -> Self {
        if let Some(value) = value {
            self.device.options.get_or_insert_default().insert(name.into(), Scalar(value));
        }
        self
    }

    /// Takes IPMI's options. These tools log in as administrator unless told otherwise, and so does the device then.
    pub(super) fn ipmi(
        self,
        privilege: Option<String>,
        suite: Option<String>,
        hex_kg: Option<String>,
    ) -> Result<Self, String> {
        let privilege = privilege.map_or_else(|| "administrator".into(), |privilege| privilege.to_ascii_lowercase());
        if !["administrator", "operator"].contains(&privilege.as_str()) {
            return Err(format!("the privilege {privilege} cannot switch the power"));
        }
        if let Some(suite) = suite.as_ref().filter(|suite| !["3", "17"].contains(&suite.as_str())) {
            return Err(format!("cipher suite {suite} is not supported; 3 and 17 are"));
        }
        let is_hex = |kg: &str| kg.chars().all(|digit| digit.is_ascii_hexdigit());
        let kg = hex_kg.map(|kg| if is_hex(&kg) { format!("0x{kg}") } else { kg });
        Ok(self.option("privilege", Some(privilege)).option("cipher_suite", suite).secret("kg", kg))
    }

    /// Takes Redfish's certificate check: a flag, or the path of a CA file on another machine.
    pub(super) fn verify(self, verify: &str, about: &impl Display, remarks: &mut Remarks) -> Self {
        if flag(verify).is_none() {
            remarks.add(about, format!("the CA file {verify} is not carried over, so the first certificate is pinned; or add option_files: {{ca: FILE}}"));
        }
        self.option("ca", (flag(verify) == Some(true)).then(|| "system".into()))
    }

    /// The Redfish driver refuses plain HTTP.
    pub(super) fn without_http(mut self, is_http: bool, about: &impl Display, remarks: &mut Remarks) -> Self {
        if is_http {
            remarks.add(about, "Redfish was reached over plain HTTP and now is over HTTPS; check the port");
            self.device.address =
                self.device.address.map(|address| address.strip_suffix(":80").unwrap_or(&address).into());
        }
        self
    }

    /// Takes a number of seconds such as `60` or `60s` from a field, and leaves any other value to be listed.
    pub(super) fn off_timeout(mut self, fields: &mut Fields, name: &str) -> Self {
        if let Some(seconds) = fields.0.get(name).and_then(|text| text.trim_end_matches('s').parse::<u32>().ok()) {
            self.device.off_timeout = Some(Time(Millis(u64::from(seconds) * 1000)));
            fields.take(&[name]);
        }
        self
    }
}
