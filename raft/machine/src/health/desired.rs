//! Desired states in words: what a guest should do and why, what has happened to it, and what comes next.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use super::{Finding, Findings, Operation as Op, Subject, UNKNOWN_GRACE};
use crate::desired::{DesiredState, GuestOutage, Intent, OutageCause};
use crate::health::protection::Code;
use crate::id::InstanceId;
use crate::openstack::restart::RestartEnding;
use crate::outcome::InstanceState;
use crate::policy::reconciler::{NextStep, next_step, servers};
use crate::state::desired::{GIVE_UP_AFTER, StartHold};
use crate::state::guest::disks::name_on_host;
use crate::state::guest::migration::offline::offline_obstacle;
use crate::state::{Cluster, Host, Instance, RecoveryStage, State, awaited_host, may_run_on};
use crate::time::{ClusterTime, Millis, WallMillis, span};

/// A guest's operating system has shut down within this time, or has ignored the request.
const SHUTDOWN_TIME: Millis = Millis(600_000);

/// What operators are told about a guest's desired state.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DesiredStateReport {
    /// Whether it should run.
    pub should_run: bool,
    /// When the cluster learnt that.
    pub since: WallMillis,
    /// The evidence, as a clause that can follow "because".
    pub why: &'static str,
    /// The last sign that it worked, while it should run and does not.
    pub down_since: Option<WallMillis>,
    /// What has happened to it, as a clause that can follow "because"; empty unless it is down.
    pub down_because: String,
    /// What happens next while it is down or saved; empty otherwise.
    pub next_step: String,
    /// The time until then, if the step has one.
    pub next_step_in: Option<Millis>,
}

impl State {
    /// Describes the desired state of a guest or a server. `clock` is the cluster's present time.
    pub fn describe_desired_state(&self, id: InstanceId, clock: ClusterTime) -> Option<DesiredStateReport> {
        let desired = self.desired_state(&id)?;
        let (next_step, at) = match (&desired.outage, self.instance(&id)) {
            (None, Some(guest)) if desired.should_run() && guest.is_saved() => {
                ("somebody has saved it, so it is left alone until it is started or stopped".into(), None)
            }
            (None, _) => (String::new(), None),
            (Some(outage), Some(guest)) => self.describe_next_step(guest, outage, clock),
            (Some(outage), None) => self.describe_next_step_of_server(desired, outage),
        };
        Some(DesiredStateReport {
            should_run: desired.should_run(),
            since: desired.since,
            why: describe_intent(desired.intent),
            down_since: desired.outage.as_ref().map(|outage| outage.began).filter(|began| began.0 > 0),
            down_because: desired.outage.as_ref().map(describe_outage).unwrap_or_default(),
            next_step,
            next_step_in: at.map(|at| at.since(clock)),
        })
    }

    fn describe_next_step(
        &self,
        guest: &Instance,
        outage: &GuestOutage,
        clock: ClusterTime,
    ) -> (String, Option<ClusterTime>) {
        let host = &guest.owner;
        let text = match next_step(self, guest, outage, clock) {
            NextStep::Start(at) => return (self.describe_start(guest, outage, clock), Some(at)),
            NextStep::Recover => return describe_recovery(self, guest, clock),
            NextStep::Evict => format!("{host} stops it, so that another host can run it"),
            NextStep::Park => "it is left to a person".into(),
            NextStep::Person if outage.cause == OutageCause::IoError => {
                format!("it gets I/O errors; repair its storage, and if it is paused, run 'virsh resume' on {host}")
            }
            NextStep::Person if outage.cause == OutageCause::Stall => {
                let stall = guest.details.as_ref().map_or("", |details| details.stall.as_str());
                format!("a person looks into this: {stall}")
            }
            NextStep::Person if outage.cause.is_impairment() => {
                format!(
                    "it goes on when the fault is repaired; 'quorumfence host show {host}' says whether it is recovered before"
                )
            }
            NextStep::Person if matches!(outage.cause, OutageCause::MigratedAway | OutageCause::LostInMigration) => {
                "a person looks for it on other hosts, and then runs 'quorumfence instance start', 'stop' or 'forget'"
                    .into()
            }
            NextStep::Person => "a person runs 'quorumfence instance start' or 'quorumfence instance stop'".into(),
            NextStep::Wait(StartHold::Owner) => {
                format!("it starts when {host} is back, or is recovered when that is fenced")
            }
            NextStep::Wait(StartHold::Request) => format!("{host} answers the request that is pending"),
            NextStep::Wait(StartHold::Move(to, until)) => {
                return (format!("it moves to {to} and starts there, or else {host} tries again"), Some(until));
            }
            NextStep::Wait(StartHold::OtherCopy) => "it starts when no other host can have a copy of it".into(),
            NextStep::Wait(StartHold::Disarmed) => "it starts when the cluster is armed".into(),
            NextStep::Wait(StartHold::Maintenance) => format!("it starts when the maintenance of {host} ends"),
            NextStep::Wait(StartHold::StartOrder) => self.why_held(guest).unwrap_or_default(),
        };
        (text, None)
    }

