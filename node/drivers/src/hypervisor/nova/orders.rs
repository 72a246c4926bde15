//! What became of an order to evacuate whose migration record is still `accepted`.
//!
//! That record alone says nothing. It stays `accepted` while the order waits on the message bus, but also for good if
//! the conductor fails. From then on the conductor gives each new order the oldest such record, so the newest one never
//! changes. The server's action `evacuate` has the truth:
//!
//! | its events | the order |
//! | --- | --- |
//! | none, or the conductor's without an error | may still be queued |
//! | the conductor's has failed while it sent the order on | may still be queued |
//! | the conductor's has failed earlier | is over, and reached no target |
//! | a target's has begun | is at that target |
//! | a target's has failed | is over, and the guest may run there |

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use quorumfence_machine::{Ending, InstanceId, TargetAttempt};
use serde::Deserialize;
use tokio::time::Instant;

use super::Nova;
use super::messages::{Migration, OneServer, Server};
use super::questions::host_id;
use super::restart::Actions;
use super::session::Error;
use crate::hypervisor::describe::one_line;
use crate::order::EvacuationStatus;

/// An ordinary order has reached its target by then, and costs no further request.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A server that nobody has polled for this long is forgotten.
const RETENTION: Duration = Duration::from_secs(600);

/// More open orders for one server are left to an operator.
const OPEN_MAX: usize = 8;

#[derive(Deserialize)]
struct OneAction {
    #[serde(rename = "instanceAction")]
    action: ActionEvents,
}

#[derive(Deserialize)]
struct ActionEvents {
    #[serde(default)]
    events: Vec<ActionEvent>,
}

#[derive(Debug, Deserialize)]
pub(super) struct ActionEvent {
    event: String,
    /// `Success` or `Error`, once it has ended.
    result: Option<String>,
    /// From microversion 2.62 on.
    host: Option<String>,
    /// Of one that failed, from microversion 2.84 on.
    pub(super) details: Option<String>,
    traceback: Option<String>,
}

/// When the actions of each server are read next.
#[derive(Default)]
pub(super) struct OrderChecks(Mutex<BTreeMap<InstanceId, Instant>>);

impl OrderChecks {
    /// Returns whether it is time to read a server's actions. The first call for a server only starts its timer.
    pub(super) fn is_due(&self, server: InstanceId) -> bool {
        let mut next = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        next.retain(|_, due| now < *due + RETENTION);
        let due = next.entry(server).or_insert(now + CHECK_INTERVAL);
        if now < *due {
            return false;
        }
        *due = now + CHECK_INTERVAL;
        true
    }
}

/// How far one order has come.
#[derive(Debug, PartialEq, Eq)]
enum Order {
    Pending,
    FailedInConductor,
    AtTarget { host: Option<String>, has_failed: bool },
}

fn order_of(events: &[ActionEvent]) -> Order {
    let has_failed = |event: &ActionEvent| event.result.as_deref() == Some("Error");
    if let Some(event) = events.iter().find(|event| event.event == "compute_rebuild_instance") {
        return Order::AtTarget { host: event.host.clone(), has_failed: has_failed(event) };
    }
    match events.iter().find(|event| event.event == "rebuild_server") {
        Some(event) if has_failed(event) && !may_have_been_sent(event) => Order::FailedInConductor,
        Some(_) | None => Order::Pending,
    }
}

/// The message bus may deliver an order although it has reported an error to the conductor.
fn may_have_been_sent(event: &ActionEvent) -> bool {
    let is_from_sending = event.traceback.as_deref().is_some_and(|frames| frames.contains("compute/rpcapi.py"));
    is_from_sending || event.details.as_deref().is_some_and(|details| details.contains("MessageDelivery"))
}

/// Judges the open orders of a server, newest first. `newest` is the number of the last one's record.
fn judge(orders: &[Order], newest: u64, server: &Server) -> EvacuationStatus {
    let Some((last, earlier)) = orders.split_first() else { return EvacuationStatus::Moving };
    if earlier.iter().any(|order| *order != Order::FailedInConductor) {
        return EvacuationStatus::Moving;
    }
    match last {
        Order::Pending => EvacuationStatus::Moving,
        // Only when it finds no host does the conductor end the server's task.
        Order::FailedInConductor if server.is_broken() && server.task_state.is_none() => {
            EvacuationStatus::Ended(Ending::NoHost(newest))
        }
        Order::FailedInConductor => EvacuationStatus::Ended(Ending::OrderFailed(newest)),
        Order::AtTarget { host, has_failed } => {
            let Some(target) = host.as_deref().and_then(host_id) else { return EvacuationStatus::Moving };
            let mut attempt =
                TargetAttempt { migration: newest, target, has_failed: *has_failed, fault: String::new() };
            if !has_failed {
                return EvacuationStatus::Arriving(attempt);
            }
            if let Some(fault) = &server.fault {
                attempt.fault = one_line(&fault.message);
            }
            EvacuationStatus::Ended(Ending::Stranded(attempt.into()))
        }
    }
}

