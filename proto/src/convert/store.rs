//! Conversions of stores and their readings.

use quorumfence_machine::{
    Added, CephPool, CephUsage, GuestClients, HeartbeatSetting, HeartbeatStore, InstanceId, NetworkDisk,
    SegmentStorage, StartConditions, StorageReport, Store, StoreNeed, StoreReading,
};

use super::guest::ids;
use super::{Error, each, list, missing, number, optional, plain_enum, required, uuid};
use crate::pb;
use crate::pb::heartbeat_setting::{Place, Rados};
use crate::pb::segment_storage::Heartbeat;
use crate::pb::storage_report::{IoError, SharedLink};
use crate::pb::store::{Folder, Kind, Server};

plain_enum!(StoreStatus { Reached, ReadOnly, Unchecked, Missing, Failed });

impl From<CephPool> for pb::CephPool {
    fn from(CephPool { pool, namespace, monitors, config, user, secret }: CephPool) -> Self {
        Self { pool, namespace, monitors, config, user, secret }
    }
}

impl From<pb::CephPool> for CephPool {
    fn from(pb::CephPool { pool, namespace, monitors, config, user, secret }: pb::CephPool) -> Self {
        Self { pool, namespace, monitors, config, user, secret }
    }
}

impl From<HeartbeatSetting> for pb::HeartbeatSetting {
    fn from(setting: HeartbeatSetting) -> Self {
        let place = match setting {
            HeartbeatSetting::Off => None,
            HeartbeatSetting::Directory(path) => Some(Place::Directory(path)),
            HeartbeatSetting::Rados { user, pool } => Some(Place::Rados(Rados { user, pool })),
        };
        Self { place }
    }
}

impl From<pb::HeartbeatSetting> for HeartbeatSetting {
    fn from(message: pb::HeartbeatSetting) -> Self {
        match message.place {
            None => Self::Off,
            Some(Place::Directory(path)) => Self::Directory(path),
            Some(Place::Rados(Rados { user, pool })) => Self::Rados { user, pool },
        }
    }
}

