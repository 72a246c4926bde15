//! Member certificates: listing and revocation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use quorumfence_machine::{Actor, Change};
use quorumfence_node_client::operation::access::SSO_PREFIX;
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::revocation::PresentedCertificate;
use quorumfence_proto::{convert, pb};

use super::mutation::propose_with_reason;
use super::{Caller, Error, Node};

/// Lists every member in the state, and any other that has connected to this controller.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::CertificateListReply, Error> {
    caller.authorize_read()?;
    node.leader_read_barrier(request.local).await?;
    let mut members: BTreeMap<Actor, bool> = node.controller.replica().read(|state| {
        node.revocations.read(state);
        let people = state.certificates().filter(|row| matches!(row.of, Actor::Operator(_) | Actor::Reader(_)));
        // A name inherited from the cluster that this one was restored from is free, not revoked.
        let people = people.filter(|row| row.joined || row.refused.is_some());
        // A person of single sign-on has no certificate, and a record only after a revocation.
        let people = people.filter(
            |row| !matches!(&row.of, Actor::Operator(name) | Actor::Reader(name) if name.starts_with(SSO_PREFIX)),
        );
        let people = people.map(|row| (row.of.clone(), row.joined));
        let controllers = state.controllers().map(|row| (Actor::Controller(row.id), true));
        // A host that a site file declared has no certificate until its agent joins.
        let had_one = |host: &&quorumfence_machine::Host| {
            host.agent_joined || host.agent.is_some() || state.certificates_of(&Actor::Agent(host.id.clone())).is_some()
        };
        let agents = state.hosts().filter(had_one).map(|host| (Actor::Agent(host.id.clone()), host.agent_joined));
        people.chain(controllers).chain(agents).collect()
    });
    let revocations = Arc::clone(&node.revocations.records().borrow());
    let mut shown = node.revocations.shown();
    let own = node.identity.get();
    shown.insert(own.peer().clone(), PresentedCertificate { claims: own.claims().clone(), at: SystemTime::now() });
    // The founding operator, and any admitted locally on a controller's machine, are not in the state.
    // A controller that is not in the state was removed.
    for peer in shown.keys() {
        members.entry(peer.clone().into()).or_insert(!matches!(peer, Peer::Controller(_)));
    }
    let report = |(of, joined): (Actor, bool)| {
        let last = shown.get(&Peer::from(of.clone()));
        let refused =
            last.is_some_and(|last| revocations.get(&of).is_some_and(|row| row.refusal(last.claims.as_of).is_some()));
        pb::CertificateReport {
            of: Some(of.into()),
            joined,
            refused,
            ends_ms: last.map(|last| since_epoch(last.claims.validity.ends)),
            shown_ms: last.map(|last| since_epoch(last.at)),
        }
    };
    Ok(pb::CertificateListReply { certificates: members.into_iter().map(report).collect() })
}

/// Invalidates a member's certificates.
pub async fn end<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::CertificateEndRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let of = convert::required(request.of, "of")?;
    let end = convert::number::<pb::CertificatesEnd, _>(request.end, "end")?;
    propose_with_reason(node, by, request.mutation.as_ref(), Change::CertificatesEnd { of, end }).await
}

fn since_epoch(moment: SystemTime) -> u64 {
    let since_epoch = moment.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}
