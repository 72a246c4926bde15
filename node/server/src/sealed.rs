//! The values in the replicated state that the cluster key has sealed.

use std::sync::Arc;

use quorumfence_drivers::secret::{self, ClusterKey, Purpose, SealedSecret, SecretPart};
use quorumfence_machine::{HostId, InstanceId, IntegrationId, SealedPlace, State, StateCopy};

/// A sealed value, with what it is bound to.
#[derive(Debug)]
pub enum SealedValue {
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
pub fn sealed_values(state: &State) -> Vec<SealedValue> {
    let mut values = Vec::new();
    values.extend(state.instances().map(|guest| SealedValue::Definition(guest.id, Arc::clone(&guest.definition))));
    values.extend(state.state_copies().cloned().map(SealedValue::StateCopy));
    values.extend(state.notify_targets().map(|target| SealedValue::Target(target.id.clone(), target.sealed.clone())));
    values.extend(state.authority().map(|authority| SealedValue::Authority(authority.signer.sealed_key.clone())));
    for host in state.hosts() {
        for device in host.devices() {
            let options = device.details.sealed_secrets.iter().map(|(name, sealed)| (Some(name.clone()), sealed));
            // The embedded demo's simulated BMCs have no password.
            if device.driver == quorumfence_machine::Driver::Laboratory && device.sealed_password.is_empty() {
                continue;
            }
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

/// Says how many of these values the keys do not open, and names one; `None` if they open all.
pub fn describe_unreadable(values: &[SealedValue], keys: &ClusterKey) -> Option<String> {
    let unreadable = Vec::from_iter(values.iter().filter(|value| !value.opens_with(keys)));
    let example = match unreadable.last()?.place() {
        SealedPlace::Devices(host) => format!("the password of a fencing device of host {host}"),
        SealedPlace::Target(target) => format!("the notification target {target}"),
        SealedPlace::Authority => "the key of the certificate authority".into(),
        SealedPlace::Definition(guest) => format!("the definition of guest {guest}"),
        SealedPlace::StateCopy((guest, _)) => format!("the TPM state or UEFI variables of guest {guest}"),
    };
    Some(format!("{} of {} stored secrets, such as {example}", unreadable.len(), values.len()))
}

fn purpose<'a>(host: &'a HostId, address: &'a str, option: Option<&'a str>) -> Purpose<'a> {
    Purpose { host, address, part: option.map_or(SecretPart::Password, SecretPart::Option) }
}

impl SealedValue {
    pub(crate) fn place(&self) -> SealedPlace {
        match self {
            Self::Device { host, .. } => SealedPlace::Devices(host.clone()),
            Self::Target(id, _) => SealedPlace::Target(id.clone()),
            Self::Authority(_) => SealedPlace::Authority,
            Self::Definition(id, _) => SealedPlace::Definition(*id),
            Self::StateCopy(copy) => SealedPlace::StateCopy(copy.file()),
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Device { sealed, .. } => &sealed.0,
            Self::Target(_, sealed) | Self::Authority(sealed) => sealed,
            Self::Definition(_, sealed) => sealed.as_bytes(),
            Self::StateCopy(copy) => &copy.data.0,
        }
    }

    pub(crate) fn opens_with(&self, key: &ClusterKey) -> bool {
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
    pub(crate) fn seal_again(&self, keys: &ClusterKey) -> Result<Vec<u8>, secret::Error> {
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
