//! The part of a plan that is about labels and rules. They are tried on a copy of the cluster's state, so that a cycle,
//! a contradiction or an unknown name is found before anything changes.

use quorumfence_machine::{
    Actor, Change, Command, HostLabel, HostStep, InstanceId, LABELS_MAX, Labels, LogIndex, PlacementChange, Record,
    Rejected, RuleRecord, State, Version, check_feasible,
};
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::operation::guest::Guest;
use quorumfence_node_client::operation::rule::{RuleOperation, RuleValues};
use quorumfence_node_client::operation::{label, read};
use quorumfence_node_client::{Exit, Failure};

use super::{Call, Item, Planner, add_or_change};
use crate::file::{Host, Rule};

impl Planner<'_> {
    /// Returns the labels that a host is to have, unless it has them.
    pub(super) fn changed_labels(&self, host: &Host) -> Result<Option<Labels>, String> {
        let Some(declared) = &host.labels else { return Ok(None) };
        let written = Vec::from_iter(declared.iter().map(|(key, value)| format!("{key}={}", value.0)));
        let known =
            self.current.hosts.get(host.name.as_str()).map(|known| known.life.labels.0.clone()).unwrap_or_default();
        let mut labels = if self.merges { known.clone() } else { Labels::new() };
        labels.extend(label::parse(&written).map_err(|failure| failure.message)?);
        if labels.len() > LABELS_MAX {
            return Err(format!("a host has at most {LABELS_MAX} labels"));
        }
        if labels != known && self.current.cluster.version < Version::PLANS_PLACEMENT {
            return Err(format!("labels: {}", Rejected::NeedsVersion(Version::PLANS_PLACEMENT)));
        }
        Ok((labels != known).then_some(labels))
    }

    /// Describes new labels for the plan, with those that they replace.
    pub(super) fn label_change(&self, host: &Host, labels: &Labels) -> String {
        let new = format!("labels [{}]", HostLabel::written(labels).join(", "));
        match self.current.hosts.get(host.name.as_str()).filter(|known| !known.life.labels.is_empty()) {
            Some(known) => format!("{new} in place of [{}]", HostLabel::written(&known.life.labels).join(", ")),
            None => new,
        }
    }

    pub(super) async fn rules(&mut self, client: &mut Client) -> Result<(), Failure> {
        let Some(declared) = &self.site.rules else { return Ok(()) };
        // Removals come first, so that a new rule may contradict an old one.
        let known = self.current.rules.iter().map(|known| known.name.clone());
        self.undeclared(
            "rule",
            declared.iter().map(|rule| &rule.name),
            known,
            &Call::Rule(Box::new(RuleOperation::Delete)),
        );
        let mut state = self.state_so_far(client).await?;
        // The hosts that the file adds or moves are not in that state, so only the leader can tell what fits then.
        let has_all_hosts =
            !self.items.iter().flat_map(|item| &item.calls).any(|call| matches!(call, Call::Declare(_)));
        for rule in declared {
            match plan_rule(&mut state, rule, has_all_hosts) {
                Ok(item) => self.items.extend(item),
                Err(why) => self.mistake("rule", &rule.name, &why),
            }
        }
        Ok(())
    }

    /// Returns the cluster's state with the labels and without the rules that the plan so far changes.
    async fn state_so_far(&self, client: &mut Client) -> Result<State, Failure> {
        let current = self.current;
        let mut records = vec![Record::Cluster(current.cluster.clone())];
        records.extend(current.segments.iter().cloned().map(Record::Segment));
        records.extend(current.hosts.values().cloned().map(Record::Host));
        records.extend(read::instances(client, false, from_proto).await?.into_iter().map(Record::Instance));
        records.extend(
            current
                .rules
                .iter()
                .map(|view| Record::Rule(RuleRecord { rule: view.rule.clone(), gate: Default::default() })),
        );
        let mut state = State::from_records(records);
        for item in &self.items {
            for call in &item.calls {
                let name = crate::file::Name::of(&item.name);
                let changes = if let Call::Labels(labels) = call {
                    let labels = PlacementChange::Labels { host: name.id(), labels: labels.clone() };
                    vec![Change::Host { host: name.id(), step: HostStep::Declare }, Change::Placement(labels)]
                } else if let Call::Rule(_) = call {
                    vec![Change::Placement(PlacementChange::RuleDelete(name.id()))]
                } else {
                    Vec::new()
                };
                changes.into_iter().try_for_each(|change| apply(&mut state, change))?;
            }
        }
        Ok(state)
    }
}

/// Sets a rule in the copy of the state. Returns its item, unless the cluster has the same rule.
fn plan_rule(state: &mut State, declared: &Rule, has_all_hosts: bool) -> Result<Option<Item>, String> {
    let values = RuleValues {
        kind: declared.kind.clone().unwrap_or_default(),
        guests: declared.guests.clone().map(|list| list.0).unwrap_or_default(),
        is_hard: declared.hard.unwrap_or(false),
        domain: declared.domain.clone(),
        label: declared.label.clone(),
        after: declared.after.clone().map(|list| list.0).unwrap_or_default(),
        waits_for_agent: declared.wait_for_agent.unwrap_or(false),
        delay: declared.delay.map(Into::into),
        timeout: declared.wait_timeout.map(Into::into),
    };
    let rule = values.rule(declared.name.id(), |text| find(state, text)).map_err(|failure| failure.message)?;
    let known = state.rules().find(|known| known.id == rule.id);
    if known == Some(&rule) {
        return Ok(None);
    }
    let action = add_or_change(known.is_some());
    let text = rule.describe(|guest| state.guest_name(guest));
    if has_all_hosts {
        check_feasible(state, &rule).map_err(|why| why.to_string())?;
    }
    apply(state, Change::Placement(PlacementChange::RuleSet(rule))).map_err(|why| why.to_string())?;
    Ok(Some(Item::new(
        "rule",
        &declared.name,
        action,
        vec![text],
        vec![Call::Rule(Box::new(RuleOperation::Set(values)))],
    )))
}

fn find(state: &State, text: &str) -> Result<InstanceId, Failure> {
    let why = match text.parse() {
        Ok(Guest::Id(id)) => return Ok(id),
        Ok(Guest::Name(name)) => match state.instances_named(&name)[..] {
            [only] => return Ok(only.id),
            [] => format!("guest {name} is not known; 'quorumfence instance list' shows the known ones"),
            _ => format!("several guests are named {name}; give the UUID"),
        },
        Err(why) => why,
    };
    Err(Failure::new(Exit::Usage, why))
}

fn apply(state: &mut State, change: Change) -> Result<(), Rejected> {
    let by = Actor::Operator(String::new());
    let command = Command { by, wall: Default::default(), clock: Default::default(), request: None, change };
    state.apply(LogIndex::default(), &command).reply.map(drop)
}
