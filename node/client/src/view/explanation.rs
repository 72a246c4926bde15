//! Explanations of hosts and instances as the command line shows them.

use quorumfence_machine::{EventRecord, Fence};
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

use super::event::EventView;
use super::fence::FenceView;
use super::host::{HostView, host_facts};
use super::instance::{InstanceView, instance_facts};
use crate::output::columns::listing;
use crate::output::{Format, Printed};
use crate::{Exit, Failure};

/// A host or an instance, with the fences and events behind its state.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Explained {
    pub host: Option<HostView>,
    pub instance: Option<InstanceView>,
    pub fences: Vec<FenceView>,
    pub events: Vec<EventView>,
}

impl Printed for Explained {
    const KIND: &'static str = "Explanation";
}

impl Explained {
    /// Converts a controller's reply.
    pub fn of(reply: pb::ExplainReply) -> Result<Explained, Failure> {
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
}

/// Returns an explanation for people.
pub fn text(explained: &Explained, format: Format) -> String {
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