    fn describe_start(&self, guest: &Instance, outage: &GuestOutage, clock: ClusterTime) -> String {
        let host = &guest.owner;
        if outage.attempts.failing_since.is_none() {
            return format!("{host} starts it");
        }
        let afterwards = match (self.why_owner_keeps(guest, outage), outage.attempts.end_of_wait()) {
            (Some(why), _) => format!("it stays there, because {why}"),
            (None, None) => "no other host says that it could start it".into(),
            (None, Some(end)) if end > clock => format!("if that still fails in {}, it moves", span(end.since(clock))),
            (None, Some(_)) => "if that fails, it moves to a host that has room and keeps its rules".into(),
        };
        format!("{host} tries again to start it; {afterwards}")
    }

    fn describe_next_step_of_server(
        &self,
        desired: &DesiredState,
        outage: &GuestOutage,
    ) -> (String, Option<ClusterTime>) {
        let Some(host) = self.host_of_server(desired) else { return (String::new(), None) };
        if self.is_restarting_server(host, desired.instance) {
            return ("Nova starts it".into(), None);
        }
        let is_after_boot = outage.cause == OutageCause::HostBoot;
        let ending = self.last_restart_ending(desired.instance, outage.noticed);
        match servers::time_of_next_start(outage, ending) {
            _ if servers::is_left_alone(ending) => ("it is left to its user".into(), None),
            Some(at) if self.may_restart(&host.id, is_after_boot) => ("Nova is asked to start it".into(), Some(at)),
            Some(_) if is_after_boot => {
                (format!("it starts when the cluster is armed, evacuation is on, and {} is in service", host.id), None)
            }
            Some(_) | None => ("a person starts it through Nova, or forgets it".into(), None),
        }
    }

    /// Says what has happened to a guest that has no process on its owner, as a clause that can follow "is down:".
    pub(super) fn why_down_in(&self, guest: &Instance, outage: &GuestOutage) -> String {
        let host = &guest.owner;
        if outage.attempts.failing_since.is_some() {
            return format!("it fails to start on {host}");
        }
        let happened = match outage.cause {
            OutageCause::Crash => format!("it crashed on {host}"),
            OutageCause::Hang => format!("it hung on {host}"),
            OutageCause::HostBoot => format!("it ended when {host} shut down or rebooted"),
            OutageCause::Autostart => format!("it has not been started since {host} booted"),
            OutageCause::Restart | OutageCause::Recovery => format!("it has not been started on {host} yet"),
            OutageCause::KeepsCrashing => format!(
                "it crashed on {host} again after {} restart(s), and is parked",
                guest.tracking.crashes.restarts
            ),
            OutageCause::NotRecovered if guest.tracking.left_down => {
                format!("it died with {host} while evacuation was off")
            }
            OutageCause::NotRecovered => {
                format!("it went down with {host} before the cluster was first armed for that host")
            }
            OutageCause::NotRestarted => format!(
                "it crashed or failed to start on {host}; the cluster restarts no guest that failed before it was protected, \
                 while the cluster was disarmed, or while the host was in maintenance"
            ),
            OutageCause::SavedOnLostHost => format!("somebody had saved it when {host} failed or rebooted"),
            OutageCause::MigratedAway => format!("it left {host} by live migration, and no host reports it"),
            OutageCause::LostInMigration => {
                let whereabouts = match may_run_on(self, guest.id).next() {
                    Some(other) => format!("and {} last reported an unfinished copy of it", other.id),
                    None => "so it may be running on a host that the cluster does not hear".into(),
                };
                format!("{host} last reported it in the middle of a migration or a start, {whereabouts}")
            }
            OutageCause::LostDefinition => format!("{host} has booted without its definition"),
            OutageCause::Unconfirmed => "its disks have not been confirmed since the restore".into(),
            OutageCause::Unexplained
            | OutageCause::IoError
            | OutageCause::Stall
            | OutageCause::LostStorage
            | OutageCause::LostUplink => {
                format!("it has ended on {host}, and nothing shows whether somebody wanted that")
            }
        };
        match guest.request_to_run() {
            Some(start) => format!("{happened}, and '{}' is pending", start.action),
            None => happened,
        }
    }

