//! `quorumfence controller join`

use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};

use quorumfence_drivers::secret::{ClusterKey, Secret};
use quorumfence_machine::{ClusterId, ControllerId};
use quorumfence_node_client::join::{Admitted, Target, cluster_of, find_controllers, join_repeatably};
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::view::required_field;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::authority::Authority;
use quorumfence_node_pki::directory::{ControllerDescription, ControllerDirectory, ControllerFiles, Entry, unfinished};
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_server::config;
use quorumfence_node_server::config::Profile;
use quorumfence_proto::{convert, pb};
use serde::Serialize;

use super::with_agent::{self, HostArgs};
use super::{check_config_place, write_config};
use crate::cli::service::{self, EnableArgs};
use crate::cli::{Globals, paths};

/// Arguments of `controller join`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// The directory for this controller's keys and database.
    #[arg(long, value_name = "DIR", default_value = paths::CONTROLLER_DIRECTORY)]
    data_dir: PathBuf,
    /// The address that this controller listens on [default: port 7420 of all IPv4 addresses, or of all addresses if --advertise or --controller is IPv6].
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<String>,
    /// The address at which other controllers, agents and operators reach this controller. It must never change
    /// [default: this machine's address on the route to --controller, with the port of --listen].
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// Raft timing; use the same on all controllers.
    #[arg(long, value_enum, default_value_t = Profile::Default)]
    profile: Profile,
    /// Where to write the configuration [default: DIR/controller.toml].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// For tests only: allow simulated drivers, which fence nothing real.
    #[arg(long)]
    laboratory: bool,
    #[command(flatten)]
    enable: EnableArgs,
    #[command(flatten)]
    machine: HostArgs,
    /// Set up a machine that is no hypervisor: start its controller, let it vote, and let root run commands there.
    #[arg(long, conflicts_with_all = ["data_dir", "config", "with_agent"])]
    witness: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Joined {
    cluster: ClusterId,
    name: String,
    controller: u64,
    config: PathBuf,
    advertise: String,
}

impl Printed for Joined {
    const KIND: &'static str = "Joined";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let config_path = args.config.clone().unwrap_or_else(|| args.data_dir.join("controller.toml"));
    let first = args.advertise.clone().or_else(|| args.target.controllers().first().cloned()).unwrap_or_default();
    let listen = args.listen.clone().unwrap_or_else(|| config::usual_listen(&first));
    config::check_address("--listen", &listen).map_err(|message| Failure::new(Exit::Usage, message))?;
    let advertise = args.advertise.clone().or_else(|| own_address(&args, &listen)).ok_or_else(|| {
        Failure::new(
            Exit::Usage,
            "this machine has no route to --controller, so its own address is not known; give --advertise",
        )
    })?;
    let usual = config::Controller::new(paths::anchored(&args.data_dir), listen.clone(), advertise.clone());
    let console_listen = args.machine.console_listen(&listen);
    let config =
        config::Controller { raft_profile: args.profile, laboratory: args.laboratory, console_listen, ..usual };
    config::check_peer_address("--advertise", &config.advertise)
        .map_err(|message| Failure::new(Exit::Usage, message))?;
    if args.machine.with_agent || args.witness {
        return join_and_set_up(&args, &config, &config_path, globals).await;
    }
    if has_joined(&args.data_dir, &config_path) {
        let message = format!(
            "{} holds a controller already, so no token was used; start it with 'quorumfence controller run', or move the directory aside if that controller has left the cluster",
            args.data_dir.display()
        );
        return Err(Failure::new(Exit::Conflict, message));
    }
    args.enable.check(service::CONTROLLER)?;
    let joined = join_and_save(&args, &config, &config_path, globals).await?;
    args.enable.start(service::CONTROLLER)?;
    output::print(globals.output, &[joined], |joined| joined.iter().map(|one| next_steps(one, args.enable)).collect())
}

fn has_joined(data_dir: &Path, config_path: &Path) -> bool {
    ControllerDirectory::open(data_dir).is_ok() && (config_path.exists() || !unfinished::is_interrupted(data_dir))
}

async fn join_and_save(
    args: &Args,
    config: &config::Controller,
    config_path: &Path,
    globals: &Globals,
) -> Result<Joined, Failure> {
    let failed = |error| Failure::of(Exit::Failed, &error);
    check_config_place(config_path, &args.data_dir)?;
    unfinished::discard_files(&args.data_dir).map_err(failed)?;
    let joiner = pb::Joiner { kind: Some(pb::joiner::Kind::Controller(config.advertise.clone())) };
    let expected =
        |reply: &pb::JoinReply| Ok(Peer::Controller(ControllerId(required_field(reply.controller.as_ref())?.id)));
    let admitted = join_repeatably(&args.target, joiner, expected, globals.timeout, &args.data_dir).await?;
    let joined = save_identity(admitted, args, config_path, config.advertise.clone())?;
    write_config(config_path, config)?;
    unfinished::finish(&args.data_dir).map_err(failed)?;
    Ok(joined)
}

