//! Orders for agents: starts of assigned guests, and stops of stray copies.
//!
//! A stray is a second copy of a guest, on a host that has booted again after its fence or has survived it. Orders are
//! not stored. They follow from the state, so every leader sends the same ones until their results are committed.

use super::locate::may_run_elsewhere;
use crate::id::{BootId, InstanceId};
use crate::state::{Host, Instance, State, guest};
use crate::token::Token;
use crate::work::{StartWork, StopWork, Stray, Work};

/// Returns the orders that are due.
pub(in crate::state) fn work(state: &State) -> Vec<Work> {
    let mut work = Vec::new();
    work.extend(starts(state).into_iter().map(Work::Start));
    work.extend(stops(state).into_iter().map(Work::Stop));
    work
}

fn starts(state: &State) -> Vec<StartWork> {
    let mut starts = Vec::new();
    for guest in state.instances_in_recovery() {
        let Some(assignment) = guest.assignment() else { continue };
        let Some(target) = state.hosts.get(&assignment.host) else { continue };
        // An order to start is valid for one boot of its target (rule 38 in deploy/docs/safety.md).
        if target.up_boot() != Some(assignment.boot) {
            continue;
        }
        // Another host may have listed the guest since it was assigned. The start waits until that copy is gone.
        if may_run_elsewhere(state, guest.id, &target.id) {
            continue;
        }
        starts.push(StartWork {
            token: assignment.token,
            instance: guest.id,
            host: assignment.host.clone(),
            boot: assignment.boot,
            definition: guest.definition.to_string(),
        });
    }
    starts
}

fn stops(state: &State) -> Vec<StopWork> {
    let mut stops = Vec::new();
    for host in state.hosts_to_decide_on() {
        let Some(facts) = &host.agent else { continue };
        if !runs_despite_fence(state, host, facts.boot) {
            continue;
        }
        for guest in facts.running.iter().filter_map(|id| state.instances.get(id)) {
            if guest::is_second_copy(state, guest, host) {
                let token = latest_token(guest);
                stops.push(StopWork { token, instance: guest.id, host: host.id.clone(), boot: facts.boot });
            }
        }
    }
    stops
}

/// Returns whether a host has survived its fence, or reports another boot than the one that the fence is about.
fn runs_despite_fence(state: &State, host: &Host, reported_boot: BootId) -> bool {
    if state.fenced_but_alive(host).is_some() {
        return true;
    }
    let Some(token) = host.fence() else { return false };
    let Some(fence) = state.fences.get(&token) else { return false };
    fence.boot != Some(reported_boot)
}

/// Returns the token of the decision that says where a guest may run now. A stop of a stray copy rests on it.
fn latest_token(guest: &Instance) -> Token {
    if let Some(assignment) = guest.assignment() {
        return assignment.token;
    }
    match &guest.recovery {
        Some(recovery) => recovery.fence,
        None => guest.token,
    }
}

impl State {
    /// Returns the copies of a guest that are to be stopped.
    pub fn strays(&self, id: &InstanceId) -> Vec<Stray> {
        let of_guest = stops(self).into_iter().filter(|stop| stop.instance == *id);
        of_guest.map(|stop| Stray { host: stop.host, boot: stop.boot }).collect()
    }
}
