//! Conversions of partial failures and of the reactions to them.

use std::collections::BTreeSet;

use quorumfence_machine::protection::PartialOutlook;
use quorumfence_machine::{
    BootId, ClusterTime, FailureSigns, GuestWait, HostId, InstanceId, LogIndex, Millis, PartialFailure,
    PartialFailures, PastReaction, Reaction, ReactionOptions, ReactionOrders, ReactionPatch, ReactionStage,
    ReactionStep,
};

use super::guest::{ids, set};
use super::servers::bytes_of;
use super::{Error, list, missing, name, number, optional, plain_enum, required, sorted_map, uuid};
use crate::pb;

plain_enum!(PartialFailure { Uplink, Storage, Frozen });
plain_enum!(ReactionEvent { Noticed, Hurried, Began, Fences, GaveUp, Ended });

fn hosts(names: Vec<String>, field: &str) -> Result<BTreeSet<HostId>, Error> {
    set(names, field, |text| name(text, ""))
}

impl From<PartialFailures> for pb::PartialFailures {
    fn from(PartialFailures(failures): PartialFailures) -> Self {
        Self { failures: failures.into_iter().map(|failure| pb::PartialFailure::from(failure).into()).collect() }
    }
}

impl TryFrom<pb::PartialFailures> for PartialFailures {
    type Error = Error;
    fn try_from(message: pb::PartialFailures) -> Result<Self, Error> {
        set(message.failures, "failures", |value| number::<pb::PartialFailure, _>(value, "")).map(Self)
    }
}

impl From<ReactionOptions> for pb::ReactionOptions {
    fn from(ReactionOptions { failures, wait }: ReactionOptions) -> Self {
        Self { failures: Some(failures.into()), wait_ms: wait.0 }
    }
}

impl TryFrom<pb::ReactionOptions> for ReactionOptions {
    type Error = Error;
    fn try_from(message: pb::ReactionOptions) -> Result<Self, Error> {
        Ok(Self { failures: required(message.failures, "failures")?, wait: Millis(message.wait_ms) })
    }
}

impl From<ReactionPatch> for pb::ReactionPatch {
    fn from(ReactionPatch { failures, wait }: ReactionPatch) -> Self {
        Self { failures: failures.map(Into::into), wait_ms: wait.map(|wait| wait.0) }
    }
}

impl TryFrom<pb::ReactionPatch> for ReactionPatch {
    type Error = Error;
    fn try_from(message: pb::ReactionPatch) -> Result<Self, Error> {
        Ok(Self { failures: optional(message.failures, "failures")?, wait: message.wait_ms.map(Millis) })
    }
}

impl From<FailureSigns> for pb::FailureSigns {
    fn from(signs: FailureSigns) -> Self {
        Self {
            lost_uplinks: signs.lost_uplinks.into_iter().collect(),
            active_guests: bytes_of(signs.active_guests),
            still_guests: bytes_of(signs.still_guests),
        }
    }
}

impl TryFrom<pb::FailureSigns> for FailureSigns {
    type Error = Error;
    fn try_from(message: pb::FailureSigns) -> Result<Self, Error> {
        Ok(Self {
            lost_uplinks: set(message.lost_uplinks, "lost_uplinks", Ok)?,
            active_guests: ids(message.active_guests, "active_guests")?,
            still_guests: ids(message.still_guests, "still_guests")?,
        })
    }
}

impl From<ReactionOrders> for pb::ReactionOrders {
    fn from(orders: ReactionOrders) -> Self {
        Self {
            watched_guests: bytes_of(orders.watched_guests),
            watched_addresses: orders.watched_addresses.into_iter().collect(),
            stalled_guests: bytes_of(orders.stalled_guests),
        }
    }
}

impl TryFrom<pb::ReactionOrders> for ReactionOrders {
    type Error = Error;
    fn try_from(message: pb::ReactionOrders) -> Result<Self, Error> {
        Ok(Self {
            watched_guests: ids(message.watched_guests, "watched_guests")?,
            watched_addresses: set(message.watched_addresses, "watched_addresses", Ok)?,
            stalled_guests: ids(message.stalled_guests, "stalled_guests")?,
        })
    }
}

impl From<(InstanceId, GuestWait)> for pb::reaction::GuestWait {
    fn from((instance, wait): (InstanceId, GuestWait)) -> Self {
        let targets = wait.targets.into_iter().map(Into::into).collect();
        Self { instance: instance.0.into(), since_ms: wait.since.0, targets }
    }
}

