//! Forms for notification targets. A URL or a secret goes in, and never comes back.

use quorumfence_machine::NotifyTarget;
use quorumfence_node_client::{Failure, duration};
use quorumfence_proto::pb::ClearTarget;

use crate::api::console::form::{Field, Form, Kind};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::targets;
use crate::notify::message::TOPICS;

const BACK: &str = "/settings";

/// Each protocol with the text of its button, and the help for its URL.
pub(in crate::api::console) const PROTOCOLS: [(&str, &str, &str); 6] = [
    ("webhook", "Add webhook", "It gets signed CloudEvents."),
    ("slack", "Add chat", "An incoming webhook of Slack, or of a service that copies them."),
    ("teams", "Add Teams", "The URL of a workflow that posts a webhook's cards to a channel."),
    ("google-chat", "Add Google Chat", "An incoming webhook of a space."),
    ("mail", "Add mail", "The relay: smtp://HOST, smtp+starttls://HOST or smtps://HOST."),
    ("heartbeat", "Add heartbeat", "A dead man's switch, which alarms when the cluster stops calling it."),
];

/// Returns the fields after the URL. `known` is the target that is edited.
fn fields(protocol: &str, stored: &ClearTarget, known: Option<&NotifyTarget>) -> Vec<Field> {
    let kept = if known.is_some() { "Empty keeps it. A new URL needs it again." } else { "" };
    let mut fields = match protocol {
        "webhook" => vec![Field::new("secret", "Signing key", Kind::Password).help(kept)],
        "mail" => vec![
            Field::new("from", "From", Kind::Text).value(&stored.from).required(),
            Field::new("to", "To", Kind::LineList)
                .value(stored.to.join("\n"))
                .required()
                .help("One address on each line."),
            Field::new("user", "User", Kind::Text).value(&stored.user),
            Field::new("secret", "Password", Kind::Password).help(kept),
        ],
        _ => Vec::new(),
    };
    if protocol == "heartbeat" {
        let every = stored.heartbeat_ms.map(duration::written).unwrap_or_default();
        fields.push(Field::new("everyMs", "Interval", Kind::Duration).value(every).help("Empty is 1m."));
    } else {
        let chosen = known.iter().flat_map(|target| &target.topics).map(String::as_str);
        fields.push(Field::checklist("topics", "Topics", TOPICS, chosen).help("With none checked, it gets all."));
        let repeat = stored.repeat_ms.map(duration::written).unwrap_or_default();
        let help = "While an incident waits for a person. Empty is 1h, and 0 is never.";
        fields.push(Field::new("repeatMs", "Remind every", Kind::Duration).value(repeat).help(help));
    }
    let help = "In PEM form, to trust beside the system's.";
    fields.push(Field::new("caPem", "CA certificates", Kind::Lines).value(&stored.ca_pem).help(help));
    fields
}

pub(in crate::api::console) fn create(request: &PageRequest) -> Result<Form, Failure> {
    let found = PROTOCOLS.into_iter().find(|(protocol, ..)| *protocol == request.parameter("protocol"));
    let (protocol, title, help) = found.ok_or_else(|| not_found("protocol"))?;
    Ok(Form::new(title, BACK, targets::create)
        .fields([Field::new("name", "Name", Kind::Text).required()])
        .fields([Field::new("url", "URL", Kind::Password).required().help(help)])
        .fields(fields(protocol, &ClearTarget::default(), None)))
}

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let snapshot = &request.snapshot;
    let target = snapshot.state.notify_targets().find(|target| target.id.as_str() == request.parameter("name"));
    let target = target.ok_or_else(|| not_found("target"))?;
    let name = &target.id;
    Ok(match request.parameter("action") {
        "test" => Form::new(format!("Send a test to {name}"), BACK, targets::send_test),
        "edit" => Form::new(format!("Edit target {name}"), BACK, targets::edit)
            .says(format!("It sends to {}.", target.destination))
            .fields([Field::new("url", "New URL", Kind::Password).help("Empty keeps it.")])
            .fields(fields(target.protocol(), &snapshot.clear_target(target).unwrap_or_default(), Some(target)))
            .based_on(&target.sealed),
        "remove" => Form::new(format!("Remove target {name}"), BACK, targets::remove)
            .says("It gets no further notification, also none that is waiting.")
            .dangerous(name),
        _ => return Err(not_found("action")),
    })
}
