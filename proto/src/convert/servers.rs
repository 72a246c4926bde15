//! Conversions of what the log knows of Nova's servers.

use std::collections::BTreeSet;

use quorumfence_machine::{
    Added, ClusterTime, DownServer, HostServers, InstanceId, LogIndex, PoolImages, ServerList, TargetAttempt,
    TargetFailures, UnlikeHosts,
};

use super::guest::ids;
use super::{Error, list, name, number, optional, required, sorted, uuid};
use crate::pb;

pub(super) fn bytes_of(servers: BTreeSet<InstanceId>) -> Vec<Vec<u8>> {
    servers.into_iter().map(|id| id.0.into()).collect()
}

impl From<ServerList> for pb::ServerList {
    fn from(listed: ServerList) -> Self {
        let ServerList { running, moving, pools, outside_ceph } = listed;
        Self {
            running: bytes_of(running),
            moving: bytes_of(moving),
            outside_ceph: bytes_of(outside_ceph.0),
            pools: pools.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::ServerList> for ServerList {
    type Error = Error;
    fn try_from(message: pb::ServerList) -> Result<Self, Error> {
        let pb::ServerList { running, moving, pools, outside_ceph } = message;
        Ok(Self {
            running: ids(running, "running")?,
            moving: ids(moving, "moving")?,
            pools: list(pools, "pools")?,
            outside_ceph: Added(ids(outside_ceph, "outside_ceph")?),
        })
    }
}

impl From<PoolImages> for pb::server_list::Pool {
    fn from(PoolImages { store, images }: PoolImages) -> Self {
        let image =
            |(instance, name): (InstanceId, String)| pb::server_list::Image { instance: instance.0.into(), name };
        Self { store: Some(store.into()), images: images.into_iter().map(image).collect() }
    }
}

impl TryFrom<pb::server_list::Pool> for PoolImages {
    type Error = Error;
    fn try_from(message: pb::server_list::Pool) -> Result<Self, Error> {
        let image = |image: pb::server_list::Image| Ok((InstanceId(uuid(image.instance, "instance")?), image.name));
        let images = message.images.into_iter().map(image).collect::<Result<Vec<_>, Error>>()?;
        Ok(Self { store: required(message.store, "store")?, images: sorted(images, "images")?.into_iter().collect() })
    }
}

impl From<(InstanceId, DownServer)> for pb::host_servers::Down {
    fn from((instance, DownServer { name, why, fault, restart }): (InstanceId, DownServer)) -> Self {
        let restart = restart.map(|ending| pb::RestartEnding::from(ending).into());
        Self { instance: instance.0.into(), name, why: why.map(Into::into), fault, restart }
    }
}

impl TryFrom<pb::host_servers::Down> for (InstanceId, DownServer) {
    type Error = Error;
    fn try_from(message: pb::host_servers::Down) -> Result<Self, Error> {
        let pb::host_servers::Down { instance, name, why, fault, restart } = message;
        let restart = restart.map(|ending| number::<pb::RestartEnding, _>(ending, "restart")).transpose()?;
        Ok((InstanceId(uuid(instance, "instance")?), DownServer { name, why: optional(why, "why")?, fault, restart }))
    }
}

impl From<UnlikeHosts> for pb::UnlikeHosts {
    fn from(UnlikeHosts { other_zone, other_aggregates }: UnlikeHosts) -> Self {
        Self {
            other_zone: other_zone.into_iter().map(Into::into).collect(),
            other_aggregates: other_aggregates.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::UnlikeHosts> for UnlikeHosts {
    type Error = Error;
    fn try_from(message: pb::UnlikeHosts) -> Result<Self, Error> {
        let hosts = |names, field| -> Result<_, Error> {
            sorted(names, field)?.into_iter().map(|host| name(host, field)).collect()
        };
        Ok(Self {
            other_zone: hosts(message.other_zone, "other_zone")?,
            other_aggregates: hosts(message.other_aggregates, "other_aggregates")?,
        })
    }
}

impl From<HostServers> for pb::HostServers {
    fn from(servers: HostServers) -> Self {
        Self {
            departed: bytes_of(servers.departed),
            serves_since_ms: servers.serves_since.map(|since| since.0),
            ran_before: bytes_of(servers.ran_before),
            down: servers.down.into_iter().map(Into::into).collect(),
            is_drained: servers.is_drained,
            unlike: servers.unlike.into_set().map(Into::into),
        }
    }
}

impl TryFrom<pb::HostServers> for HostServers {
    type Error = Error;
    fn try_from(message: pb::HostServers) -> Result<Self, Error> {
        let down: Vec<(InstanceId, DownServer)> = list(message.down, "down")?;
        sorted(down.iter().map(|(id, _)| *id).collect(), "down")?;
        Ok(Self {
            departed: ids(message.departed, "departed")?,
            serves_since: message.serves_since_ms.map(ClusterTime),
            ran_before: ids(message.ran_before, "ran_before")?,
            down: down.into_iter().collect(),
            is_drained: message.is_drained,
            unlike: Added(optional(message.unlike, "unlike")?.unwrap_or_default()),
        })
    }
}

impl From<TargetAttempt> for pb::TargetAttempt {
    fn from(TargetAttempt { migration, target, has_failed, fault }: TargetAttempt) -> Self {
        Self { migration, target: target.into(), has_failed, fault }
    }
}

impl TryFrom<pb::TargetAttempt> for TargetAttempt {
    type Error = Error;
    fn try_from(message: pb::TargetAttempt) -> Result<Self, Error> {
        let pb::TargetAttempt { migration, target, has_failed, fault } = message;
        Ok(Self { migration, target: name(target, "target")?, has_failed, fault })
    }
}

impl From<TargetFailures> for pb::TargetFailures {
    fn from(TargetFailures { count, open }: TargetFailures) -> Self {
        let opened_at = open.as_ref().map_or(0, |(at, _)| at.0);
        Self { count, open: open.map(|(_, attempt)| attempt.into()), opened_at }
    }
}

impl TryFrom<pb::TargetFailures> for TargetFailures {
    type Error = Error;
    fn try_from(message: pb::TargetFailures) -> Result<Self, Error> {
        let open: Option<TargetAttempt> = optional(message.open, "open")?;
        Ok(Self { count: message.count, open: open.map(|attempt| (LogIndex(message.opened_at), attempt)) })
    }
}
