//! Arming and disarming, with the doctor's verdict and a preview of what follows.

use std::time::Duration;

use quorumfence_machine::protection::Code;
use quorumfence_machine::{Change, Host, Millis, Version};
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use tokio::time::{Instant, sleep, timeout};

use super::{Context, Outcome, read};
use crate::client::Client;
use crate::doctor::{self, Devices};
use crate::view::arming::Preview;
use crate::view::dry_run::DryRunReport;
use crate::{Exit, Failure, duration, rpc};

/// How long a cluster that was armed before waits for the doctor: guests may be down meanwhile.
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(10);

/// A script arms right after it has applied the site. By this time the agents have connected to every controller, and
/// the first three voters have checked the BMCs.
const SETTLING_TIME: Duration = Duration::from_secs(12);
const SETTLING_POLL: Duration = Duration::from_millis(500);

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
        Ok(diagnosis) => {
            Preview { objections: diagnosis.stops(), warnings: diagnosis.warnings(), ..Preview::default() }
        }
        // `--despite` overrules this, too.
        Err(failure) => Preview {
            objections: vec![format!("the doctor could not look: {}", failure.message)],
            ..Preview::default()
        },
    }
}

/// Returns whether a finding is one that a new site has for some seconds.
fn may_pass(finding: &pb::ProtectionFinding) -> bool {
    const CHECKS: [Code; 7] = [
        Code::NotHeard,
        Code::TooFewVoters,
        Code::DevicesUnread,
        Code::ProtectionLost,
        Code::StorageUnchecked,
        Code::StartUnchecked,
        Code::NotPlanned,
    ];
    let Some(code) = Code::named(&finding.code) else { return false };
    code == Code::NotAdmitted || (CHECKS.contains(&code) && finding.deadline_ms.is_some())
}

/// Waits a while for a site that was applied a moment ago, so that the verdict is about what it will be.
async fn wait_for_new_site(client: &mut Client) {
    let deadline = Instant::now() + SETTLING_TIME;
    while Instant::now() < deadline {
        // The doctor reports a failure to read them.
        let Ok(Some(findings)) = read::findings(client, false).await else { return };
        // Until a majority has read a BMC, the forecast has the time of a hang for a power loss too.
        if !findings.iter().any(may_pass) && !doctor::has_unread_devices(client).await.unwrap_or(false) {
            return;
        }
        sleep(SETTLING_POLL).await;
    }
}

