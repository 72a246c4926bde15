//! `quorumfence agent release`

use std::path::PathBuf;
use std::time::Duration;

use quorumfence_drivers::hypervisor::guard::GuardFiles;
use quorumfence_drivers::hypervisor::libvirt::Libvirt;
use quorumfence_drivers::order::{GuestControl, Hypervisor, Operation};
use quorumfence_machine::{Location, Outcome};
use quorumfence_node_client::output::{self, Printed};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_pki::directory::AgentDirectory;
use quorumfence_node_server::{config, daemon};
use serde::Serialize;

use crate::cli::{Globals, paths};

/// Time for one call of libvirt.
const DEADLINE: Duration = Duration::from_secs(30);

/// Arguments of `agent release`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Disarm the cluster and stop the agent first. An old definition of a guest that belongs to another host \
                        gets no autostart, because it would start a second copy."
)]
pub struct Args {
    /// The agent's configuration.
    #[arg(long, value_name = "FILE", default_value = paths::AGENT_CONFIG)]
    config: PathBuf,
    /// Change nothing, and name the guests that libvirt does not start at boot. Removing the package runs this.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Guest {
    name: String,
    autostart_returned: bool,
    /// What is left to do about it.
    advice: Option<String>,
}

impl Printed for Guest {
    const KIND: &'static str = "ReleasedGuest";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    let config = config::Agent::load(&args.config).map_err(|error| Failure::of(Exit::Usage, &error))?;
    let directory = AgentDirectory::open(&config.data_dir).map_err(|error| failed(&error))?;
    let _lock = directory.lock().map_err(|error| {
        Failure::new(Exit::Conflict, "the agent runs, and would take the autostart again; stop it first")
            .because(Some(&error))
    })?;
    let boot = daemon::agent::boot(&config.boot_id_file).map_err(|error| failed(&error))?;
    let (table, libvirt) = (GuardFiles::new(&config.data_dir).table(), Libvirt::new(&config.hypervisor));
    let Outcome::Observed(domains) = libvirt.inventory(DEADLINE).await else {
        let message = format!(
            "{} does not list its guests, so nothing was changed; start libvirt, and run this as root",
            config.hypervisor
        );
        return Err(Failure::new(Exit::Failed, message));
    };
    let (mut guests, mut causes) = (Vec::new(), Vec::new());
    for domain in domains.into_iter().filter(|domain| !domain.details.transient) {
        let advice = match table.guests.get(&domain.instance).map(|known| &known.location) {
            Some(Location::Elsewhere(owner)) => {
                Some(format!("it belongs to {owner}; undefine it here, without its storage"))
            }
            _ if !domain.details.autostart => continue,
            // A table from an earlier boot misses the recoveries since.
            Some(Location::Here) if table.boot == Some(boot) => None,
            _ if domain.state.is_here() => None,
            _ => Some("its host is not known; if it runs nowhere else, use 'virsh autostart'".into()),
        };
        if args.dry_run {
            if !domain.autostart {
                let advice = advice.unwrap_or_else(|| {
                    "it does not start at boot; once no cluster may recover it on another host, use 'virsh autostart'".into()
                });
                guests.push(Guest { name: domain.name, autostart_returned: false, advice: Some(advice) });
            }
            continue;
        }
        if advice.is_none()
            && libvirt.operate(domain.instance, Operation::ReturnAutostart, DEADLINE).await != Outcome::Observed(())
        {
            causes.push(format!(
                "{}: {}",
                domain.name,
                libvirt.failure(domain.instance).unwrap_or_else(|| "no answer".into())
            ));
            continue;
        }
        guests.push(Guest { name: domain.name, autostart_returned: advice.is_none(), advice });
    }
    let line = |guest: &Guest| {
        format!("{}: {}\n", guest.name, guest.advice.as_deref().unwrap_or("libvirt starts it at boot again"))
    };
    output::print(globals.output, &guests, |guests| {
        if guests.is_empty() {
            "The cluster holds no guest's autostart here.\n".into()
        } else {
            guests.iter().map(line).collect()
        }
    })?;
    if causes.is_empty() {
        return Ok(());
    }
    Err(Failure {
        causes,
        ..Failure::new(Exit::Failed, "not every guest got its autostart back; it is safe to run this again")
    })
}
