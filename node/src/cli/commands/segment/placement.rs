//! The placement options that `segment create` and `segment set` share.

use quorumfence_machine::{PlanningPatch, SegmentPatch};
use quorumfence_node_client::operation::segment::SegmentValues;
use quorumfence_node_site::file::{Ratio, TimeOrOff, VcpuRatio};

use super::super::policy::Switch;

/// How a segment's libvirt guests are placed.
#[derive(Debug, clap::Args)]
#[group(id = "placement")]
pub(super) struct PlacementArgs {
    /// Memory overcommit: guests may be given this multiple of a host's available memory, 0.1 to 10. Initially 1.
    #[arg(long, value_name = "RATIO", value_parser = percent)]
    pub(super) overcommit: Option<u32>,
    /// A path below which all hosts of the segment see the same storage. Repeat it or use commas; the list replaces the
    /// earlier one.
    #[arg(long, value_name = "PATH", value_delimiter = ',')]
    shared_storage: Vec<String>,
    /// Declare no shared paths. Mounts of file servers and network disks count as shared anyway.
    #[arg(long, conflicts_with = "shared_storage")]
    no_shared_storage: bool,
    /// Guests may be given this multiple of a host's logical CPUs: 0.1 to 64, or off. Initially off.
    #[arg(long, value_name = "RATIO")]
    vcpu_ratio: Option<VcpuRatio>,
    /// How many hosts it should be able to lose, up to 8. Below that, 'status --check' fails. Initially 0.
    #[arg(long, value_name = "COUNT")]
    tolerate: Option<u8>,
    /// A host that is back gets its guests again once it has been stable for this long: 10s to 24h, or off. Initially off.
    #[arg(long, value_name = "TIME")]
    restore_after: Option<TimeOrOff>,
    /// The URI for those migrations, as for 'host restore'. Initially qemu+ssh://{host}/system.
    #[arg(long, value_name = "TEMPLATE")]
    restore_uri: Option<String>,
    /// Whether those migrations use TLS. Initially off.
    #[arg(long, value_enum, value_name = "SWITCH")]
    restore_tls: Option<Switch>,
}

impl PlacementArgs {
    /// Returns the values that were given, together with a policy.
    pub(super) fn with(self, mut policy: SegmentPatch) -> SegmentValues {
        *policy.planning = PlanningPatch {
            vcpu_percent: self.vcpu_ratio.map(|ratio| ratio.0),
            losses_wanted: self.tolerate,
            restore_after: self.restore_after.map(|time| time.0),
            restore_uri: self.restore_uri,
            restore_tls: self.restore_tls.map(Switch::is_on),
        };
        let shared_storage = Some(self.shared_storage).filter(|paths| self.no_shared_storage || !paths.is_empty());
        SegmentValues { policy, overcommit_percent: self.overcommit, shared_storage, ..SegmentValues::default() }
    }
}

fn percent(ratio: &str) -> Result<u32, &'static str> {
    ratio.parse().map(|Ratio(percent)| percent)
}
