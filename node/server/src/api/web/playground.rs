//! The demo's console, which has buttons that break its simulated fleet. No configuration key reaches this.

use std::sync::Arc;

use quorumfence_machine::{HostId, InstanceId};
use tokio::sync::{mpsc, oneshot};

use super::{Backend, Web, lock};
use crate::net::http::{BindError, ClientKind, Port, Site};

/// Faults that wait for the demo.
const QUEUE_MAX: usize = 8;

/// What a button does to the fleet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// Cuts a host's power.
    CutPower(HostId),
    /// Pulls a host's network cable.
    Isolate(HostId),
    /// Kills a guest's process.
    KillGuest(InstanceId),
    /// Kills the leader.
    KillLeader,
    /// Starts the controllers and hosts that are down.
    Repair,
}

/// A fault, and where to say what was done or why not.
pub type FaultRequest = (Fault, oneshot::Sender<Result<String, String>>);

pub(crate) type FaultSender = mpsc::Sender<FaultRequest>;

/// A console that is served until it is dropped, whichever controller is killed.
#[derive(Debug)]
pub struct Playground {
    web: Arc<Web>,
    _port: Port,
}

impl Playground {
    /// Serves a controller's console over plain HTTP. The receiver gets the buttons' faults.
    pub async fn serve(
        address: &str,
        backend: Arc<dyn Backend>,
    ) -> Result<(Self, mpsc::Receiver<FaultRequest>), BindError> {
        let binding = Port::bind(None, Some(address)).await?.expect("an address was given");
        let (sender, faults) = mpsc::channel(QUEUE_MAX);
        let web = Web::new(backend, format!("http://{address}"), Some(sender));
        let port = binding.serve(None, Site::plain(web.routes(Vec::new()), ClientKind::Web));
        Ok((Self { web, _port: port }, faults))
    }

    /// Shows this controller from now on.
    pub fn follow(&self, backend: Arc<dyn Backend>) {
        backend.offer(Arc::clone(&self.web.logins));
        *lock(&self.web.backend) = backend;
    }
}
