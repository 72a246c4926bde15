//! `quorumfence bench hosts`

use std::str::FromStr;
use std::time::Duration;

use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, duration, output};
use quorumfence_node_demo::bench::hosts::{ControllerLoad, DetectionDelay, Fencing, Fleet, Size};
use serde::Serialize;
use tokio::time::Instant;

use super::{millis, progress};
use crate::cli::Globals;

/// Arguments of `bench hosts`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Number of simulated hosts.
    #[arg(long, value_name = "COUNT", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    hosts: u32,
    /// Total number of instances [default: two on each host].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(0..=200_000))]
    instances: Option<u32>,
    /// How long to measure the controllers while all hosts send heartbeats.
    #[arg(long, value_name = "TIME", value_parser = duration::parse, default_value = "30s")]
    lasts: Duration,
    /// Then pause all controllers for this long. At 4s or more, all agents reconnect.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pause: Option<Duration>,
    /// How many hosts fall silent at once, as a number or a share; one measurement for each.
    #[arg(long, value_name = "COUNT|PERCENT%", value_delimiter = ',', default_value = "1,10%,30%")]
    lose: Vec<Share>,
    /// Give each host a BMC that falls silent with it, arm the cluster, and report how many fences the safety limits allow.
    /// Then measure the controllers again. Needs OpenIPMI's simulator.
    #[arg(long)]
    armed: bool,
}

/// Some of the hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Share {
    Hosts(u32),
    Percent(u32),
}

impl FromStr for Share {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let help = || format!("'{text}' is neither a number of hosts, such as 40, nor a share, such as 30%");
        let (digits, share): (&str, fn(u32) -> Self) = match text.strip_suffix('%') {
            Some(digits) => (digits, Self::Percent),
            None => (text, Self::Hosts),
        };
        digits.parse().ok().filter(|number| *number > 0).map(share).ok_or_else(help)
    }
}

