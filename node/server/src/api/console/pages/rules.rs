//! The list of placement rules and start orders.

use quorumfence_node_client::Failure;
use quorumfence_node_client::view::rule::RuleView;

use super::PageRequest;
use crate::api::console::page::{ActionKind, Cell, Page, Tone, text};
use crate::service::placement::rule_reports;

pub(in crate::api::console) fn list(request: &PageRequest) -> Result<Page, Failure> {
    let rules = rule_reports(&request.snapshot.state).into_iter().map(RuleView::of).collect::<Result<Vec<_>, _>>()?;
    let columns = ["Rule", "Kind", "Meaning", "State", "Actions"];
    let empty = "There is no rule yet. Rules keep guests apart, together or on certain hosts, and order their starts.";
    let block = request.sortable("", &columns, rules, row, empty);
    Ok(Page {
        actions: vec![ActionKind::Form.to("Create rule", "/cluster/new-rule")],
        ..Page::new("Rules", vec![block])
    })
}

fn row(rule: &RuleView) -> Vec<Cell> {
    let name = &rule.name;
    let tone = match (&rule.broken, rule.hard) {
        (None, _) if rule.timeout_ms.is_some() => Tone::Plain,
        (None, _) => Tone::Ok,
        (Some(_), false) => Tone::Warn,
        (Some(_), true) => Tone::Bad,
    };
    let buttons = vec![
        ActionKind::Form.to("Edit", format!("/rules/{name}/edit")),
        ActionKind::Form.to("Delete", format!("/rules/{name}/delete")),
    ];
    vec![text(name), text(rule.kind), text(&rule.text), tone.cell(rule.state()), Cell::buttons(buttons)]
}
