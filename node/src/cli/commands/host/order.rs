//! The wait for the change of power that an operator's order causes.

use std::time::Duration;

use quorumfence_machine::{Event, EventRecord, Fence, HostEvent, HostId, HostState, Millis, Power, Stage, Version};
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::view::host::HostView;
use quorumfence_node_client::view::required_field;
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_proto::pb;
use tokio::time::{Instant, sleep};

use super::{POLL_INTERVAL, record, shown};

/// Waits until a committed order has switched the host's power, and returns the event that says so.
pub(super) async fn wait(
    client: &mut Client,
    host: &HostId,
    at: u64,
    delay: Millis,
    power: Power,
) -> Result<Event, Failure> {
    let _progress = waiting("waiting for the host's fencing devices");
    let deadline = Instant::now() + Duration::from(delay) + client.limit();
    // The client's own message would say that nothing was done.
    let unknown = |failure: Failure| Failure {
        message: format!(
            "the order is committed (log #{at}), but its result cannot be read; see 'quorumfence explain host {host}'"
        ),
        ..failure
    };
    loop {
        let shown = shown(client, host).await.map_err(unknown)?;
        let record = record(&shown)?;
        let is_fencing =
            power == Power::Off && record.life.order.is_some() && !matches!(record.state, HostState::Fenced { .. });
        if !is_fencing && !record.life.power.is_some_and(|job| job.power == power && job.by_operator) {
            return result(host, power, events_from(client, at).await.map_err(unknown)?);
        }
        let fence: Option<Fence> = shown.fence.map(from_proto).transpose()?;
        let needs_person = fence.is_some_and(|fence| fence.stage == Stage::NeedsHuman);
        if needs_person || Instant::now() >= deadline {
            // The leader's reasons are about fencing and admission, not about a power-on.
            if power == Power::On {
                return Err(unfinished(host, power, false));
            }
            let events = events_from(client, at).await.map_err(unknown)?;
            let causes = obstacles(host, required_field(shown.host)?, &events)?;
            return Err(Failure { causes, ..unfinished(host, power, needs_person) });
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the kept events from a log entry on.
pub(in super::super) async fn events_from(client: &mut Client, at: u64) -> Result<Vec<Event>, Failure> {
    let request = pb::EventListRequest { from: 0, follow: false, known_version: Version::NEWEST.0 };
    let mut rows = rpc!(client.read, event_list, request)?;
    let mut events = Vec::new();
    while let Some(row) = rows.message().await? {
        if row.at >= at {
            events.push(from_proto::<_, EventRecord>(row)?.event);
        }
    }
    Ok(events)
}

/// Finds how an order ended among the events that followed it.
fn result(name: &HostId, power: Power, events: Vec<Event>) -> Result<Event, Failure> {
    let mut failure = Failure::new(
        Exit::Conflict,
        format!(
            "the order to power host {name} {power} was cancelled or overtaken; see 'quorumfence explain host {name}'"
        ),
    );
    for event in events {
        if power == Power::Off && matches!(&event, Event::HostFenced { host, .. } if host == name) {
            return Ok(event);
        }
        let Event::HostChanged { host, what } = &event else { continue };
        if host != name {
            continue;
        }
        if *what == HostEvent::PowerChanged(power) {
            return Ok(event);
        } else if matches!(what, HostEvent::PowerFailed { .. }) {
            failure =
                Failure::new(Exit::Failed, format!("{event}; check its devices with 'quorumfence fence test {name}'"));
        } else if matches!(what, HostEvent::OrderLapsed | HostEvent::FenceWithdrawn { .. }) {
            failure = Failure::new(Exit::Held, event.to_string());
        }
    }
    Err(failure)
}

/// Returns what holds an order back: the leader's reasons, a pause, and the last failed attempt.
fn obstacles(name: &HostId, report: pb::HostReport, events: &[Event]) -> Result<Vec<String>, Failure> {
    let pause = report.paused_fence.as_ref().map(|paused| paused.why.clone());
    let mut causes = HostView::of(report)?.reasons;
    causes.extend(pause.filter(|why| !causes.contains(why)));
    let attempt = events.iter().rfind(|event| matches!(event, Event::FenceAttemptFailed { host, .. } if host == name));
    causes.extend(attempt.map(ToString::to_string));
    Ok(causes)
}

fn unfinished(host: &HostId, power: Power, needs_person: bool) -> Failure {
    let cancel = format!("'quorumfence fence cancel {host}' takes it back");
    match power {
        Power::Off if needs_person => Failure::new(
            Exit::Held,
            format!("no fencing level could prove host {host} off. The order stands and is retried; {cancel}"),
        ),
        Power::Off => {
            Failure::new(Exit::TimedOut, format!("host {host} is not proven off yet. The order stands; {cancel}"))
        }
        Power::On => Failure::new(
            Exit::TimedOut,
            format!("host {host} is not powered on yet. The order stands; see 'quorumfence host power status {host}'"),
        ),
    }
}
