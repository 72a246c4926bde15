//! Changes a host's labels.

use quorumfence_machine::{Change, HostId, HostLabel, LabelText, Labels, PlacementChange};
use serde::Serialize;

use super::rule::require_version;
use super::{Context, Outcome, canonical_text, read};
use crate::{Exit, Failure};

/// A change of a host's labels.
#[derive(Debug, Clone, Serialize)]
pub enum LabelOperation {
    /// These are all of them.
    Replace(Labels),
    /// The others stay.
    Edit { set: Labels, remove: Vec<LabelText> },
}

/// Parses labels that are written `key=value`.
pub fn parse(texts: &[String]) -> Result<Labels, Failure> {
    let mut labels = Labels::new();
    for text in texts {
        let invalid = |why| Failure::new(Exit::Usage, why).at("labels");
        let HostLabel { key, value } = text.parse().map_err(invalid)?;
        if labels.insert(key.clone(), value.clone()).is_some_and(|other| other != value) {
            return Err(invalid(format!("the label {key} is given two values; a host has one for each key")));
        }
    }
    Ok(labels)
}

impl LabelOperation {
    pub async fn run(self, context: &mut Context, host: &HostId) -> Result<Outcome, Failure> {
        context.identity.get_or_insert_with(|| canonical_text(&format!("host label {host}"), &self).into());
        context.refuse_repetition().await?;
        require_version(&mut context.client).await?;
        let labels = match self {
            Self::Replace(labels) => labels,
            Self::Edit { set, remove } => {
                let mut labels = read::host_record(&read::host(&mut context.client, host).await?)?.life.0.labels.0;
                labels.retain(|key, _| !remove.contains(key));
                labels.extend(set);
                labels
            }
        };
        let written = if labels.is_empty() {
            "no labels".into()
        } else {
            format!("the labels {}", HostLabel::written(&labels).join(", "))
        };
        context.commit(Change::Placement(PlacementChange::Labels { host: host.clone(), labels })).await?;
        let mut message = format!("host {host} has {written}");
        // The change is made, so a failure to read its effect is not the operation's.
        for rule in read::rules(&mut context.client, false).await.unwrap_or_default() {
            if let Some(why) = rule.broken.filter(|_| rule.label.is_some() || rule.domain.is_some()) {
                message += &format!("; rule {} is broken: {why}", rule.name);
            }
        }
        context.done(message)
    }
}
