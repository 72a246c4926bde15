//! Enrolment edits, shared by `host enrol` and `host set`: the segment and probe options, and sending the change.

use quorumfence_machine::{Enrolment, HostId, SegmentId, Trust};
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::device::cautions;
use quorumfence_node_server::service::enrolment::differences;
use quorumfence_proto::pb;
use serde::{Serialize, Serializer};

use super::{record, shown};
use crate::cli::Globals;
use crate::cli::confirm::confirm_by_name;

/// Changes of a host's enrolment. They are serialized for `--request-id`, where options that were not given must leave
/// no trace.
#[derive(Debug, clap::Args, Serialize)]
#[group(id = "edit")]
pub(super) struct EditArgs {
    /// The host's segment. Required when it is first enrolled.
    #[arg(long, value_name = "SEGMENT")]
    segment: Option<SegmentId>,
    /// An address of the host to ping. Repeat it for each network: while one answers, the host is not fenced
    /// automatically.
    #[arg(long, value_name = "ADDRESS")]
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "joined")]
    ping: Vec<String>,
    /// A health endpoint on the host, http://host:port/path or tcp://host:port. It counts like --ping, and can be
    /// repeated.
    #[arg(long, value_name = "URL")]
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "joined")]
    health: Vec<String>,
    /// Remove this ping address.
    #[arg(long, value_name = "ADDRESS")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    remove_ping: Vec<String>,
    /// Remove this health endpoint.
    #[arg(long, value_name = "URL")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    remove_health: Vec<String>,
    /// Remove all ping addresses, except those given now.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    no_ping: bool,
    /// Remove all health endpoints, except those given now.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    no_health: bool,
    /// Remove all fencing devices that the host has. Asks for confirmation if none is left.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    no_bmc: bool,
    /// Accept new probes without trying them from the controller, as for a host that is off.
    #[arg(long)]
    #[serde(skip)]
    skip_probe_check: bool,
}

/// A single address gives the same request id as in release 0.1.0.
fn joined<S: Serializer>(addresses: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&addresses.join(" "))
}

impl EditArgs {
    /// Returns the request, without levels and without its id.
    pub(super) fn request(&self, host: &HostId) -> pb::HostEnrolRequest {
        let edit = |given: &[String], remove: &[String], clear| {
            let edit = pb::ProbeEdit { more: given.iter().skip(1).cloned().collect(), remove: remove.to_vec(), clear };
            (edit != pb::ProbeEdit::default()).then_some(edit)
        };
        pb::HostEnrolRequest {
            host: host.to_string(),
            segment: self.segment.as_ref().map(ToString::to_string).unwrap_or_default(),
            ping: self.ping.first().cloned(),
            health: self.health.first().cloned(),
            pings: edit(&self.ping, &self.remove_ping, self.no_ping),
            health_checks: edit(&self.health, &self.remove_health, self.no_health),
            clear_levels: self.no_bmc,
            skip_probe_check: self.skip_probe_check,
            ..Default::default()
        }
    }
}

/// A committed change of an enrolment.
pub(super) struct Edited {
    pub(super) at: u64,
    /// How many fencing levels the host has now.
    pub(super) levels: usize,
    /// What changed, if the host was enrolled before.
    pub(super) differences: Vec<String>,
    /// What is to be known about devices that are distrusted.
    pub(super) cautions: Vec<String>,
}

/// Sends a change of a host's enrolment.
pub(super) async fn send(
    client: &mut Client,
    globals: &Globals,
    host: &HostId,
    request: pb::HostEnrolRequest,
) -> Result<Edited, Failure> {
    let before = record(&shown(client, host).await?)?.enrolment;
    let known_levels = before.as_ref().map_or(0, |before| before.levels.len());
    if request.clear_levels && request.levels.is_empty() && known_levels > 0 {
        let meaning =
            format!("Without a BMC host {host} cannot be fenced: when it dies, its instances wait for a person.");
        confirm_by_name(globals, host.as_str(), &meaning)?;
    }
    let levels = request.levels.len().max(if request.clear_levels { 0 } else { known_levels });
    let reply = if needs_no_merge(&request, before.as_ref()) {
        client.change(request, |mut client, request| async move { client.host_enrol(request).await }).await?
    } else {
        client.change(request, |mut client, request| async move { client.host_set(request).await }).await?
    };
    // The change is made, so a failed read only shortens the message.
    if let Some(before) = before
        && let Some(after) = shown(client, host).await.ok().and_then(|shown| record(&shown).ok()?.enrolment)
    {
        let distrusted = after.devices().filter(|device| device.trust() == Trust::Distrusted);
        let cautions = distrusted.flat_map(|device| cautions(host, device)).collect();
        return Ok(Edited {
            at: reply.at,
            levels: after.levels.len(),
            differences: differences(&before, &after),
            cautions,
        });
    }
    Ok(Edited { at: reply.at, levels, differences: Vec::new(), cautions: Vec::new() })
}

/// Returns whether a controller of release 0.1.0, which replaces the whole enrolment, would come to the same result.
fn needs_no_merge(request: &pb::HostEnrolRequest, known: Option<&Enrolment>) -> bool {
    let replaces_all = |known: &Enrolment| {
        !request.add_probes
            && request.ping.iter().count() >= known.pings().count()
            && request.health.iter().count() >= known.health_checks().count()
            && request.levels.len() >= known.levels.len()
    };
    let is_plain = |device: &pb::ClearDevice| {
        device.options.is_empty() && device.secrets.is_empty() && device.budget.is_none() && !device.bind_identity
    };
    !request.segment.is_empty()
        && request.levels.iter().flat_map(|level| &level.devices).all(is_plain)
        && request.pings.is_none()
        && request.health_checks.is_none()
        && known.is_none_or(replaces_all)
}
