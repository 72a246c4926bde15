//! The plan of a drain and its results, as the command reads and prints them.

use crate::client::Client;
use crate::output::Printed;
use crate::view::required_field;
use crate::view::rule::breaking;
use crate::{Exit, Failure, rpc};
use quorumfence_machine::{HostId, Instance, InstanceId, MoveState, RelocatedGuest};
use quorumfence_proto::pb::host_drain_plan_reply::guest::Step;
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// What a drain does, or did, with one guest.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    pub instance: InstanceId,
    pub name: String,
    #[serde(flatten)]
    pub status: Status,
    pub copy_files: Vec<String>,
    /// The soft rules that it would break on its target.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broken_rules: Vec<String>,
}

#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase", tag = "status")]
#[schema(as = DrainStatus)]
pub enum Status {
    Planned {
        #[schema(value_type = String)]
        to: HostId,
    },
    Migrating {
        #[schema(value_type = String)]
        to: HostId,
    },
    Moved {
        #[schema(value_type = String)]
        to: HostId,
    },
    Failed {
        #[schema(value_type = String)]
        to: HostId,
        reason: String,
    },
    /// Nova can be asked to migrate it, and chooses the target.
    Scheduled,
    /// Nova is migrating it.
    Leaving,
    Blocked {
        reason: String,
    },
    Stays {
        reason: String,
    },
}

/// What a drain or a restore does, or did, with one guest.
// The schema of `Row`. A derived one would have `oneOf` inside `allOf`, which generators of clients cannot read.
#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
#[expect(dead_code, reason = "it only describes")]
struct DrainStep {
    instance: String,
    name: String,
    status: DrainStatus,
    /// The target, with planned, migrating, moved and failed.
    to: Option<String>,
    /// With failed, blocked and stays.
    reason: Option<String>,
    copy_files: Vec<String>,
    /// The soft rules that it would break on its target.
    broken_rules: Option<Vec<String>>,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
#[expect(dead_code, reason = "it only describes")]
enum DrainStatus {
    Planned,
    Migrating,
    Moved,
    Failed,
    Scheduled,
    Leaving,
    Blocked,
    Stays,
}

impl PartialSchema for Row {
    fn schema() -> RefOr<Schema> {
        DrainStep::schema()
    }
}

impl ToSchema for Row {
    fn name() -> std::borrow::Cow<'static, str> {
        DrainStep::name()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        DrainStep::schemas(schemas);
    }
}

impl Printed for Row {
    const KIND: &'static str = "DrainStep";
}

impl From<&RelocatedGuest> for Row {
    fn from(guest: &RelocatedGuest) -> Self {
        let to = guest.to.clone();
        let status = match &guest.state {
            MoveState::UnderWay => Status::Migrating { to },
            MoveState::Moved => Status::Moved { to },
            MoveState::Failed(reason) => Status::Failed { to, reason: reason.clone() },
        };
        Self {
            instance: guest.instance,
            name: guest.name.clone(),
            status,
            copy_files: guest.copy_files.clone(),
            broken_rules: Vec::new(),
        }
    }
}

impl Row {
    /// Returns its target, if it has yet to get there.
    pub fn target(&self) -> Option<&HostId> {
        if let Status::Planned { to } | Status::Migrating { to } = &self.status { Some(to) } else { None }
    }

    /// Returns whether a migration would be requested, or is under way.
    pub fn can_move(&self) -> bool {
        self.target().is_some() || self.is_moved_by_nova()
    }

    pub(super) fn is_moved_by_nova(&self) -> bool {
        matches!(self.status, Status::Scheduled | Status::Leaving)
    }

    pub fn may_stay(&self) -> bool {
        matches!(self.status, Status::Stays { .. })
    }

    pub fn line(&self) -> String {
        self.status.sentence(&self.name, &self.copy_files) + &breaking(&self.broken_rules) + "\n"
    }
}

impl Status {
    /// Says it of the guest with this name.
    pub fn sentence(&self, name: &str, copy_files: &[String]) -> String {
        let copying =
            if copy_files.is_empty() { String::new() } else { format!(", copying {}", copy_files.join(", ")) };
        match self {
            Self::Planned { to } => format!("{name} would move to {to}{copying}"),
            Self::Migrating { to } => format!("{name} is migrating to {to}{copying}"),
            Self::Moved { to } => format!("{name} is running on {to}"),
            Self::Failed { to, reason } => format!("the move of {name} to {to} has failed: {reason}"),
            Self::Scheduled => format!("{name} would be live-migrated by Nova"),
            Self::Leaving => format!("{name} is being live-migrated by Nova"),
            Self::Blocked { reason } => format!("{name} cannot move: {reason}"),
            Self::Stays { reason } => format!("{name} stays: {reason}"),
        }
    }
}

/// Asks a controller for the plan.
pub async fn read(client: &mut Client, host: &HostId, targets: &[HostId]) -> Result<Vec<Row>, Failure> {
    ask(client, host, targets, Vec::new()).await
}

/// Asks a controller for the plan of one guest's move.
pub async fn read_for(client: &mut Client, guest: &Instance, targets: &[HostId]) -> Result<Row, Failure> {
    // Controllers of 0.2.0 answer with the plan for all guests of the host.
    let rows = ask(client, &guest.owner, targets, guest.id.0.into()).await?;
    required_field(rows.into_iter().find(|row| row.instance == guest.id))
}

async fn ask(client: &mut Client, host: &HostId, targets: &[HostId], instance: Vec<u8>) -> Result<Vec<Row>, Failure> {
    let targets = targets.iter().map(ToString::to_string).collect();
    let request = pb::HostDrainPlanRequest { host: host.to_string(), targets, instance };
    let reply = rpc!(client.read, host_drain_plan, request)?;
    reply.guests.into_iter().map(row).collect()
}

pub(crate) fn row(guest: pb::host_drain_plan_reply::Guest) -> Result<Row, Failure> {
    let malformed = |error: convert::Error| Failure::of(Exit::Failed, &error);
    let status = match required_field(guest.step)? {
        Step::MoveTo(to) => Status::Planned { to: convert::name(to, "move_to").map_err(malformed)? },
        Step::UnderWayTo(to) => Status::Migrating { to: convert::name(to, "under_way_to").map_err(malformed)? },
        Step::Scheduled(pb::Unit {}) => Status::Scheduled,
        Step::Leaving(pb::Unit {}) => Status::Leaving,
        Step::LeftFor(to) => Status::Moved { to: convert::name(to, "left_for").map_err(malformed)? },
        Step::Blocked(reason) => Status::Blocked { reason },
        Step::Stays(reason) => Status::Stays { reason },
    };
    let instance = InstanceId(convert::uuid(guest.instance, "instance").map_err(malformed)?);
    Ok(Row { instance, name: guest.name, status, copy_files: guest.copy_files, broken_rules: guest.broken_rules })
}
