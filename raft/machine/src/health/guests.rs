//! The present state of guests, and the findings about it (L4 in `deploy/docs/safety.md`).

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Findings, Inputs, Operation as Op, RESTART_GRACE, Subject, UNKNOWN_GRACE, desired};
use crate::command::Parking;
use crate::desired::OutageCause;
use crate::guest::GuestAction;
use crate::health::problems::{GuestProblem, ProblemKind};
use crate::health::protection::{Assessment, Code};
use crate::id::{HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::{Instance, Presence, RecoveryStage, State};

/// The present state of a guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum GuestState {
    /// It runs on one host.
    Running,
    /// Somebody has suspended it.
    Paused,
    /// It is protected and has a process, and cannot work.
    Stalled,
    /// It does not run, and the cluster is not meant to start it.
    Stopped,
    /// It is protected, and does not run.
    Down,
    /// Two hosts run it, or another guest writes its disk.
    RunsTwice,
    /// Its host or its hypervisor does not report.
    Unknown,
}

impl GuestState {
    /// Returns the state of a guest on its owner. Only [`super::health`] also finds those that are down or run twice.
    pub fn on_owner(state: &State, hypervisors_down: &BTreeSet<HostId>, guest: &Instance) -> Self {
        let presence = state.presence(guest);
        if presence == Presence::Down || (presence == Presence::AsReported && guest.state != InstanceState::Running) {
            Self::Stopped
        } else if presence == Presence::Unknown || hypervisors_down.contains(&guest.owner) {
            Self::Unknown
        } else if guest.details.as_ref().is_some_and(|details| details.notes.is_paused) {
            Self::Paused
        } else if guest.ha_enabled && state.why_not_working(guest).is_some() {
            Self::Stalled
        } else {
            Self::Running
        }
    }
}

pub(super) fn states(state: &State, inputs: &Inputs, problems: &[GuestProblem]) -> BTreeMap<InstanceId, GuestState> {
    let hypervisors_down = inputs.observations.hypervisors_down();
    let on_owners = state.instances().map(|guest| (guest.id, GuestState::on_owner(state, &hypervisors_down, guest)));
    let mut states = BTreeMap::from_iter(on_owners);
    // The problems are sorted worst first, and a guest's worst one must be written last.
    for problem in problems.iter().rev() {
        match problem.kind {
            ProblemKind::RunsTwice => states.insert(problem.instance, GuestState::RunsTwice),
            ProblemKind::Down if states.get(&problem.instance) == Some(&GuestState::Stalled) => continue,
            ProblemKind::Down => states.insert(problem.instance, GuestState::Down),
            ProblemKind::Misconfigured | ProblemKind::Pinned => continue,
        };
    }
    states
}

pub(super) fn check(state: &State, problems: &[GuestProblem], assessment: &Assessment, findings: &mut Findings) {
    for problem in problems {
        let subject = Subject::guest(problem.instance, &problem.name);
        let text = format!("{} {}", problem.name, problem.text);
        // The log has no such record of a server of Nova.
        let guest = state.instance(&problem.instance);
        findings.add(match problem.kind {
            ProblemKind::RunsTwice if may_be_migrating(state, guest) => {
                runs_twice(Finding::new(Code::RunsTwice, subject, text), guest).after(RESTART_GRACE)
            }
            ProblemKind::RunsTwice => runs_twice(Finding::new(Code::RunsTwice, subject, text), guest),
            ProblemKind::Down => down(state, Finding::new(Code::Down, subject, text), guest),
            ProblemKind::Misconfigured if has_pending_edits(guest) => Finding::note(Code::Misconfigured, subject, text)
                .advise(
                    "{} says where its two definitions differ. Repeat a live change with --config, or stop and start it.",
                    [Op::ShowGuest.plain()],
                ),
            ProblemKind::Misconfigured => Finding::note(Code::Misconfigured, subject, text).advise(
                "Correct its definition; {} (or off) rewrites both of its tags.",
                [Op::SetGuest.with("--protection on")],
            ),
            ProblemKind::Pinned if has_no_target(assessment, problem.instance) => continue,
            // If the guest runs, the forecast has added this finding already, as one that needs a person.
            ProblemKind::Pinned => {
                Finding::note(Code::Pinned, subject, text).advise("{} says more.", [Op::ShowGuest.plain()])
            }
        });
    }
    desired::check_stopped_guests(state, findings);
    check_stale_records(state, findings);
    for guest in state.instances().filter(|guest| *guest.tracking.lost_protection && !guest.tracking.undefined) {
        let text = match problem_of(guest) {
            Some(problem) => format!("{} is no longer protected on {}: {problem}", guest.name, guest.owner),
            None => {
                format!("{} is no longer protected: its definition on {} has no usable tag", guest.name, guest.owner)
            }
        };
        let finding = Finding::new(Code::ProtectionLost, guest, text)
            .advise("Run {} (or off).", [Op::SetGuest.with("--protection on")]);
        // Its agent may be writing the tag again.
        findings.add(finding.after(RESTART_GRACE));
    }
    for guest in state.instances().filter(|guest| state.lacks_default_protection(guest)) {
        let mut text = match problem_of(guest) {
            Some(problem) => {
                format!("{} is not protected, although its segment protects all guests: {problem}", guest.name)
            }
            None => format!("{} has no usable tag, although its segment protects all guests", guest.name),
        };
        if !guest.tracking.failure.is_empty() {
            text += &format!(": {}", guest.tracking.failure);
        }
        let finding = Finding::new(Code::ProtectionLost, guest, text)
            .plural("guests have no usable tag, although their segment protects all guests")
            .advise("Run {} (or off).", [Op::SetGuest.with("--protection on")]);
        findings.add(finding.after(RESTART_GRACE));
    }
}

