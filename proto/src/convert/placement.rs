//! Conversions of labels, rules, and the planner's settings.

use quorumfence_machine::{
    ClusterTime, Hardware, HostId, HostLabel, InstanceId, Labels, LogIndex, Millis, PlacementChange, PlacementRule,
    Planning, PlanningPatch, RelocationStep, RuleKind, RuleRecord, StartGate, StartOrder,
};

use super::guest::ids;
use super::servers::bytes_of;
use super::{Error, byte, each, list, missing, name, required, sorted, uuid};
use crate::pb;

impl From<HostLabel> for pb::HostLabel {
    fn from(HostLabel { key, value }: HostLabel) -> Self {
        Self { key: key.into(), value: value.into() }
    }
}

impl TryFrom<pb::HostLabel> for HostLabel {
    type Error = Error;
    fn try_from(message: pb::HostLabel) -> Result<Self, Error> {
        Ok(Self { key: name(message.key, "key")?, value: name(message.value, "value")? })
    }
}

impl From<Labels> for pb::HostLabels {
    fn from(labels: Labels) -> Self {
        Self { labels: labels.into_iter().map(|(key, value)| HostLabel { key, value }.into()).collect() }
    }
}

impl TryFrom<pb::HostLabels> for Labels {
    type Error = Error;
    fn try_from(message: pb::HostLabels) -> Result<Self, Error> {
        let labels: Vec<HostLabel> = list(message.labels, "labels")?;
        sorted(Vec::from_iter(labels.iter().map(|label| &label.key)), "labels")?;
        Ok(labels.into_iter().map(|label| (label.key, label.value)).collect())
    }
}

impl From<Hardware> for pb::Hardware {
    fn from(Hardware { cpus, huge_pages_mib }: Hardware) -> Self {
        let pools =
            huge_pages_mib.into_iter().map(|(page_kib, total_mib)| pb::hardware::HugePages { page_kib, total_mib });
        Self { cpus, huge_pages: pools.collect() }
    }
}

impl From<pb::Hardware> for Hardware {
    fn from(pb::Hardware { cpus, huge_pages }: pb::Hardware) -> Self {
        Self { cpus, huge_pages_mib: huge_pages.into_iter().map(|pool| (pool.page_kib, pool.total_mib)).collect() }
    }
}

impl From<Planning> for pb::Planning {
    fn from(planning: Planning) -> Self {
        Self {
            vcpu_percent: planning.vcpu_percent,
            losses_wanted: planning.losses_wanted.into(),
            restore_after_ms: planning.restore_after.0,
            restore_uri: planning.restore_uri,
            restore_tls: planning.restore_tls,
        }
    }
}

impl TryFrom<pb::Planning> for Planning {
    type Error = Error;
    fn try_from(message: pb::Planning) -> Result<Self, Error> {
        Ok(Self {
            vcpu_percent: message.vcpu_percent,
            losses_wanted: byte(message.losses_wanted, "losses_wanted")?,
            restore_after: Millis(message.restore_after_ms),
            restore_uri: message.restore_uri,
            restore_tls: message.restore_tls,
        })
    }
}

impl From<PlanningPatch> for pb::PlanningPatch {
    fn from(patch: PlanningPatch) -> Self {
        Self {
            vcpu_percent: patch.vcpu_percent,
            losses_wanted: patch.losses_wanted.map(Into::into),
            restore_after_ms: patch.restore_after.map(|time| time.0),
            restore_uri: patch.restore_uri,
            restore_tls: patch.restore_tls,
        }
    }
}

impl TryFrom<pb::PlanningPatch> for PlanningPatch {
    type Error = Error;
    fn try_from(message: pb::PlanningPatch) -> Result<Self, Error> {
        Ok(Self {
            vcpu_percent: message.vcpu_percent,
            losses_wanted: message.losses_wanted.map(|losses| byte(losses, "losses_wanted")).transpose()?,
            restore_after: message.restore_after_ms.map(Millis),
            restore_uri: message.restore_uri,
            restore_tls: message.restore_tls,
        })
    }
}

impl From<PlacementRule> for pb::PlacementRule {
    fn from(rule: PlacementRule) -> Self {
        use pb::placement_rule::{After, Apart, Kind};
        let kind = match rule.kind {
            RuleKind::Apart(domain) => Kind::Apart(Apart { domain: domain.map(Into::into) }),
            RuleKind::Together => Kind::Together(pb::Unit {}),
            RuleKind::On(label) => Kind::On(label.into()),
            RuleKind::After(order) => Kind::After(After {
                awaited: bytes_of(order.awaited),
                needs_agent: order.needs_agent,
                delay_ms: order.delay.0,
                timeout_ms: order.timeout.0,
            }),
        };
        Self { id: rule.id.into(), guests: bytes_of(rule.guests), is_hard: rule.is_hard, kind: Some(kind) }
    }
}

impl TryFrom<pb::PlacementRule> for PlacementRule {
    type Error = Error;
    fn try_from(message: pb::PlacementRule) -> Result<Self, Error> {
        use pb::placement_rule::Kind;
        let kind = match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Apart(apart) => RuleKind::Apart(apart.domain.map(|key| name(key, "apart.domain")).transpose()?),
            Kind::Together(pb::Unit {}) => RuleKind::Together,
            Kind::On(label) => RuleKind::On(required(Some(label), "on")?),
            Kind::After(order) => RuleKind::After(StartOrder {
                awaited: ids(order.awaited, "after.awaited")?,
                needs_agent: order.needs_agent,
                delay: Millis(order.delay_ms),
                timeout: Millis(order.timeout_ms),
            }),
        };
        Ok(Self { id: name(message.id, "id")?, guests: ids(message.guests, "guests")?, kind, is_hard: message.is_hard })
    }
}

