//! What is known about a host as the target of a guest: its answer, and the starts that it has really refused.
//!
//! A refusal outweighs a yes, because the checks miss some faults. It is forgotten when its cause may have changed:
//!
//! | event | why |
//! | --- | --- |
//! | The host's answer turns to no. | The checks see the cause now, and will see its end. |
//! | The host boots, its libvirt restarts, or a store of the guest changes there. | It may have been repaired. |
//! | An operator ends the host's maintenance. | That command says that it is repaired. |
//! | The guest's definition is edited. | It may need less. |
//! | The guest runs there. | |
//!
//! Invariant: no forecast relies on a host that has refused the guest (rule 67 in deploy/docs/safety.md).

use std::collections::{BTreeMap, BTreeSet};

use crate::command::InstanceReport;
use crate::guest::{CanStart, GuestAction, GuestDetails, RequestResult, START_QUESTIONS_MAX, StartChecks};
use crate::id::{HostId, InstanceId};
use crate::state::instance::Group;
use crate::state::{AgentFacts, Host, Instance, Obstacle, State};

impl AgentFacts {
    fn start_checks(&self) -> Option<&StartChecks> {
        self.details.as_ref()?.start_checks.as_ref()
    }

    fn says_no(&self, guest: InstanceId) -> bool {
        let answer = self.start_checks().and_then(|checks| checks.answers.get(&guest));
        answer.is_some_and(|answer| matches!(answer.can_start, CanStart::No(_)))
    }
}

impl Host {
    pub(crate) fn start_checks(&self) -> Option<&StartChecks> {
        self.agent.as_ref()?.start_checks()
    }

    /// Returns its answer about the present record of a guest.
    pub(crate) fn can_start(&self, guest: &Instance) -> Option<&CanStart> {
        let record = guest.record()?;
        let answer = self.start_checks()?.answers.get(&guest.id)?;
        if answer.fingerprint == record.fingerprint { Some(&answer.can_start) } else { None }
    }

    /// Returns its answer about a guest, if that is no.
    pub(crate) fn objection(&self, guest: &Instance) -> Option<Obstacle> {
        match self.can_start(guest)? {
            CanStart::No(why) => Some(Obstacle::SaysNo(why.clone())),
            CanStart::Yes | CanStart::Unknown(_) => None,
        }
    }

    /// Returns the refusal that is held against it.
    pub(crate) fn refusal(&self, guest: &Instance) -> Option<Obstacle> {
        guest.tracking.refusals.get(&self.id).cloned().map(Obstacle::HasRefused)
    }
}

impl State {
    /// Returns a number that changes when a host's libvirt restarts.
    fn libvirt_run(&self, facts: &AgentFacts) -> Option<u64> {
        let run_number = facts.start_checks()?.libvirt_run;
        // Controllers of 0.4.0 compare the whole number.
        Some(if self.keeps_desired_states() { StartChecks::without_subscription(run_number) } else { run_number })
    }

    fn instances_refused(&self) -> impl Iterator<Item = &Instance> {
        self.instances.group(&Group::Refused)
    }

    /// Returns the guests that a host is to check, with the fingerprints of their records. `planned` are those for
    /// which the plans count on this host.
    ///
    /// An answer is kept up to date until the record changes. Otherwise the planner would choose a host again as soon
    /// as its no was forgotten, and controllers whose plans differ would undo each other's questions.
    pub fn start_questions(&self, host: &HostId, planned: &BTreeSet<InstanceId>) -> BTreeMap<InstanceId, u64> {
        let mut questions = BTreeMap::new();
        let Some(host) = self.host(host) else { return questions };
        let Some(checks) = host.start_checks() else { return questions };
        for guest in planned.iter().chain(checks.answers.keys()).filter_map(|id| self.instance(id)) {
            let Some(record) = guest.record() else { continue };
            let is_wanted = planned.contains(&guest.id) || host.can_start(guest).is_some();
            if is_wanted && self.may_check(host, guest) && questions.len() < START_QUESTIONS_MAX {
                questions.insert(guest.id, record.fingerprint);
            }
        }
        questions
    }