    /// Returns whether the cluster expects to end a guest's outage without a person.
    pub(super) fn is_working_on(&self, guest: &Instance, outage: &GuestOutage) -> bool {
        match next_step(self, guest, outage, self.clock()) {
            NextStep::Person | NextStep::Park | NextStep::Wait(StartHold::Disarmed | StartHold::Maintenance) => false,
            NextStep::Wait(StartHold::Move(..)) => true,
            // Its targets may need some seconds for their first answer.
            NextStep::Recover | NextStep::Wait(_) | NextStep::Start(_) | NextStep::Evict => {
                outage.attempts.failing_since.is_none() || self.why_owner_keeps(guest, outage).is_none()
            }
        }
    }

    /// Says what has happened to a server that is down on a living host, as the rest of a sentence that begins with its name.
    pub(super) fn why_server_is_down_in(&self, host: &Host, id: InstanceId, outage: &GuestOutage) -> String {
        if outage.cause == OutageCause::Unexplained {
            return format!(
                "has ended on {} while libvirt or the agent was not running, so nothing shows whether somebody wanted that",
                host.id
            );
        }
        let restarts_instances = self.segment_of(&host.id).is_some_and(|segment| segment.rules.restart_instances);
        let why = match self.last_restart_ending(id, outage.noticed) {
            _ if self.is_restarting_server(host, id) => "Nova is starting it".into(),
            Some(RestartEnding::NotOptedIn) => {
                "it is not restarted: it lacks the metadata that the rule restart_metadata_key names, and the rule \
                 process_all_instances is false"
                    .into()
            }
            Some(ending) => format!("it {ending}"),
            None if outage.cause != OutageCause::HostBoot && !restarts_instances => {
                "it is not restarted, because its segment's rule restart_instances is false".into()
            }
            None if outage.cause == OutageCause::NotRestarted => format!("it {}", RestartEnding::Held),
            None if self.may_restart(&host.id, outage.cause == OutageCause::HostBoot) => {
                "Nova is about to start it".into()
            }
            None => "it waits while recovery is disarmed or switched off, or its host is out of service".into(),
        };
        if outage.cause == OutageCause::HostBoot {
            format!("is down since {} shut down or rebooted: {why}", host.id)
        } else {
            format!("has crashed on {}: {why}", host.id)
        }
    }

    /// Returns whether the cluster is dealing with a server that is down on a living host.
    pub(super) fn is_working_on_server(&self, host: &Host, id: InstanceId) -> bool {
        let Some(outage) = self.outage_of(id) else { return false };
        let ending = self.last_restart_ending(id, outage.noticed);
        let is_about_to_start = ending.is_none()
            && servers::time_of_next_start(outage, ending).is_some()
            && self.may_restart(&host.id, outage.cause == OutageCause::HostBoot);
        // The record of a server that its user has stopped is dropped as soon as Nova's list confirms that.
        is_about_to_start || servers::is_left_alone(ending) || self.is_restarting_server(host, id)
    }
}

fn describe_outage(outage: &GuestOutage) -> String {
    if outage.attempts.failing_since.is_some() { "its start fails".into() } else { outage.cause.to_string() }
}

fn describe_intent(intent: Intent) -> &'static str {
    match intent {
        Intent::FoundRunning => "it was running when the cluster began to follow it",
        Intent::Started => "somebody started it",
        Intent::Autostart => "its host booted, and it has autostart",
        Intent::FoundStopped => "it was stopped when the cluster began to follow it",
        Intent::StopRequested => "an operator asked the cluster to stop it",
        Intent::ShutDown => "it shut down, or was destroyed on its host",
        Intent::Undefined => "its definition was removed from its host",
    }
}

fn describe_recovery(state: &State, guest: &Instance, clock: ClusterTime) -> (String, Option<ClusterTime>) {
    let Some(recovery) = &guest.recovery else { return (String::new(), None) };
    if let Some(Host { id, .. }) = awaited_host(state, guest) {
        return (format!("it may be running on {id}, so it waits until that host reports or is fenced"), None);
    }
    let pause_ends = Some(recovery.not_before).filter(|end| *end > clock);
    match &recovery.stage {
        RecoveryStage::Assigned(order) => (format!("{} starts it", order.host), None),
        RecoveryStage::Parked(_) if pause_ends.is_none() => ("it starts as soon as a host may take it".into(), None),
        RecoveryStage::Waiting | RecoveryStage::Refused { .. } | RecoveryStage::Parked(_) => {
            ("a host is chosen to start it".into(), pause_ends)
        }
    }
}

