//! `quorumfence whatif`

use quorumfence_machine::{HostId, ParseError};
use quorumfence_node_client::view::what_if::{LossView, request, text};
use quorumfence_node_client::{Exit, Failure, output, rpc};

use crate::cli::Globals;

/// Arguments of `whatif`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "It answers from the present state and from the controllers' last checks of the fencing devices. \
    'quorumfence fence drill --recover' shows what no check can.\n\n\
    Examples:\n  quorumfence whatif host2 host3\n  quorumfence whatif rack=a"
)]
pub struct Args {
    /// The hosts that die at once. A label such as rack=a stands for all hosts that have it.
    #[arg(required = true, value_name = "HOST", value_delimiter = ',', value_parser = host_or_label)]
    hosts: Vec<String>,
    /// Exit with 4 unless every host would be fenced and every protected guest recovered, after a power loss and after
    /// a hang.
    #[arg(long)]
    check: bool,
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
}

fn host_or_label(text: &str) -> Result<String, ParseError> {
    if text.contains('=') { Ok(text.into()) } else { text.parse::<HostId>().map(Into::into) }
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let request = request(args.hosts, args.local)?;
    let losses = LossView::list(rpc!(client.read, what_if, request)?)?;
    output::print(globals.output, &losses, text)?;
    if args.check && !losses.iter().all(LossView::recovers) {
        let causes = losses.iter().filter(|loss| !loss.recovers()).map(LossView::summary).collect();
        return Err(Failure {
            causes,
            ..Failure::new(Exit::Held, "this loss would need a person, or leave protected guests down")
        });
    }
    Ok(())
}
