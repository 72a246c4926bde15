//! `quorumfence agent guard`: installs and overrides the start guard, and is what its hook script calls.

mod bundle;
mod install;

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use quorumfence_drivers::hypervisor::guard::{GuardFiles, Hook, OVERRIDE_LIFE};
use quorumfence_drivers::hypervisor::libvirt::put_definition_back;
use quorumfence_drivers::input;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::directory::AgentDirectory;
use quorumfence_node_server::config;
use serde::Serialize;

use crate::cli::{Globals, paths};

const INSTALLED_HOOK: &str = "/etc/libvirt/hooks/qemu.d/quorumfence";

/// The libvirt that runs that hook.
const LIBVIRT: &str = "qemu:///system";

/// Set by a script that hands this command's output to libvirt. That of release 0.2.0 does not.
const FILTERS: &str = "QUORUMFENCE_HOOK_FILTERS";

/// libvirt's largest message.
const INPUT_BYTES_MAX: u64 = 32 << 20;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Write the hook scripts. The package has them for an agent in the default directory.
    Install(install::Args),
    /// Allow one start of a guest on this host, overriding the guard. Needs neither the agent nor a quorum.
    ///
    /// If the agent has set the guest's definition aside, this puts it back.
    Allow {
        /// The guest's name or UUID. Before a start, make sure that it runs nowhere else: a second copy corrupts its disks.
        guest: String,
    },
    /// Handle one call of libvirt's QEMU hook, with the definition on standard input.
    #[command(hide = true)]
    Hook {
        /// The agent's directory.
        data_dir: PathBuf,
        /// libvirt's name of the phase.
        phase: String,
    },
}

#[derive(Debug, Serialize)]
struct Done {
    message: String,
}

impl Printed for Done {
    const KIND: &'static str = "GuardChange";
}

impl Verb {
    pub(super) fn run(self, globals: &Globals) -> Result<(), Failure> {
        let message = match self {
            Self::Hook { data_dir, phase } => return hook(&data_dir, &phase),
            Self::Install(args) => return install::run(&args, globals),
            Self::Allow { guest } => allow(&guest)?,
        };
        let text = format!("{message}\n");
        output::print(globals.output, &[Done { message }], |_| text)
    }
}

fn allow(guest: &str) -> Result<String, Failure> {
    let files = GuardFiles::new(&guarded_directory());
    files.allow_once(guest).map_err(|error| unwritten("the override", &error))?;
    let is_back = put_definition_back(LIBVIRT, &files, guest)
        .map_err(|why| Failure::new(Exit::Failed, format!("cannot put the definition of {guest} back: {why}")))?;
    let minutes = OVERRIDE_LIFE.as_secs() / 60;
    let allowed = format!("the start guard lets {guest} start once on this host, within {minutes} minutes");
    Ok(if is_back { format!("{guest} is defined here again, and {allowed}") } else { allowed })
}

/// Returns the agent's directory that the installed hook names.
fn guarded_directory() -> PathBuf {
    let script = fs::read_to_string(INSTALLED_HOOK).unwrap_or_default();
    let named = script.lines().find_map(|line| shlex::split(line.strip_prefix("data_dir=")?)?.pop());
    named.unwrap_or_else(|| paths::AGENT_DIRECTORY.into()).into()
}

fn unwritten(what: &str, error: &io::Error) -> Failure {
    let advice = if error.kind() == io::ErrorKind::PermissionDenied { "; run this as root" } else { "" };
    Failure::new(Exit::Failed, format!("cannot write {what}{advice}")).because(Some(error))
}

/// The script tells a refusal from a failure by its exit code.
fn hook(data_dir: &Path, phase: &str) -> Result<(), Failure> {
    let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    let xml = input::text(io::stdin().lock(), INPUT_BYTES_MAX).map_err(|error| {
        Failure::new(Exit::Failed, "cannot read the guest's definition from standard input").because(Some(&error))
    })?;
    let files = GuardFiles::new(data_dir);
    if phase == "greet" {
        let daemon = xml.trim().parse::<u32>().map_err(|error| failed(&error))?;
        let copy = std::env::var_os(bundle::SCRIPT_VARIABLE).map(PathBuf::from);
        return files.greet(daemon, copy.as_deref()).map_err(|error| failed(&error));
    }
    let boot = quorumfence_node_server::daemon::agent::boot(Path::new(config::BOOT_ID_FILE))
        .map_err(|error| failed(&error))?;
    let host =
        AgentDirectory::open(data_dir).and_then(|directory| directory.description()).ok().map(|agent| agent.host);
    let hook = Hook::new(&files, boot, &xml).map_err(|error| failed(&error))?.on_host(host);
    if phase == "migrate" && std::env::var_os(FILTERS).is_some() {
        let stamped = hook.stamp_migration(&xml).map_err(|error| failed(&error))?;
        return io::stdout().write_all(stamped.unwrap_or_default().as_bytes()).map_err(|error| failed(&error));
    }
    hook.run(phase).map_err(|error| failed(&error))?.map_or(Ok(()), |refusal| Err(Failure::new(Exit::Held, refusal)))
}
