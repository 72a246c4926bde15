//! `quorumfence explain`: the state, votes and events behind a decision.

mod host;
mod instance;

use quorumfence_machine::{EventRecord, Fence, Version};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::columns::listing;
use quorumfence_node_client::output::{Format, Printed};
use quorumfence_node_client::view::event::EventView;
use quorumfence_node_client::view::fence::FenceView;
use quorumfence_node_client::view::host::{HostView, host_facts};
use quorumfence_node_client::view::instance::{InstanceView, instance_facts};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::{convert, pb};
use serde::Serialize;

use super::super::Globals;
use super::super::listing::WatchArgs;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Explain a host's state, with its votes, fences and events.
    Host(host::Args),
    /// Explain an instance's state and placement, with its events.
    Instance(instance::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Host(args) => host::run(args, globals).await,
            Self::Instance(args) => instance::run(args, globals).await,
        }
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Explained {
    host: Option<HostView>,
    instance: Option<InstanceView>,
    fences: Vec<FenceView>,
    events: Vec<EventView>,
}

impl Printed for Explained {
    const KIND: &'static str = "Explanation";
}

async fn explain(subject: pb::explain_request::Subject, display: &WatchArgs, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let request = pb::ExplainRequest { subject: Some(subject.clone()), known_version: Version::NEWEST.0 };
        let reply = client.read(request, |mut client, request| async move { client.explain(request).await }).await?;
        Ok(vec![explained(reply)?])
    };
    display.print(globals, fetch, |explained| explained.iter().map(|one| text(one, globals.output)).collect()).await
}

fn explained(reply: pb::ExplainReply) -> Result<Explained, Failure> {
    let malformed = |error: convert::Error| Failure::of(Exit::Failed, &error);

    let fences: Vec<Fence> = convert::list(reply.fences, "fences").map_err(malformed)?;
    let events: Vec<EventRecord> = convert::list(reply.events, "events").map_err(malformed)?;
    let paused = reply.host.as_ref().and_then(|host| host.paused_fence.clone());
    Ok(Explained {
        host: reply.host.map(HostView::of).transpose()?,
        instance: reply.instance.map(InstanceView::of).transpose()?,
        fences: fences.into_iter().map(|fence| FenceView::of(fence, paused.as_slice())).collect(),
        events: events.into_iter().map(EventView::from).collect(),
    })
}

fn text(explained: &Explained, format: Format) -> String {
    let mut text = String::new();
    if let Some(instance) = &explained.instance {
        text += &(instance_facts(instance) + "\n");
    }
    if let Some(host) = &explained.host {
        text += &(host_facts(host) + "\n" + &listing(format, &host.votes));
        if !host.votes.is_empty() {
            text += "This evidence is from the time of each vote, not from now.\n";
        }
        text += "\n";
    }
    if !explained.fences.is_empty() {
        text += &(listing(format, &explained.fences) + "\n");
    }
    text.extend(explained.events.iter().map(EventView::line));
    text
}
