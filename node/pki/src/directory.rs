//! Data directories of controllers and agents.
//!
//! ```text
//! controller                              agent
//!   ca.pem        the authority             ca.pem
//!   ca.key        its key, secret           agent.pem
//!   node.pem      this node's certificate   agent.key       secret
//!   node.key      its key, secret           identity.toml   written last
//!   cluster.key   opens sealed passwords, secret; systemd may hand it over instead
//!   cluster.key.history   after a rotation: the earlier keys, sealed with that one
//!   console.pem   the console's certificate and key, unless the operator provides those; secret
//!   bootstrap     there until the first start has initialised the log
//!   identity.toml written last: without it the directory is not a member's
//!   store/        RocksDB                  refusals       of this boot, made at the first start
//! ```
//!
//! During a renewal the new key is staged beside the old one (`node.key.next`, `agent.key.next`, `ca.key.next`, `cluster.key.next`).
//!
//! Files are replaced atomically, except the refusal journal, which is written in place. A directory that holds any
//! file of a member is never reused: a member that starts with another's log would break its Raft promises.

mod cluster_key;
mod console;
pub mod refusals;
mod rotation;
pub mod unfinished;

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{BootId, ClusterId, ControllerId, HostId, LogIndex, Refused};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::refusals::RefusalJournal;
use super::authority::{self, Authority};
use super::file::{self, Readers};
use super::identity::{self, Identity, IdentityFiles, Peer};
use super::{NoEntropy, random_bytes};

const AUTHORITY_CERTIFICATE: &str = "ca.pem";
const AUTHORITY_KEY: &str = "ca.key";
const NEXT_AUTHORITY_KEY: &str = "ca.key.next";
const NODE_CERTIFICATE: &str = "node.pem";
const NODE_KEY: &str = "node.key";
const AGENT_CERTIFICATE: &str = "agent.pem";
const AGENT_KEY: &str = "agent.key";
const CLUSTER_KEY: &str = "cluster.key";
const IDENTITY: &str = "identity.toml";
const REFUSALS: &str = "refusals";
const BOOTSTRAP: &str = "bootstrap";
const STORE: &str = "store";

/// Why a member's directory was not made or read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory contains a member's files.
    #[error("{} holds {found} already, so nothing was written; choose another directory, or move this one away if that member is gone for good", path.display())]
    Occupied {
        /// The directory.
        path: PathBuf,
        /// What is there.
        found: &'static str,
    },
    /// The directory has no `identity.toml`.
    #[error("{} holds no {IDENTITY}, so it is not a member's data directory; run 'quorumfence cluster init' or join a cluster", path.display())]
    NoMember {
        /// The directory.
        path: PathBuf,
    },
    /// A file was not read or written.
    #[error(transparent)]
    File(#[from] file::Error),
    /// The authority's files are unusable.
    #[error("the authority in {} cannot be used", path.display())]
    Authority {
        /// The directory.
        path: PathBuf,
        /// Why.
        #[source]
        source: authority::Error,
    },
    /// The member's files are unusable.
    #[error("the identity in {} cannot be used", path.display())]
    Identity {
        /// The directory.
        path: PathBuf,
        /// Why.
        #[source]
        source: identity::Error,
    },
    /// The certificate names another member than `identity.toml`.
    #[error("the certificate in {} is for {found}, but {IDENTITY} says {expected}; restore the directory from one copy", path.display())]
    OtherMember {
        /// The directory.
        path: PathBuf,
        /// The member in `identity.toml`.
        expected: Peer,
        /// The member in the certificate.
        found: Peer,
    },
    /// A TOML file is malformed.
    #[error("{} is malformed; restore it from a copy", path.display())]
    Toml {
        /// The file.
        path: PathBuf,
        /// The parse error.
        #[source]
        source: toml::de::Error,
    },
    /// The refusal journal cannot be read.
    #[error(transparent)]
    RefusalJournal(#[from] refusals::Error),
    /// Another process holds the directory's lock.
    #[error("another agent runs in {}; stop it first, or join another host in a directory of its own", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The lock could not be tested.
    #[error("cannot lock {}, so two agents could run in it", path.display())]
    Lock {
        /// The directory.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The cluster key is missing.
    #[error("there is no {}, and no {CLUSTER_KEY} in $CREDENTIALS_DIRECTORY; run this with systemd's credential (LoadCredentialEncrypted), or copy it from another controller, with {CLUSTER_KEY}.history if there is one", path.display())]
    NoClusterKey {
        /// Where the file would be.
        path: PathBuf,
    },
    /// The file and the systemd credential differ.
    #[error("{} and the credential {} hold different keys, and only one can open the passwords; keep the one that the other controllers have", path.display(), credential.display())]
    TwoClusterKeys {
        /// The file in the directory.
        path: PathBuf,
        /// The systemd credential.
        credential: PathBuf,
    },
    /// The history of cluster keys is damaged, or belongs to another key.
    #[error("{} is damaged, or belongs to another {CLUSTER_KEY}; copy both files from another controller", path.display())]
    KeyHistory {
        /// The file.
        path: PathBuf,
    },
    /// No nonce could be drawn.
    #[error(transparent)]
    Entropy(#[from] NoEntropy),
    /// The cluster key is damaged.
    #[error("{} does not hold 64 lower-case hexadecimal digits; copy the file from another controller", path.display())]
    ClusterKey {
        /// The file.
        path: PathBuf,
    },
}

/// A controller's `identity.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ControllerDescription {
    /// The cluster.
    pub cluster: ClusterId,
    /// The cluster's name, for people.
    pub cluster_name: String,
    /// The controller's id, never used by another.
    pub controller: ControllerId,
}

/// An agent's `identity.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgentDescription {
    /// The cluster.
    pub cluster: ClusterId,
    /// The agent's host.
    pub host: HostId,
    /// The controllers, as they were known last; sorted by id.
    pub controllers: Vec<ControllerAddress>,
    /// The log index of that list, or 0 if it did not come from the log.
    #[serde(default)]
    pub controllers_at: LogIndex,
}

/// Where a controller is reached.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ControllerAddress {
    /// The controller; its certificate must name it.
    pub id: ControllerId,
    /// `host:port`.
    pub address: String,
}

