//! `quorumfence segment set`
//!
//! Policy and placement are separate entries of the log. Given together, both are checked before either is committed.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use quorumfence_machine::{Change, Inheritable, Placement, PolicyChange, PolicyField, SegmentId, SegmentPatch};
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::view::segment::INHERITABLE;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;

use super::super::{location, policy};
use super::placement::PlacementArgs;
use super::values::{ValueArgs, in_force};
use crate::cli::Globals;
use crate::cli::confirm::ReasonArgs;
use crate::cli::dry_run::{DryRun, dry_run_report};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `segment set`.
#[derive(Debug, clap::Args)]
// Whether a placement is valid depends on the platform, so the two cannot be checked apart.
#[command(group = clap::ArgGroup::new("platform").arg("instances").conflicts_with("placement"))]
#[command(
    after_help = "What you leave out stays as it is. A segment that joins a location keeps the values in which it differs from a new \
                        segment, unless --inherit names them.\n\n\
                        Examples:\n  quorumfence segment set rack1 --failure-threshold 3 --check-interval 30s\n  \
                        quorumfence segment set rack1 --ha off --reason \"switch upgrade\"\n  \
                        quorumfence segment set rack1 --location dc1 --inherit ha,failure-threshold"
)]
pub struct Args {
    /// The segment.
    segment: SegmentId,
    #[command(flatten)]
    values: ValueArgs,
    /// Leave the location, and keep the current values.
    #[arg(long, conflicts_with_all = ["location", "inherit"])]
    no_location: bool,
    /// Take a value from the location again. Repeat it or use commas.
    #[arg(long, value_name = "VALUE", value_delimiter = ',', value_parser = inheritable())]
    inherit: Vec<PolicyField>,
    #[command(flatten)]
    placement: PlacementArgs,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

fn inheritable() -> impl TypedValueParser<Value = PolicyField> {
    let names = PossibleValuesParser::new(INHERITABLE.map(|(name, _)| name));
    names.map(|name| INHERITABLE.iter().find(|(known, _)| *known == name).expect("it is one of the names").1)
}

/// One entry of the log.
enum Step {
    /// Evacuation alone, which every cluster version can switch.
    Evacuation(bool),
    Policy(SegmentPatch),
    Placement,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let inherit = args.inherit.iter().copied().collect();
    let patch = SegmentPatch { inherit, leave_location: args.no_location, ..args.values.given() };
    let steps = args.steps(&patch);
    let (last, earlier) = steps.split_last().ok_or_else(|| policy::nothing_to_set("segment"))?;
    let mut client = globals.client()?;
    if let Some(id) = &patch.location {
        location::find(&mut client, id).await?;
    }
    if args.dry_run.is_wanted {
        return args.dry_run_report(&mut client, &steps).await?.print(globals.output);
    }
    policy::confirm(globals, "segment", args.segment.as_str(), patch.own)?;
    let mutation = if earlier.is_empty() {
        args.request_id.mutation(&mut client, &args.change(last), args.why.as_str()).await?
    } else {
        let changes: Vec<Change> = steps.iter().map(|step| args.change(step)).collect();
        let mutation = args.request_id.mutation_of(&mut client, "segment set", &changes).await?;
        args.dry_run_report(&mut client, &steps).await?;
        mutation
    };
    let mut messages = Vec::new();
    for step in earlier {
        messages.push(args.commit(&mut client, step, args.why.mutation()).await?.1);
    }
    let (at, message) = args.commit(&mut client, last, mutation).await?;
    messages.push(message);
    print_change(globals.output, at, messages.join("; "))
}

impl Args {
    fn steps(&self, patch: &SegmentPatch) -> Vec<Step> {
        let rest = SegmentPatch { own: Inheritable { evacuation_enabled: None, ..patch.own }, ..patch.clone() };
        let policy = if rest == SegmentPatch::default() {
            patch.own.evacuation_enabled.map(Step::Evacuation)
        } else {
            Some(Step::Policy(patch.clone()))
        };
        let places = self.placement.overcommit.is_some() || self.placement.paths().is_some();
        policy.into_iter().chain(places.then_some(Step::Placement)).collect()
    }

    fn change(&self, step: &Step) -> Change {
        let segment = self.segment.clone();
        match step {
            Step::Evacuation(is_on) => Change::SegmentSwitch { segment, evacuation_enabled: *is_on },
            Step::Policy(patch) => Change::Policy(PolicyChange::Segment { segment, patch: patch.clone() }),
            Step::Placement => Change::SegmentPlacement {
                segment,
                overcommit_percent: self.placement.overcommit,
                shared_storage: self.placement.paths(),
            },
        }
    }

    async fn dry_run_report(&self, client: &mut Client, steps: &[Step]) -> Result<DryRunReport, Failure> {
        let mut all = DryRunReport::default();
        for step in steps {
            let one = dry_run_report(client, Wish::Change(self.change(step).into())).await?;
            all.events.extend(one.events);
            all.next.extend(one.next);
        }
        Ok(all)
    }

    /// Commits a step, and returns its log index and its description.
    async fn commit(&self, client: &mut Client, step: &Step, mutation: pb::Mutation) -> Result<(u64, String), Failure> {
        let segment = &self.segment;
        match step {
            Step::Evacuation(is_on) => {
                let request = pb::SegmentSetRequest {
                    mutation: Some(mutation),
                    segment: segment.to_string(),
                    evacuation_enabled: Some(*is_on),
                };
                let reply = client
                    .change(request, |mut client, request| async move { client.segment_set(request).await })
                    .await?;
                let effect = if *is_on { "are moved" } else { "stay down" };
                Ok((reply.at, format!("instances of segment {segment} {effect} after a fence")))
            }
            Step::Policy(patch) => {
                let change = PolicyChange::Segment { segment: segment.clone(), patch: patch.clone() };
                let at = policy::send(client, mutation, change).await?;
                Ok((at, format!("segment {segment} changed{}", in_force(client.clone(), segment).await)))
            }
            Step::Placement => {
                let (overcommit_percent, paths) = (self.placement.overcommit, self.placement.paths());
                let now = Placement::describe(overcommit_percent, paths.as_ref());
                let request = pb::SegmentPlaceRequest {
                    mutation: Some(mutation),
                    segment: segment.to_string(),
                    overcommit_percent,
                    shared_storage: paths.map(Into::into),
                };
                let reply = client
                    .change(request, |mut client, request| async move { client.segment_place(request).await })
                    .await?;
                Ok((
                    reply.at,
                    format!("segment {segment} has {now}; 'quorumfence doctor' shows where its guests could run"),
                ))
            }
        }
    }
}
