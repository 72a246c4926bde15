//! Replacement of the certificate, CA or cluster id in a data directory.

use std::path::PathBuf;
use std::time::SystemTime;

use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{ClusterId, LogIndex};

use super::super::authority::{self, Authority};
use super::super::file::{self, Readers};
use super::super::identity::{Identity, Peer};
use super::{
    AUTHORITY_CERTIFICATE, AUTHORITY_KEY, AgentDescription, AgentDirectory, ControllerDescription, ControllerDirectory,
    Error, IDENTITY, NEXT_AUTHORITY_KEY, NODE_CERTIFICATE, NODE_KEY, identity_error, replace_identity, to_toml,
};

impl ControllerDirectory {
    /// Issues this controller's next certificate, and stores it with its CA.
    pub fn renew(&self, authority: &Authority, now: SystemTime, as_of: LogIndex) -> Result<Identity, Error> {
        let me = Peer::Controller(self.description()?.controller);
        let next = authority.issue(&me, now, as_of).map_err(|source| identity_error(&self.root, source))?;
        if self.authority()?.fingerprint() != authority.fingerprint() {
            let (next_key, trusted) = (self.root.join(NEXT_AUTHORITY_KEY), authority.certificate_pem());
            file::replace(&next_key, authority.key_pem().expose(), Readers::Owner)?;
            file::replace(&self.root.join(AUTHORITY_CERTIFICATE), trusted.as_bytes(), Readers::Everyone)?;
            file::rename(&next_key, &self.root.join(AUTHORITY_KEY))?;
        }
        replace_identity(&self.root, &self.identity_files(), &next, me)?;
        Ok(next)
    }

    /// Loads the CA. Completes an interrupted replacement if the staged key matches the certificate.
    pub fn authority(&self) -> Result<Authority, Error> {
        let certificate = file::read_pem(&self.root.join(AUTHORITY_CERTIFICATE))?;
        let (key, next_key) = (self.root.join(AUTHORITY_KEY), self.root.join(NEXT_AUTHORITY_KEY));
        let unusable = |source| Error::Authority { path: self.root.clone(), source };
        match Authority::from_pem(&certificate, &Secret::new(file::read_private_pem(&key)?)) {
            Err(authority::Error::KeyMismatch) if next_key.is_file() => {
                let next = Secret::new(file::read_private_pem(&next_key)?);
                let authority = Authority::from_pem(&certificate, &next).map_err(unusable)?;
                file::rename(&next_key, &key)?;
                Ok(authority)
            }
            loaded => loaded.map_err(unusable),
        }
    }

    /// Moves the directory to a new cluster. Returns where the old identity is archived, as it may be the last copy.
    ///
    /// The description comes last, so that what was interrupted can be done again.
    pub fn refound(&self, cluster: ClusterId, authority: &Authority, now: SystemTime) -> Result<PathBuf, Error> {
        let old = self.description()?;
        let kept = self.root.join(format!("identity-in-{}", old.cluster));
        file::create_directory(&kept)?;
        for name in [AUTHORITY_CERTIFICATE, AUTHORITY_KEY, NODE_CERTIFICATE, NODE_KEY, IDENTITY] {
            if file::is_absent(&kept.join(name)) {
                let bytes = Secret::new(file::read_bytes(&self.root.join(name))?);
                file::create(&kept.join(name), bytes.expose(), Readers::Owner)?;
            }
        }
        self.renew(authority, now, LogIndex(0))?;
        let description = to_toml(&ControllerDescription { cluster, ..old });
        file::replace(&self.root.join(IDENTITY), description.as_bytes(), Readers::Everyone)?;
        Ok(kept)
    }
}

impl AgentDirectory {
    /// Stores the result of joining again. The refusal journal is kept.
    pub fn rejoin(&self, description: &AgentDescription, identity: &Identity) -> Result<(), Error> {
        file::replace(&self.root.join(IDENTITY), to_toml(description).as_bytes(), Readers::Everyone)?;
        self.renew(identity)
    }
}
