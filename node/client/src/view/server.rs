//! Nova's servers as the command line shows them.

use quorumfence_machine::InstanceId;
use quorumfence_proto::pb::ServerState;
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

use super::instance::InstanceView;
use crate::client::Client;
use crate::operation::read;
use crate::{Exit, Failure};

/// Every state of a server.
pub const STATES: [ServerState; 7] = [
    ServerState::Running,
    ServerState::Stopped,
    ServerState::Paused,
    ServerState::Moving,
    ServerState::Error,
    ServerState::Down,
    ServerState::Unknown,
];

/// What an instance has besides if it is a server of Nova.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServerView {
    /// Why Nova would not be asked to move it, or would refuse. The forecast has the other obstacles.
    pub stays: Option<String>,
    /// Nova's message, if it is in ERROR.
    pub fault: Option<String>,
    /// The list that it is from is out of date.
    pub stale: bool,
}

/// The servers of a cluster, in numbers.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServersView {
    pub count: u32,
    /// Those that run, and would stay down if their host died.
    pub unprotected: u32,
    pub in_error: u32,
    /// Those that their owners have paused or rescued, or that Nova is building, moving or deleting.
    pub set_aside: u32,
    /// How far the list is out of date, and why; null while it is current.
    pub stale: Option<String>,
    /// Nova fails to give the list.
    pub failing: bool,
}

impl From<pb::ServerSummary> for ServersView {
    fn from(
        pb::ServerSummary { count, unprotected, in_error, set_aside, stale, has_failed }: pb::ServerSummary,
    ) -> Self {
        Self { count, unprotected, in_error, set_aside, stale, failing: has_failed }
    }
}

/// Returns the sentence about a list that is out of date for this reason.
pub fn stale_list(why: &str) -> String {
    format!("the list of Nova's servers is STALE; {why}")
}

/// Returns a server's state in a word.
pub fn state_name(state: ServerState) -> &'static str {
    match state {
        ServerState::Running => "running",
        ServerState::Stopped => "stopped",
        ServerState::Paused => "paused",
        ServerState::Moving => "moving",
        ServerState::Error => "error",
        ServerState::Down => "down",
        ServerState::Unknown | ServerState::Unspecified => "unknown",
    }
}

impl InstanceView {
    /// Converts a server of Nova.
    pub fn of_server(row: pb::Server) -> Result<Self, Failure> {
        let malformed = |error: convert::Error| Failure::of(Exit::Failed, &error);
        let text = |text: String| (!text.is_empty()).then_some(text);
        Ok(Self {
            state: state_name(row.state()),
            id: InstanceId(convert::uuid(row.id, "id").map_err(malformed)?),
            name: row.name,
            ha_enabled: row.takes_part,
            priority: u16::try_from(row.priority).unwrap_or(u16::MAX),
            memory_mib: row.memory_mib,
            owner: convert::name(row.host, "host").map_err(malformed)?,
            token: 0,
            recovery: None,
            persistent: None,
            defined: true,
            cluster_autostart: false,
            may_lose: Vec::new(),
            max_restart_attempts: None,
            heartbeat: false,
            copy_state: false,
            state_copies: Vec::new(),
            disk_lock: None,
            pending: Vec::new(),
            pending_edits: None,
            problem: text(row.problem),
            last_failure: None,
            targets: None,
            forecast: None,
            server: Some(ServerView { stays: row.stays, fault: text(row.fault), stale: row.is_stale }),
        })
    }
}

impl ServerView {
    /// Returns what becomes of it if its host dies.
    pub fn outlook(&self) -> String {
        self.stays.as_ref().map_or_else(|| "would be evacuated".into(), |why| format!("would stay down: {why}"))
    }

    /// Returns the worst that there is to say about it.
    pub(super) fn remark(&self, problem: Option<&String>) -> Option<String> {
        let fault = || self.fault.as_ref().map(|fault| format!("Nova: {fault}"));
        problem.cloned().or_else(fault).or_else(|| self.stays.as_ref().map(|_| self.outlook()))
    }

    pub(super) fn facts(&self, instance: &InstanceView) -> Vec<(&'static str, String)> {
        let mut lines = vec![
            ("server", instance.id.to_string()),
            ("name", instance.printable_name()),
            ("host", instance.owner.to_string()),
            ("state", instance.state_text()),
            ("priority", instance.priority.to_string()),
            ("memory", format!("{} MiB", instance.memory_mib)),
        ];
        match (&instance.problem, &instance.forecast) {
            (Some(problem), _) => lines.push(("problem", format!("it {problem}"))),
            (None, Some(forecast)) => lines.extend(forecast.facts()),
            (None, None) => {
                lines.extend(self.stays.as_ref().map(|_| ("if its host died", format!("it {}", self.outlook()))))
            }
        }
        lines.extend(self.fault.clone().map(|fault| ("Nova's fault", fault)));
        lines
    }
}

/// Reads servers, and warns if their list is stale. A controller of release 0.2.0 has none.
pub async fn read(client: &mut Client, request: pb::ServersRequest) -> Result<Vec<InstanceView>, Failure> {
    let asked = read::stream(client, request, async |mut stub, request| stub.servers(request).await);
    let (mut all, mut stale) = (Vec::new(), None);
    for part in asked.await?.unwrap_or_default() {
        stale = part.summary.and_then(|summary| summary.stale);
        for row in part.servers {
            all.push(InstanceView::of_server(row)?);
        }
    }
    if let Some(why) = stale {
        tracing::warn!("{}", stale_list(&why));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::super::instance::instance_facts;
    use super::*;
    use crate::output::Format;
    use crate::output::columns::listing;

    #[test]
    fn a_tenants_name_stays_text_and_a_stale_row_says_so() {
        let row = pb::Server {
            id: vec![1; 16],
            name: "db\n\u{1b}[2J".into(),
            host: "cmp-1".into(),
            state: ServerState::Running.into(),
            takes_part: true,
            stays: Some("it has a vTPM".into()),
            is_stale: true,
            ..pb::Server::default()
        };
        let view = InstanceView::of_server(row).unwrap();
        assert!(instance_facts(&view).contains(r"db\n\u{1b}[2J"));
        assert_eq!(serde_json::to_value(&view).unwrap()["name"], "db\n\u{1b}[2J");
        let table = listing(Format::Table, &[view]);
        let words = Vec::from_iter(table.lines().nth(1).unwrap().split_whitespace().skip(1)).join(" ");
        assert_eq!(words, r"db\n\u{1b}[2J cmp-1 running (stale) no 0 0 would stay down: it has a vTPM -");
    }
}
