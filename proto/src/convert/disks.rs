//! Conversions of what the start guard knows about disks, and of hosts' leftovers and snapshot records.

use std::sync::Arc;

use quorumfence_machine::definitions::{
    Comparison, DefinitionOptions, DefinitionReport, Departure, HostDefinitions, RecordedDisks, SegmentDefinitions,
    Sent, SnapshotRecords, UnpairedMigrations,
};
use quorumfence_machine::{
    Added, BootId, Change, DiskList, DiskOrders, DiskQuestion, DiskWriter, GuestDisks, HostDisks, InstanceId, LogIndex,
    Millis, Token,
};

use super::guest::ids;
use super::servers::bytes_of;
use super::switches::{names_of, switches};
use super::{Error, each, file_locks, list, missing, name, required, sorted, sorted_map, uuid};
use crate::pb;
use crate::pb::host_definitions::departure::Comparison as Wire;

fn instance(bytes: Vec<u8>) -> Result<InstanceId, Error> {
    uuid(bytes, "instance").map(InstanceId)
}

impl From<DefinitionReport> for pb::DefinitionReport {
    fn from(report: DefinitionReport) -> Self {
        let DefinitionReport {
            leftovers,
            records,
            stalled_servers,
            stopped_copies,
            is_rebooting,
            file_clients,
            leaving,
            stayed,
        } = report;
        let leaving_row = |(id, Millis(elapsed_ms)): (InstanceId, _)| pb::definition_report::Leaving {
            instance: id.0.into(),
            elapsed_ms,
        };
        let row = |(id, SnapshotRecords { has_snapshots, names }): (InstanceId, _)| pb::definition_report::Records {
            instance: id.0.into(),
            has_snapshots,
            names,
        };
        Self {
            leftovers: bytes_of(leftovers),
            records: records.into_iter().map(row).collect(),
            stalled_servers: bytes_of(stalled_servers.0),
            stopped_copies: bytes_of(stopped_copies.0),
            is_rebooting: is_rebooting.0,
            file_clients: file_locks::rows_of_clients(file_clients.0),
            leaving: leaving.0.into_iter().map(leaving_row).collect(),
            stayed: bytes_of(stayed.0),
        }
    }
}

impl TryFrom<pb::DefinitionReport> for DefinitionReport {
    type Error = Error;
    fn try_from(message: pb::DefinitionReport) -> Result<Self, Error> {
        let records = each(message.records, "records", |row| {
            Ok((instance(row.instance)?, SnapshotRecords { has_snapshots: row.has_snapshots, names: row.names }))
        })?;
        let leaving = each(message.leaving, "leaving", |row| Ok((instance(row.instance)?, Millis(row.elapsed_ms))))?;
        Ok(Self {
            leftovers: ids(message.leftovers, "leftovers")?,
            records: sorted_map(records, "records")?,
            stalled_servers: Added(ids(message.stalled_servers, "stalled_servers")?),
            stopped_copies: Added(ids(message.stopped_copies, "stopped_copies")?),
            is_rebooting: Added(message.is_rebooting),
            file_clients: Added(file_locks::clients(message.file_clients, "file_clients")?),
            leaving: Added(sorted_map(leaving, "leaving")?),
            stayed: Added(ids(message.stayed, "stayed")?),
        })
    }
}

impl TryFrom<pb::DefinitionsChange> for Change {
    type Error = Error;
    fn try_from(message: pb::DefinitionsChange) -> Result<Self, Error> {
        Ok(Self::Definitions {
            host: name(message.host, "host")?,
            boot: BootId(uuid(message.boot, "boot")?),
            report: required(message.report, "report")?,
        })
    }
}

impl From<RecordedDisks> for pb::host_definitions::Disks {
    fn from(RecordedDisks { digest, edited_digest, paths }: RecordedDisks) -> Self {
        Self { digest, edited_digest, paths: paths.into_iter().collect() }
    }
}

impl TryFrom<pb::host_definitions::Disks> for RecordedDisks {
    type Error = Error;
    fn try_from(message: pb::host_definitions::Disks) -> Result<Self, Error> {
        let paths = sorted(message.paths, "paths")?.into_iter().collect();
        Ok(Self { digest: message.digest, edited_digest: message.edited_digest, paths })
    }
}

