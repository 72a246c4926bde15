//! Conversions of the rotation of the cluster key.

use quorumfence_machine::{
    ControllerId, Event, InstanceId, KeyId, KeyRotation, KeyStage, KeyStep, Resealed, SealedPlace,
};

use super::{Error, fixed, list, missing, name, number, plain_enum, sorted, uuid};
use crate::pb;
use crate::pb::key_step::{Advance, Kind, Offer, Ready, Reseal};
use crate::pb::resealed::{Place, StateFile};

plain_enum!(KeyStage { Distributing, Resealing, Finished });

/// Returns the fingerprint of a cluster key.
pub fn key_id(bytes: Vec<u8>, field: &str) -> Result<KeyId, Error> {
    fixed(bytes, field).map(KeyId)
}

fn optional_key_id(bytes: Option<Vec<u8>>, field: &str) -> Result<Option<KeyId>, Error> {
    bytes.map(|bytes| key_id(bytes, field)).transpose()
}

fn stage_number(stage: KeyStage) -> i32 {
    pb::KeyStage::from(stage).into()
}

fn stage_of(stage: i32, field: &str) -> Result<KeyStage, Error> {
    number::<pb::KeyStage, _>(stage, field)
}

pub(super) fn event_message(stage: KeyStage, key: Option<KeyId>) -> pb::KeyRotated {
    pb::KeyRotated { stage: stage_number(stage), key: key.map(|key| key.0.into()) }
}

pub(super) fn event(message: pb::KeyRotated) -> Result<Event, Error> {
    Ok(Event::KeyRotated { stage: stage_of(message.stage, "stage")?, key: optional_key_id(message.key, "key")? })
}

impl From<KeyRotation> for pb::KeyRotation {
    fn from(KeyRotation { key, next, stage, ready }: KeyRotation) -> Self {
        Self {
            key: key.map(|key| key.0.into()),
            next: next.map(|key| key.0.into()),
            stage: stage_number(stage),
            ready: ready.into_iter().map(|controller| controller.0).collect(),
        }
    }
}

impl TryFrom<pb::KeyRotation> for KeyRotation {
    type Error = Error;

    fn try_from(pb::KeyRotation { key, next, stage, ready }: pb::KeyRotation) -> Result<Self, Error> {
        Ok(Self {
            key: optional_key_id(key, "key")?,
            next: optional_key_id(next, "next")?,
            stage: stage_of(stage, "stage")?,
            ready: sorted(ready, "ready")?.into_iter().map(ControllerId).collect(),
        })
    }
}

impl From<KeyStep> for pb::KeyStep {
    fn from(step: KeyStep) -> Self {
        let kind = match step {
            KeyStep::Begin => Kind::Begin(pb::Unit {}),
            KeyStep::Offer { controller, key } => Kind::Offer(Offer { controller: controller.0, key: key.0.into() }),
            KeyStep::Ready { controller, key, stage } => {
                Kind::Ready(Ready { controller: controller.0, key: key.0.into(), stage: stage_number(stage) })
            }
            KeyStep::Advance { key, stage } => Kind::Advance(Advance { key: key.0.into(), stage: stage_number(stage) }),
            KeyStep::Reseal(values) => Kind::Reseal(Reseal { values: values.into_iter().map(Into::into).collect() }),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::KeyStep> for KeyStep {
    type Error = Error;

    fn try_from(message: pb::KeyStep) -> Result<Self, Error> {
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Begin(pb::Unit {}) => Self::Begin,
            Kind::Offer(Offer { controller, key }) => {
                Self::Offer { controller: ControllerId(controller), key: key_id(key, "offer.key")? }
            }
            Kind::Ready(Ready { controller, key, stage }) => Self::Ready {
                controller: ControllerId(controller),
                key: key_id(key, "ready.key")?,
                stage: stage_of(stage, "ready.stage")?,
            },
            Kind::Advance(Advance { key, stage }) => {
                Self::Advance { key: key_id(key, "advance.key")?, stage: stage_of(stage, "advance.stage")? }
            }
            Kind::Reseal(Reseal { values }) => Self::Reseal(list(values, "reseal.values")?),
        })
    }
}

impl From<Resealed> for pb::Resealed {
    fn from(Resealed { place, was, sealed }: Resealed) -> Self {
        let place = match place {
            SealedPlace::Devices(host) => Place::Devices(host.into()),
            SealedPlace::Target(target) => Place::Target(target.into()),
            SealedPlace::Authority => Place::Authority(pb::Unit {}),
            SealedPlace::Definition(instance) => Place::Definition(instance.0.into()),
            SealedPlace::StateCopy((instance, kind)) => {
                Place::StateCopy(StateFile { instance: instance.0.into(), kind: pb::StateKind::from(kind).into() })
            }
        };
        Self { place: Some(place), was: was.to_be_bytes().into(), sealed }
    }
}

impl TryFrom<pb::Resealed> for Resealed {
    type Error = Error;

    fn try_from(pb::Resealed { place, was, sealed }: pb::Resealed) -> Result<Self, Error> {
        let place = match place.ok_or_else(|| missing("place"))? {
            Place::Devices(host) => SealedPlace::Devices(name(host, "devices")?),
            Place::Target(target) => SealedPlace::Target(name(target, "target")?),
            Place::Authority(pb::Unit {}) => SealedPlace::Authority,
            Place::Definition(instance) => SealedPlace::Definition(InstanceId(uuid(instance, "definition")?)),
            Place::StateCopy(StateFile { instance, kind }) => SealedPlace::StateCopy((
                InstanceId(uuid(instance, "state_copy.instance")?),
                number::<pb::StateKind, _>(kind, "state_copy.kind")?,
            )),
        };
        Ok(Self { place, was: u128::from_be_bytes(fixed(was, "was")?), sealed })
    }
}
