//! Findings about partial failures: a lost uplink, and what the cluster is going to do about each failure.

use super::{Finding, Findings, Inputs, Operation as Op, RESTART_GRACE, Subject, named};
use crate::health::protection::{Assessment, Code};
use crate::id::InstanceId;
use crate::reaction::{PartialFailure, Reaction, ReactionStage};
use crate::state::reaction::{affected_guests, needs_fence, time_until_reaction, updated};
use crate::state::{Host, State};
use crate::time::{Millis, span};

const MAY_BE_HUNG: &str = "Its guests may be hung.";

pub(super) fn check(state: &State, inputs: &Inputs, assessment: &Assessment, findings: &mut Findings) {
    for finding in findings.listed.iter_mut().filter(|finding| finding.code == Code::Degraded) {
        warn_of_freeze(state, finding);
    }
    for host in state.hosts_with_partial_failures() {
        if let Some(finding) = lost_uplink(state, host) {
            findings.add(finding);
        }
        // The first alarm must not wait for the leader's next entry.
        let Some(reaction) = &updated(state, host, inputs.observations.clock) else { continue };
        let has_place = |id| {
            let is_placed_by_planner = reaction.failure != PartialFailure::Uplink && state.instance(&id).is_some();
            !is_placed_by_planner || assessment.guests.get(&id).is_some_and(|guest| guest.target.is_some())
        };
        let outlook = time_until_reaction(state, host, reaction, inputs.observations.clock, &has_place);
        let affected = affected_guests(state, host, reaction.failure);
        for finding in &mut findings.listed {
            if is_about(finding, host, reaction.failure, &affected) {
                *finding = with_outlook(state, host, reaction, &outlook, finding.clone());
            }
        }
    }
}

/// The alarm about a silent agent comes some seconds before its host's BMC can show a freeze, so it names that case.
fn warn_of_freeze(state: &State, finding: &mut Finding) {
    let Subject::Host(id) = &finding.subject else { return };
    let (Some(host), Some(segment)) = (state.host(id), state.segment_of(id)) else { return };
    let has_reaction = updated(state, host, state.clock()).is_some();
    let options = &segment.policy.reactions;
    if !options.covers(PartialFailure::Frozen) || !state.is_armed_for(id) || has_reaction {
        return;
    }
    let outlook =
        format!("If its BMC shows that it is frozen, the cluster powers it off after {}.", span(options.wait));
    let remedy = Op::StartMaintenance.with("--reason repair").on(host);
    *finding = finding
        .clone()
        .meaning(MAY_BE_HUNG)
        .advise("Otherwise restart its agent. To hold the power-off back, run {}.", [remedy])
        .preface(&outlook);
}

fn is_about(finding: &Finding, host: &Host, failure: PartialFailure, affected: &[InstanceId]) -> bool {
    if let Subject::Guest { id, .. } = &finding.subject {
        return finding.code == Code::Down && affected.contains(id);
    }
    let code = match failure {
        PartialFailure::Uplink => Code::UplinkLost,
        PartialFailure::Storage => Code::StorageLost,
        PartialFailure::Frozen => Code::Degraded,
    };
    finding.code == code && finding.subject == Subject::from(host)
}

fn lost_uplink(state: &State, host: &Host) -> Option<Finding> {
    host.up_boot()?;
    let networks = Vec::from_iter(host.lost_uplinks().cloned());
    if networks.is_empty() {
        return None;
    }
    let cuts_guests_off = !affected_guests(state, host, PartialFailure::Uplink).is_empty();
    let text = format!("{} has no carrier on the uplink of the {}", host.id, named(&networks));
    let finding = Finding::new(Code::UplinkLost, host, text)
        .advise("Check its cable and its switch port. To move its guests meanwhile, run {}.", [Op::Drain.plain()]);
    // A link goes down for some seconds when it renegotiates.
    Some(finding.after(RESTART_GRACE).note_unless(cuts_guests_off && host.maintenance.is_none()))
}

/// Puts what the cluster will do, or why it does nothing, in front of a finding's advice.
fn with_outlook(
    state: &State,
    host: &Host,
    reaction: &Reaction,
    outlook: &Result<Millis, String>,
    finding: Finding,
) -> Finding {
    let id = &host.id;
    let recover_now = Op::SetHost.with("--recover-now").on(host);
    let left = match outlook {
        Ok(left) => *left,
        Err(why) => {
            let finding = if matches!(reaction.stage, ReactionStage::GivenUp(_)) {
                finding.advise("The events say more. To try again, run {}.", [recover_now])
            } else {
                finding
            };
            return finding.preface(&format!("The cluster recovers nothing from {id}, because {why}."));
        }
    };
    let action = action(state, host, reaction);
    let finding = if finding.code == Code::Degraded { finding.meaning(MAY_BE_HUNG) } else { finding };
    if left == Millis::ZERO {
        return finding.advise("Wait for that to end.", []).preface(&format!("The cluster now {action}."));
    }
    let frozen =
        if reaction.failure == PartialFailure::Frozen { "It is frozen: only its kernel answers. " } else { "" };
    let remedies = [recover_now, Op::StartMaintenance.with("--reason repair").on(host)];
    finding
        .advise("To have that done now, run {}. To hold it off, run {}.", remedies)
        .preface(&format!("{frozen}If this lasts {} more, and only on {id}, the cluster {action}.", span(left)))
}

/// Returns the rest of a sentence that begins with "The cluster".
fn action(state: &State, host: &Host, reaction: &Reaction) -> String {
    let id = &host.id;
    let mut affected = affected_guests(state, host, reaction.failure);
    // No wait runs before the witnesses have answered. Afterwards, a guest without one stays.
    if !reaction.waits.is_empty() {
        affected.retain(|guest| reaction.waits.contains_key(guest));
    }
    let guests = named(&Vec::from_iter(affected.iter().map(|guest| state.guest_name(guest))));
    let has_to_fence = matches!(reaction.stage, ReactionStage::Draining(_) | ReactionStage::Fencing(_))
        || affected.iter().filter_map(|guest| state.instance(guest)).any(|guest| needs_fence(guest, host));
    match reaction.failure {
        PartialFailure::Uplink => format!("live-migrates {guests}"),
        PartialFailure::Storage if has_to_fence => {
            format!("migrates the working guests off {id}, powers it off, and starts {guests} elsewhere")
        }
        PartialFailure::Storage => format!("stops {guests} for a start on another host"),
        PartialFailure::Frozen => format!("powers {id} off, and recovers its guests"),
    }
}
