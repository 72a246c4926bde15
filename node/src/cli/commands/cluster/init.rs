//! `quorumfence cluster init`

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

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
    /// The address that this controller listens on.
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "0.0.0.0:7420")]
    listen: String,
    /// The address at which other controllers, agents and operators reach this controller.
    #[arg(long, value_name = "HOST:PORT")]
    advertise: String,
    /// Raft timing and initial settings. "fast" detects a host whose BMC reads Off in about a second.
    #[arg(long, value_enum, default_value_t = Profile::Default)]
    profile: Profile,
    /// The first operator's name, recorded with every change that they make.
    #[arg(long, value_name = "NAME", default_value = "admin")]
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
    #[arg(long, value_name = "COUNT", requires = "enable", value_parser = clap::value_parser!(u32).range(1..=1000))]
    hosts: Option<u32>,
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

#[expect(clippy::disallowed_methods, reason = "a cluster is founded once, by hand")]
pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let context_path = globals.context_path()?;
    let config_path = args.config.clone().unwrap_or_else(|| args.data_dir.join("controller.toml"));
    let config = checked_config(&args)?;
    refuse_existing(&context_path)?;
    check_config_place(&config_path, &args.data_dir)?;
    args.enable.check(service::CONTROLLER)?;
    let cluster = ClusterId(rand::random());
    let now = SystemTime::now();
    let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    let authority = match (&args.ca_cert, &args.ca_key) {
        (Some(certificate), Some(key)) => {
            external_ca::read(certificate, key, now).map_err(|error| Failure::of(Exit::Usage, &error))?
        }
        (_, _) => Authority::create(&cluster, now).map_err(|error| failed(&error))?,
    };
    let issue = |peer| authority.issue(&peer, now, LogIndex(0)).map_err(|error| failed(&error));
    let identity = issue(Peer::Controller(FIRST))?;
    let operator = issue(Peer::Operator(args.operator.to_string()))?;
    let cluster_key = generate_cluster_key().map_err(|error| failed(&error))?;
    let description = ControllerDescription { cluster, cluster_name: args.name.to_string(), controller: FIRST };
    let files = ControllerFiles {
        description: &description,
        authority: &authority,
        identity: &identity,
        cluster_key: &cluster_key,
        entry: Entry::Founds,
    };
    ControllerDirectory::create(&args.data_dir, &files).map_err(|error| Failure::of(Exit::Conflict, &error))?;
    write_config(&config_path, &config)?;
    let context = Context {
        cluster_name: args.name.to_string(),
        cluster,
        identity: operator,
        controllers: BTreeMap::from([(FIRST, args.advertise.clone())]),
    };
    context.create(&context_path).map_err(|error| failed(&error))?;
    args.enable.start(service::CONTROLLER)?;
    let next = if args.enable.is_wanted { join_commands(&args, globals).await? } else { Vec::new() };
    let founded = ClusterCreated {
        next,
        cluster,
        name: args.name.to_string(),
        controller: FIRST.0,
        config: config_path,
        context: context_path,
        authority: authority.fingerprint().to_string(),
    };
    output::print(globals.output, &[founded], |founded| founded.iter().map(next_steps).collect())
}

/// Creates the join tokens for a cluster of three controllers.
async fn join_commands(args: &Args, globals: &Globals) -> Result<Vec<String>, Failure> {
    let mut client = globals.client()?;
    let mut token = async |role: pb::Role, uses| {
        let (mutation, role) = (Some(mutation("")), role.into());
        let request = pb::TokenCreateRequest { mutation, role, life_ms: TOKEN_LIFE_MS, uses, remembered_as: None };
        let created = rpc!(client.change, token_create, request).map_err(|failure| {
            let message =
                "the cluster is created, but made no join token; once it runs, use 'quorumfence token create'";
            Failure {
                field: None,
                exit: failure.exit,
                message: message.into(),
                causes: [vec![failure.message], failure.causes].concat(),
            }
        });
        Ok::<_, Failure>(format!(
            "--enable --controller {} --token {}",
            args.advertise,
            join_token::token(created?)?.expose()
        ))
    };
    let profile = if args.profile == Profile::Fast { " --profile fast" } else { "" };
    Ok(vec![
        format!("quorumfence controller join{profile} {}", token(pb::Role::Controller, 2).await?),
        format!("quorumfence agent join {}", token(pb::Role::Agent, args.hosts.unwrap_or(3)).await?),
    ])
}

fn checked_config(args: &Args) -> Result<config::Controller, Failure> {
    let usage = |message: String| Failure::new(Exit::Usage, message);
    config::check_address("--listen", &args.listen).map_err(usage)?;
    config::check_address("--advertise", &args.advertise).map_err(usage)?;
    if config::is_unspecified(&args.advertise) {
        let message = format!(
            "--advertise is {}, which other machines cannot connect to; give the address that others use",
            args.advertise
        );
        return Err(usage(message));
    }
    let usual = config::Controller::new(paths::anchored(&args.data_dir), args.listen.clone(), args.advertise.clone());
    Ok(config::Controller { raft_profile: args.profile, laboratory: args.laboratory, ..usual })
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
        founded.config.display(),
        founded.context.display(),
        founded.context.display(),
        founded.context.display(),
    )
}
