//! `quorumfence cluster init`

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use quorumfence_machine::{ClusterId, ControllerId, HostId, LogIndex};
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::authority::Authority;
use quorumfence_node_pki::directory::{
    ControllerDescription, ControllerDirectory, ControllerFiles, Entry, generate_cluster_key,
};
use quorumfence_node_pki::external_ca;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::Context;
use quorumfence_node_server::config;
use quorumfence_node_server::config::Profile;
use serde::Serialize;

use super::super::super::Globals;
use super::super::controller::{check_config_place, write_config};
use crate::cli::paths;

/// The first controller's id.
const FIRST: ControllerId = ControllerId(1);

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
}

impl Printed for ClusterCreated {
    const KIND: &'static str = "Cluster";
}

#[expect(clippy::disallowed_methods, reason = "a cluster is founded once, by hand")]
pub(super) fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let context_path = globals.context_path()?;
    let config_path = args.config.clone().unwrap_or_else(|| args.data_dir.join("controller.toml"));
    let config = checked_config(&args)?;
    refuse_existing(&context_path)?;
    check_config_place(&config_path, &args.data_dir)?;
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
    let founded = ClusterCreated {
        cluster,
        name: args.name.to_string(),
        controller: FIRST.0,
        config: config_path,
        context: context_path,
        authority: authority.fingerprint().to_string(),
    };
    output::print(globals.output, &[founded], |founded| founded.iter().map(next_steps).collect())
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
