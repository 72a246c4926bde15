//! Protection: keeps this controller's verdict current, and answers from it.
//!
//! An assessment works on a copy of the state and off the runtime's threads, so it delays no entry and no fence.

pub(super) mod digests;
mod findings;
pub(crate) mod observe;
mod plans;
mod secrets;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join5;
use futures_util::stream::{self, BoxStream};
use quorumfence_machine::health::{self, ConnectionFacts, DigestComparison, Health, History, Inputs};
use quorumfence_machine::protection::{Code, Finding, FindingChange, HostFailure, LossPlans, Observations, Scope};
use quorumfence_machine::{Change, HostId, InstanceId, IntegrationId, LogIndex, Millis, State};
use quorumfence_node_client::view::finding::grouped;
use quorumfence_node_core::controller::add_device_facts;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

pub(super) use self::findings::host_problem;
pub use self::observe::observe;
use super::mutation::{checked_reason, propose};
use super::servers::{Listing, Server};
use super::{Caller, Error, Node};

/// The assessment is repeated this often, and takes at most a twentieth of the time.
const INTERVAL: Duration = Duration::from_millis(500);
const DUTY: u32 = 20;

/// Up to this many hosts, an assessment is quick enough to be made for each question about a host.
const SMALL_FLEET: usize = 200;

/// Groups of findings in a summary.
const GROUPS_MAX: usize = 30;

/// Longest acceptance that has an end.
const ACCEPTANCE_MAX: Millis = Millis(10 * 365 * 86_400_000);

/// Size limit of a finding's subject.
const SUBJECT_BYTES_MAX: usize = 320;

/// One assessment, with what it was made from.
#[derive(Debug, Default)]
pub struct Protection {
    pub(crate) state: Arc<State>,
    pub(crate) observations: Observations,
    pub(crate) listing: Listing,
    pub(crate) health: Health,
    /// The findings that `host list` shows.
    pub(crate) host_problems: BTreeMap<HostId, Vec<health::Finding>>,
    /// The messages for the findings of `health`, in the same order.
    pub(crate) findings: Vec<pb::ProtectionFinding>,
    /// The hosts on which the leader would start no guest, although the log may show them as healthy.
    pub(crate) unusable_targets: BTreeSet<HostId>,
    /// When its reading of the state and the observations began; `None` before the first assessment.
    pub(crate) began: Option<Instant>,
}

/// What a controller keeps between assessments.
#[derive(Debug, Default)]
pub struct Assessor {
    latest: watch::Sender<Arc<Protection>>,
    /// Held during an assessment.
    turn: Mutex<()>,
    plans: plans::Planner,
    digests: digests::Comparison,
    pub(crate) observer: observe::Observer,
    pub(super) clock: super::wall_clock::ClockEvidence,
    /// When the failures of each target in [`Node::delivery_failures`] began. Only lasting ones become a finding.
    pub(crate) deliveries_failing_since: watch::Sender<BTreeMap<IntegrationId, Millis>>,
}

impl Assessor {
    /// Returns the last assessment, which may be a few seconds old.
    pub(crate) fn latest(&self) -> Arc<Protection> {
        Arc::clone(&self.latest.borrow())
    }
}

fn applied(state: &State) -> Option<LogIndex> {
    state.cluster().map(|cluster| cluster.applied)
}

impl Protection {
    /// Returns an assessment that knows all that this controller knew at the call, and asks the other controllers first.
    pub(crate) async fn now<E: Environment>(node: &Node<E>) -> Result<Arc<Self>, Error> {
        observe::ask_answering(node).await;
        Self::next(node, true).await
    }

    /// Returns an assessment that knows all that this controller knew at the call, without asking the others.
    pub(crate) async fn current<E: Environment>(node: &Node<E>) -> Result<Arc<Self>, Error> {
        Self::next(node, true).await
    }

    /// Returns a current assessment of a small fleet, or the last one of a large fleet.
    pub(crate) async fn recent<E: Environment>(node: &Node<E>) -> Result<Arc<Self>, Error> {
        let latest = node.assessor.latest();
        if latest.health.assessment.hosts.len() > SMALL_FLEET { Ok(latest) } else { Self::current(node).await }
    }

