//! `quorumfence cluster init`

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use quorumfence_machine::text::shell_word;
use quorumfence_machine::{ClusterId, ControllerId, HostId, LogIndex};
use quorumfence_node_client::client::mutation;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::view::join_token;
use quorumfence_node_client::{Exit, Failure, output, rpc};
use quorumfence_node_pki::authority::Authority;
use quorumfence_node_pki::directory::{
    ControllerDescription, ControllerDirectory, ControllerFiles, Entry, generate_cluster_key,
};
use quorumfence_node_pki::external_ca;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::Context;
use quorumfence_node_server::config;
use quorumfence_node_server::config::Profile;
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::controller::with_agent::{self, HostArgs};
use super::super::controller::{check_config_place, write_config};
use crate::cli::service::{self, EnableArgs};
use crate::cli::{Globals, paths};

/// The first controller's id.
const FIRST: ControllerId = ControllerId(1);

/// Lifetime of the join tokens that `--enable` prints: that of `token create`.
const TOKEN_LIFE_MS: u64 = 60 * 60 * 1000;

/// Arguments of `cluster init`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The cluster's name.
    #[arg(long, default_value = "quorumfence")]
    name: HostId,
    /// The directory for this controller's keys and database.
    #[arg(long, value_name = "DIR", default_value = paths::CONTROLLER_DIRECTORY)]
    data_dir: PathBuf,
    /// The address that this controller listens on [default: port 7420 of all IPv4 addresses, or of all addresses if --advertise is IPv6].
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<String>,
    /// The address at which other controllers, agents and operators reach this controller.
    #[arg(long, value_name = "HOST:PORT")]
    advertise: String,
    /// Raft timing and initial settings. "fast" detects a host whose BMC reads Off in about a second.
    #[arg(long, value_enum, default_value_t = Profile::Default)]
    profile: Profile,
    /// The first operator's name, recorded with every change that they make.
    #[arg(long, value_name = "NAME", default_value = "admin", conflicts_with = "with_agent")]
    operator: HostId,
    /// Where to write the controller's configuration [default: DIR/controller.toml].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Your own CA certificate (PEM). By default the cluster generates one.
    ///
    /// Use this CA for this cluster only: any certificate that it signs with a member's name is accepted as that
    /// member. 'quorumfence authority rotate' replaces it later.
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// The CA's private key (unencrypted PKCS#8). Every controller keeps a copy.
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
    /// For tests only: allow simulated drivers, which fence nothing real.
    #[arg(long)]
    laboratory: bool,
    #[command(flatten)]
    enable: EnableArgs,
    /// With --enable: how many hosts can join with the token that is printed [default: 3].
    #[arg(long, value_name = "COUNT", requires = "enable", conflicts_with = "with_agent")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
    hosts: Option<u32>,
    #[command(flatten)]
    machine: HostArgs,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ClusterCreated {
    cluster: ClusterId,
    name: String,
    controller: u64,
    config: PathBuf,
    context: PathBuf,
    authority: String,
    /// With `--enable`: the commands that join two controllers and the hosts, with their tokens.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    next: Vec<String>,
}

impl Printed for ClusterCreated {
    const KIND: &'static str = "Cluster";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let context_path = globals.context_path()?;
    let config_path = args.config.clone().unwrap_or_else(|| args.data_dir.join("controller.toml"));
    let config = checked_config(&args)?;
    if args.machine.with_agent {
        return init_with_agent(&args, &config, config_path, globals).await;
    }
    refuse_existing(&context_path)?;
    args.enable.check(service::CONTROLLER)?;
    let directory = create_controller(&args, &config, &config_path)?;
    let mut created = ClusterCreated::of(&directory, config_path, context_path)?;
    let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    let authority = directory.authority().map_err(|error| failed(&error))?;
    let operator = authority.issue(&Peer::Operator(args.operator.to_string()), SystemTime::now(), LogIndex(0));
    let context = Context {
        cluster_name: args.name.to_string(),
        cluster: created.cluster,
        identity: operator.map_err(|error| failed(&error))?,
        controllers: BTreeMap::from([(FIRST, args.advertise.clone())]),
    };
    context.create(&created.context).map_err(|error| failed(&error))?;
    args.enable.start(service::CONTROLLER)?;
    if args.enable.is_wanted {
        let controller = join_options(&args, pb::Role::Controller, 2, globals).await?;
        let agent = join_options(&args, pb::Role::Agent, args.hosts.unwrap_or(3), globals).await?;
        created.next = vec![
            format!("quorumfence controller join{} --enable {controller}", shared_options(&args, &config)),
            format!("quorumfence agent join --enable {agent}"),
        ];
    }
    output::print(globals.output, &[created], |created| created.iter().map(next_steps).collect())
}

