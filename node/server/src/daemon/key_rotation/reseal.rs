//! Seals with the present cluster key what an earlier one has sealed.

use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{AgentReport, Resealed};

use crate::sealed::SealedValue;

/// A batch ends with the value that takes it past this size. Small entries do not hold up a fence behind them.
const BATCH_BYTES: usize = 256 << 10;

/// Takes values from the end of the list, until those that need it make up one log entry.
pub(super) fn take_batch(keys: &ClusterKey, values: &mut Vec<SealedValue>) -> Vec<Resealed> {
    let present = keys.only(keys.id()).expect("no key is ever dropped");
    let mut batch = Vec::new();
    let mut bytes = 0;
    while bytes < BATCH_BYTES
        && let Some(value) = values.pop()
    {
        if value.opens_with(&present) {
            continue;
        }
        match value.seal_again(keys) {
            Ok(sealed) => {
                bytes += sealed.len();
                batch.push(Resealed { place: value.place(), was: Resealed::fingerprint(value.bytes()), sealed });
            }
            // No key opens it, so it tells nothing to the holder of an old one either. The assessment reports it.
            Err(error) => tracing::warn!(place = ?value.place(), %error, "a sealed value is left as it is"),
        }
    }
    batch
}

/// Seals the definitions in a report with the present key.
pub(super) fn report(keys: &ClusterKey, report: &mut AgentReport) {
    for row in report.instances.iter_mut().filter(|row| !row.omits_definition()) {
        if let Ok(definition) = keys.open_definition(row.id, &row.definition) {
            row.definition = keys.compress_and_seal_definition(row.id, &definition).into();
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_drivers::secret;
    use quorumfence_machine::{
        Actor, Change, ClusterId, Command, InstanceId, KeyStep, LogIndex, Record, Settings, State, StateCopy,
        StateData, StateKind, Version,
    };

    use super::*;
    use crate::sealed::{describe_unreadable, sealed_values};

    fn key(byte: u8) -> ClusterKey {
        ClusterKey::from_bytes(&[byte; 32]).unwrap()
    }

    fn apply(state: &mut State, change: Change) {
        let by = Actor::Operator("ada".into());
        let command = Command { by, wall: Default::default(), clock: Default::default(), request: None, change };
        state.apply(LogIndex(1), &command).reply.unwrap();
    }

    #[test]
    fn copies_of_tpm_state_get_the_new_key_in_entries_of_limited_size() {
        let copy = |number: u8| StateCopy {
            instance: InstanceId([number; 16]),
            kind: StateKind::Tpm,
            digest: [number; 32],
            data: StateData(vec![number; BATCH_BYTES / 2].into()),
        };
        // The first has the new key already, and no key of this cluster opens the last.
        let sealed = [(0, 2), (1, 1), (2, 1), (3, 1), (4, 9)];
        let records = sealed.map(|(number, with)| Record::StateCopy(key(with).seal_state(&copy(number), [number; 24])));
        let mut state = State::from_records(records);
        let create = Change::ClusterCreate {
            cluster: ClusterId([1; 16]),
            name: "lab".into(),
            address: "a:1".into(),
            settings: Settings::default(),
            version: Version::NEWEST,
        };
        apply(&mut state, create);
        let keys = key(1);
        keys.switch_to(&key(2));

        let mut values = sealed_values(&state);
        for expected in [2, 1] {
            let batch = take_batch(&keys, &mut values);
            assert_eq!(batch.len(), expected);
            apply(&mut state, Change::Key(KeyStep::Reseal(batch)));
        }
        assert!(values.is_empty());
        let opened = Vec::from_iter(state.state_copies().filter_map(|sealed| key(2).open_state(sealed).ok()));
        assert_eq!(opened, [0, 1, 2, 3].map(copy));
        let nonces = Vec::from_iter(state.state_copies().map(|sealed| secret::nonce_of(&sealed.data.0).unwrap()[0]));
        assert_eq!(nonces, [0, 1, 2, 3, 4]);
        assert_eq!(take_batch(&keys, &mut sealed_values(&state)), []);
        let left =
            format!("1 of 5 stored secrets, such as the TPM state or UEFI variables of guest {}", copy(4).instance);
        assert_eq!(describe_unreadable(&sealed_values(&state), &keys), Some(left));
    }
}
