//! The answer of `whatif`.

mod partial;

use std::collections::BTreeMap;

use quorumfence_machine::{Destination, HostLabel, InstanceId, Loss, State};
use quorumfence_proto::pb::what_if_reply::guest::Fate;
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

pub use self::partial::PartialOutlookView;
use super::instance::InstanceView;
use super::problem::span;
use super::protection::{ForecastView, OutlookView};
use super::rule::breaking;
use super::server::{ServerView, stale_list};
use crate::output::{Printed, table};
use crate::{Exit, Failure};

/// A guest that would start this long after its host's fence has the wait in its row.
const LONG_WAIT_MS: u64 = 30_000;

/// What would follow the death of one host.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LossView {
    pub host: String,
    /// What would hold its fence back; null if nothing.
    pub held: Option<String>,
    /// Whether it would be proven off. Null if it is fenced already, and from a controller of release 0.2.0.
    pub fence: Option<ForecastView>,
    /// Nova places its instances, so they are in `servers` and `guests` is empty.
    pub nova: bool,
    pub guests: Vec<FateView>,
    pub servers: Vec<InstanceView>,
    /// How far the list of servers is out of date, and why; null while it is current.
    pub stale: Option<String>,
    /// What would follow if it answered and did not serve. Left out if several hosts are asked about.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partial_failures: Vec<PartialOutlookView>,
}

/// What would become of one guest once its host is fenced.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct FateView {
    #[schema(value_type = String)]
    pub instance: InstanceId,
    pub name: String,
    pub protected: bool,
    /// The host that would run it.
    pub target: Option<String>,
    /// Why it would stay down.
    pub why: Option<String>,
    /// The soft rules that it would break on its target.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broken_rules: Vec<String>,
    /// Present if it is protected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forecast: Option<ForecastView>,
}

impl Printed for LossView {
    const KIND: &'static str = "WhatIf";
}

/// Returns the request for the hosts that some words name: each is a host, or one of them a label such as `rack=a`.
pub fn request(words: impl IntoIterator<Item = String>, local: bool) -> Result<pb::WhatIfRequest, Failure> {
    let (labels, hosts): (Vec<String>, Vec<String>) = words.into_iter().partition(|word| word.contains('='));
    let invalid = |why: String| Failure::new(Exit::Usage, why).at("hosts");
    if labels.len() > 1 {
        return Err(invalid("give one label at most; name further hosts one by one".into()));
    }
    let label = labels.first().map(|label| label.parse::<HostLabel>()).transpose().map_err(invalid)?;
    Ok(pb::WhatIfRequest { hosts, local, label: label.map(Into::into) })
}

/// Converts the planner's answer for a reply.
pub fn message(state: &State, loss: Loss<'_>) -> pb::what_if_reply::Loss {
    let guests = loss.guests.into_iter().map(|(row, to)| pb::what_if_reply::Guest {
        instance: row.id.0.into(),
        name: row.name.clone(),
        broken_rules: Vec::new(),
        fate: to.map(|to| match to {
            Destination::Host { host, .. } => Fate::MovesTo(host.into()),
            Destination::Parked(why) => Fate::Parked(why.explained(loss.lacks.get(&row.id))),
        }),
    });
    pb::what_if_reply::Loss {
        host: loss.host.id.to_string(),
        held: loss.held.map(|why| why.to_string()),
        is_nova: state.platform(&loss.host.id).is_nova(),
        guests: guests.collect(),
        servers: Vec::new(),
        stale: None,
        fence: None,
        forecasts: Vec::new(),
        partial_failures: Vec::new(),
    }
}

impl LossView {
    /// Converts a controller's reply.
    pub fn list(reply: pb::WhatIfReply) -> Result<Vec<Self>, Failure> {
        reply.losses.into_iter().map(Self::of).collect()
    }

