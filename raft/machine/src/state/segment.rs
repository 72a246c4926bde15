//! The commands that create, change and delete segments. Patches of their policy are in `location.rs`.

mod limits;
mod membership;

use std::collections::BTreeSet;

pub(super) use self::limits::check;
use self::limits::{check_label, invalid_placement};
pub(super) use self::membership::{change_platform, is_needed, place, release};
use super::apply::Effect;
use super::{State, location};
use crate::event::Event;
use crate::guest::Placement;
use crate::id::SegmentId;
use crate::location::PolicyField;
use crate::openstack::rules::Rules;
use crate::reply::{Rejected, Reply};
use crate::segment::{Label, RecoveryMethod, Segment};
use crate::time::WallMillis;

pub(super) fn create(state: &mut State, segment: &Segment) -> Effect {
    if state.segments.contains(&segment.id) {
        return Err(Rejected::SegmentExists(segment.id.clone()));
    }
    let segment = location::inherited(state, segment.clone())?;
    check(&segment)?;
    check_api_name(state, &segment.id, &segment.label)?;
    state.segments.insert(segment.id.clone(), segment.clone());
    Ok((Reply::Done, vec![Event::SegmentCreated { segment: segment.id.clone() }]))
}

pub(super) fn change_placement(
    state: &mut State,
    id: &SegmentId,
    overcommit_percent: Option<u32>,
    shared_storage: Option<&BTreeSet<String>>,
) -> Effect {
    let mut segment = state.segments.get(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?.clone();
    let placement = Placement {
        overcommit_percent: overcommit_percent.unwrap_or(segment.placement.overcommit_percent),
        shared_storage: shared_storage.unwrap_or(&segment.placement.shared_storage).clone(),
    };
    *segment.placement = placement.clone();
    if let Some((_key, why)) = invalid_placement(&segment) {
        return Err(Rejected::Invalid(why));
    }
    state.segments.insert(id.clone(), segment);
    Ok((Reply::Done, vec![Event::PlacementChanged { segment: id.clone(), placement }]))
}

/// Refuses a name that another segment has in the Masakari API.
fn check_api_name(state: &State, id: &SegmentId, label: &Label) -> Result<(), Rejected> {
    let name = label.alias.name.as_deref().unwrap_or(id.as_str());
    if let Some(other) = state.segments.values().find(|other| other.id != *id && other.api_name() == name) {
        return Err(Rejected::SegmentExists(other.id.clone()));
    }
    Ok(())
}

/// Switches a segment's evacuation on or off, and notes the time of the change in its label.
pub(super) fn switch(state: &mut State, wall: WallMillis, id: &SegmentId, evacuation_enabled: bool) -> Effect {
    let segment = state.segments.get(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?;
    let label = Label { changed: Some(wall), ..segment.label.clone() };
    change(state, id, Some(evacuation_enabled), &label)
}

/// Replaces a segment's label, and switches its evacuation if a value is given.
pub(super) fn change(state: &mut State, id: &SegmentId, evacuation_enabled: Option<bool>, label: &Label) -> Effect {
    check_label(label)?;
    check_api_name(state, id, label)?;
    let segment = state.segments.get_mut(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?;
    if let Some(is_enabled) = evacuation_enabled {
        segment.evacuation_enabled = is_enabled;
        if segment.policy.location.is_some() {
            // Otherwise the next change of the location would overwrite the value.
            segment.policy.own.insert(PolicyField::Evacuation);
        }
    }
    segment.label = label.clone();
    let evacuation_enabled = segment.evacuation_enabled;
    Ok((Reply::Done, vec![Event::SegmentChanged { segment: id.clone(), evacuation_enabled }]))
}

pub(super) fn change_recovery(
    state: &mut State,
    id: &SegmentId,
    method: Option<RecoveryMethod>,
    rules: Option<&Rules>,
) -> Effect {
    let known = state.segments.get(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?;
    let method = method.unwrap_or(known.method);
    let rules = rules.unwrap_or(&known.rules).clone();
    let segment = Segment { method, rules: rules.clone(), ..known.clone() };
    check(&segment)?;
    state.segments.insert(id.clone(), segment);
    Ok((Reply::Done, vec![Event::RecoveryChanged { segment: id.clone(), method, rules }]))
}

/// Deletes an empty segment. Hosts are never released implicitly, because they would lose their fencing levels.
pub(super) fn delete(state: &mut State, id: &SegmentId) -> Effect {
    let hosts = state.hosts.values().filter(|host| host.segment() == Some(id)).count();
    if hosts > 0 {
        return Err(Rejected::Conflict(format!("segment {id} has {hosts} host(s); take them out of it first")));
    }
    state.segments.remove(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?;
    state.segment_definitions.remove(id);
    state.segment_switches.remove(id);
    Ok((Reply::Done, vec![Event::SegmentDeleted { segment: id.clone() }]))
}
