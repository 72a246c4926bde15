//! Instances as the command line shows them.

use quorumfence_drivers::hypervisor::needs::disk_lock;
use quorumfence_machine::{HostId, Instance, InstanceId, InstanceState, Recovery, RecoveryStage, StateKind};
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::super::Failure;
use super::super::client::from_proto;
use super::super::output::{Printed, facts};
use super::dash;
use super::protection::ForecastView;
use super::server::ServerView;
use super::state_copy::StateCopyView;
use super::targets::TargetsView;
use crate::output::columns::{Column, Listed};

/// One instance.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct InstanceView {
    #[schema(value_type = String)]
    pub id: InstanceId,
    pub name: String,
    pub ha_enabled: bool,
    pub priority: u16,
    pub memory_mib: u64,
    #[schema(value_type = String)]
    pub owner: HostId,
    pub token: u64,
    pub state: &'static str,
    pub recovery: Option<RecoveryView>,
    /// `None` where its agent or the cluster version is too old to say.
    pub persistent: Option<bool>,
    /// Whether its owner lists it.
    pub defined: bool,
    pub cluster_autostart: bool,
    pub may_lose: Vec<&'static str>,
    /// `None` where the cluster's setting counts.
    pub max_restart_attempts: Option<u32>,
    pub heartbeat: bool,
    /// False if it has opted out of state copies.
    pub copy_state: bool,
    pub state_copies: Vec<StateCopyView>,
    pub disk_lock: Option<&'static str>,
    pub pending: Vec<String>,
    /// The parts in which its persistent definition differs from the one that it runs with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_edits: Option<String>,
    pub problem: Option<String>,
    pub last_failure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub targets: Option<TargetsView>,
    /// What would become of it if its host failed now. Present if it is protected, and runs or should.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forecast: Option<ForecastView>,
    /// Present if it is a server of Nova.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerView>,
}

/// An instance's recovery on another host.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryView {
    pub fence: u64,
    pub stage: &'static str,
    #[schema(value_type = Option<String>)]
    pub target: Option<HostId>,
    pub why: Option<String>,
    pub refusals: u32,
}

impl Printed for InstanceView {
    const KIND: &'static str = "Instance";
}

impl InstanceView {
    pub fn of(row: pb::Instance) -> Result<Self, Failure> {
        let presence = row.presence();
        let instance: Instance = from_proto(row)?;
        let state_copies = StateCopyView::all(&instance);
        let details = instance.details.as_deref();
        let text = |text: &String| (!text.is_empty()).then(|| text.clone());
        Ok(Self {
            id: instance.id,
            name: instance.name,
            ha_enabled: instance.ha_enabled,
            priority: instance.priority,
            memory_mib: instance.memory_mib,
            owner: instance.owner,
            token: instance.token.0.0,
            state: state(instance.state, presence),
            recovery: instance.recovery.map(RecoveryView::from),
            persistent: details.map(|details| !details.transient),
            defined: !instance.tracking.undefined,
            cluster_autostart: details.is_some_and(|details| details.autostart),
            may_lose: details.iter().flat_map(|details| &details.may_lose).copied().map(StateKind::name).collect(),
            max_restart_attempts: details.and_then(|details| details.max_restarts),
            heartbeat: details.is_some_and(|details| details.heartbeat),
            copy_state: details.is_none_or(|details| !*details.refuses_copies),
            state_copies,
            disk_lock: disk_lock(&instance.definition),
            pending: instance.tracking.requests.iter().map(|request| request.action.to_string()).collect(),
            pending_edits: details.and_then(|details| text(&details.record()?.pending_edits)),
            problem: details.and_then(|details| text(&details.problem)),
            last_failure: text(&instance.tracking.failure),
            targets: None,
            forecast: None,
            server: None,
        })
    }

    /// Returns its name for a terminal. A server's is a tenant's choice, and may hold any character.
    pub fn printable_name(&self) -> String {
        if self.server.is_some() { self.name.escape_debug().to_string() } else { self.name.clone() }
    }

    /// Returns its state, marked if that is from a stale list.
    pub fn state_text(&self) -> String {
        let is_stale = self.server.as_ref().is_some_and(|server| server.stale);
        format!("{}{}", self.state, if is_stale { " (stale)" } else { "" })
    }

    /// Returns whether it is opted in and, if it is a server, could be evacuated.
    pub fn is_protected(&self) -> bool {
        self.ha_enabled && self.server.as_ref().is_none_or(|server| server.stays.is_none())
    }

    fn remark(&self) -> Option<String> {
        match &self.server {
            Some(server) => server.remark(self.problem.as_ref()),
            None => self.recovery.as_ref().map(RecoveryView::description),
        }
    }
}

