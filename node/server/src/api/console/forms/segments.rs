//! Forms for segments.

use std::ops::RangeInclusive;

use quorumfence_machine::definitions::DefinitionOptions;
use quorumfence_machine::switches::{DomainKey, RecoverySwitch};
use quorumfence_machine::{self as machine, Millis, RecoveryMethod, Reserve, Segment, State};
use quorumfence_node_client::view::segment::{INHERITABLE, SegmentView};
use quorumfence_node_client::{Failure, segment_options};

use super::locations;
use crate::api::console::form::{Field, Form, Kind, reason};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::segments::{self, PLATFORMS};

const BACK: &str = "/segments";

/// Returns the values that a location can pass on, and marks those that it does.
fn inheritable(segment: &Segment) -> [Field; 3] {
    let view = SegmentView::from(segment.clone());
    let mut fields = locations::inheritable(view.ha_enabled, view.failure_threshold, view.evacuation_enabled);
    for (field, (name, _)) in fields.iter_mut().zip(INHERITABLE) {
        if let Some(location) = view.location.as_ref().filter(|_| view.inherited.contains(&name)) {
            field.label += &format!(" (from {location}, until you change it)");
        }
    }
    fields
}

fn location(state: &State, segment: &Segment) -> Vec<Field> {
    if state.locations().next().is_none() {
        return Vec::new();
    }
    let view = SegmentView::from(segment.clone());
    let names = std::iter::once(String::new()).chain(state.locations().map(|location| location.id.to_string()));
    let mut fields = vec![
        Field::new("location", "Location", Kind::OptionalChoice(names.collect()))
            .value(view.location.map(|id| id.to_string()).unwrap_or_default())
            .help("A segment that joins one keeps the values in which it differs from the defaults."),
    ];
    let own = Vec::from_iter(INHERITABLE.iter().map(|(name, _)| *name).filter(|name| !view.inherited.contains(name)));
    if !own.is_empty() {
        fields.push(Field::checklist("inherit", "Take these from the location", own, []));
    }
    fields
}

fn method(segment: &Segment) -> Field {
    Field::choice("method", "Recovery method", RecoveryMethod::ALL.map(RecoveryMethod::name))
        .value(segment.method.name())
        .help("auto uses ordinary hosts, reserved_host reserved ones; the other two try one kind first.")
}

/// Defines the fields of each section of the table of segment options.
macro_rules! fields {
    ($($section:ident { $($name:ident {
        stored { $($stored:tt)+ }
        given $given:tt flag $flag:tt site $site:tt
        rest { $(#[$description:meta])* key $key:tt: $type:ty }
        form { $($kind:ident($($argument:expr),+) $(, $help:expr)?)? }
        $($others:tt)*
    })* })*) => {
        enum Section {
            $($section,)*
        }

        impl Section {
            fn fields(self, segment: &Segment) -> Vec<Field> {
                let mut fields = Vec::new();
                match self {
                    $(Self::$section => {$(
                        // It stays unused in a row that has no field.
                        let _value = &segment.$($stored)+;
                        $(fields.push($kind($key, _value, $($argument),+)$(.help($help))?);)?
                    )*})*
                }
                fields
            }
        }
    };
}

segment_options!(fields);

// These are the kinds of field that a row can name.

fn switch(key: &'static str, is_on: &bool, label: &str) -> Field {
    Field::switch(key, label, *is_on)
}

fn duration(key: &'static str, time: &Millis, label: &str) -> Field {
    Field::duration(key, label, time.0)
}

fn number(key: &'static str, value: impl ToString, label: &str, range: RangeInclusive<u64>) -> Field {
    Field::new(key, label, Kind::Number(*range.start(), *range.end())).value(value)
}

fn text(key: &'static str, value: impl ToString, label: &str) -> Field {
    Field::new(key, label, Kind::Text).value(value)
}

fn list(key: &'static str, items: impl IntoIterator<Item = impl ToString>, label: &str) -> Field {
    Field::list(key, label, items)
}

fn placement(segment: &Segment) -> Vec<Field> {
    if segment.platform.is_nova() {
        // Nova places its own servers.
        return Vec::new();
    }
    [Section::Placement.fields(segment), Section::Planning.fields(segment)].concat()
}

fn definitions(state: &State, segment: &Segment) -> Vec<Field> {
    if segment.platform.is_nova() {
        return Vec::new();
    }
    let options = state.definition_options(&segment.id);
    vec![
        Field::switch("setAside", "Set leftover definitions aside", options.set_aside)
            .help(DefinitionOptions::SET_ASIDE_RISK),
        Field::switch("moveSnapshots", "Move snapshot records", options.move_snapshots)
            .help("Without this, a guest with a snapshot cannot be drained."),
        Field::duration(
            "migrateAtRebootMs",
            "Migrate before a reboot",
            state.all_switches_of(&segment.id).migrate_at_reboot.0.0,
        )
        .help("A host that reboots first live-migrates its protected guests, for at most this long. 0 is off."),
    ]
}

fn switches(state: &State, segment: &Segment) -> Field {
    let all = RecoverySwitch::ALL.iter().filter(|switch| segment.platform.is_nova() || !switch.is_only_for_nova());
    let on = state.switches_of(&segment.id).into_iter().map(RecoverySwitch::name);
    Field::checklist("recoverySwitches", "Recovery switches", all.map(|switch| switch.name()), on)
}

fn failure_domain(state: &State, segment: &Segment) -> Field {
    let key = DomainKey(state.all_switches_of(&segment.id).failure_domain.0);
    text("failureDomain", String::from(key), "Failure domain: off, or the key of a host label")
        .help("Hosts with the same value that go dark together count as one failure. It needs storage heartbeats.")
}

pub(super) fn create() -> Form {
    let platform = Field::choice("instances", "Guests", PLATFORMS.map(|(name, _)| name)).value(PLATFORMS[0].0);
    Form::new("Create segment", BACK, segments::create)
        .fields([Field::new("name", "Name", Kind::Text).required(), platform])
        .fields(inheritable(&Segment::default()))
        .fields(Section::Basic.fields(&Segment::default()))
        .fields([method(&Segment::default())])
}

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let state = &request.snapshot.state;
    let segment = request.parameter("segment").parse().ok().and_then(|id| state.segment(&id));
    let segment = segment.ok_or_else(|| not_found("segment"))?;
    let members = state.hosts().filter(|host| host.segment() == Some(&segment.id));
    let reserved = members.filter(|host| host.service.reserve == Reserve::Reserved).map(|host| &host.id);
    let reserved =
        Field::list("reservedHosts", "Reserved hosts", reserved).help("Kept free for the guests of a dead host.");
    Ok(match request.parameter("action") {
        "edit" => Form::new(format!("Edit segment {}", segment.id), BACK, segments::set)
            .edits(location(state, segment))
            .fields(inheritable(segment))
            .fields(Section::Basic.fields(segment))
            .fields([method(segment), switches(state, segment), failure_domain(state, segment)])
            .fields(Section::OptIn.fields(segment))
            .fields(definitions(state, segment))
            .fields(placement(segment))
            .fields([reserved, reason()]),
        "delete" => Form::new(format!("Delete segment {}", segment.id), BACK, segments::delete).dangerous(&segment.id),
        _ => return Err(not_found("action")),
    })
}
