//! Verification of a new or changed fencing device: login, identity and trust (rule 12 in deploy/docs/safety.md).

use std::collections::BTreeMap;
use std::time::Duration;

use quorumfence_drivers::fencing::identity::{is_placeholder, same_machine};
use quorumfence_drivers::fencing::ipmi::SUITE_OPTION;
use quorumfence_drivers::fencing::{ConfigError, DeviceConfig, DeviceError, Discovery, Registration};
use quorumfence_drivers::secret::{Purpose, Secret, SecretPart};
use quorumfence_machine::{
    Added, Budget, Device, DeviceDetails, DeviceStatus, Doubt, Driver, Enrolment, Host, HostId, Outcome, Power,
    Refusal, Rejected, State, SystemUuid, Trust, Version,
};
use quorumfence_node_client::view::enrolment::noun;
use quorumfence_node_core::environment::{self, Environment};
use quorumfence_proto::{convert, pb};
use tokio::time::{Instant, sleep, timeout};

use crate::production::devices::unsealed;
use crate::service::{Error, Node, fences};

/// Time to find a BMC's address by its name.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause before a busy device is asked again.
const BUSY_PAUSE: Duration = Duration::from_secs(1);

/// A device as an operator wants it, with its secrets in clear.
pub(super) struct Draft {
    host: HostId,
    driver: Registration,
    config: DeviceConfig,
    budget: Budget,
    /// The device that it replaces.
    known: Option<Device>,
    pub(super) binds_identity: bool,
    /// Whether a distrusted device gets another chance.
    pub(super) retrusts: bool,
}

fn invalid(error: ConfigError) -> Error {
    Error::InvalidArgument(error.to_string())
}

impl Draft {
    pub(super) fn new(host: &HostId, clear: pb::ClearDevice) -> Result<Self, Error> {
        let name = match convert::number::<pb::Driver, _>(clear.driver, "driver")? {
            Driver::Ipmi => "ipmi",
            Driver::Named => &clear.driver_name,
            Driver::Laboratory => {
                return Err(Error::FailedPrecondition(
                    "the laboratory driver is not part of this program; use ipmi".into(),
                ));
            }
        };
        let driver = Registration::find(name).map_err(invalid)?;
        let config = DeviceConfig {
            address: (driver.address)(&clear.address).map_err(|error| invalid(error).at("address"))?,
            user: String::new(),
            password: Secret::new([]),
            options: BTreeMap::new(),
            secrets: BTreeMap::new(),
        };
        let mut draft = Self {
            host: host.clone(),
            driver,
            config,
            budget: driver.budget,
            known: None,
            binds_identity: false,
            retrusts: false,
        };
        draft.patch(clear)?;
        Ok(draft)
    }

    /// Begins with what an enrolled device has.
    pub(super) fn of_known<E: Environment>(node: &Node<E>, host: &HostId, known: &Device) -> Result<Self, Error> {
        let lost = DeviceConfig {
            address: known.address.clone(),
            user: known.user.clone(),
            password: Secret::new([]),
            options: known.details.options.clone(),
            secrets: BTreeMap::new(),
        };
        Ok(Self {
            host: host.clone(),
            driver: Registration::find(known.driver_name()).map_err(invalid)?,
            // Secrets that were sealed with another key can only be replaced.
            config: unsealed(&node.cluster_key, host, known).unwrap_or(lost),
            budget: known.details.budget,
            known: Some(known.clone()),
            binds_identity: false,
            retrusts: false,
        })
    }

    /// Returns a device of an enrolment request. One that the host has already keeps its options and timeouts.
    pub(super) fn of_enrolment<E: Environment>(
        node: &Node<E>,
        host: &HostId,
        enrolment: Option<&Enrolment>,
        clear: pb::ClearDevice,
    ) -> Result<Self, Error> {
        let new = Self::new(host, clear.clone())?;
        let is_it = |known: &&Device| known.driver_name() == new.driver.name && known.name() == new.config.address;
        let Some(known) = enrolment.and_then(|enrolment| enrolment.devices().find(is_it)) else { return Ok(new) };
        let mut draft = Self::of_known(node, host, known)?;
        (draft.config.user, draft.config.password) = (new.config.user, new.config.password);
        draft.patch(clear)?;
        Ok(draft)
    }

