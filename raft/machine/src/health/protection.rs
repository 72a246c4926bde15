//! The types of the forecast: for each guest, what would follow if its host failed now.
//!
//! `assessment` makes the forecast, and [`crate::health`] judges it together with the present.

pub mod cloud;
mod code;
mod observations;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use self::code::{Code, Scope};
pub use self::observations::{
    ControllerObservation, LevelCheck, LinkTest, Observations, QuorumTests, ServerObservation, describe_check,
};
use crate::id::{HostId, InstanceId};
use crate::time::Millis;

/// A way in which a host fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostFailure {
    /// It goes off, and its BMC still answers.
    PowerLoss,
    /// Its kernel stops, and it stays on.
    Hang,
    /// It goes off together with its BMC.
    Dark,
}

impl HostFailure {
    /// All of them, in the order of a [`Forecast`].
    pub const ALL: [Self; 3] = [Self::PowerLoss, Self::Hang, Self::Dark];

    /// Returns its name in metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::PowerLoss => "power_loss",
            Self::Hang => "hang",
            Self::Dark => "dark",
        }
    }
}

/// The words of a finding, as a forecast quotes them. [`crate::health::Finding`] has its cause and its urgency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Its kind.
    pub code: Code,
    /// What it is about: a name, or a guest's UUID. Empty for the cluster.
    pub subject: String,
    /// What people call the subject.
    pub name: String,
    /// The fact, as a sentence without its full stop.
    pub text: String,
    /// What follows the count when like findings are grouped, such as "hosts are not enrolled". Empty if they never are.
    pub plural: String,
    /// What to do.
    pub advice: String,
    /// How long it has lasted, where that is known.
    pub lasted: Option<Millis>,
    /// Whether it needs a person if it lasts. Neither its age, its cause nor an acceptance changes this.
    pub needs_person: bool,
}

impl Finding {
    /// Returns a finding that needs a person.
    pub fn new(code: Code, subject: impl ToString, text: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            code,
            subject: subject.to_string(),
            name: subject.to_string(),
            text: text.into(),
            plural: code.plural().into(),
            advice: advice.into(),
            lasted: None,
            needs_person: true,
        }
    }

    /// Returns it as a mere note, unless the condition holds.
    #[must_use]
    pub fn needs_person_if(self, condition: bool) -> Self {
        Self { needs_person: self.needs_person && condition, ..self }
    }
}

/// What would follow one failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outlook {
    /// The cluster would cope by itself, in about this time.
    After(Millis),
    /// It would not, because of this.
    Blocked(Arc<Finding>),
    /// Nobody can tell, because of this.
    Unknown(Arc<Finding>),
}

impl Outlook {
    /// Returns what stands in the way.
    pub fn obstacle(&self) -> Option<&Finding> {
        match self {
            Self::After(_) => None,
            Self::Blocked(finding) | Self::Unknown(finding) => Some(finding),
        }
    }

    /// Returns the outlook of this means with another to fall back on.
    pub(crate) fn or(&self, fallback: &Self) -> Self {
        match (self, fallback) {
            (Self::Blocked(_), Self::After(_) | Self::Unknown(_)) | (Self::Unknown(_), Self::After(_)) => {
                fallback.clone()
            }
            (Self::After(_), _) | (_, Self::Blocked(_)) | (Self::Unknown(_), Self::Unknown(_)) => self.clone(),
        }
    }

    /// Returns the outlook of this step followed by another. A certain obstacle outweighs a doubt.
    pub(crate) fn then(&self, next: &Self) -> Self {
        match (self, next) {
            (Self::After(first), Self::After(second)) => Self::After(*first + *second),
            (Self::Blocked(_), _) | (Self::Unknown(_), Self::After(_) | Self::Unknown(_)) => self.clone(),
            (Self::After(_) | Self::Unknown(_), Self::Blocked(_)) | (Self::After(_), Self::Unknown(_)) => next.clone(),
        }
    }
}

/// The outlook for each of [`HostFailure::ALL`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forecast(pub [Outlook; 3]);

impl Forecast {
    /// Asks for the outlook of each failure.
    pub(crate) fn by(outlook: impl FnMut(HostFailure) -> Outlook) -> Self {
        Self(HostFailure::ALL.map(outlook))
    }

    /// Returns the outlook for one failure.
    pub fn of(&self, failure: HostFailure) -> &Outlook {
        &self.0[failure as usize]
    }

    /// Returns the worse of a power loss and a hang, which is what "protected" means. Many sites have no means against a
    /// dark host.
    pub fn overall(&self) -> &Outlook {
        let power_loss = self.of(HostFailure::PowerLoss);
        let hang = self.of(HostFailure::Hang);
        match (power_loss, hang) {
            (Outlook::After(_), _) | (Outlook::Unknown(_), Outlook::Blocked(_)) => hang,
            (Outlook::Blocked(_) | Outlook::Unknown(_), _) => power_loss,
        }
    }
}

/// What would become of a protected guest, or server of Nova.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestForecast {
    /// Its name.
    pub name: String,
    /// Where it runs.
    pub host: HostId,
    /// Where it would run once that is fenced; `None` if nowhere, or if Nova chooses.
    pub target: Option<HostId>,
    /// The times are from the failure until it is started.
    pub forecast: Forecast,
}

/// The number of guests with each outlook.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// They would be recovered.
    pub recovered: u32,
    /// They would not.
    pub blocked: u32,
    /// Nobody can tell.
    pub unknown: u32,
}

/// The result of [`super::assessment::assess`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assessment {
    /// Whether each host would be proven off. Hosts that are fenced are left out.
    pub hosts: BTreeMap<HostId, Forecast>,
    /// The protected guests that run, or should.
    pub guests: BTreeMap<InstanceId, GuestForecast>,
    /// The running guests whose protection is off.
    pub not_opted_in: u32,
    /// The obstacles, each once. [`crate::health::Health`] has the whole list of findings.
    pub findings: Vec<Arc<Finding>>,
}

impl Assessment {
    /// Counts the guests by their outlook for one failure, or by [`Forecast::overall`].
    pub fn tally(&self, failure: Option<HostFailure>) -> Tally {
        let mut tally = Tally::default();
        for GuestForecast { forecast, .. } in self.guests.values() {
            let outlook = match failure {
                Some(failure) => forecast.of(failure),
                None => forecast.overall(),
            };
            match outlook {
                Outlook::After(_) => tally.recovered += 1,
                Outlook::Blocked(_) => tally.blocked += 1,
                Outlook::Unknown(_) => tally.unknown += 1,
            }
        }
        tally
    }
}
