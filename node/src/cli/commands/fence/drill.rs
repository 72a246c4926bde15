//! `quorumfence fence drill`

mod all;

use std::num::NonZeroU8;
use std::time::Duration;

use quorumfence_machine::{Event, FallbackEvent, HostEvent, HostId};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::guest::Guest;
use quorumfence_node_client::operation::host::HostOperation;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure, output};
use tokio::time::sleep;

use super::super::host::order::events_from;
use super::super::host::{record, shown};
use crate::cli::commands::instance::LiveArgs;
use crate::cli::{ChangeArgs, Globals, ReasonArgs};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `fence drill`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The host must be up, empty and in maintenance, and the cluster armed. For each level the leader cuts the power, \
        checks that this host fell silent, restores the power, and waits until the host is admitted again. That takes about a \
        minute and a boot for each level, whatever --timeout says. The drill goes on if this command is interrupted; \
        'quorumfence fence cancel' stops it and restores the power.\n\n\
        With --recover the host runs one protected test guest and nothing else. It is fenced as after a failure, and is \
        powered on once that guest has written to a disk on another host. 'quorumfence host show' keeps the date and the \
        times.\n\n\
        Examples:\n  quorumfence host drain host2 --reason drill\n  quorumfence fence drill host2\n  \
        quorumfence fence drill host2 --recover canary\n  quorumfence fence drill --watchdog --all"
)]
pub struct Args {
    /// The host.
    #[arg(required_unless_present = "all")]
    host: Option<HostId>,
    /// Drill only this level, from 1.
    #[arg(long, value_name = "LEVEL", value_parser = clap::value_parser!(u8).range(1..))]
    level: Option<u8>,
    /// For a host of OpenStack: you have checked in Nova that it has no instances.
    #[arg(long)]
    assume_empty: bool,
    /// Drill the whole recovery with this test guest or server of Nova, which crashes.
    #[arg(long, value_name = "GUEST", conflicts_with_all = ["level", "assume_empty"])]
    recover: Option<Guest>,
    /// With --recover: then stop the test guest and start it on every other target in turn. For libvirt.
    #[arg(long, requires = "recover")]
    every_target: bool,
    /// Drill its watchdog: let its lease run out, and wait for its next boot. Self-fencing needs that once for each host.
    #[arg(long, conflicts_with_all = ["level", "assume_empty", "recover"])]
    watchdog: bool,
    /// With --watchdog: drain, drill and restore each host that has not passed yet, one at a time. Repeat it to go on after a failure.
    #[arg(long, requires = "watchdog", conflicts_with_all = ["host", "no_wait", "request_id", "reason"])]
    all: bool,
    /// Return once the drill has begun.
    #[arg(long)]
    no_wait: bool,
    /// Wait; this is the default.
    #[arg(long = "wait", overrides_with = "no_wait")]
    _wait: bool,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten, next_help_heading = "Migrations of --all")]
    live: LiveArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Some(host) = &args.host else { return all::run(args.live.into(), &args.change, globals).await };
    let mut context = args.change.context(globals, args.why.as_str())?.patient();
    let drill = match &args.recover {
        Some(guest) => HostOperation::recovery_drill(
            read::instance_view(&mut context.client, guest, false).await?.id,
            args.every_target,
        ),
        None if args.watchdog => HostOperation::WatchdogDrill,
        None => HostOperation::Drill { level: args.level.and_then(NonZeroU8::new), assume_empty: args.assume_empty },
    };
    let outcome = drill.run(&mut context, host).await?;
    let Some(at) = outcome.log_index().filter(|_| !args.no_wait) else {
        return outcome.and("'quorumfence event list --follow' shows it").print(globals.output);
    };
    if args.recover.is_some() {
        follow_recovery(&mut context.client, globals, host, at).await?;
    } else if args.watchdog {
        follow_watchdog(&mut context.client, globals, host, at).await?;
    } else {
        follow(&mut context.client, globals, host, at).await?;
    }
    let end = format!("'quorumfence host maintenance off {host} --reason TEXT' ends its maintenance");
    print_change(globals.output, at, format!("host {host} passed the drill; {end}"))
}