    /// Takes over what is not empty.
    pub(super) fn patch(&mut self, clear: pb::ClearDevice) -> Result<(), Error> {
        let config = &mut self.config;
        if !clear.address.is_empty() {
            let address = (self.driver.address)(&clear.address).map_err(|error| invalid(error).at("address"))?;
            let is_given = |name: &String| clear.secrets.iter().any(|secret| secret.name == *name);
            let has_all = config.secrets.keys().all(is_given)
                && (config.password.expose().is_empty() || !clear.password.is_empty());
            if address != config.address && !has_all {
                let why =
                    "stored secrets are never sent to another address; give the password and the secret options again";
                return Err(Error::InvalidArgument(why.into()).at("password"));
            }
            config.address = address;
        }
        if !clear.user.is_empty() {
            config.user = clear.user;
        }
        if !clear.password.is_empty() {
            config.password = Secret::new(clear.password);
        }
        config.options.extend(clear.options.into_iter().map(|option| (option.name, option.value)));
        config.secrets.extend(clear.secrets.into_iter().map(|secret| (secret.name, Secret::new(secret.value))));
        let (Budget { login, answer, off }, known) = (clear.budget.unwrap_or_default().into(), self.budget);
        self.budget = Budget { login: login.or(known.login), answer: answer.or(known.answer), off: off.or(known.off) };
        self.binds_identity = clear.bind_identity;
        Ok(())
    }

    /// Removes an option or a secret, or gives a timeout its default back.
    pub(super) fn unset(&mut self, name: &str) -> Result<(), Error> {
        match name {
            "login-timeout" => self.budget.login = self.driver.budget.login,
            "answer-timeout" => self.budget.answer = self.driver.budget.answer,
            "off-timeout" => self.budget.off = self.driver.budget.off,
            _ if self.config.options.remove(name).is_some() || self.config.secrets.remove(name).is_some() => {}
            _ => {
                return Err(Error::NotFound(format!(
                    "the device has no option {name:?}; 'quorumfence host device list' shows them"
                )));
            }
        }
        Ok(())
    }

    /// Checks the options, without touching the network.
    pub(super) fn check<E: Environment>(&self, node: &Node<E>) -> Result<(), Error> {
        (self.driver.build)(&self.config, &node.driver_settings).map(drop).map_err(invalid)
    }

    /// Returns the device's configuration, secrets included.
    pub(super) fn config(&self) -> &DeviceConfig {
        &self.config
    }

    pub(super) fn has_other_user_or_options(&self) -> bool {
        self.known
            .as_ref()
            .is_none_or(|known| known.user != self.config.user || known.details.options != self.config.options)
    }

    /// Returns the timeouts that differ from the defaults.
    pub(super) fn budget(&self) -> Budget {
        self.budget
    }

