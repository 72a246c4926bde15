//! The cluster version that each change needs.
//!
//! An older controller drops a field that it does not know, and its state then differs from the others' (S8). So a change
//! needs the newest version that any of its parts needs.
//!
//! The patterns in this folder have no `..` and no catch-all arm: a new field or variant does not compile until it has
//! a version here. `field: _` says that the field, with all that it holds, is as old as the value around it. Whoever
//! extends the type of such a field must take it apart here too.

use super::{Version, guest, host, if_set, newest, segment};
use crate::command::{Change, Joiner, Role};
use crate::desired::ReconcileStep;
use crate::findings::FindingChange;
use crate::guest::StateUpload;
use crate::integration::{IntegrationChange, NotifyTarget, TargetKind};
use crate::key_rotation::KeyStep;
use crate::openstack::restart::RestartStep;
use crate::outcome::Outcome;
use crate::placement::PlacementChange;
use crate::state::Settings;

impl Change {
    /// Returns the version from which on a log may hold this change.
    #[expect(clippy::too_many_lines, reason = "one arm per change reads best in one table")]
    pub fn since(&self) -> Version {
        match self {
            Self::InstanceRestart { notification: _, after: _, step: RestartStep::MarkWithAttempts(..) } => {
                Version::HAS_SWITCHES
            }
            Self::ClusterUpgrade { to: _ }
            | Self::Arm { reason: _ }
            | Self::Disarm { reason: _ }
            | Self::JoinTokenRevoke { id: _ }
            | Self::HostMaintenance { host: _, reason: _ }
            | Self::HostConfirmDead { host: _, reason: _, boot: _ }
            | Self::HostAdmit { host: _, boot: _ }
            | Self::FenceDecide { host: _, lost_at: _ }
            | Self::PermitGrant { token: _, executor: _, level: _, life: _ }
            | Self::FenceNewBoot { token: _, boot: _ } => Version::FIRST,
            Self::ControllerRetire { controller: _ }
            | Self::DeviceCredentials { host: _, address: _, user: _, sealed_password: _, suite: _ }
            | Self::CertificatesEnd { of: _, end: _ }
            | Self::Authority(_)
            | Self::InstanceRestart { notification: _, after: _, step: _ }
            | Self::SegmentDelete { segment: _ }
            | Self::ReasonGive { wish: _, reason: _ }
            | Self::DisarmFor { reason: _, lasts: _ }
            | Self::Rearm
            | Self::SegmentSwitch { segment: _, evacuation_enabled: _ }
            | Self::HostRelease { host: _ }
            | Self::NotificationCreate { notice: _ }
            | Self::NotificationSettle { notification: _ }
            | Self::EvacuationIntent { token: _, instance: _, life: _ } => Version(2),
            Self::EvacuationTags { token: _, instance: _, takes_part: _ } => Version::READS_TAGS_AGAIN,
            Self::InstanceForget { instance: _ }
            | Self::SegmentPlacement { segment: _, overcommit_percent: _, shared_storage: _ } => Version::GUARDS_GUESTS,
            Self::StateCopy { host: _, upload: StateUpload { boot: _, as_of: _, copy: _ } } => Version::RECORDS_GUESTS,

            Self::ClusterCreate { cluster: _, name: _, address: _, settings, version: _ }
            | Self::SettingsSet { settings } => of_settings(settings),
            Self::JoinTokenCreate { id: _, secret_hash: _, role, life: _, uses: _ } => match role {
                Role::Controller | Role::Agent => Version::FIRST,
                Role::Operator | Role::ReadOnly => Version(2),
            },
            Self::Join { id: _, secret_hash: _, joiner } => match joiner {
                Joiner::Controller { address: _ } | Joiner::Agent { host: _ } => Version::FIRST,
                Joiner::Operator { name: _ } | Joiner::Reader { name: _ } => Version(2),
            },
            Self::Integration(change) => of_integration(change),
            Self::Placement(change) => of_placement(change),
            Self::Finding(change) => of_finding(change),
            Self::Key(step) => of_key_step(step),
            Self::Definitions { host: _, boot: _, report: _ } => Version::GUARDS_DISKS,
            Self::LastHeard(_) => Version::KEEPS_DESIRED_STATES,
            Self::Reconcile(steps) => {
                steps.iter().map(|(_, step)| of_reconcile_step(step)).fold(Version::KEEPS_DESIRED_STATES, Version::max)
            }

            Self::SegmentCreate { segment } => segment::of_segment(segment),
            Self::SegmentSet { segment: _, evacuation_enabled: _, label }
            | Self::HostPlace { host: _, segment: _, label, is_there: _ } => {
                newest([Version(2), segment::of_label(label)])
            }
            Self::SegmentRecovery { segment: _, method: _, rules } => match rules {
                Some(rules) => newest([Version(2), segment::of_rules(rules)]),
                None => Version(2),
            },
            Self::Policy(change) => segment::of_policy_change(change),

            Self::HostEnrol { host: _, enrolment } => host::of_enrolment(enrolment),
            Self::Host { host: _, step } => host::of_step(step),
            Self::HostService { host: _, step } => host::of_service_step(step),
            Self::AgentReport { host: _, report } => host::of_report(report),
            Self::Votes { controller: _, votes } => newest(votes.iter().map(host::of_vote)),
            Self::FenceResult { token: _, permit: _, outcomes } => newest(outcomes.iter().map(host::of_fence_outcome)),

            Self::InstanceRequest { instance: _, action } => guest::of_action(action),
            Self::RecoveryPlan { token: _, moves } => newest(moves.iter().map(guest::of_move)),
            Self::RecoveryResult { instance: _, token: _, outcome: _, reason } => {
                if_set(reason, Version::GUARDS_GUESTS)
            }
            Self::EvacuationPlan { token: _, instances, settled: _ } => match instances {
                Outcome::Observed(guests) => newest(guests.iter().map(guest::of_nova_guest)).max(Version(2)),
                Outcome::Refused(_) | Outcome::Unknown(_) => Version(2),
            },
            Self::EvacuationResult { token: _, instance: _, intent: _, outcome, is_settled: _ } => match outcome {
                Outcome::Observed(ending) => guest::of_evacuation_ending(ending),
                Outcome::Refused(_) | Outcome::Unknown(_) => Version(2),
            },
        }
    }
}

