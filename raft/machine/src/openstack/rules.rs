//! Recovery rules of a Nova segment. A rule that Masakari also has keeps Masakari's name.

use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::version::Version;

/// The rules of a segment whose instances are Nova's.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rules {
    /// Whether untagged instances are evacuated too.
    pub evacuate_all_instances: bool,
    /// The metadata key that opts an instance in to evacuation.
    pub metadata_key: String,
    /// Whether an instance's image and its host's aggregates may opt it in too. Older audit trails lack this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ask_images_and_aggregates: bool,
    /// Whether instances in ERROR stay, also those that ran.
    pub ignore_instances_in_error_state: bool,
    /// Whether a reserved host joins the aggregates of the host that it replaces.
    pub add_reserved_host_to_aggregate: bool,
    /// Whether a compute service that was forced down is brought up again once its host is admitted.
    pub return_hosts: bool,
    /// Whether a compute service is disabled while a monitor says that its process has stopped.
    pub disable_stopped_compute: bool,
    /// Whether an instance is restarted when a monitor says that it crashed.
    pub restart_instances: bool,
    /// Whether untagged instances are restarted too.
    pub process_all_instances: bool,
    /// The metadata key that opts an instance in to restarts.
    pub restart_metadata_key: String,
    /// How often in an hour an instance is restarted before it is moved too.
    pub max_restart_attempts: u32,
    /// Whether paused and suspended instances are evacuated too, and they and those in ERROR get their state back.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restore_states: bool,
    /// Whether a disk that the new host cannot reach is recreated from its image, for every instance.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rebuild_local_disks: bool,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            evacuate_all_instances: true,
            metadata_key: "HA_Enabled".into(),
            ask_images_and_aggregates: false,
            ignore_instances_in_error_state: true,
            add_reserved_host_to_aggregate: false,
            return_hosts: false,
            disable_stopped_compute: false,
            restart_instances: false,
            process_all_instances: false,
            restart_metadata_key: "HA_Enabled".into(),
            max_restart_attempts: 3,
            restore_states: false,
            rebuild_local_disks: false,
        }
    }
}

impl Rules {
    /// Returns the rules that match Masakari's default configuration, as far as a cluster version has them.
    pub fn of_masakari(version: Version) -> Self {
        let restore_states = version >= Version::REPLACES_MASAKARI;
        Self {
            ignore_instances_in_error_state: !restore_states,
            disable_stopped_compute: true,
            restart_instances: true,
            restore_states,
            ..Self::default()
        }
    }

    /// Returns the name and value of every rule.
    pub fn named(&self) -> [(&'static str, String); 13] {
        [
            ("evacuate_all_instances", self.evacuate_all_instances.to_string()),
            ("metadata_key", self.metadata_key.clone()),
            ("ask_images_and_aggregates", self.ask_images_and_aggregates.to_string()),
            ("ignore_instances_in_error_state", self.ignore_instances_in_error_state.to_string()),
            ("add_reserved_host_to_aggregate", self.add_reserved_host_to_aggregate.to_string()),
            ("return_hosts", self.return_hosts.to_string()),
            ("disable_stopped_compute", self.disable_stopped_compute.to_string()),
            ("restart_instances", self.restart_instances.to_string()),
            ("process_all_instances", self.process_all_instances.to_string()),
            ("restart_metadata_key", self.restart_metadata_key.clone()),
            ("max_restart_attempts", self.max_restart_attempts.to_string()),
            ("restore_states", self.restore_states.to_string()),
            ("rebuild_local_disks", self.rebuild_local_disks.to_string()),
        ]
    }

    pub(crate) fn unusual(&self) -> impl Iterator<Item = (&'static str, String)> {
        let usual = Self::default().named();
        self.named().into_iter().filter(move |rule| !usual.contains(rule))
    }
}

/// Default values are not hashed, so that older releases compute the same digest.
impl Hash for Rules {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.unusual().for_each(|rule| rule.hash(state));
    }
}
