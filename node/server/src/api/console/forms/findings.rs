//! Forms for findings.

use quorumfence_machine::protection::{Code, Scope};
use quorumfence_node_client::Failure;

use crate::api::console::form::{Field, Form, Kind, reason};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::findings;

const BACK: &str = "/findings";

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let code = Code::named(request.parameter("code")).ok_or_else(|| not_found("finding"))?;
    let subject = request.parameter("subject");
    let mut which = Vec::new();
    if code.scope() != Scope::Cluster {
        which.push(Field::new("subject", "Subject", Kind::Text).value(subject).help("Empty if it is for all."));
        which.push(
            Field::new("all", "For all subjects, later ones too", Kind::Checkbox).value(if subject.is_empty() {
                "on"
            } else {
                ""
            }),
        );
    }
    let known = request
        .snapshot
        .protection
        .findings
        .iter()
        .find(|finding| finding.code == code.name() && finding.subject == subject);
    let title = known.map_or(subject, |finding| &finding.name);
    Ok(match request.parameter("action") {
        "accept" => Form::new(format!("Accept {code} {title}").trim_end(), BACK, findings::accept)
            .says(code.meaning())
            .says(
                "An accepted finding fails no check and sends no notification. It protects no guest more than before.",
            )
            .fields(which)
            .fields([Field::new("lastsMs", "For", Kind::Duration).help("Such as 3d. Empty for no end.")])
            .asks_why(),
        "reopen" => Form::new(format!("Reopen {code} {title}").trim_end(), BACK, findings::reopen)
            .fields(which)
            .fields([reason()]),
        _ => return Err(not_found("action")),
    })
}
