//! Forms for locations, and the values that they share with segments.

use quorumfence_machine::Segment;
use quorumfence_node_client::Failure;

use crate::api::console::form::{Field, Form, Kind, reason};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::segments;

const BACK: &str = "/locations";

const MEANING: &str = "Its segments inherit these values, unless they have their own.";

/// Returns the fields for what a location passes on, in the order of `INHERITABLE`.
pub(super) fn inheritable(is_enabled: bool, failure_threshold: u32, evacuates: bool) -> [Field; 3] {
    [
        Field::switch("haEnabled", "High availability", is_enabled).help("While it is off, no host is fenced."),
        Field::new("failureThreshold", "Failure threshold", Kind::Number(1, u32::MAX.into()))
            .value(failure_threshold)
            .help("A host that is only silent is fenced after this many check intervals."),
        Field::switch("evacuationEnabled", "Evacuation", evacuates)
            .help("While it is off, the guests of a fenced host stay down."),
    ]
}

pub(super) fn create() -> Form {
    let usual = Segment::default();
    Form::new("Create location", BACK, segments::create_location)
        .says(MEANING)
        .fields([Field::new("name", "Name", Kind::Text).required()])
        .fields(inheritable(usual.policy.enabled, usual.failure_threshold, usual.evacuation_enabled))
}

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let location = request.snapshot.state.locations().find(|row| row.id.as_str() == request.parameter("location"));
    let location = location.ok_or_else(|| not_found("location"))?;
    let name = &location.id;
    Ok(match request.parameter("action") {
        "edit" => Form::new(format!("Edit location {name}"), BACK, segments::set_location)
            .says(MEANING)
            .edits(inheritable(location.enabled, location.failure_threshold, location.evacuation_enabled))
            .fields([reason()]),
        "delete" => Form::new(format!("Delete location {name}"), BACK, segments::delete_location).dangerous(name),
        _ => return Err(not_found("action")),
    })
}
