//! The cluster versions that guests' reports, requests and recoveries need.

use super::{Version, if_set, newest};
use crate::command::{Destination, InstanceReport, Move, Parking};
use crate::guest::{GuestAction, GuestDetails, Migration, TagChange};
use crate::openstack::evacuation::{Ending, NovaInstance};

pub(super) fn of_report(report: &InstanceReport) -> Version {
    let InstanceReport { id: _, name: _, state: _, ha_enabled: _, priority: _, memory_mib: _, definition: _, details } =
        report;
    match &details.0 {
        Some(details) => of_details(details),
        None => Version::FIRST,
    }
}

fn of_details(details: &GuestDetails) -> Version {
    let GuestDetails {
        transient: _,
        autostart: _,
        booted: _,
        start_deferred: _,
        may_lose: _,
        files: _,
        needs: _,
        problem: _,
        digest: _,
        max_restarts: _,
        heartbeat: _,
        network_disks,
        copied_state,
        refuses_copies,
        disks_digest,
        exclusive_disks,
        stall,
        size,
        answers,
        notes,
    } = details;
    newest([
        Version::GUARDS_GUESTS,
        if_set(network_disks, Version::IDENTIFIES_STORAGE),
        if_set(copied_state, Version::RECORDS_GUESTS),
        if_set(refuses_copies, Version::RECORDS_GUESTS),
        if_set(disks_digest, Version::RECORDS_GUESTS),
        if_set(exclusive_disks, Version::RECORDS_GUESTS),
        if_set(stall, Version::RECORDS_GUESTS),
        if_set(size, Version::RECORDS_GUESTS),
        if_set(answers, Version::RECORDS_GUESTS),
        if_set(notes, Version::HAS_GUEST_NOTES),
    ])
}

pub(super) fn of_action(action: &GuestAction) -> Version {
    match action {
        GuestAction::Start
        | GuestAction::Autostart
        | GuestAction::Restart
        | GuestAction::AfterCrash(_)
        | GuestAction::Reset
        | GuestAction::Evict
        | GuestAction::Shutdown
        | GuestAction::Destroy => Version::GUARDS_GUESTS,
        GuestAction::ConfirmDisks => Version::KEEPS_RESTORED_GUESTS,
        GuestAction::Correct(_) => Version::ASKS_TARGETS,
        GuestAction::Tag(change) => of_tag_change(change),
        GuestAction::Migrate(migration) => of_migration(migration),
    }
}

fn of_tag_change(change: &TagChange) -> Version {
    let TagChange {
        enabled: _,
        priority: _,
        may_lose: _,
        autostart: _,
        max_restarts: _,
        heartbeat: _,
        copy_state,
        unset_max_restarts,
    } = change;
    newest([
        Version::GUARDS_GUESTS,
        if_set(copy_state, Version::RECORDS_GUESTS),
        if_set(unset_max_restarts, Version::TUNES_MONITORS),
    ])
}

fn of_migration(migration: &Migration) -> Version {
    let Migration {
        to: _,
        uri: _,
        copy_files: _,
        timeout: _,
        tls: _,
        allow_unsafe: _,
        requested_at: _,
        target_ready: _,
        is_offline,
        // The state machine ignores this value in a request.
        is_released: _,
    } = migration;
    newest([Version::GUARDS_GUESTS, if_set(is_offline, Version::RECORDS_GUESTS)])
}

pub(super) fn of_move(planned: &Move) -> Version {
    let Move { instance: _, to } = planned;
    match to {
        Destination::Host { host: _, boot: _ } => Version::FIRST,
        Destination::Parked(why) => match why {
            Parking::NoHost | Parking::NoRoom | Parking::Refused(_) | Parking::EvacuationDisabled => Version::FIRST,
            Parking::NoEligibleHost => Version::GUARDS_GUESTS,
            Parking::MayStillWrite => Version::HAS_FALLBACKS,
        },
    }
}

pub(super) fn of_nova_guest(guest: &NovaInstance) -> Version {
    let NovaInstance {
        id: _,
        name: _,
        state: _,
        has_local_disk: _,
        group: _,
        last_migration: _,
        harmless_to: _,
        priority: _,
        tags_unread,
        restore,
    } = guest;
    newest([if_set(tags_unread, Version::READS_TAGS_AGAIN), if_set(restore, Version::REPLACES_MASAKARI)])
}

pub(super) fn of_evacuation_ending(ending: &Ending) -> Version {
    match ending {
        Ending::On(_)
        | Ending::NoHost(_)
        | Ending::Failed(_)
        | Ending::Unclear
        | Ending::NeverBegan
        | Ending::HostIsUp
        | Ending::Deleted => Version(2),
        Ending::Stranded(_) => Version::FOLLOWS_SERVERS,
        Ending::OrderFailed(_) | Ending::CutOff(_) => Version::FINISHES_EVACUATIONS,
    }
}
