//! Gathers what all controllers observe, so that each of them gives the same assessment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{join, join_all};
use quorumfence_machine::health::{ControllerChecks, Inputs};
use quorumfence_machine::protection::Observations;
use quorumfence_machine::{BootId, ClusterTime, ControllerId, InstanceId, Millis, State};
use quorumfence_node_client::client::{Client, Stub};
use quorumfence_node_core::controller::{SelfReport, listed_servers};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;
use quorumfence_raft::Clock;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::service::servers::{self, Listing};
use crate::service::{Caller, Error, Node, own_guest};

/// Time between two questions to each other controller, and how long it may take to answer.
const INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

// One question may fail without the last answer expiring.
const _: () = assert!(2 * (INTERVAL.as_millis() + ANSWER_TIMEOUT.as_millis()) <= SelfReport::LIFE.0 as u128);

/// How long a request waits for newer answers.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(250);

/// A notification target that fails for a shorter time may only be busy.
const DELIVERY_GRACE: Millis = Millis(10_000);

/// The search for the guest that this controller runs in reads every guest, so it is made only this often.
const OWN_GUEST_INTERVAL: Duration = Duration::from_secs(30);

/// The header of an answer in which a controller names the address of its console. A released message gains no field.
pub(crate) const CONSOLE_HEADER: &str = "quorumfence-console-bin";

/// Another controller's last answer.
#[derive(Debug)]
struct Answer {
    report: SelfReport,
    leadership: Leadership,
    /// Where browsers reach its console, if it serves one.
    console_url: Option<String>,
}

/// What a controller has seen of leaders since its start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Leadership {
    /// The first term in which it knew one.
    pub(crate) first_term: Option<u64>,
    /// Since when it leads, on this controller's clock.
    pub(crate) leads_since: Option<Millis>,
}

#[derive(Debug, Default)]
pub(crate) struct Observer {
    kept: Mutex<Kept>,
    pub(in crate::service) not_own_guests: own_guest::Excluded,
}

#[derive(Debug, Default)]
struct Kept {
    /// With the certificate and the addresses that it was made for.
    client: Option<(String, Client)>,
    answers: BTreeMap<ControllerId, Answer>,
    /// Those that did not answer the last question.
    silent: BTreeSet<ControllerId>,
    own: Leadership,
    /// The guest that this controller runs in.
    own_guest: Option<InstanceId>,
    /// Which stored secrets its cluster key does not open.
    unreadable_secrets: Option<String>,
}

impl Observer {
    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes whether this controller leads, in a term that has a leader.
    pub(crate) fn note_leader(&self, term: u64, leads: bool, now: Millis) {
        let own = &mut self.kept().own;
        own.first_term.get_or_insert(term);
        own.leads_since = own.leads_since.or(Some(now)).filter(|_| leads);
    }

    pub(crate) fn note_no_leader(&self) {
        self.kept().own.leads_since = None;
    }

    pub(crate) fn note_own_guest(&self, guest: Option<InstanceId>) {
        self.kept().own_guest = guest;
    }

    pub(super) fn note_unreadable_secrets(&self, which: Option<String>) {
        self.kept().unreadable_secrets = which;
    }

    /// Returns what this controller and those that answer it have seen of leaders.
    pub(crate) fn leaderships(&self) -> Vec<Leadership> {
        let kept = self.kept();
        kept.answers
            .iter()
            .filter(|(id, _)| !kept.silent.contains(id))
            .map(|(_, answer)| answer.leadership)
            .chain([kept.own])
            .collect()
    }
}

async fn own<E: Environment>(node: &Node<E>) -> Result<SelfReport, Error> {
    // It looks at every host, so it stays off the threads that answer heartbeats.
    let controller = node.controller.clone();
    let report = spawn_blocking(move || controller.self_report()).await;
    let mut report = report.map_err(|error| Error::Internal(format!("cannot gather observations: {error}")))?;
    let observation = &mut report.observation;
    let checks = report.checks.get_or_insert_default();
    observation.boot = boot_of_hypervisor(node).or(observation.boot);
    for (target, failure) in node.failing_deliveries() {
        if report.at - failure.since >= DELIVERY_GRACE {
            observation.delivery_failures.insert(target.into(), failure.why);
        }
    }
    if node.controller.replica().read(servers::has_nova) {
        if node.nova.is_some() {
            observation.cloud_failure = node.cloud_access.refusal();
            checks.cloud = node.cloud_access.check(&node.assessor.latest().state);
        } else {
            observation.cloud_failure = Some("its configuration has no [openstack] section".into());
        }
    }
    checks.is_laboratory = node.laboratory;
    checks.warnings = node.warnings.list().into_iter().map(Into::into).collect();
    let kept = node.assessor.observer.kept();
    observation.unreadable_secrets.clone_from(&kept.unreadable_secrets);
    checks.own_guest = kept.own_guest;
    Ok(report)
}

/// A controller in a guest goes down with that guest's host.
fn boot_of_hypervisor<E: Environment>(node: &Node<E>) -> Option<BootId> {
    let guest = node.assessor.observer.kept().own_guest?;
    node.controller.replica().read(|state| state.host(&state.instance(&guest)?.owner)?.up_boot())
}

