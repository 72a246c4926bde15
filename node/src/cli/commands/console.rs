//! `quorumfence console`

use quorumfence_machine::{ControllerId, Millis};
use quorumfence_node_client::client::Stub;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::output::{self, Printed};
use quorumfence_node_client::{Exit, Failure, duration};
use quorumfence_proto::pb;
use serde::Serialize;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Print a link that logs a browser in under your name and role. It works once, within ten minutes.
    Login {
        /// The controller whose console to open [default: the first that serves one].
        #[arg(long)]
        controller: Option<ControllerId>,
        /// For a screen on a wall: the login can change nothing, and lasts this long, up to 90d.
        #[arg(long, value_name = "TIME", value_parser = duration::millis)]
        read_only_for: Option<Millis>,
    },
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Link {
    controller: ControllerId,
    url: String,
    valid_ms: u64,
}

impl Printed for Link {
    const KIND: &'static str = "ConsoleLink";
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        let Self::Login { controller, read_only_for } = self;
        let mut client = globals.client()?;
        // The context file may be older than a controller. The local read needs no quorum.
        let members = read::members(&mut client, true).await?;
        client.learn(&Vec::from_iter(members.iter().filter_map(|member| member.peer.clone())));
        let all = members.iter().filter_map(|member| Some(ControllerId(member.peer.as_ref()?.id)));
        let mut causes = Vec::new();
        for id in controller.map_or_else(|| Vec::from_iter(all), |id| vec![id]) {
            let ask = |mut stub: Stub| async move {
                match read_only_for {
                    None => stub.console_login(pb::Unit {}).await,
                    Some(Millis(lasts_ms)) => stub.read_only_login(pb::ReadOnlyLoginRequest { lasts_ms }).await,
                }
            };
            match client.ask(id, ask).await {
                Ok(pb::ConsoleLoginReply { url, valid_ms }) => {
                    let link = Link { controller: id, url, valid_ms };
                    return output::print_line(globals.output, &link, |link| format!("{}\n", link.url));
                }
                Err(failure) => causes.push(format!("{id}: {}", failure.message)),
            }
        }
        Err(Failure { causes, ..Failure::new(Exit::Failed, "no controller gave a link to its console") })
    }
}
