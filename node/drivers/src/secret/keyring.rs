//! The keys of a cluster: the one that seals, those before it, and the next during a rotation.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use quorumfence_machine::KeyId;
use sha2::{Digest, Sha256};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::{Error, KEY_BYTES, NONCE_BYTES, SealedSecret, Secret};

/// Associated data of a sealed history.
const HISTORY_PURPOSE: &[u8] = b"quorumfence cluster key history";

/// The key that seals a cluster's secrets. Each controller keeps it in a file of its own, outside log and snapshots.
///
/// It also opens what earlier keys have sealed. Clones share a rotation, so that every part of a controller follows it.
#[derive(Clone)]
pub struct ClusterKey(Arc<Keyring>);

struct Keyring {
    first: Link,
    /// The position of the key that seals.
    sealing: AtomicUsize,
}

/// Keys are only ever appended, so they can be read and lent without a lock.
struct Link {
    key: Zeroizing<[u8; KEY_BYTES]>,
    next: OnceLock<Box<Link>>,
}

impl Link {
    fn new(key: &[u8; KEY_BYTES]) -> Self {
        Self { key: Zeroizing::new(*key), next: OnceLock::new() }
    }
}

fn fingerprint(key: &[u8; KEY_BYTES]) -> KeyId {
    let hash = Sha256::new().chain_update(b"quorumfence cluster key id").chain_update(key).finalize();
    KeyId(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
}

impl ClusterKey {
    fn new(key: &[u8; KEY_BYTES]) -> Self {
        Self(Arc::new(Keyring { first: Link::new(key), sealing: AtomicUsize::new(0) }))
    }

    /// Takes a key from the bytes of its file.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        bytes.try_into().map(Self::new).map_err(|_| Error::KeyLength { bytes: bytes.len() })
    }

    /// Takes the keys of a [history](Self::history). The last one seals.
    pub fn from_history(history: &[u8]) -> Result<Self, Error> {
        let ([first, later @ ..], []) = history.as_chunks::<KEY_BYTES>() else {
            return Err(Error::KeyLength { bytes: history.len() });
        };
        let keys = Self::new(first);
        for key in later {
            keys.switch_to(&Self::new(key));
        }
        Ok(keys)
    }

    /// Returns the bytes of the key that seals. Callers MUST NOT log or format them.
    pub fn expose(&self) -> &[u8; KEY_BYTES] {
        self.keys().nth(self.sealing()).expect("a key is appended before it seals")
    }

    /// Returns the fingerprint of the key that seals.
    pub fn id(&self) -> KeyId {
        fingerprint(self.expose())
    }

    /// Returns one of the keys alone, which follows no rotation.
    pub fn only(&self, id: KeyId) -> Option<Self> {
        self.keys().find(|key| fingerprint(key) == id).map(Self::new)
    }

    /// Returns the keys before the one that seals.
    pub fn earlier(&self) -> Vec<KeyId> {
        self.keys().take(self.sealing()).map(fingerprint).collect()
    }

    /// Returns the earlier keys and the one that seals, oldest first.
    pub fn history(&self) -> Secret {
        Secret::new(Vec::from_iter(self.keys().take(self.sealing() + 1).flatten().copied()))
    }

    /// Opens from now on also what `next` seals.
    pub fn add(&self, next: &Self) {
        self.append(next.expose());
    }

    /// Seals with `next` from now on, unless that is an earlier key.
    pub fn switch_to(&self, next: &Self) {
        self.0.sealing.fetch_max(self.append(next.expose()), Ordering::SeqCst);
    }

    /// Seals the history with its last key. The nonce MUST be drawn at random for each call.
    pub fn seal_history(&self, nonce: [u8; NONCE_BYTES]) -> Result<SealedSecret, Error> {
        self.seal_for(HISTORY_PURPOSE, &self.history(), nonce)
    }

    /// Returns the keys of a history that this key has sealed.
    pub fn open_history(&self, sealed: &[u8]) -> Result<Self, Error> {
        Self::from_history(self.open_for(HISTORY_PURPOSE, sealed)?.expose())
    }

    /// Returns the cluster's first key, for fingerprints that must outlast a rotation. It MUST NOT encrypt or sign.
    pub fn expose_first(&self) -> &[u8; KEY_BYTES] {
        &self.0.first.key
    }

    /// Returns all keys, the one that seals first.
    pub(super) fn for_opening(&self) -> impl Iterator<Item = &[u8; KEY_BYTES]> {
        let sealing = self.expose();
        std::iter::once(sealing).chain(self.keys().filter(move |key| !std::ptr::eq(*key, sealing)))
    }

    fn sealing(&self) -> usize {
        self.0.sealing.load(Ordering::SeqCst)
    }

    fn keys(&self) -> impl Iterator<Item = &[u8; KEY_BYTES]> {
        std::iter::successors(Some(&self.0.first), |link| link.next.get().map(Box::as_ref)).map(|link| &*link.key)
    }

    /// Returns the key's position.
    fn append(&self, key: &[u8; KEY_BYTES]) -> usize {
        let mut link = &self.0.first;
        let mut position = 0;
        while *link.key != *key {
            link = link.next.get_or_init(|| Box::new(Link::new(key)));
            position += 1;
        }
        position
    }
}

/// The keys are wiped when their last clone lets go of them.
impl Zeroize for ClusterKey {
    fn zeroize(&mut self) {
        *self = Self::new(&[0; KEY_BYTES]);
    }
}

impl ZeroizeOnDrop for ClusterKey {}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(…)")
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::InstanceId;

    use super::*;

    const GUEST: InstanceId = InstanceId([1; 16]);

    fn key(byte: u8) -> ClusterKey {
        ClusterKey::new(&[byte; KEY_BYTES])
    }

    #[test]
    fn a_clone_opens_with_the_next_key_at_once_and_seals_with_it_after_the_switch() {
        let keys = key(1);
        let clone = keys.clone();
        let [old, new] = [1, 2].map(|byte| key(byte).seal_definition(GUEST, "<domain/>"));
        assert_eq!(clone.open_definition(GUEST, &new), Err(Error::Closed));

        keys.add(&key(2));
        assert_eq!(clone.open_definition(GUEST, &new).as_deref(), Ok("<domain/>"));
        assert_eq!(clone.seal_definition(GUEST, "<domain/>"), old);

        keys.switch_to(&key(2));
        keys.switch_to(&key(1));
        assert_eq!(clone.seal_definition(GUEST, "<domain/>"), new);
        assert_eq!(clone.open_definition(GUEST, &old).as_deref(), Ok("<domain/>"));
        assert_eq!((clone.id(), clone.earlier()), (key(2).id(), vec![key(1).id()]));
    }

    #[test]
    fn the_digest_of_a_definition_outlasts_a_rotation() {
        let keys = key(1);
        keys.switch_to(&key(2));
        assert_eq!(keys.seal_digest(7), key(1).seal_digest(7));
    }

    #[test]
    fn a_history_opens_with_its_last_key_alone_and_lacks_the_next() {
        let keys = key(1);
        keys.switch_to(&key(2));
        keys.add(&key(3));
        let sealed = keys.seal_history([0; NONCE_BYTES]).unwrap();
        assert_eq!(key(1).open_history(&sealed.0).err(), Some(Error::Closed));
        assert_eq!(key(2).open_history(&sealed.0).unwrap().history().expose(), [[1; 32], [2; 32]].concat());
        for bytes in [0, 33] {
            assert_eq!(ClusterKey::from_history(&vec![0; bytes]).err(), Some(Error::KeyLength { bytes }));
        }
    }
}
