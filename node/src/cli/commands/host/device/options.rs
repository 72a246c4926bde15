//! The options that describe a fencing device, shared by `host device add`, `host device set` and `host enrol`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_drivers::fencing::agent::AGENT_OPTION;
use quorumfence_drivers::input;
use quorumfence_node_client::{Exit, Failure, duration};
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::enrol::password;

/// The most that a device's whole configuration may have.
const OPTION_FILE_BYTES_MAX: u64 = 16 * 1024;

/// A device's account and driver options. They are serialized for `--request-id`, without anything secret.
#[derive(Debug, clap::Args, Serialize)]
pub(super) struct DeviceArgs {
    /// The device's address.
    #[arg(long, value_name = "HOST[:PORT]")]
    address: Option<String>,
    /// The account's user name.
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// A file with the account's password, or - for standard input.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    password_file: Option<PathBuf>,
    /// For the agent driver: the fence agent, such as fence_apc_snmp. It must be in each controller's fence_agents.
    #[arg(long, value_name = "NAME")]
    agent: Option<String>,
    /// An option whose value is a file's content, such as ca=bmc-ca.pem.
    #[arg(long, value_name = "NAME=FILE", value_parser = pair)]
    option_file: Vec<(String, String)>,
    /// A secret option, such as community=FILE. It is sealed like the password.
    #[arg(long, value_name = "NAME=FILE", value_parser = pair)]
    #[serde(skip)]
    secret_file: Vec<(String, String)>,
    #[command(flatten)]
    common: CommonArgs,
}

/// The device options that `host enrol` has too. Those that were not given must leave no trace in a request id.
#[derive(Debug, clap::Args, Serialize)]
pub(in super::super) struct CommonArgs {
    /// An option of the driver, such as privilege=administrator or plug=3. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    option: Vec<(String, String)>,
    /// For IPMI: a file with the BMC key (Kg), as text or as 0x and hexadecimal digits.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    kg_file: Option<PathBuf>,
    /// Accept the device as this host's although its UUID differs from the host's, or is a placeholder.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    bind_identity: bool,
    /// How long the device may take for a login [default: 10s].
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    login_timeout: Option<Duration>,
    /// How long it may take for one answer [default: 3s, or the setting device_deadline if that is longer, and more for
    /// a slow BMC or a retry; 8s for a fence agent].
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    answer_timeout: Option<Duration>,
    /// How long after the order it may take to read Off [default: 60s].
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    off_timeout: Option<Duration>,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let (name, value) =
        text.split_once('=').filter(|(_, value)| !value.is_empty()).ok_or("write a name, '=' and a value")?;
    Ok((name.into(), value.into()))
}

fn option(name: &str, value: String) -> pb::DeviceOption {
    pb::DeviceOption { name: name.into(), value }
}

impl CommonArgs {
    /// Returns a device with these options alone.
    pub(in super::super) fn device(&self) -> Result<pb::ClearDevice, Failure> {
        let millis = |time: Option<Duration>| time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        let budget = pb::Budget {
            login_ms: millis(self.login_timeout),
            answer_ms: millis(self.answer_timeout),
            off_ms: millis(self.off_timeout),
        };
        Ok(pb::ClearDevice {
            options: self.option.iter().map(|(name, value)| option(name, value.clone())).collect(),
            secrets: Vec::from_iter(self.kg_file.as_deref().map(password).transpose()?.map(|kg| option("kg", kg))),
            budget: (budget != pb::Budget::default()).then_some(budget),
            bind_identity: self.bind_identity,
            ..Default::default()
        })
    }
}

impl DeviceArgs {
    /// Reads the files, and returns the device without its driver.
    pub(super) fn device(&self) -> Result<pb::ClearDevice, Failure> {
        let mut device = pb::ClearDevice {
            address: self.address.clone().unwrap_or_default(),
            user: self.user.clone().unwrap_or_default(),
            password: self.password_file.as_deref().map(password).transpose()?.unwrap_or_default(),
            ..self.common.device()?
        };
        device.options.extend(self.agent.clone().map(|agent| option(AGENT_OPTION, agent)));
        for (name, file) in &self.option_file {
            let text = input::argument_text(Path::new(file), OPTION_FILE_BYTES_MAX)
                .map_err(|error| Failure::new(Exit::Usage, format!("cannot read {file}")).because(Some(&error)))?;
            device.options.push(option(name, text.trim().into()));
        }
        for (name, file) in &self.secret_file {
            // What stands in place of a file that does not exist may be the secret itself.
            if file != "-" && !Path::new(file).exists() {
                return Err(Failure::new(
                    Exit::Usage,
                    format!("--secret-file {name} names no file; write the secret into one"),
                ));
            }
            device.secrets.push(option(name, password(Path::new(file))?));
        }
        let names: Vec<&String> = device.options.iter().chain(&device.secrets).map(|option| &option.name).collect();
        match names.iter().enumerate().find(|(at, name)| names[..*at].contains(name)) {
            Some((_, name)) => Err(Failure::new(Exit::Usage, format!("option {name} is given twice"))),
            None => Ok(device),
        }
    }

    pub(super) fn names_an_agent(&self) -> bool {
        self.agent.is_some()
    }

    pub(super) fn has_address(&self) -> bool {
        self.address.is_some()
    }
}