    /// Returns an assessment for a caller whom no quorum has answered, whoever this controller still takes for the leader.
    pub(crate) async fn without_quorum<E: Environment>(node: &Node<E>) -> Result<Arc<Self>, Error> {
        Self::next(node, false).await
    }

    /// Callers that wait together share one assessment.
    async fn next<E: Environment>(node: &Node<E>, may_have_quorum: bool) -> Result<Arc<Self>, Error> {
        let (assessor, called) = (&node.assessor, Instant::now());
        let _turn = assessor.turn.lock().await;
        let earlier = assessor.latest();
        if may_have_quorum && earlier.began.is_some_and(|began| began > called) {
            return Ok(earlier);
        }
        let began = Instant::now();
        let mut inputs = observe::gather(node).await?;
        if !may_have_quorum {
            inputs.observations.leader = None;
        }
        let listing = Listing::of(node);
        let other_masakari = node.cloud_access.other_masakari.known();
        node.controller.note_servers(listing.stale.is_none().then(|| Arc::clone(&listing.servers)));
        let digests = assessor.digests.get();
        let (controller, early_clock) = (node.controller.clone(), node.early_clock());
        let (replica, planner) = (node.controller.replica().clone(), assessor.plans.clone());
        let made = tokio::task::spawn_blocking(move || {
            let state = replica.read(|state| {
                if applied(state) == applied(&earlier.state) {
                    Arc::clone(&earlier.state)
                } else {
                    Arc::new(state.clone())
                }
            });
            observe::add_servers(&mut inputs.observations, &state, &listing);
            add_device_facts(&mut inputs, &state);
            let plans = planner.plans(&state, inputs.observations.unusable_targets(&state));
            let mut connections = controller.connection_facts();
            connections.early_clock = early_clock.map(|by| (replica.id(), by));
            other_masakari.add_to(&mut connections, &state);
            let judged = Self::of(state, inputs, &digests, &connections, &plans, &earlier.health.history);
            Arc::new(Self { began: Some(began), listing, ..judged })
        });
        let protection = made.await.map_err(|error| Error::Internal(format!("the assessment failed: {error}")))?;
        node.controller.ask_targets(assessor.plans.last());
        assessor.latest.send_replace(Arc::clone(&protection));
        Ok(protection)
    }

    pub(crate) fn of(
        state: Arc<State>,
        inputs: Inputs,
        digests: &DigestComparison,
        connections: &ConnectionFacts,
        plans: &LossPlans,
        history: &History,
    ) -> Self {
        let health = health::health_with_digests(&state, &inputs, digests, connections, plans, history);
        Self {
            unusable_targets: inputs.observations.unusable_targets(&state),
            state,
            observations: inputs.observations,
            host_problems: findings::by_host(&health.findings),
            findings: health.findings.iter().map(Into::into).collect(),
            health,
            ..Self::default()
        }
    }

    /// Returns the numbers and the worst findings. Its size does not depend on the fleet's.
    pub(crate) fn summary(&self) -> pb::ProtectionSummary {
        let (findings, more) = first_groups(self.without_hints());
        pb::ProtectionSummary {
            overall: Some(self.health.assessment.tally(None).into()),
            dark: Some(self.health.assessment.tally(Some(HostFailure::Dark)).into()),
            not_opted_in: self.health.assessment.not_opted_in,
            findings,
            more,
            present: Some((&self.health).into()),
            needs_person: Some(self.health.needs_person()),
        }
    }

    /// Returns the findings that the status shows.
    pub(crate) fn without_hints(&self) -> &[pb::ProtectionFinding] {
        // Hints come last.
        &self.findings[..self.findings.partition_point(|finding| !finding.is_hint)]
    }

    /// Returns why a server that runs may stay down if its host died.
    pub(crate) fn why_server_stays(&self, server: &Server<'_>) -> Option<String> {
        if !server.is_live() || server.is_set_aside() {
            return None;
        }
        match server.stays {
            Some(why) => Some(why.text()),
            None => Some(self.obstacle(server.id)?.text.clone()),
        }
    }

