//! `quorumfence fence vouch`

use std::num::NonZeroU8;

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::fence::Vouch;

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `fence vouch`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Outlets and fence agents do not say which machine they switch, so no fence uses their level until it \
                  is drilled or vouched for. A change of the level voids both.\n\n\
                  Example:\n  quorumfence fence vouch host2 --level 2 --reason \"traced both power cables\""
)]
pub struct Args {
    /// The host.
    host: HostId,
    /// The level, from 1.
    #[arg(long)]
    level: NonZeroU8,
    /// How you know, recorded with your name in the audit trail.
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, &args.reason)?;
    Vouch::Level(args.level).run(&mut context, &args.host).await?.print(globals.output)
}
