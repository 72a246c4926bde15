//! The placement options that `segment create` and `segment set` share.

use std::collections::BTreeSet;

use quorumfence_machine::Placement;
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
    /// Returns the declared paths, if the options say anything about them.
    pub(super) fn paths(&self) -> Option<BTreeSet<String>> {
        let plain = |path: &String| {
            std::path::Path::new(path).components().collect::<std::path::PathBuf>().display().to_string()
        };
        (self.no_shared_storage || !self.shared_storage.is_empty())
            .then(|| self.shared_storage.iter().map(plain).collect())
    }

    /// Returns the placement of a new segment.
    pub(super) fn or_default(&self) -> Placement {
        let overcommit_percent = self.overcommit.unwrap_or(Placement::default().overcommit_percent);
        Placement { overcommit_percent, shared_storage: self.paths().unwrap_or_default() }
    }
}

fn percent(ratio: &str) -> Result<u32, &'static str> {
    ratio.parse().map(|Ratio(percent)| percent)
}
