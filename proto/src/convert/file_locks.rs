//! Conversions of hosts' clients of file servers, and of their release.

use std::collections::BTreeSet;

use quorumfence_machine::file_locks::{EndedBoot, FileClient, FileClients};
use quorumfence_machine::{BootId, ClusterTime};

use super::{Error, each, list, missing, name, required, sorted, sorted_map, uuid};
use crate::pb;
use crate::pb::file_client::{CephFs, Nfs, Server};
use crate::pb::mount_client::Found;

impl From<FileClient> for pb::FileClient {
    fn from(client: FileClient) -> Self {
        let server = match client {
            FileClient::Nfs { server, minor_version, node_name } => {
                Server::Nfs(Nfs { server, minor_version, node_name })
            }
            FileClient::CephFs { fsid, session } => Server::CephFs(CephFs { fsid, session: session.get() }),
        };
        Self { server: Some(server) }
    }
}

impl TryFrom<pb::FileClient> for FileClient {
    type Error = Error;
    fn try_from(message: pb::FileClient) -> Result<Self, Error> {
        Ok(match message.server.ok_or_else(|| missing("server"))? {
            Server::Nfs(Nfs { server, minor_version, node_name }) => Self::Nfs { server, minor_version, node_name },
            Server::CephFs(CephFs { fsid, session }) => {
                Self::CephFs { fsid, session: session.try_into().map_err(|_| missing("session"))? }
            }
        })
    }
}

pub(super) fn rows_of_clients(clients: FileClients) -> Vec<pb::MountClient> {
    let row = |(mount, found): (String, Result<FileClient, String>)| pb::MountClient {
        mount,
        found: Some(found.map_or_else(Found::Problem, |client| Found::Client(client.into()))),
    };
    clients.into_iter().map(row).collect()
}

pub(super) fn clients(rows: Vec<pb::MountClient>, field: &'static str) -> Result<FileClients, Error> {
    let rows = each(rows, field, |row| match row.found.ok_or_else(|| missing("found"))? {
        Found::Client(client) => Ok((row.mount, Ok(required(Some(client), "client")?))),
        Found::Problem(why) => Ok((row.mount, Err(why))),
    })?;
    sorted_map(rows, field)
}

pub(super) fn rows_of_releases(releases: BTreeSet<(BootId, FileClient)>) -> Vec<pb::ClientRelease> {
    let row =
        |(boot, client): (BootId, FileClient)| pb::ClientRelease { boot: boot.0.into(), client: Some(client.into()) };
    releases.into_iter().map(row).collect()
}

pub(super) fn releases(
    rows: Vec<pb::ClientRelease>,
    field: &'static str,
) -> Result<BTreeSet<(BootId, FileClient)>, Error> {
    let rows = each(rows, field, |row| Ok((BootId(uuid(row.boot, "boot")?), required(row.client, "client")?)))?;
    Ok(sorted(rows, field)?.into_iter().collect())
}

impl From<EndedBoot> for pb::EndedBoot {
    fn from(EndedBoot { boot, proven, clients, helpers }: EndedBoot) -> Self {
        Self {
            boot: boot.0.into(),
            proven_ms: proven.0,
            clients: clients.into_iter().map(Into::into).collect(),
            helpers: helpers.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::EndedBoot> for EndedBoot {
    type Error = Error;
    fn try_from(message: pb::EndedBoot) -> Result<Self, Error> {
        let clients: Vec<FileClient> = list(message.clients, "clients")?;
        let helpers = each(message.helpers, "helpers", |helper| name(helper, "helper"))?;
        Ok(Self {
            boot: BootId(uuid(message.boot, "boot")?),
            proven: ClusterTime(message.proven_ms),
            clients: sorted(clients, "clients")?.into_iter().collect(),
            helpers: sorted(helpers, "helpers")?.into_iter().collect(),
        })
    }
}
