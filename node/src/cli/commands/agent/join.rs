//! `quorumfence agent join`

use std::path::{Path, PathBuf};

use quorumfence_machine::{ClusterId, HostId, LogIndex};
use quorumfence_node_client::join::{Target, cluster_of, controllers, join, join_repeatably};
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::directory::{AgentDescription, AgentDirectory, unfinished};
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_server::config;
use quorumfence_proto::{convert, pb};
use serde::Serialize;

use super::super::controller::{check_config_place, write_config};
use crate::cli::service::{self, EnableArgs};
use crate::cli::{Globals, paths};

/// libvirt's system instance of QEMU.
pub(in crate::cli::commands) const HYPERVISOR: &str = "qemu:///system";

/// Arguments of `agent join`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// This host's name in the cluster. It is fixed in the agent's certificate [default: the machine's name].
    #[arg(long, value_name = "NAME", required_if_eq("again", "true"))]
    host: Option<HostId>,
    /// The directory for this agent's certificate, key and state.
    #[arg(long, value_name = "DIR", default_value = paths::AGENT_DIRECTORY)]
    data_dir: PathBuf,
    /// The hypervisor's connection URI.
    #[arg(long, value_name = "URI", default_value = HYPERVISOR)]
    hypervisor: String,
    /// Where to write the configuration [default: DIR/agent.toml].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Get a new certificate for the agent in DIR, after its old one expired or was revoked. Keeps its state.
    #[arg(long, conflicts_with_all = ["config", "hypervisor"])]
    again: bool,
    /// With --again: accept a different cluster id, after a restore with --new-cluster.
    #[arg(long, requires = "again")]
    new_cluster: bool,
    #[command(flatten)]
    enable: EnableArgs,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::cli::commands) struct Joined {
    cluster: ClusterId,
    name: String,
    host: HostId,
    config: PathBuf,
}

impl Printed for Joined {
    const KIND: &'static str = "Joined";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let host = args.host.clone().map_or_else(machine_name, Ok)?;
    args.enable.check(service::AGENT)?;
    if args.again {
        return again(args, host, globals).await;
    }
    let config_path = args.config.clone().unwrap_or_else(|| args.data_dir.join("agent.toml"));
    let joined = join_into(&args.data_dir, &config_path, &args.target, host, args.hypervisor, globals).await?;
    args.enable.start(service::AGENT)?;
    output::print(globals.output, &[joined], |joined| joined.iter().map(|one| next_steps(one, args.enable)).collect())
}

/// Returns whether a join into this directory has ended.
pub(in crate::cli::commands) fn has_joined(data_dir: &Path, config_path: &Path) -> bool {
    AgentDirectory::open(data_dir).is_ok() && (config_path.exists() || !unfinished::is_interrupted(data_dir))
}

/// Joins, and writes the agent's directory and its configuration.
pub(in crate::cli::commands) async fn join_into(
    data_dir: &Path,
    config_path: &Path,
    target: &Target,
    host: HostId,
    hypervisor: String,
    globals: &Globals,
) -> Result<Joined, Failure> {
    let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    if has_joined(data_dir, config_path) {
        let message = format!(
            "{} holds an agent already, so no token was used; start it with 'quorumfence agent run'",
            data_dir.display()
        );
        return Err(Failure::new(Exit::Conflict, message));
    }
    check_config_place(config_path, data_dir)?;
    unfinished::discard_files(data_dir).map_err(|error| failed(&error))?;
    let joiner = pb::Joiner { kind: Some(pb::joiner::Kind::Agent(host.to_string())) };
    let admitted =
        join_repeatably(target, joiner, |_| Ok(Peer::Agent(host.clone())), globals.timeout, data_dir).await?;
    let cluster = ClusterId(convert::uuid(admitted.reply.cluster.clone(), "cluster").map_err(|error| failed(&error))?);
    let description = AgentDescription {
        cluster,
        host: host.clone(),
        controllers: controllers(&admitted.reply),
        controllers_at: LogIndex(0),
    };
    AgentDirectory::create(data_dir, &description, &admitted.identity).map_err(|error| failed(&error))?;
    let config = config::Agent { hypervisor, ..config::Agent::new(paths::anchored(data_dir), host.clone()) };
    write_config(config_path, &config)?;
    unfinished::finish(data_dir).map_err(|error| failed(&error))?;
    Ok(Joined { cluster, name: admitted.reply.cluster_name, host, config: config_path.into() })
}

pub(in crate::cli::commands) fn machine_name() -> Result<HostId, Failure> {
    let name = rustix::system::uname().nodename().to_string_lossy().to_ascii_lowercase();
    let usable = name.parse().ok().filter(|_| !name.starts_with("localhost"));
    usable.ok_or_else(|| {
        Failure::new(Exit::Usage, format!("this machine's name {name:?} cannot name a host; give --host"))
    })
}

/// Keeps the starts that the agent refused in this boot. Without them it could start a guest that now runs elsewhere.
async fn again(args: Args, host: HostId, globals: &Globals) -> Result<(), Failure> {
    let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    let directory = AgentDirectory::open(&args.data_dir).map_err(|error| failed(&error))?;
    let lock = directory.lock().map_err(|error| Failure::of(Exit::Conflict, &error))?;
    let known = directory.description().map_err(|error| failed(&error))?;
    if known.host != host {
        let message =
            format!("{} belongs to the agent of host {}, so no token was used", args.data_dir.display(), known.host);
        return Err(Failure::new(Exit::Conflict, message));
    }
    let cluster = cluster_of(&args.target, globals.timeout).await?;
    if cluster != known.cluster && !args.new_cluster {
        let message = format!(
            "this token is for a different cluster than {}, so it was not used; a running cluster fences a host \
             whose agent leaves it. If the old cluster is gone and was restored as this one, add --new-cluster",
            args.data_dir.display()
        );
        return Err(Failure::new(Exit::Conflict, message));
    }
    let joiner = pb::Joiner { kind: Some(pb::joiner::Kind::Agent(host.to_string())) };
    let admitted = join(&args.target, joiner, |_| Ok(Peer::Agent(host.clone())), globals.timeout).await?;
    let description = if cluster == known.cluster {
        known
    } else {
        AgentDescription { cluster, controllers: controllers(&admitted.reply), controllers_at: LogIndex(0), ..known }
    };
    directory.rejoin(&description, &admitted.identity).map_err(|error| failed(&error))?;
    let until = admitted.identity.validity().until();
    drop(lock);
    args.enable.start(service::AGENT)?;
    let next = if args.enable.is_wanted { "It runs" } else { "Start it" };
    output::write(&format!("The agent of {host} has a new certificate, valid until {until}. {next}.\n"))
}

fn next_steps(joined: &Joined, enable: EnableArgs) -> String {
    if enable.is_wanted {
        return format!(
            "This machine is host {0} of cluster {1}, and its agent runs.\n\n\
             List {0} in the site file. Once all hosts have joined, from an operator's machine:\n     \
             quorumfence site apply site.yaml\n",
            joined.host, joined.name,
        );
    }
    format!(
        "This machine is host {} of cluster {}.\n\n\
         1. Start its agent:\n     quorumfence agent run --config {}\n\
         2. Give it its segment, an address to ping and its BMC, from an operator's machine:\n     \
         quorumfence host enrol {} --segment default --ping HOST_ADDRESS --bmc ADDRESS --user USER --password-file FILE\n   \
         Repeat --ping for each network of this host. While one address answers, it is not powered off.\n",
        joined.host,
        joined.name,
        output::path_argument(&joined.config),
        joined.host,
    )
}