    /// Logs in, and returns the device as it is stored. The caller has passed a read barrier.
    pub(super) async fn verify<E: Environment>(mut self, node: &Node<E>) -> Result<Device, Error> {
        let replica = node.controller.replica();
        let (version, as_of) =
            replica.read(|state| (state.version(), state.cluster().map(|cluster| cluster.applied).unwrap_or_default()));
        let is_general = version >= Version::GENERAL_DEVICES;
        if !is_general {
            if !self.sealed(node)?.details.is_unset() {
                return Err(Rejected::NeedsVersion(Version::GENERAL_DEVICES).into());
            }
            // A controller of release 0.1.0 may have to use it, and resolves no names.
            self.config.address = resolve(&self.config.address).await?;
        }
        let mut device = self.sealed(node)?;
        let Discovery { target, mut options, identity, power } = self.discover(node, &device).await?;
        device.suite = options.remove(SUITE_OPTION).and_then(|suite| suite.parse().ok());
        device.details.options.extend(options);
        device.details.target = target;
        (device.identity, device.details.bound) = replica.read(|state| self.identify(state, &device, identity))?;
        if power == Power::Off && fences::keeps_running(node, &self.host).await {
            return Err(Error::FailedPrecondition(format!(
                "the {} at {} reads off while host {} sends heartbeats, so nothing was changed. It belongs to another \
                 machine, or it is wrong about the power; an outlet must be switched on before it is added",
                noun(&device),
                device.name(),
                self.host
            )));
        }
        if is_general {
            let is_shown = power == Power::On && fences::is_heard(node, &self.host);
            device.details.status = DeviceStatus { as_of, ..self.status(&device, is_shown)? };
        }
        Ok(device)
    }

    /// Logs in, and returns the machine that the device names.
    pub(super) async fn system_uuid<E: Environment>(self, node: &Node<E>) -> Result<Option<SystemUuid>, Error> {
        let device = self.sealed(node)?;
        Ok(self.discover(node, &device).await?.identity)
    }

    async fn discover<E: Environment>(&self, node: &Node<E>, device: &Device) -> Result<Discovery, Error> {
        let (settings, version) = node.controller.replica().read(|state| (state.settings(), state.version()));
        let driver = (self.driver.build)(&self.config, &node.driver_settings).map_err(invalid)?;
        device.check_budget(&settings)?;
        let timeouts = device.longest_timeouts(&settings, version);
        let busy_until = Instant::now() + timeouts.login.into();
        loop {
            match driver.discover(timeouts.login.into(), timeouts.answer.into()).await {
                Err(error) if error.outcome == Outcome::Unknown(Doubt::Busy) && Instant::now() < busy_until => {
                    sleep(BUSY_PAUSE).await
                }
                found => return found.map_err(|error| failure(device, error)),
            }
        }
    }

    /// Returns the device's status. `is_shown` says that it has just read On beside heartbeats.
    fn status(&self, device: &Device, is_shown: bool) -> Result<DeviceStatus, Error> {
        let is_it = |known: &&Device| known.is_same(device) && known.identity == device.identity;
        let unverified = DeviceStatus { trust: Trust::Unverified, ..DeviceStatus::default() };
        let before = self.known.as_ref().filter(is_it).map_or(unverified, |known| known.details.status);
        if self.retrusts && !is_shown {
            let host = &self.host;
            return Err(Error::FailedPrecondition(format!(
                "a device is trusted only when it reads on while its host sends heartbeats, and {host} does not now"
            )));
        }
        let is_trusted = is_shown && (self.retrusts || before.trust != Trust::Distrusted);
        Ok(DeviceStatus { trust: if is_trusted { Trust::Trusted } else { before.trust }, ..before })
    }

