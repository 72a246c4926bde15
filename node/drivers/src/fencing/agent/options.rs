//! A fence agent's options: which may be set, and how they are written to its standard input.

use std::collections::BTreeMap;
use std::time::Duration;

use zeroize::Zeroizing;

use super::AGENT_OPTION;
use super::metadata::{Metadata, Parameter};
use crate::fencing::config::{must_be_secret, split_address};
use crate::fencing::{ConfigError, DeviceConfig, quoted};
use crate::names::NAMES;
use crate::secret::Secret;

/// Options that cannot be set, with the reason.
const RESERVED: [(&[&str], &str); 8] = [
    (&["action", "option", "operation", "help", "version"], "the driver chooses the action"),
    (&["ip", "ipaddr", "ipport", "port_as_ip"], "use --address HOST[:PORT]"),
    (&["username", "login"], "use --user"),
    (&["password", "passwd"], "use --password-file"),
    (&["exec", "ssh_options", "runonfail", "runonwarn"], "it would run a program that is not on the allow-list"),
    (
        &["debug", "debug_file", "logfile", "cookie_file", "verbose", "verbose_level"],
        "it would write files or print secrets",
    ),
    (
        &["missing_as_off", "suppress_errors", "record_only", "earlyexit", "network_fencing"],
        "it would report Off for a machine that may run",
    ),
    (&["plug_separator", "delay"], "it changes what one call does"),
];

/// Parts of the names of options that hold a secret.
const SECRET: [&str; 8] = ["passw", "secret", "token", "community", "_kg", "apikey", "api_key", "key_value"];

/// Options that choose the machine behind an address.
const TARGET: [&str; 11] = [
    "switch",
    "plug",
    "uuid",
    "systems_uri",
    "target",
    "managed",
    "region",
    "zone",
    "project",
    "resourceGroup",
    "namespace",
];

/// The checked options of one device, under the agent's names.
#[derive(Debug, Clone)]
pub(super) struct Options {
    plain: BTreeMap<String, String>,
    secret: BTreeMap<String, Secret>,
}

impl Options {
    /// Makes the checks that need no metadata. They run at each use, so they hold for whatever is in the log.
    pub(super) fn of(config: &DeviceConfig) -> Result<Self, ConfigError> {
        let (mut plain, mut secret) = (config.options.clone(), config.secrets.clone());
        plain.remove(AGENT_OPTION);
        plain.keys().chain(secret.keys()).try_for_each(|name| check_option_name(name))?;
        if let Some(name) = plain.keys().find(|name| is_secret_option(name)) {
            return Err(must_be_secret(name));
        }
        if let Some(name) = secret.keys().find(|name| TARGET.contains(&name.as_str())) {
            return Err(ConfigError(format!("{name} names what is switched, so it cannot be a secret; use --option")));
        }
        if plain.get("plug").is_some_and(|plug| plug.contains(',')) {
            return Err(ConfigError(
                "option plug names several outlets; add one device for each to the same level".into(),
            ));
        }
        if !config.address.is_empty() {
            let (host, port) = split_address(&config.address)?;
            plain.insert("ip".into(), host.into());
            plain.extend(port.map(|port| ("ipport".into(), port.to_string())));
        }
        plain.extend((!config.user.is_empty()).then(|| ("username".into(), config.user.clone())));
        secret.extend((!config.password.expose().is_empty()).then(|| ("password".into(), config.password.clone())));
        let options = Self { plain, secret };
        // A line break would start another option, and the last `action` wins.
        let breaks = |value: &[u8]| String::from_utf8_lossy(value).contains(char::is_control);
        if let Some((name, _)) = options.all().find(|(_, value)| breaks(value)) {
            return Err(ConfigError(format!("the value of {name} has a line break or another control character")));
        }
        Ok(options)
    }

    /// Agents only warn about what they do not understand. The message continues a sentence about the agent.
    pub(super) fn check_against(&self, metadata: &Metadata, agent: &str) -> Result<(), String> {
        let list = format!("'{agent} -o metadata' lists its options");
        for (name, _) in self.all() {
            let Some(parameter) = metadata.parameters.get(name) else {
                return Err(format!("does not take {}; {list}", spelt(name)));
            };
            let replaces_it = |(_, other): &(&String, &Parameter)| other.obsoletes.as_deref() == Some(name);
            if let Some((successor, _)) =
                metadata.parameters.iter().find(replaces_it).filter(|_| parameter.is_deprecated)
            {
                return Err(format!("has renamed option {name}; use {successor}"));
            }
            if let Some(value) = self.plain.get(name) {
                check_value(parameter, value).map_err(|wanted| format!("does not take {name}={value}: {wanted}"))?;
            }
        }
        let needed =
            metadata.parameters.iter().filter(|(_, parameter)| parameter.is_needed && !parameter.is_deprecated);
        // Without it this agent switches the last System that the BMC lists.
        let system = (agent == "fence_redfish").then_some("systems_uri");
        let mut needed = needed.map(|(name, _)| name.as_str()).chain(system).filter(|name| *name != "action");
        match needed.find(|needed| self.all().all(|(name, _)| name != *needed)) {
            Some(name) => Err(format!("needs {}; {list}", spelt(name))),
            None => Ok(()),
        }
    }