impl From<HostDefinitions> for pb::HostDefinitions {
    fn from(
        HostDefinitions { host, report, departures, second_copies, reboot_drain, ended_boots, unpaired }: HostDefinitions,
    ) -> Self {
        let row = |(id, departure): (InstanceId, Departure)| pb::host_definitions::Departure {
            instance: id.0.into(),
            order: departure.order.0.0,
            recorded: Some(departure.recorded.into()),
            earlier_paths: departure.earlier_paths.into_iter().collect(),
            may_be_start: departure.may_be_start,
            comparison: Some(match departure.comparison {
                Comparison::Open => Wire::Open(pb::Unit {}),
                Comparison::Same => Wire::Same(pb::Unit {}),
                Comparison::Differs(disks) => Wire::Differs(disks.into()),
            }),
        };
        let UnpairedMigrations { leaving, arriving, moved_by_hand, sent } = unpaired.0;
        let moved_by_hand_row =
            |(id, at): (InstanceId, LogIndex)| pb::host_definitions::MovedByHand { instance: id.0.into(), at: at.0 };
        let sent_row = |(id, Sent { to, at }): (InstanceId, Sent)| pb::host_definitions::Sent {
            instance: id.0.into(),
            to: to.into(),
            at: at.0,
        };
        let arrival = |(id, name): (InstanceId, String)| pb::host_definitions::Arrival { instance: id.0.into(), name };
        Self {
            host: host.into(),
            report: Some(report.into()),
            departures: departures.into_iter().map(row).collect(),
            second_copies: bytes_of(second_copies.0),
            reboot_drain: reboot_drain.0.map(|at| at.0),
            ended_boots: ended_boots.0.into_iter().map(Into::into).collect(),
            unpaired_leaving: bytes_of(leaving),
            unpaired_arriving: arriving.into_iter().map(arrival).collect(),
            moved_by_hand: moved_by_hand.into_iter().map(moved_by_hand_row).collect(),
            sent: sent.into_iter().map(sent_row).collect(),
        }
    }
}

impl TryFrom<pb::HostDefinitions> for HostDefinitions {
    type Error = Error;
    fn try_from(message: pb::HostDefinitions) -> Result<Self, Error> {
        let departures = each(message.departures, "departures", |row| {
            let comparison = match row.comparison.ok_or_else(|| missing("comparison"))? {
                Wire::Open(pb::Unit {}) => Comparison::Open,
                Wire::Same(pb::Unit {}) => Comparison::Same,
                Wire::Differs(disks) => Comparison::Differs(required(Some(disks), "differs")?),
            };
            let (order, recorded) = (Token(LogIndex(row.order)), required(row.recorded, "recorded")?);
            let earlier_paths = sorted(row.earlier_paths, "earlier_paths")?.into_iter().collect();
            Ok((
                instance(row.instance)?,
                Departure { order, recorded, earlier_paths, may_be_start: row.may_be_start, comparison },
            ))
        })?;
        let arriving =
            each(message.unpaired_arriving, "unpaired_arriving", |row| Ok((instance(row.instance)?, row.name)))?;
        let moved_by_hand =
            each(message.moved_by_hand, "moved_by_hand", |row| Ok((instance(row.instance)?, LogIndex(row.at))))?;
        let sent = each(message.sent, "sent", |row| {
            Ok((instance(row.instance)?, Sent { to: name(row.to, "to")?, at: LogIndex(row.at) }))
        })?;
        Ok(Self {
            host: name(message.host, "host")?,
            report: required(message.report, "report")?,
            departures: sorted_map(departures, "departures")?,
            second_copies: Added(ids(message.second_copies, "second_copies")?),
            reboot_drain: Added(message.reboot_drain.map(LogIndex)),
            ended_boots: Added(list(message.ended_boots, "ended_boots")?),
            unpaired: Added(UnpairedMigrations {
                leaving: ids(message.unpaired_leaving, "unpaired_leaving")?,
                arriving: sorted_map(arriving, "unpaired_arriving")?,
                moved_by_hand: sorted_map(moved_by_hand, "moved_by_hand")?,
                sent: sorted_map(sent, "sent")?,
            }),
        })
    }
}

impl From<(u64, DiskQuestion)> for pb::DiskQuestion {
    fn from((number, DiskQuestion { instance, disks }): (u64, DiskQuestion)) -> Self {
        Self { number, instance: instance.0.into(), disks: disks.into_iter().map(Into::into).collect() }
    }
}

