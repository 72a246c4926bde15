//! The recovery switches among a segment's rules. They have a log entry of their own.

use quorumfence_machine::switches::{RecoverySwitch, SwitchPatch};
use quorumfence_machine::{Change, Platform, PolicyChange, Segment, SegmentId, Version};

use super::RulesPatch;
use crate::client::Client;
use crate::operation::read;
use crate::{Exit, Failure};

impl RulesPatch {
    /// Removes the recovery switches from these rules, and returns them.
    pub fn take_switches(&mut self) -> Result<SwitchPatch, Failure> {
        let mut patch = SwitchPatch::default();
        for &switch in RecoverySwitch::ALL {
            let Some(value) = self.0.remove(switch.name()) else { continue };
            let not_a_switch = || Failure::new(Exit::Usage, format!("rule {switch}: give true or false")).at("rules");
            if value.as_bool().ok_or_else(not_a_switch)? {
                patch.on.insert(switch);
            } else {
                patch.off.insert(switch);
            }
        }
        Ok(patch)
    }
}

/// Returns the entry for a patch, unless it is empty or only repeats that switches are off which the cluster lacks.
pub(super) async fn change(client: &mut Client, id: &SegmentId, patch: SwitchPatch) -> Result<Option<Change>, Failure> {
    let is_needed = !patch.on.is_empty()
        || (!patch.off.is_empty() && read::cluster(client).await?.version >= Version::HAS_SWITCHES);
    Ok(is_needed.then(|| Change::Policy(PolicyChange::Switches { segment: id.clone(), patch })))
}

/// Says what a patch has done, and where a rule does less than its name says.
pub(super) fn describe(patch: &SwitchPatch, segment: &Segment) -> String {
    let on = patch.on.iter().map(|switch| format!("{switch} on"));
    let all = Vec::from_iter(on.chain(patch.off.iter().map(|switch| format!("{switch} off"))));
    let mut text = format!("segment {} has {}", segment.id, all.join(", "));
    if patch.on.contains(&RecoverySwitch::StayInSegment) && segment.platform == Platform::NovaSharedDisks {
        text += "; Nova still chooses among all hosts for a server that takes a disk of its host along, because the \
                 only call that keeps that disk would skip the scheduler's filters for a named host";
    }
    let needs_restarts = [
        RecoverySwitch::RestartStalledInstances,
        RecoverySwitch::RestartInstancesInErrorState,
        RecoverySwitch::OwnRestartAttempts,
        RecoverySwitch::CheckAllInstances,
    ];
    let restarts_nothing = segment.platform.is_nova() && !segment.rules.restart_instances;
    if restarts_nothing && needs_restarts.iter().any(|switch| patch.on.contains(switch)) {
        text += "; no server is restarted until restart_instances is on too";
    }
    text
}
