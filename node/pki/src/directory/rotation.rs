//! A member's files when the next certificate, authority or cluster takes the place of the present one.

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
    /// Signs this controller's next certificate, and puts it and its authority in the place of the old ones.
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

    /// Returns the cluster's authority. Where its replacement was interrupted, the key beside the old one is the one that fits.
    pub fn authority(&self) -> Result<Authority, Error> {
        let certificate = file::read(&self.root.join(AUTHORITY_CERTIFICATE))?;
        let (key, next_key) = (self.root.join(AUTHORITY_KEY), self.root.join(NEXT_AUTHORITY_KEY));
        let unusable = |source| Error::Authority { path: self.root.clone(), source };
        match Authority::from_pem(&certificate, &Secret::new(file::read_private(&key)?)) {
            Err(authority::Error::KeyMismatch) if next_key.is_file() => {
                let next = Secret::new(file::read_private(&next_key)?);
                let authority = Authority::from_pem(&certificate, &next).map_err(unusable)?;
                file::rename(&next_key, &key)?;
                Ok(authority)
            }
            loaded => loaded.map_err(unusable),
        }
    }

    /// Makes it the directory of another cluster, and returns where its files of the old one are kept: they may be the last copy.
    ///
    /// The description comes last, so that what was interrupted can be done again.
    pub fn refound(&self, cluster: ClusterId, authority: &Authority, now: SystemTime) -> Result<PathBuf, Error> {
        let old = self.description()?;
        let kept = self.root.join(format!("identity-in-{}", old.cluster));
        file::create_directory(&kept)?;
        for name in [AUTHORITY_CERTIFICATE, AUTHORITY_KEY, NODE_CERTIFICATE, NODE_KEY, IDENTITY] {
            if file::is_absent(&kept.join(name)) {
                let text = Secret::new(file::read(&self.root.join(name))?);
                file::create(&kept.join(name), text.expose(), Readers::Owner)?;
            }
        }
        self.renew(authority, now, LogIndex(0))?;
        let description = to_toml(&ControllerDescription { cluster, ..old });
        file::replace(&self.root.join(IDENTITY), description.as_bytes(), Readers::Everyone)?;
        Ok(kept)
    }
}

impl AgentDirectory {
    /// Takes what a cluster said when this agent joined it again. Its refusals stay.
    pub fn rejoin(&self, description: &AgentDescription, identity: &Identity) -> Result<(), Error> {
        file::replace(&self.root.join(IDENTITY), to_toml(description).as_bytes(), Readers::Everyone)?;
        self.renew(identity)
    }
}