/// Whether a controller starts a cluster or enters one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entry {
    /// The first controller: its first start initialises the log.
    Founds,
    /// A later one: the leader sends it the log.
    Joins,
}

/// Initial contents of a controller's directory.
#[derive(Debug)]
pub struct ControllerFiles<'a> {
    /// Its `identity.toml`.
    pub description: &'a ControllerDescription,
    /// The cluster's authority: every controller can sign.
    pub authority: &'a Authority,
    /// Its own key and certificate.
    pub identity: &'a Identity,
    /// The key that unseals the passwords in the log.
    pub cluster_key: &'a ClusterKey,
    /// Whether it bootstraps the cluster or joins it.
    pub entry: Entry,
}

/// Generates a cluster key.
pub fn generate_cluster_key() -> Result<ClusterKey, NoEntropy> {
    let bytes: [u8; quorumfence_drivers::secret::KEY_BYTES] = random_bytes()?;
    Ok(ClusterKey::from_bytes(&bytes).expect("it has the length of a key"))
}

/// The directory of a controller.
#[derive(Debug, Clone)]
pub struct ControllerDirectory {
    root: PathBuf,
}

impl ControllerDirectory {
    /// Creates a controller's directory. Fails if any file of a member exists there.
    pub fn create(root: &Path, files: &ControllerFiles<'_>) -> Result<Self, Error> {
        refuse_occupied(root)?;
        let expected = Peer::Controller(files.description.controller);
        refuse_other_member(root, files.identity.peer(), expected)?;
        file::create_directory(root)?;
        let directory = Self { root: root.into() };
        files.identity.save(directory.identity_files().borrow()).map_err(|source| identity_error(root, source))?;
        file::create(&root.join(AUTHORITY_KEY), files.authority.key_pem().expose(), Readers::Owner)?;
        directory.create_cluster_key(files.cluster_key)?;
        match files.entry {
            Entry::Founds => file::create(&root.join(BOOTSTRAP), b"", Readers::Everyone)?,
            Entry::Joins => {}
        }
        write_description(root, files.description)?;
        Ok(directory)
    }

    /// Opens a controller's directory.
    pub fn open(root: &Path) -> Result<Self, Error> {
        require_member(root)?;
        Ok(Self { root: root.into() })
    }

