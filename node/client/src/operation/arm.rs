//! What comes before arming: the doctor's verdict, and a preview of what follows.

use std::time::Duration;

use quorumfence_machine::Change;
use quorumfence_proto::pb::foresee_request::Wish;
use tokio::time::timeout;

use super::read;
use crate::client::Client;
use crate::doctor::{self, Devices};
use crate::view::arming::Preview;
use crate::view::dry_run::DryRunReport;
use crate::{Exit, Failure};

/// How long a cluster that was armed before waits for the doctor: guests may be down meanwhile.
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest part of a finding that is recorded, because the length of a reason is limited.
const FINDING_CHARS_MAX: usize = 200;

pub async fn consult_doctor(client: &mut Client, is_first: bool) -> Preview {
    let examined = if is_first {
        doctor::examine(client, Devices::TestDoubtful).await
    } else {
        let examined = timeout(DOCTOR_TIMEOUT, doctor::examine(client, Devices::LastReadings)).await;
        examined.unwrap_or_else(|_| Err(Failure::new(Exit::TimedOut, "the controllers did not answer in time")))
    };
    match examined {
        Ok(diagnosis) => Preview { objections: diagnosis.stops(), warnings: diagnosis.warnings(), sets_off: None },
        // `--despite` overrules this, too.
        Err(failure) => Preview {
            objections: vec![format!("the doctor could not look: {}", failure.message)],
            ..Preview::default()
        },
    }
}

pub async fn preview_effects(
    client: &mut Client,
    reason: &str,
    preview: &mut Preview,
) -> Result<DryRunReport, Failure> {
    let wish = Wish::Change(Change::Arm { reason: reason.into() }.into());
    let (report, effects) = read::dry_run(client, wish).await?;
    // A leader of release 0.1.0 lists its next decisions, but no effects.
    if !effects.is_empty() || report.next.is_empty() {
        preview.sets_off = Some(effects.into_iter().map(Into::into).collect());
    }
    Ok(report)
}

/// Returns the reason for the history, once the doctor has nothing against a first arming or was overruled.
pub fn first_reason(reason: &str, despite: Option<&str>, stops: &[String]) -> Result<String, Failure> {
    let (Some(first), Some(why)) = (stops.first(), despite) else {
        return if stops.is_empty() { Ok(reason.into()) } else { Err(objection(stops)) };
    };
    let first: String = first.chars().take(FINDING_CHARS_MAX).collect();
    let more = if stops.len() > 1 { format!(" and {} more", stops.len() - 1) } else { String::new() };
    Ok(format!("{reason} (despite '{first}'{more}: {why})"))
}

fn objection(stops: &[String]) -> Failure {
    let message = "this would arm the cluster for the first time, and the doctor objects, so nothing was done. \
                   'quorumfence doctor' says what to do; --despite REASON arms it anyway";
    Failure { causes: stops.into(), ..Failure::new(Exit::Held, message) }
}
