//! Restores the state that a server had before its evacuation. Nova starts every server that was not stopped.

use hyper::Method;
use quorumfence_machine::{EvacuateWork, Restore};
use serde::Serialize;

use super::Nova;
use super::messages::OneServer;
use super::session::Error;
use crate::order::SendDeadline;

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Pause(()),
    Suspend(()),
    #[serde(rename = "os-stop")]
    Stop(()),
    #[serde(rename = "os-resetState")]
    Reset {
        state: &'static str,
    },
}

impl Nova {
    /// Nova evacuates no paused or suspended server, so its record is reset first.
    pub(super) async fn make_movable(&self, work: &EvacuateWork, send_deadline: &SendDeadline) -> Result<(), Error> {
        match work.restore {
            Some(Restore::Paused | Restore::Suspended) => {
                self.act(work, &Action::Reset { state: "active" }, send_deadline).await
            }
            Some(Restore::Error | Restore::ErrorStopped) | None => Ok(()),
        }
    }

    /// Takes the next step, and returns whether none was left.
    pub(super) async fn try_restore(&self, work: &EvacuateWork) -> Result<bool, Error> {
        let Some(wanted) = work.restore else { return Ok(true) };
        let server = match self.session.get::<OneServer>(&format!("/servers/{}", work.instance)).await {
            Err(error) if error.is_not_found() => return Ok(true),
            read => read?.server,
        };
        if server.task_state.is_some() {
            return Ok(false);
        }
        let Some(action) = next(wanted, server.vm_state.as_deref().ok_or(Error::CellDown)?) else { return Ok(true) };
        self.act(work, &action, &SendDeadline::from(true).under(work.token)).await.map(|()| false)
    }

    async fn act(&self, work: &EvacuateWork, action: &Action, send_deadline: &SendDeadline) -> Result<(), Error> {
        let path = format!("/servers/{}/action", work.instance);
        self.session.change((&Method::POST, &path), None, action, send_deadline).await
    }
}

/// Any other state is the wanted one, or its owner's doing.
fn next(wanted: Restore, vm_state: &str) -> Option<Action> {
    Some(match (wanted, vm_state) {
        (Restore::Paused, "active") => Action::Pause(()),
        (Restore::Suspended, "active") => Action::Suspend(()),
        (Restore::ErrorStopped, "active") => Action::Stop(()),
        (Restore::Error, "active") | (Restore::ErrorStopped, "stopped") => Action::Reset { state: "error" },
        _ => return None,
    })
}
