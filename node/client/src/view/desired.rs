//! Instances with their desired states, as `instance list`, `instance show`, REST and the console have them.

use std::collections::BTreeMap;

use quorumfence_drivers::calendar::instant;
use quorumfence_machine::{Millis, WallMillis, span};
use quorumfence_proto::pb;
use quorumfence_proto::pb::guests_client::GuestsClient;
use serde::Serialize;
use utoipa::ToSchema;

use super::dash;
use super::instance::{InstanceView, instance_lines};
use crate::Failure;
use crate::client::Client;
use crate::operation::guest::Guest;
use crate::operation::read;
use crate::output::columns::{Column, Listed};
use crate::output::{Printed, facts};

/// One instance, with what it should do.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct GuestView {
    #[serde(flatten)]
    pub instance: InstanceView,
    /// Null if it is not protected, if it is a server that its user has stopped, and below cluster version 7.
    pub desired: Option<DesiredStateView>,
    /// The other hosts on which libvirt lists it as shut off, with the disks that it uses now or used before.
    pub leftovers_on: Vec<String>,
}

/// What a protected guest should do.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DesiredStateView {
    /// `running` or `stopped`.
    pub state: &'static str,
    pub since: String,
    pub why: String,
    /// The last sign that it worked. Null unless it should run and does not.
    pub down_since: Option<String>,
    /// What has happened to it. Null unless it is down.
    pub down_because: Option<String>,
    /// Null unless it is down.
    pub next_step: Option<String>,
    /// Null if the step waits for something other than a time.
    pub next_step_at: Option<String>,
    #[serde(skip)]
    next_step_in: Option<Millis>,
}

impl From<pb::DesiredStateReport> for DesiredStateView {
    fn from(report: pb::DesiredStateReport) -> Self {
        let time = |millis| instant(WallMillis(millis));
        Self {
            state: if report.should_run { "running" } else { "stopped" },
            since: time(report.since_ms),
            why: report.why,
            down_since: report.down_since_ms.map(time),
            down_because: Some(report.down_because).filter(|cause| !cause.is_empty()),
            next_step: Some(report.next_step).filter(|step| !step.is_empty()),
            next_step_at: report.next_step_ms.map(time),
            next_step_in: report.next_step_ms.map(|at| Millis(at) - Millis(report.now_ms)),
        }
    }
}

impl DesiredStateView {
    /// Returns the desired state with its cause and its time.
    pub fn description(&self) -> String {
        format!("{} since {}, because {}", self.on_or_off(), self.since, self.why)
    }

    /// Scripts search our output for "running" and "stopped", which must go on matching only the present state.
    fn on_or_off(&self) -> &'static str {
        if self.state == "running" { "on" } else { "off" }
    }

    /// Returns the next step with its time.
    pub fn next_step_text(&self) -> Option<String> {
        let step = self.next_step.as_ref()?;
        Some(match self.next_step_in {
            None => step.clone(),
            Some(wait) if wait < Millis(1000) => format!("now: {step}"),
            Some(wait) => format!("in {}: {step}", span(wait)),
        })
    }
}

impl GuestView {
    /// Adds their desired states to instances. A controller of release 0.4.0 has none.
    pub async fn of_all(client: &mut Client, instances: Vec<InstanceView>, local: bool) -> Result<Vec<Self>, Failure> {
        let instance = if let [only] = &instances[..] { Some(only.id.0.into()) } else { None };
        let request = pb::DesiredStatesRequest { local, instance };
        let send = async |connection, request| GuestsClient::new(connection).desired_states(request).await;
        let rows = read::stream_of_service(client, request, send).await?;
        let mut reports = BTreeMap::from_iter(rows.into_iter().flatten().map(|row| (row.instance.clone(), row)));
        let view = |instance: InstanceView| {
            let report = reports.remove(&instance.id.0[..]);
            let leftovers_on = report.as_ref().map(|report| report.leftovers_on.clone()).unwrap_or_default();
            Self { desired: report.map(Into::into), leftovers_on, instance }
        };
        Ok(instances.into_iter().map(view).collect())
    }

    /// Reads one instance, with the hosts that could run it.
    pub async fn read(client: &mut Client, guest: &Guest, local: bool) -> Result<Vec<Self>, Failure> {
        let instance = read::instance_view(client, guest, local).await?;
        Self::of_all(client, vec![instance], local).await
    }

    /// Returns all that is known about it.
    pub fn facts(&self) -> String {
        let mut lines = instance_lines(&self.instance);
        if let Some(desired) = &self.desired {
            let mut own = vec![("should be", desired.description())];
            own.extend(desired.down_since.clone().map(|since| ("down since", since)));
            own.extend(desired.down_because.clone().map(|cause| ("down because", cause)));
            own.extend(desired.next_step_text().map(|step| ("next step", step)));
            let after_state = lines.iter().position(|(name, _)| *name == "state").map_or(0, |line| line + 1);
            lines.splice(after_state..after_state, own);
        }
        lines.extend(describe_leftovers(&self.leftovers_on).map(|hosts| ("also defined on", hosts)));
        facts(&lines)
    }
}

/// Names the hosts that have a leftover definition of a guest.
pub fn describe_leftovers(hosts: &[String]) -> Option<String> {
    (!hosts.is_empty()).then(|| format!("{} (leftover; do not delete its storage there)", hosts.join(", ")))
}

impl Printed for GuestView {
    const KIND: &'static str = InstanceView::KIND;
}

/// Returns one of the columns of [`InstanceView`].
const fn column<const INDEX: usize>() -> Column<GuestView> {
    InstanceView::COLUMNS[INDEX].with_cell(|guest| InstanceView::COLUMNS[INDEX].cell(&guest.instance))
}

impl Listed for GuestView {
    const COLUMNS: &'static [Column<Self>] = &[
        column::<0>(),
        column::<1>(),
        column::<2>(),
        column::<3>(),
        column::<4>(),
        column::<5>(),
        column::<6>(),
        column::<7>(),
        column::<8>(),
        column::<9>(),
        Column::new("SHOULD BE", |guest| dash(guest.desired.as_ref().map(DesiredStateView::on_or_off))),
        Column::wide("SINCE", |guest| dash(guest.desired.as_ref().map(|desired| &desired.since))),
        Column::wide("BECAUSE", |guest| dash(guest.desired.as_ref().map(|desired| &desired.why))),
        Column::new("NEXT STEP", |guest| dash(guest.desired.as_ref().and_then(DesiredStateView::next_step_text))),
    ];
    const NONE: &'static str = InstanceView::NONE;
}