    /// Returns whether a host could become a guest's target, so that it may read the guest's record.
    pub(crate) fn may_check(&self, host: &Host, guest: &Instance) -> bool {
        let Some(segment) = self.segment_of(&guest.owner) else { return false };
        let is_peer = host.id != guest.owner && host.segment() == Some(&segment.id);
        is_peer && host.start_checks().is_some() && guest.ha_enabled && !guest.tracking.definition_outdated
    }
}

impl Instance {
    /// Forgets all refusals if a listing shows an edit. It must run before the listing is stored.
    pub(super) fn forget_refusals_after_edit(&mut self, listing: &InstanceReport) {
        let Some(stored) = self.record() else { return };
        let Some(listed) = listing.details.as_deref().and_then(GuestDetails::record) else { return };
        // A new owner's libvirt may write the same definition differently.
        let is_from_same_host = self.seen_as_of.is_some() && self.state == listing.state;
        if is_from_same_host && listed.persistent_digest != stored.persistent_digest {
            self.tracking.refusals.clear();
        }
    }
}

/// Remembers that a host has refused a start. It must run while that start is still ordered or requested.
pub(in crate::state) fn remember_refusal(state: &mut State, id: InstanceId, host: &HostId, reason: &str) {
    let Some(guest) = state.instance(&id) else { return };
    let Some(target) = state.host(host) else { return };
    // Every host would refuse such a start.
    if guest.is_start_cancelled() || state.start_conflict(guest).is_some() {
        return;
    }
    // A host that makes no checks could never say yes again, and one that says no has seen the cause.
    if target.start_checks().is_none() || target.objection(guest).is_some() {
        return;
    }
    if let Some(guest) = state.instances.get_mut(&id) {
        guest.tracking.refusals.insert(host.clone(), reason.into());
    }
}

/// Remembers the failure of a request, if it shows that a host cannot start the guest. `sender` has reported it.
pub(super) fn remember_failed_request(
    state: &mut State,
    sender: &HostId,
    action: &GuestAction,
    result: &RequestResult,
) {
    let refuser = match action.migration() {
        None if *action == GuestAction::Start => sender,
        Some(offline) if *offline.is_released => sender,
        // Most live migrations fail on the way, which says nothing about a start on their target.
        Some(live) if live.target_ready => {
            let Some(checks) = state.host(sender).and_then(Host::start_checks) else { return };
            if !checks.refused_migrations.contains(&result.instance) {
                return;
            }
            &live.to
        }
        Some(_) | None => return,
    };
    remember_refusal(state, result.instance, refuser, &result.failure);
}

/// Forgets the refusals of a host whose new report shows that their cause may have changed.
pub(in crate::state) fn forget_outdated_refusals(state: &mut State, host: &HostId, before: Option<&AgentFacts>) {
    let Some(now) = state.host(host).and_then(|host| host.agent.as_ref()) else { return };
    let Some(before) = before else { return };
    let run = |facts: &AgentFacts| (facts.boot, state.libvirt_run(facts));
    let mut outdated = Vec::new();
    for guest in state.instances_refused() {
        let Some(details) = guest.details.as_ref() else { continue };
        if !guest.tracking.refusals.contains_key(host) {
            continue;
        }
        if run(now) != run(before) || now.says_no(guest.id) || has_other_store_readings(details, before, now) {
            outdated.push(guest.id);
        }
    }
    forget(state, host, outdated);
}

fn has_other_store_readings(guest: &GuestDetails, before: &AgentFacts, now: &AgentFacts) -> bool {
    let (Some(before), Some(now)) = (before.storage(), now.storage()) else { return false };
    guest.stores().any(|store| match (before.stores.get(&store), now.stores.get(&store)) {
        (Some(earlier), Some(later)) => earlier != later,
        // An agent that has just started has no readings yet.
        (None, _) | (_, None) => false,
    })
}

/// Forgets all refusals of a host.
pub(in crate::state) fn forget_refusals_of(state: &mut State, host: &HostId) {
    let guests = state.instances_refused().map(|guest| guest.id).collect();
    forget(state, host, guests);
}

fn forget(state: &mut State, host: &HostId, guests: Vec<InstanceId>) {
    for id in guests {
        if let Some(guest) = state.instances.get_mut(&id) {
            guest.tracking.refusals.remove(host);
        }
    }
}
