//! Takeover of orders and reports for agents that the leader may not reach.
//!
//! The leader serves its connected agents at once, so a follower waits before it takes over. Duplicates are harmless:
//! reports are ordered, an agent never repeats a start that the log has recorded, and the log accepts one result per
//! token.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumfence_machine::inventory::differs;
use quorumfence_machine::{AgentReport, HostId, Millis, State, Work, WorkId};

use crate::controller::LocalState;

/// The first voter takes over after this long, and each further voter as much later.
const TAKEOVER_DELAY: Millis = Millis(1500);

/// The same for the report of a boot that the log does not know: a fence may be waiting for that proof.
const NEW_BOOT_TAKEOVER_DELAY: Millis = Millis(300);

/// Retry delay for a forwarded report that changed nothing.
const RETRY_DELAY: Millis = Millis(5000);

/// When this controller takes over each pending report and order.
#[derive(Debug, Default)]
pub(super) struct TakeoverTimers {
    reports: BTreeMap<HostId, (Arc<AgentReport>, Millis)>,
    orders: BTreeMap<WorkId, Millis>,
}

impl TakeoverTimers {
    /// Returns the overdue starts and stops for agents connected to this controller.
    pub(super) fn orders(&mut self, wanted: Vec<Work>, local: &LocalState, rank: u64, now: Millis) -> Vec<Work> {
        let is_connected = |work: &Work| match work {
            Work::Fence(_)
            | Work::Survey(_)
            | Work::Tags(_)
            | Work::Evacuate(_)
            | Work::Watch(_)
            | Work::Service(_)
            | Work::Power(_)
            | Work::Blocklist(_)
            | Work::Restart(_) => false,
            Work::Start(start) => local.sessions.contains_key(&start.host),
            Work::Stop(stop) => local.sessions.contains_key(&stop.host),
        };
        let known = std::mem::take(&mut self.orders);
        let mut overdue = Vec::new();
        for work in wanted.into_iter().filter(is_connected) {
            let id = work.id();
            let due = known.get(&id).copied().unwrap_or(now + TAKEOVER_DELAY.times(1 + rank));
            self.orders.insert(id, due);
            if now >= due {
                overdue.push(work);
            }
        }
        overdue
    }

    /// Returns the reports that the log should hold by now: at most `room`, new boots first, then what has waited
    /// longest.
    pub(super) fn reports(
        &mut self,
        state: &State,
        local: &LocalState,
        rank: u64,
        room: usize,
        now: Millis,
    ) -> Vec<(HostId, Arc<AgentReport>)> {
        let mut known = std::mem::take(&mut self.reports);
        let mut overdue = Vec::new();
        for (host, report) in &local.reports {
            if !local.is_report_current(state, host, report, now) || !differs(state, host, report) {
                continue;
            }
            let facts = state.host(host).and_then(|row| row.agent.as_ref());
            let is_known_boot = facts.is_some_and(|facts| facts.boot == report.boot);
            let delay = if is_known_boot { TAKEOVER_DELAY } else { NEW_BOOT_TAKEOVER_DELAY };
            let seen = known.remove(host).filter(|(seen, _)| Arc::ptr_eq(seen, report));
            let due = seen.map_or(now + delay.times(1 + rank), |(_, due)| due);
            if now >= due {
                overdue.push(((is_known_boot, due), host, report));
            }
            self.reports.insert(host.clone(), (Arc::clone(report), due));
        }
        if overdue.len() > room {
            overdue.sort_by_key(|(priority, ..)| *priority);
            overdue.truncate(room);
        }
        let forward = |(_, host, report): (_, &HostId, &Arc<AgentReport>)| {
            self.reports.insert(host.clone(), (Arc::clone(report), now + RETRY_DELAY));
            (host.clone(), Arc::clone(report))
        };
        overdue.into_iter().map(forward).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Heartbeat, InstanceId, LogIndex, StopWork, Token};
    use tokio::sync::mpsc;

    use super::*;
    use crate::controller::Backlog;
    use crate::sample::{Log, boot, host, report};

    fn stop(name: &str) -> Work {
        let instance = InstanceId([1; 16]);
        Work::Stop(StopWork { token: Token(LogIndex(9)), instance, host: host(name), boot: boot(2) })
    }

    #[test]
    fn an_order_is_overdue_when_the_leader_had_its_time_and_only_where_the_agent_is_connected() {
        let mut local = LocalState::default();
        local.add_session(&host("a"), mpsc::channel(1).0, Backlog::default());
        let mut timers = TakeoverTimers::default();
        let mut at = |now: u64, wanted: &[Work]| timers.orders(wanted.to_vec(), &local, 1, Millis(now));
        let both = [stop("a"), stop("b")];
        assert_eq!(at(1000, &both), []);
        assert_eq!(at(3999, &both), []);
        assert_eq!(at(4000, &both), [stop("a")]);
        assert_eq!(at(4500, &[]), [], "somebody has done it");
        assert_eq!(at(5000, &both), [], "it is another one");
    }

    #[test]
    fn a_report_of_a_host_that_is_heard_is_overdue_when_the_leader_had_its_time() {
        let mut local = LocalState::default();
        let state = Log::of(&["a"]).state;
        let report = Arc::new(report(7, Vec::new()));
        local.reports.insert(host("a"), Arc::clone(&report));
        let heartbeat = |local: &mut LocalState, at| {
            let beat = Heartbeat {
                boot: report.boot,
                at: Millis(at),
                steady_since: Millis(0),
                next_within: Millis(0),
                sent: Default::default(),
                stop: None,
            };
            local.view.hosts.entry(host("a")).or_default().heartbeat = Some(beat);
        };
        let mut timers = TakeoverTimers::default();
        assert!(timers.reports(&state, &local, 0, 9, Millis(0)).is_empty());
        heartbeat(&mut local, 1000);
        assert!(timers.reports(&state, &local, 0, 9, Millis(1000)).is_empty());
        heartbeat(&mut local, 1300);
        assert_eq!(timers.reports(&state, &local, 0, 9, Millis(1300)), [(host("a"), Arc::clone(&report))]);
        heartbeat(&mut local, 6000);
        assert!(timers.reports(&state, &local, 0, 9, Millis(6000)).is_empty(), "it has been passed on");
        heartbeat(&mut local, 6300);
        assert_eq!(timers.reports(&state, &local, 0, 9, Millis(6300)).len(), 1, "it changed nothing");
        assert!(timers.reports(&state, &local, 0, 9, Millis(60_000)).is_empty(), "the host is not heard any more");
    }

    #[test]
    fn what_there_is_no_room_for_is_passed_on_next_and_before_anything_is_repeated() {
        let (mut local, mut timers) = (LocalState::default(), TakeoverTimers::default());
        let state = Log::of(&["a", "b", "c"]).state;
        let report = Arc::new(report(7, Vec::new()));
        let mut forwarded = |room, now| {
            for name in ["a", "b", "c"] {
                local.reports.insert(host(name), Arc::clone(&report));
                local.view.heard(&host(name), report.boot, Millis(now), Millis(0));
            }
            timers.reports(&state, &local, 0, room, Millis(now)).into_iter().map(|(host, _)| host.to_string()).collect()
        };
        let polls: [String; 5] =
            [(2, 0), (2, 300), (0, 800), (2, 9000), (2, 9500)].map(|(room, now)| forwarded(room, now));
        assert_eq!(polls, ["", "ab", "", "ca", "b"]);
    }
}
