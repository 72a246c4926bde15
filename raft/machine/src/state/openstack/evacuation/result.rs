//! The results of calls to evacuate a server, and what follows from each.
//!
//! | result | the server | the next call |
//! | --- | --- | --- |
//! | on another host, or deleted | has left | none |
//! | the call was refused, or never arrived | is untouched | after a pause |
//! | no host was found, or the conductor gave up | is untouched | after a pause, for as long as it takes |
//! | the target turned it down | is untouched | after a pause |
//! | the target failed or died midway | may run there | once `stranded` has ruled that out |
//! | it takes too long | may yet start anywhere | none, until the watch sees how it has ended |
//!
//! The watch makes no call and has no intent. Its results name the entry of the plan instead.
//!
//! Invariant (S9): a server is due again only when its last order is known to be over.

use super::{Candidates, DOUBLINGS_MAX, EvacuationStage, Evacuee, and_finished, doubled, down, stranded};
use crate::event::Event;
use crate::id::{HostId, InstanceId};
use crate::openstack::evacuation::{Ending, NovaState, Stay};
use crate::outcome::Outcome;
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::state::State;
use crate::state::apply::Effect;
use crate::time::ClusterTime;
use crate::token::{LogIndex, Token};
use crate::version::Version;

/// The result of one intent.
pub(in crate::state) struct CallResult<'a> {
    pub(in crate::state) instance: InstanceId,
    pub(in crate::state) intent: LogIndex,
    pub(in crate::state) outcome: &'a Outcome<Ending>,
    /// Whether the call is known to have arrived, or never to have been sent.
    pub(in crate::state) is_settled: bool,
}

pub(in crate::state) fn result(state: &mut State, at: LogIndex, token: Token, result: CallResult<'_>) -> Effect {
    let id = result.instance;
    state.cluster().ok_or(Rejected::NoCluster)?;
    check_is_awaited(state, token, &result)?;
    if result.is_settled {
        evacuee_mut(state, token, id)?.quiet_from = ClusterTime::default();
    }
    let events = match result.outcome {
        // The intent stays open, and its result is read back from Nova.
        Outcome::Unknown(_) => Vec::new(),
        Outcome::Refused(refusal) => stay(state, token, id, Stay::Refused(*refusal))?,
        Outcome::Observed(Ending::NeverBegan) if result.is_settled => put_back(state, token, id)?,
        Outcome::Observed(ending) => apply_ending(state, at, token, id, ending)?,
    };
    down::result(state, token, id);
    Ok((Reply::Done, events))
}

/// Refuses a result that belongs neither to the server's open intent nor to its watch.
fn check_is_awaited(state: &State, token: Token, result: &CallResult<'_>) -> Result<(), Rejected> {
    let row = state.evacuations.get(&token).ok_or(Rejected::NoParent(token.0))?;
    let unexpected = Rejected::NoAssignment(result.instance);
    let Some(evacuee) = row.evacuees.get(&result.instance) else { return Err(unexpected) };
    if evacuee.intent() == Some(result.intent) {
        return Ok(());
    }
    let is_from_watch = state.version() >= Version::FINISHES_EVACUATIONS && row.planned_at == Some(result.intent);
    match result.outcome {
        Outcome::Observed(ending) if is_from_watch && evacuee.is_cleared_up_by(ending) => Ok(()),
        Outcome::Observed(_) | Outcome::Refused(_) | Outcome::Unknown(_) => Err(unexpected),
    }
}

impl Evacuee {
    /// Returns whether the watch has found out something new about a server that may run elsewhere.
    pub fn is_cleared_up_by(&self, ending: &Ending) -> bool {
        if self.stays() != Some(Stay::Unclear) {
            return false;
        }
        let waits_for_other_host = self.target_failures.open.is_some();
        // The survey did not judge the tags and the state of a server that was on the move.
        let was_moving = self.instance.state == NovaState::Moving;
        match ending {
            Ending::On(_) | Ending::Deleted => true,
            Ending::CutOff(_) => was_moving && !waits_for_other_host,
            Ending::NoHost(_) | Ending::Failed(_) | Ending::OrderFailed(_) | Ending::Stranded(_) => {
                !was_moving && !waits_for_other_host
            }
            Ending::Unclear | Ending::NeverBegan | Ending::HostIsUp => false,
        }
    }
}

