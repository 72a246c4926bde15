//! Reduction of an agent's report to the fields that the cluster version in force stores.
//!
//! An agent may be newer than some of the controllers. If only the newer controllers stored its additional fields, the
//! replicas would disagree (S8 in deploy/docs/safety.md).

use std::borrow::Cow;
use std::sync::Arc;

use crate::added::Added;
use crate::command::{AgentReport, InstanceReport};
use crate::guest::GuestDetails;
use crate::outcome::InstanceState;
use crate::state::State;
use crate::version::Version;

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
        if self.version() < Version::HAS_FALLBACKS && report.has_feeder_report() {
            report.to_mut().strip_feeder_report();
        }
        if self.version() < Version::HAS_GUEST_NOTES && report.details_of_guests().any(|guest| !guest.notes.is_unset())
        {
            for guest in report.to_mut().instances.iter_mut().filter_map(|guest| guest.details.as_mut()) {
                Arc::make_mut(guest).notes = Added::default();
            }
        }
        if !self.knows_ceph_clients() && report.has_fallback_evidence() {
            report.to_mut().strip_fallback_evidence();
        }
        if self.version() < Version::ASKS_TARGETS
            && report.details.as_ref().is_some_and(|host| host.start_checks.is_some())
            && let Some(host) = report.to_mut().details.as_mut()
        {
            *Arc::make_mut(host).start_checks = None;
        }
        if self.version() < Version::HAS_REACTIONS
            && report.details.as_ref().is_some_and(|host| !host.failure_signs.is_unset())
            && let Some(host) = report.to_mut().details.as_mut()
        {
            Arc::make_mut(host).failure_signs = Added::default();
        }
        if self.version() < Version::OFFERS_CHOICES
            && report.details.as_ref().is_some_and(|host| !host.watchdog.is_empty())
            && let Some(host) = report.to_mut().details.as_mut()
        {
            Arc::make_mut(host).watchdog.clear();
        }
        // An older version would register the guest on the target of its migration. The log never has the arrival, so the
        // start guard refuses it.
        let is_early = |listed: &InstanceReport| self.is_announced_before_registration(listed);
        if self.version() < Version::AWAITS_ARRIVALS && report.instances.iter().any(is_early) {
            report.to_mut().instances.retain(|listed| !is_early(listed));
        }
        report
    }

    /// Returns whether a row may be the start guard's announcement of a guest that is not registered. That has no tag.
    fn is_announced_before_registration(&self, listed: &InstanceReport) -> bool {
        listed.state == InstanceState::Moving && !listed.ha_enabled && self.instance(&listed.id).is_none()
    }
}

impl AgentReport {
    /// Returns whether the report needs [`Version::GUARDS_GUESTS`].
    pub fn has_details(&self) -> bool {
        self.details.is_some() || self.instances.iter().any(|guest| guest.details.is_some())
    }

    /// Returns whether the report needs [`Version::IDENTIFIES_STORAGE`].
    fn has_storage(&self) -> bool {
        if let Some(host) = self.details.as_ref()
            && host.storage.is_some()
        {
            return true;
        }
        self.details_of_guests().any(|guest| !guest.network_disks.is_empty())
    }

    /// Returns whether the report needs [`Version::RECORDS_GUESTS`].
    fn has_guest_records(&self) -> bool {
        if let Some(host) = self.details.as_ref()
            && (*host.restores_state || !host.hardware.is_unset())
        {
            return true;
        }
        self.details_of_guests().any(GuestDetails::has_records)
    }

    /// Returns whether the report needs [`Version::HAS_FALLBACKS`].
    fn has_feeder_report(&self) -> bool {
        self.details.as_ref().is_some_and(|host| host.feeder.is_some())
    }

    /// Returns whether the report needs [`Version::KNOWS_CEPH_CLIENTS`], which is also [`Version::TIMES_DRILLS`].
    fn has_fallback_evidence(&self) -> bool {
        let Some(host) = self.details.as_ref() else { return false };
        let has_ceph_usage = host.storage.iter().any(|storage| !storage.ceph.is_unset());
        has_ceph_usage || host.feeder.iter().any(|feeder| !feeder.notes.is_unset())
    }

    fn strip_fallback_evidence(&mut self) {
        let Some(host) = self.details.as_mut().map(Arc::make_mut) else { return };
        if let Some(storage) = host.storage.as_mut() {
            storage.ceph = Added::default();
        }
        if let Some(feeder) = host.feeder.as_mut() {
            feeder.notes = Added::default();
        }
    }

    fn details_of_guests(&self) -> impl Iterator<Item = &GuestDetails> {
        self.instances.iter().filter_map(|guest| guest.details.as_deref())
    }

    fn strip_feeder_report(&mut self) {
        if let Some(host) = self.details.as_mut() {
            *Arc::make_mut(host).feeder = None;
        }
    }

    fn strip_guest_records(&mut self) {
        if let Some(host) = self.details.as_mut().map(Arc::make_mut) {
            *host.restores_state = false;
            host.hardware = Added::default();
        }
        let guests = self.instances.iter_mut().filter_map(|guest| guest.details.as_mut());
        for guest in guests.filter(|guest| guest.has_records()) {
            Arc::make_mut(guest).strip_records();
        }
    }

    fn strip_storage(&mut self) {
        if let Some(host) = self.details.as_mut() {
            *Arc::make_mut(host).storage = None;
        }
        let guests = self.instances.iter_mut().filter_map(|guest| guest.details.as_mut());
        for guest in guests.filter(|guest| !guest.network_disks.is_empty()) {
            Arc::make_mut(guest).network_disks.clear();
        }
    }

    /// Reduces the report to what the cluster versions before [`Version::GUARDS_GUESTS`] store.
    pub(crate) fn strip_details(&mut self) {
        self.details = Added(None);
        for guest in &mut self.instances {
            if guest.omits_definition() {
                // Those versions cannot ask for a definition later, and a recovery needs it.
                guest.ha_enabled = false;
            }
            guest.details = Added(None);
        }
    }
}

impl GuestDetails {
    /// Returns whether any field is set that needs [`Version::RECORDS_GUESTS`].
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