async fn join_and_set_up(
    args: &Args,
    config: &config::Controller,
    config_path: &Path,
    globals: &Globals,
) -> Result<(), Failure> {
    let cluster = cluster_of(&args.target, globals.timeout).await?;
    let host = args.machine.check(Some(cluster), globals)?;
    let joined = if has_joined(&args.data_dir, config_path) {
        let known = ControllerDirectory::open(&args.data_dir).and_then(|directory| directory.description());
        let known = known.map_err(|error| Failure::of(Exit::Failed, &error))?;
        if known.cluster != cluster {
            return Err(with_agent::start_afresh("this machine's controller belongs to another cluster", globals));
        }
        args.machine.check_repetition(&config.advertise)?;
        let advertise = config.advertise.clone();
        Joined {
            cluster,
            name: known.cluster_name,
            controller: known.controller.0,
            config: config_path.into(),
            advertise,
        }
    } else {
        with_agent::check_address(config)?;
        join_and_save(args, config, config_path, globals).await.map_err(with_next_step)?
    };
    let known = find_controllers(&args.target, globals.timeout).await?;
    with_agent::set_up(&host, args.machine.with_agent, known, globals).await?;
    let agent = if args.witness { "" } else { " the agent runs," };
    let text = format!(
        "{host} has joined cluster {}: {} votes,{agent} and root can run commands here.\n\n\
         Once all hosts have joined, on any of them:\n     quorumfence site apply site.yaml\n",
        joined.name,
        ControllerId(joined.controller),
    );
    output::print(globals.output, &[joined], |_| text)
}

/// The cluster's refusals are part of its log, and do not know what the operator is doing.
fn with_next_step(mut failure: Failure) -> Failure {
    if failure.message.starts_with("a controller with the address") {
        failure.causes.push(
            "if this machine was reinstalled, find its old controller with 'quorumfence member list' on another host, \
             and follow 'Replace a controller' in the guide"
                .into(),
        );
    } else if failure.message.starts_with("join token") {
        failure.causes.push("a controller needs one from 'quorumfence token create --role controller'".into());
    }
    failure
}

/// Connecting a UDP socket picks the route, and sends nothing.
fn own_address(args: &Args, listen: &str) -> Option<String> {
    if !config::is_unspecified(listen) {
        return Some(listen.into());
    }
    let listen: SocketAddr = listen.parse().ok()?;
    let peers = args.target.controllers().iter().filter_map(|address| address.to_socket_addrs().ok()).flatten();
    peers.filter(|peer| peer.is_ipv4() == listen.is_ipv4()).find_map(|peer| {
        let socket = UdpSocket::bind((listen.ip(), 0)).ok()?;
        socket.connect(peer).ok()?;
        Some(SocketAddr::new(socket.local_addr().ok()?.ip(), listen.port()).to_string())
    })
}

fn save_identity(admitted: Admitted, args: &Args, config: &Path, advertise: String) -> Result<Joined, Failure> {
    let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    let reply = admitted.reply;
    let secrets = required_field(reply.controller)?;
    let cluster = ClusterId(convert::uuid(reply.cluster, "cluster").map_err(|error| failed(&error))?);
    let authority = Authority::from_pem(&reply.ca_pem, &Secret::new(secrets.ca_key_pem));
    let authority = authority.map_err(|error| failed(&error))?;
    // A controller of an earlier release sends no history.
    let history =
        if secrets.cluster_key_history.is_empty() { secrets.cluster_key } else { secrets.cluster_key_history };
    let cluster_key = ClusterKey::from_history(&history).map_err(|error| failed(&error))?;
    let controller = ControllerId(secrets.id);
    let description = ControllerDescription { cluster, cluster_name: reply.cluster_name.clone(), controller };
    let files = ControllerFiles {
        description: &description,
        authority: &authority,
        identity: &admitted.identity,
        cluster_key: &cluster_key,
        entry: Entry::Joins,
    };
    ControllerDirectory::create(&args.data_dir, &files).map_err(|error| failed(&error))?;
    Ok(Joined { cluster, name: reply.cluster_name, controller: controller.0, config: config.into(), advertise })
}

fn next_steps(joined: &Joined, enable: EnableArgs) -> String {
    let id = ControllerId(joined.controller);
    if enable.is_wanted {
        return format!(
            "This machine is {id} of cluster {}, and it runs at {}.\n\n\
             Let it vote, from an operator's machine:\n     quorumfence member add {id} --promote --wait\n",
            joined.name, joined.advertise,
        );
    }
    format!(
        "This machine is {id} of cluster {}.\n\n\
         1. Start it:\n     quorumfence controller run --config {}\n\
         2. Let it vote, from an operator's machine:\n     quorumfence member add {id} --promote --wait\n",
        joined.name,
        output::path_argument(&joined.config),
    )
}
