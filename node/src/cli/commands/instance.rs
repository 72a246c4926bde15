//! `quorumfence instance`: what runs on the hosts.

mod explain;
mod export;
mod forget;
mod guest;
mod list;
mod request;
mod set;
mod show;
mod start;
mod stop;

pub(super) use guest::Guest;
pub(super) use list::listed;
use quorumfence_node_client::Failure;

use super::super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List the instances.
    List(list::Args),
    /// Tell what would become of a server of Nova or a libvirt guest if its host died.
    Explain(explain::Args),
    /// Show one instance, and the hosts on which it could be recovered.
    Show(show::Args),
    /// Start a libvirt guest on its host, or on another one if that is fenced.
    Start(start::Args),
    /// Shut a libvirt guest down. It stays down, also if its host dies.
    Stop(stop::Args),
    /// Change the protection of a libvirt guest, in its live and its persistent metadata.
    Set(set::Args),
    /// Print the definition with which a libvirt guest would be recovered, with its passwords.
    Export(export::Args),
    /// Remove a libvirt guest that no host has from the cluster's registry.
    Forget(forget::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Explain(args) => explain::run(args, globals).await,
            Self::List(args) => list::run(args, globals).await,
            Self::Show(args) => show::run(args, globals).await,
            Self::Start(args) => start::run(args, globals).await,
            Self::Stop(args) => stop::run(args, globals).await,
            Self::Set(args) => set::run(args, globals).await,
            Self::Export(args) => export::run(args, globals).await,
            Self::Forget(args) => forget::run(args, globals).await,
        }
    }
}