impl From<Recovery> for RecoveryView {
    fn from(recovery: Recovery) -> Self {
        let (stage, target, why) = match recovery.stage {
            RecoveryStage::Waiting => ("waiting", None, None),
            RecoveryStage::Assigned(assignment) => ("starting", Some(assignment.host), None),
            RecoveryStage::Parked(why) => ("parked", None, Some(why.to_string())),
            RecoveryStage::Refused { host, refusal } => ("refused", Some(host), Some(refusal.to_string())),
        };
        Self { fence: recovery.fence.0.0, stage, target, why, refusals: recovery.refusals }
    }
}

impl RecoveryView {
    /// Returns the recovery in a few words.
    pub fn description(&self) -> String {
        let target = self.target.as_ref().map(|host| format!(" on {host}")).unwrap_or_default();
        let why = self.why.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        format!("{}{target}{why}", self.stage)
    }
}

/// Returns an instance's state in a word.
pub fn state(state: InstanceState, presence: pb::Presence) -> &'static str {
    match state {
        _ if presence == pb::Presence::Down => "down",
        _ if presence == pb::Presence::Unknown => "unknown",
        _ if presence == pb::Presence::Paused => "paused",
        _ if presence == pb::Presence::Stalled => "stalled",
        InstanceState::Running => "running",
        InstanceState::Stopped => "stopped",
        InstanceState::Crashed => "crashed",
        InstanceState::Moving => "moving",
        InstanceState::Migrated => "migrated",
    }
}

impl Listed for InstanceView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("INSTANCE", |instance| instance.id.to_string()),
        Column::new("NAME", Self::printable_name),
        Column::new("OWNER", |instance| instance.owner.to_string()),
        Column::wide("TOKEN", |instance| format!("#{}", instance.token)),
        Column::new("STATE", Self::state_text),
        Column::new("HA", |instance| if instance.is_protected() { "yes" } else { "no" }.to_string()),
        Column::new("PRIORITY", |instance| instance.priority.to_string()),
        Column::new("MEMORY MIB", |instance| instance.memory_mib.to_string()),
        Column::new("RECOVERY", |instance| dash(instance.remark())),
        Column::new("IF ITS HOST DIED", |instance| dash(instance.forecast.as_ref().map(ForecastView::cell))),
    ];
    const NONE: &'static str = "No instance is known: agents report them.";
}

/// Returns one instance with all that is known.
pub fn instance_facts(instance: &InstanceView) -> String {
    facts(&instance_lines(instance))
}

pub(super) fn instance_lines(instance: &InstanceView) -> Vec<(&'static str, String)> {
    if let Some(server) = &instance.server {
        return server.facts(instance);
    }
    let mut lines = vec![
        ("instance", instance.id.to_string()),
        ("name", instance.name.clone()),
        ("owner", format!("{} (log #{})", instance.owner, instance.token)),
        ("state", instance.state.to_string()),
        ("high availability", if instance.ha_enabled { "yes" } else { "no" }.to_string()),
        ("priority", instance.priority.to_string()),
        ("memory", format!("{} MiB", instance.memory_mib)),
        ("recovery", dash(instance.recovery.as_ref().map(RecoveryView::description))),
        ("disk lock", instance.disk_lock.unwrap_or("none in its definition").into()),
    ];
    let definition = match (instance.defined, instance.persistent) {
        (false, _) => Some("only in the cluster's registry"),
        (true, persistent) => persistent.map(|is| if is { "persistent" } else { "transient" }),
    };
    lines.extend(definition.map(|kind| ("definition", kind.into())));
    if let Some(parts) = &instance.pending_edits {
        lines.push(("pending edits", format!("{parts}; they apply after a clean stop, and not in a recovery")));
    }
    lines.extend(instance.cluster_autostart.then(|| ("autostart", "by the cluster".into())));
    lines.extend((!instance.may_lose.is_empty()).then(|| ("may lose", instance.may_lose.join(", "))));
    lines.extend(instance.max_restart_attempts.map(|most| ("restart attempts", most.to_string())));
    lines.extend(instance.heartbeat.then(|| ("heartbeat", "through its guest agent".into())));
    lines.extend((!instance.copy_state).then(|| ("state copies", "off".into())));
    lines.extend(instance.state_copies.iter().map(|copy| (copy.title(), copy.description())));
    lines.extend(instance.pending.iter().map(|request| ("pending", request.clone())));
    lines.extend(instance.problem.clone().map(|problem| ("problem", problem)));
    lines.extend(instance.last_failure.clone().map(|failure| ("last failure", failure)));
    lines.extend(instance.forecast.iter().flat_map(ForecastView::facts));
    if let Some(targets) = &instance.targets {
        lines.extend(targets.waits.clone().map(|what| ("start order", what)));
        lines.extend(targets.facts());
    }
    lines
}