/// Returns what the agent has found wrong with a guest's tag or definition, or which limit it is past.
fn problem_of(guest: &Instance) -> Option<&str> {
    guest.details.as_ref().map(|details| details.problem.as_str()).filter(|problem| !problem.is_empty())
}

/// Finds the guests that were recovered on other disks than they had last written.
fn check_stale_records(state: &State, findings: &mut Findings) {
    let list = |paths: BTreeSet<&String>| match Vec::from_iter(paths.into_iter().map(String::as_str)).join(", ") {
        none if none.is_empty() => "no such disk".to_string(),
        paths => paths,
    };
    for former in state.hosts_with_newer_disks() {
        for (id, departure) in &former.departures {
            let (Some(guest), Some(other)) = (state.instance(id), departure.other_disks()) else { continue };
            if state.why_order_is_stale(guest).is_some() {
                // Its start is being called off.
                continue;
            }
            if departure.is_mere_suspicion() {
                let text = format!(
                    "{} may have run on {} while that host was not heard, and its definition there names {}, not {}",
                    guest.name,
                    former.host,
                    list(other.paths.difference(&departure.recorded.paths).collect()),
                    list(departure.recorded.paths.difference(&other.paths).collect()),
                );
                let advice = "The guest had these disks during an earlier stay there. Accept this finding, unless a block \
                              commit or a block copy went back to them just before that host failed. In that case run \
                              {}, and copy both images before you choose one.";
                findings.add(Finding::new(Code::StaleRecord, guest, text).advise(advice, [Op::StopGuest.plain()]));
                continue;
            }
            let text = format!(
                "{} was recovered on {}, but its definition on {} named {}, which may have its last writes",
                guest.name,
                list(departure.recorded.paths.difference(&other.paths).collect()),
                former.host,
                list(other.paths.difference(&departure.recorded.paths).collect()),
            );
            let advice = "Run {}, and copy both images before you choose one. To use the one that its former host names, \
                          put that into its definition with 'virsh edit {id}' on its present host, and start it. To keep \
                          the present one, accept this finding.";
            findings.add(Finding::new(Code::StaleRecord, guest, text).advise(advice, [Op::StopGuest.plain()]));
        }
    }
}

/// Returns whether two copies may be the two ends of a live migration, whose hosts report a moment apart.
fn may_be_migrating(state: &State, guest: Option<&Instance>) -> bool {
    // The log does not know how a server of Nova came to a host.
    let Some(guest) = guest else { return true };
    let is_listed_twice = crate::state::may_run_on(state, guest.id).count() > 1;
    is_listed_twice && !state.was_started_twice(guest)
}

fn has_pending_edits(guest: Option<&Instance>) -> bool {
    guest.and_then(Instance::record).is_some_and(|record| !record.pending_edits.is_empty())
}

fn has_no_target(assessment: &Assessment, id: InstanceId) -> bool {
    let Some(guest) = assessment.guests.get(&id) else { return false };
    guest.forecast.overall().obstacle().is_some_and(|obstacle| obstacle.code == Code::NoTarget)
}

fn runs_twice(finding: Finding, guest: Option<&Instance>) -> Finding {
    let advice = match guest {
        None => "Stop the one that Nova does not know of with 'virsh destroy {id}', then check the file systems.",
        Some(guest) if guest.ha_enabled => {
            "Stop the one that does not belong there with 'virsh destroy {id}', then check the file systems. A disk that is \
             meant to be shared needs <shareable/>."
        }
        Some(_) => {
            let advice = "It is not protected, so the cluster leaves both alone. Stop one copy with 'virsh destroy {id}'. If \
                          they are separate guests, give one of them a new UUID.";
            return finding.advise(advice, []);
        }
    };
    finding.advise(advice, []).blocking_arming()
}

