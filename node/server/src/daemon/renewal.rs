//! Certificate renewal: replaces a node's certificate well before expiry, without a restart.
//!
//! A controller signs its own. An agent asks any controller, authenticated by its current certificate.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use quorumfence_machine::{Actor, LogIndex};
use quorumfence_node_client::dial::{connect_as, is_foreign};
use quorumfence_node_client::renewal::{RenewalError, request_certificate, unknown_ca_advice};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::authority::Authority;
use quorumfence_node_pki::current::CurrentIdentity;
use quorumfence_node_pki::directory;
use quorumfence_node_pki::directory::{AgentDirectory, ControllerDirectory};
use quorumfence_node_pki::identity::Identity;
use quorumfence_node_pki::revocation::CertificateRecords;
use quorumfence_raft::{Credentials, Grpc, Peer};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::agent_protocol::client::TlsLink;
use crate::production::Production;
use crate::service::{AgentNode, Node};

/// Exponential backoff of a renewal that the log requests. It starts low, because an election is short.
const BACKOFF_MIN: Duration = Duration::from_secs(2);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// Retry interval for an expired certificate: until it is renewed, heartbeats are refused and guests do not start.
const EXPIRED_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Interval at which a controller records which members have renewed during a CA rotation.
const ROTATION_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout of a connection that only presents the certificate.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between checks for controllers that have not seen the certificate.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);

/// Loads a controller's identity, renewing it first if it is due or has expired.
pub(crate) fn valid_identity(
    directory: &ControllerDirectory,
    authority: &Authority,
) -> Result<Identity, directory::Error> {
    let identity = directory.identity()?;
    let now = SystemTime::now();
    // Whether one that has not begun shows a wrong clock is known only once agents have connected.
    if now < identity.validity().renewal() {
        return Ok(identity);
    }
    tracing::info!(until = identity.validity().until(), "this controller signs its next certificate");
    directory.renew(authority, now, identity.as_of())
}

/// Renews a controller's certificate whenever it is time.
pub(crate) async fn run_controller<E: Environment>(node: Arc<Node<E>>, directory: ControllerDirectory, peers: Grpc) {
    let me = Actor::Controller(node.description.controller);
    let wanted = |records: &Arc<CertificateRecords>| {
        records.get(&me).and_then(|row| row.renewed).max(node.revocations.authority_changed())
    };
    let next = || {
        let is_ordered =
            RenewalRequests { changes: node.revocations.records(), read: wanted }.applies_to(&node.identity.get());
        let (node, directory, peers) = (Arc::clone(&node), directory.clone(), peers.clone());
        async move {
            if !is_ordered {
                node.check_clock()?;
            }
            let as_of = node.controller.replica().read(|state| state.cluster().map_or(LogIndex(0), |row| row.applied));
            let (as_of, authority) = (as_of.max(node.signer.as_of), node.authority()?);
            trust_at_once(&node.identity, &authority, &peers)?;
            let next = spawn_blocking(move || directory.renew(&authority, SystemTime::now(), as_of)).await??;
            peers.renew(&credentials(&next))?;
            Ok::<_, RenewalError>(next)
        }
    };
    let others = || {
        let all = node.controller.replica().read(|state| state.controllers().cloned().collect::<Vec<_>>());
        let others = all.into_iter().filter(|row| row.id != node.description.controller);
        others.map(|row| Peer { id: row.id, address: row.address }).collect()
    };
    tokio::join!(
        renewal_loop(&node.identity, RenewalRequests { changes: node.revocations.records(), read: wanted }, next),
        announce_certificate(&node.identity, others),
        follow_rotations(&node)
    );
}

/// Switches to the log's trust bundle before writing it: a full disk must not keep a retired CA trusted.
fn trust_at_once(current: &CurrentIdentity, authority: &Authority, peers: &Grpc) -> Result<(), RenewalError> {
    let present = current.get();
    if present.authority_pem() != authority.certificate_pem() {
        let same =
            Identity::from_pem(present.certificate_pem(), present.key_pem().clone(), authority.certificate_pem())?;
        peers.renew(&credentials(&same))?;
        current.replace(same);
    }
    Ok(())
}

