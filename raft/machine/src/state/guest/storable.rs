//! Reduction of an agent's report to the fields that the cluster version in force stores.

use std::borrow::Cow;
use std::sync::Arc;

use crate::state::State;
use crate::{Added, AgentReport, GuestDetails, Version};

impl State {
    /// Returns the part of a report that the cluster version in force stores.
    ///
    /// Controllers keep reports whole and reduce them only here: one that lags may not know the version in force yet.
    pub fn storable<'a>(&self, report: &'a AgentReport) -> Cow<'a, AgentReport> {
        let mut report = Cow::Borrowed(report);
        if !self.guards_guests() && report.has_details() {
            report.to_mut().strip_details();
        }
        if !self.identifies_storage() && report.has_storage() {
            report.to_mut().strip_storage();
        }
        if !self.records_guests() && report.has_guest_records() {
            report.to_mut().strip_guest_records();
        }
        if self.version() < Version::HAS_FALLBACKS && report.details.iter().any(|details| details.feeder.is_some()) {
            report.to_mut().details.iter_mut().for_each(|details| *Arc::make_mut(details).feeder = None);
        }
        report
    }
}

impl AgentReport {
    /// Returns whether the report needs [`Version::GUARDS_GUESTS`].
    pub fn has_details(&self) -> bool {
        self.details.is_some() || self.instances.iter().any(|row| row.details.is_some())
    }

    /// Returns whether the report needs [`Version::IDENTIFIES_STORAGE`].
    pub(crate) fn has_storage(&self) -> bool {
        let mut guests = self.instances.iter().filter_map(|row| row.details.as_ref());
        self.details.as_ref().is_some_and(|host| host.storage.is_some())
            || guests.any(|guest| !guest.network_disks.is_empty())
    }

    /// Returns whether the report needs [`Version::RECORDS_GUESTS`].
    pub(crate) fn has_guest_records(&self) -> bool {
        let mut guests = self.instances.iter().filter_map(|row| row.details.as_ref());
        self.details.as_ref().is_some_and(|host| *host.restores_state || !host.hardware.is_unset())
            || guests.any(|guest| guest.has_records())
    }

    fn strip_guest_records(&mut self) {
        if let Some(host) = self.details.as_mut().map(Arc::make_mut) {
            *host.restores_state = false;
            host.hardware = Added::default();
        }
        let guests = self.instances.iter_mut().filter_map(|row| row.details.as_mut());
        guests.filter(|guest| guest.has_records()).for_each(|guest| Arc::make_mut(guest).strip_records());
    }

    fn strip_storage(&mut self) {
        if let Some(host) = self.details.as_mut() {
            *Arc::make_mut(host).storage = None;
        }
        let guests = self.instances.iter_mut().filter_map(|row| row.details.as_mut());
        for guest in guests.filter(|guest| !guest.network_disks.is_empty()) {
            Arc::make_mut(guest).network_disks.clear();
        }
    }

    /// Reduces the report to what older cluster versions store. They cannot protect a guest whose definition was left
    /// out.
    pub(crate) fn strip_details(&mut self) {
        self.details = Added(None);
        for row in &mut self.instances {
            row.ha_enabled &= !row.omits_definition();
            row.details = Added(None);
        }
    }
}

impl GuestDetails {
    fn has_records(&self) -> bool {
        let has_disks = self.disks_digest.is_some() || !self.exclusive_disks.is_empty();
        let is_for_planner = !self.size.is_unset() || *self.answers;
        has_disks || is_for_planner || !self.copied_state.is_empty() || *self.refuses_copies || !self.stall.is_empty()
    }

    fn strip_records(&mut self) {
        self.copied_state.clear();
        *self.refuses_copies = false;
        *self.disks_digest = None;
        self.exclusive_disks.clear();
        self.stall.clear();
        self.size = Added::default();
        *self.answers = false;
    }
}