fn down(state: &State, finding: Finding, guest: Option<&Instance>) -> Finding {
    let Some(guest) = guest else {
        let events = format!("'openstack server event list {}' says more.", finding.subject.id());
        let is_being_started = finding.subject.id().parse().is_ok_and(|id| is_starting_server(state, id));
        let finding = finding.advise("To leave it down, run {}.", [Op::ForgetGuest.plain()]).detail(&events);
        return if is_being_started { finding.after(UNKNOWN_GRACE) } else { finding };
    };
    if guest.is_unconfirmed() {
        let advice = "Once every host is back or proven off, run {}. To leave it down, run {}.";
        return finding.advise(advice, [Op::ConfirmDisks.with("--all"), Op::StopGuest.plain()]);
    }
    if guest.recovery.is_none() && guest.state == InstanceState::Running {
        // It has a process, or its host is not fenced yet. A start would change nothing.
        let finding = finding.advise("{} says more.", [Op::ShowGuest.plain()]);
        // Its host's finding about the uplink has this grace too.
        let is_only_cut_off = state.impairment(guest) == Some(OutageCause::LostUplink);
        return if is_only_cut_off { finding.after(RESTART_GRACE) } else { finding };
    }
    if let Some(recovery) = &guest.recovery
        && let RecoveryStage::Parked(why) = recovery.stage
    {
        return advise_on_parking(state, finding, guest, why);
    }
    if let Some(outage) = state.outage_of(guest.id).filter(|_| guest.recovery.is_none()) {
        return desired::advise(state, finding, guest, outage);
    }
    let is_restart = guest.request_to_run().is_some_and(|start| start.action == GuestAction::Restart);
    if is_restart && state.cluster().is_some_and(|cluster| !cluster.armed) {
        let advice = "The cluster is disarmed, so it restarts nothing. Run {}, or {} for this guest alone.";
        return finding.advise(advice, [Op::Arm.with("--reason outage"), Op::StartGuest.plain()]);
    }
    let [show, start, stop] = [Op::ShowGuest.plain(), Op::StartGuest.plain(), Op::StopGuest.plain()];
    let finding = finding.advise("{} says more, and {} tries again. To leave it down, run {}.", [show, start, stop]);
    if is_in_transit(state, guest) { finding.after(UNKNOWN_GRACE) } else { finding }
}

fn is_starting_server(state: &State, id: InstanceId) -> bool {
    let host = state.desired_state(&id).and_then(|desired| state.host_of_server(desired));
    host.is_some_and(|host| state.is_working_on_server(host, id))
}

fn advise_on_parking(state: &State, finding: Finding, guest: &Instance, why: Parking) -> Finding {
    let owner = Subject::Host(guest.owner.clone());
    let stop = Op::StopGuest.plain();
    let is_back_in_maintenance =
        state.host(&guest.owner).is_some_and(|host| host.up_boot().is_some() && host.maintenance.is_some());
    match why {
        Parking::NoRoom | Parking::NoHost | Parking::NoEligibleHost if is_back_in_maintenance => finding.advise(
            "Its own host is back, but in maintenance. Run {}; it then starts by itself. To leave it down, run {}.", [Op::EndMaintenance.plain().on(owner), stop],
        ),
        Parking::NoRoom => finding.advise(
            "Stop a less important guest, or bring its host back with {}. It then starts by itself. To leave it down, run {}.", [Op::PowerOn.plain().on(owner), stop],
        ),
        Parking::NoHost => finding.advise(
            "Bring a host back, for example with {}. It then starts by itself. To leave it down, run {}.", [Op::PowerOn.plain().on(owner), stop],
        ),
        Parking::MayStillWrite => finding
            .advise("Power its host off by hand, and run {}.", [Op::ConfirmDead.with("--reason checked").on(owner)]),
        Parking::EvacuationDisabled => {
            let segment = state.segment_of(&guest.owner).map_or(Subject::Cluster, Subject::from);
            finding.advise("To recover it, run {}.", [Op::SetSegment.with("--evacuation on").on(segment)])
        }
        Parking::NoEligibleHost | Parking::Refused(_) => finding.advise(
            "Mend that on another host, or bring its own back. It then starts by itself; {} has each host's answer. To work on \
             its disks, run {} first.", [Op::ShowGuest.plain(), stop],
        ),
    }
}

/// Returns whether a guest is between two steps of an ordinary operation: a live migration, or a start on its own host.
fn is_in_transit(state: &State, guest: &Instance) -> bool {
    if guest.recovery.is_some() || !guest.tracking.failure.is_empty() {
        return false;
    }
    match guest.state {
        InstanceState::Migrated => true,
        InstanceState::Stopped => match guest.request_to_run() {
            Some(start) if start.action == GuestAction::Restart => state.is_armed_for(&guest.owner),
            start => start.is_some(),
        },
        InstanceState::Running | InstanceState::Moving | InstanceState::Crashed => false,
    }
}
