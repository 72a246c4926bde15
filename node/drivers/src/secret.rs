//! Secrets in memory, and sealed at rest with the cluster key.
//!
//! A sealed secret is bound to its purpose: one host's BMC password cannot be opened as another's, even by an attacker
//! who can move sealed bytes around. Callers supply the randomness, so that a seed reproduces a simulated run.

mod definition;
mod keyring;
mod state_copy;

use std::fmt;

use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};
use quorumfence_machine::HostId;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;
use zeroize::{Zeroize, ZeroizeOnDrop};

pub use self::keyring::ClusterKey;

/// Length of the cluster key.
pub const KEY_BYTES: usize = 32;

/// Length of the nonce that [`ClusterKey::seal`] takes. Random nonces of this length do not collide.
pub const NONCE_BYTES: usize = 24;

/// First byte of sealed secrets: XChaCha20-Poly1305, then the nonce, then ciphertext and tag.
const FORMAT: u8 = 1;

/// Associated data of a sealed CA key. The certificate identifies the CA.
const AUTHORITY_PURPOSE: &[u8] = b"quorumfence authority key";
const TARGET_PURPOSE: &str = "quorumfence notification target";

/// A password or key. It is redacted in `Debug`, zeroed on drop, and compared in constant time.
#[derive(Clone, Zeroize, ZeroizeOnDrop)]
pub struct Secret(Vec<u8>);

impl Secret {
    /// Wraps secret bytes.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self(bytes.into())
    }

    /// Returns the bytes. Callers MUST NOT log, format or store them.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for Secret {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

/// What a sealed secret is for. It is opened only for the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Purpose<'a> {
    /// The host that the device can switch off.
    pub host: &'a HostId,
    /// The device's address.
    pub address: &'a str,
    /// Which of the device's secrets.
    pub part: SecretPart<'a>,
}

/// Which secret of a fencing device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretPart<'a> {
    /// The account's password.
    Password,
    /// The secret option of this name, such as `kg`.
    Option(&'a str),
}

/// A secret as it rests on disk: only the cluster key opens it, and only for the purpose that it was sealed for.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SealedSecret(pub Vec<u8>);

/// Why a secret could not be sealed or opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The key file is not a cluster key.
    #[error("a cluster key has {KEY_BYTES} bytes, this one has {bytes}")]
    KeyLength {
        /// What was given.
        bytes: usize,
    },
    /// The bytes were not written by this version.
    #[error("the sealed secret's format is unknown; it was written by another version, or damaged")]
    Format,
    /// Authentication failed.
    #[error(
        "the sealed secret cannot be decrypted: it belongs to another cluster key, host, address or part, or it was changed"
    )]
    Closed,
    /// The secret is longer than the cipher can take, which is 256 GiB.
    #[error("the secret is too long to seal")]
    TooLong,
}

impl ClusterKey {
    /// Seals a secret for one purpose. The nonce MUST be drawn at random for each call.
    pub fn seal(
        &self,
        purpose: &Purpose<'_>,
        secret: &Secret,
        nonce: [u8; NONCE_BYTES],
    ) -> Result<SealedSecret, Error> {
        self.seal_for(&purpose.associated_data(), secret, nonce)
    }

    /// Opens a secret that was sealed for the same purpose.
    pub fn open(&self, purpose: &Purpose<'_>, sealed: &SealedSecret) -> Result<Secret, Error> {
        self.open_for(&purpose.associated_data(), &sealed.0)
    }

    /// Seals the key of a certificate authority. The nonce MUST be drawn at random for each call.
    pub fn seal_authority(&self, key: &Secret, nonce: [u8; NONCE_BYTES]) -> Result<SealedSecret, Error> {
        self.seal_for(AUTHORITY_PURPOSE, key, nonce)
    }

    /// Opens the key of a certificate authority.
    pub fn open_authority(&self, sealed: &[u8]) -> Result<Secret, Error> {
        self.open_for(AUTHORITY_PURPOSE, sealed)
    }

    /// Seals the URL and secrets of a notification target. The nonce MUST be drawn at random for each call.
    pub fn seal_target(&self, name: &str, secret: &Secret, nonce: [u8; NONCE_BYTES]) -> Result<SealedSecret, Error> {
        self.seal_for(format!("{TARGET_PURPOSE} {name}").as_bytes(), secret, nonce)
    }

    /// Opens the URL and secrets of a notification target.
    pub fn open_target(&self, name: &str, sealed: &[u8]) -> Result<Secret, Error> {
        self.open_for(format!("{TARGET_PURPOSE} {name}").as_bytes(), sealed)
    }

    fn seal_for(&self, aad: &[u8], secret: &Secret, nonce: [u8; NONCE_BYTES]) -> Result<SealedSecret, Error> {
        let payload = Payload { msg: secret.expose(), aad };
        let sealed = cipher(self.expose()).encrypt(&XNonce::from(nonce), payload).map_err(|_| Error::TooLong)?;
        Ok(SealedSecret([&[FORMAT], &nonce[..], &sealed].concat()))
    }

    fn open_for(&self, aad: &[u8], sealed: &[u8]) -> Result<Secret, Error> {
        let [FORMAT, rest @ ..] = sealed else { return Err(Error::Format) };
        self.decrypt(aad, rest).map(Secret::new)
    }

    /// Takes a nonce and what follows it, and tries each key.
    fn decrypt(&self, aad: &[u8], sealed: &[u8]) -> Result<Vec<u8>, Error> {
        let (nonce, msg) = sealed.split_first_chunk::<NONCE_BYTES>().ok_or(Error::Format)?;
        self.for_opening()
            .find_map(|key| cipher(key).decrypt(&XNonce::from(*nonce), Payload { msg, aad }).ok())
            .ok_or(Error::Closed)
    }
}

/// Returns what tells a sealed secret from every other, also from the same text when it is given again. A rotation of the
/// key does not change it.
pub fn identity(sealed: &[u8]) -> &[u8] {
    sealed.get(..=NONCE_BYTES).unwrap_or(sealed)
}

/// Returns the nonce with which a sealed secret keeps its [`identity`] under another key. It MUST NOT seal any other text.
pub fn nonce_of(sealed: &[u8]) -> Result<[u8; NONCE_BYTES], Error> {
    sealed.get(1..).and_then(<[u8]>::first_chunk).copied().ok_or(Error::Format)
}

fn cipher(key: &[u8; KEY_BYTES]) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(key.into())
}

impl Purpose<'_> {
    /// Names and addresses hold no spaces, so two purposes never read the same.
    fn associated_data(&self) -> Vec<u8> {
        let part = match self.part {
            SecretPart::Password => "password".into(),
            SecretPart::Option(name) => format!("option {name}"),
        };
        format!("quorumfence device secret {} {} {part}", self.host, self.address).into_bytes()
    }
}

impl fmt::Debug for SealedSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealedSecret({} bytes)", self.0.len())
    }
}

#[cfg(test)]
mod tests;
