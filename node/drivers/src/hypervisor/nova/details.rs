//! Facts about servers that Nova's list leaves out: their server group, and whether the root disk is a volume.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use super::messages::{Group, Groups, Image, OneServer, Server};
use super::session::Error;
use super::{Nova, PAGE, PAGES_MAX};

/// Concurrent requests about single servers.
const READS_MAX: usize = 16;

/// Time for the list of all groups, which waits for every cell.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(15);

/// The group of servers whose own cannot be read. Members of one group are evacuated one at a time, which is safe.
const UNKNOWN_GROUP: &str = "unknown";

const ROOT_DISKS_MAX: usize = 100_000;

/// A login that may not read attachments is not tried again for this long: each refusal costs a new token.
const REFUSED_PAUSE: Duration = Duration::from_secs(60);

/// Whether the root disk of a server is a volume. That never changes.
#[derive(Default)]
pub(super) struct RootDisks(Mutex<KnownDisks>);

#[derive(Default)]
struct KnownDisks {
    is_volume: BTreeMap<String, bool>,
    refused: Option<Instant>,
}

impl RootDisks {
    fn known(&self) -> MutexGuard<'_, KnownDisks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Deserialize)]
struct Attachments {
    #[serde(rename = "volumeAttachments")]
    rows: Vec<Attachment>,
}

#[derive(Deserialize)]
struct Attachment {
    device: Option<String>,
}

impl Nova {
    /// Finds the servers that name an image but boot from a volume, as one made from a volume snapshot does.
    pub(super) async fn read_root_disks(&self, servers: &mut [Server]) -> Result<(), Error> {
        let is_open = |server: &&mut Server| matches!(server.image, Image::Some { .. }) && !server.volumes.is_empty();
        let mut open: Vec<&mut Server> = servers.iter_mut().filter(is_open).collect();
        for batch in open.chunks_mut(READS_MAX) {
            let mut reads = Vec::new();
            for server in batch {
                reads.push(self.read_root_disk(server));
            }
            try_join_all(reads).await?;
        }
        Ok(())
    }

    /// If Nova refuses to tell, the disk counts as local, so that no data is lost.
    async fn read_root_disk(&self, server: &mut Server) -> Result<(), Error> {
        let known = self.root_disks.known().is_volume.get(&server.id).copied();
        if known.is_some() || self.root_disks.known().refused.is_some_and(|at| at.elapsed() < REFUSED_PAUSE) {
            server.boots_from_volume = known.unwrap_or_default();
            return Ok(());
        }
        match self.session.get::<Attachments>(&format!("/servers/{}/os-volume_attachments", server.id)).await {
            Ok(Attachments { rows }) => {
                let short = |device: &Option<String>| Some(device.as_deref()?.trim_start_matches("/dev/").to_string());
                let root = short(&server.root_device);
                server.boots_from_volume = root.is_some() && rows.iter().any(|row| short(&row.device) == root);
                let mut known = self.root_disks.known();
                if known.is_volume.len() >= ROOT_DISKS_MAX {
                    known.is_volume.clear();
                }
                known.is_volume.insert(server.id.clone(), server.boots_from_volume);
            }
            Err(error @ Error::Status { .. }) => {
                tracing::warn!(server = server.id, %error, "its volumes cannot be read, so its root disk counts as local");
                if error.is_unauthorized() {
                    self.root_disks.known().refused = Some(Instant::now());
                }
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns the server group of each of these servers that is in one.
    pub(super) async fn groups_of(&self, servers: &[Server]) -> BTreeMap<String, String> {
        let why = match timeout(GROUPS_TIMEOUT + self.session.meter.slack() / 2, self.all_groups()).await {
            Ok(Ok(groups)) => return groups,
            Ok(Err(error)) => error.with_causes(),
            Err(_) => "no answer came in time".into(),
        };
        tracing::warn!(why, "no list of all server groups, as when a cell is down; reading each server's own");
        let mut groups = BTreeMap::new();
        for batch in servers.chunks(READS_MAX) {
            let mut reads = Vec::new();
            for server in batch {
                reads.push(self.group_of(server));
            }
            groups.extend(join_all(reads).await.into_iter().flatten());
        }
        groups
    }

    async fn group_of(&self, server: &Server) -> Option<(String, String)> {
        let read = self.session.get::<OneServer>(&format!("/servers/{}", server.id)).await;
        let groups = read.ok().and_then(|read| read.server.server_groups).unwrap_or_else(|| vec![UNKNOWN_GROUP.into()]);
        Some((server.id.clone(), groups.into_iter().next()?))
    }

    async fn all_groups(&self) -> Result<BTreeMap<String, String>, Error> {
        let mut groups = BTreeMap::new();
        for group in self.server_groups().await? {
            groups.extend(group.members.into_iter().map(|member| (member, group.id.clone())));
        }
        Ok(groups)
    }

    /// Lists the server groups of all projects.
    pub(super) async fn server_groups(&self) -> Result<Vec<Group>, Error> {
        let mut groups = Vec::new();
        for _ in 0..PAGES_MAX {
            let path = format!("/os-server-groups?all_projects=True&limit={PAGE}&offset={}", groups.len());
            let Groups { server_groups } = self.session.get(&path).await?;
            if server_groups.is_empty() {
                return Ok(groups);
            }
            groups.extend(server_groups);
        }
        Err(Error::Endless)
    }
}