    pub(super) fn target(&self) -> String {
        target(&self.plain, self.plain.contains_key("ip"))
    }

    /// Returns the options with the last known address in place of a name that does not resolve now. Otherwise the name
    /// stays, because certificates and SSH keys are known by it.
    pub(super) async fn resolved(&self, limit: Duration) -> Self {
        let mut options = self.clone();
        if let Some(host) = options.plain.get_mut("ip")
            && let Some(address) = NAMES.substitute(host, limit).await
        {
            *host = address.to_string();
        }
        options
    }

    /// Returns the agent's standard input.
    pub(super) fn input(&self, action: &str) -> Zeroizing<Vec<u8>> {
        let mut input = Zeroizing::new(Vec::new());
        for (name, value) in self.all().chain([("action", action.as_bytes())]) {
            [name.as_bytes(), b"=", value, b"\n"].into_iter().for_each(|part| input.extend_from_slice(part));
        }
        input
    }

    /// Returns an agent's output without the secrets.
    pub(super) fn quoted(&self, text: &str) -> String {
        quoted(text, self.secret.values().map(Secret::expose))
    }

    fn all(&self) -> impl Iterator<Item = (&str, &[u8])> {
        let plain = self.plain.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
        plain.chain(self.secret.iter().map(|(name, value)| (name.as_str(), value.expose())))
    }
}

/// Returns the options that choose the machine. A device without an address or any such option is named by all.
pub fn target(options: &BTreeMap<String, String>, has_address: bool) -> String {
    let names: Vec<&String> = options.keys().filter(|name| TARGET.contains(&name.as_str())).collect();
    let names = if names.is_empty() && !has_address { options.keys().collect() } else { names };
    // Outlet 03 is outlet 3.
    let plain = |value: &String| value.parse::<u64>().map_or_else(|_| value.clone(), |number| number.to_string());
    let pairs: Vec<String> = names.into_iter().map(|name| format!("{name}={}", plain(&options[name]))).collect();
    pairs.join(" ")
}

/// Returns whether an agent's option holds a secret.
pub fn is_secret_option(name: &str) -> bool {
    SECRET.iter().any(|part| name.contains(part)) && !name.ends_with("_file")
}

/// Refuses the options that no device may set.
pub fn check_option_name(given: &str) -> Result<(), ConfigError> {
    // Agents take a hyphen for an underscore.
    let name = given.to_ascii_lowercase().replace('-', "_");
    let names_a_program = (name.ends_with("_path") && name != "api_path") || name.ends_with("_script");
    let reserved = RESERVED.iter().find(|(names, _)| names.contains(&name.as_str())).map(|(_, why)| *why);
    match reserved.or(names_a_program.then_some("it would run a program that is not on the allow-list")) {
        Some(why) => Err(ConfigError(format!("option {given} cannot be set: {why}"))),
        None => Ok(()),
    }
}

fn check_value(parameter: &Parameter, value: &str) -> Result<(), String> {
    let is_one_of = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(value));
    let choices: Vec<&str> = parameter.choices.iter().map(String::as_str).collect();
    match parameter.kind.as_str() {
        // Several agents only look whether such an option is there, so that ssl_insecure=0 turns verification off.
        "boolean" if !is_one_of(&["1", "yes", "on", "true"]) => Err("write 1 to turn it on, or leave it out".into()),
        "integer" | "second" if value.parse::<f64>().is_err() => Err("it wants a number".into()),
        "select" if !choices.is_empty() && !is_one_of(&choices) => {
            Err(format!("it wants one of {}", choices.join(", ")))
        }
        _ => Ok(()),
    }
}

/// Returns how an operator gives one of the agent's parameters.
fn spelt(name: &str) -> String {
    match name {
        "ip" => "--address".into(),
        "ipport" => "a port in --address".into(),
        "username" => "--user".into(),
        "password" => "--password-file".into(),
        name => format!("option {name}"),
    }
}
