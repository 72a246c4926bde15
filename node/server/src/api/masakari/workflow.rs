//! A notification's `recovery_workflow_details`, derived from the event history.

use std::collections::BTreeSet;

use quorumfence_machine::{Event, EventRecord, Finding, HostId, InstanceId, Notification, State, Token};
use schemars::JsonSchema;
use serde::Serialize;

use super::listing::format_time;
use super::notifications::status_of;

/// One step of a recovery, with everything that happened in it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct Step {
    #[schemars(extend("enum" = ["FenceHost", "StartInstances", "RestartInstance"]))]
    name: &'static str,
    /// Steps are over or not: 1.0 or 0.0, because clients read a float.
    #[schemars(with = "f64")]
    progress: Progress,
    #[schemars(extend("enum" = ["RUNNING", "SUCCESS", "FAILURE"]))]
    state: &'static str,
    progress_details: Vec<Detail>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
struct Detail {
    timestamp: String,
    /// The same as a text, as clients read it.
    progress: &'static str,
    message: String,
}

/// Progress of a step, serialized as 0.0 or 1.0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Nothing,
    All,
}

impl Serialize for Progress {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(match self {
            Self::Nothing => 0.0,
            Self::All => 1.0,
        })
    }
}

/// Returns the fence behind a notification, if there is one.
pub(super) fn fence(state: &State, row: &Notification) -> Option<Token> {
    match &row.settled {
        Some(settled) => settled.fence,
        None => state.fence_behind(row).map(|fence| fence.token),
    }
}

/// Returns the steps of the recovery that a notification is about; none where nothing was done.
pub(super) fn steps(state: &State, row: &Notification) -> Vec<Step> {
    if row.restart.as_ref().is_some_and(|restart| restart.mark.is_some()) {
        return vec![restart(state, row)];
    }
    let Some(fence) = fence(state, row) else { return Vec::new() };
    let history = history(state, &row.notice.host, fence);
    let (fencing, moving): (Vec<&EventRecord>, Vec<&EventRecord>) =
        history.into_iter().partition(|record| is_about_power(&record.event));
    let is_proven = fencing.iter().any(|record| matches!(record.event, Event::HostFenced { .. }));
    let mut steps = vec![step("FenceHost", &fencing, if is_proven { "SUCCESS" } else { "RUNNING" })];
    if is_proven {
        let ending = moving.iter().rev().find_map(|record| {
            let Event::RecoveryFinished { parked, .. } = record.event else { return None };
            Some(if parked == 0 { "SUCCESS" } else { "FAILURE" })
        });
        // A host without instances has nothing to finish.
        let is_over = row.settled.is_some();
        steps.push(step("StartInstances", &moving, ending.unwrap_or(if is_over { "SUCCESS" } else { "RUNNING" })));
    }
    steps
}

fn restart(state: &State, row: &Notification) -> Step {
    let is_its = |record: &&EventRecord| matches!(record.event, Event::NotificationSettled { notification, .. } if notification == row.at);
    let ending = match row.settled.as_ref().map(|settled| settled.finding) {
        None => "RUNNING",
        Some(Finding::Instance { ending, .. }) if status_of(ending) == "finished" => "SUCCESS",
        Some(_) => "FAILURE",
    };
    step("RestartInstance", &state.events_from(0).filter(is_its).collect::<Vec<_>>(), ending)
}

fn step(name: &'static str, records: &[&EventRecord], state: &'static str) -> Step {
    let is_over = state != "RUNNING";
    let last = records.len().saturating_sub(1);
    let detail = |(at, record): (usize, &&EventRecord)| Detail {
        timestamp: format_time(record.wall).replace('T', " "),
        progress: if is_over && at == last { "1.0" } else { "0.0" },
        message: record.event.to_string(),
    };
    let progress = if is_over { Progress::All } else { Progress::Nothing };
    Step { name, progress, state, progress_details: records.iter().enumerate().map(detail).collect() }
}

fn is_about_power(event: &Event) -> bool {
    matches!(
        event,
        Event::FenceDecided { .. }
            | Event::PermitGranted { .. }
            | Event::FenceAttemptFailed { .. }
            | Event::FenceNeedsHuman { .. }
            | Event::HostFenced { .. }
    )
}

/// Returns what was done under a fence of a host, oldest first, as far as the events are kept.
pub(super) fn history<'a>(state: &'a State, host: &HostId, fence: Token) -> Vec<&'a EventRecord> {
    let is_next =
        |event: &Event| matches!(event, Event::FenceDecided { host: of, token } if of == host && *token != fence);
    let mut starts: BTreeSet<(InstanceId, Token)> = BTreeSet::new();
    let mut belongs = |event: &Event| {
        if let Event::RecoveryPlanned { instance, from, token, .. } = event {
            let is_its = from == host;
            if is_its {
                starts.insert((*instance, *token));
            }
            return is_its;
        }
        if let Event::InstanceStarted { instance, token, .. } | Event::StartRefused { instance, token, .. } = event {
            return starts.contains(&(*instance, *token));
        }
        event.subject().is_some_and(|(_, token)| token == Some(fence))
    };
    let since = state.events_from(0).skip_while(|record| record.at < fence.0);
    since.take_while(|record| !is_next(&record.event)).filter(|record| belongs(&record.event)).collect()
}
