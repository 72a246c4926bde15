//! Finds the values in the state that an earlier cluster key has sealed, and seals them with the present one.

use std::sync::Arc;

use quorumfence_drivers::secret::{self, ClusterKey, Purpose, SealedSecret, SecretPart};
use quorumfence_machine::{AgentReport, HostId, InstanceId, IntegrationId, Resealed, SealedPlace, State, StateCopy};

/// A batch ends with the value that takes it past this size. Small entries do not hold up a fence behind them.
const BATCH_BYTES: usize = 256 << 10;

/// A sealed value, with what it is bound to.
#[derive(Debug)]
pub(super) enum SealedValue {
    /// A device's password, or its secret option of this name.
    Device {
        host: HostId,
        address: String,
        option: Option<String>,
        sealed: SealedSecret,
    },
    Target(IntegrationId, Vec<u8>),
    Authority(Vec<u8>),
    Definition(InstanceId, Arc<str>),
    StateCopy(StateCopy),
}

/// Lists every sealed value. The large ones are shared with the state.
pub(super) fn sealed_values(state: &State) -> Vec<SealedValue> {
    let mut values = Vec::new();
    values.extend(state.instances().map(|guest| SealedValue::Definition(guest.id, Arc::clone(&guest.definition))));
    values.extend(state.state_copies().cloned().map(SealedValue::StateCopy));
    values.extend(state.notify_targets().map(|target| SealedValue::Target(target.id.clone(), target.sealed.clone())));
    values.extend(state.authority().map(|authority| SealedValue::Authority(authority.signer.sealed_key.clone())));
    for host in state.hosts() {
        for device in host.devices() {
            let options = device.details.sealed_secrets.iter().map(|(name, sealed)| (Some(name.clone()), sealed));
            for (option, sealed) in options.chain([(None, &device.sealed_password)]) {
                let sealed = SealedSecret(sealed.clone());
                values.push(SealedValue::Device {
                    host: host.id.clone(),
                    address: device.address.clone(),
                    option,
                    sealed,
                });
            }
        }
    }
    values
}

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
            // No key opens it, so it tells nothing to the holder of an old one either.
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

fn purpose<'a>(host: &'a HostId, address: &'a str, option: Option<&'a str>) -> Purpose<'a> {
    Purpose { host, address, part: option.map_or(SecretPart::Password, SecretPart::Option) }
}

impl SealedValue {
    fn place(&self) -> SealedPlace {
        match self {
            Self::Device { host, .. } => SealedPlace::Devices(host.clone()),
            Self::Target(id, _) => SealedPlace::Target(id.clone()),
            Self::Authority(_) => SealedPlace::Authority,
            Self::Definition(id, _) => SealedPlace::Definition(*id),
            Self::StateCopy(copy) => SealedPlace::StateCopy(copy.file()),
        }
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::Device { sealed, .. } => &sealed.0,
            Self::Target(_, sealed) | Self::Authority(sealed) => sealed,
            Self::Definition(_, sealed) => sealed.as_bytes(),
            Self::StateCopy(copy) => &copy.data.0,
        }
    }

    fn opens_with(&self, key: &ClusterKey) -> bool {
        match self {
            Self::Device { host, address, option, sealed } => {
                key.open(&purpose(host, address, option.as_deref()), sealed).is_ok()
            }
            Self::Target(id, sealed) => key.open_target(id.as_str(), sealed).is_ok(),
            Self::Authority(sealed) => key.open_authority(sealed).is_ok(),
            Self::Definition(id, sealed) => key.open_definition(*id, sealed).is_ok(),
            Self::StateCopy(copy) => key.open_state(copy).is_ok(),
        }
    }

    /// Keeps the nonce, so that nothing takes the value for one that an operator has given anew.
    fn seal_again(&self, keys: &ClusterKey) -> Result<Vec<u8>, secret::Error> {
        let nonce = secret::nonce_of(self.bytes())?;
        Ok(match self {
            Self::Device { host, address, option, sealed } => {
                let purpose = purpose(host, address, option.as_deref());
                keys.seal(&purpose, &keys.open(&purpose, sealed)?, nonce)?.0
            }
            Self::Target(id, sealed) => {
                keys.seal_target(id.as_str(), &keys.open_target(id.as_str(), sealed)?, nonce)?.0
            }
            Self::Authority(sealed) => keys.seal_authority(&keys.open_authority(sealed)?, nonce)?.0,
            // As a report is sealed, so that the next one does not look like a change.
            Self::Definition(id, sealed) => {
                keys.compress_and_seal_definition(*id, &keys.open_definition(*id, sealed)?).into_bytes()
            }
            Self::StateCopy(copy) => keys.seal_state(&keys.open_state(copy)?, nonce).data.0.to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{
        Actor, Change, ClusterId, Command, KeyStep, LogIndex, Record, Settings, StateData, StateKind, Version,
    };

    use super::*;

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
    }
}
