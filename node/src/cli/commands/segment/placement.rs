//! The placement options that `segment create` and `segment set` share.

use quorumfence_machine::SegmentPatch;
use quorumfence_node_client::operation::segment::SegmentValues;
use quorumfence_node_site::file::Ratio;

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
}

impl PlacementArgs {
    /// Returns the values that were given, together with a policy.
    pub(super) fn with(self, policy: SegmentPatch) -> SegmentValues {
        let shared_storage = Some(self.shared_storage).filter(|paths| self.no_shared_storage || !paths.is_empty());
        SegmentValues { policy, overcommit_percent: self.overcommit, shared_storage, ..SegmentValues::default() }
    }
}

fn percent(ratio: &str) -> Result<u32, &'static str> {
    ratio.parse().map(|Ratio(percent)| percent)
}
