//! Certificate renewal: a member exchanges its current certificate for the next one.

use std::sync::Arc;
use std::time::SystemTime;

use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::claims::CertClaims;
use quorumfence_node_pki::identity::{Peer, is_signed_by};
use quorumfence_proto::pb;
use rustls::pki_types::CertificateDer;

use super::{Error, Node};

/// The certificate that authenticates a renewal.
#[derive(Debug)]
pub struct CurrentCertificate<'a> {
    /// Its claims.
    pub claims: &'a CertClaims,
    /// Whether it had expired when the connection was opened.
    pub is_expired: bool,
    /// The chain that was presented.
    pub chain: Option<Arc<Vec<CertificateDer<'static>>>>,
}

/// Refuses a revoked certificate, and an expired one that its agent cannot need any more.
fn admit<E: Environment>(node: &Node<E>, claims: &CertClaims, is_expired: bool) -> Result<(), Error> {
    node.revocations.admit(claims).map_err(|revoked| Error::PermissionDenied(revoked.to_string()))?;
    if is_expired && node.revocations.is_superseded(claims) {
        return Err(Error::PermissionDenied(format!(
            "this expired certificate is not renewed, because {0} has used a later one; if that one is lost, run 'quorumfence \
             cert revoke {0}', and then 'quorumfence agent join --again' with a token",
            claims.peer
        )));
    }
    Ok(())
}

/// Signs the next certificate of a member whose current one is valid, or of an agent within its renewal grace.
pub async fn renew<E: Environment>(
    node: &Node<E>,
    current: CurrentCertificate<'_>,
    request: &pb::RenewRequest,
) -> Result<pb::RenewReply, Error> {
    let CurrentCertificate { claims, is_expired, chain } = current;
    let peer = &claims.peer;
    if let Peer::Controller(_) = peer {
        return Err(Error::PermissionDenied("a controller signs its own certificate".into()));
    }
    admit(node, claims, is_expired)?;
    let replica = node.controller.replica();
    let as_of = replica.linearizable().await?;
    // The state may be ahead of the revocation cache, by a long time on a controller that was off.
    replica.read(|state| node.revocations.read(state));
    admit(node, claims, is_expired)?;
    if let Peer::Agent(host) = peer
        && is_expired
        && replica.read(|state| state.host(host).is_none())
    {
        return Err(Error::PermissionDenied(format!("host {host} is not in the log; join it again")));
    }
    let authority = node.authority()?;
    // An agent's connection outlives the authority that it was opened under.
    if !chain.is_some_and(|chain| is_signed_by(&chain, authority.certificate_pem())) {
        return Err(Error::PermissionDenied("the certificate's authority was retired; join again with a token".into()));
    }
    node.check_clock()?;
    let signed = authority.sign(&request.csr_pem, peer, SystemTime::now(), as_of);
    let certificate_pem = signed.map_err(|error| Error::InvalidArgument(error.to_string()))?;
    if is_expired {
        tracing::warn!(%peer, ended = claims.validity.until(), "renewed an expired certificate");
    } else {
        tracing::info!(%peer, "signed the next certificate of a member");
    }
    Ok(pb::RenewReply { certificate_pem, ca_pem: authority.certificate_pem().into() })
}
