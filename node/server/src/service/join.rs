//! Joining: exchanges a join token for a certificate.

use std::time::SystemTime;

use quorumfence_machine::{Actor, Change, JoinTokenId, Joiner, LogIndex, Rejected, Reply, RequestId};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::authority::REQUEST_BYTES_MAX;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::token::SecretHash;
use quorumfence_proto::{convert, pb};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use super::{Error, Node};

/// Concurrent joins. Others wait, so that unauthenticated peers cannot crowd out the log's other work.
const CONCURRENT_JOINS_MAX: usize = 4;

/// Limits the joins in progress. A controller has one.
#[derive(Debug)]
pub struct JoinLimiter(Semaphore);

impl Default for JoinLimiter {
    fn default() -> Self {
        Self(Semaphore::new(CONCURRENT_JOINS_MAX))
    }
}

/// Returns the CA certificate, which is public. A joiner checks it against the fingerprint in its token.
pub fn authority<E: Environment>(node: &Node<E>) -> Result<pb::AuthorityReply, Error> {
    Ok(pb::AuthorityReply {
        ca_pem: node.authority()?.certificate_pem().into(),
        cluster: node.description.cluster.0.to_vec(),
        name: node.description.cluster_name.clone(),
    })
}

/// Admits a new member and signs its certificate. The join token authorizes the request.
pub async fn join<E: Environment>(
    node: &Node<E>,
    limiter: &JoinLimiter,
    request: pb::JoinRequest,
) -> Result<pb::JoinReply, Error> {
    if request.csr_pem.len() > REQUEST_BYTES_MAX {
        return Err(Error::InvalidArgument("the signing request is too large".into()));
    }
    let id: JoinTokenId = convert::name(request.token.clone(), "token")?;
    let joiner: Joiner = convert::required(request.joiner.clone(), "joiner")?;
    convert::uuid(request.request.clone(), "request")?;
    let bound = bound_request(&request);
    let replica = node.controller.replica();
    let _permit = limiter.0.acquire().await.expect("nobody closes the semaphore");
    let known = replica.linearizable().await?;
    let first = replica.read(|state| state.answered(&bound).map(|stored| (stored.at, stored.reply.clone())));
    let is_repeated = first.is_some();
    let (at, reply) = match first {
        Some((at, reply)) => (at, reply?),
        None => {
            node.refuse_wrong_secret(&id, &request.secret)?;
            node.refuse_unsignable(&request.csr_pem, &joiner)?;
            let secret_hash = SecretHash::of(&request.secret).0;
            let change = Change::Join { id, secret_hash, joiner: joiner.clone() };
            let by = Actor::Controller(replica.id());
            replica.propose(by, Some(bound), change).await?
        }
    };
    let peer = admitted(&joiner, reply)?;
    // Otherwise a replayed request could fetch the key of every later CA.
    let is_outdated = replica.read(|state| {
        state.authority().is_some_and(|row| row.changed > at)
            || matches!(&peer, Peer::Controller(id) if state.has_left(*id))
    });
    if is_repeated && is_outdated {
        return Err(Error::PermissionDenied(
            "this join was answered before the authority changed or its controller left, so nothing was signed; have \
             the member revoked or removed, and join with another token"
                .into(),
        ));
    }
    // This controller may not have applied the join yet, nor a change of the authority just before it.
    node.join_reply(&request.csr_pem, &peer, at.min(known))
}

impl<E: Environment> Node<E> {
    /// Refuses a wrong secret before proposing, so a peer without a token cannot fill the log. Only the state machine
    /// decides whether the token is still valid.
    fn refuse_wrong_secret(&self, id: &JoinTokenId, secret: &str) -> Result<(), Error> {
        let known = self
            .controller
            .replica()
            .read(|state| state.join_tokens().find(|token| token.id == *id).map(|token| SecretHash(token.secret_hash)));
        match known {
            Some(hash) if hash.matches(secret) => Ok(()),
            Some(_) | None => Err(Error::Rejected(Rejected::JoinToken(id.clone()))),
        }
    }