impl Share {
    /// Returns the share of `hosts`, at least one.
    fn of(self, hosts: u32) -> u32 {
        match self {
            Self::Hosts(count) => count,
            Self::Percent(percent) => {
                u32::try_from(u64::from(hosts) * u64::from(percent) / 100).unwrap_or(hosts).max(1)
            }
        }
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct HostsResult {
    hosts: u32,
    instances: u32,
    /// From the start of the controllers until every host was admitted.
    up_after_us: u128,
    controllers: Vec<Controller>,
    /// What the simulated agents took meanwhile.
    agent_cores: f64,
    /// Elections after the first.
    elections: u64,
    /// From the end of the pause until every agent had an answer from each controller.
    back_after_us: Option<u128>,
    silenced: Vec<Silenced>,
    /// Null where the cluster was not armed.
    armed: Option<Armed>,
    /// Hosts that were declared lost although they were not silenced.
    wrongly_lost: usize,
    /// Those of them whose heartbeats were delayed by load on this machine.
    held_up: usize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Controller {
    controller: String,
    cores: f64,
    memory_mib: u64,
    peak_mib: u64,
    heartbeats_per_second: u64,
    p50_us: u128,
    p99_us: u128,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Silenced {
    hosts: usize,
    late_p50_us: Option<u128>,
    late_p99_us: Option<u128>,
    late_max_us: Option<u128>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Armed {
    fences_decided: u64,
    storm_brake_closed: bool,
    /// The controllers' load while the silent hosts are lost.
    controllers: Vec<Controller>,
}

impl Printed for HostsResult {
    const KIND: &'static str = "HostBench";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let groups: Vec<u32> = args.lose.iter().map(|share| share.of(args.hosts)).collect();
    let silent = groups.iter().fold(0, |all: u32, group| all.saturating_add(*group));
    if silent > args.hosts / 2 {
        let message = format!(
            "{silent} of {} hosts would be silent in the end. A controller that reaches fewer than half of the hosts \
             assumes that it is cut off, and declares none lost; lower --lose or raise --hosts",
            args.hosts
        );
        return Err(Failure::new(Exit::Usage, message));
    }
    let size = Size { hosts: args.hosts, instances: args.instances.unwrap_or(2 * args.hosts) };
    let program = std::env::current_exe().map_err(|error| Failure::of(Exit::Failed, &error))?;
    let fencing = if args.armed { Fencing::Armed } else { Fencing::Disarmed };
    let began = Instant::now();
    let mut fleet = Fleet::start(&program, size, fencing, |step| progress(step, size.hosts.into())).await?;
    let up_after = began.elapsed();
    let borne = fleet.measure_load(args.lasts).await?;
    let agent_cores = fleet.agent_cores();
    let back_after = match args.pause {
        Some(lasts) => Some(fleet.pause(lasts, &progress("hosts are answered", size.hosts.into())).await?),
        None => None,
    };
    let mut missed = Vec::new();
    for group in groups {
        missed.push(fleet.lose(group as usize, &progress("hosts are lost", group.into())).await?);
    }
    let armed = if args.armed { Some(Armed::of(&mut fleet, silent, args.lasts).await?) } else { None };
    let wrongly_lost = fleet.wrongly_lost().await?;
    let measured = HostsResult {
        hosts: size.hosts,
        instances: size.instances,
        up_after_us: up_after.as_micros(),
        controllers: borne.iter().map(Into::into).collect(),
        agent_cores,
        elections: fleet.term().await?.saturating_sub(1),
        back_after_us: back_after.map(|time| time.as_micros()),
        silenced: missed.iter().map(Into::into).collect(),
        armed,
        wrongly_lost: wrongly_lost.hosts,
        held_up: wrongly_lost.held_up,
    };
    output::print(globals.output, &[measured], |rows| rows.iter().map(text).collect())
}

impl Armed {
    async fn of(fleet: &mut Fleet, silent: u32, lasts: Duration) -> Result<Self, Failure> {
        let bar = progress("fences are decided or held", silent.into());
        fleet.fences(silent, &bar).await?;
        let controllers = fleet.measure_load(lasts).await?.iter().map(Into::into).collect();
        // Count again, to catch fences that were decided after the storm limit tripped.
        let fences = fleet.fences(silent, &bar).await?;
        Ok(Self { fences_decided: fences.decided, storm_brake_closed: fences.storm_limit_tripped, controllers })
    }

    fn text(&self) -> String {
        let brake = if self.storm_brake_closed { "has tripped" } else { "has not tripped" };
        let (decided, controllers) = (self.fences_decided, controllers(&self.controllers));
        format!("{decided} fences were decided, and the storm limit {brake}; since then:\n\n{controllers}\n")
    }
}

impl From<&ControllerLoad> for Controller {
    fn from(borne: &ControllerLoad) -> Self {
        Self {
            controller: borne.controller.to_string(),
            cores: borne.cores,
            memory_mib: borne.memory_mib,
            peak_mib: borne.peak_mib,
            heartbeats_per_second: borne.per_second,
            p50_us: borne.p50.as_micros(),
            p99_us: borne.p99.as_micros(),
        }
    }
}

impl From<&DetectionDelay> for Silenced {
    fn from(missed: &DetectionDelay) -> Self {
        Self {
            hosts: missed.hosts,
            late_p50_us: missed.p50.map(|late| late.as_micros()),
            late_p99_us: missed.p99.map(|late| late.as_micros()),
            late_max_us: missed.max.map(|late| late.as_micros()),
        }
    }
}

fn controllers(rows: &[Controller]) -> String {
    let controllers = rows.iter().map(|row| {
        vec![
            row.controller.clone(),
            format!("{:.2}", row.cores),
            format!("{} MiB", row.memory_mib),
            format!("{} MiB", row.peak_mib),
            row.heartbeats_per_second.to_string(),
            millis(row.p50_us),
            millis(row.p99_us),
        ]
    });
    let columns = ["CONTROLLER", "CORES", "MEMORY", "PEAK", "HEARTBEATS/S", "ANSWER P50", "P99"];
    output::table(&columns, controllers.collect(), "no controller was measured")
}

fn text(measured: &HostsResult) -> String {
    let controllers = controllers(&measured.controllers);
    let armed = measured.armed.as_ref().map(Armed::text).unwrap_or_default();
    let late = |micros: Option<u128>| micros.map_or_else(|| "too soon".into(), millis);
    let silenced = measured
        .silenced
        .iter()
        .map(|row| vec![row.hosts.to_string(), late(row.late_p50_us), late(row.late_p99_us), late(row.late_max_us)]);
    let silenced =
        output::table(&["SILENT HOSTS", "LOST LATE BY P50", "P99", "MOST"], silenced.collect(), "no host was silenced");
    let HostsResult { hosts, instances, wrongly_lost, held_up, agent_cores, elections, .. } = measured;
    let up_after = millis(measured.up_after_us);
    let back = |micros| format!("all agents were answered again {} after the pause\n\n", millis(micros));
    let back = measured.back_after_us.map(back).unwrap_or_default();
    let why = match held_up {
        0 => String::new(),
        _ => format!("; this machine is too busy, and delayed the heartbeats of {held_up} of them"),
    };
    format!(
        "{hosts} hosts with {instances} instances were up after {up_after}\n\n{controllers}\n\
         the simulated agents took {agent_cores:.2} cores\n\n{back}{silenced}\n{armed}{elections} elections followed the first\n\
         {wrongly_lost} hosts were wrongly declared lost{why}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_a_number_or_a_percentage() {
        let check = |text: &str, expect: Option<u32>| {
            assert_eq!(text.parse::<Share>().ok().map(|share| share.of(50)), expect, "{text}");
        };
        check("40", Some(40));
        check("30%", Some(15));
        check("1%", Some(1));
        for text in ["", "0", "0%", "-1", "30 %", "some"] {
            check(text, None);
        }
    }
}
