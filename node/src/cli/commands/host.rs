//! `quorumfence host`: hypervisor hosts.

mod confirm_dead;
mod credentials;
mod device;
mod drain;
mod edit;
mod enrol;
mod fence;
mod label;
mod maintenance;
pub(super) mod order;
mod power;
mod release;
mod remove;
mod reserve;
mod restore;
mod set;
mod show;

use std::time::Duration;

use quorumfence_machine::{HostId, Millis};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::host::HostView;
use quorumfence_node_client::view::required_field;
use quorumfence_node_client::{Exit, Failure};
use tokio::time::{Instant, sleep};

use crate::cli::{Globals, ListArgs};

pub(super) use quorumfence_node_client::operation::read::{host as shown, host_record as record};

/// Interval between polls while waiting for a host.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Give a host its segment, addresses and fencing devices.
    #[command(visible_alias = "enroll")]
    Enrol(enrol::Args),
    /// Change a host's segment or probes, remove its BMCs, or end its quarantine.
    Set(set::Args),
    /// Change the user or password for a host's BMC.
    Credentials(credentials::Args),
    /// Add, list, change or remove fencing devices: BMCs, PDU outlets and other fence agents.
    #[command(subcommand)]
    Device(device::Verb),
    /// List the hosts.
    List(ListArgs),
    /// Show a host's state, votes and instances.
    Show(show::Args),
    /// Put a host into maintenance, where it is not fenced automatically, or take it out.
    Maintenance(maintenance::Args),
    /// Live-migrate a host's protected guests (copying local disks) or its Nova servers away, then put it into maintenance.
    Drain(drain::Args),
    /// Live-migrate back the guests that a drain or a recovery took from a host.
    Restore(restore::Args),
    /// Set or remove a host's labels, to which placement rules refer.
    Label(label::Args),
    /// Reserve a host as a spare for recoveries, or end the reservation.
    Reserve(reserve::Args),
    /// Power a host off now, prove it, and recover its instances.
    Fence(fence::Args),
    /// Read or switch a host's power through its fencing devices.
    #[command(subcommand)]
    Power(power::Verb),
    /// Confirm that a silent host is dead, so that its instances start elsewhere.
    ConfirmDead(confirm_dead::Args),
    /// Take a host out of its segment. It is not monitored or fenced until it is enrolled again.
    Release(release::Args),
    /// Delete a host from the cluster, and revoke its agent's certificates.
    Remove(remove::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Enrol(args) => enrol::run(args, globals).await,
            Self::Credentials(args) => credentials::run(args, globals).await,
            Self::Device(verb) => verb.run(globals).await,
            Self::Reserve(args) => reserve::run(args, globals).await,
            Self::List(args) => args.print::<HostView>(globals).await,
            Self::Show(args) => show::run(args, globals).await,
            Self::Drain(args) => drain::run(args, globals).await,
            Self::Restore(args) => restore::run(args, globals).await,
            Self::Label(args) => label::run(args, globals).await,
            Self::Maintenance(args) => maintenance::run(args, globals).await,
            Self::ConfirmDead(args) => confirm_dead::run(args, globals).await,
            Self::Set(args) => set::run(args, globals).await,
            Self::Fence(args) => fence::run(args, globals).await,
            Self::Remove(args) => remove::run(args, globals).await,
            Self::Power(verb) => verb.run(globals).await,
            Self::Release(args) => release::run(args, globals).await,
        }
    }
}

/// Waits until a host is in a state, at most as long as a call may take.
async fn wait_until(client: &mut Client, host: &HostId, wanted: &str) -> Result<(), Failure> {
    let until = Instant::now() + client.limit();
    loop {
        let seen = HostView::of(required_field(shown(client, host).await?.host)?)?;
        if seen.state == wanted {
            return Ok(());
        }
        if Instant::now() >= until {
            let limit = Millis(u64::try_from(client.limit().as_millis()).expect("durations are limited to ten years"));
            let message = format!("host {host} is not {wanted} within {limit}: it is {}", seen.state);
            return Err(Failure { causes: seen.reasons, ..Failure::new(Exit::TimedOut, message) });
        }
        sleep(POLL_INTERVAL).await;
    }
}