impl Nova {
    /// Returns the status of the orders that have these records. The records MUST have been read before this call: Nova
    /// writes an order's action first, so each of them then has one.
    pub(super) async fn status_of_orders(
        &self,
        server: &Server,
        open: &[&Migration],
    ) -> Result<EvacuationStatus, Error> {
        let Some(newest) = open.iter().map(|record| record.id).max() else { return Ok(EvacuationStatus::Moving) };
        if open.len() > OPEN_MAX {
            return Ok(EvacuationStatus::Moving);
        }
        let actions: Actions = self.session.get(&format!("/servers/{}/os-instance-actions", server.id)).await?;
        let mut orders = Vec::new();
        for action in actions.rows.iter().filter(|action| action.kind == "evacuate").take(open.len()) {
            orders.push(order_of(&self.events_of(&server.id, &action.request_id).await?));
        }
        // The conductor may have given up since the server was read, and only the server shows that it found no host.
        if orders.first() == Some(&Order::FailedInConductor) {
            let OneServer { server } = self.session.get(&format!("/servers/{}", server.id)).await?;
            return Ok(judge(&orders, newest, &server));
        }
        Ok(judge(&orders, newest, server))
    }

    /// Returns the events of one action on a server.
    pub(super) async fn events_of(&self, server: &str, request: &str) -> Result<Vec<ActionEvent>, Error> {
        let OneAction { action } =
            self.session.get(&format!("/servers/{server}/os-instance-actions/{request}")).await?;
        Ok(action.events)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::server;
    use super::*;

    fn status(server: &Server, orders: &[Value]) -> EvacuationStatus {
        let order = |events: &Value| order_of(&serde_json::from_value::<Vec<ActionEvent>>(events.clone()).unwrap());
        judge(&Vec::from_iter(orders.iter().map(order)), 9, server)
    }

    fn conductor(result: Option<&str>, details: &str) -> Value {
        json!({"event": "rebuild_server", "host": "ctl", "result": result, "details": details})
    }

    #[test]
    fn an_order_is_over_only_if_the_conductor_has_failed_before_it_sent_it_on() {
        let rebuilding = server("cmp-1", "active", Some("rebuilding"));
        let timed_out = json!([conductor(Some("Error"), "MessagingTimeout")]);
        assert_eq!(
            status(&rebuilding, std::slice::from_ref(&timed_out)),
            EvacuationStatus::Ended(Ending::OrderFailed(9))
        );
        let in_sending =
            json!({"event": "rebuild_server", "result": "Error", "traceback": "File nova/compute/rpcapi.py"});
        for queued in [
            json!([]),
            json!([conductor(None, "")]),
            json!([conductor(Some("Success"), "")]),
            json!([conductor(Some("Error"), "MessageDeliveryFailure")]),
            json!([in_sending]),
        ] {
            assert_eq!(status(&rebuilding, std::slice::from_ref(&queued)), EvacuationStatus::Moving, "{queued}");
            assert_eq!(status(&rebuilding, &[timed_out.clone(), queued]), EvacuationStatus::Moving);
        }
    }

    #[test]
    fn an_order_that_got_an_older_record_is_judged_by_its_own_events() {
        let broken = server("cmp-1", "error", None);
        let no_host = json!([conductor(Some("Error"), "No valid host was found.")]);
        assert_eq!(status(&broken, &[no_host]), EvacuationStatus::Ended(Ending::NoHost(9)));

        let at_target = |result: Option<&str>| json!([conductor(Some("Success"), ""), {"event": "compute_rebuild_instance", "host": "Cmp-2", "result": result}]);
        let begun =
            TargetAttempt { migration: 9, target: "cmp-2".parse().unwrap(), has_failed: false, fault: String::new() };
        assert_eq!(status(&broken, &[at_target(None)]), EvacuationStatus::Arriving(begun.clone()));
        let failed = Ending::Stranded(TargetAttempt { has_failed: true, ..begun }.into());
        assert_eq!(status(&broken, &[at_target(Some("Error"))]), EvacuationStatus::Ended(failed));
    }
}
