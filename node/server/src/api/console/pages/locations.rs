//! The list of locations.

use quorumfence_machine::{LocationPolicy, State};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::segment::{INHERITABLE, SegmentView};

use super::PageRequest;
use crate::api::console::page::{ActionKind, Cell, Page, switch, text};

pub(in crate::api::console) fn list(request: &PageRequest) -> Result<Page, Failure> {
    let state = &*request.snapshot.state;
    let columns = ["Location", "HA", "Threshold", "Evacuation", "Segments", "Actions"];
    let empty =
        "There is no location yet. A location passes its HA switch, threshold and evacuation on to its segments.";
    let block =
        request.sortable("", &columns, Vec::from_iter(state.locations()), |location| row(state, location), empty);
    Ok(Page {
        actions: vec![ActionKind::Form.to("Create location", "/cluster/new-location")],
        ..Page::new("Locations", vec![block])
    })
}

fn row(state: &State, location: &LocationPolicy) -> Vec<Cell> {
    let id = &location.id;
    let members = state.segments().filter(|segment| segment.policy.location.as_ref() == Some(id));
    let members = Vec::from_iter(members.map(|segment| member(&SegmentView::from(segment.clone()))));
    let mut buttons = vec![ActionKind::Form.to("Edit", format!("/locations/{id}/edit"))];
    buttons.extend(members.is_empty().then(|| ActionKind::Danger.to("Delete", format!("/locations/{id}/delete"))));
    let segments = if members.is_empty() { "none; edit a segment to put it here".into() } else { members.join(", ") };
    vec![
        text(id),
        switch(location.enabled),
        text(location.failure_threshold),
        switch(location.evacuation_enabled),
        text(segments).to("/segments"),
        Cell::buttons(buttons),
    ]
}

/// Names a segment, and the values that a change of its location does not reach.
fn member(segment: &SegmentView) -> String {
    let own =
        Vec::from_iter(INHERITABLE.iter().map(|(name, _)| *name).filter(|name| !segment.inherited.contains(name)));
    if own.is_empty() { segment.name.to_string() } else { format!("{} (own {})", segment.name, own.join(", ")) }
}
