//! Tests of an order that is repeated.

use std::time::Duration;

use quorumfence_machine::EvacuateWork;
use serde_json::json;
use tokio::net::TcpListener;

use super::troubles::{answer, nova_at, question};
use super::{ID, work};
use crate::order::{CallOutcome, Evacuator};

/// Serves a Nova whose last evacuation has this status, and whose scheduler has this state.
async fn serve(listener: TcpListener, last_attempt: &str, scheduler: &str) {
    let url = format!("http://{}/v2.1", listener.local_addr().unwrap());
    let catalog = json!([{"type": "compute", "endpoints": [{"interface": "public", "url": url}]}]);
    let record = json!({"id": 7, "uuid": "7", "instance_uuid": ID, "status": last_attempt,
        "migration_type": "evacuation", "source_compute": "cmp-1"});
    let service = |binary, state| json!({"host": "ctl", "binary": binary, "state": state});
    let services = [service("nova-conductor", "up"), service("nova-scheduler", scheduler)];
    let mut open = Vec::new();
    for _ in 0..20 {
        let (mut stream, path) = question(&listener).await;
        let (status, body) = match path.split('?').next().unwrap() {
            "/v3/auth/tokens" => (201, json!({"token": {"catalog": catalog}})),
            "/v2.1/" => (200, json!({"version": {"version": "2.100"}})),
            "/v2.1/os-migrations" => (200, json!({"migrations": [record]})),
            "/v2.1/os-services" => (200, json!({"services": services})),
            _ => (200, json!({"server": {"id": ID, "OS-EXT-SRV-ATTR:host": "cmp-1", "OS-EXT-STS:vm_state": "active"}})),
        };
        answer(&mut stream, status, &body.to_string()).await;
        open.push(stream);
    }
}

#[tokio::test]
async fn an_order_that_failed_in_the_conductor_is_not_repeated_until_the_scheduler_is_back() {
    for (last_attempt, scheduler, expected) in [
        ("accepted", "down", CallOutcome::NotSent),
        ("accepted", "up", CallOutcome::Taken),
        // Nova's list alone may be wrong, as when the clocks of its controllers differ.
        ("error", "down", CallOutcome::Taken),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let nova = nova_at(&listener.local_addr().unwrap().to_string());
        let retry = EvacuateWork { is_retry: true, ..work() };
        let send_deadline = true.into();
        tokio::select! {
            called = nova.evacuate(&retry, None, &send_deadline, Duration::from_secs(60)) => {
                assert_eq!(called, expected, "{last_attempt}, {scheduler}");
            }
            () = serve(listener, last_attempt, scheduler) => panic!("too many requests"),
        }
    }
}
