//! `quorumfence settings set`

use std::time::Duration;

use quorumfence_machine::{Millis, Segment, Settings};
use quorumfence_node_client::{Failure, duration, output};
use quorumfence_node_server::config::Profile;

use super::super::super::Globals;
use super::super::segment;
use super::policy::{commit_settings, print_settings_dry_run};
use super::show::in_force;
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `settings set`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    wanted: SettingsArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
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
    /// How long to wait for each answer from a BMC: 100ms to 1m. Raise it for slow BMCs.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    device_deadline: Option<Duration>,
    /// How many times a fencing level is tried before the next one: 1 to 20.
    #[arg(long, value_name = "COUNT")]
    attempts_per_level: Option<u32>,
    /// How many hosts may be in the middle of a fence at once. Further ones wait.
    #[arg(long, value_name = "COUNT")]
    fences_in_flight_max: Option<u32>,
    /// The storm limit: how many fences are allowed within --storm-window, 1 to 1000. Once it trips, no host is fenced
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
    let mut client = globals.client()?;
    let from = in_force(&mut client).await?;
    let to = args.wanted.applied_to(&from);
    let remark = if args.wanted.profile == Some(Profile::Fast) {
        limits_of_fast(&segment::listed(&mut client, false).await?, &to)
    } else {
        String::new()
    };
    if args.dry_run.is_wanted {
        print_settings_dry_run(&mut client, globals, from, to).await?;
    } else {
        let mutation = args.request_id.mutation_of(&mut client, "settings set", &args.wanted).await?;
        commit_settings(&mut client, globals, mutation, from, to).await?;
    }
    output::remark(globals.output, &remark)
}

/// Says what the fast profile does not speed up.
fn limits_of_fast(segments: &[Segment], settings: &Settings) -> String {
    let line = |segment: &Segment| {
        let (id, wait) = (&segment.id, segment::wait(segment, settings));
        format!("  {id}: {wait}; 'quorumfence segment set {id} --check-interval TIME' changes the wait\n")
    };
    let lines: String = segments.iter().map(line).collect();
    format!(
        "The fast profile speeds up only hosts whose BMC reads Off. Each segment has its own wait for a silent host.\n{lines}"
    )
}

impl SettingsArgs {
    fn applied_to(&self, in_force: &Settings) -> Settings {
        let base = self.profile.map_or_else(|| in_force.clone(), Profile::settings);
        let millis = |given: Option<Duration>, base: Millis| {
            given.map_or(base, |given| {
                Millis(u64::try_from(given.as_millis()).expect("durations are limited to ten years"))
            })
        };
        Settings {
            heartbeat_interval: millis(self.heartbeat_interval, base.heartbeat_interval),
            suspect_after: millis(self.suspect_after, base.suspect_after),
            permit_life: millis(self.permit_life, base.permit_life),
            device_deadline: millis(self.device_deadline, base.device_deadline),
            attempts_per_level: self.attempts_per_level.unwrap_or(base.attempts_per_level),
            fences_in_flight_max: self.fences_in_flight_max.unwrap_or(base.fences_in_flight_max),
            storm_fences_max: self.storm_fences_max.unwrap_or(base.storm_fences_max),
            storm_window: millis(self.storm_window, base.storm_window),
            starts_per_host_max: self.starts_per_host_max.unwrap_or(base.starts_per_host_max),
            ..base
        }
    }
}
