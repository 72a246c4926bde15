//! The tour at the end of a recovery drill: the test guest is started on each other target, which shows the faults of a
//! host that no check sees.
//!
//! | step | request | is over when |
//! | --- | --- | --- |
//! | `Stopping` | a forced stop | the guest is stopped |
//! | `Moving` | an offline migration | the target owns the guest |
//! | `Starting` | a start | the target has seen it write |
//!
//! These are an operator's ordinary requests, with all their checks. A target that fails is named, and the tour goes on.

use super::{PHASE_TIMEOUT, has_written};
use crate::drill::{RecoveryDrill, RecoveryDrillPhase as Phase, TourStep};
use crate::event::Event;
use crate::guest::{GuestAction, Migration};
use crate::id::HostId;
use crate::outcome::InstanceState;
use crate::state::{Host, Instance, State, guest};
use crate::time::{ClusterTime, span};
use crate::token::LogIndex;

/// Returns a drill whose host is back: on its tour if it has one, and otherwise ended.
pub(super) fn begin_or_end(state: &State, drilled: &Host, mut drill: RecoveryDrill) -> RecoveryDrill {
    drill.phase = Phase::Ended;
    if drill.failure.is_none()
        && let Some(tour) = drill.tour.as_mut()
        && let Some(segment) = state.segment_of(&drilled.id)
    {
        for host in state.hosts().filter(|host| host.segment() == Some(&segment.id)) {
            let is_target = host.up_boot().is_some()
                && host.maintenance.is_none()
                && segment.method.rank(&host.service.reserve, &drilled.id).is_some();
            if is_target && drill.target.as_ref() != Some(&host.id) {
                tour.remaining.push(host.id.clone());
                drill.phase = Phase::Touring;
            }
        }
    }
    drill
}

/// Returns a touring drill at its next step, if this one is over.
pub(super) fn next(state: &State, drill: &RecoveryDrill, clock: ClusterTime) -> Option<RecoveryDrill> {
    let mut next = RecoveryDrill { since: clock, ..drill.clone() };
    let tour = next.tour.as_mut()?;
    let is_done = match state.instance(&drill.guest) {
        Some(guest) => is_step_done(state, drill, guest, tour.step, tour.remaining.first()?),
        None => Err("it was removed from the registry".into()),
    };
    match (is_done, tour.step) {
        (Ok(true), TourStep::Stopping) => tour.step = TourStep::Moving,
        (Ok(true), TourStep::Moving) => tour.step = TourStep::Starting,
        (Ok(true), TourStep::Starting) => leave_target(&mut next, None),
        (Ok(false), _) if clock.since(drill.since) < PHASE_TIMEOUT => return None,
        (Ok(false), _) => leave_target(&mut next, Some(format!("it did not write within {}", span(PHASE_TIMEOUT)))),
        (Err(why), _) => leave_target(&mut next, Some(why)),
    }
    Some(next)
}

fn is_step_done(
    state: &State,
    drill: &RecoveryDrill,
    guest: &Instance,
    step: TourStep,
    target: &HostId,
) -> Result<bool, String> {
    if !guest.tracking.requests.is_empty() {
        return Ok(false);
    }
    if !guest.tracking.failure.is_empty() {
        return Err(guest.tracking.failure.clone());
    }
    Ok(match step {
        TourStep::Stopping => guest.state == InstanceState::Stopped,
        TourStep::Moving => guest.owner == *target,
        TourStep::Starting => has_written(state, drill),
    })
}

/// Records the result on the present target, and turns to the next.
fn leave_target(drill: &mut RecoveryDrill, failure: Option<String>) {
    let Some(tour) = drill.tour.as_mut() else { return };
    let target = tour.remaining.remove(0);
    tour.step = TourStep::Stopping;
    match failure {
        None => tour.passed.push(target),
        Some(why) => {
            let earlier = drill.failure.take().map(|earlier| earlier + "; ").unwrap_or_default();
            drill.failure = Some(format!("{earlier}{} does not run on {target}: {why}", drill.name));
            // The guest should not end up down, so it returns to the host that recovered it.
            if tour.remaining.is_empty() && drill.target.as_ref() != Some(&target) {
                tour.remaining.extend(drill.target.clone());
            }
        }
    }
    if tour.remaining.is_empty() {
        drill.phase = Phase::Ended;
    }
}

/// Makes the request of the step that a drill is entering. If the log rejects it, that target has failed.
pub(super) fn request_step(state: &mut State, at: LogIndex, drill: &mut RecoveryDrill) -> Vec<Event> {
    // Each round uses up a target.
    while let Some(action) = action_of_step(state, drill) {
        match guest::request(state, at, drill.guest, &action) {
            Ok((_, events)) => return events,
            Err(rejected) => leave_target(drill, Some(rejected.to_string())),
        }
    }
    Vec::new()
}

fn action_of_step(state: &State, drill: &RecoveryDrill) -> Option<GuestAction> {
    let tour = drill.tour.as_ref()?;
    let target = tour.remaining.first()?;
    let guest = state.instance(&drill.guest)?;
    match tour.step {
        TourStep::Stopping if guest.state == InstanceState::Running => Some(GuestAction::Destroy),
        // After a failed start libvirt lists a guest as crashed, until a shutdown dismisses that.
        TourStep::Stopping => Some(GuestAction::Shutdown),
        TourStep::Moving if guest.owner == *target => None,
        TourStep::Moving => Some(GuestAction::Migrate(Box::new(Migration::offline(target.clone())))),
        TourStep::Starting => Some(GuestAction::Start),
    }
}