    /// Returns the machine to store for the device, and the device's own UUID where an operator binds the two.
    fn identify(
        &self,
        state: &State,
        device: &Device,
        named: Option<SystemUuid>,
    ) -> Result<(Option<SystemUuid>, Option<SystemUuid>), Error> {
        let host = &self.host;
        let Some(named) = named else { return Ok((None, None)) };
        let known = self.known.as_ref().filter(|known| known.is_same(device));
        let machine = state.host(host).and_then(|host| state.machine(host));
        // The host's UUID is preferred: the device may send its bytes in another order.
        let stored = Some(machine.unwrap_or(named));
        let has_it =
            |other: &&Host| other.id != *host && state.machine(other).is_some_and(|its| same_machine(named, its));
        let (other, matches) = (state.hosts().find(has_it), machine.is_none_or(|machine| same_machine(named, machine)));
        let doubt = match other {
            _ if matches && is_placeholder(named) => {
                format!("reports the placeholder UUID {named}, which many boards share")
            }
            Some(other) if matches && machine.is_some() => {
                format!("reports UUID {named}, which host {} has too", other.id)
            }
            Some(other) if !is_placeholder(named) => {
                return Err(Error::FailedPrecondition(format!(
                    "the BMC at {} belongs to host {}, not to {host}, so nothing was changed; check the BMC address",
                    device.name(),
                    other.id
                )));
            }
            _ if matches => return Ok((stored, None)),
            Some(_) | None => String::new(),
        };
        let was_bound = known.is_some_and(|known| {
            known.details.bound == Some(named) && (known.identity == machine || machine.is_none())
        });
        if self.binds_identity || was_bound {
            Ok((if was_bound { known.and_then(|known| known.identity) } else { stored }, Some(named)))
        } else if doubt.is_empty() {
            Err(Error::from(Rejected::WrongMachine { address: device.name(), host: host.clone() }).at("address"))
        } else if known.is_some_and(|known| known.identity == stored) || state.version() < Version::GENERAL_DEVICES {
            // A password must stay changeable, and earlier versions cannot store a binding. `doctor` reports these.
            Ok((stored, None))
        } else {
            Err(Error::FailedPrecondition(format!(
                "the BMC at {} {doubt}, so nothing shows that it belongs to host {host}, and nothing was changed. Check that by \
                 hand, with the identify light for example, then add --bind-identity",
                device.name()
            )))
        }
    }

    /// Returns the device before anything was learnt from it.
    fn sealed<E: Environment>(&self, node: &Node<E>) -> Result<Device, Error> {
        let DeviceConfig { address, user, password, options, secrets } = &self.config;
        let seal = |part, secret| {
            let sealed =
                node.cluster_key.seal(&Purpose { host: &self.host, address, part }, secret, environment::nonce::<E>());
            sealed.map(|sealed| sealed.0).map_err(|error| Error::Internal(error.to_string()))
        };
        let sealed_secrets =
            secrets.iter().map(|(name, secret)| Ok((name.clone(), seal(SecretPart::Option(name), secret)?)));
        let (driver, driver_name) =
            if self.driver.name == "ipmi" { (Driver::Ipmi, "") } else { (Driver::Named, self.driver.name) };
        Ok(Device {
            driver,
            address: address.clone(),
            user: user.clone(),
            sealed_password: seal(SecretPart::Password, password)?,
            suite: None,
            identity: None,
            details: Added(DeviceDetails {
                driver_name: driver_name.into(),
                options: options.clone(),
                sealed_secrets: sealed_secrets.collect::<Result<_, Error>>()?,
                budget: self.budget,
                ..DeviceDetails::default()
            }),
        })
    }
}

/// Returns the first IP address of a name, with its port.
pub(super) async fn resolve(address: &str) -> Result<String, Error> {
    let found = timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host(address)).await;
    let first = found.ok().and_then(Result::ok).and_then(|mut addresses| addresses.next());
    first.map(|first| first.to_string()).ok_or_else(|| {
        Error::FailedPrecondition(format!(
            "the BMC's address {address} is not found, so nothing was changed; give its IP address and port"
        ))
    })
}

fn failure(device: &Device, DeviceError { outcome, message }: DeviceError) -> Error {
    let it = if device.address.is_empty() {
        "the device".into()
    } else {
        format!("the {} at {}", noun(device), device.address)
    };
    match outcome {
        Outcome::Refused(Refusal::Credentials) => Error::FailedPrecondition(format!(
            "{it} refused user {}, so nothing was changed: {message}. It was tried once only, because BMCs lock accounts",
            device.user
        )).at("password"),
        Outcome::Unknown(Doubt::Timeout | Doubt::Unreachable) if noun(device) == "BMC" => {
            Error::FailedPrecondition(format!("{it} did not answer, so nothing was changed: {message}")).at("address")
        }
        Outcome::Observed(()) | Outcome::Refused(_) | Outcome::Unknown(_) => {
            Error::FailedPrecondition(format!("{it} cannot be used, so nothing was changed: {message}"))
        }
    }
}