    fn of(loss: pb::what_if_reply::Loss) -> Result<Self, Failure> {
        let pb::what_if_reply::Loss { host, held, is_nova, guests, servers, stale, fence, forecasts, partial_failures } =
            loss;
        let mut forecasts = BTreeMap::from_iter(forecasts.into_iter().map(|row| (row.instance.clone(), row)));
        let mut forecast = |id: InstanceId| forecasts.remove(&id.0[..]).map(ForecastView::from);
        let servers = servers
            .into_iter()
            .map(|row| InstanceView::of_server(row).map(|view| InstanceView { forecast: forecast(view.id), ..view }));
        let servers = servers.collect::<Result<_, _>>()?;
        let guests =
            guests.into_iter().map(|row| fate(row).map(|view| FateView { forecast: forecast(view.instance), ..view }));
        Ok(Self {
            guests: guests.collect::<Result<_, _>>()?,
            host,
            held,
            fence: fence.map(Into::into),
            nova: is_nova,
            servers,
            stale,
            partial_failures: partial_failures.into_iter().filter_map(PartialOutlookView::of).collect(),
        })
    }

    /// Returns whether the host would be fenced and all its protected guests recovered, without a person.
    pub fn recovers(&self) -> bool {
        self.is_fenced()
            && self.stale.is_none()
            && self.guests.iter().all(|guest| !guest.protected || self.is_recovered(guest))
            && self.servers.iter().all(|server| !server.ha_enabled || self.is_evacuated(server))
    }

    fn is_fenced(&self) -> bool {
        self.held.is_none() && obstacle(self.fence.as_ref()).is_none()
    }

    /// Returns whether one of its guests would be recovered.
    pub fn is_recovered(&self, guest: &FateView) -> bool {
        self.is_fenced() && guest.target.is_some() && obstacle(guest.forecast.as_ref()).is_none()
    }

    /// Says how long after the fence a guest would start, if it has to wait for a lock or for other guests.
    fn long_wait(&self, guest: &FateView) -> Option<String> {
        let fenced_after = self.fence.as_ref()?.power_loss.after_ms?;
        let wait = guest.forecast.as_ref()?.power_loss.after_ms?.saturating_sub(fenced_after);
        (wait >= LONG_WAIT_MS).then(|| format!(" about {} after the fence", span(wait)))
    }

    /// The same for one of its servers.
    pub fn is_evacuated(&self, server: &InstanceView) -> bool {
        self.is_fenced() && server.is_protected() && obstacle(server.forecast.as_ref()).is_none()
    }

    /// Returns the outcome in one sentence.
    pub fn summary(&self) -> String {
        let (host, all) = (&self.host, self.guests.len());
        let moved = self.guests.iter().filter(|guest| self.is_recovered(guest)).count();
        let doubt = obstacle(self.fence.as_ref()).and_then(|outlook| outlook.why.as_ref());
        match (&self.held, doubt) {
            (Some(why), _) if self.fence.as_ref().is_some_and(|fence| fence.power_loss.is_ok()) => {
                format!("{host} would be fenced if it lost power, but NOT if it hung: {why}.")
            }
            (Some(why), _) if self.fence.as_ref().is_some_and(|fence| fence.hang.is_ok()) => {
                format!("{host} would be fenced if it hung, but NOT if it lost power: {why}.")
            }
            (Some(why), _) => format!("{host} would NOT be fenced, so nothing would be recovered: {why}."),
            (None, Some(why)) => format!("Whether {host} would be fenced is UNKNOWN: {why}."),
            (None, None) if self.nova => {
                let (all, moved) = (self.servers.len(), self.servers.iter().filter(|row| row.is_protected()).count());
                let stale = self.stale.as_ref().map(|why| format!("; but {}", stale_list(why))).unwrap_or_default();
                format!(
                    "{host} would be fenced, and Nova would be asked to place {moved} of its {all} server(s){stale}."
                )
            }
            (None, None) if all == 0 => format!("{host} would be fenced; it runs no guest."),
            (None, None) => format!("{host} would be fenced, and {moved} of its {all} guest(s) would run elsewhere."),
        }
    }

    /// Returns what follows the summary: what to do, or else the outlook for each failure.
    pub fn details(&self) -> Vec<String> {
        let Some(fence) = &self.fence else { return Vec::new() };
        if let Some(advice) = &fence.overall.advice {
            return vec![advice.clone()];
        }
        fence
            .failures()
            .iter()
            .map(|(failure, outlook)| format!("If it {failure}: {}.", outlook.description("fenced")))
            .chain(partial::lines(&self.partial_failures, self.nova))
            .collect()
    }

