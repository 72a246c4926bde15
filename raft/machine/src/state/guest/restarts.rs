//! The one place that knows how each cluster version restarts libvirt guests.
//!
//! From version 7 on, whatever happens to a guest only changes its desired state, and the reconciler asks for the starts.
//! Older versions ask for a start in the entry that brings the news. Their logs must replay unchanged (S8).

use super::until_version_6::ByEvents;
use crate::event::Event;
use crate::guest::{GuestAction, RequestResult};
use crate::id::{HostId, InstanceId};
use crate::monitor::FaultKind;
use crate::state::desired::ByDesiredState;
use crate::state::{Instance, State};
use crate::token::LogIndex;

/// What a cluster version does with the news that may call for a guest's start.
pub(crate) trait Restarts {
    /// Returns whether a request stays open after a failure, so that its agent tries it again.
    fn is_retried_by_agent(&self, action: &GuestAction) -> bool;

    /// A protected guest has a new fault on its owner.
    fn guest_failed(&self, state: &mut State, at: LogIndex, id: InstanceId, kind: FaultKind) -> Option<Event>;

    /// Its owner lists a guest as stopped, and the log has it in another state.
    fn listed_as_stopped(&self, guest: &mut Instance);

    /// The start guard has refused a start because the host was not admitted yet. The cluster owes the guest that start.
    fn start_deferred(&self, state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event>;

    /// Its owner no longer lists a persistent guest.
    fn definition_vanished(&self, state: &mut State, id: InstanceId);

    /// A guest's owner is admitted in a new boot, in which the guest does not run.
    fn boot_ended(&self, state: &mut State, at: LogIndex, id: InstanceId, was_to_run: bool) -> Option<Event>;

    /// A host reports the result of a request.
    fn request_answered(&self, state: &mut State, at: LogIndex, host: &HostId, result: &RequestResult) -> Vec<Event>;
}

impl State {
    pub(crate) fn restarts(&self) -> &'static dyn Restarts {
        if self.keeps_desired_states() { &ByDesiredState } else { &ByEvents }
    }
}
