//! Obstacles to moving a server that show only in its flavor, its image or its volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::Method;
use serde::Deserialize;
use tokio::time::Instant;

use super::dependencies::CINDER_TYPES;
use super::diagnostics::{ENCRYPTED_STAYS, TPM_STAYS};
use super::messages::{Image, ImageProperties, Server};
use super::session::Error;
use super::{Nova, PAGE, PAGES_MAX};

/// An image or a volume that could not be read is asked for again after this time.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Volumes in one page of recent changes.
const CHANGES_PAGE: usize = 100;

/// Why the evacuation of a server would fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// It has an emulated TPM.
    Tpm,
    /// It has an encrypted volume.
    Encryption,
}

impl Obstacle {
    /// Returns it as the reason why a server stays.
    pub fn text(self) -> &'static str {
        match self {
            Self::Tpm => TPM_STAYS,
            Self::Encryption => ENCRYPTED_STAYS,
        }
    }
}

/// The images and volumes that were read, by id.
#[derive(Debug, Default)]
pub(super) struct Obstacles {
    images: BTreeMap<String, Option<Obstacle>>,
    volumes: BTreeMap<String, Option<Obstacle>>,
    /// Readings from before the last [`Self::expire`]. Each counts until a new one succeeds.
    expired: BTreeMap<String, Option<Obstacle>>,
    /// When each was last asked for by its id.
    attempts: BTreeMap<String, Instant>,
    /// The time of the last change of a volume that has been seen, by Cinder's clock.
    last_volume_change: Option<String>,
}

#[derive(Deserialize)]
struct Volumes {
    volumes: Vec<Volume>,
}

#[derive(Deserialize)]
struct OneVolume {
    volume: Volume,
}

#[derive(Deserialize)]
struct Volume {
    id: String,
    #[serde(default)]
    encrypted: bool,
    #[serde(default)]
    volume_image_metadata: ImageProperties,
    /// In ISO 8601, so texts compare like times.
    updated_at: Option<String>,
    #[serde(default)]
    attachments: Vec<Attachment>,
}

#[derive(Deserialize)]
struct Attachment {
    server_id: Option<String>,
}

/// The volumes with an obstacle that have changed, each with the servers to which it is attached.
pub(super) type VolumeChanges = BTreeMap<String, Vec<String>>;

impl ImageProperties {
    fn obstacle(&self) -> Option<Obstacle> {
        self.hw_tpm_version.map(|_| Obstacle::Tpm)
    }
}

impl Volume {
    fn obstacle(&self) -> Option<Obstacle> {
        self.volume_image_metadata.obstacle().or(self.encrypted.then_some(Obstacle::Encryption))
    }
}

impl Server {
    fn image_id(&self) -> Option<&String> {
        if let Image::Some { id } = &self.image { Some(id) } else { None }
    }

    /// Returns the kind and the id of its image and of each volume.
    fn sources(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let volumes = self.volumes.iter().map(|volume| ("volume", &volume.id));
        self.image_id().map(|id| ("image", id)).into_iter().chain(volumes)
    }
}

impl Obstacles {
    pub(super) fn of(&self, server: &Server) -> Option<Obstacle> {
        let read = server.sources().filter_map(|(_, id)| *self.last_reading(id)?);
        read.chain(server.has_tpm().then_some(Obstacle::Tpm)).min()
    }

    /// Returns the volumes of a server that are an obstacle.
    pub(super) fn hindering_volumes(&self, server: &Server) -> BTreeSet<String> {
        let hinders = |id: &&String| matches!(self.last_reading(id), Some(Some(_)));
        server.volumes.iter().map(|volume| &volume.id).filter(hinders).cloned().collect()
    }

    /// Says which image or volume of a server was never read.
    pub(super) fn unread(&self, server: &Server) -> Option<String> {
        let (kind, id) = server.sources().find(|(_, id)| self.last_reading(id).is_none())?;
        Some(format!("its {kind} {} could not be checked for a vTPM or encryption", id.escape_debug()))
    }

    fn last_reading(&self, id: &str) -> Option<&Option<Obstacle>> {
        [&self.images, &self.volumes, &self.expired].into_iter().find_map(|readings| readings.get(id))
    }

    /// Makes every image and volume due for a new reading.
    pub(super) fn expire(&mut self) {
        self.expired.append(&mut self.images);
        self.expired.append(&mut self.volumes);
        self.attempts.clear();
    }

    /// Drops the expired readings that none of these servers needs.
    pub(super) fn keep_expired_for(&mut self, servers: &[Server]) {
        let sources = servers.iter().flat_map(Server::sources);
        self.expired = sources.filter_map(|(_, id)| self.expired.remove_entry(id)).collect();
    }

