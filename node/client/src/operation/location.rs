//! Operations on locations.

use quorumfence_machine::{
    Change, Inheritable, LocationId, LocationPolicy, PolicyChange, PolicyEvent, PolicyField, Segment,
};

use super::segment::fields;
use super::{Context, Outcome, read};
use crate::{Exit, Failure};

/// An operation on one location. What its values leave out has the default, or stays.
#[derive(Debug, Clone, Copy)]
pub enum LocationOperation {
    Create(Inheritable),
    Set(Inheritable),
    Delete,
}

impl LocationOperation {
    pub async fn run(self, context: &mut Context, id: &LocationId) -> Result<Outcome, Failure> {
        match self {
            Self::Create(values) => create(context, id, values).await,
            Self::Set(values) => set(context, id, values).await,
            Self::Delete => delete(context, id).await,
        }
    }
}

async fn create(context: &mut Context, id: &LocationId, values: Inheritable) -> Result<Outcome, Failure> {
    let Segment { failure_threshold, evacuation_enabled, .. } = Segment::default();
    let usual = LocationPolicy { id: id.clone(), enabled: true, failure_threshold, evacuation_enabled };
    context.commit(Change::Policy(PolicyChange::LocationCreate(patched(usual, values)))).await?;
    context.done(format!("location {id} created"))
}

async fn set(context: &mut Context, id: &LocationId, patch: Inheritable) -> Result<Outcome, Failure> {
    let change = Change::Policy(PolicyChange::Location { location: id.clone(), patch });
    context.identify(&change);
    context.refuse_repetition().await?;
    let known = find(context, id).await?;
    if let Some(effect) = lost_protection(patch) {
        let exception = "Segments with their own value are not affected.";
        context.confirm(id, &format!("When a host of location {id} dies, {effect}. {exception}"))?;
    }
    let mut message = PolicyEvent::Location(patched(known, patch)).to_string();
    for Segment { id: segment, policy, .. } in read::segments(&mut context.client, false).await? {
        if policy.location.as_ref() == Some(id) && !policy.own.is_disjoint(&fields(patch)) {
            message += &format!("; segment {segment} keeps its own value");
            if patch.enabled == Some(false) && policy.enabled && policy.own.contains(&PolicyField::Enabled) {
                message += ", so its hosts can still be fenced";
            }
        }
    }
    context.commit(change).await?;
    context.done(message)
}

async fn delete(context: &mut Context, id: &LocationId) -> Result<Outcome, Failure> {
    let change = Change::Policy(PolicyChange::LocationDelete(id.clone()));
    if let Err(failure) = find(context, id).await
        && (failure.exit != Exit::NotFound || !context.is_replay(&change).await?)
    {
        return Err(failure);
    }
    context.confirm(id, &format!("Location {id} and its policy are forgotten."))?;
    context.commit(change).await?;
    context.done(format!("location {id} deleted"))
}

/// Returns what then happens to a dead host, if the values switch protection off.
pub(super) fn lost_protection(values: Inheritable) -> Option<&'static str> {
    if values.enabled == Some(false) {
        return Some("it is not fenced and its instances stay down");
    }
    (values.evacuation_enabled == Some(false)).then_some("its instances stay down")
}

/// Returns a location that exists, or that a dry run would have created.
pub(super) async fn find(context: &mut Context, id: &LocationId) -> Result<LocationPolicy, Failure> {
    let mut known = read::locations(&mut context.client, false).await?;
    for change in &context.assumed {
        if let Change::Policy(PolicyChange::LocationCreate(location)) = change {
            known.push(location.clone());
        }
    }
    known.into_iter().find(|location| location.id == *id).ok_or_else(|| {
        let message = format!("location {id} is not known; 'quorumfence location list' shows the known ones");
        Failure::new(Exit::NotFound, message).at("location")
    })
}

fn patched(location: LocationPolicy, patch: Inheritable) -> LocationPolicy {
    LocationPolicy {
        id: location.id,
        enabled: patch.enabled.unwrap_or(location.enabled),
        failure_threshold: patch.failure_threshold.unwrap_or(location.failure_threshold),
        evacuation_enabled: patch.evacuation_enabled.unwrap_or(location.evacuation_enabled),
    }
}
