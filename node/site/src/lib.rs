//! Site files: one declarative description of a cluster's settings, segments, hosts, devices and notification targets.
//!
//! ```text
//! inventory ──import──▶ Site ──plan──▶ Plan ──apply──▶ cluster ──export──▶ Site
//! ```
//!
//! Everything here runs in the command line and uses the cluster's ordinary calls.

mod apply;
mod declaration;
pub mod export;
pub mod file;
pub mod import;
mod plan;
mod policy;
mod secrets;
mod yaml;

use std::path::Path;

use quorumfence_drivers::input;
use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::{Exit, Failure};

pub use self::apply::Options;
pub use self::plan::{Action, Item, Plan, Removal};
pub use self::secrets::Secrets;

/// Size limit of a site file and of its secrets file. 10,000 hosts with three devices each take about half of it.
pub const FILE_BYTES_MAX: u64 = 8 << 20;

/// Reads a file, or standard input for `-`.
fn read(path: &Path, limit: u64) -> Result<String, Failure> {
    let _pause = Pause::begin();
    input::argument_text(path, limit)
        .map_err(|error| Failure::new(Exit::Usage, format!("cannot read {}", path.display())).because(Some(&error)))
}

/// Returns the failure for input that is refused as a whole.
fn refused(what: impl std::fmt::Display, causes: Vec<String>) -> Failure {
    Failure { causes, ..Failure::new(Exit::Usage, format!("{what} cannot be used, so nothing was changed")) }
}
