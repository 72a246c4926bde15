//! Changes of a server's state around its evacuation. Nova evacuates only from some states, and starts every server that
//! was not stopped.

use std::time::Duration;

use hyper::{Method, StatusCode};
use quorumfence_machine::{EvacuateWork, Restore};
use serde::Serialize;

use super::Nova;
use super::messages::OneServer;
use super::session::Error;
use crate::order::SendDeadline;

/// The other host of a resize needs a moment to confirm it. If it takes longer, the next attempt evacuates the server.
const CONFIRMATION_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Pause(()),
    Suspend(()),
    #[serde(rename = "confirmResize")]
    ConfirmResize(()),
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

    /// Ends the state or the task for which Nova has refused an evacuation. Returns whether another call may succeed.
    pub(super) async fn clear_conflict(&self, work: &EvacuateWork, send_deadline: &SendDeadline) -> bool {
        self.try_clear_conflict(work, send_deadline).await.unwrap_or_else(|error| {
            tracing::warn!(server = %work.instance, error = error.with_causes(), "cannot make the server fit for evacuation");
            false
        })
    }

    async fn try_clear_conflict(&self, work: &EvacuateWork, send_deadline: &SendDeadline) -> Result<bool, Error> {
        let OneServer { server } = self.session.get(&format!("/servers/{}", work.instance)).await?;
        if server.host_id().as_ref() != Some(&work.host) || server.is_being_deleted() {
            return Ok(false);
        }
        let state = match (server.vm_state.as_deref(), &server.task_state) {
            (Some("resized"), _) => {
                // A revert would need the dead host. Confirming frees the server's room on its former host, and also
                // deletes a disk there, which may be the last copy of one that is about to be recreated.
                let may_lose_disk = server.has_local_disk() && !work.takes_disk;
                if !may_lose_disk && self.confirm_resize(work, send_deadline).await? {
                    return Ok(true);
                }
                "active"
            }
            // Before Zed, Nova evacuates no server that has a task.
            (Some("active"), Some(_)) => "active",
            (Some("error"), Some(_)) => "error",
            _ => return Ok(false),
        };
        self.act(work, &Action::Reset { state }, send_deadline).await.map(|()| true)
    }

    /// Returns false if Nova has nothing to confirm, as when the former host has not answered an earlier confirmation.
    async fn confirm_resize(&self, work: &EvacuateWork, send_deadline: &SendDeadline) -> Result<bool, Error> {
        match self.act(work, &Action::ConfirmResize(()), send_deadline).await {
            Ok(()) => {
                tokio::time::sleep(CONFIRMATION_TIME).await;
                Ok(true)
            }
            Err(error) if error.has_status(StatusCode::BAD_REQUEST) || error.has_status(StatusCode::CONFLICT) => {
                Ok(false)
            }
            Err(error) => Err(error),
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
