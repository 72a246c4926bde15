//! A device and a session of any driver, behind one type each.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorumfence_machine::{Doubt, Outcome, Power, Refusal, SystemUuid};

use super::{ConfigError, DeviceError, Discovery, Driver};
use crate::lab::LaboratoryBmc;
use crate::order::{DeviceNotes, FenceDevice, FenceSession, SendDeadline};

/// A configured fencing device of any driver.
#[derive(Debug, Clone)]
pub struct Device(Arc<dyn AnyDriver>);

/// A session with a [`Device`].
pub struct Session(Box<dyn AnySession>);

impl Device {
    pub(super) fn new(driver: impl Driver) -> Self {
        Self(Arc::new(driver))
    }

    /// Returns a device that this controller cannot use. Every login fails with the cause, so that another controller
    /// gets its turn and a test shows why.
    pub fn unusable(cause: ConfigError) -> Self {
        Self(Arc::new(Unusable(cause)))
    }

    /// See [`Driver::discover`].
    pub async fn discover(&self, login: Duration, answer: Duration) -> Result<Discovery, DeviceError> {
        self.0.discover(login, answer).await
    }
}

impl FenceDevice for Device {
    type Session = Session;

    async fn open(&self, deadline: Duration) -> Outcome<Session> {
        self.0.open(deadline).await
    }

    fn notes(&self) -> DeviceNotes {
        self.0.notes()
    }

    fn off_can_mean_unknown(&self) -> bool {
        self.0.off_can_mean_unknown()
    }

    fn vary_login(&self) {
        self.0.vary_login();
    }
}

impl FenceSession for Session {
    async fn identity(&mut self, deadline: Duration) -> Outcome<Option<SystemUuid>> {
        AnySession::identity(&mut *self.0, deadline).await
    }

    async fn power(&mut self, deadline: Duration) -> Outcome<Power> {
        AnySession::power(&mut *self.0, deadline).await
    }

    async fn power_off(&mut self, permit: &SendDeadline, deadline: Duration) -> Outcome<()> {
        self.0.switch(Power::Off, permit, deadline).await
    }

    async fn power_on(&mut self, permit: &SendDeadline, deadline: Duration) -> Outcome<()> {
        self.0.switch(Power::On, permit, deadline).await
    }

    async fn close(self) {
        self.0.end().await;
    }

    async fn confirm_off(&mut self, deadline: Duration) -> Outcome<()> {
        AnySession::confirm_off(&mut *self.0, deadline).await
    }

    async fn inspect(&mut self, deadline: Duration) {
        AnySession::inspect(&mut *self.0, deadline).await;
    }

    async fn read_timer(&mut self, deadline: Duration) {
        AnySession::read_timer(&mut *self.0, deadline).await;
    }

    fn has_long_orders(&self) -> bool {
        AnySession::has_long_orders(&*self.0)
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

#[async_trait]
trait AnyDriver: fmt::Debug + Send + Sync {
    async fn open(&self, deadline: Duration) -> Outcome<Session>;
    async fn discover(&self, login: Duration, answer: Duration) -> Result<Discovery, DeviceError>;
    fn notes(&self) -> DeviceNotes;
    fn off_can_mean_unknown(&self) -> bool {
        false
    }
    fn vary_login(&self) {}
}

#[async_trait]
impl<D: Driver> AnyDriver for D {
    async fn open(&self, deadline: Duration) -> Outcome<Session> {
        FenceDevice::open(self, deadline).await.map(|session| Session(Box::new(session)))
    }

    async fn discover(&self, login: Duration, answer: Duration) -> Result<Discovery, DeviceError> {
        Driver::discover(self, login, answer).await
    }

    fn notes(&self) -> DeviceNotes {
        FenceDevice::notes(self)
    }

    fn off_can_mean_unknown(&self) -> bool {
        FenceDevice::off_can_mean_unknown(self)
    }

    fn vary_login(&self) {
        FenceDevice::vary_login(self);
    }
}

impl From<LaboratoryBmc> for Device {
    fn from(bmc: LaboratoryBmc) -> Self {
        Self(Arc::new(bmc))
    }
}

#[async_trait]
impl AnyDriver for LaboratoryBmc {
    async fn open(&self, deadline: Duration) -> Outcome<Session> {
        FenceDevice::open(self, deadline).await.map(|session| Session(Box::new(session)))
    }

    async fn discover(&self, _: Duration, _: Duration) -> Result<Discovery, DeviceError> {
        Err(DeviceError::refused(Refusal::Unsupported, "a simulated BMC is enrolled without discovery"))
    }

    fn notes(&self) -> DeviceNotes {
        FenceDevice::notes(self)
    }

    fn off_can_mean_unknown(&self) -> bool {
        FenceDevice::off_can_mean_unknown(self)
    }
}

#[derive(Debug)]
struct Unusable(ConfigError);

#[async_trait]
impl AnyDriver for Unusable {
    async fn open(&self, _: Duration) -> Outcome<Session> {
        Outcome::Unknown(Doubt::Internal)
    }

    async fn discover(&self, _: Duration, _: Duration) -> Result<Discovery, DeviceError> {
        Err(DeviceError::unknown(Doubt::Internal, self.0.to_string()))
    }

    fn notes(&self) -> DeviceNotes {
        DeviceNotes { error: Some(self.0.to_string()), ..DeviceNotes::default() }
    }
}

#[async_trait]
trait AnySession: Send {
    async fn identity(&mut self, deadline: Duration) -> Outcome<Option<SystemUuid>>;
    async fn power(&mut self, deadline: Duration) -> Outcome<Power>;
    async fn switch(&mut self, power: Power, permit: &SendDeadline, deadline: Duration) -> Outcome<()>;
    async fn end(self: Box<Self>);
    async fn confirm_off(&mut self, deadline: Duration) -> Outcome<()>;
    async fn inspect(&mut self, deadline: Duration);
    async fn read_timer(&mut self, deadline: Duration);
    fn has_long_orders(&self) -> bool;
}

#[async_trait]
impl<S: FenceSession> AnySession for S {
    async fn identity(&mut self, deadline: Duration) -> Outcome<Option<SystemUuid>> {
        FenceSession::identity(self, deadline).await
    }

    async fn power(&mut self, deadline: Duration) -> Outcome<Power> {
        FenceSession::power(self, deadline).await
    }

    async fn switch(&mut self, power: Power, permit: &SendDeadline, deadline: Duration) -> Outcome<()> {
        match power {
            Power::Off => self.power_off(permit, deadline).await,
            Power::On => self.power_on(permit, deadline).await,
        }
    }

    async fn end(self: Box<Self>) {
        (*self).close().await;
    }

    async fn confirm_off(&mut self, deadline: Duration) -> Outcome<()> {
        FenceSession::confirm_off(self, deadline).await
    }

    async fn inspect(&mut self, deadline: Duration) {
        FenceSession::inspect(self, deadline).await;
    }

    async fn read_timer(&mut self, deadline: Duration) {
        FenceSession::read_timer(self, deadline).await;
    }

    fn has_long_orders(&self) -> bool {
        FenceSession::has_long_orders(self)
    }
}