/// Records in the log which members have renewed during a CA rotation. Never returns.
async fn follow_rotations<E: Environment>(node: &Node<E>) {
    loop {
        sleep(ROTATION_INTERVAL).await;
        if let Err(error) = node.record_renewals().boxed().await {
            tracing::debug!(%error, "could not record which members have renewed; retrying");
        }
    }
}

/// Returns the credentials for the Raft transport.
pub(crate) fn credentials(identity: &Identity) -> Credentials {
    Credentials {
        ca_pem: identity.authority_pem().into(),
        certificate_pem: identity.certificate_pem().into(),
        key_pem: identity.key_pem().expose().into(),
    }
}

/// Renews an agent's certificate whenever it is time.
pub(crate) async fn run_agent(node: Arc<AgentNode<Production>>, link: TlsLink, directory: AgentDirectory) {
    let next = || {
        let directory = directory.clone();
        let signed = signed(&node, &link);
        async move {
            let next = signed.await?;
            let kept = next.clone();
            spawn_blocking(move || directory.renew(&kept)).await??;
            Ok::<_, RenewalError>(next)
        }
    };
    let wanted = |wanted: &Option<LogIndex>| *wanted;
    tokio::join!(
        renewal_loop(&node.identity, RenewalRequests { changes: node.agent.renewal_wanted(), read: wanted }, next),
        announce_certificate(&node.identity, || node.agent.status().controllers)
    );
}

/// Requests a certificate from each controller in turn until one signs.
async fn signed(node: &AgentNode<Production>, link: &TlsLink) -> Result<Identity, RenewalError> {
    let present = node.identity.get();
    let mut last = None;
    for controller in node.agent.status().controllers {
        let asked = match link.dial(&controller).await {
            Ok(channel) => request_certificate(&present, channel).await,
            Err(status) => Err(status.into()),
        };
        match asked {
            Ok(next) => return Ok(next),
            Err(error) => last = Some(error),
        }
    }
    Err(last.unwrap_or_else(|| "no controller is known".into()))
}

/// Presents a node's certificate to each controller that has not seen it: at startup, after each renewal, and when a
/// controller joins. Never returns.
///
/// Connections outlive certificates by months, so 'cert list' would otherwise show a healthy node as expired.
async fn announce_certificate(identity: &CurrentIdentity, controllers: impl Fn() -> Vec<Peer>) {
    let mut present = identity.watch();
    loop {
        let shown = Arc::clone(&present.borrow_and_update());
        let (mut known, mut foreign) = (Vec::new(), Vec::new());
        while !present.has_changed().expect("the identity that is watched is held here") {
            for controller in
                controllers().into_iter().filter(|controller| !known.contains(controller)).collect::<Vec<_>>()
            {
                match connect_as(&shown, controller.id, &controller.address, ANNOUNCE_TIMEOUT).await {
                    Ok(_) => known.push(controller),
                    Err(error) if is_foreign(&error) && !foreign.contains(&controller) => {
                        tracing::error!(controller = %controller.id, "{}", unknown_ca_advice(shown.peer()));
                        foreign.push(controller);
                    }
                    Err(error) => {
                        tracing::debug!(controller = %controller.id, %error, "could not present this node's certificate to a controller");
                    }
                }
            }
            sleep(ANNOUNCE_INTERVAL).await;
        }
    }
}

/// Watches the log index before which certificates must be renewed.
struct RenewalRequests<T, R: Fn(&T) -> Option<LogIndex>> {
    changes: watch::Receiver<T>,
    read: R,
}

impl<T, R: Fn(&T) -> Option<LogIndex>> RenewalRequests<T, R> {
    fn applies_to(&mut self, identity: &Identity) -> bool {
        (self.read)(&self.changes.borrow_and_update()) > Some(identity.as_of())
    }

