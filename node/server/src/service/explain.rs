//! The explanation of a host or an instance: its state, its fences and its recent events.

use quorumfence_machine::{EventRecord, InstanceId, State, Version};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb::explain_request::Subject;
use quorumfence_proto::{convert, pb};

use super::protection::Protection;
use super::{Caller, Error, Node, fences, hosts, instances};

/// An explanation shows this many of the newest events.
const EVENTS_MAX: usize = 40;

/// Explains the state of a host or an instance.
pub async fn show<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ExplainRequest,
) -> Result<pb::ExplainReply, Error> {
    caller.authorize_read()?;
    node.leader_read_barrier(false).await?;
    let (host, instance) = match request.subject {
        Some(Subject::Host(host)) => (convert::name(host, "host")?, None),
        Some(Subject::Instance(instance)) => {
            let row = instances::report(node, &pb::InstanceRequest { instance, ..Default::default() })?;
            (convert::name(row.owner.clone(), "owner")?, Some(row))
        }
        None => return Err(Error::missing_field("subject")),
    };
    let found = node.controller.replica().read(|state| hosts::known(state, &host).cloned())?;
    let needle = match &instance {
        Some(row) => InstanceId(convert::uuid(row.id.clone(), "instance")?).to_string(),
        None => host.to_string(),
    };
    let mut events = node.controller.replica().read(|state| events_naming(state, &needle));
    events.retain(|record| record.event.is_known_in(Version(request.known_version)));
    let protection = Protection::recent(node).await?;
    Ok(pb::ExplainReply {
        host: Some(hosts::report(node, &protection, found)),
        instance,
        fences: fences::kept(node, Some(&host))?.into_iter().map(Into::into).collect(),
        events: events.into_iter().map(Into::into).collect(),
    })
}

/// Returns the newest kept events that name a host or an instance, oldest first.
fn events_naming(state: &State, name: &str) -> Vec<EventRecord> {
    let names = |record: &&EventRecord| {
        let description = record.event.to_string();
        description
            .split(|letter: char| !(letter.is_ascii_alphanumeric() || "-_.".contains(letter)))
            .any(|word| word.trim_end_matches('.') == name)
    };
    let mut events_naming: Vec<EventRecord> = state.events_from(0).filter(names).cloned().collect();
    events_naming.drain(..events_naming.len().saturating_sub(EVENTS_MAX));
    events_naming
}
