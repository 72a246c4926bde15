//! `quorumfence location`: groups of segments that inherit a policy.

use quorumfence_machine::{
    Change, Inheritable, LocationId, LocationPolicy, PolicyChange, PolicyEvent, PolicyField, Segment,
};
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::view::location::LocationView;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;

use super::policy::{self, InheritableArgs};
use super::segment;
use crate::cli::Globals;
use crate::cli::confirm::{ReasonArgs, confirm_by_name};
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::listing::TableArgs;
use crate::cli::request_id::RequestIdArgs;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create a location.
    #[command(after_help = "Example:\n  quorumfence location create dc1 --failure-threshold 4\n  \
                            quorumfence segment set rack1 --location dc1")]
    Create(ValueArgs),
    /// List the locations.
    List(ListArgs),
    /// Change a location, and the segments that inherit from it.
    #[command(
        after_help = "A segment that has set a value itself keeps it: one with its own --ha on still fences.\n\n\
                            Example:\n  quorumfence location set dc1 --ha off --reason \"core switch upgrade\""
    )]
    Set(ValueArgs),
    /// Delete a location that has no segment.
    #[command(after_help = "Take its segments out first, with 'quorumfence segment set SEGMENT --no-location'.")]
    Delete(Target),
}

/// Arguments of every change of a location.
#[derive(Debug, clap::Args)]
pub struct Target {
    /// The location's name.
    location: LocationId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Arguments of `location create` and `location set`.
#[derive(Debug, clap::Args)]
pub struct ValueArgs {
    #[command(flatten)]
    values: InheritableArgs,
    #[command(flatten)]
    target: Target,
}

/// Arguments of `location list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: TableArgs,
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Create(args) => create(args.target, args.values.given(), globals).await,
            Self::List(args) => list(args, globals).await,
            Self::Set(args) => set(args.target, args.values.given(), globals).await,
            Self::Delete(target) => delete(target, globals).await,
        }
    }
}

impl Target {
    /// Returns the request id and reason of a change; `None` for a dry run.
    async fn mutation(&self, client: &mut Client, change: &PolicyChange) -> Result<Option<pb::Mutation>, Failure> {
        if self.dry_run.is_wanted {
            return Ok(None);
        }
        self.request_id.mutation(client, &Change::Policy(change.clone()), self.why.as_str()).await.map(Some)
    }
}

async fn create(target: Target, values: Inheritable, globals: &Globals) -> Result<(), Failure> {
    let Segment { failure_threshold, evacuation_enabled, .. } = Segment::default();
    let usual = LocationPolicy { id: target.location.clone(), enabled: true, failure_threshold, evacuation_enabled };
    let change = PolicyChange::LocationCreate(patched(usual, values));
    let mut client = globals.client()?;
    let Some(mutation) = target.mutation(&mut client, &change).await? else {
        return print_dry_run(&mut client, globals, Change::Policy(change)).await;
    };
    let at = policy::send(&mut client, mutation, change).await?;
    print_change(globals.output, at, format!("location {} created", target.location))
}

async fn set(target: Target, patch: Inheritable, globals: &Globals) -> Result<(), Failure> {
    if patch == Inheritable::default() {
        return Err(policy::nothing_to_set("location"));
    }
    let id = &target.location;
    let change = PolicyChange::Location { location: id.clone(), patch };
    let mut client = globals.client()?;
    let mutation = target.mutation(&mut client, &change).await?;
    let known = find(&mut client, id).await?;
    let Some(mutation) = mutation else { return print_dry_run(&mut client, globals, Change::Policy(change)).await };
    policy::confirm(globals, "location", id.as_str(), patch)?;
    let (segments, fields) = (segment::listed(&mut client, false).await?, segment::fields(patch));
    let at = policy::send(&mut client, mutation, change).await?;
    let exceptions = segments
        .iter()
        .filter(|segment| segment.policy.location.as_ref() == Some(id) && !segment.policy.own.is_disjoint(&fields));
    let describe = |segment: &Segment| {
        let has_own_ha_on = segment.policy.enabled && segment.policy.own.contains(&PolicyField::Enabled);
        let effect =
            if patch.enabled == Some(false) && has_own_ha_on { ", so its hosts can still be fenced" } else { "" };
        format!("; segment {} keeps its own value{effect}", segment.id)
    };
    let exceptions: String = exceptions.map(describe).collect();
    print_change(globals.output, at, format!("{}{exceptions}", PolicyEvent::Location(patched(known, patch))))
}

async fn delete(target: Target, globals: &Globals) -> Result<(), Failure> {
    let id = &target.location;
    let change = PolicyChange::LocationDelete(id.clone());
    let mut client = globals.client()?;
    let mutation = target.mutation(&mut client, &change).await?;
    find(&mut client, id).await?;
    let Some(mutation) = mutation else { return print_dry_run(&mut client, globals, Change::Policy(change)).await };
    confirm_by_name(globals, id.as_str(), &format!("Location {id} and its policy are forgotten."))?;
    let at = policy::send(&mut client, mutation, change).await?;
    print_change(globals.output, at, format!("location {id} deleted"))
}

async fn list(args: ListArgs, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let (locations, segments) = (listed(client, args.local).await?, segment::listed(client, args.local).await?);
        Ok(locations.into_iter().map(|location| LocationView::of(location, &segments)).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}

fn patched(location: LocationPolicy, patch: Inheritable) -> LocationPolicy {
    LocationPolicy {
        id: location.id,
        enabled: patch.enabled.unwrap_or(location.enabled),
        failure_threshold: patch.failure_threshold.unwrap_or(location.failure_threshold),
        evacuation_enabled: patch.evacuation_enabled.unwrap_or(location.evacuation_enabled),
    }
}

async fn listed(client: &mut Client, local: bool) -> Result<Vec<LocationPolicy>, Failure> {
    let request = pb::ReadRequest { local };
    let reply = client.read(request, |mut client, request| async move { client.location_list(request).await }).await?;
    reply.locations.into_iter().map(from_proto).collect()
}

/// Returns a location, or that it is not found.
pub(super) async fn find(client: &mut Client, id: &LocationId) -> Result<LocationPolicy, Failure> {
    listed(client, false).await?.into_iter().find(|location| location.id == *id).ok_or_else(|| {
        Failure::new(
            Exit::NotFound,
            format!("location {id} is not known; 'quorumfence location list' shows the known ones"),
        )
    })
}