fn of_settings(settings: &Settings) -> Version {
    let Settings {
        heartbeat_interval: _,
        suspect_after: _,
        permit_life: _,
        device_deadline: _,
        attempts_per_level: _,
        retry_pause: _,
        human_retry_pause: _,
        late_delivery: _,
        fences_in_flight_max: _,
        storm_fences_max: _,
        storm_window: _,
        proofs: _,
        starts_per_host_max: _,
        max_restart_attempts: _,
    } = settings;
    Version::FIRST
}

fn of_integration(change: &IntegrationChange) -> Version {
    match change {
        IntegrationChange::TokenCreate(_)
        | IntegrationChange::TokenRevoke(_)
        | IntegrationChange::TargetRemove(_)
        | IntegrationChange::Delivered { target: _, through: _ } => Version::HAS_INTEGRATIONS,
        IntegrationChange::TargetSet(target) => {
            let NotifyTarget { id: _, kind, destination: _, topics: _, sealed: _, cursor: _, recipients, heartbeat } =
                target;
            newest([
                match kind {
                    TargetKind::Webhook | TargetKind::Slack | TargetKind::Mail => Version::HAS_INTEGRATIONS,
                    TargetKind::Teams | TargetKind::GoogleChat => Version::RECORDS_INCIDENTS,
                },
                if_set(recipients, Version::RECORDS_FINDINGS),
                if_set(heartbeat, Version::RECORDS_FINDINGS),
            ])
        }
        IntegrationChange::Progress { target: _, recipients: _ } => Version::RECORDS_FINDINGS,
        IntegrationChange::LoginEnd(_) => Version::SHARES_LOGINS,
    }
}

fn of_placement(change: &PlacementChange) -> Version {
    match change {
        PlacementChange::RuleSet(_)
        | PlacementChange::RuleDelete(_)
        | PlacementChange::Labels { host: _, labels: _ }
        | PlacementChange::Relocate { host: _, kind: _, options: _ }
        | PlacementChange::RelocationCancel(_)
        | PlacementChange::RelocationStep { host: _, began: _, step: _ }
        | PlacementChange::Queue(_)
        | PlacementChange::Gates(_) => Version::PLANS_PLACEMENT,
    }
}

fn of_finding(change: &FindingChange) -> Version {
    match change {
        FindingChange::Accept { code: _, subject: _, reason: _, lasts: _ }
        | FindingChange::Reopen { code: _, subject: _ }
        | FindingChange::Began { code: _, subjects: _, text: _ }
        | FindingChange::Ended { code: _, subjects: _ }
        | FindingChange::QuorumRegained { term: _, lasted: _ } => Version::RECORDS_FINDINGS,
        FindingChange::Incidents(_) => Version::RECORDS_INCIDENTS,
    }
}

fn of_reconcile_step(step: &ReconcileStep) -> Version {
    match step {
        ReconcileStep::Start
        | ReconcileStep::Evict
        | ReconcileStep::Park
        | ReconcileStep::GiveUp(_)
        | ReconcileStep::Report
        | ReconcileStep::ListServer(_)
        | ReconcileStep::DismissServer => Version::KEEPS_DESIRED_STATES,
    }
}

fn of_key_step(step: &KeyStep) -> Version {
    match step {
        KeyStep::Begin
        | KeyStep::Offer { controller: _, key: _ }
        | KeyStep::Ready { controller: _, key: _, stage: _ }
        | KeyStep::Advance { key: _, stage: _ }
        | KeyStep::Reseal(_) => Version::ROTATES_KEYS,
    }
}