/// Tells another controller what this one observes.
pub async fn observe<E: Environment>(node: &Node<E>, caller: &Caller, _: pb::Unit) -> Result<pb::ObserveReply, Error> {
    if !matches!(caller, Caller::Peer(Peer::Controller(_))) {
        return Err(Error::PermissionDenied(
            "this is for controllers; 'quorumfence doctor' shows what each observes".into(),
        ));
    }
    let Leadership { first_term, leads_since } = node.assessor.observer.kept().own;
    let report = own(node).await?;
    Ok(pb::ObserveReply {
        observation: Some(report.observation.into()),
        checks: report.checks.map(Into::into),
        clock_ms: report.clock.map(|clock| clock.0),
        first_term,
        leading_for_ms: leads_since.map(|since| (node.clock.now() - since).0),
    })
}

pub(crate) fn own_console_url<E: Environment>(node: &Node<E>) -> Option<String> {
    node.console.borrow().as_ref().map(|logins| logins.url.clone())
}

/// Returns the address at which `console login` logs a browser in: that of the first controller that answers and serves
/// a console. A browser has no login at any other address.
pub(crate) fn first_console_url<E: Environment>(node: &Node<E>) -> Option<String> {
    let mut urls = BTreeMap::from([(node.description.controller, own_console_url(node))]);
    let kept = node.assessor.observer.kept();
    for (id, answer) in kept.answers.iter().filter(|(id, _)| !kept.silent.contains(id)) {
        urls.insert(*id, answer.console_url.clone());
    }
    urls.into_values().flatten().next()
}

/// Returns the inputs that need no copy of the state.
pub(super) async fn gather<E: Environment>(node: &Node<E>) -> Result<Inputs, Error> {
    let mut reports = BTreeMap::from([(node.controller.replica().id(), own(node).await?)]);
    reports.extend(node.assessor.observer.kept().answers.iter().map(|(id, answer)| (*id, answer.report.clone())));
    let tolerances = node.tolerances.borrow().clone();
    Ok(Inputs { tolerances, ..node.controller.health_inputs(reports) })
}

pub(super) fn add_servers(observations: &mut Observations, state: &State, listing: &Listing) {
    observations.cloud.answers = listing.answers.current();
    listed_servers::observe_in_detail(observations, state, &listing.servers, &listing.details);
    observations.stale_servers.clone_from(&listing.stale);
    observations.has_nova_failed = listing.has_failed;
}

/// Returns a client for the other members, and their ids.
fn others<E: Environment>(node: &Node<E>) -> (Client, Vec<ControllerId>) {
    let context = node.context();
    let ids = context.controllers.keys().copied().filter(|id| *id != node.description.controller).collect();
    let key = format!("{}{:?}", context.identity.certificate_pem(), context.controllers);
    let mut kept = node.assessor.observer.kept();
    kept.answers.retain(|id, _| context.controllers.contains_key(id));
    kept.client.take_if(|(known, _)| *known != key);
    let (_, client) =
        kept.client.get_or_insert_with(|| (key, Client::new(context, Default::default(), ANSWER_TIMEOUT)));
    (client.clone(), ids)
}

async fn ask<E: Environment>(node: &Node<E>, mut client: Client, id: ControllerId, limit: Duration) {
    let observe = async |mut stub: Stub| {
        let response = stub.observe(pb::Unit {}).await?;
        let header = response.metadata().get_bin(CONSOLE_HEADER).and_then(|url| url.to_bytes().ok());
        let console_url = header.and_then(|url| String::from_utf8(url.to_vec()).ok());
        Ok(response.map(|reply| (reply, console_url)))
    };
    let reply = timeout(limit, client.ask(id, observe)).await;
    let at = node.clock.now();
    let answer = reply.ok().and_then(Result::ok).and_then(|(reply, console_url)| {
        let leads_since = reply.leading_for_ms.map(|lasted| at - Millis(lasted));
        let report = SelfReport {
            at,
            observation: reply.observation?.try_into().ok()?,
            checks: reply.checks.map(ControllerChecks::try_from).transpose().ok()?,
            clock: reply.clock_ms.map(ClusterTime),
        };
        let leadership = Leadership { first_term: reply.first_term, leads_since };
        Some(Answer { report, leadership, console_url })
    });
    let mut kept = node.assessor.observer.kept();
    if let Some(answer) = answer {
        kept.silent.remove(&id);
        kept.answers.insert(id, answer);
    } else {
        kept.silent.insert(id);
    }
}

/// Asks again for a request, but not those that have stopped answering.
pub(crate) async fn ask_answering<E: Environment>(node: &Node<E>) {
    let (client, mut ids) = others(node);
    ids.retain(|id| !node.assessor.observer.kept().silent.contains(id));
    join_all(ids.into_iter().map(|id| ask(node, client.clone(), id, REQUEST_TIMEOUT))).await;
}

/// Never returns.
pub(super) async fn follow<E: Environment>(node: &Node<E>) {
    join(follow_others(node), follow_own_guest(node)).await;
}

async fn follow_own_guest<E: Environment>(node: &Node<E>) {
    loop {
        node.assessor.observer.note_own_guest(own_guest::find(node).await);
        sleep(OWN_GUEST_INTERVAL).await;
    }
}

async fn follow_others<E: Environment>(node: &Node<E>) {
    loop {
        let (client, ids) = others(node);
        join_all(ids.into_iter().map(|id| ask(node, client.clone(), id, ANSWER_TIMEOUT))).await;
        sleep(INTERVAL).await;
    }
}
