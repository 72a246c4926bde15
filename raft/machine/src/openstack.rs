//! OpenStack types: Nova evacuations, restarts and compute services, and Masakari notifications and rules.

pub(crate) mod evacuation;
pub(crate) mod notification;
pub(crate) mod restart;
pub(crate) mod rules;
pub(crate) mod servers;
pub(crate) mod service;
