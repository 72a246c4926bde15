//! `quorumfence instance explain`

use std::path::PathBuf;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::hypervisor::nova::diagnostics::{DISKS_GIVEN_UP, Explanation};
use quorumfence_machine::{Evacuee, Host, HostId, InstanceId, Parking, Segment};
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::operation::read;
use quorumfence_node_client::output::facts;
use quorumfence_node_client::view::desired::GuestView;
use quorumfence_node_client::view::forecast::RecoveryForecast;
use quorumfence_node_client::view::required_field;
use quorumfence_node_client::{Exit, Failure, output, rpc};
use quorumfence_proto::pb;
use serde::Serialize;
use tokio::time::timeout;

use super::super::openstack::cloud_of;
use super::Guest;
use crate::cli::{Globals, paths};

/// Arguments of `instance explain`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The UUID of a Nova server, or the name of a libvirt guest.
    instance: Guest,
    /// The controller's configuration, which names the cloud. Run this on a controller's machine.
    #[arg(long, value_name = "FILE", default_value = paths::CONTROLLER_CONFIG)]
    config: PathBuf,
}

/// A forecast, and what casts doubt on it.
#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    forecast: RecoveryForecast,
    /// Which image or volume could not be read, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    unchecked: Option<String>,
}

impl output::Printed for Report {
    const KIND: &'static str = <RecoveryForecast as output::Printed>::KIND;
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Guest::Id(server) = args.instance else {
        let guests = GuestView::read(&mut globals.client()?, &args.instance, false).await?;
        return output::print(globals.output, &guests, |shown| shown.iter().map(GuestView::facts).collect());
    };
    let nova = cloud_of(&args.config)?.nova();
    let report = report(&nova, &mut globals.client()?, server).await?;
    let forecast = &report.forecast;
    let outcome = if report.unchecked.is_some() { "its evacuation may fail; it is tried" } else { "it is evacuated" };
    let then = match &forecast.stays {
        Some(why) => format!("it stays: {why}"),
        None if forecast.gives_up_disks => format!("{outcome} by method {}; {DISKS_GIVEN_UP}", forecast.method),
        None => format!("{outcome} by method {}", forecast.method),
    };
    let mut lines = vec![
        ("server", forecast.name.escape_debug().to_string()),
        ("host", format!("{}, in segment {}", forecast.host, forecast.segment)),
        ("if that dies", then),
        ("in or out by", forecast.decided_by.clone()),
        ("priority", format!("{}, by {}", forecast.priority, forecast.priority_by)),
    ];
    lines.extend(report.unchecked.clone().map(|why| ("in doubt", why)));
    output::print(globals.output, &[report], |_| facts(&lines))
}

async fn report(nova: &Nova, client: &mut Client, id: InstanceId) -> Result<Report, Failure> {
    let late =
        |_| Failure::new(Exit::TimedOut, "Nova does not answer in time; 'quorumfence doctor openstack' shows more");
    let failed = |error| Failure::of(Exit::Failed, &error);
    let Some(found) = timeout(client.limit(), nova.find(id)).await.map_err(late)?.map_err(failed)? else {
        let message =
            format!("Nova has no server {id}; 'openstack server list --all-projects' shows those that it has");
        return Err(Failure::new(Exit::NotFound, message));
    };
    let Some(Ok(host)) = found.host().map(|host| host.to_ascii_lowercase().parse::<HostId>()) else {
        let message = format!("server {id} is not on a host that can be monitored, so it would not be recovered");
        return Err(Failure::new(Exit::NotFound, message));
    };
    let (host, segment) = segment_of(client, &host).await?;
    let explained = timeout(client.limit(), nova.explain(&found, &segment.rules)).await;
    let Explanation { instance, part_by, priority_by } = explained.map_err(late)?.map_err(failed)?;
    let obstacle = timeout(client.limit(), nova.obstacle(&found)).await.map_err(late)?;
    let switched_off = (!segment.evacuation_enabled).then(|| Parking::EvacuationDisabled.to_string());
    let left = Evacuee::would_stay(&instance, segment.platform).map(|why| why.to_string());
    let known = obstacle.as_ref().ok().copied().flatten();
    let forecast = RecoveryForecast {
        stays: switched_off.or(left).or_else(|| known.map(|why| why.text().into())),
        gives_up_disks: found.gives_up_disks(&segment.rules),
        name: instance.name,
        host,
        segment: segment.id,
        method: segment.method.name(),
        decided_by: part_by,
        priority: instance.priority,
        priority_by,
    };
    Ok(Report { forecast, unchecked: obstacle.err() })
}

/// Returns the host that has a compute service, and its segment.
async fn segment_of(client: &mut Client, name: &HostId) -> Result<(HostId, Segment), Failure> {
    let reply = rpc!(client.read, host_list, pb::ReadRequest { local: false })?;
    let hosts = reply.hosts.into_iter().map(|report| from_proto(required_field(report.host)?));
    let host = hosts.collect::<Result<Vec<Host>, _>>()?.into_iter().find(|host| host.compute_id() == *name);
    let mut segments = read::segments(client, false).await?.into_iter();
    let found = host.and_then(|host| {
        let segment = segments.find(|row| host.segment() == Some(&row.id) && row.platform.is_nova())?;
        Some((host.id, segment))
    });
    found.ok_or_else(|| {
        let message =
            format!("its host {name} is in no segment of Nova, so it would not be evacuated; enrol it in one");
        Failure::new(Exit::NotFound, message)
    })
}
