//! `quorumfence operator issue`

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::SystemTime;

use quorumfence_machine::{LogIndex, PersonId};
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::directory::ControllerDirectory;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::Context;
use quorumfence_node_server::config;

use super::{Person, refuse_existing, welcome};
use crate::cli::{Globals, paths};

/// Arguments of `operator issue`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The operator's name, for the audit trail. A name whose certificates were revoked will not work.
    #[arg(long, value_name = "NAME")]
    name: PersonId,
    /// The configuration of the controller on this machine. You need read access to its keys.
    #[arg(long, value_name = "FILE", default_value = paths::CONTROLLER_CONFIG)]
    config: PathBuf,
}

pub(super) fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let path = globals.context_path()?;
    refuse_existing(&path)?;
    let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    let config = config::Controller::load(&args.config).map_err(|error| Failure::of(Exit::Usage, &error))?;
    let directory = ControllerDirectory::open(&config.data_dir).map_err(|error| failed(&error))?;
    let description = directory.description().map_err(|error| failed(&error))?;
    let authority = directory.authority().map_err(|error| failed(&error))?;
    let peer = Peer::Operator(args.name.to_string());
    let identity = authority.issue(&peer, SystemTime::now(), LogIndex(0)).map_err(|error| failed(&error))?;
    let context = Context {
        cluster_name: description.cluster_name.clone(),
        cluster: description.cluster,
        identity,
        controllers: BTreeMap::from([(description.controller, config.advertise)]),
    };
    context.create(&path).map_err(|error| failed(&error))?;
    let person = Person { member: peer.to_string(), cluster: description.cluster_name, context: path };
    output::print(globals.output, &[person], welcome)
}