fn evacuee_mut(state: &mut State, token: Token, id: InstanceId) -> Result<&mut Evacuee, Rejected> {
    let row = state.evacuations.get_mut(&token).ok_or(Rejected::NoParent(token.0))?;
    row.evacuees.get_mut(&id).ok_or(Rejected::NoAssignment(id))
}

fn source(state: &State, token: Token) -> Result<HostId, Rejected> {
    Ok(state.evacuations.get(&token).ok_or(Rejected::NoParent(token.0))?.host.clone())
}

fn apply_ending(
    state: &mut State,
    at: LogIndex,
    token: Token,
    id: InstanceId,
    ending: &Ending,
) -> Result<Vec<Event>, Rejected> {
    let clock = state.clock();
    let evacuee = evacuee_mut(state, token, id)?;
    match ending {
        Ending::On(target) => arrive(state, token, id, target),
        Ending::Deleted => drop_deleted(state, token, id),
        Ending::NeverBegan if clock < evacuee.quiet_from => Err(Rejected::Held(Reason::WaitsForPermits)),
        Ending::NeverBegan => stay(state, token, id, Stay::NoAnswer),
        Ending::NoHost(migration) => {
            evacuee.instance.last_migration = *migration;
            // Nova has set it to ERROR, and starts every such server that it evacuates.
            let why = if evacuee.instance.state == NovaState::Stopped { Stay::WouldStart } else { Stay::NoHost };
            stay(state, token, id, why)
        }
        Ending::OrderFailed(migration) => {
            evacuee.instance.last_migration = *migration;
            stay(state, token, id, Stay::OrderFailed)
        }
        Ending::Failed(migration) => {
            evacuee.instance.last_migration = *migration;
            evacuee.instance.harmless_to = *migration;
            stay(state, token, id, Stay::Failed)
        }
        Ending::HostIsUp => stay(state, token, id, Stay::HostSpeaks),
        Ending::Unclear => stay(state, token, id, Stay::Unclear),
        Ending::Stranded(attempt) => {
            // The events come from the next step, which may find at once that the server can be tried again.
            stay(state, token, id, Stay::Unclear)?;
            Ok(stranded::open(state, at, token, id, attempt))
        }
        Ending::CutOff(cut_off) => Ok(stranded::open_cut_off(state, at, token, id, cut_off)),
    }
}

/// Queues a server again whose call was never sent. That is no failure of the server, and a parked one stays parked.
fn put_back(state: &mut State, token: Token, id: InstanceId) -> Result<Vec<Event>, Rejected> {
    let next_try = state.clock().after(doubled(state.settings().retry_pause, DOUBLINGS_MAX));
    let evacuee = evacuee_mut(state, token, id)?;
    evacuee.queue_again(next_try);
    Ok(Vec::new())
}

fn arrive(state: &mut State, token: Token, id: InstanceId, target: &HostId) -> Result<Vec<Event>, Rejected> {
    let from = source(state, token)?;
    let evacuee = evacuee_mut(state, token, id)?;
    evacuee.stage = EvacuationStage::Evacuated(target.clone());
    evacuee.quiet_from = ClusterTime::default();
    evacuee.target_failures.open = None;
    if let Some(fence) = state.fences.get_mut(&token) {
        fence.started += 1;
    }
    Ok(and_finished(state, token, Event::InstanceEvacuated { instance: id, from, to: target.clone(), token }))
}

fn drop_deleted(state: &mut State, token: Token, id: InstanceId) -> Result<Vec<Event>, Rejected> {
    let host = source(state, token)?;
    if let Some(row) = state.evacuations.get_mut(&token) {
        row.evacuees.remove(&id);
    }
    Ok(and_finished(state, token, Event::InstanceStays { instance: id, host, token, why: Stay::Deleted }))
}

/// Records an attempt that has not moved the server. The next candidate is tried at once, and a new round after a pause.
fn stay(state: &mut State, token: Token, id: InstanceId, why: Stay) -> Result<Vec<Event>, Rejected> {
    let host = source(state, token)?;
    let clock = state.clock();
    let settings = state.settings();
    let candidates = Candidates::of(state, &host).names();
    let evacuee = evacuee_mut(state, token, id)?;
    if evacuee.route.try_next(why, &candidates) {
        evacuee.queue_again(clock.after(settings.retry_pause));
        return Ok(Vec::new());
    }
    let is_news = evacuee.failed(why, &settings, clock);
    if !is_news {
        return Ok(Vec::new());
    }
    Ok(and_finished(state, token, Event::InstanceStays { instance: id, host, token, why }))
}
