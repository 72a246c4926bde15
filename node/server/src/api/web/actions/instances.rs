//! Actions on instances. A request is committed, and the guest's agent carries it out afterwards.

use quorumfence_machine::{Added, GuestAction, Millis, StateKind, TagChange};
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::operation::guest::{Define, Forget, Guest, GuestRequest};
use quorumfence_node_client::operation::migration::{DEFAULT_URI, LiveOptions, Move};
use quorumfence_node_client::operation::restored::ConfirmDisks;
use quorumfence_node_client::{Failure, view};
use serde::Deserialize;
use utoipa::ToSchema;

use super::{OptionalReason, RequiredReason};
use crate::api::web::call::{Call, invalid, parse};

/// What is left out stays as it is.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct InstancePatch {
    /// Whether it is recovered when its host dies.
    ha_enabled: Option<bool>,
    /// Higher starts first.
    #[schema(maximum = 1000)]
    priority: Option<u16>,
    /// The host-local state that a recovery may leave behind: tpm, nvram, media, device and disk.
    may_lose: Option<Vec<String>>,
    cluster_autostart: Option<bool>,
    max_restart_attempts: Option<u32>,
    /// Drops its own restart attempts, so that the cluster's setting applies.
    #[serde(default)]
    unset_max_restart_attempts: bool,
    /// Whether it is checked through its guest agent.
    heartbeat: Option<bool>,
    /// Whether its TPM state and UEFI variables are copied to the cluster.
    copy_state: Option<bool>,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn set(call: Call, given: InstancePatch) -> Result<Outcome, Failure> {
    let kinds =
        |kinds: Vec<String>| if kinds.is_empty() { Ok([].into()) } else { StateKind::parse_list(&kinds.join(",")) };
    let change = TagChange {
        enabled: given.ha_enabled,
        priority: given.priority,
        may_lose: given.may_lose.map(kinds).transpose().map_err(|why| invalid("mayLose", why))?,
        autostart: given.cluster_autostart,
        max_restarts: given.max_restart_attempts,
        unset_max_restarts: Added(given.unset_max_restart_attempts),
        heartbeat: given.heartbeat,
        copy_state: Added(given.copy_state),
    };
    request(call, GuestAction::Tag(change), &given.reason).await
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Several {
    guests: Vec<String>,
    #[serde(default)]
    reason: String,
}

/// Stops at the first guest that fails, because the next would mostly fail alike.
pub(crate) async fn protect_several(mut call: Call, Several { guests, reason }: Several) -> Result<Outcome, Failure> {
    let mut log_index = 0;
    for (done, name) in guests.iter().enumerate() {
        let requested = async {
            let guest = parse::<Guest>("guests", name)?.find(&mut call.client).await?;
            let action = GuestAction::Tag(TagChange { enabled: Some(true), ..TagChange::default() });
            GuestRequest { guest: &guest, action }.run(&mut call.context(&reason)).await
        };
        match requested.await {
            Ok(outcome) => log_index = outcome.log_index().unwrap_or_default(),
            Err(mut failure) => {
                failure
                    .causes
                    .push(format!("protection was requested for the {done} guest(s) before {name}, and for no other"));
                return Err(failure);
            }
        }
    }
    let message = format!("requested protection for {} guest(s)", guests.len());
    Ok(Outcome::Committed(view::Change { log_index, message }))
}

pub(crate) async fn start(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    request(call, GuestAction::Start, &reason).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Stop {
    /// Destroys the guest instead of shutting it down.
    #[serde(default)]
    force: bool,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn stop(call: Call, Stop { force, reason }: Stop) -> Result<Outcome, Failure> {
    request(call, if force { GuestAction::Destroy } else { GuestAction::Shutdown }, &reason).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct MoveInstance {
    /// The target; by default the host with the most free memory that can run the guest.
    to: Option<String>,
    /// How the host's libvirt reaches the target's; qemu+ssh://{host}/system by default.
    uri: Option<String>,
    /// One hour by default.
    migration_timeout_ms: Option<u64>,
    #[serde(default)]
    tls: bool,
    /// Migrates although libvirt does not recognise the storage as coherent.
    #[serde(default)]
    allow_unsafe: bool,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn migrate(call: Call, given: MoveInstance) -> Result<Outcome, Failure> {
    let operation = Move {
        guest: call.path("instance")?,
        to: given.to.map(|name| parse("to", &name)).transpose()?,
        options: live_options(given.uri, given.migration_timeout_ms, given.tls, given.allow_unsafe),
    };
    Ok(operation.run(&mut call.context(&given.reason)).await?.0)
}

/// Fills in the defaults of a live migration.
pub(super) fn live_options(uri: Option<String>, timeout_ms: Option<u64>, tls: bool, allow_unsafe: bool) -> LiveOptions {
    LiveOptions {
        uri: uri.unwrap_or_else(|| DEFAULT_URI.into()),
        timeout: timeout_ms.map_or(LiveOptions::default().timeout, Millis),
        tls,
        allow_unsafe,
    }
}

async fn request(mut call: Call, action: GuestAction, reason: &str) -> Result<Outcome, Failure> {
    let guest = call.path::<Guest>("instance")?.find(&mut call.client).await?;
    GuestRequest { guest: &guest, action }.run(&mut call.context(reason)).await
}

pub(crate) async fn forget(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    Forget(call.path("instance")?).run(&mut call.context(&reason.0)).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RestoredGuests {
    /// Names or UUIDs.
    guests: Vec<String>,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn confirm_disks(call: Call, given: RestoredGuests) -> Result<Outcome, Failure> {
    let guests = given.guests.iter().map(|name| parse("guests", name)).collect::<Result<_, _>>()?;
    ConfirmDisks::Of(guests).run(&mut call.context(&given.reason)).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CorrectedDefinition {
    /// The domain's XML. It may drop storage, and add none.
    definition: String,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn define(call: Call, given: CorrectedDefinition) -> Result<Outcome, Failure> {
    Define { guest: call.path("instance")?, definition: given.definition }.run(&mut call.context(&given.reason)).await
}
