//! The controller behind a console. A trait object, so that the pages are compiled once for all environments.

use std::fmt::Debug;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hmac::{Hmac, KeyInit, Mac};
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::ControllerId;
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::operator::Context;
use quorumfence_raft::Clock;
use sha2::Sha256;

use crate::service::logins::{self, LoginLog, Logins};
use crate::service::snapshot::{self, Snapshot};
use crate::service::{Node, User, api_tokens};

/// What a console needs of its controller.
pub trait Backend: Debug + Send + Sync {
    /// Takes a snapshot.
    fn snapshot(self: Arc<Self>, earlier: Option<Arc<Snapshot>>) -> BoxFuture<'static, Snapshot>;

    /// Returns whether a quorum confirms this controller's state.
    fn has_quorum(self: Arc<Self>) -> BoxFuture<'static, bool> {
        self.snapshot(None).map(|snapshot| !snapshot.is_stale).boxed()
    }

    /// Returns the log through which controllers share logins. Without one, a login holds at one console.
    fn login_log(self: Arc<Self>) -> Option<Arc<dyn LoginLog>> {
        None
    }

    /// Returns this controller's certificate with the members' addresses, and the leader.
    fn context(&self) -> (Context, Option<ControllerId>);

    /// Returns the user behind a credential that is still valid.
    fn authenticate(&self, credential: Credential<'_>) -> Option<User>;

    /// Returns a hash that is the same at every controller, and that nobody else can compute.
    fn keyed_hash(&self, data: &[u8]) -> [u8; 32];

    /// Returns the key that signs logins.
    fn login_key(&self) -> ClusterKey {
        // What else is hashed begins with a user's name, so no user can ask for this key.
        ClusterKey::from_bytes(&self.keyed_hash(b"\0console logins")).expect("a hash has the length of a key")
    }

    /// Lets `quorumfence console login` make links at this controller.
    fn offer(&self, logins: Arc<Logins>);
}

/// What a request shows.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub enum Credential<'a> {
    /// A bearer token.
    ApiToken(&'a str),
    /// The user of a console session.
    Session(User),
}

impl<E: Environment> Backend for Node<E> {
    fn snapshot(self: Arc<Self>, _earlier: Option<Arc<Snapshot>>) -> BoxFuture<'static, Snapshot> {
        Snapshot::take(self).boxed()
    }

    fn has_quorum(self: Arc<Self>) -> BoxFuture<'static, bool> {
        async move { snapshot::has_quorum(&self).await }.boxed()
    }

    fn login_log(self: Arc<Self>) -> Option<Arc<dyn LoginLog>> {
        logins::log_of(self)
    }

    fn context(&self) -> (Context, Option<ControllerId>) {
        (Self::context(self), self.controller.replica().status().leader.map(|leader| leader.id))
    }

    fn authenticate(&self, credential: Credential<'_>) -> Option<User> {
        self.controller.replica().read(|state| match credential {
            Credential::ApiToken(token) => api_tokens::authenticate(state, token, self.clock.wall()),
            Credential::Session(user) => (!user.is_revoked(state)).then_some(user),
        })
    }

    fn keyed_hash(&self, data: &[u8]) -> [u8; 32] {
        // A request that is repeated after a rotation of the key must keep its id.
        let mac =
            Hmac::<Sha256>::new_from_slice(self.cluster_key.expose_first()).expect("HMAC takes a key of any length");
        mac.chain_update(b"quorumfence web request:").chain_update(data).finalize().into_bytes().into()
    }

    fn login_key(&self) -> ClusterKey {
        self.cluster_key.clone()
    }

    fn offer(&self, logins: Arc<Logins>) {
        self.console.send_replace(Some(logins));
    }
}
