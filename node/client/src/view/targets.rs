//! Recovery targets of a guest, as the command line shows them.

use std::collections::BTreeMap;

use quorumfence_machine::InstanceId;
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use tonic::{Code, Response};
use utoipa::ToSchema;

use crate::client::Client;
use crate::{Exit, Failure};

/// The hosts that could take one guest, and why the others could not.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct TargetsView {
    #[schema(value_type = String)]
    pub instance: InstanceId,
    pub name: String,
    /// Why it stays on its host whatever the others offer.
    pub pinned: Option<String>,
    pub hosts: Vec<String>,
    pub obstacles: BTreeMap<String, String>,
    /// The segment has further hosts, which `instance show` lists.
    pub has_more: bool,
    /// What its start waits for under a start order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits: Option<String>,
    /// Those of the hosts that have not said yes, and why.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(required = false)]
    pub unknown: BTreeMap<String, String>,
}

impl TargetsView {
    /// Asks about one guest, or about all protected ones. A controller of release 0.1.0 knows nothing of it.
    pub async fn read(client: &mut Client, one: Option<InstanceId>, local: bool) -> Result<Vec<Self>, Failure> {
        let request = pb::InstanceTargetsRequest { instance: one.map(|id| id.0.into()), local };
        let asked = client.read(request, |mut client, request| async move {
            match client.instance_targets(request).await {
                Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
                answered => answered.map(|rows| rows.map(Some)),
            }
        });
        let mut all = Vec::new();
        let Some(mut rows) = asked.await? else { return Ok(all) };
        while let Some(row) = rows.message().await? {
            all.push(Self {
                instance: InstanceId(
                    convert::uuid(row.instance, "instance").map_err(|error| Failure::of(Exit::Failed, &error))?,
                ),
                name: row.name,
                pinned: Some(row.pinned).filter(|why| !why.is_empty()),
                hosts: row.targets,
                obstacles: row.obstacles.into_iter().map(|obstacle| (obstacle.host, obstacle.why)).collect(),
                has_more: row.has_more,
                unknown: row.unknown.into_iter().map(|doubt| (doubt.host, doubt.why)).collect(),
                waits: Some(row.waits).filter(|what| !what.is_empty()),
            });
        }
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Returns the hosts, or why there is none.
    pub fn summary(&self) -> String {
        let more = if self.has_more { ", ..." } else { "" };
        match &self.pinned {
            Some(why) => format!("no other host: {why}"),
            None if !self.hosts.is_empty() => self.hosts.join(", ") + more,
            None if self.obstacles.is_empty() => "no other host: its segment has none".into(),
            None => format!("no other host: {}{more}", Vec::from_iter(self.obstacles()).join("; ")),
        }
    }

    /// Returns the lines of `instance show`: the hosts that have said yes, and then each other host with its reason.
    pub(super) fn facts(&self) -> Vec<(&'static str, String)> {
        let sure =
            Vec::from_iter(self.hosts.iter().filter(|host| !self.unknown.contains_key(*host)).map(String::as_str));
        let summary = if !sure.is_empty() {
            sure.join(", ")
        } else if !self.unknown.is_empty() {
            "no other host has said yes".into()
        } else if self.obstacles.is_empty() {
            self.summary()
        } else {
            "no other host".into()
        };
        let mut lines = vec![("could run on", summary)];
        // In a large segment most hosts are not asked, and all for the same reason.
        let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (host, why) in &self.unknown {
            by_reason.entry(why).or_default().push(host);
        }
        for (why, hosts) in by_reason {
            let each = if hosts.len() > 1 { "each of " } else { "" };
            lines.push(("perhaps on", format!("{each}{} {why}", hosts.join(", "))));
        }
        lines.extend(self.obstacles().map(|why| ("not on", why)));
        lines
    }

    pub fn obstacles(&self) -> impl Iterator<Item = String> {
        self.obstacles.iter().map(|(host, why)| format!("{host} {why}"))
    }
}