    /// Returns why a protected guest that runs would not be recovered, or why that is unknown.
    pub(crate) fn obstacle(&self, guest: InstanceId) -> Option<&Finding> {
        self.health
            .assessment
            .guests
            .get(&guest)?
            .forecast
            .overall()
            .obstacle()
            .filter(|finding| finding.code != Code::Down)
    }
}

/// Groups findings, and returns the first groups with the number of findings that are in none of them.
pub(crate) fn first_groups(findings: &[pb::ProtectionFinding]) -> (Vec<pb::FindingGroup>, u32) {
    let mut groups = grouped(findings);
    let more = groups.drain(GROUPS_MAX.min(groups.len())..).map(|group| group.count).sum();
    (groups, more)
}

/// Keeps the assessment current. Never returns.
pub(crate) async fn follow<E: Environment>(node: Arc<Node<E>>) {
    let assessing = async {
        loop {
            let began = Instant::now();
            if let Err(error) = Protection::next(&node, true).await {
                tracing::error!(%error, "metrics and notifications show an old assessment");
            }
            sleep(INTERVAL.max(began.elapsed() * DUTY).min(plans::PAUSE_MAX)).await;
        }
    };
    join5(assessing, observe::follow(&node), plans::follow(&node), secrets::follow(&node), digests::follow(&node))
        .await;
}

pub(super) async fn read<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    local: bool,
) -> Result<Arc<Protection>, Error> {
    caller.authorize_read()?;
    node.read_barrier(local).await?;
    Protection::now(node).await
}

/// Lists the forecast of one protected guest, or of all.
pub async fn forecasts<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ForecastRequest,
) -> Result<BoxStream<'static, pb::GuestForecast>, Error> {
    let only = request.instance.map(|id| convert::uuid(id, "instance").map(InstanceId)).transpose()?;
    let protection = read(node, caller, request.local).await?;
    let guests = protection.health.assessment.guests.keys().copied().filter(|id| only.is_none_or(|only| only == *id));
    let forecasts =
        Vec::from_iter(guests).into_iter().map(move |id| (&id, &protection.health.assessment.guests[&id]).into());
    Ok(Box::pin(stream::iter(forecasts)))
}

/// Lists the findings, and then the acceptances that cover none at present.
pub async fn list_findings<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<BoxStream<'static, pb::ProtectionFinding>, Error> {
    Ok(Box::pin(stream::iter(read(node, caller, request.local).await?.with_unused_acceptances())))
}

/// Accepts a finding, or reopens it.
pub async fn set_finding<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::FindingSetRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let change: FindingChange = convert::required(request.change, "change")?;
    check(&change)?;
    let mutation = request.mutation.as_ref();
    if matches!(change, FindingChange::Accept { .. }) {
        propose(node, by, mutation, Change::Finding(change)).await
    } else {
        super::mutation::propose_with_reason(node, by, mutation, Change::Finding(change)).await
    }
}

/// Refuses what the log itself does not, since it knows no codes.
pub(super) fn check(change: &FindingChange) -> Result<(), Error> {
    let invalid = |field, why: String| Err(Error::InvalidArgument(why).at(field));
    if !change.is_for_operators() {
        return invalid("change", format!("only the cluster itself can {change}"));
    }
    let FindingChange::Accept { code, subject, reason, lasts } = change else { return Ok(()) };
    checked_reason(reason)?;
    match Code::named(code) {
        None => invalid("code", "there is no such code; 'quorumfence finding list' shows those of the findings".into()),
        Some(code) if !code.can_be_accepted() => {
            invalid("code", format!("{code} cannot be accepted. {}", code.meaning()))
        }
        Some(code) if code.scope() == Scope::Cluster && !subject.is_empty() => {
            invalid("subject", format!("{code} is about the whole cluster, and has no subject"))
        }
        Some(_) if subject.len() > SUBJECT_BYTES_MAX || subject.contains(char::is_control) => {
            invalid("subject", format!("a subject is one line of at most {SUBJECT_BYTES_MAX} bytes"))
        }
        Some(_) if lasts.is_some_and(|lasts| !(Millis(1000)..=ACCEPTANCE_MAX).contains(&lasts)) => {
            invalid("lastsMs", "an acceptance lasts from a second to ten years; leave the time out for no end".into())
        }
        Some(_) => Ok(()),
    }
}
