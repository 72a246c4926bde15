//! `quorumfence host device`: a host's fencing devices, level by level.

mod add;
mod list;
pub(super) mod options;
mod remove;
mod set;

use quorumfence_machine::{Device, Enrolment, HostId, Trust};
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::device::cautions;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use quorumfence_proto::pb::host_device_request::Change;
use serde::Serialize;

use super::{record, shown};
use crate::cli::Globals;
use crate::cli::dry_run::{DryRun, dry_run_report};
use crate::cli::request_id::{RequestIdArgs, note_password_not_compared};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Add a fencing device, as a new level or to an existing one.
    Add(add::Args),
    /// List a host's fencing devices.
    List(list::Args),
    /// Change a fencing device, or move it to another level.
    Set(set::Args),
    /// Remove a fencing device.
    Remove(remove::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Add(args) => add::run(args, globals).await,
            Self::List(args) => list::run(args, globals).await,
            Self::Set(args) => set::run(args, globals).await,
            Self::Remove(args) => remove::run(args, globals).await,
        }
    }
}

/// The options of every change of a device.
#[derive(Debug, clap::Args)]
struct ChangeArgs {
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

impl ChangeArgs {
    /// Sends a change and prints what it did. `given` are the command's arguments, without secrets.
    async fn send(
        &self,
        globals: &Globals,
        host: &HostId,
        change: Change,
        given: &impl Serialize,
    ) -> Result<(), Failure> {
        let mut client = globals.client()?.patient();
        let verb = match change {
            Change::Add(_) => "host device add",
            Change::Set(_) => "host device set",
            Change::Remove(_) => "host device remove",
        };
        let mut request = pb::HostDeviceRequest { mutation: None, host: host.to_string(), change: Some(change) };
        if self.dry_run.is_wanted {
            return dry_run_report(&mut client, Wish::HostDevice(request)).await?.print(globals.output);
        }
        request.mutation =
            Some(self.request_id.mutation_of(&mut client, verb, given).await.map_err(note_password_not_compared)?);
        let before = enrolment(&mut client, host).await?;
        let reply =
            client.change(request, |mut client, request| async move { client.host_device(request).await }).await?;
        // The change is made, so a failed read only shortens the message.
        let after = enrolment(&mut client, host).await.ok().flatten();
        let message = before.zip(after).map(|(before, after)| summary(host, &before, &after));
        print_change(
            globals.output,
            reply.at,
            message.unwrap_or_else(|| format!("the devices of host {host} are changed")),
        )
    }
}

async fn enrolment(client: &mut Client, host: &HostId) -> Result<Option<Enrolment>, Failure> {
    Ok(record(&shown(client, host).await?)?.enrolment)
}

/// Lists the levels as they are now, and what an operator should know about the device that was logged in to.
fn summary(host: &HostId, before: &Enrolment, after: &Enrolment) -> String {
    let levels = (1..).zip(&after.levels).map(|(number, level): (u32, _)| {
        format!("level {number} is {}", Vec::from_iter(level.devices.iter().map(Device::name)).join(" and "))
    });
    let levels = Vec::from_iter(levels).join("; ");
    let mut sentences =
        vec![format!("host {host}: {}", if levels.is_empty() { "no fencing device is left" } else { &levels })];
    for device in
        after.devices().filter(|device| before.devices().all(|old| old.sealed_password != device.sealed_password))
    {
        let pinned = device.details.options.get("fingerprint");
        let is_new = |pin: &&String| before.devices().all(|old| old.details.options.get("fingerprint") != Some(pin));
        sentences.extend(pinned.filter(is_new).map(|pin| format!("The certificate with SHA-256 {pin} is pinned")));
        let was = before.devices().find(|old| old.is_same(device));
        if was.is_some_and(|was| was.trust() == Trust::Distrusted) && device.trust() == Trust::Trusted {
            sentences.push(format!("{} is trusted again", device.name()));
        }
        let alone = after.levels.iter().position(|level| level.devices == std::slice::from_ref(device));
        if let Some(index) = alone.filter(|_| device.details.options.contains_key("plug")) {
            let level = index + 1;
            sentences.push(format!(
                "Level {level} counts as off when this one outlet is; if {host} has another power feed, add it with --level {level}"
            ));
        }
        sentences.extend(cautions(host, device));
    }
    sentences.join(". ")
}
