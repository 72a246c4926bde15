//! Enrolment edits, shared by `host enrol` and `host set`: the segment and probe options.

use quorumfence_machine::SegmentId;
use quorumfence_proto::pb;
use serde::{Serialize, Serializer};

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
    pub(super) fn request(&self) -> pb::HostEnrolRequest {
        let edit = |given: &[String], remove: &[String], clear| {
            let edit = pb::ProbeEdit { more: given.iter().skip(1).cloned().collect(), remove: remove.to_vec(), clear };
            (edit != pb::ProbeEdit::default()).then_some(edit)
        };
        pb::HostEnrolRequest {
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
