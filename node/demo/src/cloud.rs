//! Simulated cloud for Masakari API clients: compute hosts with their own controllers, and no segment yet.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config::Profile;

use super::bootstrap;
use super::console::Console;
use super::embedded::Embedded;
use super::shell::Shell;

/// Masakari's own port. Loopback only, because it requires no token.
const ADDRESS: &str = "127.0.0.1:15868";

/// The running cloud. Dropping it ends everything in it.
#[derive(Debug)]
pub(super) struct Cloud(#[expect(dead_code, reason = "it lives as long as this")] Embedded);

impl Cloud {
    /// Starts it, and prints how to reach it. Its files are below `directory`.
    pub(super) async fn open(directory: &Path, console: Console, profile: Profile) -> Result<Self, Failure> {
        // A controller would start without that port, and clients would reach another program.
        let free = TcpListener::bind(ADDRESS).map_err(|error| {
            let why =
                format!("{ADDRESS} is taken; another demo that is held, or Masakari itself, may run on this machine");
            Failure::new(Exit::Failed, why).because(Some(&error))
        })?;
        drop(free);
        let directory = directory.join("cloud");
        fs::create_dir(&directory).map_err(|error| Failure::of(Exit::Failed, &error))?;
        let mut testbed = Embedded::create_cloud(&directory, ADDRESS)?;
        let shell = Shell::new(&directory, Console::Silent)?;
        bootstrap::bootstrap_bare(&mut testbed, &shell, profile).await?;
        console.print(&format!(
            "\nClients of the Masakari API find another simulated cloud, with the hosts compute01 to compute08 and no segment yet, at\n  \
             http://{ADDRESS}/v1\nIt needs no token and listens on loopback only. To see what clients create:\n  \
             export QUORUMFENCE_CONTEXT={}",
            shell.context().display()
        ))?;
        Ok(Self(testbed))
    }
}