impl TryFrom<pb::DiskQuestion> for DiskQuestion {
    type Error = Error;
    fn try_from(message: pb::DiskQuestion) -> Result<Self, Error> {
        Ok(Self { instance: instance(message.instance)?, disks: list(message.disks, "disks")? })
    }
}

impl From<DiskWriter> for pb::disk_answer::Writer {
    fn from(DiskWriter { instance, name, host, path }: DiskWriter) -> Self {
        Self { instance: instance.0.into(), name, host: host.into(), path }
    }
}

impl TryFrom<pb::disk_answer::Writer> for DiskWriter {
    type Error = Error;
    fn try_from(message: pb::disk_answer::Writer) -> Result<Self, Error> {
        let host = name(message.host, "host")?;
        Ok(Self { instance: instance(message.instance)?, name: message.name, host, path: message.path })
    }
}

impl From<DiskList> for pb::DiskList {
    fn from(list: DiskList) -> Self {
        let guest = |guest: &GuestDisks| pb::disk_list::Guest {
            instance: guest.instance.0.into(),
            name: guest.name.clone(),
            keys: guest.keys.clone(),
        };
        let owner = |owner: &Arc<HostDisks>| pb::disk_list::Owner {
            host: owner.host.to_string(),
            guests: owner.guests.iter().map(guest).collect(),
        };
        Self {
            as_of: list.as_of.0,
            digest: list.digest,
            segment: list.segment.map(Into::into),
            shared_storage: list.shared_storage.into_iter().collect(),
            left_out: list.left_out,
            hosts: list.hosts.iter().map(owner).collect(),
        }
    }
}

impl TryFrom<pb::DiskList> for DiskList {
    type Error = Error;
    fn try_from(message: pb::DiskList) -> Result<Self, Error> {
        let hosts = each(message.hosts, "hosts", |owner| {
            let guests = each(owner.guests, "guests", |guest| {
                Ok(GuestDisks { instance: instance(guest.instance)?, name: guest.name, keys: guest.keys })
            })?;
            Ok(Arc::new(HostDisks { host: name(owner.host, "host")?, guests }))
        })?;
        Ok(Self {
            as_of: LogIndex(message.as_of),
            digest: message.digest,
            segment: message.segment.map(|id| name(id, "segment")).transpose()?,
            shared_storage: message.shared_storage.into_iter().collect(),
            left_out: message.left_out,
            hosts,
        })
    }
}

impl From<DiskOrders> for pb::DiskOrders {
    fn from(orders: DiskOrders) -> Self {
        let DiskOrders {
            list_digest,
            list_length,
            set_aside,
            moves_snapshots,
            report,
            switches,
            migrate_at_reboot,
            is_draining,
            releases,
            leaving,
        } = orders;
        Self {
            list_digest,
            list_length,
            set_aside: bytes_of(set_aside),
            moves_snapshots,
            report: Some(report.into()),
            switches: names_of(switches),
            migrate_at_reboot_ms: migrate_at_reboot.0,
            is_draining,
            releases: file_locks::rows_of_releases(releases),
            leaving: bytes_of(leaving),
        }
    }
}

impl TryFrom<pb::DiskOrders> for DiskOrders {
    type Error = Error;
    fn try_from(message: pb::DiskOrders) -> Result<Self, Error> {
        Ok(Self {
            list_digest: message.list_digest,
            list_length: message.list_length,
            set_aside: ids(message.set_aside, "set_aside")?,
            moves_snapshots: message.moves_snapshots,
            switches: switches(message.switches, "switches")?,
            migrate_at_reboot: Millis(message.migrate_at_reboot_ms),
            is_draining: message.is_draining,
            releases: file_locks::releases(message.releases, "releases")?,
            leaving: ids(message.leaving, "leaving")?,
            report: required(message.report, "report")?,
        })
    }
}

impl From<SegmentDefinitions> for pb::SegmentDefinitions {
    fn from(SegmentDefinitions { segment, options }: SegmentDefinitions) -> Self {
        Self { segment: segment.into(), set_aside: options.set_aside, move_snapshots: options.move_snapshots }
    }
}

impl TryFrom<pb::SegmentDefinitions> for SegmentDefinitions {
    type Error = Error;

    fn try_from(message: pb::SegmentDefinitions) -> Result<Self, Error> {
        let pb::SegmentDefinitions { segment, set_aside, move_snapshots } = message;
        Ok(Self { segment: name(segment, "segment")?, options: DefinitionOptions { set_aside, move_snapshots } })
    }
}