    /// Reads `identity.toml`.
    pub fn description(&self) -> Result<ControllerDescription, Error> {
        read_toml(&self.root.join(IDENTITY))
    }

    /// Returns its key and certificate; refuses those of another member.
    pub fn identity(&self) -> Result<Identity, Error> {
        let expected = Peer::Controller(self.description()?.controller);
        load_identity(&self.root, &self.identity_files(), expected)
    }

    /// Returns the path of the store.
    pub fn store(&self) -> PathBuf {
        self.root.join(STORE)
    }

    /// Returns whether this controller has still to initialise the log of a cluster that it founds.
    pub fn bootstrap_is_due(&self) -> bool {
        self.root.join(BOOTSTRAP).exists()
    }

    /// Records that the log is initialised, so that a later start with an empty store fails instead of bootstrapping.
    pub fn bootstrap_is_done(&self) -> Result<(), Error> {
        Ok(file::remove(&self.root.join(BOOTSTRAP))?)
    }

    fn identity_files(&self) -> Paths {
        Paths::new(&self.root, NODE_CERTIFICATE, NODE_KEY)
    }
}

/// Keeps other agents out of a directory until it is dropped, or its process ends in whatever way.
#[derive(Debug)]
pub struct Lock(#[expect(dead_code, reason = "the lock lasts as long as the file is open")] File);

/// The directory of an agent.
#[derive(Debug, Clone)]
pub struct AgentDirectory {
    root: PathBuf,
}

impl AgentDirectory {
    /// Creates an agent's directory. Fails if any file of a member exists there.
    pub fn create(root: &Path, description: &AgentDescription, identity: &Identity) -> Result<Self, Error> {
        refuse_occupied(root)?;
        refuse_other_member(root, identity.peer(), Peer::Agent(description.host.clone()))?;
        file::create_directory(root)?;
        let directory = Self { root: root.into() };
        identity.save(directory.identity_files().borrow()).map_err(|source| identity_error(root, source))?;
        write_description(root, description)?;
        Ok(directory)
    }

    /// Opens an agent's directory.
    pub fn open(root: &Path) -> Result<Self, Error> {
        require_member(root)?;
        Ok(Self { root: root.into() })
    }

    /// Reads `identity.toml`.
    pub fn description(&self) -> Result<AgentDescription, Error> {
        read_toml(&self.root.join(IDENTITY))
    }

    /// Saves the controllers' addresses for the next start.
    pub fn remember(&self, at: LogIndex, controllers: &[ControllerAddress]) -> Result<(), Error> {
        let mut description = self.description()?;
        description.controllers = controllers.to_vec();
        description.controllers_at = at;
        description.controllers.sort();
        Ok(file::replace(&self.root.join(IDENTITY), to_toml(&description).as_bytes(), Readers::Everyone)?)
    }

    /// Locks the directory: two agents of one host would overwrite each other's refusals.
    ///
    /// It is the directory itself that is locked, so this works on a disk that is full.
    pub fn lock(&self) -> Result<Lock, Error> {
        let locked = |source| Error::Lock { path: self.root.clone(), source };
        let directory = File::open(&self.root).map_err(locked)?;
        match directory.try_lock() {
            Ok(()) => Ok(Lock(directory)),
            Err(TryLockError::WouldBlock) => Err(Error::InUse { path: self.root.clone() }),
            Err(TryLockError::Error(source)) => Err(locked(source)),
        }
    }

    /// Opens the refusal journal, and returns the refusals already recorded in this boot.
    pub fn refusals(&self, boot: BootId) -> Result<(RefusalJournal, Vec<Refused>), Error> {
        Ok(RefusalJournal::open(self.root.join(REFUSALS), boot)?)
    }

    /// Returns its key and certificate; refuses those of another member.
    pub fn identity(&self) -> Result<Identity, Error> {
        let expected = Peer::Agent(self.description()?.host);
        load_identity(&self.root, &self.identity_files(), expected)
    }

    /// Replaces the key and the certificate.
    pub fn renew(&self, identity: &Identity) -> Result<(), Error> {
        let expected = Peer::Agent(self.description()?.host);
        replace_identity(&self.root, &self.identity_files(), identity, expected)
    }

    fn identity_files(&self) -> Paths {
        Paths::new(&self.root, AGENT_CERTIFICATE, AGENT_KEY)
    }
}

struct Paths {
    certificate: PathBuf,
    key: PathBuf,
    authority: PathBuf,
}

impl Paths {
    fn new(root: &Path, certificate: &str, key: &str) -> Self {
        Self { certificate: root.join(certificate), key: root.join(key), authority: root.join(AUTHORITY_CERTIFICATE) }
    }

    fn next_key(&self) -> PathBuf {
        self.key.with_extension("key.next")
    }

    fn borrow(&self) -> IdentityFiles<'_> {
        IdentityFiles { certificate: &self.certificate, key: &self.key, authority: &self.authority }
    }
}

