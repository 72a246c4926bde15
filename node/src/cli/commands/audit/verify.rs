//! `quorumfence audit verify`

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use quorumfence_machine::ControllerId;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_proto::pb;

use super::super::super::trail::{self, Chain, Exported};
use super::next;
use super::view::{Agreement, Finding, TrailView, found, trail_table};
use crate::cli::Globals;

/// Arguments of `audit verify`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A file that 'audit export' wrote.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Check only the hash chain within FILE, without contacting a controller.
    #[arg(long, requires = "file")]
    offline: bool,
}

/// The name of a file or controller, with its trail or the failure to get it.
type NamedTrail = (String, Result<Chain, Failure>);

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let file = match &args.file {
        Some(path) => Some((path.display().to_string(), Ok(read(path)?))),
        None => None,
    };
    let mut controllers = Vec::new();
    if !args.offline {
        let mut client = globals.client()?;
        for id in voters(&mut client).await? {
            controllers.push((id.to_string(), fetch_trail(&mut client, id).await));
        }
    }
    let views = compare_all(file.as_ref(), &controllers);
    output::print(globals.output, &views, trail_table)?;
    verdict(&views)
}

/// Reads an exported file, and fails if it was modified.
fn read(path: &Path) -> Result<Chain, Failure> {
    let place = path.display();
    let read = File::open(path).and_then(|file| trail::read(BufReader::new(file)));
    let Exported { chain, chain_error, rest } =
        read.map_err(|error| Failure::new(Exit::Failed, format!("cannot read {place}")).because(Some(&error)))?;
    if !rest.trim_ascii().is_empty() {
        tracing::warn!(file = %place, "the last line has no line ending, so it was not verified");
    }
    match chain_error {
        Some((line, chain_error)) => {
            let message = format!("{place} is not what was exported, from line {line} on");
            Err(Failure::new(Exit::Failed, message).because(Some(&chain_error)))
        }
        None if chain.head().is_none() => Err(Failure::new(Exit::Failed, format!("{place} holds no event"))),
        None => Ok(chain),
    }
}

/// Returns the voters, as any controller knows them: a trail can be verified without a quorum.
async fn voters(client: &mut Client) -> Result<Vec<ControllerId>, Failure> {
    let members = read::members(client, true).await?;
    let peers: Vec<pb::Peer> = members.iter().filter_map(|member| member.peer.clone()).collect();
    client.learn(&peers);
    let voters = members.iter().filter(|member| member.role() == pb::MemberRole::Voter);
    Ok(voters.filter_map(|member| member.peer.as_ref()).map(|peer| ControllerId(peer.id)).collect())
}

async fn fetch_trail(client: &mut Client, id: ControllerId) -> Result<Chain, Failure> {
    let request = pb::AuditListRequest { from: 0, local: true };
    let mut rows = client.ask(id, |mut client| async move { client.audit_list(request).await }).await?;
    let mut chain = Chain::default();
    while let Some(event) = next(&mut rows).await? {
        chain.push(event).map_err(|chain_error| Failure::of(Exit::Failed, &chain_error))?;
    }
    Ok(chain)
}

/// Compares each trail with the majority's. Without controllers, a file is only checked for consistency.
fn compare_all(file: Option<&NamedTrail>, controllers: &[NamedTrail]) -> Vec<TrailView> {
    let chains: Vec<&Chain> = controllers.iter().filter_map(|(_, fetched)| fetched.as_ref().ok()).collect();
    let trusted = trail::majority_trail(&chains);
    let view = |(name, fetched): &NamedTrail| {
        let found = match (fetched, trusted) {
            (Err(failure), _) => (Finding::Silent, failure.message.clone()),
            (Ok(_), None) => (Finding::Whole, "its hash chain is intact; it was not compared with a controller".into()),
            (Ok(chain), Some((trusted, agreeing))) => {
                found(&trusted.compare(chain), Agreement { agreeing, voters: controllers.len() })
            }
        };
        TrailView::new(name, fetched.as_ref().ok(), found)
    };
    file.into_iter().chain(controllers).map(view).collect()
}

/// Turns the findings into the command's result. A mismatch takes precedence over a missing answer.
fn verdict(views: &[TrailView]) -> Result<(), Failure> {
    let wrong = |view: &&TrailView| matches!(view.finding, Finding::Differs | Finding::Apart);
    if let Some(view) = views.iter().find(wrong) {
        return Err(Failure::new(Exit::Failed, format!("{}: {}", view.trail, view.message)));
    }
    let unproven = |view: &&TrailView| matches!(view.finding, Finding::Unconfirmed | Finding::Silent);
    let is_proven = views.iter().any(|view| matches!(view.finding, Finding::Equal));
    if !is_proven && views.iter().any(|view| unproven(&view)) {
        let message =
            "no majority of controllers sent its audit trail, so nothing is proven; try again when they answer";
        return Err(Failure::new(Exit::Unreachable, message));
    }
    Ok(())
}
