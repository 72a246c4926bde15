//! Diagnostics: one controller's local view, for the tables of `doctor`. It repeats the controller's checks, so that the
//! next verdict has their present results.

use std::time::Duration;

use futures_util::future::join;
use quorumfence_machine::protection::LinkTest;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use quorumfence_proto::pb::contact::Kind;
use quorumfence_raft::Clock;

use super::{Caller, Error, Node, hosts, own_guest};

/// `doctor` waits for the answer, so a slower Nova is only reported as slow.
const CLOUD_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns this controller's clock, its contact with the other members and its view of the hosts.
pub async fn collect<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    _: pb::ExamineRequest,
) -> Result<pb::ExamineReply, Error> {
    caller.authorize_read()?;
    let received = node.clock.wall();
    let cloud = cloud(node).await;
    let guest = own_guest::find(node).await;
    node.assessor.observer.note_own_guest(guest);
    let hosts = hosts::reports(node).await?;
    let (inside_guest, runs_on) = node.controller.replica().read(|state| {
        let guest = guest.and_then(|id| state.instance(&id));
        let boot = node.controller.boot();
        let host = state
            .hosts()
            .find(|host| boot.is_some() && host.agent.as_ref().map(|agent| agent.boot) == boot)
            .map(|host| &host.id);
        let host = host.or(guest.map(|guest| &guest.owner));
        (guest.filter(|guest| guest.ha_enabled).map(|guest| guest.name.clone()), host.map(ToString::to_string))
    });
    Ok(pb::ExamineReply {
        controller: node.controller.replica().id().0,
        received_ms: received.0,
        members: contacts(node),
        cloud,
        knows_boot: Some(node.controller.knows_boot()),
        inside_guest,
        runs_on,
        warnings: node.warnings.list(),
        hosts,
        answered_ms: node.clock.wall().0,
    })
}

/// Returns the last link tests, for the `doctor` of earlier releases.
fn contacts<E: Environment>(node: &Node<E>) -> Vec<pb::Contact> {
    let mut contacts = Vec::new();
    for (id, test) in node.controller.observation().quorum_tests.unwrap_or_default().links {
        let kind = match test {
            LinkTest::Passed(took) => Kind::AnsweredAfterMs(took.0),
            LinkTest::Failed(_) | LinkTest::GoneBack => Kind::Silent(test.failure().unwrap_or_default().into()),
        };
        contacts.push(pb::Contact { controller: id.0, kind: Some(kind) });
    }
    contacts
}

async fn cloud<E: Environment>(node: &Node<E>) -> Option<pb::CloudContact> {
    node.controller.replica().read(super::servers::has_nova).then_some(())?;
    let Some(nova) = &node.nova else {
        let failure = Some("its configuration has no [openstack] section".into());
        return Some(pb::CloudContact { failure, ..pb::CloudContact::default() });
    };
    let mut contact = pb::CloudContact { unverified: nova.is_unverified(), ..pb::CloudContact::default() };
    let access = &node.cloud_access;
    let tested = join(access.list_services(nova, CLOUD_TIMEOUT), access.test(CLOUD_TIMEOUT));
    let ((services, is_tested), ()) = join(tested, access.other_masakari.ask_quickly(nova, CLOUD_TIMEOUT)).await;
    contact.failure = access.refusal();
    let is_late = !is_tested && services.is_some() && contact.failure.is_none();
    contact.untested = access.untested().or_else(|| is_late.then(|| "no answer came within a few seconds".into()));
    match services {
        Some(Ok(services)) => (contact.answered, contact.compute_services) = (true, services),
        Some(Err(why)) => contact.failure = Some(why),
        None => {}
    }
    Some(contact)
}
