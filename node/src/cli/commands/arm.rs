//! `quorumfence arm`

use quorumfence_machine::Change;

use super::super::client::Client;
use super::super::foresight::{DryRun, foresee};
use super::super::once::Once;
use super::super::view::print_change;
use super::super::{Exit, Failure, Globals};
use super::{doctor, status};

/// So much of a finding stands in the history: a reason has a limit.
const FINDING_CHARS_MAX: usize = 200;

/// Arguments of `arm`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Why; it stands in the history with your name.
    #[arg(long)]
    reason: String,
    /// Arm a cluster for the first time although 'quorumfence doctor' objects, and say why; it stands in the history too.
    #[arg(long, value_name = "REASON")]
    despite: Option<String>,
    #[command(flatten)]
    once: Once,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let reason = reason(&args, &mut client).await?;
    if args.dry_run.is_wanted {
        return foresee(&mut client, globals, Change::Arm { reason }).await;
    }
    // What the doctor finds may be another thing the next time.
    let request = args.once.mutation(&mut client, &Change::Arm { reason: args.reason }, &reason).await?;
    let reply = client.change(request, |mut client, request| async move { client.arm(request).await }).await?;
    print_change(globals.output, reply.at, "the cluster may fence")
}

/// Returns the reason for the history, once the doctor has nothing against a first arming or was overruled.
///
/// Later on nobody is kept from arming: a storm brake may have to be opened while much is broken. The brakes in the log hold
/// whoever asks, and in whatever way.
async fn reason(args: &Args, client: &mut Client) -> Result<String, Failure> {
    if !status::glance(client, false).await?.never_armed {
        return Ok(args.reason.clone());
    }
    let stops: Vec<String> = match doctor::examine(client).await {
        Ok(diagnosis) => diagnosis.stops().map(Into::into).collect(),
        // Whoever must arm now can overrule this, too.
        Err(failure) => vec![format!("the doctor could not look: {}", failure.message)],
    };
    let (Some(first), Some(why)) = (stops.first(), &args.despite) else {
        return if stops.is_empty() { Ok(args.reason.clone()) } else { Err(objection(&stops)) };
    };
    let first: String = first.chars().take(FINDING_CHARS_MAX).collect();
    let more = if stops.len() > 1 { format!(" and {} more", stops.len() - 1) } else { String::new() };
    Ok(format!("{} (despite '{first}'{more}: {why})", args.reason))
}

fn objection(stops: &[String]) -> Failure {
    let message = "this would arm the cluster for the first time, and the doctor objects, so nothing was done. 'quorumfence \
                   doctor' says what to do; --despite REASON arms it all the same";
    Failure { causes: stops.into(), ..Failure::new(Exit::Held, message) }
}
