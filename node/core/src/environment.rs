//! Environment traits of the controller and agent loops, implemented by production and by the simulator.
//!
//! They are the loops' only access to the runtime, clocks, randomness, the network and devices.

use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use quorumfence_drivers::order::{
    Blocklists, ComputeServices, Consent, Evacuator, FenceDevice, GuestControl, Hypervisor, Locator, Restarter,
};
use quorumfence_drivers::secret::NONCE_BYTES;
use quorumfence_machine::{Device, Holding, HostId, InstanceId, Outcome, RequestId};
use quorumfence_raft::{Clock, Failpoint, Peer, Runtime};
use tokio::sync::{mpsc, watch};

use crate::message::{AgentMessage, ControllerMessage};

/// A controller's environment, extending its replica's. Implemented by marker types.
pub trait Environment: quorumfence_raft::Environment {
    /// Creates drivers for enrolled devices.
    type Devices: Devices;
    /// Ping and health probes.
    type Probes: Probes;
    /// Moves instances that belong to a cloud.
    type Evacuator: Evacuator + Consent + ComputeServices + Restarter + Locator;

    /// Returns 64 random bits. Not for secrets.
    fn random() -> u64;
}

/// An agent's environment. Implemented by marker types.
pub trait AgentEnvironment: Debug + Send + Sync + 'static {
    /// Tasks, sleeps and timeouts.
    type Runtime: Runtime;
    /// The clock.
    type Clock: Clock;
    /// The hypervisor of this host.
    type Hypervisor: Hypervisor + GuestControl;
    /// The transport to controllers.
    type Link: Link;

    /// Returns 64 random bits. Not for secrets.
    fn random() -> u64;

    /// Failpoint hook. Returns at once, unless a test holds the task here.
    fn pass(_point: Failpoint) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

/// Creates drivers for enrolled devices.
pub trait Devices: Clone + Send + Sync + 'static {
    /// The driver.
    type Device: FenceDevice;

    /// Opens a device's sealed password and returns its driver. MUST NOT touch the network.
    ///
    /// What only this controller lacks, such as the key or a fence agent, is `Unknown`, here or at the login.
    fn device(&self, host: &HostId, device: &Device) -> Outcome<Self::Device>;

    /// Returns the driver for Ceph's blocklist, if there is one.
    fn blocklists(&self) -> Option<&dyn Blocklists> {
        None
    }
}

/// Ping and health probes.
///
/// All methods MUST return within their deadline. `Observed(true)` is an answer from the host; silence is `Unknown`,
/// never `Observed(false)`. A probe that could not be sent is `Refused`, which is not silence.
pub trait Probes: Clone + Send + Sync + 'static {
    /// Sends one echo request.
    fn ping(&self, address: &str, deadline: Duration) -> impl Future<Output = Outcome<bool>> + Send;

    /// Returns the addresses that a name had when it was last probed; none if that is not known.
    fn last_addresses(&self, _name: &str) -> Vec<std::net::IpAddr> {
        Vec::new()
    }

    /// Asks a health endpoint once.
    fn health(&self, endpoint: &str, deadline: Duration) -> impl Future<Output = Outcome<bool>> + Send;

    /// Asks whether a process behind a health endpoint reacts. A driver that cannot tell that from the kernel's own
    /// answers takes every answer for a process's.
    fn responds(&self, endpoint: &str, deadline: Duration) -> impl Future<Output = Outcome<bool>> + Send {
        self.health(endpoint, deadline)
    }
}

/// How an agent reaches one controller.
pub trait Link: Clone + Send + Sync + 'static {
    /// Returns the addresses of this machine; none if they are not known.
    fn own_addresses(&self) -> std::collections::BTreeSet<std::net::IpAddr> {
        std::collections::BTreeSet::new()
    }

    /// Carries messages both ways, in order, until the connection ends or the future is dropped.
    ///
    /// MUST NOT deliver a message of an earlier connection. May stay on a connection that is half open: the agent
    /// drops the future when acknowledgements stop.
    fn run_session(
        &self,
        controller: &Peer,
        outbound: mpsc::Receiver<AgentMessage>,
        inbound: mpsc::Sender<ControllerMessage>,
    ) -> impl Future<Output = Result<(), LinkError>> + Send;

    /// Asks a controller, through a quorum, who may run an instance and which of its copies are to be stopped.
    ///
    /// MUST return within the deadline, and MUST answer `Unknown` when no quorum confirmed the read.
    fn holder(
        &self,
        controller: &Peer,
        instance: InstanceId,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<Holding>> + Send;
}

/// Why a connection to a controller ended. For the log only.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LinkError(pub String);

/// Draws a request id, so that a retried proposal is applied at most once.
pub fn request<E: Environment>() -> RequestId {
    let (high, low) = (E::random().to_be_bytes(), E::random().to_be_bytes());
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&high);
    bytes[8..].copy_from_slice(&low);
    RequestId(bytes)
}

/// Draws a nonce for sealing a secret.
pub fn nonce<E: Environment>() -> [u8; NONCE_BYTES] {
    let mut nonce = [0; NONCE_BYTES];
    nonce.chunks_exact_mut(8).for_each(|chunk| chunk.copy_from_slice(&E::random().to_be_bytes()));
    nonce
}

/// Shutdown signal for a group of tasks. They end at their next await.
#[derive(Debug, Clone)]
pub(crate) struct Stop {
    requested: Arc<watch::Sender<bool>>,
    /// The loop that panicked first.
    panicked: watch::Sender<Option<&'static str>>,
}

impl Stop {
    pub(crate) fn new() -> Self {
        Self { requested: Arc::new(watch::Sender::new(false)), panicked: watch::Sender::new(None) }
    }

    pub(crate) fn stop(&self) {
        self.requested.send_replace(true);
    }

    /// Runs a loop, and ends all of them if it panics: a leader that answers its peers and decides nothing would never
    /// be replaced, and an agent that sends heartbeats and starts nothing would be given instances.
    pub(crate) async fn guard(self, name: &'static str, run: impl Future<Output = ()>) {
        if let Err(panic) = AssertUnwindSafe(run).catch_unwind().await {
            self.panicked.send_modify(|first| *first = first.or(Some(name)));
            self.stop();
            resume_unwind(panic);
        }
    }

    /// Waits until a guarded loop has panicked, and says which.
    pub(crate) async fn panicked(&self) -> String {
        let mut panicked = self.panicked.subscribe();
        let name = *panicked.wait_for(Option::is_some).await.expect("this handle holds the sender");
        format!("its loop '{}' panicked", name.expect("that was waited for"))
    }

    /// Returns once [`Self::stop`] was called.
    pub(crate) async fn stopped(&self) {
        let mut requested = self.requested.subscribe();
        let never_closed = requested.wait_for(|stop| *stop).await.is_ok();
        assert!(never_closed, "this handle holds the sender");
    }
}