    /// Returns whether a server's image and volumes all have a current reading.
    pub(super) fn knows(&self, server: &Server) -> bool {
        server.image_id().is_none_or(|id| self.images.contains_key(id))
            && server.volumes.iter().all(|volume| self.volumes.contains_key(&volume.id))
    }

    /// Notes an attempt to read an image or a volume. Returns false if it is too soon after the last one.
    fn begin_attempt(&mut self, id: &str) -> bool {
        let is_due = self.attempts.get(id).is_none_or(|last| last.elapsed() >= RETRY_INTERVAL);
        if is_due {
            self.attempts.insert(id.into(), Instant::now());
        }
        is_due
    }

    /// Reads the images of these servers that are not known yet, and returns the first failure. Nova answers 500 for an
    /// image with certain properties, which must not hide the others.
    pub(super) async fn read_images(&mut self, nova: &Nova, servers: &[Server]) -> Result<(), Error> {
        let mut result = Ok(());
        for server in servers {
            let Some(id) = server.image_id().filter(|id| !self.images.contains_key(*id)) else { continue };
            if !self.begin_attempt(id) {
                continue;
            }
            let read = nova.image(id).await;
            if let Ok(image) = &read {
                self.images.insert(id.clone(), image.obstacle());
            }
            result = result.and(read.map(drop));
        }
        result
    }

    /// Reads the volumes of these servers that are not known yet, up to the first failure.
    pub(super) async fn read_volumes(&mut self, nova: &Nova, servers: &[Server]) -> Result<(), Error> {
        for server in servers {
            for attached in &server.volumes {
                if !self.volumes.contains_key(&attached.id) && self.begin_attempt(&attached.id) {
                    let url = format!("{}/volumes/{}", nova.cinder().await?, attached.id);
                    let obstacle = match nova.session.call(Method::GET, &url, None).await {
                        Ok(OneVolume { volume }) => volume.obstacle(),
                        Err(error) if error.is_not_found() => None,
                        Err(error) => return Err(error),
                    };
                    self.volumes.insert(attached.id.clone(), obstacle);
                }
            }
        }
        Ok(())
    }

    /// Reads the volumes that have changed since the last call, or the newest few at the first one.
    pub(super) async fn read_volume_changes(&mut self, nova: &Nova) -> Result<VolumeChanges, Error> {
        let list =
            format!("{}/volumes/detail?all_tenants=1&sort=updated_at:desc&limit={CHANGES_PAGE}", nova.cinder().await?);
        let mut changes = VolumeChanges::new();
        let mut newest = self.last_volume_change.clone();
        let mut url = list.clone();
        for _ in 0..PAGES_MAX {
            let Volumes { volumes } = nova.session.read(&url, None).await?;
            let changed = Vec::from_iter(volumes.iter().filter(|volume| volume.updated_at >= self.last_volume_change));
            for volume in &changed {
                newest = newest.max(volume.updated_at.clone());
                self.volumes.insert(volume.id.clone(), volume.obstacle());
                if volume.obstacle().is_some() {
                    let servers = volume.attachments.iter().filter_map(|attachment| attachment.server_id.clone());
                    changes.insert(volume.id.clone(), servers.collect());
                }
            }
            match changed.last() {
                Some(last) if changed.len() == CHANGES_PAGE && self.last_volume_change.is_some() => {
                    url = format!("{list}&marker={}", last.id);
                }
                Some(_) | None => {
                    self.last_volume_change = newest;
                    return Ok(changes);
                }
            }
        }
        Err(Error::Endless)
    }

    /// Lists the volumes of all projects.
    pub(super) async fn list_volumes(&mut self, nova: &Nova) -> Result<(), Error> {
        let (cinder, mut marker) = (nova.cinder().await?, String::new());
        for _ in 0..PAGES_MAX {
            let url = format!("{cinder}/volumes/detail?all_tenants=1&limit={PAGE}{marker}");
            let Volumes { volumes } = nova.session.call(Method::GET, &url, None).await?;
            let Some(last) = volumes.last() else { return Ok(()) };
            marker = format!("&marker={}", last.id);
            self.volumes.extend(volumes.iter().map(|volume| (volume.id.clone(), volume.obstacle())));
        }
        Err(Error::Endless)
    }
}

impl Nova {
    pub(super) async fn cinder(&self) -> Result<String, Error> {
        self.endpoint_among(&CINDER_TYPES).await.ok_or(Error::NoService(CINDER_TYPES[0]))
    }
}
