//! Device configurations, built and enrolled as a controller does it, and the conformance bench made of one.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use quorumfence_drivers::fencing::conformance::{Bench, Obedience, Order};
use quorumfence_drivers::fencing::sequence::{Expected, OffOrder, OffProof, ensure_off};
use quorumfence_drivers::fencing::{
    ConfigError, Device, DeviceConfig, DeviceError, Discovery, LocalSettings, Registration, Session,
};
use quorumfence_drivers::order::FenceDevice;
use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{Outcome, Power, SystemUuid};
use tokio::time::{Instant, sleep};

use super::{Machine, Peer};

/// The account of every fixture.
pub(crate) const USER: &str = "fence";
pub(crate) const PASSWORD: &str = "0perator";

/// Time for a step that succeeds, on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// Time for a step that cannot succeed.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A device as an operator describes it.
#[derive(Debug, Clone)]
pub(crate) struct Setup {
    driver: Registration,
    pub(crate) config: DeviceConfig,
    pub(crate) local: LocalSettings,
}

impl Setup {
    /// Returns a device without an account or options.
    pub(crate) fn new(driver: &str, address: &str) -> Self {
        let driver = Registration::find(driver).expect("a driver of ours");
        let config = DeviceConfig {
            address: (driver.address)(address).expect("an address"),
            user: String::new(),
            password: Secret::new(""),
            options: [].into(),
            secrets: [].into(),
        };
        Self { driver, config, local: LocalSettings::default() }
    }

    /// Returns a simulated BMC with its account.
    pub(crate) fn of(driver: &str, peer: &Peer) -> Self {
        Self::new(driver, &peer.address().to_string()).account(USER, PASSWORD)
    }

    pub(crate) fn account(mut self, user: &str, password: &str) -> Self {
        (self.config.user, self.config.password) = (user.into(), Secret::new(password));
        self
    }

    pub(crate) fn option(mut self, name: &str, value: &str) -> Self {
        self.config.options.insert(name.into(), value.into());
        self
    }

    pub(crate) fn secret(mut self, name: &str, value: &str) -> Self {
        self.config.secrets.insert(name.into(), Secret::new(value));
        self
    }

    /// Chooses a fence agent, given by name or by path, and puts it on the allow-list.
    pub(crate) fn agent(mut self, entry: &str) -> Self {
        self.local.fence_agents.push(entry.into());
        self.option("agent", entry.rsplit('/').next().expect("a split has a part"))
    }

    pub(crate) fn build(&self) -> Result<Device, ConfigError> {
        (self.driver.build)(&self.config, &self.local)
    }

    pub(crate) fn device(&self) -> Device {
        self.build().expect("the configuration is usable")
    }

    /// Returns why the configuration is refused.
    pub(crate) fn config_error(&self) -> String {
        self.build().expect_err("the configuration is refused").0
    }

    pub(crate) async fn discover(&self) -> Result<Discovery, DeviceError> {
        self.device().discover(TIMEOUT, TIMEOUT).await
    }

    /// Returns how and why the enrolment fails.
    pub(crate) async fn discovery_error(&self) -> (Outcome<()>, String) {
        let DeviceError { outcome, message } = self.discover().await.expect_err("the enrolment fails");
        (outcome, message)
    }

    /// Returns the device with the options that enrolment stores.
    pub(crate) async fn enrol(mut self) -> Self {
        let discovery = self.discover().await.expect("the device is enrolled");
        self.config.options.extend(discovery.options);
        self
    }

    pub(crate) async fn open(&self) -> Session {
        let device = self.device();
        match device.open(TIMEOUT).await {
            Outcome::Observed(session) => session,
            failed @ (Outcome::Refused(_) | Outcome::Unknown(_)) => {
                panic!("no session: {failed:?}, {:?}", device.notes())
            }
        }
    }
}

/// A conformance bench for an enrolled device.
pub(crate) struct SetupBench {
    pub(crate) setup: Setup,
    pub(crate) machine: Machine,
    pub(crate) identity: Option<SystemUuid>,
}

impl Bench for SetupBench {
    type Device = Device;

    fn device(&self) -> Device {
        self.setup.device()
    }

    fn device_with_wrong_password(&self) -> Option<Device> {
        (!self.setup.config.user.is_empty()).then(|| self.setup.clone().account(USER, "guessed").device())
    }

    fn machine(&self) -> Option<SystemUuid> {
        self.identity
    }

    fn switch(&self, power: Power) {
        self.machine.switch(power);
    }

    fn truth(&self) -> Power {
        self.machine.truth()
    }

    fn obedience(&self, obedience: Obedience) {
        self.machine.obedience(obedience);
    }

    fn orders(&self) -> Vec<Order> {
        self.machine.orders()
    }

    fn timeout(&self) -> Duration {
        TIMEOUT
    }
}

/// Returns the UUID of the machine behind every simulated BMC.
pub(crate) fn uuid() -> SystemUuid {
    "33221100-5544-7766-8899-aabbccddeeff".parse().expect("a UUID")
}

/// Returns an order for that machine, with one time for each limit.
pub(crate) fn order_within(time: Duration) -> OffOrder {
    OffOrder::within(Expected::IfNamed(uuid()), time)
}

/// Runs the off sequence under a permit that lasts.
pub(crate) async fn fence(device: &Device, order: OffOrder) -> Outcome<OffProof> {
    ensure_off(device, order, || async { true }, |_, _| {}).await
}

/// Like [`fence`], for a sequence that must end in a proof.
pub(crate) async fn prove(device: &Device, order: OffOrder) -> OffProof {
    match fence(device, order).await {
        Outcome::Observed(proof) => proof,
        failed @ (Outcome::Refused(_) | Outcome::Unknown(_)) => panic!("no proof: {failed:?}, {:?}", device.notes()),
    }
}

/// Waits for a condition, at most for [`TIMEOUT`].
pub(crate) async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < end, "it did not happen in time: {what}");
        sleep(Duration::from_millis(10)).await;
    }
}

#[track_caller]
pub(crate) fn assert_says(message: &str, words: &str) {
    assert!(message.contains(words), "{words:?} is not in {message:?}");
}

/// Returns a UDP port of loopback that was free a moment ago.
pub(crate) fn free_address() -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("loopback has a free port");
    socket.local_addr().expect("a bound socket has an address")
}

pub(crate) fn write_program(path: &Path, text: &str) {
    fs::write(path, text).expect("a file of ours");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("a file of ours");
}
