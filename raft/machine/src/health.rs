//! The verdict: each guest's present state and forecast, every finding, and whether a person is needed.
//!
//! [`health`] is the only place that decides this (L4, L5 and rule 55 in `deploy/docs/safety.md`). Commands, metrics,
//! the console and the notifier render its result, and the simulator checks it.
//!
//! | step | module | question |
//! | --- | --- | --- |
//! | 1 | `agents`, `hosts` | What is the matter with each host right now? |
//! | 2 | `assessment` | What would follow if each host failed now? |
//! | 3 | `guests`, `reactions`, `servers` | What is the matter with each guest right now, and what will be done? |
//! | 4 | `checks`, `digests` | Is anything set up in a way that would do harm, or weaken a fence? Do the controllers agree? |
//! | 5 | `triage` | Which findings follow from another, and which need a person by now? |
//! | 6 | `present` | Which guests are down, why, and who takes the next step? |
//!
//! Invariant: a protected guest that would not be recovered has a finding that needs a person, is accepted, or has a
//! deadline.

mod agents;
pub(crate) mod assessment;
mod checks;
mod desired;
mod digests;
mod file_locks;
mod finding;
mod guests;
mod hosts;
mod inputs;
mod losses;
pub mod present;
pub(crate) mod problems;
pub(crate) mod protection;
mod reactions;
mod remedy;
mod servers;
pub mod survival;
mod text;
mod triage;

use std::collections::BTreeMap;

pub use self::agents::{AgentRefusal, ConnectionFacts, RefusedAgent};
pub use self::desired::DesiredStateReport;
pub use self::digests::DigestComparison;
pub use self::finding::{Finding, FindingKey, Subject, Urgency};
pub(crate) use self::finding::{Findings, RESTART_GRACE, UNKNOWN_GRACE};
pub use self::guests::GuestState;
pub use self::inputs::{CloudCheck, ControllerChecks, HostChecks, Inputs, ProbeFailure, ServiceMismatch, Warning};
pub use self::losses::{Losses, losses};
pub use self::remedy::{Advice, AdvicePart, Operation, Remedy};
pub use self::triage::History;
use crate::health::assessment::LossPlans;
use crate::health::problems::{GuestProblem, ProblemKind};
use crate::health::protection::{Assessment, Code};
use crate::id::InstanceId;
pub use crate::names::{NAMES_SHOWN, named, named_of};
use crate::state::State;

/// The result of [`health`].
#[derive(Debug, Clone, Default)]
pub struct Health {
    /// What every view shows first.
    pub present: present::Present,
    /// The present state of each guest that the log knows.
    pub guests: BTreeMap<InstanceId, GuestState>,
    /// The guests that have a problem now, worst first.
    pub guest_problems: Vec<GuestProblem>,
    /// The forecast of each host and each protected guest.
    pub assessment: Assessment,
    /// All that an operator should know, worst first. Consequences come right after their cause.
    pub findings: Vec<Finding>,
    /// The caller passes this to the next call.
    pub history: History,
}

impl Health {
    /// Returns whether `status --check` fails.
    pub fn needs_person(&self) -> bool {
        self.findings.iter().any(Finding::needs_person)
    }
}

/// Judges the cluster. The plans may be a little older than the state, and `history` is that of the last result.
pub fn health(state: &State, inputs: &Inputs, plans: &LossPlans, history: &History) -> Health {
    health_with_digests(state, inputs, &DigestComparison::default(), &ConnectionFacts::default(), plans, history)
}

/// Like [`health`], for a controller that has compared the members' digests, and to which agents connect.
pub fn health_with_digests(
    state: &State,
    inputs: &Inputs,
    digests: &DigestComparison,
    connections: &ConnectionFacts,
    plans: &LossPlans,
    history: &History,
) -> Health {
    let mut findings = Findings::default();
    // Of two findings with one code and subject the first is kept, so the more exact ones come first: a host's own
    // trouble before its effect on the forecast, and the planner's reason before a guest's general one.
    agents::check(state, connections, &mut findings);
    hosts::check(state, inputs, connections, &mut findings);
    let assessment = assessment::assess_each_host(state, &inputs.observations, plans, &mut findings);
    hosts::name_unrecoverable_guests(&assessment, &mut findings);
    let mut guest_problems = state.guest_problems();
    guests::check(state, &guest_problems, &assessment, &mut findings);
    reactions::check(state, inputs, &assessment, &mut findings);
    servers::check(&inputs.observations, &mut findings);
    servers::check_processes(state, &inputs.observations, &mut findings);
    servers::check_masakari(state, connections, &mut findings);
    servers::check_returns(state, &inputs.observations, &mut findings);
    checks::run(state, inputs, &mut findings);
    digests::check(state, inputs, digests, &mut findings);

    let (findings, history) = triage::triage(state, inputs, &assessment, findings, history);
    let guests = guests::states(state, inputs, &guest_problems);
    for finding in findings.iter().filter(|finding| finding.code == Code::RunsTwice && !finding.needs_person()) {
        // A migration that is just ending must not reach the metrics either.
        let Subject::Guest { id, .. } = finding.subject else { continue };
        guest_problems.retain(|problem| problem.kind != ProblemKind::RunsTwice || problem.instance != id);
    }
    let present = present::present(state, inputs, &guests, &findings);
    Health { present, guests, guest_problems, assessment, findings, history }
}
