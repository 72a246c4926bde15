//! `quorumfence segment recovery`

use clap::builder::{PossibleValuesParser, TypedValueParser};
use quorumfence_machine::{Change, RecoveryMethod, Rejected, Rules, Segment, SegmentId, Version};
use quorumfence_node_client::output::facts;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::view::segment::RecoveryRulesView;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::super::Globals;
use super::super::status;
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `segment recovery`.
#[derive(Debug, clap::Args, Serialize)]
pub struct Args {
    /// The segment. If nothing would change and no --request-id is given, its current rules are shown.
    segment: SegmentId,
    /// Where instances are recovered: on ordinary hosts (auto), on reserved hosts (reserved_host), on ordinary hosts
    /// first (auto_priority), or on reserved hosts first (rh_priority).
    #[arg(long, value_name = "METHOD", value_parser = methods())]
    method: Option<RecoveryMethod>,
    #[command(flatten)]
    selection: Selection,
    /// Nova: add a reserved host to the aggregates of the failed host that it replaces.
    #[arg(long, value_name = "BOOL")]
    add_reserved_host_to_aggregate: Option<bool>,
    /// Nova: when a host is admitted again, clear forced-down on its compute service and enable it.
    #[arg(long, value_name = "BOOL")]
    return_hosts: Option<bool>,
    /// Nova: disable a compute service while a monitor reports that its process has stopped.
    #[arg(long, value_name = "BOOL")]
    disable_stopped_compute: Option<bool>,
    /// Nova: restart a server when a monitor reports that it crashed.
    #[arg(long, value_name = "BOOL")]
    restart_instances: Option<bool>,
    /// Nova: restart crashed servers even if they are not tagged for it.
    #[arg(long, value_name = "BOOL")]
    process_all_instances: Option<bool>,
    /// Nova: the metadata key that tags a server for restarts, instead of HA_Enabled.
    #[arg(long, value_name = "KEY")]
    restart_metadata_key: Option<String>,
    /// Nova: how many times in an hour a server is restarted in place before it is also moved.
    #[arg(long, value_name = "COUNT")]
    max_restart_attempts: Option<u32>,
    #[command(flatten)]
    #[serde(skip)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    #[serde(skip)]
    dry_run: DryRun,
}

/// The rules that say which servers are moved.
#[derive(Debug, clap::Args, Serialize)]
pub(in super::super) struct Selection {
    /// Nova: evacuate servers even if they are not tagged for it.
    #[arg(long, value_name = "BOOL")]
    evacuate_all_instances: Option<bool>,
    /// Nova: the metadata key that tags a server for evacuation, instead of HA_Enabled.
    #[arg(long, value_name = "KEY")]
    metadata_key: Option<String>,
    /// Nova: if no other tag decides, use the property 'evacuable' of the server's image or its host's aggregates.
    #[arg(long, value_name = "BOOL")]
    ask_images_and_aggregates: Option<bool>,
    /// Nova: do not evacuate servers in ERROR, even those that were running.
    #[arg(long, value_name = "BOOL")]
    ignore_instances_in_error_state: Option<bool>,
    /// Nova: evacuate paused and suspended servers too, and give them and those in ERROR their state back.
    #[arg(long, value_name = "BOOL")]
    restore_states: Option<bool>,
    /// Nova: evacuate servers with local disks too. Their disks are recreated from the image, and the data is lost.
    #[arg(long, value_name = "BOOL")]
    rebuild_local_disks: Option<bool>,
}

impl Selection {
    /// Returns the rules with what was given in their place.
    pub(in super::super) fn over(&self, rules: Rules) -> Rules {
        Rules {
            evacuate_all_instances: self.evacuate_all_instances.unwrap_or(rules.evacuate_all_instances),
            metadata_key: self.metadata_key.clone().unwrap_or(rules.metadata_key),
            ask_images_and_aggregates: self.ask_images_and_aggregates.unwrap_or(rules.ask_images_and_aggregates),
            ignore_instances_in_error_state: self
                .ignore_instances_in_error_state
                .unwrap_or(rules.ignore_instances_in_error_state),
            restore_states: self.restore_states.unwrap_or(rules.restore_states),
            rebuild_local_disks: self.rebuild_local_disks.unwrap_or(rules.rebuild_local_disks),
            ..rules
        }
    }
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let segment = args.segment.clone();
    let known = super::listed(&mut client, false).await?.into_iter().find(|row| row.id == segment);
    let known = known.ok_or_else(|| Failure::of(Exit::NotFound, &Rejected::UnknownSegment(segment.clone())))?;
    let rules = args.selection.over(known.rules.clone());
    let rules = Rules {
        add_reserved_host_to_aggregate: args
            .add_reserved_host_to_aggregate
            .unwrap_or(rules.add_reserved_host_to_aggregate),
        return_hosts: args.return_hosts.unwrap_or(rules.return_hosts),
        disable_stopped_compute: args.disable_stopped_compute.unwrap_or(rules.disable_stopped_compute),
        restart_instances: args.restart_instances.unwrap_or(rules.restart_instances),
        process_all_instances: args.process_all_instances.unwrap_or(rules.process_all_instances),
        restart_metadata_key: args.restart_metadata_key.clone().unwrap_or(rules.restart_metadata_key),
        max_restart_attempts: args.max_restart_attempts.unwrap_or(rules.max_restart_attempts),
        ..rules
    };
    let message = format!("segment {segment} recovers by method {}, with {rules}", args.method.unwrap_or(known.method));
    let (method, rules) =
        (args.method.filter(|method| *method != known.method), (rules != known.rules).then_some(rules));
    // With a request id, even a no-op is committed. Otherwise its retry could undo a later change.
    if method.is_none() && rules.is_none() && !args.request_id.is_wanted() {
        return show(known, globals);
    }
    let change = Change::SegmentRecovery { segment: segment.clone(), method, rules: rules.clone() };
    // A controller of release 0.1.0 would drop the newer rules instead of refusing them.
    if change.since() >= Version::REPLACES_MASAKARI && status::cluster(&mut client).await?.version < change.since() {
        return Err(Failure::of(Exit::Held, &Rejected::NeedsVersion(change.since())));
    }
    if args.dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let mutation = args.request_id.mutation_of(&mut client, "segment recovery", &args).await?;
    let method = method.map(|method| pb::RecoveryMethod::from(method).into());
    let recovery = pb::SegmentRecovery { segment: segment.into(), method, rules: rules.map(Into::into) };
    let request = pb::SegmentRecoverRequest { mutation: Some(mutation), recovery: Some(recovery) };
    let reply =
        client.change(request, |mut client, request| async move { client.segment_recover(request).await }).await?;
    print_change(globals.output, reply.at, message)
}

fn show(segment: Segment, globals: &Globals) -> Result<(), Failure> {
    let mut lines = vec![("segment", segment.id.to_string()), ("method", segment.method.to_string())];
    let shown = RecoveryRulesView::from(segment);
    lines.extend(shown.rules.clone());
    output::print(globals.output, &[shown], |_| facts(&lines))
}

fn methods() -> impl TypedValueParser<Value = RecoveryMethod> {
    let names = PossibleValuesParser::new(RecoveryMethod::ALL.map(RecoveryMethod::name));
    names.map(|name| RecoveryMethod::named(&name).expect("it is one of the names"))
}