/// The files that `cluster init` or a join writes.
const CREATED: [&str; 11] = [
    IDENTITY,
    AUTHORITY_CERTIFICATE,
    AUTHORITY_KEY,
    NODE_CERTIFICATE,
    NODE_KEY,
    AGENT_CERTIFICATE,
    AGENT_KEY,
    CLUSTER_KEY,
    cluster_key::HISTORY,
    cluster_key::NEXT_KEY,
    BOOTSTRAP,
];

fn refuse_occupied(root: &Path) -> Result<(), Error> {
    match CREATED.into_iter().chain([STORE]).find(|name| root.join(name).symlink_metadata().is_ok()) {
        Some(found) => Err(Error::Occupied { path: root.into(), found }),
        None => Ok(()),
    }
}

fn require_member(root: &Path) -> Result<(), Error> {
    if root.join(IDENTITY).is_file() { Ok(()) } else { Err(Error::NoMember { path: root.into() }) }
}

fn refuse_other_member(root: &Path, found: &Peer, expected: Peer) -> Result<(), Error> {
    if *found == expected {
        return Ok(());
    }
    Err(Error::OtherMember { path: root.into(), expected, found: found.clone() })
}

/// Loads the identity. Completes an interrupted renewal if the staged key matches the certificate.
fn load_identity(root: &Path, paths: &Paths, expected: Peer) -> Result<Identity, Error> {
    let identity = match Identity::load(paths.borrow()) {
        Err(identity::Error::KeyMismatch) if paths.next_key().is_file() => {
            let next_key = paths.next_key();
            let identity = Identity::load(IdentityFiles { key: &next_key, ..paths.borrow() });
            let identity = identity.map_err(|source| identity_error(root, source))?;
            file::rename(&next_key, &paths.key)?;
            Ok(identity)
        }
        loaded => loaded,
    };
    let identity = identity.map_err(|source| identity_error(root, source))?;
    refuse_other_member(root, identity.peer(), expected)?;
    Ok(identity)
}

/// Two files cannot be replaced atomically, so the new key is staged until its certificate is written.
fn replace_identity(root: &Path, paths: &Paths, identity: &Identity, expected: Peer) -> Result<(), Error> {
    refuse_other_member(root, identity.peer(), expected)?;
    file::replace(&paths.authority, identity.authority_pem().as_bytes(), Readers::Everyone)?;
    file::replace(&paths.next_key(), identity.key_pem().expose(), Readers::Owner)?;
    file::replace(&paths.certificate, identity.certificate_pem().as_bytes(), Readers::Everyone)?;
    Ok(file::rename(&paths.next_key(), &paths.key)?)
}

fn identity_error(root: &Path, source: identity::Error) -> Error {
    // A file error already names its path.
    if let identity::Error::File(source) = source {
        return Error::File(source);
    }
    Error::Identity { path: root.into(), source }
}

fn write_description<T: Serialize>(root: &Path, description: &T) -> Result<(), Error> {
    Ok(file::create(&root.join(IDENTITY), to_toml(description).as_bytes(), Readers::Everyone)?)
}

fn to_toml<T: Serialize>(value: &T) -> String {
    toml::to_string(value).expect("descriptions have names, numbers and lists, which TOML has too")
}

fn read_toml<T: DeserializeOwned>(path: &Path) -> Result<T, Error> {
    toml::from_str(&file::read(path)?).map_err(|source| Error::Toml { path: path.into(), source })
}