impl From<RuleRecord> for pb::RuleRecord {
    fn from(RuleRecord { rule, gate }: RuleRecord) -> Self {
        let waiting = gate.waiting.into_iter();
        Self {
            rule: Some(rule.into()),
            ready_since_ms: gate.ready_since.map(|since| since.0),
            is_open: gate.is_open,
            waiting: waiting
                .map(|(id, since)| pb::rule_record::Waiting { instance: id.0.into(), since_ms: since.0 })
                .collect(),
            expired: bytes_of(gate.expired),
        }
    }
}

impl TryFrom<pb::RuleRecord> for RuleRecord {
    type Error = Error;
    fn try_from(message: pb::RuleRecord) -> Result<Self, Error> {
        let waiting = each(message.waiting, "waiting", |guest| {
            Ok((InstanceId(uuid(guest.instance, "instance")?), ClusterTime(guest.since_ms)))
        })?;
        let gate = StartGate {
            ready_since: message.ready_since_ms.map(ClusterTime),
            is_open: message.is_open,
            waiting: waiting.into_iter().collect(),
            expired: ids(message.expired, "expired")?,
        };
        Ok(Self { rule: required(message.rule, "rule")?, gate })
    }
}

impl From<(InstanceId, HostId)> for pb::placement_change::Target {
    fn from((instance, host): (InstanceId, HostId)) -> Self {
        Self { instance: instance.0.into(), host: host.into() }
    }
}

impl TryFrom<pb::placement_change::Target> for (InstanceId, HostId) {
    type Error = Error;
    fn try_from(message: pb::placement_change::Target) -> Result<Self, Error> {
        Ok((InstanceId(uuid(message.instance, "instance")?), name(message.host, "host")?))
    }
}

impl From<PlacementChange> for pb::PlacementChange {
    fn from(change: PlacementChange) -> Self {
        use pb::placement_change::{Gate, Gates, Kind, Labels, Queue, Relocate, Step, step};
        let kind = match change {
            PlacementChange::RuleSet(rule) => Kind::RuleSet(rule.into()),
            PlacementChange::RuleDelete(rule) => Kind::RuleDelete(rule.into()),
            PlacementChange::Labels { host, labels } => {
                Kind::Labels(Labels { host: host.into(), labels: Some(labels.into()) })
            }
            PlacementChange::Relocate { host, kind, options } => {
                Kind::Relocate(Relocate { host: host.into(), kind: Some(kind.into()), options: Some(options.into()) })
            }
            PlacementChange::RelocationCancel(host) => Kind::RelocationCancel(host.into()),
            PlacementChange::RelocationStep { host, began, step } => {
                let kind = match step {
                    RelocationStep::Migrate { instance, to } => step::Kind::Migrate((instance, to).into()),
                    RelocationStep::Settle => step::Kind::Settle(pb::Unit {}),
                    RelocationStep::End(end) => step::Kind::End(end.into()),
                };
                Kind::RelocationStep(Step { host: host.into(), began: began.0, kind: Some(kind) })
            }
            PlacementChange::Queue(guests) => {
                Kind::Queue(Queue { guests: guests.into_iter().map(Into::into).collect() })
            }
            PlacementChange::Gates(gates) => {
                let gates = gates.into_iter().map(|(rule, is_heard)| Gate { rule: rule.into(), is_heard });
                Kind::Gates(Gates { gates: gates.collect() })
            }
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::PlacementChange> for PlacementChange {
    type Error = Error;
    fn try_from(message: pb::PlacementChange) -> Result<Self, Error> {
        use pb::placement_change::{Kind, Labels, Relocate, Step, step};
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::RuleSet(rule) => Self::RuleSet(required(Some(rule), "rule_set")?),
            Kind::RuleDelete(rule) => Self::RuleDelete(name(rule, "rule_delete")?),
            Kind::Labels(Labels { host, labels }) => {
                Self::Labels { host: name(host, "labels.host")?, labels: required(labels, "labels.labels")? }
            }
            Kind::Relocate(Relocate { host, kind, options }) => Self::Relocate {
                host: name(host, "relocate.host")?,
                kind: required(kind, "relocate.kind")?,
                options: options.ok_or_else(|| missing("relocate.options"))?.into(),
            },
            Kind::RelocationCancel(host) => Self::RelocationCancel(name(host, "relocation_cancel")?),
            Kind::RelocationStep(Step { host, began, kind }) => {
                let step = match kind.ok_or_else(|| missing("relocation_step.kind"))? {
                    step::Kind::Migrate(target) => {
                        let (instance, to) = required(Some(target), "relocation_step.migrate")?;
                        RelocationStep::Migrate { instance, to }
                    }
                    step::Kind::Settle(pb::Unit {}) => RelocationStep::Settle,
                    step::Kind::End(end) => RelocationStep::End(required(Some(end), "relocation_step.end")?),
                };
                Self::RelocationStep { host: name(host, "relocation_step.host")?, began: LogIndex(began), step }
            }
            Kind::Queue(queue) => Self::Queue(list(queue.guests, "queue.guests")?),
            Kind::Gates(all) => {
                Self::Gates(each(all.gates, "gates.gates", |gate| Ok((name(gate.rule, "rule")?, gate.is_heard)))?)
            }
        })
    }
}
