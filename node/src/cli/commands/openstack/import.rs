//! `quorumfence openstack import-masakari`

mod conf;

use std::path::PathBuf;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::input;
use quorumfence_machine::text::shell_word;
use quorumfence_machine::{Platform, Rejected, Rules, Version};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::masakari_import::{Known, Plan};
use quorumfence_node_client::operation::read;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_server::config::OpenStack;
use serde::Serialize;

use self::conf::{Conf, Unmapped};
use super::{REQUEST_TIME, within_time};
use crate::cli::{DryRun, Globals, confirm_by_name, require_terminal_or_yes};

/// Masakari's sample configuration, with all its comments, has 70 KB.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Arguments of `openstack import-masakari`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Masakari is only read. Run this again to add hosts whose agents have joined since, and to follow changed flags.\n\n\
                        Example:\n  quorumfence openstack import-masakari --masakari-conf /etc/masakari/masakari.conf --dry-run"
)]
pub struct Args {
    /// The configuration of masakari-engine. It gives the rules, and the login.
    #[arg(long, value_name = "FILE")]
    masakari_conf: PathBuf,
    /// Masakari's URL, if it is not the one in the catalog.
    #[arg(long, value_name = "URL")]
    masakari_url: Option<String>,
    /// A clouds.yaml or openrc file with an administrator's login, in place of the one in masakari.conf.
    #[arg(long, value_name = "FILE")]
    clouds: Option<PathBuf>,
    /// The cloud's name in that file, if it has several.
    #[arg(long, value_name = "NAME", requires = "clouds")]
    cloud: Option<String>,
    /// Every host reaches every server's disk, as on Ceph or NFS.
    #[arg(long)]
    shared_disks: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    applied: bool,
    steps: Vec<String>,
    /// Segments and hosts that cannot be imported, with the reason.
    left_out: Vec<String>,
    /// Differences that an import does not resolve.
    notes: Vec<String>,
    /// The command that shows which servers the imported rules would not move.
    forecast: String,
    /// The rules of new segments.
    rules: String,
    unmapped_options: Vec<Unmapped>,
}

impl Printed for Report {
    const KIND: &'static str = "MasakariImport";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let file = args.masakari_conf.display();
    let unusable =
        |why: String| Failure::new(Exit::Usage, format!("{file} cannot be used, so nothing was changed: {why}"));
    let text =
        input::argument_text(&args.masakari_conf, FILE_BYTES_MAX).map_err(|error| unusable(error.to_string()))?;
    let conf = Conf::parse(&text).map_err(unusable)?;
    let nova = match (&args.clouds, conf.login) {
        (Some(clouds), _) => {
            let openstack = OpenStack {
                clouds: clouds.clone(),
                cloud: args.cloud.clone().unwrap_or_default(),
                shared_disks: false,
            };
            openstack.check().map(|()| openstack.nova()).map_err(|error| Failure::of(Exit::Usage, &error))?
        }
        (None, Ok(cloud)) => Nova::new(Box::new(move || Ok(cloud.clone()))),
        (None, Err(why)) => return Err(unusable(format!("it has no usable login ({why}); name one with --clouds"))),
    };
    let mut client = globals.client()?;
    let platform = if args.shared_disks { Platform::NovaSharedDisks } else { Platform::Nova };
    let plan = {
        let _waiting = waiting("reading Masakari's segments");
        let failed = "Masakari's segments cannot be read, so nothing was changed. If the login is refused, name an administrator's with --clouds";
        let source = within_time(failed, nova.masakari_segments(args.masakari_url.as_deref())).await?;
        Plan::of(&source, &known(&mut client, &nova).await?, &conf.rules, platform)
    };
    let steps = plan.steps.iter().map(|(text, _)| text.clone()).collect();
    let mut report = Report {
        applied: false,
        steps,
        left_out: plan.left_out.clone(),
        notes: plan.notes.clone(),
        forecast: forecast(&conf.rules, args.shared_disks),
        rules: conf.rules.to_string(),
        unmapped_options: conf.unmapped,
    };
    if !args.dry_run.is_wanted && !plan.steps.is_empty() {
        require_terminal_or_yes(globals, "--dry-run shows the plan.")?;
        confirm_by_name(globals, "import", &report.text())?;
        plan.run(&mut client).await?;
        report.applied = true;
    }
    let left_out = report.left_out.len();
    output::print(globals.output, &[report], |all| all.iter().map(Report::text).collect())?;
    if left_out > 0 && !args.dry_run.is_wanted {
        return Err(Failure::new(
            Exit::Held,
            format!("{left_out} segment(s) or host(s) were left out; fix that, and run this again"),
        ));
    }
    Ok(())
}

fn forecast(rules: &Rules, shared_disks: bool) -> String {
    format!(
        "quorumfence doctor openstack --restore-states true --ignore-instances-in-error-state {} --evacuate-all-instances {} --metadata-key {}{}",
        rules.ignore_instances_in_error_state,
        rules.evacuate_all_instances,
        shell_word(&rules.metadata_key),
        if shared_disks { " --shared-disks" } else { "" }
    )
}

async fn known(client: &mut Client, nova: &Nova) -> Result<Known, Failure> {
    if read::cluster(client).await?.version < Version::REPLACES_MASAKARI {
        return Err(Failure::of(Exit::Held, &Rejected::NeedsVersion(Version::REPLACES_MASAKARI)));
    }
    let services = nova.compute_services(REQUEST_TIME).await.unwrap_or_else(|| Err("no answer came in time".into()));
    let services = services.map_err(|why| {
        Failure::new(Exit::Failed, format!("Nova's compute services cannot be read, so nothing was changed: {why}"))
    })?;
    Ok(Known { hosts: read::hosts(client).await?, segments: read::segments(client, false).await?, services })
}

impl Report {
    fn text(&self) -> String {
        let section = |title: &str, lines: &[String]| match lines {
            [] => String::new(),
            lines => format!("{title}\n  {}\n\n", lines.join("\n  ")),
        };
        let steps = match (self.steps.is_empty(), self.applied) {
            (true, _) => "There is nothing to change.\n\n".into(),
            (false, true) => section("Done:", &self.steps),
            (false, false) => section("Plan:", &self.steps),
        };
        let same_reason = self.unmapped_options.chunk_by(|one, next| one.why == next.why);
        let line = |rows: &[Unmapped]| {
            format!("{}: {}", Vec::from_iter(rows.iter().map(|row| row.option.as_str())).join(", "), rows[0].why)
        };
        format!(
            "{}{steps}{}{}New segments recover with {}.\nA host without a fencing device is not fenced until 'quorumfence host enrol' gives it one. \
             To see which servers would stay down, run on a controller's machine:\n  {}\n",
            section("Options of masakari.conf that are not carried over:", &Vec::from_iter(same_reason.map(line))),
            section("Not the same as in Masakari:", &self.notes),
            section("Left out:", &self.left_out),
            self.rules,
            self.forecast
        )
    }
}