async fn init_with_agent(
    args: &Args,
    config: &config::Controller,
    config_path: PathBuf,
    globals: &Globals,
) -> Result<(), Failure> {
    let earlier = ControllerDirectory::open(&args.data_dir).and_then(|directory| directory.description()).ok();
    let host = args.machine.check(earlier.as_ref().map(|earlier| earlier.cluster), globals)?;
    match earlier {
        None => {
            with_agent::check_address(config)?;
            create_controller(args, config, &config_path)?;
        }
        Some(earlier) if earlier.controller != FIRST => {
            let message = format!("this machine is {} of a cluster already, so nothing was done", earlier.controller);
            return Err(Failure::new(Exit::Conflict, message));
        }
        // The earlier command was interrupted just before this step.
        Some(_) if !config_path.exists() => write_config(&config_path, config)?,
        Some(_) => args.machine.check_repetition(&config.advertise)?,
    }
    with_agent::set_up(&host, args.machine.with_agent, [(FIRST, args.advertise.clone())].into(), globals).await?;

    let directory = ControllerDirectory::open(&args.data_dir).map_err(|error| Failure::of(Exit::Failed, &error))?;
    let mut created = ClusterCreated::of(&directory, config_path, globals.context_path()?)?;
    let target = join_options(args, pb::Role::Controller, 2, globals).await?;
    let join = format!("quorumfence controller join{} --with-agent {target}", shared_options(args, config));
    let text = format!(
        "Cluster {} is created. {host} runs {FIRST} and its agent, and root can run commands here.\n\n\
         On each of the two other hypervisors:\n     {join}\n\n\
         The token is secret, and valid for an hour. Nothing is fenced until 'quorumfence arm'.\n",
        created.name
    );
    created.next = vec![join];
    output::print(globals.output, &[created], |_| text)
}

impl ClusterCreated {
    fn of(directory: &ControllerDirectory, config: PathBuf, context: PathBuf) -> Result<Self, Failure> {
        let failed = |error| Failure::of(Exit::Failed, &error);
        let ControllerDescription { cluster, cluster_name, controller } = directory.description().map_err(failed)?;
        let authority = directory.authority().map_err(failed)?.fingerprint().to_string();
        Ok(Self { cluster, name: cluster_name, controller: controller.0, config, context, authority, next: Vec::new() })
    }
}

/// Creates the CA, and writes the first controller's directory and its configuration.
#[expect(clippy::disallowed_methods, reason = "a cluster is founded once, by hand")]
fn create_controller(
    args: &Args,
    config: &config::Controller,
    config_path: &Path,
) -> Result<ControllerDirectory, Failure> {
    check_config_place(config_path, &args.data_dir)?;
    let cluster = ClusterId(rand::random());
    let now = SystemTime::now();
    let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    let authority = match (&args.ca_cert, &args.ca_key) {
        (Some(certificate), Some(key)) => {
            external_ca::read(certificate, key, now).map_err(|error| Failure::of(Exit::Usage, &error))?
        }
        (_, _) => Authority::create(&cluster, now).map_err(|error| failed(&error))?,
    };
    let identity = authority.issue(&Peer::Controller(FIRST), now, LogIndex(0)).map_err(|error| failed(&error))?;
    let cluster_key = generate_cluster_key().map_err(|error| failed(&error))?;
    let description = ControllerDescription { cluster, cluster_name: args.name.to_string(), controller: FIRST };
    let files = ControllerFiles {
        description: &description,
        authority: &authority,
        identity: &identity,
        cluster_key: &cluster_key,
        entry: Entry::Founds,
    };
    let directory = ControllerDirectory::create(&args.data_dir, &files);
    let directory = directory.map_err(|error| Failure::of(Exit::Conflict, &error))?;
    write_config(config_path, config)?;
    Ok(directory)
}

