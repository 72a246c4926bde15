//! Findings and forecasts: their page, and their parts of other pages.

use quorumfence_machine::InstanceId;
use quorumfence_machine::health::Finding;
use quorumfence_machine::protection::{Code, Outlook, Scope};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::finding::{FindingGroupView, FindingView, lead_in};
use quorumfence_node_client::view::protection::{ForecastView, OutlookView};
use quorumfence_proto::pb;

use super::PageRequest;
use crate::api::console::advice::Help;
use crate::api::console::page::{Action, ActionKind, Block, Cell, Note, Page, Tone, advice, encoded, sentence, text};
use crate::service::snapshot::Snapshot;

fn tone(state: &str) -> Tone {
    if state == "needs_person" { Tone::Bad } else { Tone::Idle }
}

/// Returns the page of a finding's subject.
fn page_of(snapshot: &Snapshot, code: &str, subject: &str) -> String {
    match Code::named(code).map(Code::scope).filter(|_| !subject.is_empty()) {
        Some(Scope::Host) if subject.parse().is_ok_and(|id| snapshot.state.host(&id).is_some()) => {
            format!("/hosts/{}", encoded(subject))
        }
        Some(Scope::Guest) => format!("/instances/{}", encoded(subject)),
        Some(Scope::Controller) => "/controllers".into(),
        Some(Scope::Segment) => "/segments".into(),
        Some(Scope::Rule) => "/rules".into(),
        Some(Scope::Target) => "/settings".into(),
        Some(Scope::Cluster | Scope::Host) | None => format!("/findings?code={}", encoded(code)),
    }
}

/// Returns the typed form of the advice in a view. Advice that none of the present findings gives is shown as words.
pub(super) fn help(snapshot: &Snapshot, lead_in: String, advice: &str) -> Help {
    let protection = &snapshot.protection;
    match protection.findings.iter().zip(&protection.health.findings).find(|(message, _)| message.advice == advice) {
        Some((_, finding)) => Help::advice(lead_in, finding),
        None => Help::words(lead_in + advice),
    }
}

/// Returns the advice about the obstacle of an outlook.
pub(super) fn help_for(snapshot: &Snapshot, outlook: &Outlook) -> Option<Help> {
    let obstacle = outlook.obstacle()?;
    let mut findings = snapshot.protection.health.findings.iter();
    match findings.find(|finding| finding.code == obstacle.code && finding.subject.id() == obstacle.subject) {
        Some(finding) => Some(Help::advice(String::new(), finding)),
        None => Some(Help::words(obstacle.advice.clone())),
    }
}

pub(super) fn note(snapshot: &Snapshot, group: pb::FindingGroup) -> Note {
    let first = group.first.clone().unwrap_or_default();
    let group = FindingGroupView::from(group);
    let advice = match (&group.accepted, &group.cause) {
        (Some(acceptance), _) => Help::words(acceptance.description()),
        (None, Some(cause)) => {
            help(snapshot, format!("This follows from the absence of {}. ", cause.subject), &first.advice)
        }
        (None, None) => help(snapshot, lead_in(&first, group.count), &first.advice),
    };
    let href = page_of(snapshot, &group.code, if group.count == 1 { &group.subject } else { "" });
    let begins_with_name = group.names.first().is_some_and(|name| !name.is_empty() && group.message.starts_with(name));
    let message = if begins_with_name { group.message } else { sentence(&group.message).trim_end_matches('.').into() };
    tone(group.state).cell(message).to(href).advise(advice)
}

fn action(finding: &FindingView) -> Option<Action> {
    let (label, verb) = match finding.state {
        "accepted" => ("Reopen", "reopen"),
        "needs_person" if Code::named(&finding.code).is_some_and(Code::can_be_accepted) => ("Accept", "accept"),
        _ => return None,
    };
    let is_all = finding.accepted.as_ref().is_some_and(|accepted| accepted.all_subjects);
    let subject =
        if is_all || finding.subject.is_empty() { String::new() } else { format!("/{}", encoded(&finding.subject)) };
    Some(ActionKind::Form.to(label, format!("/findings/{}/{verb}{subject}", finding.code)))
}

/// An acceptance that covers nothing has no `typed` finding.
fn row(snapshot: &Snapshot, finding: &pb::ProtectionFinding, typed: Option<&Finding>) -> Vec<Cell> {
    let finding = FindingView::from(finding.clone());
    let what_to_do = match (&finding.accepted, typed) {
        (Some(acceptance), _) => text(acceptance.description()),
        (None, Some(typed)) => advice(Help::advice(format!("{} ", typed.meaning), typed)),
        (None, None) => text(&finding.advice),
    };
    vec![
        tone(finding.state).cell(finding.state.replace("needs_person", "needs a person")),
        text(&finding.code),
        text(&finding.message).to(page_of(snapshot, &finding.code, &finding.subject)),
        what_to_do,
        Cell::buttons(Vec::from_iter(action(&finding))),
    ]
}

pub(in crate::api::console) fn list(request: &PageRequest) -> Result<Page, Failure> {
    let (snapshot, code) = (&*request.snapshot, request.query("code"));
    let all = snapshot.protection.with_unused_acceptances();
    let codes = std::collections::BTreeSet::from_iter(all.iter().map(|finding| finding.code.clone()));
    let shown =
        Vec::from_iter(all.into_iter().enumerate().filter(|(_, finding)| code.is_empty() || finding.code == code));
    let columns = ["State", "Code", "Finding", "What to do", "Actions"];
    let typed = &snapshot.protection.health.findings;
    let table = request.sortable(
        "",
        &columns,
        shown,
        |(index, finding)| row(snapshot, finding, typed.get(*index)),
        "There is no finding.",
    );
    Ok(Page { filter: vec![request.search_choice("code", "Code", codes)], ..Page::new("Findings", vec![table]) })
}

pub(super) fn outlook_tone(outlook: &OutlookView) -> Tone {
    match outlook.result {
        "ok" => Tone::Ok,
        // Many sites have no means against a dark host.
        _ if outlook.code.as_deref() == Some(Code::NoOutlets.name()) => Tone::Idle,
        "blocked" => Tone::Bad,
        _ => Tone::Warn,
    }
}

/// Returns the forecast of a protected guest or server.
pub(super) fn forecast(snapshot: &Snapshot, guest: InstanceId) -> Option<Block> {
    let assessed = snapshot.protection.health.assessment.guests.get(&guest)?;
    let forecast = ForecastView::from(pb::GuestForecast::from((&guest, assessed)));
    let facts = forecast.failures().map(|(failure, outlook)| {
        (format!("If its host {failure}"), outlook_tone(outlook).cell(outlook.description(&forecast.recovery())))
    });
    let what_to_do = help_for(snapshot, assessed.forecast.overall()).map(|help| ("What to do".into(), advice(help)));
    Some(Block::facts("Forecast", facts.into_iter().chain(what_to_do)))
}
