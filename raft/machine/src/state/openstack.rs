//! OpenStack state: the records and transitions that concern only Nova and Masakari.

pub(super) mod evacuation;
pub(super) mod notification;
pub(super) mod restart;
pub(super) mod servers;
pub(super) mod service;
