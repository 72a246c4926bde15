//! Certificate renewal request, which agents and operators send to a controller.

use std::time::{Duration, SystemTime};

use quorumfence_node_pki::authority::{Fingerprint, certificates};
use quorumfence_node_pki::identity;
use quorumfence_node_pki::identity::{Identity, PendingIdentity, SignedCertificate};
use quorumfence_proto::pb;
use quorumfence_proto::pb::renewal_client::RenewalClient;
use tokio::time::timeout;
use tonic::transport::Channel;

/// Response header with the log index of the last CA change. Operators send no heartbeats, so they learn of it here.
pub const RENEW_HEADER: &str = "quorumfence-renew";

/// Why a renewal failed.
pub type RenewalError = Box<dyn std::error::Error + Send + Sync>;

/// Time for a controller to do a linearizable read and sign.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Requests a new certificate for the current identity, with a locally generated key.
pub async fn request_certificate(present: &Identity, channel: Channel) -> Result<Identity, RenewalError> {
    let pending = PendingIdentity::generate()?;
    let request = pb::RenewRequest { csr_pem: pending.request_pem().into() };
    let reply = timeout(RENEWAL_TIMEOUT, RenewalClient::new(channel).renew(request)).await??.into_inner();
    // During a rotation two are trusted, and a cluster that was restored may know only the older one.
    let shared = certificates(present.authority_pem()).find(|trusted| reply.ca_pem.contains(trusted));
    let signed = SignedCertificate {
        certificate_pem: &reply.certificate_pem,
        authority_pem: &reply.ca_pem,
        pinned: Fingerprint::of_pem(shared.unwrap_or(present.authority_pem()))?,
    };
    Ok(pending.complete(&signed, present.peer(), SystemTime::now())?)
}

/// Returns advice for a member that meets a controller with a certificate from an unknown CA.
pub fn unknown_ca_advice(member: &identity::Peer) -> String {
    let remedy = match member {
        identity::Peer::Controller(_) => {
            "stop this controller for good, and let the machine join in an empty directory"
        }
        identity::Peer::Agent(_) => {
            "stop this agent, and run 'quorumfence agent join --again' with a token, after a restoration with --new-cluster"
        }
        identity::Peer::Operator(_) | identity::Peer::Reader(_) => {
            "move your context away, and run 'quorumfence operator join' with a token, or 'quorumfence operator issue' on a controller"
        }
    };
    format!(
        "a controller shows another authority than that of {member}, so neither trusts the other. If the cluster was restored \
         as a new one, or retired its authority without this member: {remedy}. If not, another server answers at that address"
    )
}