impl TryFrom<pb::reaction::GuestWait> for (InstanceId, GuestWait) {
    type Error = Error;
    fn try_from(message: pb::reaction::GuestWait) -> Result<Self, Error> {
        let wait = GuestWait { since: ClusterTime(message.since_ms), targets: hosts(message.targets, "targets")? };
        Ok((InstanceId(uuid(message.instance, "instance")?), wait))
    }
}

impl From<Reaction> for pb::Reaction {
    fn from(reaction: Reaction) -> Self {
        use pb::reaction::{Stage, Waiting};
        let stage = match reaction.stage {
            ReactionStage::Waiting => Stage::Waiting(Waiting {}),
            ReactionStage::Stopping(since) => Stage::StoppingMs(since.0),
            ReactionStage::Draining(began) => Stage::Draining(began.0),
            ReactionStage::Fencing(at) => Stage::Fencing(at.0),
            ReactionStage::GivenUp(why) => Stage::GivenUp(why),
        };
        Self {
            failure: pb::PartialFailure::from(reaction.failure).into(),
            boot: reaction.boot.0.into(),
            noticed_ms: reaction.noticed.0,
            stage: Some(stage),
            waits: reaction.waits.into_iter().map(Into::into).collect(),
            chosen: bytes_of(reaction.chosen),
            witnesses: reaction.witnesses.into_iter().map(Into::into).collect(),
            is_hurried: reaction.is_hurried,
            has_retried: reaction.has_retried,
        }
    }
}

impl TryFrom<pb::Reaction> for Reaction {
    type Error = Error;
    fn try_from(message: pb::Reaction) -> Result<Self, Error> {
        use pb::reaction::{Stage, Waiting};
        let stage = match message.stage.ok_or_else(|| missing("stage"))? {
            Stage::Waiting(Waiting {}) => ReactionStage::Waiting,
            Stage::StoppingMs(since) => ReactionStage::Stopping(ClusterTime(since)),
            Stage::Draining(began) => ReactionStage::Draining(LogIndex(began)),
            Stage::Fencing(at) => ReactionStage::Fencing(LogIndex(at)),
            Stage::GivenUp(why) => ReactionStage::GivenUp(why),
        };
        Ok(Self {
            failure: number::<pb::PartialFailure, _>(message.failure, "failure")?,
            boot: BootId(uuid(message.boot, "boot")?),
            noticed: ClusterTime(message.noticed_ms),
            stage,
            waits: sorted_map(list(message.waits, "waits")?, "waits")?,
            chosen: ids(message.chosen, "chosen")?,
            witnesses: hosts(message.witnesses, "witnesses")?,
            is_hurried: message.is_hurried,
            has_retried: message.has_retried,
        })
    }
}

impl From<PastReaction> for pb::PastReaction {
    fn from(PastReaction { at, guests }: PastReaction) -> Self {
        Self { at_ms: at.0, guests: bytes_of(guests) }
    }
}

impl TryFrom<pb::PastReaction> for PastReaction {
    type Error = Error;
    fn try_from(message: pb::PastReaction) -> Result<Self, Error> {
        Ok(Self { at: ClusterTime(message.at_ms), guests: ids(message.guests, "guests")? })
    }
}

impl From<ReactionStep> for pb::ReactionStep {
    fn from(step: ReactionStep) -> Self {
        use pb::reaction_step::{Begin, Kind, Plain};
        let kind = match step {
            ReactionStep::Update => Kind::Update(Plain {}),
            ReactionStep::Begin(guests) => Kind::Begin(Begin { guests: bytes_of(guests) }),
            ReactionStep::Escalate => Kind::Escalate(Plain {}),
            ReactionStep::Hurry => Kind::Hurry(Plain {}),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::ReactionStep> for ReactionStep {
    type Error = Error;
    fn try_from(message: pb::ReactionStep) -> Result<Self, Error> {
        use pb::reaction_step::{Begin, Kind, Plain};
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Update(Plain {}) => Self::Update,
            Kind::Begin(Begin { guests }) => Self::Begin(ids(guests, "begin.guests")?),
            Kind::Escalate(Plain {}) => Self::Escalate,
            Kind::Hurry(Plain {}) => Self::Hurry,
        })
    }
}

impl From<(PartialFailure, PartialOutlook)> for pb::PartialOutlook {
    fn from((failure, outlook): (PartialFailure, PartialOutlook)) -> Self {
        use pb::partial_outlook::Kind;
        let kind = match outlook {
            PartialOutlook::NotOptedIn => None,
            PartialOutlook::After(time) => Some(Kind::AfterMs(time.0)),
            PartialOutlook::Blocked(why) => Some(Kind::Blocked(why)),
        };
        Self { failure: pb::PartialFailure::from(failure).into(), kind }
    }
}