impl From<Store> for pb::Store {
    fn from(store: Store) -> Self {
        let kind = match store {
            Store::Ceph(pool) => Kind::Ceph(pool.into()),
            Store::Server { protocol, addresses } => Kind::Server(Server { protocol, addresses }),
            Store::Folder { path, mount } => Kind::Folder(Folder { path, mount }),
            Store::Device(path) => Kind::Device(path),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Store> for Store {
    type Error = Error;
    fn try_from(message: pb::Store) -> Result<Self, Error> {
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Ceph(pool) => Self::Ceph(pool.into()),
            Kind::Server(Server { protocol, addresses }) => Self::Server { protocol, addresses },
            Kind::Folder(Folder { path, mount }) => Self::Folder { path, mount },
            Kind::Device(path) => Self::Device(path),
        })
    }
}

impl From<NetworkDisk> for pb::NetworkDisk {
    fn from(disk: NetworkDisk) -> Self {
        Self { store: Some(disk.store.into()), image: disk.image, is_written: disk.is_written }
    }
}

impl TryFrom<pb::NetworkDisk> for NetworkDisk {
    type Error = Error;
    fn try_from(message: pb::NetworkDisk) -> Result<Self, Error> {
        Ok(Self { store: required(message.store, "store")?, image: message.image, is_written: message.is_written })
    }
}

impl From<(Store, StoreReading)> for pb::storage_report::Reading {
    fn from((store, reading): (Store, StoreReading)) -> Self {
        Self {
            store: Some(store.into()),
            status: pb::StoreStatus::from(reading.status).into(),
            identity: reading.identity,
            problem: reading.problem,
            client_address: reading.client_address,
        }
    }
}

impl TryFrom<pb::storage_report::Reading> for (Store, StoreReading) {
    type Error = Error;
    fn try_from(message: pb::storage_report::Reading) -> Result<Self, Error> {
        let reading = StoreReading {
            status: number::<pb::StoreStatus, _>(message.status, "status")?,
            identity: message.identity,
            problem: message.problem,
            client_address: message.client_address,
        };
        Ok((required(message.store, "store")?, reading))
    }
}

impl From<StorageReport> for pb::StorageReport {
    fn from(report: StorageReport) -> Self {
        Self {
            stores: report.stores.into_iter().map(Into::into).collect(),
            io_errors: report.io_errors.into_iter().map(|(id, disk)| IoError { instance: id.0.into(), disk }).collect(),
            ceph: report.ceph.into_set().map(Into::into),
            lock_waits: report.lock_waits.into_iter().map(|id| id.0.into()).collect(),
            shared_links: report
                .shared_links
                .into_iter()
                .map(|(heartbeat, link)| SharedLink { heartbeat, link })
                .collect(),
        }
    }
}

impl TryFrom<pb::StorageReport> for StorageReport {
    type Error = Error;
    fn try_from(message: pb::StorageReport) -> Result<Self, Error> {
        let io_errors = each(message.io_errors, "io_errors", |error| {
            Ok((InstanceId(uuid(error.instance, "instance")?), error.disk))
        })?;
        Ok(Self {
            stores: list(message.stores, "stores")?.into_iter().collect(),
            io_errors: io_errors.into_iter().collect(),
            ceph: Added(optional(message.ceph, "ceph")?.unwrap_or_default()),
            lock_waits: ids(message.lock_waits, "lock_waits")?,
            shared_links: message.shared_links.into_iter().map(|shared| (shared.heartbeat, shared.link)).collect(),
        })
    }
}

impl From<CephUsage> for pb::CephUsage {
    fn from(usage: CephUsage) -> Self {
        let guests = usage.guests.into_iter().map(|(id, clients)| pb::ceph_usage::Guest {
            instance: id.0.into(),
            is_seen: clients.is_seen,
            problem: clients.problem,
            addresses: clients.addresses.into_iter().collect(),
            foreign_locks: clients.foreign_locks.into_iter().collect(),
            sessions: clients.sessions.0.into_iter().collect(),
            second_writers: clients.second_writers.into_iter().collect(),
        });
        Self {
            guests: guests.collect(),
            movable: usage.movable.into_iter().collect(),
            mounts: usage.mounts.into_iter().collect(),
        }
    }
}

impl TryFrom<pb::CephUsage> for CephUsage {
    type Error = Error;
    fn try_from(message: pb::CephUsage) -> Result<Self, Error> {
        let guests = each(message.guests, "guests", |guest| {
            let clients = GuestClients {
                is_seen: guest.is_seen,
                problem: guest.problem,
                addresses: guest.addresses.into_iter().collect(),
                foreign_locks: guest.foreign_locks.into_iter().collect(),
                sessions: Added(guest.sessions.into_iter().collect()),
                second_writers: guest.second_writers.into_iter().collect(),
            };
            Ok((InstanceId(uuid(guest.instance, "instance")?), clients))
        })?;
        Ok(Self {
            guests: guests.into_iter().collect(),
            movable: message.movable.into_iter().collect(),
            mounts: message.mounts.into_iter().collect(),
        })
    }
}

impl From<(Store, String)> for pb::StoreIdentity {
    fn from((store, identity): (Store, String)) -> Self {
        Self { store: Some(store.into()), identity }
    }
}

impl TryFrom<pb::StoreIdentity> for (Store, String) {
    type Error = Error;
    fn try_from(message: pb::StoreIdentity) -> Result<Self, Error> {
        Ok((required(message.store, "store")?, message.identity))
    }
}

impl From<SegmentStorage> for pb::SegmentStorage {
    fn from(storage: SegmentStorage) -> Self {
        let heartbeat = storage.heartbeat.map(|place| match place {
            HeartbeatStore::Directory(path) => Heartbeat::Directory(path),
            HeartbeatStore::Rados(pool) => Heartbeat::Rados(pool.into()),
            HeartbeatStore::Unusable(why) => Heartbeat::Unusable(why),
        });
        Self { stores: storage.stores.into_iter().map(Into::into).collect(), heartbeat }
    }
}

impl TryFrom<pb::SegmentStorage> for SegmentStorage {
    type Error = Error;
    fn try_from(message: pb::SegmentStorage) -> Result<Self, Error> {
        let heartbeat = message.heartbeat.map(|place| match place {
            Heartbeat::Directory(path) => HeartbeatStore::Directory(path),
            Heartbeat::Rados(pool) => HeartbeatStore::Rados(pool.into()),
            Heartbeat::Unusable(why) => HeartbeatStore::Unusable(why),
        });
        Ok(Self { stores: list(message.stores, "stores")?.into_iter().collect(), heartbeat })
    }
}

impl From<StoreNeed> for pb::start_conditions::Need {
    fn from(need: StoreNeed) -> Self {
        Self { store: Some(need.store.into()), identity: need.identity, is_written: need.is_written }
    }
}

impl TryFrom<pb::start_conditions::Need> for StoreNeed {
    type Error = Error;
    fn try_from(message: pb::start_conditions::Need) -> Result<Self, Error> {
        Ok(Self {
            store: required(message.store, "store")?,
            identity: message.identity,
            is_written: message.is_written,
        })
    }
}

impl From<StartConditions> for pb::StartConditions {
    fn from(conditions: StartConditions) -> Self {
        Self {
            stores: conditions.stores.into_iter().map(Into::into).collect(),
            dead_clients: conditions.dead_clients.into_iter().collect(),
            is_cancelled: conditions.is_cancelled,
            conflict: conditions.conflict,
            refuses_other_locks: conditions.refuses_other_locks,
            announces: conditions.announces,
        }
    }
}

impl TryFrom<pb::StartConditions> for StartConditions {
    type Error = Error;
    fn try_from(message: pb::StartConditions) -> Result<Self, Error> {
        Ok(Self {
            stores: list(message.stores, "stores")?,
            dead_clients: message.dead_clients.into_iter().collect(),
            is_cancelled: message.is_cancelled,
            conflict: message.conflict,
            refuses_other_locks: message.refuses_other_locks,
            announces: message.announces,
        })
    }
}
