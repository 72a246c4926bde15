//! `quorumfence instance`: libvirt guests and Nova servers.

mod confirm_disks;
mod define;
mod explain;
mod export;
mod forget;
mod migrate;
mod request;
mod set;
mod show;
mod start;
mod stop;

use quorumfence_node_client::Failure;
use quorumfence_node_client::view::desired::GuestView;

pub(super) use self::migrate::LiveArgs;
use crate::cli::{Globals, ListArgs};
pub(super) use quorumfence_node_client::operation::guest::Guest;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List the libvirt guests and Nova's servers.
    List(ListArgs),
    /// Show what would happen to a Nova server or a libvirt guest if its host died.
    Explain(explain::Args),
    /// Show one instance, and the hosts on which it could be recovered.
    Show(show::Args),
    /// Start a libvirt guest on its host, or on another one if that is fenced.
    Start(start::Args),
    /// Shut a libvirt guest down. It stays down, even if its host dies.
    Stop(stop::Args),
    /// Move a libvirt guest to another host, live if it runs, with its TPM state and UEFI variables.
    Move(migrate::Args),
    /// Change the protection of libvirt guests, in their live and their persistent metadata.
    Set(set::Args),
    /// Print the definition with which a libvirt guest would be recovered, with its passwords.
    Export(export::Args),
    /// Correct that definition for a guest whose host is fenced, when no other host accepts it.
    Define(define::Args),
    /// Remove a libvirt guest from the cluster's registry, once no host has it, or dismiss a Nova server that is down.
    Forget(forget::Args),
    /// After a restore of the cluster, check and confirm the disks of libvirt guests. Those that ran before then start.
    ConfirmDisks(confirm_disks::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Explain(args) => explain::run(args, globals).await,
            Self::List(args) => args.print::<GuestView>(globals).await,
            Self::Show(args) => show::run(args, globals).await,
            Self::Start(args) => start::run(args, globals).await,
            Self::Stop(args) => stop::run(args, globals).await,
            Self::Move(args) => migrate::run(args, globals).await,
            Self::Set(args) => set::run(args, globals).await,
            Self::Export(args) => export::run(args, globals).await,
            Self::Define(args) => define::run(args, globals).await,
            Self::ConfirmDisks(args) => confirm_disks::run(args, globals).await,
            Self::Forget(args) => forget::run(args, globals).await,
        }
    }
}
