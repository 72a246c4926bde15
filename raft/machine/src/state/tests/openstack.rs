//! Nova's servers and compute services, and Masakari's notifications.

pub(super) mod compute_service;
mod desired;
pub(super) mod evacuation;
mod late_calls;
mod masakari;
pub(super) mod notifications;
mod restart;
mod servers;
mod tags;
mod unfinished;
