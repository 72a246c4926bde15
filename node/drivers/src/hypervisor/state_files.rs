//! State files: a guest's TPM state and UEFI variables, which libvirt keeps on its host.
//!
//! ```text
//!  agent ── client ──socket──▶ service (root) ──▶ files ──▶ /var/lib/libvirt/{swtpm,qemu/nvram}
//!             │ pack, unpack                        └──▶ definitions: which file is whose
//! ```
//!
//! Only root can read these files, so a small service does that for the agent. A request names a guest and a kind of
//! state, and never a path.

mod client;
mod definitions;
mod files;
mod protocol;
pub mod service;
#[cfg(test)]
mod tests;

use miniz_oxide::deflate::core::CompressorOxide;
use miniz_oxide::{DataFormat, MZFlush, MZStatus, deflate, inflate};
use quorumfence_machine::{STATE_COPY_BYTES_MAX, StateCopy, StateData, StateFileId, StateKind};
use roxmltree::Node;
use sha2::{Digest, Sha256};

pub use self::client::StateClient;
use super::definition::{Definition, child, devices};
use crate::secret::Secret;

/// Where libvirt keeps the state of emulated TPMs, by UUID.
pub(super) const TPM_DIRECTORY: &str = "/var/lib/libvirt/swtpm";

/// Where libvirt keeps UEFI variables, unless a definition names another place.
pub(super) const NVRAM_DIRECTORY: &str = "/var/lib/libvirt/qemu/nvram";

/// The service's socket.
const SOCKET: &str = "/run/quorumfence-state/socket";

/// What follows the name of state that was set aside, before the time.
const SET_ASIDE: &str = ".replaced-";

/// Largest state file. The variable store of an Arm guest has this size, and is mostly empty.
const FILE_BYTES_MAX: usize = 64 << 20;

/// DEFLATE's usual level.
const COMPRESSION_LEVEL: u8 = 6;

/// Where a definition keeps one kind of state, within libvirt's directory for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    /// A file in a directory, which is in the guest's own.
    Tpm { directory: &'static str, file: &'static str },
    /// A file of this name.
    Nvram(String),
}

impl Place {
    /// Returns the places of a guest's state. State that is kept anywhere else has none, and is not copied.
    pub(super) fn all(domain: Node<'_, '_>, guest: &Definition) -> Vec<Self> {
        let nvram = child(domain, "os").and_then(|os| Self::of_nvram(os, guest));
        Self::of_tpm(domain).into_iter().chain(nvram).collect()
    }

    pub(super) fn kind(&self) -> StateKind {
        match self {
            Self::Tpm { .. } => StateKind::Tpm,
            Self::Nvram(_) => StateKind::Nvram,
        }
    }

    fn of_tpm(domain: Node<'_, '_>) -> Option<Self> {
        let mut backends =
            devices(domain).filter(|node| node.has_tag_name("tpm")).filter_map(|tpm| child(tpm, "backend"));
        let backend = backends.find(|backend| backend.attribute("type") == Some("emulator"))?;
        child(backend, "source").is_none().then(|| match backend.attribute("version") {
            Some("1.2") => Self::Tpm { directory: "tpm1.2", file: "tpm-00.permall" },
            Some(_) | None => Self::Tpm { directory: "tpm2", file: "tpm2-00.permall" },
        })
    }

    fn of_nvram(os: Node<'_, '_>, guest: &Definition) -> Option<Self> {
        let path = match child(os, "nvram").and_then(|nvram| child(nvram, "source")) {
            Some(source) => source.attribute("file")?.to_string(),
            None => nvram_path(os, guest)?,
        };
        let name = path.strip_prefix(NVRAM_DIRECTORY)?.strip_prefix('/')?;
        let is_plain = !name.is_empty() && !name.contains('/') && !name.starts_with('.') && !name.contains(SET_ASIDE);
        is_plain.then(|| Self::Nvram(name.into()))
    }
}

/// Returns whether a guest's firmware stores variables in an NVRAM image.
pub(super) fn has_nvram(os: Node<'_, '_>) -> bool {
    if child(os, "varstore").is_some() {
        return false;
    }
    let loader = |attribute| child(os, "loader").and_then(|loader| loader.attribute(attribute));
    let is_uefi = os.attribute("firmware") == Some("efi") || loader("type") == Some("pflash");
    child(os, "nvram").is_some() || (is_uefi && loader("stateless") != Some("yes"))
}

/// Returns the path of a guest's UEFI variables, where its `<nvram>` has no `<source>`.
pub(super) fn nvram_path(os: Node<'_, '_>, guest: &Definition) -> Option<String> {
    let named = child(os, "nvram").and_then(|nvram| nvram.text()).map(String::from);
    has_nvram(os).then(|| named.unwrap_or_else(|| format!("{NVRAM_DIRECTORY}/{}_VARS.fd", guest.name)))
}

/// Compresses a state file. It stops as soon as the result is too large, since the guest chooses the content.
pub fn pack((instance, kind): StateFileId, content: &[u8]) -> Result<StateCopy, String> {
    let mut compressor = Box::<CompressorOxide>::default();
    compressor.set_format_and_level(DataFormat::Raw, COMPRESSION_LEVEL);
    let mut data = vec![0; STATE_COPY_BYTES_MAX];
    let result = deflate::stream::deflate(&mut compressor, content, &mut data, MZFlush::Finish);
    if result.status != Ok(MZStatus::StreamEnd) {
        return Err(format!(
            "it has more than {} KiB after compression, which is the limit",
            STATE_COPY_BYTES_MAX >> 10
        ));
    }
    let data = StateData(data[..result.bytes_written].into());
    Ok(StateCopy { instance, kind, digest: Sha256::digest(content).into(), data })
}

/// Returns the file that a copy was made of, or says that the copy is damaged.
pub fn unpack(copy: &StateCopy) -> Result<Secret, String> {
    let content = inflate::decompress_to_vec_with_limit(&copy.data.0, FILE_BYTES_MAX).ok().map(Secret::new);
    let whole = content.filter(|content| Sha256::digest(content.expose())[..] == copy.digest);
    whole.ok_or_else(|| "the cluster's copy is damaged, or the cluster.key of a controller does not open it".into())
}
