//! Restart of a server that crashed on a healthy host. Its action list shows what we or its owner have done since.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::{Method, StatusCode};
use quorumfence_machine::{HostId, Outcome, Remedy, RestartEnding, RestartWork};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::messages::{Migration, OneServer, Server};
use super::reading::newest;
use super::session::Error;
use super::{Nova, called, restore, tags, to_outcome};
use crate::calendar::parse_time;
use crate::order::{CallOutcome, Condition, Restarter, SendDeadline};

/// Actions after which a server has booted anew, and how their tasks begin.
const BOOTS: [&str; 6] = ["reboot", "start", "rebuild", "evacuate", "unshelve", "unrescue"];
const BOOTING: [&str; 3] = ["reboot", "powering-on", "rebuild"];

/// Actions that may start a server on another host.
const MOVES: [&str; 5] = ["evacuate", "live-migration", "migrate", "resize", "revertResize"];

#[derive(Deserialize)]
pub(super) struct Actions {
    /// The newest first; a thousand at most.
    #[serde(rename = "instanceActions")]
    pub(super) rows: Vec<Action>,
}

#[derive(Deserialize)]
pub(super) struct Action {
    #[serde(rename = "action")]
    pub(super) kind: String,
    pub(super) request_id: String,
    /// None where Nova did it by itself, as it stops a server that it finds off.
    user_id: Option<String>,
    /// Present only if it failed.
    message: Option<String>,
    /// When its last part began or ended.
    updated_at: Option<String>,
}