    /// Refuses a request that could not be signed before the log spends the token and binds the name.
    fn refuse_unsignable(&self, csr_pem: &str, joiner: &Joiner) -> Result<(), Error> {
        let peer = match joiner {
            Joiner::Agent { host } => Peer::Agent(host.clone()),
            Joiner::Operator { name } => Peer::Operator(name.to_string()),
            Joiner::Reader { name } => Peer::Reader(name.to_string()),
            // The id is not assigned yet; a request that can be signed for one id can be signed for any.
            Joiner::Controller { .. } => Peer::Controller(self.controller.replica().id()),
        };
        self.check_clock()?;
        let trial = self.authority()?.sign(csr_pem, &peer, SystemTime::now(), LogIndex(0));
        trial.map(drop).map_err(|error| Error::InvalidArgument(error.to_string()))
    }

    fn join_reply(&self, csr_pem: &str, peer: &Peer, as_of: LogIndex) -> Result<pb::JoinReply, Error> {
        let authority = self.authority()?;
        let signed = authority.sign(csr_pem, peer, SystemTime::now(), as_of);
        let certificate_pem = signed.map_err(|error| Error::InvalidArgument(error.to_string()))?;
        let controller = match peer {
            Peer::Controller(id) => Some(pb::ControllerSecrets {
                id: id.0,
                cluster_key: self.cluster_key.expose().to_vec(),
                cluster_key_history: self.cluster_key.history().expose().to_vec(),
                ca_key_pem: String::from_utf8_lossy(authority.key_pem().expose()).into_owned(),
            }),
            Peer::Agent(_) | Peer::Operator(_) | Peer::Reader(_) => None,
        };
        tracing::info!(%peer, "signed a certificate for a member that joined");
        let peers = self.controller.replica().read(|state| {
            let controllers = state.controllers();
            controllers.map(|row| pb::Peer { id: row.id.0, address: row.address.clone() }).collect()
        });
        Ok(pb::JoinReply {
            certificate_pem,
            ca_pem: authority.certificate_pem().into(),
            cluster: self.description.cluster.0.to_vec(),
            cluster_name: self.description.cluster_name.clone(),
            peers,
            controller,
        })
    }
}

/// Derives the request id from the whole content of the request.
///
/// A known id gets its first answer without a token check, because the first attempt may have used the token up. Only a
/// caller with the same secret and key can produce that id, and the first attempt was refused unless the secret
/// matched. If the caller chose the id alone, it could reuse one token for another host or key.
fn bound_request(request: &pb::JoinRequest) -> RequestId {
    let joiner = request.joiner.as_ref().map(prost::Message::encode_to_vec).unwrap_or_default();
    let mut hash = Sha256::new();
    for part in
        [&request.request, request.token.as_bytes(), request.secret.as_bytes(), request.csr_pem.as_bytes(), &joiner]
    {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    let digest: [u8; 32] = hash.finalize().into();
    RequestId(digest[..16].try_into().expect("a hash of 32 bytes has 16"))
}

fn admitted(joiner: &Joiner, reply: Reply) -> Result<Peer, Error> {
    match (joiner, reply) {
        (Joiner::Controller { .. }, Reply::Controller(id)) => Ok(Peer::Controller(id)),
        (Joiner::Agent { host }, Reply::Done) => Ok(Peer::Agent(host.clone())),
        (Joiner::Operator { name }, Reply::Done) => Ok(Peer::Operator(name.to_string())),
        (Joiner::Reader { name }, Reply::Done) => Ok(Peer::Reader(name.to_string())),
        (Joiner::Controller { .. }, Reply::Done | Reply::Fence(_) | Reply::Permit(_) | Reply::ReadPermit(_))
        | (
            Joiner::Agent { .. } | Joiner::Operator { .. } | Joiner::Reader { .. },
            Reply::Controller(_) | Reply::Fence(_) | Reply::Permit(_) | Reply::ReadPermit(_),
        ) => Err(Error::Internal("the join got an unexpected reply from the log; nothing was signed".into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_id_depends_on_the_host_and_the_key() {
        let agent = |host: &str| Some(pb::Joiner { kind: Some(pb::joiner::Kind::Agent(host.into())) });
        let first = pb::JoinRequest {
            request: vec![1; 16],
            token: "t".into(),
            secret: "s".into(),
            csr_pem: "csr".into(),
            joiner: agent("host1"),
        };
        let other_host = pb::JoinRequest { joiner: agent("host2"), ..first.clone() };
        let other_key = pb::JoinRequest { csr_pem: "other".into(), ..first.clone() };
        assert_eq!(bound_request(&first), bound_request(&first.clone()));
        assert_ne!(bound_request(&first), bound_request(&other_host));
        assert_ne!(bound_request(&first), bound_request(&other_key));
    }
}