    async fn changed(&mut self) {
        if self.changes.changed().await.is_err() {
            // The node is shutting down, which cancels this task.
            std::future::pending::<()>().await;
        }
    }
}

/// Renews an identity after two thirds of its lifetime, or when the log requests it. Never returns.
///
/// `renew` MUST store the identity before returning it. Failures are retried even after expiry, because the clock
/// may be corrected.
async fn renewal_loop<T, R, F>(current: &CurrentIdentity, mut wanted: RenewalRequests<T, R>, renew: impl Fn() -> F)
where
    R: Fn(&T) -> Option<LogIndex>,
    F: Future<Output = Result<Identity, RenewalError>>,
{
    let mut backoff = BACKOFF_MIN;
    loop {
        let identity = current.get();
        let is_wanted = wanted.applies_to(&identity);
        if is_wanted || identity.validity().is_due(SystemTime::now()) {
            match renew().await {
                Ok(next) => {
                    tracing::info!(member = %next.peer(), until = next.validity().until(), "certificate renewed");
                    current.replace(next);
                }
                Err(error) => log_failure(&identity, &*error),
            }
        }
        // Wait even after a renewal: if the clock is ahead, the new certificate is due at once.
        let next_check = current.get().validity().next_check(SystemTime::now());
        let is_in_grace =
            current.get().validity().is_in_grace(identity.peer(), SystemTime::now() + EXPIRED_RETRY_INTERVAL);
        let next_check = if is_in_grace { next_check.min(EXPIRED_RETRY_INTERVAL) } else { next_check };
        let is_still_wanted = wanted.applies_to(&current.get());
        let next_check = if is_still_wanted { next_check.min(backoff) } else { next_check };
        backoff = if is_still_wanted { BACKOFF_MAX.min(backoff * 2) } else { BACKOFF_MIN };
        tokio::select! {
            () = sleep(next_check) => {}
            () = wanted.changed() => {}
        }
    }
}

fn log_failure(identity: &Identity, error: &(dyn std::error::Error + 'static)) {
    let member = identity.peer();
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    let cause = causes.last().map(ToString::to_string).unwrap_or_default();
    match identity.validity().ended(member, SystemTime::now()) {
        Some(ended) => tracing::error!(%member, %error, cause, "{ended}"),
        None => {
            let until = identity.validity().until();
            tracing::warn!(%member, until, %error, cause, "the certificate could not be renewed; retrying");
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{ClusterId, ControllerId};
    use quorumfence_node_pki::authority::NODE_LIFE;
    use quorumfence_node_pki::directory::{ControllerDescription, ControllerFiles, Entry, generate_cluster_key};
    use quorumfence_node_pki::identity::Peer;

    use super::*;

    #[test]
    fn a_controller_that_was_off_for_too_long_lets_itself_in() {
        let place = tempfile::tempdir().expect("a directory");
        let (now, controller) = (SystemTime::now(), ControllerId(1));
        let authority = Authority::create(&ClusterId([7; 16]), now).expect("an authority");
        let long_ago = now - NODE_LIFE * 5;
        let old = authority.issue(&Peer::Controller(controller), long_ago, LogIndex(0)).expect("an identity");
        let files = ControllerFiles {
            description: &ControllerDescription { cluster: ClusterId([7; 16]), cluster_name: "lab".into(), controller },
            authority: &authority,
            identity: &old,
            cluster_key: &generate_cluster_key().expect("entropy"),
            entry: Entry::Founds,
        };
        let directory = ControllerDirectory::create(&place.path().join("c"), &files).expect("nothing is there");
        let identity = valid_identity(&directory, &authority).expect("it can sign");
        identity.verify(now).expect("it is good again");
        let kept = valid_identity(&directory, &authority).expect("it was kept");
        assert_eq!(kept.certificate_pem(), identity.certificate_pem(), "once is enough");
    }
}
