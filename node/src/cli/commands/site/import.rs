//! `quorumfence site import`

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use quorumfence_node_client::output::{self, Printed, yaml};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_site::file::{Name, Platform};
use quorumfence_node_site::import::{self, Source};
use serde::Serialize;

use crate::cli::Globals;

/// Arguments of `site import`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Secrets go into a second file, such as site.secrets.yaml, which only you can read. \
                        Whatever is not carried over is listed.\n\n\
                        Examples:\n  quorumfence site import hosts.csv --from csv\n  \
                        quorumfence site import nodes.json --from ironic --passwords passwords.csv --instances nova")]
pub struct Args {
    /// The inventory, or - for standard input. At most 32 MiB.
    file: PathBuf,
    /// Its kind.
    #[arg(long, value_enum, value_name = "KIND")]
    from: Source,
    /// The site file to write. An existing one is not overwritten.
    #[arg(long, value_name = "FILE", default_value = "site.yaml")]
    to: PathBuf,
    /// A CSV file with the passwords that the inventory lacks. Its columns are host (a name, a device's address, or * for
    /// all BMCs), password and optionally user.
    #[arg(long, value_name = "FILE")]
    passwords: Option<PathBuf>,
    /// The segment of hosts for which the inventory names none.
    #[arg(long, value_name = "SEGMENT", default_value = "default")]
    segment: Name,
    /// The platform of the segments: libvirt, nova or nova-shared-disks. A new segment's is libvirt.
    #[arg(long, value_name = "PLATFORM")]
    instances: Option<Platform>,
    /// Give each node whose name no agent has, or that has none, the name of the agent with its BMC's system UUID. The
    /// cluster logs in to those BMCs for that.
    #[arg(long)]
    match_agents: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Written {
    site_file: PathBuf,
    secrets_file: PathBuf,
    hosts: usize,
    remarks: Vec<String>,
}

impl Printed for Written {
    const KIND: &'static str = "SiteImport";
}

pub(super) async fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    if args.to == Path::new("-") {
        return Err(Failure::new(Exit::Usage, "--to needs a file, because the secrets are written beside it"));
    }
    let secrets_file = args.to.with_extension("secrets.yaml");
    if let Some(path) = [&args.to, &secrets_file].into_iter().find(|path| path.exists()) {
        let message = format!("{} exists already, so nothing was written; name another file with --to", path.display());
        return Err(Failure::new(Exit::Conflict, message));
    }
    let passwords = args.passwords.as_deref();
    let import::Imported { mut site, secrets, remarks } = if args.match_agents {
        let mut client = globals.client()?.patient();
        import::read_matching(&mut client, args.from, &args.file, passwords, args.segment.clone()).await?
    } else {
        import::read(args.from, &args.file, passwords, args.segment.clone())?
    };
    site.secrets_file = secrets_file.file_name().map(PathBuf::from);
    site.segments.iter_mut().flatten().for_each(|segment| segment.instances = args.instances);
    let comments: String = remarks.iter().map(|remark| format!("# {remark}\n")).collect();
    create(&secrets_file, 0o600, &yaml::to_string(&secrets))?;
    create(&args.to, 0o644, &(comments + &site.to_yaml()))?;
    let hosts = site.hosts.map_or(0, |hosts| hosts.len());
    output::print(globals.output, &[Written { site_file: args.to.clone(), secrets_file, hosts, remarks }], |written| {
        written.iter().map(text).collect()
    })
}

fn create(path: &Path, mode: u32, text: &str) -> Result<(), Failure> {
    let write = || -> io::Result<()> {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    write()
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot write {}", path.display())).because(Some(&error)))
}

fn text(Written { site_file, secrets_file, hosts, remarks }: &Written) -> String {
    let (site, secrets) = (site_file.display(), secrets_file.display());
    let listed: String = remarks.iter().map(|remark| format!("  {remark}\n")).collect();
    let listed =
        if remarks.is_empty() { listed } else { format!("Check these first; they are also at its top:\n{listed}") };
    format!(
        "Wrote {hosts} host(s) to {site}, and their secrets to {secrets}.\n{listed}Next:\n  quorumfence site apply {}\n",
        output::path_argument(site_file)
    )
}
