//! Forms that act on an instance.

use quorumfence_machine::{PRIORITY_MAX, RESTARTS_MAX};
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::migration::DEFAULT_URI;

use crate::api::console::form::{Field, Form, Kind, reason};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::instances;

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let row = request.instance()?;
    let (name, back, details) = (&row.name, format!("/instances/{}", row.id), row.details.as_deref());
    let restarts = details.and_then(|details| details.max_restarts).map(|most| most.to_string());
    Ok(match request.parameter("action") {
        "edit" => Form::new(format!("Edit {name}"), back, instances::set)
            .edits([
                Field::switch("haEnabled", "Protection", row.ha_enabled).help("Whether it is recovered when it or its host fails."),
                Field::new("priority", "Priority", Kind::Number(0, PRIORITY_MAX.into())).value(row.priority).help("Higher starts first."),
                Field::new("maxRestartAttempts", "Restart attempts", Kind::Number(0, RESTARTS_MAX.into()))
                    .value(restarts.unwrap_or_default())
                    .help("Restarts in place within an hour, before it is moved. The cluster's setting applies until you give one."),
                Field::switch("heartbeat", "Heartbeat", details.is_some_and(|details| details.heartbeat))
                    .help("Restarts it when its guest agent stops answering and it does no I/O."),
                Field::switch("copyState", "State copies", details.is_none_or(|details| !*details.refuses_copies))
                    .help("The cluster keeps a sealed copy of its TPM state and UEFI variables, so that it can start on other hosts."),
                Field::switch("clusterAutostart", "Autostart", details.is_some_and(|details| details.autostart)),
                reason(),
            ])
            .based_on(Vec::from_iter(row.tracking.requests.iter().map(|request| request.token))),
        "start" => Form::new(format!("Start {name}"), back, instances::start).fields([reason()]),
        "stop" => Form::new(format!("Stop {name}"), back, instances::stop)
            .says("It is shut down, and stays down until somebody starts it.")
            .fields([Field::new("force", "Destroy it instead of shutting it down", Kind::Checkbox)])
            .dangerous(name),
        "move" => Form::new(format!("Move {name}"), back, instances::migrate)
            .says("It moves to another host with its TPM state and UEFI variables, by live migration if it runs.")
            .fields([
                Field::new("to", "Target", Kind::Text).help("Leave it empty for the host with the most free memory."),
                Field::new("uri", "Migration URI", Kind::Text).value(DEFAULT_URI),
                Field::new("tls", "Encrypt the migration with TLS", Kind::Checkbox),
                reason(),
            ]),
        _ => return Err(not_found("action")),
    })
}
