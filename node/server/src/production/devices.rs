//! Fencing driver factory: unseals an enrolled device's secrets and builds its driver.

use std::sync::Arc;

use quorumfence_drivers::fencing::ipmi::SUITE_OPTION;
use quorumfence_drivers::fencing::{self, DeviceConfig, LocalSettings, Registration};
use quorumfence_drivers::lab::Laboratory;
use quorumfence_drivers::order::Blocklists;
use quorumfence_drivers::secret::{self, ClusterKey, Purpose, SealedSecret, SecretPart};
use quorumfence_drivers::store::ceph::CephBlocklists;
use quorumfence_machine::{Device, Doubt, Driver, HostId, Outcome, Refusal};
use quorumfence_node_core::environment::Devices;

/// Makes drivers with the cluster key, which never leaves this node.
#[derive(Debug, Clone)]
pub struct SealedDevices {
    key: Arc<ClusterKey>,
    local: Arc<LocalSettings>,
    /// The simulated BMCs of the embedded demo. A daemon never has any.
    laboratory: Option<Laboratory>,
}

impl SealedDevices {
    /// Takes the key that opens the passwords.
    pub fn new(key: ClusterKey, local: LocalSettings) -> Self {
        Self { key: Arc::new(key), local: Arc::new(local), laboratory: None }
    }

    pub(crate) fn with_laboratory(self, laboratory: Option<Laboratory>) -> Self {
        Self { laboratory, ..self }
    }
}

impl Devices for SealedDevices {
    type Device = fencing::Device;

    fn device(&self, host: &HostId, device: &Device) -> Outcome<fencing::Device> {
        if device.driver == Driver::Laboratory {
            return match &self.laboratory {
                Some(laboratory) => Outcome::Observed(laboratory.bmc(host).into()),
                None => Outcome::Refused(Refusal::Unsupported),
            };
        }
        let mut config = match unsealed(&self.key, host, device) {
            Ok(config) => config,
            Err(error) => {
                tracing::error!(%host, device = device.name(), %error, "a fencing device's password cannot be opened here; if no controller can, enrol the host again");
                // Another controller may have the key that it was sealed with.
                return Outcome::Unknown(Doubt::Internal);
            }
        };
        config.options.extend(device.suite.map(|suite| (SUITE_OPTION.into(), suite.to_string())));
        let built = Registration::find(device.driver_name()).and_then(|driver| (driver.build)(&config, &self.local));
        Outcome::Observed(built.unwrap_or_else(fencing::Device::unusable))
    }

    fn blocklists(&self) -> Option<&dyn Blocklists> {
        Some(&CephBlocklists)
    }
}

/// Returns a device's configuration with its secrets opened.
pub(crate) fn unsealed(key: &ClusterKey, host: &HostId, device: &Device) -> Result<DeviceConfig, secret::Error> {
    let open =
        |part, sealed: &[u8]| key.open(&Purpose { host, address: &device.address, part }, &SealedSecret(sealed.into()));
    let secrets = device.details.sealed_secrets.iter();
    Ok(DeviceConfig {
        address: device.address.clone(),
        user: device.user.clone(),
        password: open(SecretPart::Password, &device.sealed_password)?,
        options: device.details.options.clone(),
        secrets: secrets
            .map(|(name, sealed)| Ok((name.clone(), open(SecretPart::Option(name), sealed)?)))
            .collect::<Result<_, _>>()?,
    })
}

#[cfg(test)]
mod tests {
    use quorumfence_drivers::secret::Secret;

    use super::*;

    fn key(byte: u8) -> ClusterKey {
        ClusterKey::from_bytes(&[byte; 32]).expect("a key's length")
    }

    fn host(name: &str) -> HostId {
        name.parse().expect("a name")
    }

    fn sealed_for(name: &str) -> Device {
        let address = "192.0.2.1:623";
        let purpose = Purpose { host: &host(name), address, part: SecretPart::Password };
        let sealed = key(1).seal(&purpose, &Secret::new("s3cret"), [9; 24]).expect("it is short");
        Device {
            driver: Driver::Ipmi,
            address: address.into(),
            user: "admin".into(),
            sealed_password: sealed.0,
            suite: Some(17),
            identity: None,
            details: Default::default(),
        }
    }

    fn outcome(devices: &SealedDevices, name: &str, device: &Device) -> Outcome<()> {
        devices.device(&host(name), device).map(|_| ())
    }

    #[test]
    fn a_password_opens_only_with_its_key_and_for_its_host_and_address() {
        let device = sealed_for("host1");
        let moved = Device { address: "192.0.2.2:623".into(), ..device.clone() };
        assert_eq!(
            outcome(&SealedDevices::new(key(1), LocalSettings::default()), "host1", &device),
            Outcome::Observed(())
        );
        let refused = Outcome::Unknown(Doubt::Internal);
        assert_eq!(outcome(&SealedDevices::new(key(2), LocalSettings::default()), "host1", &device), refused);
        assert_eq!(outcome(&SealedDevices::new(key(1), LocalSettings::default()), "host2", &device), refused);
        assert_eq!(outcome(&SealedDevices::new(key(1), LocalSettings::default()), "host1", &moved), refused);
    }

    #[test]
    fn a_laboratory_device_is_refused() {
        let device = Device { driver: Driver::Laboratory, ..sealed_for("host1") };
        assert_eq!(
            outcome(&SealedDevices::new(key(1), LocalSettings::default()), "host1", &device),
            Outcome::Refused(Refusal::Unsupported)
        );
    }
}
