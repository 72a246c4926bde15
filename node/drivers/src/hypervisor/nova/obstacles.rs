//! What keeps a server from moving that only its flavor, its image or its volumes show.

use std::collections::BTreeMap;

use hyper::Method;
use serde::Deserialize;

use super::dependencies::CINDER_TYPES;
use super::diagnostics::{ENCRYPTED_STAYS, TPM_STAYS};
use super::messages::{Image, ImageProperties, Server};
use super::session::Error;
use super::{Nova, PAGE, PAGES_MAX};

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

/// The images and volumes that were asked for, by id. One that could not be read counts as no obstacle.
#[derive(Debug, Default)]
pub(super) struct Obstacles {
    images: BTreeMap<String, Option<Obstacle>>,
    volumes: BTreeMap<String, Option<Obstacle>>,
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
}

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
}

impl Obstacles {
    pub(super) fn of(&self, server: &Server) -> Option<Obstacle> {
        let image = server.image_id().and_then(|id| self.images.get(id));
        let volumes = server.volumes.iter().filter_map(|volume| self.volumes.get(&volume.id));
        volumes.chain(image).flatten().copied().chain(server.has_tpm().then_some(Obstacle::Tpm)).min()
    }

    /// Reads the images of these servers that are not known yet, and returns the first failure. Nova answers 500 for an
    /// image with certain properties, which must not hide the others.
    pub(super) async fn read_images(&mut self, nova: &Nova, servers: &[Server]) -> Result<(), Error> {
        let mut result = Ok(());
        for server in servers {
            let Some(id) = server.image_id().filter(|id| !self.images.contains_key(*id)) else { continue };
            let read = nova.image(id).await;
            self.images.insert(id.clone(), read.as_ref().ok().and_then(ImageProperties::obstacle));
            result = result.and(read.map(drop));
        }
        result
    }

    /// Reads the volumes of these servers that are not known yet, up to the first failure.
    pub(super) async fn read_volumes(&mut self, nova: &Nova, servers: &[Server]) -> Result<(), Error> {
        for server in servers {
            for attached in &server.volumes {
                if !self.volumes.contains_key(&attached.id) {
                    self.volumes.insert(attached.id.clone(), None);
                    let url = format!("{}/volumes/{}", nova.cinder().await?, attached.id);
                    let OneVolume { volume } = nova.session.call(Method::GET, &url, None).await?;
                    self.volumes.insert(attached.id.clone(), volume.obstacle());
                }
            }
        }
        Ok(())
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
    async fn cinder(&self) -> Result<String, Error> {
        self.endpoint_among(&CINDER_TYPES).await.ok_or(Error::NoService(CINDER_TYPES[0]))
    }
}
