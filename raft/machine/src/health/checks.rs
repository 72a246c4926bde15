//! Checks of a site's setup. A few find something that would do harm, and most give a hint.

mod controllers;
mod devices;
mod guests;
mod probes;
mod settings;
mod storage;

use super::{Finding, Findings, Inputs, Operation as Op, ServiceMismatch, Subject, UNKNOWN_GRACE, losses};
use crate::health::protection::Code;
use crate::integration::NotifyTarget;
use crate::placement::{RelocationEnd, RelocationKind};
use crate::state::{BrokenRule, Host, State};

pub(super) fn run(state: &State, inputs: &Inputs, findings: &mut Findings) {
    controllers::check(state, inputs, findings);
    settings::check(state, inputs, findings);
    storage::check(state, findings);
    guests::check(state, findings);
    check_placement(state, inputs, findings);
    for target in state.notify_targets() {
        check_target(inputs, target, findings);
    }
    let ambiguous_uuids = devices::ambiguous_uuids(state, inputs);
    for host in state.hosts() {
        guests::check_host(state, inputs, host, findings);
        devices::check_host(state, inputs, &ambiguous_uuids, host, findings);
        probes::check_host(inputs, host, findings);
        check_compute_service(inputs, host, findings);
        check_relocation(state, host, findings);
    }
}

fn check_placement(state: &State, inputs: &Inputs, findings: &mut Findings) {
    for (segment, losses) in losses(state, &inputs.tolerances) {
        if let Some(text) = losses.below_wanted(segment) {
            let remedy = Op::SetSegment.with("--tolerate").value(losses.count);
            let finding = Finding::new(Code::LowTolerance, segment, text);
            findings.add(finding.advise("Add a host, or ask for less with {}.", [remedy]));
        }
    }
    for BrokenRule { rule, is_hard, text } in state.broken_rules() {
        let text = format!("{} rule {rule} is broken: {text}", if is_hard { "hard" } else { "soft" });
        let finding = Finding::new(Code::BrokenRule, Subject::Rule(rule), text).plural("rules are broken");
        findings.add(finding.advise("Move a guest with {}.", [Op::MoveGuest.with("GUEST")]).note_unless(is_hard));
    }
}

fn check_relocation(state: &State, host: &Host, findings: &mut Findings) {
    let Some(last) = host.life.relocation.as_deref() else { return };
    let finding = Finding::note(Code::Relocation, host, format!("{}: {}", host.id, last.describe()));
    if host.open_relocation().is_some() {
        findings.add(finding);
    } else if last.kind == RelocationKind::AutomaticRestore
        && matches!(last.end, Some(RelocationEnd::Incomplete(_)))
        && state.instances_away().any(|guest| guest.tracking.home.as_ref() == Some(&host.id))
    {
        // The cluster does not repeat it.
        findings.add(finding.advise("{} tries again.", [Op::Restore.plain()]));
    }
}

fn check_compute_service(inputs: &Inputs, host: &Host, findings: &mut Findings) {
    // The controllers ask Nova at different times. One that has found the service outweighs an older list.
    let lists = inputs.checks.values().filter_map(|checks| checks.cloud.mismatches.as_ref());
    let mismatches: Option<Vec<&ServiceMismatch>> = lists.map(|list| list.get(&host.id)).collect();
    let Some([mismatch, ..]) = mismatches.as_deref() else { return };

    let name = host.compute_name();
    let text = format!("host {} does not match exactly one compute service; Nova was searched for '{name}'", host.id);
    let finding = Finding::new(Code::NoComputeService, host, text).after(UNKNOWN_GRACE).blocking_arming();
    let rename = |name: &str| Op::Enrol.with("--compute-name").value(name);
    findings.add(match mismatch {
        ServiceMismatch::Missing { similar: Some(similar) } => {
            finding.advise("One service has a like name. If that is this host, run {}.", [rename(similar)])
        }
        ServiceMismatch::Missing { similar: None } => {
            finding.advise("Find it in Nova's list of compute services, and run {}.", [rename("NAME")])
        }
        ServiceMismatch::Ambiguous => {
            finding.advise("Delete the stale one of the services whose names differ only in case.", [])
        }
    });
}

fn check_target(inputs: &Inputs, target: &NotifyTarget, findings: &mut Findings) {
    let id = &target.id;
    let subject = Subject::Target(id.clone());
    if let Some(leader) = inputs.observations.of_leader()
        && let Some(why) = leader.delivery_failures.get(id.as_str())
    {
        let text = format!("notification target {id} gets nothing: {why}");
        findings.add(Finding::new(Code::NotifyFailing, subject.clone(), text).advise(
            "Repair it, or correct it with {}. To try it now, run {}.",
            [Op::SetTarget.with("--protocol PROTOCOL --url URL"), Op::TestTarget.plain()],
        ));
    }

    let refusing = Vec::from_iter(target.recipients.iter().filter(|(_, progress)| progress.refused > 0));
    let Some((recipient, progress)) = refusing.iter().max_by_key(|(_, progress)| progress.is_refusing) else { return };
    let whose = if recipient.is_empty() { String::new() } else { format!(" for {recipient}") };
    let others = if refusing.len() > 1 { format!(" (and for {} more)", refusing.len() - 1) } else { String::new() };
    let count = progress.refused;
    let text = format!("notification target {id} has refused {count} message(s){whose}{others}: {}", progress.answer);
    let finding = Finding::new(Code::NotifyRefused, subject, text).note_unless(progress.is_refusing);
    findings.add(finding.advise(
        "Correct the cause, and run {} again; that clears the count.",
        [Op::SetTarget.with("--protocol PROTOCOL --url URL")],
    ));
}
