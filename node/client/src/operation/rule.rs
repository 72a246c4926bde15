//! Operations on placement rules and start orders.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    Change, InstanceId, LabelText, Millis, PlacementChange, PlacementRule, RULE_GUESTS_MAX, Rejected, RuleId, RuleKind,
    StartOrder, Version,
};

use super::guest::Guest;
use super::{Context, Outcome, read};
use crate::client::Client;
use crate::view::rule::RuleView;
use crate::{Exit, Failure};

/// The kinds of rules, as people write them.
pub const KINDS: [&str; 4] = ["apart", "together", "hosts", "order"];

/// How long a guest waits under a start order, unless the rule says otherwise.
pub const DEFAULT_WAIT: Millis = Millis(300_000);

/// A rule as people write it. Guests are given by name or by UUID.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RuleValues {
    /// One of [`KINDS`].
    pub kind: String,
    pub guests: Vec<String>,
    pub is_hard: bool,
    /// For `apart`.
    pub domain: Option<String>,
    /// For `hosts`.
    pub label: Option<String>,
    /// For `order`, like the rest.
    pub after: Vec<String>,
    pub waits_for_agent: bool,
    pub delay: Option<Millis>,
    pub timeout: Option<Millis>,
}

fn invalid(field: &str, why: impl Into<String>) -> Failure {
    Failure::new(Exit::Usage, why).at(field)
}

impl RuleValues {
    /// Returns the rule. `find` returns the UUID of a guest as it is written.
    pub fn rule(
        &self,
        id: RuleId,
        find: impl Fn(&str) -> Result<InstanceId, Failure>,
    ) -> Result<PlacementRule, Failure> {
        self.check()?;
        let found = |names: &[String]| names.iter().map(|name| find(name)).collect::<Result<BTreeSet<_>, _>>();
        let kind = match self.kind.as_str() {
            "apart" => RuleKind::Apart(
                self.domain.as_deref().map(LabelText::typed).transpose().map_err(|why| invalid("domain", why))?,
            ),
            "together" => RuleKind::Together,
            "hosts" => {
                let label = self
                    .label
                    .as_ref()
                    .ok_or_else(|| invalid("label", "a rule of kind hosts needs a label, such as rack=a"))?;
                RuleKind::On(label.parse().map_err(|why: String| invalid("label", why))?)
            }
            _ => RuleKind::After(StartOrder {
                awaited: found(&self.after)?,
                needs_agent: self.waits_for_agent,
                delay: self.delay.unwrap_or_default(),
                timeout: self.timeout.unwrap_or(DEFAULT_WAIT),
            }),
        };
        Ok(PlacementRule { id, guests: found(&self.guests)?, kind, is_hard: self.is_hard })
    }

    /// Refuses values that belong to another kind, which would otherwise be dropped without a word.
    fn check(&self) -> Result<(), Failure> {
        let kind = self.kind.as_str();
        if !KINDS.contains(&kind) {
            return Err(invalid("kind", format!("'{kind}' is not a kind of rule; choose from {}", KINDS.join(", "))));
        }
        if self.guests.len().max(self.after.len()) > RULE_GUESTS_MAX {
            return Err(invalid(
                "guests",
                format!("a rule is about at most {RULE_GUESTS_MAX} guests, and waits for at most as many"),
            ));
        }
        let given = [
            (self.domain.is_some(), "domain", "a failure domain", "apart"),
            (self.label.is_some(), "label", "a label", "hosts"),
            (!self.after.is_empty(), "after", "a guest to wait for", "order"),
            (self.waits_for_agent, "waitForAgent", "the wait for a guest agent", "order"),
            (self.delay.is_some(), "delayMs", "a delay", "order"),
            (self.timeout.is_some(), "timeoutMs", "a timeout", "order"),
        ];
        match given.into_iter().find(|(is_given, _, _, owner)| *is_given && *owner != kind) {
            Some((_, field, what, owner)) => {
                Err(invalid(field, format!("{what} belongs to a rule of kind {owner}, and this is {kind}")))
            }
            None => Ok(()),
        }
    }
}

/// An operation on one rule.
#[derive(Debug, Clone)]
pub enum RuleOperation {
    /// Creates or replaces it.
    Set(RuleValues),
    Delete,
}

impl RuleOperation {
    pub async fn run(self, context: &mut Context, id: &RuleId) -> Result<Outcome, Failure> {
        require_version(&mut context.client).await?;
        match self {
            Self::Set(values) => set(context, id, &values).await,
            Self::Delete => {
                let change = Change::Placement(PlacementChange::RuleDelete(id.clone()));
                if find(&mut context.client, id).await?.is_none() && !context.is_replay(&change).await? {
                    let message = format!("rule {id} is not known; 'quorumfence rule list' shows the known ones");
                    return Err(Failure::new(Exit::NotFound, message));
                }
                context.commit(change).await?;
                context.done(format!("rule {id} deleted"))
            }
        }
    }
}

async fn set(context: &mut Context, id: &RuleId, values: &RuleValues) -> Result<Outcome, Failure> {
    values.check()?;
    let mut ids = BTreeMap::new();
    let mut names = BTreeMap::new();
    for (field, written) in [("guests", &values.guests), ("after", &values.after)] {
        for text in written {
            let guest: Guest = text.parse().map_err(|why: String| invalid(field, why))?;
            let row = guest.find(&mut context.client).await.map_err(|failure| failure.at(field))?;
            ids.insert(text.as_str(), row.id);
            names.insert(row.id, row.name);
        }
    }
    let rule = values.rule(id.clone(), |text| Ok(ids[text]))?;
    let mut message = format!("rule {id} set: {}", rule.describe(|guest| names[guest].clone()));
    context.commit(Change::Placement(PlacementChange::RuleSet(rule))).await?;
    // The change is made, so a failure to read it back is not the operation's.
    if let Some(why) = find(&mut context.client, id).await.ok().flatten().and_then(|rule| rule.broken) {
        message += &format!(
            "; it is broken now, because {why}. No guest moves by itself; use 'quorumfence instance move GUEST'"
        );
    }
    context.done(message)
}

async fn find(client: &mut Client, id: &RuleId) -> Result<Option<RuleView>, Failure> {
    Ok(read::rules(client, false).await?.into_iter().find(|view| view.rule.id == *id))
}

/// An older controller does not know these calls at all, and could not say why.
pub(super) async fn require_version(client: &mut Client) -> Result<(), Failure> {
    if read::cluster(client).await?.version < Version::PLANS_PLACEMENT {
        return Err(Rejected::NeedsVersion(Version::PLANS_PLACEMENT).into());
    }
    Ok(())
}
