//! Forms for placement rules and start orders.

use std::collections::BTreeSet;

use quorumfence_machine::{InstanceId, State};
use quorumfence_node_client::operation::rule::KINDS;
use quorumfence_node_client::view::rule::RuleView;
use quorumfence_node_client::{Failure, duration};

use crate::api::console::form::{Field, Form, Kind, reason};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::placement;
use crate::service::placement::rule_reports;

const BACK: &str = "/rules";

fn fields() -> [Field; 9] {
    [
        Field::choice("kind", "Kind", KINDS).value(KINDS[0]).required().help(
            "The guests run on different hosts (apart), on one host (together), on hosts with a label (hosts), or start \
             after others (order).",
        ),
        Field::new("guests", "Guests", Kind::List).required().help("Names or UUIDs, separated by commas."),
        Field::new("hard", "Hard: a guest stays down rather than break the rule", Kind::Checkbox),
        Field::new("domain", "Failure domain", Kind::Text).help("For apart: a label's key such as rack, in which the hosts must differ."),
        Field::new("label", "Label", Kind::Text).help("For hosts: such as licence=oracle."),
        Field::new("after", "After", Kind::List).help("For order: the guests that come first."),
        Field::new("waitForAgent", "For order: wait until their guest agents answer", Kind::Checkbox),
        Field::new("delayMs", "Delay", Kind::Duration).help("For order: how long they must have been ready, such as 30s."),
        Field::new("timeoutMs", "Timeout", Kind::Duration).help("For order: the longest wait. Empty is 5m."),
    ]
}

pub(super) fn create() -> Form {
    Form::new("Create rule", BACK, placement::create_rule)
        .fields([Field::new("name", "Name", Kind::Text).required()])
        .fields(fields())
        .fields([reason()])
}

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let state = &request.snapshot.state;
    let name = request.parameter("rule");
    let report =
        rule_reports(state).into_iter().find(|report| report.rule.as_ref().is_some_and(|rule| rule.id == name));
    let rule = RuleView::of(report.ok_or_else(|| not_found("rule"))?)?;
    Ok(match request.parameter("action") {
        "edit" => {
            let filled = fields().into_iter().zip(values(state, &rule)).map(|(field, value)| field.value(value));
            Form::new(format!("Edit rule {name}"), BACK, placement::set_rule).fields(filled).fields([reason()])
        }
        "delete" => Form::new(format!("Delete rule {name}"), BACK, placement::delete_rule)
            .says(format!("It says that {}.", rule.text))
            .fields([reason()]),
        _ => return Err(not_found("action")),
    })
}

/// In the order of [`fields`].
fn values(state: &State, view: &RuleView) -> [String; 9] {
    let checked = |is_on| if is_on { "on".into() } else { String::new() };
    let time = |millis: Option<u64>| millis.filter(|millis| *millis > 0).map(duration::written).unwrap_or_default();
    [
        view.kind.into(),
        listed(state, &view.rule.guests, &view.guests),
        checked(view.hard),
        view.domain.clone().unwrap_or_default(),
        view.label.clone().unwrap_or_default(),
        view.rule.start_order().map(|order| listed(state, &order.awaited, &view.after)).unwrap_or_default(),
        checked(view.wait_for_agent),
        time(view.delay_ms),
        time(view.timeout_ms),
    ]
}

/// A list is split at commas and spaces, so a guest whose name has either is given by its UUID.
fn listed(state: &State, guests: &BTreeSet<InstanceId>, names: &[String]) -> String {
    let words = guests.iter().map(|id| {
        let name = state.guest_name(id);
        if names.contains(&name) && !name.contains([',', ' ']) { name } else { id.to_string() }
    });
    Vec::from_iter(BTreeSet::from_iter(words)).join(", ")
}
