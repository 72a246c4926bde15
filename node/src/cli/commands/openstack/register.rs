//! `quorumfence openstack register`

use std::path::PathBuf;

use quorumfence_drivers::hypervisor::nova::catalog::Registration;
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::output::{Printed, table};
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_server::config::OpenStack;
use serde::Serialize;

use super::within_time;
use crate::cli::{DryRun, Globals};

/// Arguments of `openstack register`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Endpoints that exist, such as Masakari's, are changed; the output shows their earlier URLs.\n\n\
                        Example:\n  quorumfence openstack register --clouds admin-openrc.sh --url https://ha.example.org:15868"
)]
pub struct Args {
    /// A clouds.yaml or openrc file with an administrator's login.
    #[arg(long, value_name = "FILE")]
    clouds: PathBuf,
    /// The cloud's name in that file, if it has several.
    #[arg(long, value_name = "NAME")]
    cloud: Option<String>,
    /// The public URL of the Masakari API: without a path, with /v1, or with /v1/%(tenant_id)s.
    #[arg(long, value_name = "URL", value_parser = url)]
    url: String,
    /// The internal URL, if it differs.
    #[arg(long, value_name = "URL", value_parser = url)]
    internal_url: Option<String>,
    /// The admin URL. Without it, an admin endpoint that exists gets the internal URL.
    #[arg(long, value_name = "URL", value_parser = url)]
    admin_url: Option<String>,
    /// The region, if it is not Nova's.
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
struct Endpoint(Registration);

impl Printed for Endpoint {
    const KIND: &'static str = "OpenStackEndpoint";
}

fn url(text: &str) -> Result<String, &'static str> {
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let is_url =
        rest.is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/') && !rest.contains(char::is_whitespace));
    is_url.then(|| text.into()).ok_or("give a URL such as https://ha.example.org:15868")
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let openstack = OpenStack { clouds: args.clouds, cloud: args.cloud.unwrap_or_default(), shared_disks: false };
    openstack.check().map_err(|error| Failure::of(Exit::Usage, &error))?;
    let (nova, region) = (openstack.nova(), args.region.as_deref());
    let internal = args.internal_url.unwrap_or_else(|| args.url.clone());
    let urls = [
        ("public", args.url),
        ("admin", args.admin_url.clone().unwrap_or_else(|| internal.clone())),
        ("internal", internal),
    ];
    let mut wanted = Vec::from(urls.map(|(interface, url)| Registration { interface, url, previous: None }));
    {
        let _waiting = waiting("asking Keystone");
        within_time(
            "Keystone's catalog cannot be read, so nothing was changed; this needs a login with the role admin",
            nova.register(&mut wanted, region, false),
        )
        .await?;
        wanted.retain(|row| row.interface != "admin" || args.admin_url.is_some() || row.previous.is_some());
        if !args.dry_run.is_wanted {
            let failed = "Keystone did not take every endpoint; it is safe to run this again";
            within_time(failed, nova.register(&mut wanted, region, true)).await?;
        }
    }
    let row = |Endpoint(row): &Endpoint| {
        let before = match &row.previous {
            Some(previous) if *previous == row.url => "the same",
            previous => previous.as_deref().unwrap_or("none"),
        };
        vec![row.interface.into(), row.url.clone(), before.into()]
    };
    let end = if args.dry_run.is_wanted {
        "Nothing was changed.\n"
    } else {
        "The catalog has these URLs now. Check them with 'openstack segment list'.\n"
    };
    let shown = Vec::from_iter(wanted.into_iter().map(Endpoint));
    output::print(globals.output, &shown, |all| {
        table(&["INTERFACE", "URL", "BEFORE"], all.iter().map(row).collect(), "") + end
    })
}
