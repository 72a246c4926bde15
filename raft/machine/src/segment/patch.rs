//! The effect of a patch on a segment. The state machine stores the result, and clients check it before they ask.

use crate::location::{Inheritable, PolicyField, SegmentPatch};
use crate::reply::Rejected;
use crate::segment::Segment;

impl Segment {
    /// Returns the segment with the values that a patch gives. All other values stay.
    ///
    /// The caller still has to copy the inherited values from the location, and to check the result with
    /// [`Self::invalid_value`]. Only a patch whose `inherit` cannot be followed is refused here.
    pub fn patched(mut self, patch: &SegmentPatch) -> Result<Self, Rejected> {
        self.change_inheritance(patch)?;
        // The pattern has no `..`, so that a new field of the patch cannot be forgotten.
        let SegmentPatch {
            inherit: _,
            location: _,
            leave_location: _,
            own: Inheritable { enabled, failure_threshold, evacuation_enabled },
            check_interval,
            minimum_healthy_percent,
            power_on,
            stop_grace,
            platform,
            storage_heartbeat,
            recover_after_shutdown,
            announce,
            planning,
            fencing,
            guest_check_interval,
            guest_check_threshold,
            evacuations,
            reactions,
            protect_all,
        } = patch;
        set_if_given(&mut self.failure_threshold, failure_threshold);
        set_if_given(&mut self.evacuation_enabled, evacuation_enabled);
        set_if_given(&mut self.check_interval, check_interval);
        set_if_given(&mut self.minimum_healthy_percent, minimum_healthy_percent);
        set_if_given(&mut self.platform, platform);

        let policy = &mut self.policy.0;
        set_if_given(&mut policy.enabled, enabled);
        set_if_given(&mut policy.power_on, power_on);
        set_if_given(&mut policy.stop_grace, stop_grace);
        set_if_given(&mut policy.storage_heartbeat.0, storage_heartbeat);
        set_if_given(&mut policy.recover_after_shutdown.0, recover_after_shutdown);
        set_if_given(&mut policy.announce.is_on, announce);
        set_if_given(&mut policy.evacuations.at_once, &evacuations.at_once);
        set_if_given(&mut policy.evacuations.timeout, &evacuations.timeout);
        set_if_given(&mut policy.reactions.failures, &reactions.failures);
        set_if_given(&mut policy.reactions.wait, &reactions.wait);
        set_if_given(&mut policy.protect_all.0, protect_all);
        *policy.planning = policy.planning.patched(planning);
        *policy.fencing = policy.fencing.patched(fencing);
        *policy.guest_checks = policy.guest_checks.patched(*guest_check_interval, *guest_check_threshold);
        Ok(self)
    }

    /// Updates the segment's location, and the list of its own values, which it does not inherit from there.
    fn change_inheritance(&mut self, patch: &SegmentPatch) -> Result<(), Rejected> {
        let had_location = self.policy.location.is_some();
        if patch.leave_location {
            self.policy.location = None;
        } else if let Some(location) = &patch.location {
            self.policy.location = Some(location.clone());
        }

        if self.policy.location.is_none() {
            if !patch.inherit.is_empty() {
                return Err(Rejected::Invalid(format!("segment {} has no location to inherit from", self.id)));
            }
            self.policy.own.clear();
            return Ok(());
        }

        for field in [PolicyField::Enabled, PolicyField::FailureThreshold, PolicyField::Evacuation] {
            let is_given = match field {
                PolicyField::Enabled => patch.own.enabled.is_some(),
                PolicyField::FailureThreshold => patch.own.failure_threshold.is_some(),
                PolicyField::Evacuation => patch.own.evacuation_enabled.is_some(),
            };
            // Joining a location must not undo what an operator has set before, such as switching HA off.
            let was_set_before_joining = !had_location && !self.has_default(field);
            if patch.inherit.contains(&field) {
                if is_given {
                    return Err(Rejected::Invalid("a value is either set or inherited; ask for one of the two".into()));
                }
                self.policy.own.remove(&field);
            } else if is_given || was_set_before_joining {
                self.policy.own.insert(field);
            }
        }
        Ok(())
    }

    fn has_default(&self, field: PolicyField) -> bool {
        let default = Self::default();
        match field {
            PolicyField::Enabled => self.policy.enabled == default.policy.enabled,
            PolicyField::FailureThreshold => self.failure_threshold == default.failure_threshold,
            PolicyField::Evacuation => self.evacuation_enabled == default.evacuation_enabled,
        }
    }
}

fn set_if_given<T: Clone>(value: &mut T, given: &Option<T>) {
    if let Some(given) = given {
        value.clone_from(given);
    }
}
