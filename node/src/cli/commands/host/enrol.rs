//! `quorumfence host enrol`

use std::path::{Path, PathBuf};

use quorumfence_drivers::input;
use quorumfence_machine::HostId;
use quorumfence_machine::address::{split, with_brackets};
use quorumfence_node_client::operation::canonical_text;
use quorumfence_node_client::operation::enrolment::Enrol;
use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config::check_address;
use quorumfence_proto::pb;

use super::device::options::CommonArgs;
use super::edit::EditArgs;
use super::wait_until;
use crate::cli::{ChangeArgs, Globals};

/// The port of IPMI over LAN.
const BMC_PORT: u16 = 623;

/// Far above the 20 bytes of an IPMI password, to leave room for a byte order mark and empty lines.
const PASSWORD_FILE_BYTES_MAX: u64 = 1024;

/// Arguments of `host enrol`.
#[derive(Debug, clap::Args, serde::Serialize)]
#[command(after_help = "A controller logs in to each BMC and tries each new probe before anything is stored.\n\n\
                        A host that is enrolled again keeps what you leave out. If you give --ping, --health or --bmc at least as often as \
                        the host has them, they replace the host's; if less often, they are added or updated. \
                        Redfish and fence agents are added with 'quorumfence host device add', and stay as they are here.\n\n\
                        Example:\n  quorumfence host enrol host1 --segment rack1 --ping 192.0.2.11 \
                        --bmc 192.0.2.111 --user fence --password-file host1.password")]
pub struct Args {
    /// The host; its agent must have joined under this name.
    host: HostId,
    #[command(flatten)]
    #[serde(flatten)]
    edit: EditArgs,
    /// The host's BMC, over IPMI. Repeat it to add a fencing level, which is tried when the one before fails.
    #[arg(long, value_name = "ADDRESS[:623]", requires_all = ["user", "password_file"])]
    bmc: Vec<String>,
    /// The BMC's user name; one for all, or one for each --bmc.
    #[arg(long, value_name = "USER", requires = "bmc")]
    user: Vec<String>,
    /// A file with the account's password, or - for standard input; one for all, or one for each --bmc.
    #[arg(long, value_name = "FILE", requires = "bmc")]
    #[serde(skip)]
    password_file: Vec<PathBuf>,
    #[command(flatten)]
    #[serde(flatten)]
    device: CommonArgs,
    /// Nova: the name of the host's compute service. Needed only if it is neither the host's name nor that with a domain.
    #[arg(long, value_name = "NAME")]
    compute_name: Option<String>,
    /// Wait until the host is admitted, at most for --timeout.
    #[arg(long)]
    #[serde(skip)]
    wait: bool,
    /// Do not wait; this is the default.
    #[arg(long = "no-wait", overrides_with = "wait")]
    #[serde(skip)]
    _no_wait: bool,
    #[command(flatten)]
    #[serde(skip)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let request =
        pb::HostEnrolRequest { levels: levels(&args)?, compute_name: args.compute_name.clone(), ..args.edit.request() };
    let mut context = args.change.context(globals, "")?.patient().identified_by(canonical_text("host enrol", &args));
    let outcome = Enrol(request).run(&mut context, &args.host).await?;
    if args.wait && !context.is_dry_run() {
        wait_until(&mut context.client, &args.host, "up").await?;
    }
    outcome.print(globals.output)
}

fn levels(args: &Args) -> Result<Vec<pb::ClearLevel>, Failure> {
    let users = one_each("--user", &args.user, args.bmc.len())?;
    let files = one_each("--password-file", &args.password_file, args.bmc.len())?;
    // Standard input can be read only once.
    let shared = if let [file] = args.password_file.as_slice() { Some(password(file)?) } else { None };
    let common = args.device.device()?;
    if args.bmc.is_empty() && common != pb::ClearDevice::default() {
        return Err(Failure::new(
            Exit::Usage,
            "options of a BMC need --bmc; to change a device, use 'quorumfence host device set HOST DEVICE'",
        ));
    }
    let mut levels = Vec::with_capacity(args.bmc.len());
    for (bmc, (user, file)) in args.bmc.iter().zip(users.into_iter().zip(files)) {
        let device = pb::ClearDevice {
            driver: pb::Driver::Ipmi.into(),
            address: address(bmc)?,
            user: user.clone(),
            password: shared.clone().map_or_else(|| password(file), Ok)?,
            ..common.clone()
        };
        levels.push(pb::ClearLevel { devices: vec![device] });
    }
    Ok(levels)
}

fn one_each<'a, T>(name: &str, values: &'a [T], count: usize) -> Result<Vec<&'a T>, Failure> {
    match values {
        [one] => Ok(vec![one; count]),
        values if values.len() == count => Ok(values.iter().collect()),
        values => {
            let message =
                format!("{} times {name} for {count} times --bmc; give one for all or one for each", values.len());
            Err(Failure::new(Exit::Usage, message))
        }
    }
}

pub(super) fn address(bmc: &str) -> Result<String, Failure> {
    let address = match split(bmc) {
        (_, Some(_)) => bmc.to_string(),
        (host, None) => format!("{}:{BMC_PORT}", with_brackets(host)),
    };
    check_address("--bmc", &address).map_err(|message| Failure::new(Exit::Usage, message))?;
    Ok(address)
}

/// Reads a password from a file, never from the arguments, which every process on this machine can read.
pub(super) fn password(file: &Path) -> Result<String, Failure> {
    // Behind a pipe a password store may be asking at the terminal.
    let _pause = Pause::begin();
    let text = input::argument_text(file, PASSWORD_FILE_BYTES_MAX).map_err(|error| {
        Failure::new(Exit::Usage, format!("cannot read the password in {}", file.display())).because(Some(&error))
    })?;
    let password = text.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(Failure::new(Exit::Usage, format!("{} holds no password", file.display())));
    }
    // A blank is a valid character in a password, so it cannot be trimmed.
    if password.trim() != password || password.contains('\n') {
        tracing::warn!(
            file = %file.display(),
            "the password has leading or trailing blanks, or several lines; they count as part of it, so remove them \
             if the login fails"
        );
    }
    Ok(password.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bmc_has_the_ipmi_port_unless_it_names_another() {
        let check = |text: &str, expect: &str| assert_eq!(address(text).as_deref(), Ok(expect), "{text}");
        check("192.0.2.1", "192.0.2.1:623");
        check("192.0.2.1:6230", "192.0.2.1:6230");
        check("bmc.example", "bmc.example:623");
        check("2001:db8::1", "[2001:db8::1]:623");
        check("[2001:db8::1]", "[2001:db8::1]:623");
        check("[2001:db8::1]:6230", "[2001:db8::1]:6230");
        assert_eq!(address("bmc:port").expect_err("no port").exit, Exit::Usage);
    }
}