pub async fn preview_effects(
    client: &mut Client,
    reason: &str,
    preview: &mut Preview,
) -> Result<DryRunReport, Failure> {
    let wish = Wish::Change(Change::Arm { reason: reason.into() }.into());
    let request = pb::ForeseeRequest { wish: Some(wish), known_version: Version::NEWEST.0, after: Vec::new() };
    let mut reply = rpc!(client.read, foresee, request)?;
    preview.survival = std::mem::take(&mut reply.survival).into_iter().map(Into::into).collect();
    let (report, effects) = DryRunReport::of(reply)?;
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

/// Returns why another Masakari keeps a disarmed cluster from being armed.
async fn other_masakari(client: &mut Client) -> Option<String> {
    let Ok(Ok(findings)) = timeout(DOCTOR_TIMEOUT, read::findings(client, false)).await else {
        let is_armed = read::cluster(client).await.is_ok_and(|cluster| cluster.armed);
        let segments = read::segments(client, false).await;
        if is_armed || segments.is_ok_and(|segments| segments.iter().all(|segment| !segment.platform.is_nova())) {
            return None;
        }
        return Some("the controllers did not say whether another Masakari covers these hosts".into());
    };
    let mut blocking = findings?.into_iter().filter(|finding| finding.blocks_arming && finding.accepted.is_none());
    blocking.find(|finding| finding.code == Code::OtherMasakari.name()).map(|finding| finding.text)
}

fn objection(stops: &[String]) -> Failure {
    let message = "this would arm the cluster for the first time, and the doctor objects, so nothing was done. \
                   'quorumfence doctor' says what to do; --despite REASON arms it anyway";
    Failure { causes: stops.into(), ..Failure::new(Exit::Held, message) }
}

/// Lets the cluster fence, or resets its storm limit.
#[derive(Debug, Clone)]
pub struct Arm {
    /// Why to arm although the doctor objects.
    pub despite: Option<String>,
}

impl Arm {
    /// Only the first arming is refused for the doctor's objections: later, a storm limit may have to be reset while
    /// much is broken. Another Masakari stops every arming of a disarmed cluster.
    ///
    /// It never asks, because scripts run on terminals too. `show` gets the preview before the change.
    pub async fn run(self, context: &mut Context, show: impl Fn(&Preview)) -> Result<(Outcome, Preview), Failure> {
        let is_first = read::status(&mut context.client, false).await?.never_armed;
        if is_first && self.despite.is_none() {
            wait_for_new_site(&mut context.client).await;
        }
        let mut preview = consult_doctor(&mut context.client, is_first).await;
        // The findings may differ on a retry, so they are not part of the request id.
        context.identify(&Change::Arm { reason: context.reason.clone() });
        if is_first {
            context.reason = first_reason(&context.reason, self.despite.as_deref(), &preview.objections)?;
        } else if let Some(rival) = other_masakari(&mut context.client).await {
            let Some(why) = &self.despite else {
                let message = "another Masakari may evacuate the same servers, so nothing was done. Stop it, or \
                               disable its segments; --despite REASON arms the cluster anyway";
                return Err(Failure { causes: vec![rival], ..Failure::new(Exit::Held, message) });
            };
            context.reason = first_reason(&context.reason, Some(why), &[rival])?;
        }
        let report = preview_effects(&mut context.client, &context.reason, &mut preview).await;
        if context.is_dry_run() {
            return Ok((Outcome::DryRun(report?), preview));
        }
        let mutation = context.mutation("arm").await?;
        // A dry run that fails does not stop the operation. If the change is refused too, that is the only error.
        if report.is_ok() {
            show(&preview);
        }
        context.at = rpc!(context.client.change, arm, mutation)?.at;
        if report.is_err() {
            show(&preview);
        }
        Ok((context.done("the cluster may fence")?, preview))
    }
}

/// Stops the cluster from fencing.
#[derive(Debug, Clone)]
pub struct Disarm {
    /// After this long it arms itself again.
    pub lasts: Option<Millis>,
}

impl Disarm {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        let reason = context.reason.clone();
        let change = match self.lasts {
            Some(lasts) => Change::DisarmFor { reason, lasts },
            None => Change::Disarm { reason },
        };
        context.commit(change).await?;
        let lasts = self.lasts.map_or_else(String::new, |lasts| format!(" for {}", duration::written(lasts.0)));
        // Asked afterwards, so that nothing delays the disarm or makes it look failed.
        let decided = match read::cluster(&mut context.client).await {
            Ok(cluster) if cluster.version >= Version::PROTECTS_HOSTS => {
                "are paused, but a power-off already sent may still arrive"
            }
            Ok(_) => "are carried out, because pausing them needs cluster version 4",
            Err(_) => "are paused from cluster version 4 on; check with 'quorumfence fence status'",
        };
        let watchdogs =
            if context.is_dry_run() { String::new() } else { armed_watchdogs(context.client.clone()).await };
        context.done(format!("the cluster starts no new fence{lasts}; those that are decided {decided}{watchdogs}"))
    }
}

/// Waits briefly for the hosts to disarm their watchdogs, and names those that have not, as the end of a message.
async fn armed_watchdogs(mut client: Client) -> String {
    const POLLS: u32 = 10;
    const PAUSE: Duration = Duration::from_millis(500);

    client.set_limit(client.limit().min(PAUSE * POLLS));
    let mut armed = Vec::new();
    for _ in 0..POLLS {
        let Ok(hosts) = read::hosts(&mut client).await else {
            return "; 'quorumfence status' says whether any watchdog is still armed".into();
        };
        armed = Vec::from_iter(hosts.into_iter().filter(Host::has_armed_watchdog).map(|host| host.id.to_string()));
        if armed.is_empty() {
            return String::new();
        }
        sleep(PAUSE).await;
    }
    format!(
        "; these hosts have not confirmed that their watchdog is disarmed, and reset if they lose both the controllers and \
         their mailbox: {}",
        armed.join(", ")
    )
}
