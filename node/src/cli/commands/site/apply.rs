//! `quorumfence site apply`

use std::fmt::Write;
use std::path::{Path, PathBuf};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::output::{self, Format};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_site::file::Site;
use quorumfence_node_site::{Action, Item, Options, Plan, Removal, Secrets};

use crate::cli::{Globals, ReasonArgs, confirm_by_name};

/// Arguments of `site apply`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "A file with a mistake changes nothing. A host whose device does not answer fails alone, with exit code 1. \
                        It is always safe to apply a file again.\n\n\
                        Example:\n  quorumfence site apply site.yaml"
)]
pub struct Args {
    /// The site file, or - for standard input. At most 8 MiB.
    file: PathBuf,
    /// The file of secrets, instead of the one that the site file names; - is standard input.
    #[arg(long, value_name = "FILE")]
    secrets: Option<PathBuf>,
    /// Also remove the hosts, segments, locations, rules and targets that the file's lists lack. A list that the file leaves out is not touched.
    #[arg(long)]
    prune: bool,
    /// Keep the probes and fencing devices that a host's lists lack.
    #[arg(long, conflicts_with = "prune")]
    merge: bool,
    /// Accept new probes without trying them from the controller.
    #[arg(long)]
    skip_probe_check: bool,
    /// Only show the plan. No device is logged in to.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    why: ReasonArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if args.file == Path::new("-") && args.secrets.as_ref() == Some(&args.file) {
        return Err(Failure::new(Exit::Usage, "only one of the site file and --secrets can be standard input"));
    }
    let site = Site::read(&args.file)?;
    let secrets = Secrets::read(&site, &args.file, args.secrets.as_deref())?;
    let (mut client, name) = (globals.client()?.patient(), args.file.display().to_string());
    let removal = match (args.prune, args.merge) {
        (true, _) => Removal::All,
        (_, true) => Removal::Nothing,
        _ => Removal::PartsOfHosts,
    };
    let mut plan = Plan::removing(&mut client, &name, &site, &secrets, removal).await?;
    let pending = plan.pending();
    output::remark(globals.output, &text(&plan))?;
    if !args.dry_run && pending > 0 {
        let cluster = client.cluster_name();
        confirm_by_name(globals, cluster, &format!("This changes cluster {cluster} as the plan says."))?;
        let _pause = Pause::begin();
        let style =
            ProgressStyle::with_template("applying {bar:24} {pos} of {len}").expect("the template is well formed");
        let bar = ProgressBar::new(pending as u64)
            .with_style(style.progress_chars("##-"))
            .with_finish(ProgressFinish::AndClear);
        bar.tick();
        let options = Options { reason: args.why.as_str(), skip_probe_check: args.skip_probe_check };
        plan.apply(&client, options, || bar.inc(1)).await;
    }
    let applied = plan.items.iter().filter(|item| item.applied).count();
    let failures =
        plan.items.iter().filter_map(|item| Some(format!("{} {}: {}", item.kind, item.name, item.error.as_ref()?)));
    let causes = Vec::from_iter(failures);
    output::print(globals.output, &plan.items, |items| match (args.dry_run, pending) {
        _ if globals.output == Format::Name => items.iter().map(|item| format!("{}\n", item.name)).collect(),
        (_, 0) => String::new(),
        (true, _) => "Nothing was changed.\n".into(),
        (false, _) if plan.never_armed && causes.is_empty() && items.iter().all(|item| item.action != Action::Wait) => {
            format!(
                "Applied {applied} of {pending}. Check the cluster and switch fencing on:\n  quorumfence arm --reason \"site applied\"\n"
            )
        }
        (false, _) => format!("Applied {applied} of {pending}.\n"),
    })?;
    if causes.is_empty() {
        return Ok(());
    }
    Err(Failure {
        causes,
        ..Failure::new(Exit::Failed, format!("not all of {name} is applied; correct these and apply it again"))
    })
}

fn text(plan: &Plan) -> String {
    let mut text = String::new();
    for Item { kind, name, action, changes, kept, .. } in &plan.items {
        let (sign, note) = match action {
            Action::Add => ('+', ""),
            Action::Change => ('~', ""),
            Action::Remove => ('-', ""),
            Action::Keep if kept.is_empty() && changes.is_empty() => {
                ('=', " is not in the file, and stays without --prune")
            }
            Action::Keep => ('=', ""),
            Action::Wait => ('?', " waits"),
        };
        let kept = kept.iter().map(|part| format!("{part} is not in the file, and stays"));
        let details: String = changes.iter().cloned().chain(kept).map(|line| format!("    {line}\n")).collect();
        write!(text, "{sign} {kind} {name}{note}\n{details}").expect("writing to a string cannot fail");
    }
    let count = |action| plan.items.iter().filter(|item| item.action == action).count();
    text + &match (plan.items.len(), plan.pending()) {
        (0, _) => "The cluster matches the file.\n".into(),
        (_, 0) if count(Action::Wait) > 0 => "Nothing can be applied yet.\n".into(),
        (_, 0) => "There is nothing to apply.\n".into(),
        (_, _) => format!(
            "Plan: {} to add, {} to change, {} to remove.\n",
            count(Action::Add),
            count(Action::Change),
            count(Action::Remove)
        ),
    }
}
