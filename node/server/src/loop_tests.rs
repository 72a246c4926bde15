//! Tests of the controller and agent loops on a real database, from host failure to recovery.

mod fixture;
mod panics;
mod refusals;
mod traced;

use quorumfence_machine::{Event, HostState, InstanceId, Proof, ProofClass};
use quorumfence_node_core::controller::{EventCounters, TimelineEvent, TimelineKind};
use quorumfence_node_core::sample::{boot, host};

use self::fixture::{LATE, World};

const VM: InstanceId = InstanceId([9; 16]);

fn kinds(moments: &[TimelineEvent]) -> Vec<&TimelineKind> {
    moments.iter().map(|moment| &moment.kind).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_without_power_is_fenced_and_its_instance_starts_elsewhere() {
    let mut world = World::with(&["a", "b", "c"], &[VM]).await;
    world.lab.cut(&host("a"));
    world.silence(&host("a")).await;
    world.wait("the instance has another home", |world| !world.lab.hosts_running(VM).is_empty()).await;

    assert_eq!(world.lab.hosts_running(VM), [host("b")]);
    assert_eq!(world.lab.truth()[&host("a")].orders, 0, "it was found off");
    world
        .wait("the start is in the log", |world| {
            world.controller.replica().read(|state| state.instance(&VM).is_some_and(|row| row.recovery.is_none()))
        })
        .await;
    let moments = world.controller.timeline_from(0);
    let proofs = moments.iter().filter_map(|moment| {
        let TimelineKind::Committed { event: Event::HostFenced { proof, .. }, .. } = &moment.kind else { return None };
        Some(proof.clone())
    });
    assert_eq!(proofs.collect::<Vec<_>>(), [Proof::PowerOffVerified { level: 0, ordered: false }]);
    let sent = moments.iter().find_map(|moment| {
        let TimelineKind::StartOrdered { instance, to, since_proof } = &moment.kind else { return None };
        Some((moment.host.clone(), *instance, to.clone(), *since_proof))
    });
    let (of, instance, to, since_proof) = sent.expect("the order was noted");
    assert_eq!((of, instance, to), (host("a"), VM, host("b")));
    assert!(since_proof.expect("the proof was noted") < LATE);
    assert!(world.controller.report().borrow().hosts.contains_key(&host("a")), "it waits for a new boot");
    world
        .wait("that is counted", |world| world.controller.local_counters().blocked.contains_key("waits_for_new_boot"))
        .await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_host_that_still_runs_is_switched_off_before_anything_starts() {
    let mut world = World::with(&["a", "b", "c"], &[VM]).await;
    world.silence(&host("a")).await;
    let mut homes_at_once = 0;
    world
        .wait("the instance moved", |world| {
            let hosts_running = world.lab.hosts_running(VM);
            homes_at_once = homes_at_once.max(hosts_running.len());
            hosts_running == [host("b")]
        })
        .await;

    assert_eq!(homes_at_once, 1);
    assert_eq!(world.lab.truth()[&host("a")].orders, 1);
    let moments = world.controller.timeline_from(0);
    let device = "bmc-a:623".to_owned();
    let wire: Vec<TimelineKind> = kinds(&moments)
        .into_iter()
        .filter(|kind| {
            matches!(
                kind,
                TimelineKind::OffSent { .. }
                    | TimelineKind::OffAccepted { .. }
                    | TimelineKind::OffRead { .. }
                    | TimelineKind::OffConfirmed { .. }
            )
        })
        .cloned()
        .collect();
    let Some(TimelineKind::OffSent { since_lost, .. }) = wire.first() else { panic!("off was not sent: {wire:?}") };
    assert!(since_lost.is_some_and(|added| added < LATE));
    assert_eq!(
        wire,
        [
            TimelineKind::OffSent { device: device.clone(), since_lost: *since_lost },
            TimelineKind::OffAccepted { device: device.clone() },
            TimelineKind::OffRead { device: device.clone() },
            TimelineKind::OffConfirmed { device },
        ]
    );
    let is_counted =
        |event_counters: &EventCounters| (event_counters.fence_durations.count, event_counters.started) == (1, 1);
    world.wait("the fence and the start are counted", |world| is_counted(&world.controller.event_counters())).await;
    assert_eq!(world.controller.event_counters().proven, [(ProofClass::PowerOffVerified, 1)].into());
    world.wait("the recovery is timed", |world| world.controller.event_counters().recovery_durations.count == 1).await;
    let mut event_counters = world.controller.event_counters();
    assert!(event_counters.recovery_durations.sum >= event_counters.fence_durations.sum, "{event_counters:?}");
    let quorumfence_node_core::controller::Phases { detect, decide, place, boot, .. } = event_counters.phases;
    assert_eq!([detect, decide, place, boot].map(|phase| phase.count), [1; 4]);
    assert_eq!(event_counters.fence_durations.sum + place.sum + boot.sum, event_counters.recovery_durations.sum);
    world
        .controller
        .replica()
        .read(|state| state.events_from(1).for_each(|record| event_counters.count(record, state)));
    assert_eq!(event_counters.recovery_durations.count, 1, "one that finishes again is not timed again");
    let gaps = world.controller.local_counters().heartbeat_gaps;
    assert!((100..LATE.0).contains(&(gaps.sum.0 / gaps.count)), "five a second are sent: {gaps:?}");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_whose_bmc_is_silent_keeps_its_instance() {
    let mut world = World::with(&["a", "b", "c"], &[VM]).await;
    world.lab.truth().get_mut(&host("a")).unwrap().bmc_is_dead = true;
    world.silence(&host("a")).await;
    world
        .wait("an attempt failed", |world| {
            let failed = |moment: &TimelineEvent| {
                matches!(moment.kind, TimelineKind::Committed { event: Event::FenceAttemptFailed { .. }, .. })
            };
            world.controller.timeline_from(0).iter().any(failed)
        })
        .await;

    assert_eq!(world.lab.hosts_running(VM), [host("a")], "silence of a BMC is no proof");
    world.lab.truth().get_mut(&host("a")).unwrap().bmc_is_dead = false;
    world.wait("a later attempt proves it off", |world| world.lab.hosts_running(VM) == [host("b")]).await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_that_reboots_is_fenced_by_its_new_boot_and_returns() {
    let mut world = World::with(&["a", "b", "c"], &[VM]).await;
    world.lab.truth().get_mut(&host("a")).unwrap().running.clear();
    world.silence(&host("a")).await;
    world.start_agent(&host("a"), boot(77));
    world.wait("the instance has another home", |world| world.lab.hosts_running(VM) == [host("b")]).await;
    world
        .wait("the host is admitted again", |world| {
            let row = world.controller.replica().read(|state| state.host(&host("a")).map(|host| host.state));
            row == Some(HostState::Up { boot: boot(77) })
        })
        .await;
    assert_eq!(world.lab.truth()[&host("a")].orders, 0, "a new boot needs no power action");
    let glimpse = world.controller.host_health(&host("a"));
    assert!(glimpse.connected && glimpse.heartbeat_age.is_some_and(|age| age < LATE));
    world
        .wait("the agent knows", |world| {
            let status = world.agents[&host("a")].status();
            status.admitted && status.lease_left > quorumfence_machine::Millis::ZERO
        })
        .await;
    world.end().await;
}
