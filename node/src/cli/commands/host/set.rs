//! `quorumfence host set`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::canonical_text;
use quorumfence_node_client::operation::enrolment::Enrol;
use quorumfence_node_client::operation::host::HostOperation;
use quorumfence_proto::pb;

use super::edit::EditArgs;
use crate::cli::{ChangeArgs, Globals};

const CHANGES: [&str; 10] = [
    "segment",
    "ping",
    "health",
    "remove_ping",
    "remove_health",
    "no_ping",
    "no_health",
    "no_bmc",
    "end_quarantine",
    "recover_now",
];

/// Arguments of `host set`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true).args(CHANGES))]
#[command(override_usage = "quorumfence host set <HOST> <OPTIONS>")]
#[command(
    after_help = "--ping and --health add to the host's probes. To change fencing devices, use 'quorumfence host device'.\n\n\
                        Examples:\n  quorumfence host set host1 --ping 198.51.100.11\n  \
                        quorumfence host set host1 --remove-ping 192.0.2.11 --ping 192.0.2.21"
)]
pub struct Args {
    /// The host.
    host: HostId,
    #[command(flatten)]
    edit: EditArgs,
    /// End the quarantine of a host that was lost too often, so that it is an ordinary target again.
    #[arg(long, conflicts_with = "edit")]
    end_quarantine: bool,
    /// End the wait of the segment's --recover-after for this host's present failure. Its guests may be stopped, and
    /// the host powered off. Asks for confirmation.
    #[arg(long, conflicts_with_all = ["edit", "end_quarantine"])]
    recover_now: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let host = &args.host;
    let mut context = args.change.context(globals, "")?;
    if args.end_quarantine {
        return HostOperation::EndQuarantine.run(&mut context, host).await?.print(globals.output);
    }
    if args.recover_now {
        return HostOperation::RecoverNow.run(&mut context, host).await?.print(globals.output);
    }
    let mut context = context.identified_by(canonical_text(&format!("host set {host}"), &args.edit));
    let request = pb::HostEnrolRequest { add_probes: true, ..args.edit.request() };
    Enrol(request).run(&mut context, host).await?.print(globals.output)
}
