//! The overload rules of `node/core/src/controller/failure_detector/overload_guard.rs`: each delays the loss of a host, compared with a run without the overload.

use quorumfence_machine::{Event, Millis};
use quorumfence_sim::observation::Seen;
use quorumfence_sim::scenario::{Ending, Scene};
use quorumfence_sim::world::sim::{host, scenario::tell};

/// Enough hosts that the 32 of a reconnect storm are a minority. A silent majority is excused by another rule.
const MANY: u8 = 70;

/// Returns the second of the script in which host1 is lost, if that is within 30 s. The segment waits 3 s.
fn lost_at(hosts: u8, script: &str) -> Option<u64> {
    let cluster = format!("seed = 1\nhosts = {hosts}\narmed = false\ninstances = []\n[segment]\ncheck_interval = 1000");
    let told = tell(&Scene::read(&cluster).unwrap(), &script.parse().unwrap(), Ending::End(Millis(30_000))).unwrap();
    assert_eq!(told.broken, None);
    let is_loss = |event: &Event| matches!(event, Event::HostLost { host: lost, .. } if *lost == host(1));
    let loss =
        told.history.iter().find(|row| matches!(&row.seen, Seen::Applied { events, .. } if events.iter().any(is_loss)));
    loss.map(|row| (row.at - told.began).0 / 1000)
}

#[track_caller]
fn assert_within(lost: Option<u64>, seconds: std::ops::RangeInclusive<u64>) {
    assert!(lost.is_some_and(|at| seconds.contains(&at)), "lost at {lost:?}, expected within {seconds:?}");
}

/// Returns a script in which the agent of host1 dies, and something happens to that many other hosts at the same moment.
fn with_others(count: u8, what: &str) -> String {
    let others: String = (2..2 + count).map(|number| format!("2s host host{number} {what}\n")).collect();
    format!("{others}2s host host1 kill-agent")
}

#[test]
fn a_host_is_not_lost_while_its_heartbeats_are_unread() {
    assert_within(lost_at(3, "2s host host1 freeze 20s"), 4..=5);
    assert_eq!(lost_at(3, "2s host host1 unread 20s"), None);
}

#[test]
fn an_agent_that_was_kept_waiting_and_hung_up_gets_time_to_reconnect() {
    assert_within(lost_at(3, "0s host host2 unread 5s\n4s host host1 kill-agent"), 6..=7);
    assert_within(lost_at(3, "0s host host1 unread 5s\n4s host host1 kill-agent"), 19..=21);
}

#[test]
fn a_late_listener_excuses_only_hosts_without_a_connection() {
    assert_within(lost_at(3, "0s listeners late 15s\n2s isolate host host1"), 4..=5);
    assert_within(lost_at(3, "0s listeners late 15s\n2s host host1 kill-agent"), 19..=21);
}

#[test]
fn hosts_that_hang_up_in_large_numbers_are_not_lost() {
    let script = |others| format!("0s listeners late 1ms\n{}", with_others(others, "kill-agent"));
    assert_within(lost_at(MANY, &script(30)), 4..=5);
    assert_eq!(lost_at(MANY, &script(31)), None);
}

#[test]
fn a_reconnect_storm_excuses_a_host_until_it_is_over() {
    assert_within(lost_at(MANY, &with_others(31, "restart-agent")), 4..=5);
    assert_within(lost_at(MANY, &with_others(32, "restart-agent")), 7..=8);
}
