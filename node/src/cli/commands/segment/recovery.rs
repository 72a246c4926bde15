//! `quorumfence segment recovery`

use clap::builder::{PossibleValuesParser, TypedValueParser};
use quorumfence_machine::{RecoveryMethod, SegmentId};
use quorumfence_node_client::operation::segment::{RulesPatch, SegmentOperation, SegmentValues};
use quorumfence_node_client::operation::{canonical_text, read};
use quorumfence_node_client::output::facts;
use quorumfence_node_client::view::segment::RecoveryRulesView;
use quorumfence_node_client::{Failure, output};
use serde::Serialize;

use crate::cli::{ChangeArgs, Globals};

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
    #[command(flatten)]
    #[serde(flatten)]
    handling: Handling,
    #[command(flatten)]
    #[serde(skip)]
    change: ChangeArgs,
}

/// The rules about hosts and restarts.
#[derive(Debug, clap::Args, Serialize)]
struct Handling {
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
    /// Nova: let a server's metadata quorumfence:max-restart-attempts replace that number.
    #[arg(long, value_name = "BOOL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    own_restart_attempts: Option<bool>,
    /// Nova: restart a crashed server in ERROR too, if it cannot have left its host.
    #[arg(long, value_name = "BOOL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    restart_instances_in_error_state: Option<bool>,
    /// Restart a guest whose QEMU has hung for a minute, unless it may be waiting for its storage or for a job.
    #[arg(long, value_name = "BOOL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    restart_stalled_instances: Option<bool>,
    /// Check every guest through its QEMU guest agent, as the agents' key check_all_instances does.
    #[arg(long, value_name = "BOOL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    check_all_instances: Option<bool>,
    /// Release a dead host's locks on NFS 4 and CephFS at once. The hosts must be prepared for that.
    #[arg(long, value_name = "BOOL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    release_file_locks: Option<bool>,
    /// Nova: recover servers only on hosts of this segment. The scheduler's filters still apply.
    #[arg(long, value_name = "BOOL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    stay_in_segment: Option<bool>,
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

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, "")?.identified_by(canonical_text("segment recovery", &args));
    let known = read::segment(&mut context.client, &args.segment).await?;
    let method = args.method.unwrap_or(known.method);
    let mut rules = RulesPatch::of(&args.selection);
    rules.0.extend(RulesPatch::of(&args.handling).0);
    let mut others = rules.clone();
    let switched_on = read::recovery_switches(&mut context.client, &args.segment).await?;
    let has_same_switches = switched_on.patched(&others.take_switches()?) == switched_on;
    let is_as_before = method == known.method && has_same_switches && others.over(&known.rules)? == known.rules;
    // With a request id, even a no-op is committed. Otherwise its retry could undo a later change.
    if is_as_before && !args.change.has_request_id() {
        return show(RecoveryRulesView::read(&mut context.client, known).await?, globals);
    }
    let values = SegmentValues {
        method: args.method.or(rules.0.is_empty().then_some(method)),
        rules,
        ..SegmentValues::default()
    };
    SegmentOperation::Set(values).run(&mut context, &args.segment).await?.print(globals.output)
}

fn show(shown: RecoveryRulesView, globals: &Globals) -> Result<(), Failure> {
    let mut lines = vec![("segment", shown.segment.to_string()), ("method", shown.method.to_string())];
    lines.extend(shown.rules.clone());
    output::print(globals.output, &[shown], |_| facts(&lines))
}

fn methods() -> impl TypedValueParser<Value = RecoveryMethod> {
    let names = PossibleValuesParser::new(RecoveryMethod::ALL.map(RecoveryMethod::name));
    names.map(|name| RecoveryMethod::named(&name).expect("it is one of the names"))
}
