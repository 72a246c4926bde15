//! Operator context: the private file with the CLI's credentials and the controllers' addresses.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{ClusterId, ControllerId, HostId};
use serde::{Deserialize, Serialize};

use super::directory::ControllerAddress;
use super::file::{self, Readers};
use super::identity::{self, Identity, Peer};

/// The environment variable that names another context file.
pub const CONTEXT_VARIABLE: &str = "QUORUMFENCE_CONTEXT";

const DEFAULT_PATH: &str = ".config/quorumfence/operator.toml";

/// Why a context was not found, read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The environment gives no path.
    #[error(
        "neither {CONTEXT_VARIABLE} nor HOME is set, so there is no operator context; set {CONTEXT_VARIABLE} to its file"
    )]
    NoPath,
    /// The file was not read or written.
    #[error(
        "the operator context cannot be used. On a controller's machine, root gets one with 'quorumfence operator issue --name root'; \
         elsewhere use 'quorumfence operator join', or name the file in {CONTEXT_VARIABLE}. A new site begins with \
         'quorumfence cluster init'"
    )]
    File(#[from] file::Error),
    /// The file is malformed.
    #[error("{} is not a valid operator context", path.display())]
    Toml {
        /// The file.
        path: PathBuf,
        /// The parse error.
        #[source]
        source: toml::de::Error,
    },
    /// Its certificate or key is unusable.
    #[error("{} holds no usable identity", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: identity::Error,
    },
}

/// A cluster as an operator reaches it.
#[derive(Debug, Clone)]
pub struct Context {
    /// The cluster's name, for people.
    pub cluster_name: String,
    /// The cluster.
    pub cluster: ClusterId,
    /// The operator's key, certificate and authority.
    pub identity: Identity,
    /// The controllers' addresses.
    pub controllers: BTreeMap<ControllerId, String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    cluster_name: String,
    cluster: ClusterId,
    ca: String,
    certificate: String,
    key: String,
    controllers: Vec<ControllerAddress>,
}

impl Context {
    /// Reads a context; refuses a file that others can read, because the key is in it.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let text = Secret::new(file::read_private(path)?);
        let text = std::str::from_utf8(text.expose()).expect("it was read as text");
        let stored: Stored = toml::from_str(text).map_err(|mut source| {
            // The quoted source lines could contain the key.
            source.set_input(None);
            Error::Toml { path: path.into(), source }
        })?;
        let [certificate, key, ca] = [stored.certificate, stored.key, stored.ca].map(file::normalise_pem);
        let identity = Identity::from_pem(&certificate, Secret::new(key), &ca);
        let identity = identity.map_err(|source| Error::Identity { path: path.into(), source })?;
        let controllers =
            stored.controllers.into_iter().map(|controller| (controller.id, controller.address)).collect();
        Ok(Self { cluster_name: stored.cluster_name, cluster: stored.cluster, identity, controllers })
    }

    /// Writes the context. Fails if the file exists.
    pub fn create(&self, path: &Path) -> Result<(), Error> {
        if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            file::create_directory(parent)?;
        }
        Ok(file::create(path, self.to_toml().expose(), Readers::Owner)?)
    }

    /// Writes a context over the one that is there, such as after a renewal or a new controller.
    pub fn replace(&self, path: &Path) -> Result<(), Error> {
        Ok(file::replace(path, self.to_toml().expose(), Readers::Owner)?)
    }

    fn to_toml(&self) -> Secret {
        let key = std::str::from_utf8(self.identity.key_pem().expose()).expect("a key in PEM form is text");
        let controllers = self.controllers.iter();
        let stored = Stored {
            cluster_name: self.cluster_name.clone(),
            cluster: self.cluster,
            ca: self.identity.authority_pem().into(),
            certificate: self.identity.certificate_pem().into(),
            key: key.into(),
            controllers: controllers
                .map(|(id, address)| ControllerAddress { id: *id, address: address.clone() })
                .collect(),
        };
        Secret::new(toml::to_string(&stored).expect("a context has texts and lists, which TOML has too"))
    }
}

/// Returns the name of the operator that root is on a host which runs a controller, such as `host2.controller-2`.
pub fn operator_of_machine(host: &HostId, controller: ControllerId) -> String {
    format!("{host}.{controller}")
}

/// Returns the controller that an operator is named after by [`operator_of_machine`].
pub fn controller_of_operator(member: &Peer) -> Option<ControllerId> {
    let Peer::Operator(name) = member else { return None };
    let (_host, last) = name.rsplit_once('.')?;
    // A name of single sign-on has a colon, and may end as it likes.
    match last.parse() {
        Ok(Peer::Controller(id)) if !name.contains(':') => Some(id),
        Ok(_) | Err(_) => None,
    }
}

/// Returns where the context is: `$QUORUMFENCE_CONTEXT`, or below the home directory.
pub fn default_path() -> Result<PathBuf, Error> {
    resolve_path(std::env::var_os(CONTEXT_VARIABLE), std::env::var_os("HOME"))
}

fn resolve_path(context: Option<OsString>, home: Option<OsString>) -> Result<PathBuf, Error> {
    let set = |value: Option<OsString>| value.filter(|value| !value.is_empty()).map(PathBuf::from);
    set(context).or_else(|| set(home).map(|home| home.join(DEFAULT_PATH))).ok_or(Error::NoPath)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_operator_of_a_machine_is_named_after_a_controller() {
        let own = operator_of_machine(&"host2.example".parse().expect("a name"), ControllerId(2));
        let names = [&own, "anna", "controller-2", "host.2", "sso:a.controller-2"];
        let found = names.map(|name| controller_of_operator(&Peer::Operator(name.into())));
        assert_eq!(found, [Some(ControllerId(2)), None, None, None, None]);
    }

    #[test]
    fn the_variable_names_the_context_before_the_home_directory_does() {
        let check = |context: Option<&str>, home: Option<&str>, expect: Option<&str>| {
            let found = resolve_path(context.map(OsString::from), home.map(OsString::from)).ok();
            assert_eq!(found, expect.map(PathBuf::from), "{context:?} {home:?}");
        };
        check(Some("/a/b.toml"), Some("/home/o"), Some("/a/b.toml"));
        check(Some(""), Some("/home/o"), Some("/home/o/.config/quorumfence/operator.toml"));
        check(None, Some("/home/o"), Some("/home/o/.config/quorumfence/operator.toml"));
        check(None, None, None);
    }
}
