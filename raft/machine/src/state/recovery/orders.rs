//! Orders for agents: starts of assigned guests, and stops of stray copies.

use super::locate::{is_free_for, listed_anywhere};
use crate::state::{HostState, Instance, State, guest};
use crate::{HostId, InstanceId, StartWork, StopWork, Stray, Work};

/// Returns the starts that are assigned, and the stray copies to stop on hosts that came back.
pub(in crate::state) fn work(state: &State) -> Vec<Work> {
    let mut assigned = state.instances_in_recovery().filter(|row| row.assignment().is_some()).peekable();
    let listed = assigned.peek().map(|_| listed_anywhere(state)).unwrap_or_default();
    let is_free = |row: &Instance, on: &HostId| !listed.contains(&row.id) || is_free_for(state, row.id, on);
    let starts = assigned.filter_map(|row| {
        let assignment = row.assignment()?;
        let up = state.hosts.get(&assignment.host).is_some_and(|host| host.up_boot() == Some(assignment.boot));
        (up && is_free(row, &assignment.host)).then(|| {
            Work::Start(StartWork {
                token: assignment.token,
                instance: row.id,
                host: assignment.host.clone(),
                boot: assignment.boot,
                definition: row.definition.to_string(),
            })
        })
    });
    starts.chain(strays(state).map(Work::Stop)).collect()
}

/// A copy is stray on a host that rebooted or survived its fence, if the log gives the instance to another host.
fn strays(state: &State) -> impl Iterator<Item = StopWork> {
    state.hosts_in_question().flat_map(move |host| {
        let returned = match host.state {
            HostState::Fenced { token } | HostState::Fencing { token } => {
                state.fences.get(&token).map(|fence| fence.boot)
            }
            HostState::New | HostState::Up { .. } | HostState::Lost { .. } => None,
        };
        let survived = state.fenced_but_alive(host).is_some();
        let agent =
            host.agent.as_ref().filter(|agent| survived || returned.is_some_and(|boot| boot != Some(agent.boot)));
        agent.into_iter().flat_map(move |agent| {
            agent.running.iter().filter_map(move |id| {
                let row = state.instances.get(id).filter(|row| guest::is_second_copy(state, row, host))?;
                let token = match (row.holder(), &row.recovery) {
                    (Some((_, token, _)), _) => token,
                    (None, Some(recovery)) => recovery.fence,
                    (None, None) => return None,
                };
                Some(StopWork { token, instance: *id, host: host.id.clone(), boot: agent.boot })
            })
        })
    })
}

impl State {
    /// Returns the copies of an instance that are to be stopped.
    pub fn strays(&self, id: &InstanceId) -> Vec<Stray> {
        let copies =
            strays(self).filter(|stop| stop.instance == *id).map(|stop| Stray { host: stop.host, boot: stop.boot });
        copies.collect()
    }
}
