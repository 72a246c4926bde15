//! Rotation of the cluster key.

use crate::command::{Change, Joiner, Role};
use crate::event::Event;
use crate::id::{ControllerId, JoinTokenId};
use crate::key_rotation::{KeyId, KeyStage, KeyStep, Resealed, SealedPlace};
use crate::reply::Rejected;
use crate::state::tests::rig::{Rig, host, instance};
use crate::time::Millis;
use crate::token::LogIndex;
use crate::version::Version;

const FIRST: KeyId = KeyId([1; 8]);
const SECOND: KeyId = KeyId([2; 8]);

fn take(rig: &mut Rig, step: KeyStep) -> Vec<Event> {
    let applied = rig.apply(Change::Key(step));
    assert!(applied.reply.is_ok(), "{:?}", applied.reply);
    applied.events
}

fn ready(rig: &mut Rig, controllers: &[u64], key: KeyId, stage: KeyStage) {
    for controller in controllers {
        take(rig, KeyStep::Ready { controller: ControllerId(*controller), key, stage });
    }
}

/// Controller 3 has offered the first key.
fn offered() -> Rig {
    let mut rig = Rig::green().upgraded();
    let id: JoinTokenId = "controllers".parse().unwrap();
    let secret_hash = [1; 32];
    rig.ok(Change::JoinTokenCreate {
        id: id.clone(),
        secret_hash,
        role: Role::Controller,
        life: Millis(1000),
        uses: 2,
    });
    for address in ["b:7420", "c:7420"] {
        rig.ok(Change::Join { id: id.clone(), secret_hash, joiner: Joiner::Controller { address: address.into() } });
    }
    take(&mut rig, KeyStep::Begin);
    take(&mut rig, KeyStep::Offer { controller: ControllerId(3), key: FIRST });
    rig
}

#[test]
fn a_rotation_needs_its_cluster_version_and_the_end_of_the_last() {
    let begin = Change::Key(KeyStep::Begin);
    assert_eq!(Rig::green().refused(begin.clone()), Rejected::NeedsVersion(Version::ROTATES_KEYS));
    assert!(matches!(offered().refused(begin), Rejected::Conflict(_)));
}

#[test]
fn each_stage_waits_for_every_controller() {
    let mut rig = offered();
    for (stage, next) in [(KeyStage::Distributing, KeyStage::Resealing), (KeyStage::Resealing, KeyStage::Finished)] {
        ready(&mut rig, &[1, 3], FIRST, stage);
        ready(&mut rig, &[2], SECOND, stage);
        ready(&mut rig, &[2], FIRST, next);
        assert_eq!(take(&mut rig, KeyStep::Advance { key: FIRST, stage }), []);
        assert_eq!(rig.state.unready_for_key(), [ControllerId(2)]);

        ready(&mut rig, &[2], FIRST, stage);
        assert_eq!(take(&mut rig, KeyStep::Advance { key: SECOND, stage }), []);
        let reached = Event::KeyRotated { stage: next, key: Some(FIRST) };
        assert_eq!(take(&mut rig, KeyStep::Advance { key: FIRST, stage }), [reached]);
        assert_eq!(take(&mut rig, KeyStep::Advance { key: FIRST, stage }), []);
    }
    let again = Event::KeyRotated { stage: KeyStage::Distributing, key: Some(FIRST) };
    assert_eq!(take(&mut rig, KeyStep::Begin), [again]);
}

#[test]
fn another_key_is_offered_only_when_no_controller_has_the_first() {
    let mut rig = offered();
    let second = KeyStep::Offer { controller: ControllerId(1), key: SECOND };
    take(&mut rig, second.clone());
    assert_eq!(rig.state.key_rotation().unwrap().next, Some(FIRST));

    rig.index += 1;
    rig.state.apply_voters(LogIndex(rig.index), &[1, 2].map(ControllerId).into());
    rig.ok(Change::ControllerRetire { controller: ControllerId(3) });
    assert!(rig.state.needs_next_key());
    take(&mut rig, second);
    assert_eq!(rig.state.key_rotation().unwrap().next, Some(SECOND));
    assert_eq!(rig.state.unready_for_key(), [ControllerId(2)]);
}

#[test]
fn reseal_replaces_only_a_value_that_is_unchanged_since_it_was_read() {
    let mut rig = offered();
    let mut expected_host = rig.state.host(&host(1)).unwrap().clone();
    let mut expected_guest = rig.state.instance(&instance(1)).unwrap().clone();
    let resealed = |place, was: &[u8]| Resealed { place, was: Resealed::fingerprint(was), sealed: b"new".into() };
    let values = |password: &[u8], definition: &[u8]| {
        let of_host = resealed(SealedPlace::Devices(host(1)), password);
        KeyStep::Reseal(vec![of_host, resealed(SealedPlace::Definition(instance(1)), definition)])
    };

    take(&mut rig, values(b"an earlier password", b"an earlier definition"));
    assert_eq!(rig.state.host(&host(1)), Some(&expected_host));
    assert_eq!(rig.state.instance(&instance(1)), Some(&expected_guest));

    let password = &mut expected_host.levels_mut()[0].devices[0].sealed_password;
    take(&mut rig, values(password, expected_guest.definition.as_bytes()));
    *password = b"new".into();
    expected_guest.definition = "new".into();
    assert_eq!(rig.state.host(&host(1)), Some(&expected_host));
    assert_eq!(rig.state.instance(&instance(1)), Some(&expected_guest));
}
