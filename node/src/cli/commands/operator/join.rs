//! `quorumfence operator join`

use quorumfence_machine::{ClusterId, PersonId};
use quorumfence_node_client::join::{Target, controllers, join};
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::Context;
use quorumfence_proto::{convert, pb};

use super::{Person, refuse_existing, welcome};
use crate::cli::Globals;

/// Arguments of `operator join`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// Your name, for the audit trail.
    #[arg(long, value_name = "NAME")]
    name: PersonId,
    /// Join with read-only access. Needs a token with the role read-only.
    #[arg(long)]
    read_only: bool,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let path = globals.context_path()?;
    refuse_existing(&path)?;
    let name = args.name.to_string();
    let (kind, peer) = if args.read_only {
        (pb::joiner::Kind::Reader(name.clone()), Peer::Reader(name))
    } else {
        (pb::joiner::Kind::Operator(name.clone()), Peer::Operator(name))
    };
    let joiner = pb::Joiner { kind: Some(kind) };
    let admitted = join(&args.target, joiner, |_| Ok(peer.clone()), globals.timeout).await?;
    let cluster = convert::uuid(admitted.reply.cluster.clone(), "cluster");
    let context = Context {
        cluster_name: admitted.reply.cluster_name.clone(),
        cluster: ClusterId(cluster.map_err(|error| Failure::of(Exit::Failed, &error))?),
        identity: admitted.identity,
        controllers: controllers(&admitted.reply).into_iter().map(|known| (known.id, known.address)).collect(),
    };
    context.create(&path).map_err(|error| Failure::of(Exit::Failed, &error))?;
    let person = Person { member: peer.to_string(), cluster: context.cluster_name, context: path };
    output::print(globals.output, &[person], welcome)
}
