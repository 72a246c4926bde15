//! `quorumfence host device`: a host's fencing devices, level by level.

mod add;
mod list;
pub(super) mod options;
mod remove;
mod set;

use quorumfence_machine::HostId;
use quorumfence_node_client::operation::canonical_text;
use quorumfence_node_client::operation::enrolment::{DeviceEdit, EditDevice};
use quorumfence_node_client::{Failure, output};
use serde::Serialize;

use crate::cli::{ChangeArgs, Globals};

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

impl ChangeArgs {
    /// Sends a change and prints what it did. `given` are the command's arguments, without secrets.
    async fn edit_device(
        &self,
        globals: &Globals,
        host: &HostId,
        change: DeviceEdit,
        given: &impl Serialize,
    ) -> Result<(), Failure> {
        let verb = match change {
            DeviceEdit::Add(_) => "host device add",
            DeviceEdit::Set(_) => "host device set",
            DeviceEdit::Remove(_) => "host device remove",
        };
        let mut context = self.context(globals, "")?.patient().identified_by(canonical_text(verb, given));
        let request = EditDevice(change);
        if context.is_dry_run()
            && let Some(consequences) = request.consequences(&mut context.client, host).await?
        {
            output::remark(globals.output, &format!("{consequences}\n"))?;
        }
        request.run(&mut context, host).await?.print(globals.output)
    }
}
