//! Preview of `arm`: the doctor's findings, and the actions that arming triggers.

use std::collections::BTreeMap;

use crate::output::Format;
use crate::view::problem::named;
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

/// The actions of [`pb::ArmEffect`], most severe first, with their labels.
const ACTIONS: [(&str, &str); 5] = [
    ("power_off", "POWER OFF"),
    ("recover", "recover, without a power-off,"),
    ("restart", "restart guests on"),
    ("power_on", "power on"),
    ("held", "not fence"),
];

#[derive(Debug, Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    /// The doctor's findings that block arming.
    pub objections: Vec<String>,
    /// The number of its other findings.
    pub warnings: usize,
    /// Null if the leader did not say.
    pub sets_off: Option<Vec<EffectView>>,
    /// What the site would and would not survive. Only the first arming has it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub survival: Vec<SurvivalView>,
}

/// The answer to one question about a site.
#[derive(Debug, Serialize, ToSchema)]
pub struct SurvivalView {
    pub event: String,
    /// Whether the site is known to cope by itself.
    pub covered: bool,
    pub outcome: String,
    /// The ways to do better.
    pub offers: Vec<String>,
}

impl From<pb::Survival> for SurvivalView {
    fn from(pb::Survival { event, is_covered, outcome, offers }: pb::Survival) -> Self {
        Self { event, covered: is_covered, outcome, offers }
    }
}

impl SurvivalView {
    /// Returns the question with its answer.
    pub fn sentence(&self) -> String {
        format!("{}: {}.", self.event, self.outcome.trim_end_matches(['.', ' ']))
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct EffectView {
    pub host: String,
    pub action: String,
    pub why: String,
    pub guests: Vec<String>,
}

impl From<pb::ArmEffect> for EffectView {
    fn from(pb::ArmEffect { host, action, why, guests }: pb::ArmEffect) -> Self {
        Self { host, action, why, guests }
    }
}

impl Preview {
    pub fn text(&self, format: Format) -> String {
        let mut lines: Vec<String> =
            self.objections.iter().map(|what| format!("The doctor objects: {what}.")).collect();
        if self.warnings > 0 {
            lines.push(format!("The doctor has {} warning(s); 'quorumfence doctor' lists them.", self.warnings));
        }
        match self.sets_off.as_deref() {
            None => lines.push("The leader did not say what arming sets off; see 'quorumfence status'.".into()),
            Some([]) => lines.push("At this moment arming powers no host off and starts no guest.".into()),
            Some(effects) => lines.extend(effect_lines(effects, format)),
        }
        if !self.survival.is_empty() {
            lines.extend([String::new(), "What this site survives once it is armed:".into()]);
            for answer in &self.survival {
                lines.push(format!("  {}  {}", if answer.covered { "ok " } else { "GAP" }, answer.sentence()));
                lines.extend(answer.offers.iter().map(|offer| format!("       {offer}")));
            }
            lines.push(String::new());
        }
        lines.join("\n") + "\n"
    }
}

fn effect_lines(effects: &[EffectView], format: Format) -> Vec<String> {
    let names = |names: &[String]| if format == Format::Wide { names.join(", ") } else { named(names) };
    let mut groups: BTreeMap<(usize, &str, &str), Vec<String>> = BTreeMap::new();
    for effect in effects {
        let rank = ACTIONS.iter().position(|(action, _)| *action == effect.action).unwrap_or(ACTIONS.len());
        let label = ACTIONS.get(rank).map_or(effect.action.as_str(), |(_, label)| label);
        groups.entry((rank, label, &effect.why)).or_default().push(effect.host.clone());
    }
    let mut lines = vec!["Once armed, the cluster will:".to_string()];
    for ((_, label, why), hosts) in groups {
        let why = if why.is_empty() { String::new() } else { format!(" ({why})") };
        lines.push(format!("  {label} {} host(s): {}{why}", hosts.len(), names(&hosts)));
    }
    let guests: Vec<String> = effects.iter().flat_map(|effect| &effect.guests).cloned().collect();
    if !guests.is_empty() {
        lines.push(format!("  start {} guest(s), where there is room: {}", guests.len(), names(&guests)));
    }
    lines
}