/// Adds the advice to the alarm about a guest that has no process on its owner. Whatever the cluster may start, an
/// operator must be able to keep down.
pub(super) fn advise(state: &State, finding: Finding, guest: &Instance, outage: &GuestOutage) -> Finding {
    let [start, stop, show] = [Op::StartGuest.plain(), Op::StopGuest.plain(), Op::ShowGuest.plain()];
    match next_step(state, guest, outage, state.clock()) {
        NextStep::Person | NextStep::Park => advise_person(state, finding, guest, outage.cause),
        NextStep::Wait(StartHold::Disarmed) if state.cluster().is_some_and(|cluster| !cluster.armed) => finding.advise(
            "The cluster is disarmed, so it restarts nothing. Run {}, or {} for this guest alone. To leave it down, run {}.",
            [Op::Arm.with("--reason outage"), start, stop],
        ),
        NextStep::Wait(StartHold::Disarmed) => {
            finding.advise("HA is off for its segment. Run {}, or {} to leave it down.", [start, stop])
        }
        NextStep::Wait(StartHold::Maintenance) => finding.advise(
            "It starts when its host's maintenance ends; {} starts it now. To leave it down, run {}.",
            [start, stop],
        ),
        _ if outage.attempts.failing_since.is_some() => advise_on_failed_starts(state, finding, guest, outage),
        NextStep::Recover | NextStep::Wait(_) | NextStep::Start(_) | NextStep::Evict => {
            let finding = finding.advise("{} has its next step. To work on its disks, run {} first.", [show, stop]);
            let is_failure = matches!(outage.cause, OutageCause::Crash | OutageCause::Hang);
            // An ordinary start is under way (rule 59).
            if is_failure { finding } else { finding.after(UNKNOWN_GRACE) }
        }
    }
}

fn advise_person(state: &State, finding: Finding, guest: &Instance, cause: OutageCause) -> Finding {
    let [start, stop] = [Op::StartGuest.plain(), Op::StopGuest.plain()];
    let is_listed = may_run_on(state, guest.id).next().is_some();
    let is_migration = matches!(cause, OutageCause::MigratedAway | OutageCause::LostInMigration);
    let silent = may_run_on(state, guest.id).find(|host| is_migration && !state.is_heard(host));
    let finding = if cause == OutageCause::MigratedAway && (is_listed || !state.may_have_left(guest)) {
        // Its target may be about to report it.
        let advice =
            "Look for it with 'virsh list' on the other hosts. If it runs nowhere, run {}, or {} to leave it down.";
        finding.advise(advice, [start, stop]).after(UNKNOWN_GRACE)
    } else if cause == OutageCause::LostInMigration && is_listed {
        let advice = "If 'virsh domstate --reason {id}' says there that the copy is paused or in post-copy, it is \
                      unfinished. End it with 'virsh destroy {id}', and run {}.";
        finding.advise(advice, [start])
    } else if is_migration {
        let advice = "Look for it with 'virsh list', also on hosts outside the cluster. If it runs nowhere, run {}, or {} to \
                      leave it down. If it has left the cluster, run {}. If a host of the cluster runs it, repair that \
                      host's agent.";
        finding.advise(advice, [start, stop, Op::ForgetGuest.plain()])
    } else if cause == OutageCause::SavedOnLostHost {
        finding.advise("Once no backup is reading its disks, run {}. To leave it down, run {}.", [start, stop])
    } else if cause == OutageCause::LostDefinition {
        finding.advise("{} defines it again from the cluster's record. To leave it down, run {}.", [start, stop])
    } else {
        let advice = "Its log in /var/log/libvirt/qemu may say why. Run {}, or {} to leave it down.";
        finding.advise(advice, [start, stop])
    };
    let Some(silent) = silent else { return finding };
    let silent = &silent.id;
    finding.preface(&format!("It may be running on {silent}, which must be heard again or fenced before it can start."))
}