/// The client's own message would say that nothing was done.
fn unreadable(at: u64, failure: Failure) -> Failure {
    let message =
        format!("the drill goes on (log #{at}), but its progress cannot be read; see 'quorumfence event list'");
    Failure { message, ..failure }
}

/// Prints the phases of a recovery drill until it ends, which the leader bounds.
async fn follow_recovery(client: &mut Client, globals: &Globals, name: &HostId, at: u64) -> Result<(), Failure> {
    let mut printed = 0;
    loop {
        let events = events_from(client, at).await.map_err(|failure| unreadable(at, failure))?;
        let phases = events.iter().filter_map(|event| {
            let Event::HostChanged { host, what: HostEvent::RecoveryDrill(drill) } = event else { return None };
            (host == name).then_some((event, drill))
        });
        for (event, drill) in phases.skip(printed) {
            if !drill.is_open() && drill.failure.is_some() {
                return Err(Failure::new(Exit::Failed, format!("{event}; see 'quorumfence explain host {name}'")));
            }
            output::remark(globals.output, &format!("{event}\n"))?;
            if !drill.is_open() {
                return Ok(());
            }
            printed += 1;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Prints the steps of a watchdog's drill until it ends, which the leader bounds.
async fn follow_watchdog(client: &mut Client, globals: &Globals, name: &HostId, at: u64) -> Result<(), Failure> {
    let mut printed = 0;
    loop {
        let events = events_from(client, at).await.map_err(|failure| unreadable(at, failure))?;
        let steps = events.iter().filter_map(|event| {
            let Event::HostChanged { host, what: HostEvent::Fallback(what) } = event else { return None };
            (host == name).then_some((event, what))
        });
        for (event, what) in steps.skip(printed) {
            if let FallbackEvent::DrillFailed(_) = what {
                return Err(Failure::new(Exit::Failed, event.to_string()));
            }
            output::remark(globals.output, &format!("{event}\n"))?;
            if let FallbackEvent::DrillPassed(_) = what {
                return Ok(());
            }
            printed += 1;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Prints the drill's events until it ends, which the leader bounds.
async fn follow(client: &mut Client, globals: &Globals, name: &HostId, at: u64) -> Result<(), Failure> {
    let unknown = |failure| unreadable(at, failure);
    let (mut printed, mut last) = (0, None);
    loop {
        let progress = waiting("waiting for the drill's next step");
        let drill = loop {
            let drill = record(&shown(client, name).await.map_err(unknown)?)?.life.drill;
            if drill != last || drill.is_none() {
                break drill;
            }
            sleep(POLL_INTERVAL).await;
        };
        drop(progress);
        let mut events = events_from(client, at).await.map_err(unknown)?;
        events.retain(|event| matches!(event, Event::HostChanged { host, .. } if host == name));
        for event in events.iter().skip(printed) {
            if matches!(event, Event::HostChanged { what: HostEvent::DrillFailed { .. }, .. }) {
                let look = format!("'quorumfence host power status {name}' reads its devices");
                let silenced = events
                    .iter()
                    .filter(|event| matches!(event, Event::HostChanged { what: HostEvent::DrillSilenced { .. }, .. }));
                let causes = silenced.map(ToString::to_string).collect();
                return Err(Failure { causes, ..Failure::new(Exit::Failed, format!("{event}; {look}")) });
            }
            output::remark(globals.output, &format!("{event}\n"))?;
        }
        if drill.is_none() {
            let has_passed =
                |event: &Event| matches!(event, Event::HostChanged { what: HostEvent::DrillPassed { .. }, .. });
            let lost = || {
                Failure::new(
                    Exit::Failed,
                    format!("the drill has ended; 'quorumfence host device list {name}' shows how"),
                )
            };
            return events.iter().any(has_passed).then_some(()).ok_or_else(lost);
        }
        (printed, last) = (events.len(), drill);
    }
}
