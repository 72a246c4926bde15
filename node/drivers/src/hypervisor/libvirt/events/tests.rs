//! What the events of libvirt say about migrations and crashes.

use std::ffi::c_int;

use quorumfence_machine::{GuestDetails, InstanceId, InstanceState};
use tokio::time::{Instant, sleep};
use virt::sys;

use super::{Domain, EVENT_DELAY_MAX, EventState, MIGRATED_MAX};

const VM: InstanceId = InstanceId([1; 16]);

fn after(events: &[(u32, u32)]) -> bool {
    let event_state = EventState::default();
    for (event, detail) in events {
        event_state.lifecycle(VM, c_int::try_from(*event).unwrap(), c_int::try_from(*detail).unwrap());
    }
    event_state.migrated().contains(&VM)
}

#[test]
fn only_what_a_migration_took_away_and_did_not_come_back_has_migrated() {
    let left = (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_MIGRATED);
    let shut_down = (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_SHUTDOWN);
    let coming = (sys::VIR_DOMAIN_EVENT_STARTED, sys::VIR_DOMAIN_EVENT_STARTED_MIGRATED);
    let came = (sys::VIR_DOMAIN_EVENT_RESUMED, sys::VIR_DOMAIN_EVENT_RESUMED_MIGRATED);
    let came_paused = (sys::VIR_DOMAIN_EVENT_SUSPENDED, sys::VIR_DOMAIN_EVENT_SUSPENDED_PAUSED);
    let failed = (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_FAILED);
    let booted = (sys::VIR_DOMAIN_EVENT_STARTED, sys::VIR_DOMAIN_EVENT_STARTED_BOOTED);
    let forgotten = (sys::VIR_DOMAIN_EVENT_UNDEFINED, sys::VIR_DOMAIN_EVENT_UNDEFINED_REMOVED);
    for (events, has_migrated) in [
        (&[left][..], true),
        (&[left, forgotten], true),
        (&[coming, came, left], true),
        (&[left, coming], true),
        (&[left, coming, failed], true),
        (&[left, coming, failed, coming, came], false),
        (&[left, coming, came, left], true),
        (&[shut_down], false),
        (&[left, coming, came], false),
        (&[left, coming, came_paused], false),
        (&[left, coming, came_paused, shut_down], false),
        (&[came_paused, left], true),
        (&[left, booted], false),
        (&[left, shut_down], false),
        (&[], false),
    ] {
        assert_eq!(after(events), has_migrated, "{events:?}");
    }
}

#[test]
fn only_a_signal_from_outside_libvirt_is_a_crash() {
    let by_signal = (sys::VIR_DOMAIN_EVENT_SHUTDOWN, sys::VIR_DOMAIN_EVENT_SHUTDOWN_HOST);
    let by_guest = (sys::VIR_DOMAIN_EVENT_SHUTDOWN, sys::VIR_DOMAIN_EVENT_SHUTDOWN_GUEST);
    let shut_down = (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_SHUTDOWN);
    let destroyed = (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_DESTROYED);
    let booted = (sys::VIR_DOMAIN_EVENT_STARTED, sys::VIR_DOMAIN_EVENT_STARTED_BOOTED);
    for (events, signalled, crashed) in [
        (&[by_signal][..], 1, 0),
        (&[by_signal, shut_down], 0, 1),
        (&[by_signal, destroyed], 0, 0),
        (&[by_guest, shut_down], 0, 0),
        (&[by_signal, shut_down, booted, by_guest, shut_down], 0, 0),
    ] {
        let event_state = EventState::default();
        events.iter().for_each(|(event, detail)| event_state.note_crash(VM, *event, *detail));
        assert_eq!((event_state.signalled().len(), event_state.crashed().len()), (signalled, crashed), "{events:?}");
    }
}

#[test]
fn what_is_remembered_is_bounded() {
    let event_state = EventState::default();
    let [event, detail] = [sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_MIGRATED]
        .map(|number| c_int::try_from(number).unwrap());
    for number in 0..=MIGRATED_MAX {
        event_state.lifecycle(InstanceId((number as u128).to_be_bytes()), event, detail);
    }
    let [oldest, last] = [0, MIGRATED_MAX].map(|number| InstanceId((number as u128).to_be_bytes()));
    let migrated = event_state.migrated();
    assert_eq!((migrated.len(), migrated.contains(&oldest), migrated.contains(&last)), (MIGRATED_MAX, false, true));
}

#[tokio::test(start_paused = true)]
async fn an_inventory_waits_for_the_event_of_a_vanished_transient_guest_but_not_for_ever() {
    let running = [Domain {
        instance: VM,
        name: "vm".into(),
        state: InstanceState::Running,
        definition: "<domain/>".into(),
        ha_enabled: true,
        priority: 0,
        memory_mib: 64,
        autostart: false,
        details: GuestDetails { transient: true, ..GuestDetails::default() },
    }];
    let events = EventState::default();
    events.catch_up(&running).await;
    let late_event = async {
        sleep(EVENT_DELAY_MAX / 2).await;
        let (event, detail) = (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_MIGRATED);
        events.lifecycle(VM, event.cast_signed(), detail.cast_signed());
    };
    let inventory = async {
        events.catch_up(&[]).await;
        events.migrated()
    };
    let began = Instant::now();
    assert_eq!(tokio::join!(inventory, late_event).0, [VM].into());
    assert!(began.elapsed() < EVENT_DELAY_MAX);

    // The event came before the list that still had the guest.
    events.catch_up(&running).await;
    let began = Instant::now();
    events.catch_up(&[]).await;
    assert!(began.elapsed().is_zero());

    // An event that is lost is awaited once.
    let events = EventState::default();
    events.catch_up(&running).await;
    let began = Instant::now();
    events.catch_up(&[]).await;
    events.catch_up(&[]).await;
    assert_eq!(began.elapsed(), EVENT_DELAY_MAX);
}
