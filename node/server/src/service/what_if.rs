//! The what-if analysis: a forecast of the consequences if some hosts died now.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::protection::{Outlook, assess_loss_with_findings, assess_partial_failure};
use quorumfence_machine::{Destination, HostId, HostLabel, PartialFailure, what_if_without};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};

use super::placement::broken_rules;
use super::protection::Protection;
use super::{Caller, Error, Node, hosts, servers, view};

/// The planner's work grows with the guests of these hosts times the size of their segments.
const HOSTS_MAX: usize = 64;

/// Runs the planner on a copy of the state, so that it delays no entry.
pub async fn show<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::WhatIfRequest,
) -> Result<pb::WhatIfReply, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    let protection = Protection::now(node).await?;
    let planned = tokio::task::spawn_blocking(move || of(&protection, request)).await;
    planned.map_err(|error| Error::Internal(error.to_string()))?
}

pub(crate) fn of(protection: &Protection, request: pb::WhatIfRequest) -> Result<pb::WhatIfReply, Error> {
    let Protection { state, listing, observations, .. } = protection;
    let named = request.hosts.into_iter().map(|name| convert::name(name, "hosts"));
    let mut lost = named.collect::<Result<BTreeSet<HostId>, _>>()?;
    if let Some(label) = convert::optional::<_, HostLabel>(request.label, "label")? {
        let labelled = Vec::from_iter(state.hosts().filter(|host| label.is_in(&host.life.labels)));
        if labelled.is_empty() {
            return Err(Error::NotFound(format!(
                "no host has the label {label}; 'quorumfence host list -o wide' shows the labels"
            )));
        }
        lost.extend(labelled.into_iter().map(|host| host.id.clone()));
    }
    if !(1..=HOSTS_MAX).contains(&lost.len()) {
        return Err(Error::InvalidArgument(format!("name 1 to {HOSTS_MAX} hosts")));
    }
    lost.iter().try_for_each(|id| hosts::known(state, id).map(drop))?;
    let servers = servers::all(state, &listing.servers);
    let losses = what_if_without(state, &lost, &observations.unusable_targets(state));
    let assessment = assess_loss_with_findings(state, observations, &protection.health.findings, &lost);
    let mut places = BTreeMap::new();
    for (guest, to) in losses.iter().flat_map(|loss| &loss.guests) {
        let target = if let Some(Destination::Host { host, .. }) = to { Some(host.clone()) } else { None };
        places.insert(guest.id, target);
    }
    let losses = losses.into_iter().map(|loss| {
        let host = loss.host;
        let guests = Vec::from_iter(loss.guests.iter().map(|(guest, _)| guest.id));
        let mut message = view::what_if::message(state, loss);
        for (row, guest) in message.guests.iter_mut().zip(guests) {
            row.broken_rules = broken_rules(state, guest, &places);
        }
        if let Some(fence) = assessment.hosts.get(&host.id) {
            message.held = if let Outlook::Blocked(why) = fence.overall() { Some(why.text.clone()) } else { None };
            message.fence = Some(fence.into());
        }
        if lost.len() == 1 && host.up_boot().is_some() {
            let outlook = |failure| assess_partial_failure(state, observations, &assessment, host, failure);
            message.partial_failures = PartialFailure::ALL.map(|failure| (failure, outlook(failure)).into()).into();
        }
        message.forecasts =
            assessment.guests.iter().filter(|(_, guest)| guest.host == host.id).map(Into::into).collect();
        if message.is_nova {
            let there = servers.iter().filter(|server| *server.host == host.id && server.is_live());
            message.servers = there.map(|server| server.message(state, listing.stale.is_some())).collect();
            message.stale.clone_from(&listing.stale);
        }
        message
    });
    Ok(pb::WhatIfReply { losses: losses.collect() })
}
