//! Samples of a rotation of the cluster key.

use quorumfence_machine::{
    Change, Event, KeyId, KeyRotation, KeyStage, KeyStep, Record, Resealed, SealedPlace, StateKind,
};

use super::{CONTROLLER, INSTANCE, host};

const KEY: KeyId = KeyId(*b"key-aaaa");

pub(super) fn changes() -> [Change; 5] {
    let places = [
        SealedPlace::Devices(host()),
        SealedPlace::Target("pager".parse().expect("a name")),
        SealedPlace::Authority,
        SealedPlace::Definition(INSTANCE),
        SealedPlace::StateCopy((INSTANCE, StateKind::Tpm)),
    ];
    let values = places.map(|place| Resealed { place, was: 4711, sealed: b"sealed again".into() });
    let steps = [
        KeyStep::Begin,
        KeyStep::Offer { controller: CONTROLLER, key: KEY },
        KeyStep::Ready { controller: CONTROLLER, key: KEY, stage: KeyStage::Distributing },
        KeyStep::Advance { key: KEY, stage: KeyStage::Resealing },
        KeyStep::Reseal(values.into()),
    ];
    steps.map(Change::Key)
}

pub(super) fn events() -> [Event; 2] {
    [
        Event::KeyRotated { stage: KeyStage::Distributing, key: None },
        Event::KeyRotated { stage: KeyStage::Finished, key: Some(KEY) },
    ]
}

pub(super) fn records() -> [Record; 1] {
    let next = Some(KeyId(*b"key-bbbb"));
    [Record::KeyRotation(KeyRotation {
        key: Some(KEY),
        next,
        stage: KeyStage::Distributing,
        ready: [CONTROLLER].into(),
    })]
}