#[derive(Serialize)]
pub(super) enum Order {
    #[serde(rename = "reboot")]
    Reboot { r#type: &'static str },
    #[serde(rename = "os-migrateLive")]
    Migrate { host: Option<String>, block_migration: &'static str },
}

impl Order {
    /// Without a host the scheduler chooses. With one, it checks that host.
    pub(super) fn live_migration(host: Option<String>) -> Self {
        Self::Migrate { host, block_migration: "auto" }
    }
}

impl Restarter for Nova {
    async fn condition(&self, work: &RestartWork, deadline: Duration) -> Outcome<Condition> {
        self.read_condition(work, InError::Stays, deadline).await
    }

    async fn condition_also_in_error(&self, work: &RestartWork, deadline: Duration) -> Outcome<Condition> {
        self.read_condition(work, InError::Restarts, deadline).await
    }

    async fn own_attempts(&self, work: &RestartWork, deadline: Duration) -> Outcome<Option<u32>> {
        let read = async {
            let OneServer { server } = self.session.get(&format!("/servers/{}", work.restart.instance)).await?;
            Ok(tags::restart_attempts(&server))
        };
        to_outcome("read tags", &work.host, timeout(deadline, read).await)
    }

    async fn remedy(&self, work: &RestartWork, send_deadline: &SendDeadline, deadline: Duration) -> CallOutcome {
        self.order_remedy(work, None, send_deadline, deadline).await
    }

    async fn remedy_among(
        &self,
        work: &RestartWork,
        hosts: &BTreeSet<HostId>,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> CallOutcome {
        if work.restart.remedy == Remedy::Reboot {
            return self.remedy(work, send_deadline, deadline).await;
        }
        let chosen = timeout(deadline / 2, self.target_among(&work.host, work.restart.instance, hosts)).await;
        match to_outcome("choose a target", &work.host, chosen) {
            Outcome::Observed(host) => self.order_remedy(work, Some(host), send_deadline, deadline / 2).await,
            Outcome::Refused(refusal) => CallOutcome::Refused(refusal),
            Outcome::Unknown(_) => CallOutcome::NotSent,
        }
    }
}

/// What becomes of a crashed server in ERROR.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InError {
    Stays,
    Restarts,
}

impl Nova {
    async fn read_condition(&self, work: &RestartWork, in_error: InError, deadline: Duration) -> Outcome<Condition> {
        let condition = async {
            match self.try_condition(work, in_error).await {
                Err(error) if error.is_not_found() => Ok(Condition::Ended(RestartEnding::Gone)),
                seen @ (Ok(_) | Err(_)) => seen,
            }
        };
        to_outcome("look", &work.host, timeout(deadline, condition).await)
    }

    async fn order_remedy(
        &self,
        work: &RestartWork,
        target: Option<String>,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> CallOutcome {
        let (name, order) = match work.restart.remedy {
            Remedy::Reboot => ("reboot", Order::Reboot { r#type: "HARD" }),
            Remedy::Migrate => ("migrate", Order::live_migration(target)),
        };
        let path = format!("/servers/{}/action", work.restart.instance);
        let to = (&Method::POST, path.as_str());
        let call = async {
            let answer = self.session.change(to, None, &order, send_deadline).await;
            let is_conflict = answer.as_ref().is_err_and(|error| error.has_status(StatusCode::CONFLICT));
            if !is_conflict || !self.has_task_of_failed_order(work).await {
                return answer;
            }
            self.session.change(to, None, &restore::Action::Reset { state: "error" }, send_deadline).await?;
            self.session.change(to, None, &order, send_deadline).await
        };
        called(name, &work.host, timeout(deadline, call).await)
    }

    /// Returns whether only the task that a failed order has left behind keeps a server from its reboot.
    async fn has_task_of_failed_order(&self, work: &RestartWork) -> bool {
        let path = format!("/servers/{}", work.restart.instance);
        let Ok(OneServer { server }) = self.session.get(&path).await else { return false };
        let Ok(Actions { rows }) = self.session.get(&format!("{path}/os-instance-actions")).await else { return false };
        server.is_being_rebuilt() && was_left_by_evacuation(work, &server, &rows)
    }

    async fn try_condition(&self, work: &RestartWork, in_error: InError) -> Result<Condition, Error> {
        let path = format!("/servers/{}", work.restart.instance);
        let actions = format!("{path}/os-instance-actions");
        let before: Actions = self.session.get(&actions).await?;
        let OneServer { server } = self.session.get(&path).await?;
        server.vm_state.as_ref().ok_or(Error::CellDown)?;
        let has_stayed = in_error == InError::Restarts
            && server.is_broken()
            && has_stayed(&work.host, &before.rows, &self.migrations_of(&server.id).await?);
        let in_error = if has_stayed { InError::Restarts } else { InError::Stays };
        // An action that began between the two requests would be judged by a state that it has changed.
        let after: Actions = self.session.get(&actions).await?;
        Ok(if mark(&before.rows) == mark(&after.rows) {
            judge(work, &server, &after.rows, in_error)
        } else {
            Condition::Busy
        })
    }
}

fn mark(actions: &[Action]) -> String {
    actions.first().map(|action| action.request_id.clone()).unwrap_or_default()
}

/// Returns whether a server went down with its host, and an evacuation that failed has left it there in ERROR or with a task.
///
/// The log asks for such a restart only if no target can have started the guest.
fn was_left_by_evacuation(work: &RestartWork, server: &Server, actions: &[Action]) -> bool {
    let last_boot = actions.iter().find(|action| BOOTS.contains(&&*action.kind));
    *work.restart.after_host_failure
        && server.host_id().as_ref() == Some(&work.host)
        && (server.is_broken() || server.is_being_rebuilt())
        && last_boot.is_some_and(|action| action.kind == "evacuate" && action.message.is_some())
}

/// Returns whether no move of a server was tried since it last ran on a host.
fn has_stayed(host: &HostId, actions: &[Action], migrations: &[Migration]) -> bool {
    let is_move = |action: &Action| MOVES.contains(&&*action.kind);
    let has_booted = |action: &Action| BOOTS.contains(&&*action.kind) && action.message.is_none();
    match actions.iter().find(|action| is_move(action) || has_booted(action)) {
        Some(last) if is_move(last) => {
            // An action whose conductor has died shows no error either, so the move's own record must say that it ended.
            let has_arrived = newest(migrations).is_some_and(|row| {
                let is_to_here = row.dest_compute.as_ref().is_some_and(|to| to.eq_ignore_ascii_case(host.as_str()));
                is_to_here && ["completed", "done", "confirmed"].contains(&row.status.as_str())
            });
            last.message.is_none() && has_arrived
        }
        Some(_) | None => true,
    }
}

fn judge(work: &RestartWork, server: &Server, actions: &[Action], in_error: InError) -> Condition {
    let is_later = |action: &&Action| work.restart.mark.as_ref().is_some_and(|mark| action.request_id != *mark);
    let since = |kinds: &[&str]| actions.iter().take_while(is_later).find(|action| kinds.contains(&&*action.kind));
    let is_here = server.host.as_ref().is_some_and(|host| host.eq_ignore_ascii_case(work.host.as_str()));
    let is_active = server.vm_state.as_deref() == Some("active");
    let is_booting = server.task_state.as_ref().is_some_and(|task| BOOTING.iter().any(|word| task.starts_with(word)));
    let last_of_power = actions.iter().find(|action| action.kind == "stop" || BOOTS.contains(&&*action.kind));
    let stopped_by = last_of_power.filter(|action| action.kind == "stop").map(|action| &action.user_id);
    let was_found_off = server.vm_state.as_deref() == Some("stopped") && stopped_by == Some(&None);
    let boots = actions.iter().filter(|action| BOOTS.contains(&&*action.kind));
    let has_booted = boots.filter_map(|boot| parse_time(boot.updated_at.as_ref()?)).any(|ended| ended > work.crashed);
    // Its owner may take the tag away up to the call.
    let is_untouched = since(&BOOTS).or_else(|| since(&["live-migration"]).filter(|_| !is_here)).is_none();
    Condition::Ended(match work.restart.remedy {
        _ if is_untouched && !tags::restarts(&server.metadata, &work.rules) => RestartEnding::NotOptedIn,
        Remedy::Reboot if is_untouched && !has_booted && was_left_by_evacuation(work, server, actions) => {
            return Condition::Untouched { mark: mark(actions) };
        }
        _ if (is_booting || has_booted) && work.restart.mark.is_none() => RestartEnding::LeftAlone,
        _ if server.task_state.is_some() => return Condition::Busy,
        Remedy::Migrate if is_active && !is_here => RestartEnding::Moved,
        Remedy::Migrate if !is_active || since(&["live-migration"]).is_some() => RestartEnding::NotMoved,
        Remedy::Migrate => return Condition::Untouched { mark: mark(actions) },
        Remedy::Reboot if !is_here => RestartEnding::Gone,
        Remedy::Reboot => match since(&BOOTS) {
            Some(Action { message: None, .. }) if is_active && server.ran() => {
                return Condition::Runs { mark: mark(actions) };
            }
            Some(_) if !matches!(stopped_by, Some(Some(_))) => RestartEnding::Failed,
            // A migration that went wrong may have left the guest of a server in ERROR on another host.
            None if is_active || was_found_off || in_error == InError::Restarts => {
                return Condition::Untouched { mark: mark(actions) };
            }
            Some(_) | None => RestartEnding::LeftAlone,
        },
    })
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Added, ClusterTime, InstanceId, LogIndex, Restart, Rules};

    use super::*;

    fn action(word: &str) -> Action {
        Action {
            kind: word.trim_start_matches("nova:").trim_end_matches(['!', '|', '+']).into(),
            request_id: word.into(),
            user_id: (!word.starts_with("nova:")).then(|| "ada".into()),
            message: word.ends_with('!').then(|| "Error".into()),
            updated_at: Some(format!("2026-12-24T01:38:5{}.000000", u8::from(word.ends_with('+')))),
        }
    }

    /// `state` is a host, a state and perhaps a task. `actions` are oldest first: `nova:` did it by itself, `!` failed, `|` is the mark,
    /// `+` ended after the crash.
    fn seen(remedy: Remedy, state: &str, actions: &str) -> Condition {
        let mut words = state.trim_end_matches(" (host is back)").split(' ').map(String::from);
        let tagged: Server = serde_json::from_str(r#"{"id": "", "metadata": {"HA_Enabled": "True"}}"#).unwrap();
        let (host, vm_state, task_state) = (words.next(), words.next(), words.next());
        let server = Server { host, vm_state, task_state, power_state: Some(1), ..tagged };
        let restart = Restart {
            instance: InstanceId([1; 16]),
            moves: false,
            remedy,
            mark: actions.split(' ').find(|word| word.ends_with('|')).map(Into::into),
            last_step: LogIndex(1),
            calls: 0,
            not_before: ClusterTime(0),
            rebooted: None,
            after_host_failure: Added(state.ends_with(" (host is back)")),
        };
        let (host, crashed) = ("here".parse().unwrap(), parse_time("2026-12-24T01:38:50").unwrap());
        let work = RestartWork { notification: LogIndex(1), host, crashed, restart, rules: Rules::default() };
        judge(&work, &server, &actions.rsplit(' ').map(action).collect::<Vec<_>>(), InError::Stays)
    }

    fn untouched(mark: &str) -> Condition {
        Condition::Untouched { mark: mark.into() }
    }

    #[test]
    fn a_server_is_rebooted_once_and_never_against_its_owner() {
        let [alone, failed, gone] =
            [RestartEnding::LeftAlone, RestartEnding::Failed, RestartEnding::Gone].map(Condition::Ended);
        for (state, actions, expected) in [
            ("Here active", "create reboot", &untouched("reboot")),
            ("here active", "reboot| lock", &untouched("lock")),
            ("here stopped", "create| nova:stop", &untouched("nova:stop")),
            ("here active powering-off", "create nova:stop", &Condition::Busy),
            ("here active rebooting_hard", "create| reboot", &Condition::Busy),
            ("here active", "create| reboot", &Condition::Runs { mark: "reboot".into() }),
            ("here active", "create| nova:stop start", &Condition::Runs { mark: "start".into() }),
            ("here active", "create| reboot!", &failed),
            ("here stopped", "create| reboot nova:stop", &failed),
            ("here active rebooting", "create reboot", &alone),
            ("here stopped", "nova:stop start stop", &alone),
            ("here stopped", "create| reboot stop", &alone),
            ("here error", "create nova:stop", &alone),
            ("here active", "create reboot+", &alone),
            ("here stopped", "nova:stop start+ nova:stop+", &alone),
            ("here paused", "create pause", &alone),
            ("there active", "create", &gone),
            ("here error", "create evacuate!", &alone),
            ("here error (host is back)", "create evacuate!", &untouched("evacuate!")),
            ("here active rebuilding (host is back)", "create evacuate!", &untouched("evacuate!")),
            ("here active rebuilding (host is back)", "evacuate! evacuate", &alone),
            ("here error (host is back)", "create live-migration!", &alone),
        ] {
            assert_eq!(&seen(Remedy::Reboot, state, actions), expected, "{state} after {actions}");
        }
    }

    #[test]
    fn a_server_in_error_has_stayed_unless_a_move_was_tried_since_it_last_ran_here() {
        for (actions, last_migration, expected) in [
            ("create", None, true),
            ("create reboot!", None, true),
            ("create live-migration", Some("completed"), true),
            ("create live-migration! reboot", Some("error"), true),
            ("create live-migration!", Some("error"), false),
            ("create live-migration! reboot!", Some("error"), false),
            ("create live-migration", Some("running"), false),
            ("create evacuate", None, false),
            ("live-migration evacuate!", Some("completed"), false),
        ] {
            let to_here =
                |status| Migration { dest_compute: Some("Here".into()), ..super::super::tests::migration(1, status) };
            let migrations = Vec::from_iter(last_migration.map(to_here));
            let listed = Vec::from_iter(actions.rsplit(' ').map(action));
            assert_eq!(has_stayed(&"here".parse().unwrap(), &listed, &migrations), expected, "{actions}");
        }
    }

    #[test]
    fn a_migration_is_tried_once() {
        for (state, actions, expected) in [
            ("here active", "live-migration reboot|", untouched("reboot|")),
            ("there active migrating", "reboot| live-migration", Condition::Busy),
            ("there active", "reboot| live-migration", Condition::Ended(RestartEnding::Moved)),
            ("there error", "reboot| live-migration!", Condition::Ended(RestartEnding::NotMoved)),
            ("here active", "reboot| live-migration!", Condition::Ended(RestartEnding::NotMoved)),
        ] {
            assert_eq!(seen(Remedy::Migrate, state, actions), expected, "{state} after {actions}");
        }
    }
}