fn advise_on_failed_starts(state: &State, finding: Finding, guest: &Instance, outage: &GuestOutage) -> Finding {
    let [stop, show, relocate] = [Op::StopGuest.plain(), Op::ShowGuest.plain(), Op::MoveGuest.plain()];
    let finding = finding.plural("guests fail to start");
    if guest.is_saved() {
        let advice = "Its memory is saved on its host, so it stays there, and must not be resumed over changed disks. Repair \
                      that host. If the saved image is damaged, or before you work on its disks, run {} and discard the image \
                      with 'virsh managedsave-remove'.";
        return finding.advise(advice, [stop]);
    }
    let may_move = !outage.attempts.targets.is_empty()
        && state.segment_of(&guest.owner).is_some_and(|segment| offline_obstacle(state, segment, guest).is_none());
    match state.why_owner_keeps(guest, outage) {
        None if may_move => {
            let advice = "It moves to another host if its starts still fail after 90 s; {} moves it now. To work on its \
                          disks, run {} first.";
            const { assert!(GIVE_UP_AFTER.0 == 90_000) };
            finding.advise(advice, [relocate, stop])
        }
        None => finding.advise(
            "The cluster keeps trying. Repair its host, or another one; {} has each host's answer. To work on its disks, \
             run {} first.",
            [show, stop],
        ),
        Some(why) => {
            let finding = if may_move && outage.moves == 0 {
                let advice = "The cluster keeps trying there. Repair its host, or run {}. To work on its disks, run {} first.";
                finding.advise(advice, [relocate, stop])
            } else {
                finding.advise("The cluster keeps trying there. To work on its disks, run {} first.", [stop])
            };
            finding.preface(&format!("It is not moved, because {why}."))
        }
    }
}

/// Adds the findings about guests that should stay stopped: those that still run, and those that a boot would start.
pub(super) fn check_stopped_guests(state: &State, findings: &mut Findings) {
    let was_armed = state.cluster().is_some_and(Cluster::was_armed);
    let by_image = LazyCell::new(|| guests_by_image(state));
    for guest in state.instances().filter(|guest| guest.ha_enabled && !guest.is_unconfirmed()) {
        let Some(desired) = state.desired_state(&guest.id).filter(|desired| !desired.should_run()) else { continue };
        let Some(owner) = state.host(&guest.owner) else { continue };
        if guest.state == InstanceState::Running && desired.seen == InstanceState::Running {
            let text = format!("{} still runs although it was asked to stop, and would not be recovered", guest.name);
            let advice = "To keep it running, run {}. To end it at once, run {}.";
            let finding = Finding::new(Code::ProtectionLost, guest, text)
                .plural("guests still run although they were asked to stop")
                .meaning("If its host dies, it stays down.")
                .advise(advice, [Op::StartGuest.plain(), Op::StopGuest.with("--force")]);
            findings.add(finding.after(SHUTDOWN_TIME));
        } else if let Some(finding) = duplicate(state, guest, &by_image) {
            findings.add(finding);
        } else if was_armed && guest.has_autostart() && state.is_at_rest(guest) {
            findings.add(starts_at_boot(guest, owner));
        }
    }
}

/// Guests by the last parts of their images' names.
type ByImage<'a> = BTreeMap<&'a str, Vec<&'a Instance>>;

fn guests_by_image(state: &State) -> ByImage<'_> {
    let mut guests = ByImage::new();
    for guest in state.instances() {
        guest.guarded_files().for_each(|file| guests.entry(file.image_name()).or_default().push(guest));
    }
    guests
}

/// Names a stopped guest that has another's disk. If it has autostart, which is held back, a person must choose.
fn duplicate(state: &State, guest: &Instance, by_image: &ByImage<'_>) -> Option<Finding> {
    if guest.tracking.undefined {
        return None;
    }
    let mut candidates = guest.exclusive_disks().filter_map(|disk| by_image.get(disk.image_name())).flatten();
    let (other, disk) = candidates.find_map(|other| Some((other, state.disk_taken_from(guest, other)?)))?;
    let text = format!("{} would write the {disk} of {}", name_on_host(guest), name_on_host(other));
    let finding = if guest.has_autostart() {
        Finding::new(Code::Misconfigured, guest, format!("{text}, so its autostart is held back"))
    } else {
        Finding::note(Code::Misconfigured, Subject::from(guest), text)
    };
    let advice = "If it is a duplicate, run 'virsh undefine {id}' on its host, without removing its storage.";
    Some(finding.plural("stopped guests have the disks of other guests").advise(advice, []))
}

fn starts_at_boot(guest: &Instance, owner: &Host) -> Finding {
    let note = |text| Finding::note(Code::StartsAtBoot, Subject::from(guest), text);
    if owner.fence().is_some() {
        return note(format!("{} is stopped, and its autostart waits for the boot of {}", guest.name, owner.id))
            .plural("stopped guests with autostart wait for the boot of a fenced host")
            .advise("To start it on another host, run {}.", [Op::StartGuest.plain()]);
    }
    note(format!("{} is stopped, and its autostart will start it when {} boots", guest.name, owner.id)).advise(
        "The cluster has taken its autostart over, so 'virsh autostart --disable' has no effect. To keep it down, run {}.",
        [Op::SetGuest.with("--autostart off")],
    )
}
