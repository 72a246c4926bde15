//! Operators' commands about placement, as the changes that the command line would ask for.

use quorumfence_machine::switches::{DomainKey, RecoverySwitch, SwitchPatch};
use quorumfence_machine::{
    Added, Change, HostId, InstanceId, LiveOptions, PlacementChange, PlacementRule, PlanningPatch, PolicyChange,
    RelocationKind, RuleKind, Segment, SegmentPatch, StartOrder,
};

use super::Sim;
use crate::fault::{PlacementDeed, Wish};

impl Sim {
    /// Returns the change for a command, or why there is none.
    pub(super) fn placement_change(&self, deed: &PlacementDeed, reason: String) -> Result<Change, String> {
        let change = match deed {
            PlacementDeed::Rule { id, guests, wish, is_hard } => PlacementChange::RuleSet(PlacementRule {
                id: id.clone(),
                guests: guests.iter().map(|name| self.guest_named(name)).collect::<Result<_, _>>()?,
                kind: self.rule_kind(wish)?,
                is_hard: *is_hard,
            }),
            PlacementDeed::Label(host, label) => PlacementChange::Labels {
                host: host.clone(),
                labels: [(label.key.clone(), label.value.clone())].into(),
            },
            PlacementDeed::Drain(host) => relocation(host, RelocationKind::Drain { to: [].into(), reason }),
            PlacementDeed::Restore(host) => relocation(host, RelocationKind::Restore),
            PlacementDeed::FailureDomain(key) => {
                let patch =
                    SwitchPatch { failure_domain: Some(DomainKey(Some(key.clone()))), ..SwitchPatch::default() };
                return Ok(Change::Policy(PolicyChange::Switches { segment: Segment::default().id, patch }));
            }
            PlacementDeed::MigrateAtReboot(time) => {
                let patch = SwitchPatch { migrate_at_reboot: Some(*time), ..SwitchPatch::default() };
                return Ok(Change::Policy(PolicyChange::Switches { segment: Segment::default().id, patch }));
            }
            PlacementDeed::ReleaseFileLocks => {
                let patch = SwitchPatch { on: [RecoverySwitch::ReleaseFileLocks].into(), ..SwitchPatch::default() };
                return Ok(Change::Policy(PolicyChange::Switches { segment: Segment::default().id, patch }));
            }
            PlacementDeed::RestoreAfter(time) => {
                let planning = Added(PlanningPatch { restore_after: Some(*time), ..PlanningPatch::default() });
                let patch = SegmentPatch { planning, ..SegmentPatch::default() };
                return Ok(Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch }));
            }
        };
        Ok(Change::Placement(change))
    }

    fn rule_kind(&self, wish: &Wish) -> Result<RuleKind, String> {
        Ok(match wish {
            Wish::Apart(key) => RuleKind::Apart(key.clone()),
            Wish::Together => RuleKind::Together,
            Wish::After { awaited, needs_agent, delay, timeout } => RuleKind::After(StartOrder {
                awaited: [self.guest_named(awaited)?].into(),
                needs_agent: *needs_agent,
                delay: *delay,
                timeout: *timeout,
            }),
        })
    }

    pub(super) fn guest_named(&self, name: &str) -> Result<InstanceId, String> {
        self.domains.get(name).map(|domain| domain.instance).ok_or_else(|| format!("no guest is called '{name}'"))
    }
}

fn relocation(host: &HostId, kind: RelocationKind) -> PlacementChange {
    PlacementChange::Relocate { host: host.clone(), kind, options: LiveOptions::default() }
}
