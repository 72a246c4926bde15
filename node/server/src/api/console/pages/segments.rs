//! The list of segments.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Host, Reserve, Segment, health};
use quorumfence_node_client::Failure;
use quorumfence_node_client::duration::written;
use quorumfence_node_client::view::dash;
use quorumfence_node_client::view::problem::named;
use quorumfence_node_client::view::segment::{INHERITABLE, SegmentView};

use super::{PageRequest, overview};
use crate::api::console::page::{ActionKind, Cell, Page, switch, text};

const COLUMNS: [&str; 11] = [
    "Segment",
    "Location",
    "HA",
    "Threshold",
    "Evacuation",
    "Method",
    "Guests",
    "Hosts",
    "Reserved",
    "May lose",
    "Actions",
];

/// Returns the values that a location can pass on, and marks those that it does.
fn inheritable(view: &SegmentView) -> [Cell; 3] {
    let threshold = text(format!("{} x {}", view.failure_threshold, written(view.check_interval_ms)));
    let mut cells = [switch(view.ha_enabled), threshold, switch(view.evacuation_enabled)];
    for (cell, (name, _)) in cells.iter_mut().zip(INHERITABLE) {
        if view.inherited.contains(&name) {
            cell.text += " (inherited)";
        }
    }
    cells
}

pub(in crate::api::console) fn list(request: &PageRequest) -> Result<Page, Failure> {
    let state = &*request.snapshot.state;
    let losses = health::losses(state, &request.snapshot.tolerances).into_iter();
    let losses = BTreeMap::from_iter(losses.map(|(segment, losses)| (&segment.id, losses)));
    let fragile = BTreeSet::from_iter(overview::indispensable_hosts(&request.snapshot).filter_map(Host::segment));
    let row = |segment: &&Segment| {
        let id = &segment.id;
        let view = SegmentView::from((*segment).clone());
        let members = Vec::from_iter(state.hosts().filter(|host| host.segment() == Some(id)));
        let reserved = members.iter().filter(|host| host.service.reserve == Reserve::Reserved);
        let reserved = named(&Vec::from_iter(reserved.map(|host| host.id.to_string())));
        let mut buttons = vec![ActionKind::Form.to("Edit", format!("/segments/{id}/edit"))];
        buttons.extend(members.is_empty().then(|| ActionKind::Danger.to("Delete", format!("/segments/{id}/delete"))));
        let [ha, threshold, evacuation] = inheritable(&view);
        vec![
            text(id).to(format!("/hosts?segment={id}")),
            view.location.map_or_else(|| text("-"), |location| text(location).to("/locations")),
            ha,
            threshold,
            evacuation,
            text(segment.method),
            text(view.instances),
            text(members.len()),
            text(dash(Some(reserved).filter(|names| !names.is_empty()))),
            if fragile.contains(id) { text(0) } else { text(dash(losses.get(id).map(|losses| losses.figure()))) },
            Cell::buttons(buttons),
        ]
    };
    let empty = "There is no segment yet. A segment is a group of hosts that take each other's guests.";
    let block = request.sortable("", &COLUMNS, Vec::from_iter(state.segments()), row, empty);
    Ok(Page {
        actions: vec![ActionKind::Form.to("Create segment", "/cluster/new-segment")],
        ..Page::new("Segments", vec![block])
    })
}
