//! Forms that act on an instance.

use quorumfence_machine::{PRIORITY_MAX, RESTARTS_MAX, StateKind};
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::migration::DEFAULT_URI;
use quorumfence_node_client::operation::restored;

use crate::api::console::form::{Field, Form, Kind, reason};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::console::pages::instances::without_protection;
use crate::api::web::actions::instances;

/// Guests in one form. Each is a log entry, and a box in the request's body.
const SEVERAL_MAX: usize = 200;

pub(super) fn protect_several(request: &PageRequest) -> Form {
    let guests = without_protection(request);
    let shown = &guests[..guests.len().min(SEVERAL_MAX)];
    let boxes = shown.iter().map(|row| (row.id.to_string(), format!("{} on {}", row.name, row.owner)));
    let running = shown.iter().filter(|row| row.state.dies_with_its_owner()).map(|row| row.id.to_string());
    let field = Field::new("guests", "Guests", Kind::Checklist(boxes.collect()));
    let mut form = Form::new("Protect guests", "/instances", instances::protect_several)
        .says("The checked guests are recovered when they or their hosts fail. Those that run are checked already.")
        .fields([field.value(Vec::from_iter(running).join(" ")).required(), reason()])
        .based_on(Vec::from_iter(shown.iter().map(|row| row.id)));
    if guests.len() > shown.len() {
        form = form
            .says(format!("These are the first {SEVERAL_MAX} of {}; the others follow once you save.", guests.len()));
    }
    form
}

pub(super) fn confirm_disks(request: &PageRequest) -> Form {
    let guests = Vec::from_iter(request.snapshot.state.instances().filter(|guest| guest.is_unconfirmed()));
    let boxes =
        Vec::from_iter(guests.iter().take(SEVERAL_MAX).map(|guest| (guest.id.to_string(), restored::describe(guest))));
    let help = format!("These are {} of the {} that wait.", boxes.len(), guests.len());
    Form::new("Confirm disks", "/instances", instances::confirm_disks)
        .says(restored::MEANING)
        .says(help)
        .fields([Field::new("guests", "Guests", Kind::Checklist(boxes.clone())).required(), reason()])
        .based_on(boxes)
}

/// It also dismisses a server of Nova, which is not in the registry.
fn forget(request: &PageRequest) -> Result<Form, Failure> {
    let id = request.parameter("instance").parse().map_err(|_| not_found("guest"))?;
    let form = match request.snapshot.state.instance(&id) {
        Some(row) => Form::new(format!("Forget {}", row.name), "/instances", instances::forget)
            .says("The cluster deletes its copy of the definition. Nothing is changed on any host."),
        None => Form::new(format!("Dismiss server {id}"), "/instances", instances::forget)
            .says("It is not shown as down any more, and is not restarted. Nothing is changed in Nova."),
    };
    // The operation itself asks for the name.
    Ok(form.asks_why())
}

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    if request.parameter("action") == "forget" {
        return forget(request);
    }
    let row = request.instance()?;
    let (name, back, details) = (&row.name, format!("/instances/{}", row.id), row.details.as_deref());
    let restarts = details.and_then(|details| details.max_restarts).map(|most| most.to_string());
    let may_lose = details.iter().flat_map(|details| &details.may_lose).map(|kind| kind.name());
    Ok(match request.parameter("action") {
        "edit" => Form::new(format!("Edit {name}"), back, instances::set)
            .edits([
                Field::switch("haEnabled", "Protection", row.ha_enabled).help("Whether it is recovered when it or its host fails."),
                Field::new("priority", "Priority", Kind::Number(0, PRIORITY_MAX.into())).value(row.priority).help("Higher starts first."),
                Field::new("maxRestartAttempts", "Restart attempts", Kind::Number(0, RESTARTS_MAX.into()))
                    .value(restarts.unwrap_or_default())
                    .unset_by("unsetMaxRestartAttempts")
                    .help("Restarts in place within an hour, before it is moved. While it is empty, the cluster's setting applies."),
                Field::switch("heartbeat", "Heartbeat", details.is_some_and(|details| details.heartbeat))
                    .help("Restarts it when its guest agent stops answering and it does no I/O."),
                Field::switch("copyState", "State copies", details.is_none_or(|details| !*details.refuses_copies))
                    .help("The cluster keeps a sealed copy of its TPM state and UEFI variables, so that it can start on other hosts."),
                Field::switch("clusterAutostart", "Autostart", details.is_some_and(|details| details.autostart)),
                Field::checklist("mayLose", "A recovery may leave behind", StateKind::ALL.map(StateKind::name), may_lose)
                    .help("What exists only on its host. Without your consent, such a guest waits for that host."),
                reason(),
            ])
            .based_on(Vec::from_iter(row.tracking.requests.iter().map(|request| request.token))),
        "define" => Form::new(format!("Correct the definition of {name}"), back, instances::define)
            .says("Paste what 'quorumfence instance export' prints, with your corrections. It may drop storage, and add none.")
            .fields([Field::new("definition", "Definition", Kind::Lines).required(), reason()]),
        "start" => Form::new(format!("Start {name}"), back, instances::start).says("If its host is fenced, it starts on another one, and is protected from then on.").fields([reason()]),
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
