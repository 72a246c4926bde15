//! `quorumfence settings set`

use std::time::Duration;

use quorumfence_machine::{Segment, Settings};
use quorumfence_node_client::duration::Time;
use quorumfence_node_client::operation::segment::wait;
use quorumfence_node_client::operation::settings::{SetSettings, SettingsValues};
use quorumfence_node_client::operation::{canonical_text, read};
use quorumfence_node_client::{Failure, duration, output};
use quorumfence_node_server::config::Profile;

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `settings set`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    wanted: SettingsArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

/// The settings to change; at least one.
#[derive(Debug, clap::Args, serde::Serialize)]
#[group(required = true, multiple = true)]
struct SettingsArgs {
    /// Reset all settings to a profile before applying the other options. "fast" speeds up only hosts whose BMC reads
    /// Off; the wait for a silent host is set with 'quorumfence segment set'.
    #[arg(long, value_enum)]
    profile: Option<Profile>,
    /// How often each agent sends a heartbeat to each controller: 50ms to 1m.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    heartbeat_interval: Option<Duration>,
    /// How long a host may send no heartbeat before controllers ask its BMC whether it is off. Longer than
    /// --heartbeat-interval, at most 10m.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    suspect_after: Option<Duration>,
    /// How long a controller may spend on one fence attempt. At least four times --device-deadline, at most 10m.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    permit_life: Option<Duration>,
    /// The least time to wait for each answer from a BMC without an answer timeout of its own: 100ms to 1m.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    device_deadline: Option<Duration>,
    /// How many times a fencing level is tried before the next one: 1 to 20.
    #[arg(long, value_name = "COUNT")]
    attempts_per_level: Option<u32>,
    /// How many hosts may be in the middle of a fence at once. Further ones wait.
    #[arg(long, value_name = "COUNT")]
    fences_in_flight_max: Option<u32>,
    /// The storm limit: how many power-offs are allowed within --storm-window, 1 to 1000. Once it trips, no host is powered off
    /// automatically until 'quorumfence arm' resets it.
    #[arg(long, value_name = "COUNT")]
    storm_fences_max: Option<u32>,
    /// The period over which fences count towards the storm limit: 1m to 24h.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    storm_window: Option<Duration>,
    /// How many recovered guests may be starting on one host at once.
    #[arg(long, value_name = "COUNT")]
    starts_per_host_max: Option<u32>,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, "")?.identified_by(canonical_text("settings set", &args.wanted));
    let from = read::cluster(&mut context.client).await?.settings;
    let to = args.wanted.values().over(args.wanted.profile.map_or_else(|| from.clone(), Profile::settings));
    let remark = if args.wanted.profile == Some(Profile::Fast) {
        limits_of_fast(&read::segments(&mut context.client, false).await?, &to)
    } else {
        String::new()
    };
    SetSettings { from, values: SettingsValues::of(to) }.run(&mut context).await?.print(globals.output)?;
    output::remark(globals.output, &remark)
}

/// Says what the fast profile does not speed up.
fn limits_of_fast(segments: &[Segment], settings: &Settings) -> String {
    let line = |segment: &Segment| {
        let (id, wait) = (&segment.id, wait(segment, settings));
        format!("  {id}: {wait}; 'quorumfence segment set {id} --check-interval TIME' changes the wait\n")
    };
    let lines: String = segments.iter().map(line).collect();
    format!(
        "The fast profile speeds up only hosts whose BMC reads Off. Each segment has its own wait for a silent host.\n{lines}"
    )
}

impl SettingsArgs {
    fn values(&self) -> SettingsValues {
        SettingsValues {
            heartbeat_interval: self.heartbeat_interval.map(time),
            suspect_after: self.suspect_after.map(time),
            permit_life: self.permit_life.map(time),
            device_deadline: self.device_deadline.map(time),
            storm_window: self.storm_window.map(time),
            attempts_per_level: self.attempts_per_level,
            fences_in_flight_max: self.fences_in_flight_max,
            storm_fences_max: self.storm_fences_max,
            starts_per_host_max: self.starts_per_host_max,
            ..SettingsValues::default()
        }
    }
}

fn time(given: Duration) -> Time {
    u64::try_from(given.as_millis()).expect("durations are limited to ten years").into()
}