    /// Returns what would become of one of its guests.
    pub fn outcome(&self, guest: &FateView) -> String {
        let breaking = breaking(&guest.broken_rules);
        match (&guest.target, obstacle(guest.forecast.as_ref())) {
            (Some(target), _) if self.held.is_some() => format!("would wait, then start on {target}{breaking}"),
            (Some(_), Some(outlook)) if self.is_fenced() => outlook.description("recovered"),
            (Some(target), _) => {
                format!("would start on {target}{}{breaking}", self.long_wait(guest).unwrap_or_default())
            }
            (None, _) => format!("would stay down: {}", guest.why.as_deref().unwrap_or_default()),
        }
    }

    /// The same for one of its servers.
    pub fn server_outcome(&self, server: &InstanceView) -> String {
        match obstacle(server.forecast.as_ref()).filter(|_| server.is_protected()) {
            Some(_) if self.held.is_some() => "would wait, then be evacuated".into(),
            Some(outlook) => outlook.description("evacuated"),
            None => server.server.as_ref().map(ServerView::outlook).unwrap_or_default(),
        }
    }
}

fn obstacle(forecast: Option<&ForecastView>) -> Option<&OutlookView> {
    Some(&forecast?.overall).filter(|outlook| !outlook.is_ok())
}

fn fate(guest: pb::what_if_reply::Guest) -> Result<FateView, Failure> {
    let id = convert::uuid(guest.instance, "instance").map_err(|error| Failure::of(Exit::Failed, &error))?;
    let (protected, target, why) = match guest.fate {
        Some(Fate::MovesTo(host)) => (true, Some(host), None),
        Some(Fate::Parked(why)) => (true, None, Some(why)),
        None => (false, None, Some("it is not protected".into())),
    };
    Ok(FateView {
        instance: InstanceId(id),
        name: guest.name,
        protected,
        target,
        why,
        broken_rules: guest.broken_rules,
        forecast: None,
    })
}

/// Returns the worst outlook among these hosts and their protected guests if the hosts went dark with their BMCs.
pub fn if_dark(losses: &[LossView]) -> Option<&OutlookView> {
    let mut all = Vec::new();
    for loss in losses {
        all.extend(&loss.fence);
        all.extend(loss.guests.iter().flat_map(|guest| &guest.forecast));
        all.extend(loss.servers.iter().flat_map(|server| &server.forecast));
    }
    let outlooks = || all.iter().copied().map(|forecast: &ForecastView| &forecast.dark);
    let blocked = outlooks().find(|outlook| outlook.result == "blocked");
    blocked
        .or_else(|| outlooks().find(|outlook| !outlook.is_ok()))
        .or_else(|| outlooks().max_by_key(|outlook| outlook.after_ms))
}

/// Says what would follow if several hosts went dark, as a rack without power does; `None` for one host.
pub fn dark_summary(losses: &[LossView]) -> Option<String> {
    let outlook = if_dark(losses).filter(|_| losses.len() > 1)?;
    Some(format!("If these {} hosts went dark with their BMCs: {}.", losses.len(), outlook.description("recovered")))
}

/// Returns the answer for people.
pub fn text(losses: &[LossView]) -> String {
    let lines = losses.iter().flat_map(|loss| {
        let details = loss.details().into_iter().filter(|_| losses.len() == 1 || !loss.is_fenced());
        [loss.summary()].into_iter().chain(details.map(|line| format!("  {line}")))
    });
    let summaries: String = dark_summary(losses).into_iter().chain(lines).map(|line| line + "\n").collect();
    let rows = losses.iter().flat_map(|loss| {
        let guests = loss.guests.iter().map(|guest| vec![guest.name.clone(), loss.host.clone(), loss.outcome(guest)]);
        guests.chain(
            loss.servers.iter().map(move |row| vec![row.printable_name(), loss.host.clone(), loss.server_outcome(row)]),
        )
    });
    summaries + "\n" + &table(&["GUEST", "HOST", "OUTCOME"], rows.collect(), "No guest is affected.")
}
