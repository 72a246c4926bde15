//! The crate's public paths. They are flat, and stay as they were released when an item moves between the layers.
//!
//! Code inside the crate does not import from here, since that would hide which layer a name belongs to.

pub use crate::added::*;
pub use crate::agent::*;
pub use crate::command::*;
pub use crate::desired::{Intent, OutageCause};
pub use crate::device::*;
pub use crate::drill::*;
pub use crate::event::*;
pub use crate::fallback::*;
pub use crate::guest::*;
pub use crate::health::problems::{GuestProblem, ProblemKind};
pub use crate::id::*;
pub use crate::incident::{IncidentCause, IncidentPhase};
pub use crate::integration::*;
pub use crate::key_rotation::{KeyId, KeyRotation, KeyStage, KeyStep, Resealed, SealedPlace};
pub use crate::lifecycle::*;
pub use crate::location::*;
pub use crate::login::{EndedLogins, LoginEnd};
pub use crate::monitor::*;
pub use crate::openstack::evacuation::*;
pub use crate::openstack::notification::*;
pub use crate::openstack::restart::*;
pub use crate::openstack::rules::*;
pub use crate::openstack::servers::*;
pub use crate::openstack::service::*;
pub use crate::outcome::*;
pub use crate::placement::*;
pub use crate::policy::*;
pub use crate::reaction::*;
pub use crate::reason::*;
pub use crate::reply::*;
pub use crate::segment::*;
pub use crate::state::*;
pub use crate::store::*;
pub use crate::time::*;
pub use crate::token::*;
pub use crate::version::*;
pub use crate::work::*;

/// Inventory comparison: deciding whether an agent's report has to go into the log.
pub mod inventory {
    pub use crate::policy::inventory::{contradict, differs, listed_in};
}

/// The types of the forecast: for each guest, what would follow if its host failed now.
pub mod protection {
    pub use crate::findings::{Acceptance, FindingChange, FindingEvent, FindingRecord};
    pub use crate::health::assessment::{
        LossPlans, PartialOutlook, assess, assess_loss, assess_loss_with_findings, assess_partial_failure, plan_losses,
    };
    pub use crate::health::protection::*;
}
