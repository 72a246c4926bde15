//! Tag retries for instances whose opt-in the survey could not read.
//!
//! An unreadable tag is neither a yes nor a no. Such an instance gets no intent and no concurrency slot until a
//! separate read succeeds.

use std::cmp::Reverse;

use super::{EvacuationStage, Evacuee, and_finished, down, may_begin};
use crate::event::Event;
use crate::id::InstanceId;
use crate::openstack::evacuation::{NovaInstance, Stay};
use crate::outcome::Outcome;
use crate::reply::{Rejected, Reply};
use crate::segment::Platform;
use crate::state::State;
use crate::state::apply::Effect;
use crate::time::ClusterTime;
use crate::token::Token;
use crate::work::{TagsWork, Work};

/// Instances whose tags are read at once, over all hosts: a Glance that is slow is not helped by more.
const READS_MAX: usize = 8;

impl Evacuee {
    /// Returns why an instance would stay if its host were fenced now, and Nova went on answering as it did.
    pub fn would_stay(instance: &NovaInstance, platform: Platform) -> Option<Stay> {
        Self::of(instance, platform).stays().or(instance.tags_unread.then_some(Stay::TagsUnread))
    }

    /// Returns whether it is due and known to take part: for no other one is Nova called, or a reserved host consumed.
    pub(super) fn needs_target(&self) -> bool {
        self.is_due() && !self.waits_for_tags()
    }

    /// Returns whether only its unread tags keep it from being moved.
    fn waits_for_tags(&self) -> bool {
        self.instance.tags_unread && !self.is_wanted && self.is_due()
    }
}

/// Returns the tags that are to be read, those first that were asked for longest ago.
pub(super) fn work(state: &State) -> impl Iterator<Item = Work> {
    let open = state.evacuations.values().filter(|row| may_begin(state, row));
    let all = open.flat_map(|row| row.evacuees.values().map(move |evacuee| (row, evacuee)));
    let mut waiting: Vec<_> = all.filter(|(_, evacuee)| evacuee.waits_for_tags()).collect();
    waiting.sort_by_key(|(_, evacuee)| (evacuee.not_before, Reverse(evacuee.instance.priority), evacuee.instance.id));
    waiting.into_iter().take(READS_MAX).map(|(row, evacuee)| {
        let (token, instance, host) = (row.fence, evacuee.instance.id, row.host.clone());
        Work::Tags(TagsWork { token, instance, host, not_before: evacuee.not_before })
    })
}

/// Applies the result of a tag read. After a yes the instance is scheduled as if new; a no is final.
pub(in crate::state) fn tags_read(
    state: &mut State,
    token: Token,
    id: InstanceId,
    takes_part: &Outcome<bool>,
) -> Effect {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let settings = state.settings();
    let row = state.evacuations.get_mut(&token).ok_or(Rejected::NoParent(token.0))?;
    let evacuee = row.evacuees.get_mut(&id).filter(|row| row.waits_for_tags()).ok_or(Rejected::NoAssignment(id))?;
    let why = match takes_part {
        Outcome::Observed(true) => {
            (evacuee.is_wanted, evacuee.stage, evacuee.told) = (true, EvacuationStage::Waiting, None);
            (evacuee.failures, evacuee.not_before) = (0, ClusterTime::default());
            return Ok((Reply::Done, Vec::new()));
        }
        Outcome::Observed(false) => Stay::NotOptedIn,
        Outcome::Refused(_) | Outcome::Unknown(_) => Stay::TagsUnread,
    };
    let emits_event = evacuee.failed(why, &settings, clock);
    let stays = Event::InstanceStays { instance: id, host: row.host.clone(), token, why };
    down::result(state, token, id);
    Ok((Reply::Done, if emits_event { and_finished(state, token, stays) } else { Vec::new() }))
}
