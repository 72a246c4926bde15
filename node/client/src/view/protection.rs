//! The assessment as the command line shows it: the cluster's numbers, and the forecast of a host or a guest.

use quorumfence_proto::pb;
use quorumfence_proto::pb::outlook::Kind;
use serde::Serialize;
use utoipa::ToSchema;

use super::problem::span;

/// How many protected guests would be recovered if their host failed.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProtectionView {
    /// By the worse of a power loss and a hang.
    #[serde(flatten)]
    pub overall: TallyView,
    /// If the host went dark together with its BMC.
    pub dark: TallyView,
    /// The running guests whose protection is off. They are in no other number.
    pub not_opted_in: u32,
}

/// The number of guests with each outlook.
#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
pub struct TallyView {
    pub recovered: u32,
    pub blocked: u32,
    pub unknown: u32,
}

impl From<&pb::ProtectionSummary> for ProtectionView {
    fn from(summary: &pb::ProtectionSummary) -> Self {
        let [overall, dark] = [summary.overall, summary.dark].map(|tally| {
            let pb::protection_summary::Tally { recovered, blocked, unknown } = tally.unwrap_or_default();
            TallyView { recovered, blocked, unknown }
        });
        Self { overall, dark, not_opted_in: summary.not_opted_in }
    }
}

impl ProtectionView {
    /// Returns the number of protected guests.
    pub fn guests(&self) -> u32 {
        self.overall.recovered + self.overall.blocked + self.overall.unknown
    }

    /// Returns the answer in one line, such as "36 of 38 guests would be recovered; 2 would NOT".
    pub fn headline(&self) -> String {
        let first = match self.guests() {
            0 => "no protected guest is running".into(),
            all => format!("{} of {all} guests would be recovered", self.overall.recovered),
        };
        [first].into_iter().chain(self.details()).collect::<Vec<_>>().join("; ")
    }

    /// Returns what the headline says about the other guests.
    pub fn details(&self) -> Vec<String> {
        let counts = [
            (self.overall.blocked, "would NOT"),
            (self.overall.unknown, "unknown"),
            (self.not_opted_in, "more with protection off"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}"));
        counts.map(|text| if self.guests() == 0 { text.replace(" more", "") } else { text }).collect()
    }
}

/// What would follow one failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OutlookView {
    /// ok, blocked or unknown.
    pub result: &'static str,
    /// If it is ok: about how long it would take, from the failure on.
    pub after_ms: Option<u64>,
    /// Otherwise: the finding that stands in the way.
    pub code: Option<String>,
    pub why: Option<String>,
    pub advice: Option<String>,
}

impl From<Option<pb::Outlook>> for OutlookView {
    fn from(outlook: Option<pb::Outlook>) -> Self {
        let (result, obstacle) = match outlook.and_then(|outlook| outlook.kind) {
            Some(Kind::AfterMs(time)) => {
                return Self { result: "ok", after_ms: Some(time), code: None, why: None, advice: None };
            }
            Some(Kind::Blocked(obstacle)) => ("blocked", obstacle),
            Some(Kind::Unknown(obstacle)) => ("unknown", obstacle),
            None => {
                ("unknown", pb::outlook::Obstacle { text: "a later release has answered".into(), ..Default::default() })
            }
        };
        Self {
            result,
            after_ms: None,
            code: Some(obstacle.code),
            why: Some(obstacle.text),
            advice: Some(obstacle.advice),
        }
    }
}

impl OutlookView {
    pub fn is_ok(&self) -> bool {
        self.after_ms.is_some()
    }

    /// Says what would follow. `done` is what would happen if all went well, such as "fenced".
    pub fn description(&self, done: &str) -> String {
        let why = self.why.as_deref().unwrap_or_default();
        match self.after_ms {
            Some(time) => format!("{done} after about {}", span(time.next_multiple_of(1000))),
            None if self.result == "blocked" => format!("NOT {}: {why}", done.split(' ').next().unwrap_or(done)),
            None => format!("unknown: {why}"),
        }
    }
}

/// What would follow each kind of failure of a host.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ForecastView {
    /// Where a guest would run; null for a host, if it would find no place, or if Nova chooses.
    pub target: Option<String>,
    /// The worse of a power loss and a hang.
    pub overall: OutlookView,
    /// The host goes off, and its BMC still answers.
    pub power_loss: OutlookView,
    /// Its kernel stops, and it stays on.
    pub hang: OutlookView,
    /// It goes off together with its BMC.
    pub dark: OutlookView,
}

impl From<pb::Forecast> for ForecastView {
    fn from(pb::Forecast { power_loss, hang, dark, overall }: pb::Forecast) -> Self {
        Self {
            target: None,
            overall: overall.into(),
            power_loss: power_loss.into(),
            hang: hang.into(),
            dark: dark.into(),
        }
    }
}

impl From<pb::GuestForecast> for ForecastView {
    fn from(guest: pb::GuestForecast) -> Self {
        Self { target: guest.target, ..guest.forecast.unwrap_or_default().into() }
    }
}

impl ForecastView {
    /// Returns each failure, as what a host does, with its outlook.
    pub fn failures(&self) -> [(&'static str, &OutlookView); 3] {
        [("lost power", &self.power_loss), ("hung", &self.hang), ("went dark", &self.dark)]
    }

    /// Returns what would happen to a guest if all went well.
    pub fn recovery(&self) -> String {
        self.target.as_ref().map_or_else(|| "recovered".into(), |target| format!("recovered on {target}"))
    }

    /// Returns the lines about a guest.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let labels = ["if its host lost power", "if its host hung", "if its host went dark"];
        let outlooks = self.failures().map(|(_, outlook)| outlook.description(&self.recovery()));
        let advice = self.overall.advice.clone().map(|advice| ("what to do", advice));
        labels.into_iter().zip(outlooks).chain(advice).collect()
    }

    /// Returns a table cell.
    pub fn cell(&self) -> String {
        match &self.overall.code {
            None => "recovered".into(),
            Some(code) if self.overall.result == "blocked" => format!("NO: {code}"),
            Some(code) => format!("unknown: {code}"),
        }
    }
}