/// Creates a join token, and returns the options with which another machine uses it.
async fn join_options(args: &Args, role: pb::Role, uses: u32, globals: &Globals) -> Result<String, Failure> {
    let mut client = globals.client()?;
    let request = pb::TokenCreateRequest {
        mutation: Some(mutation("")),
        role: role.into(),
        life_ms: TOKEN_LIFE_MS,
        uses,
        remembered_as: None,
    };
    let created = rpc!(client.change, token_create, request).map_err(|failure| {
        let message = "the cluster is created, but made no join token; once it runs, use 'quorumfence token create'";
        Failure { causes: [vec![failure.message], failure.causes].concat(), ..Failure::new(failure.exit, message) }
    })?;
    Ok(format!("--controller {} --token {}", shell_word(&args.advertise), join_token::token(created)?.expose()))
}

/// Returns the options that all controllers should have in common.
fn shared_options(args: &Args, config: &config::Controller) -> String {
    let profile = if args.profile == Profile::Fast { " --profile fast" } else { "" };
    let console = if config.console_listen.is_some() { " --console" } else { "" };
    format!("{profile}{console}")
}

fn checked_config(args: &Args) -> Result<config::Controller, Failure> {
    let usage = |message: String| Failure::new(Exit::Usage, message);
    let listen = args.listen.clone().unwrap_or_else(|| config::usual_listen(&args.advertise));
    config::check_address("--listen", &listen).map_err(usage)?;
    config::check_peer_address("--advertise", &args.advertise).map_err(usage)?;
    if config::is_unspecified(&args.advertise) {
        let message = format!(
            "--advertise is {}, which other machines cannot connect to; give the address that others use",
            args.advertise
        );
        return Err(usage(message));
    }
    let usual = config::Controller::new(paths::anchored(&args.data_dir), listen.clone(), args.advertise.clone());
    let console_listen = args.machine.console_listen(&listen);
    Ok(config::Controller { raft_profile: args.profile, laboratory: args.laboratory, console_listen, ..usual })
}

fn refuse_existing(path: &Path) -> Result<(), Failure> {
    if !path.exists() {
        return Ok(());
    }
    let message = format!(
        "{} exists already, so nothing was written; a cluster is created once. Name another file, or move this one away",
        path.display()
    );
    Err(Failure::new(Exit::Conflict, message))
}

fn next_steps(founded: &ClusterCreated) -> String {
    if let [controller, agent] = founded.next.as_slice() {
        return format!(
            "Cluster {} created. This machine is controller-1, and it runs.\n\n\
             1. On each of the two other controllers:\n     {controller}\n\
             2. On each hypervisor:\n     {agent}\n\n\
             These tokens are secret, and valid for an hour. Run operators' commands here; their key is in {}.\n\
             The cluster is disarmed: it monitors hosts but fences nothing until 'quorumfence arm'.\n",
            founded.name,
            founded.context.display(),
        );
    }
    format!(
        "Cluster {} created. This machine is controller-1; its authority's fingerprint is\n  {}\n\n\
         1. Start this controller:\n     quorumfence controller run --config {}\n\
         2. Add two more controllers, with a join token:\n     \
         quorumfence token create --role controller --context {}\n\
         3. Check the cluster's health:\n     quorumfence status --context {}\n\n\
         It is disarmed: it monitors hosts but fences nothing until 'quorumfence arm'.\n\
         The operator context holds a secret key; keep {} to yourself.\n",
        founded.name,
        founded.authority,
        output::path_argument(&founded.config),
        output::path_argument(&founded.context),
        output::path_argument(&founded.context),
        founded.context.display(),
    )
}
