//! Nova evacuation: lists a fenced host's instances and moves each to another host.
//!
//! ```text
//! host        intent (committed) ─▶ force down ─▶ list ─▶ plan (committed)
//! instance    not_before ─▶ intent (committed) ─▶ poll ─ untouched ─▶ one call ─▶ poll ... ─▶ result (committed)
//!             an intent whose caller is gone ───────────────────────────────────▶ poll ... ─▶ result (committed)
//! ```
//!
//! Like a permit, an intent's life counts from before it was requested. A call whose reply is lost is never repeated.
//! The instance's state in Nova shows whether it arrived or, once no call can still arrive, that none did. An
//! evacuation that Nova does not finish in time needs a person, and is then followed by `watch`.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::order::{CallOutcome, Disks, EvacuationStatus, Evacuator, SendDeadline};
use quorumfence_machine::{
    Actor, Change, Doubt, Ending, EvacuateWork, HostId, LogIndex, Millis, NovaInstance, Outcome, RecoveryMethod,
    Refusal, Reply, ServiceStep, State, SurveyWork, TagsWork, UnlikeHosts, Version,
};
use quorumfence_raft::{Clock, Runtime};

use super::cloud::Cloud;
use super::log;
use crate::controller::Shared;
use crate::environment::Environment;

/// Time for giving a moved instance its earlier state back. A guest may take a minute to shut down.
const RESTORE_TIME: Duration = Duration::from_secs(180);

/// Nova has this long to take a call, or half the intent's life where that is shorter.
const CALL_DEADLINE: Millis = Millis(10_000);

/// Poll interval. An evacuation takes seconds.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Nova says `failed` a moment before it says whether the guest may run there.
const FAILED_FOR: Millis = Millis(60_000);

/// A live compute service reports to Nova within this time.
const SERVICE_REPORT_WAIT: Duration = Duration::from_secs(25);

/// No host boots and takes a server from Nova sooner.
const BOOT_TIME_MIN: Millis = Millis(15_000);

/// How long after a fence's decision an evacuation waits for Nova to give up a live migration from the dead host. That
/// takes Nova a minute for each target that it tries, and it never does if its conductor was restarted meanwhile.
const PENDING_MIGRATION_WAIT: Millis = Millis(300_000);

/// After this long without access to Nova the outcome counts as unclear. The host's readmission waits until then.
const LOST_AFTER: Millis = Millis(24 * 3_600_000);

/// Backoff after a refusal.
pub(super) const REFUSED_PAUSE: Duration = Duration::from_secs(30);

/// Permission for one call, timed on this controller's clock.
pub(super) struct Intent {
    pub(super) at: LogIndex,
    until: Millis,
    pub(super) deadline: Millis,
}

impl Intent {
    /// Returns a send deadline that expires with the intent.
    pub(super) fn send_deadline<E: Environment>(&self, shared: &Shared<E>) -> SendDeadline {
        let (clock, until) = (shared.clock.clone(), self.until);
        SendDeadline::new(move || clock.now() < until)
    }
}

/// Forces the host's compute service down, unless the host is back, and lists its instances.
pub(crate) async fn survey<E: Environment>(shared: Arc<Shared<E>>, work: SurveyWork) {
    log::wait_for_cluster_time(&shared, work.not_before).await;
    let (settled, instances) = match Cloud::of(&shared, &work.host) {
        Some(nova) if work.takes_down => {
            let Some((intent, taken)) = take_down(&shared, &nova, &work).await else { return };
            match taken {
                Outcome::Observed(()) => (Some(intent), survey_unless_booted(&shared, &nova, &work).await),
                Outcome::Refused(refusal) => (Some(intent), Outcome::Refused(refusal)),
                Outcome::Unknown(doubt) => (None, Outcome::Unknown(doubt)),
            }
        }
        Some(nova) => (None, nova.survey(&work).await),
        None => (None, Outcome::Refused(Refusal::Unsupported)),
    };
    if matches!(instances, Outcome::Observed(_)) {
        compare_hosts(&shared, &work.host).await;
    }
    let instances = for_version(shared.replica.version(), instances);
    log::report_result(&shared, Change::EvacuationPlan { token: work.token, instances, settled }).await;
}

/// Tells the log which hosts are unlike the dead one, if its segment uses reserved hosts. Without Nova's answer, none is.
async fn compare_hosts<E: Environment>(shared: &Shared<E>, dead: &HostId) {
    let uses_reserve =
        |state: &State| state.segment_of(dead).is_some_and(|segment| segment.method != RecoveryMethod::Auto);
    if shared.replica.version() < Version::FINISHES_EVACUATIONS || !shared.replica.read(uses_reserve) {
        return;
    }
    let Some(nova) = Cloud::of(shared, dead) else { return };
    let Outcome::Observed(aggregates) = nova.aggregates(dead).await else { return };
    let unlike = shared.replica.read(|state| {
        let segment = state.segment_of(dead)?;
        let members = state.hosts().filter(|host| host.segment() == Some(&segment.id));
        Some(UnlikeHosts::among(members, state.host(dead)?, &aggregates, segment.rules.add_reserved_host_to_aggregate))
    });
    if let Some(unlike) = unlike
        && unlike != UnlikeHosts::default()
    {
        log::report_result(shared, Change::HostService { host: dead.clone(), step: ServiceStep::Compared(unlike) })
            .await;
    }
}

/// A host that has booted between its proof and the force-down may have got servers from Nova, which the proof does not
/// cover. The log need not know of that boot yet, so after a late force-down Nova is asked.
async fn survey_unless_booted<E: Environment>(
    shared: &Shared<E>,
    nova: &Cloud<'_, E>,
    work: &SurveyWork,
) -> Outcome<Vec<NovaInstance>> {
    if age_of_proof(shared, work).is_some_and(|age| age <= BOOT_TIME_MIN) {
        return nova.survey(work).await;
    }
    match service_is_reporting::<E>(nova, &work.host).await {
        Outcome::Observed(false) => nova.survey(work).await,
        Outcome::Observed(true) => {
            tracing::warn!(host = %work.host, "nova-compute reports from this fenced host, so its servers are not evacuated now");
            Outcome::Unknown(Doubt::Ambiguous)
        }
        Outcome::Refused(refusal) => Outcome::Refused(refusal),
        Outcome::Unknown(doubt) => Outcome::Unknown(doubt),
    }
}

/// Returns `None` for a proof from before this leadership: the cluster's clock stands still without a leader.
fn age_of_proof<E: Environment>(shared: &Shared<E>, work: &SurveyWork) -> Option<Millis> {
    let fence_times = |state: &State| state.fence(&work.token).map(|fence| fence.control.proven.max(fence.decided));
    let proven = shared.replica.read(fence_times)?;
    let (_, leads_since) = shared.local().view.leading?;
    (proven > leads_since).then_some(shared.replica.cluster_time()?.since(proven))
}

/// Adapts a survey to the cluster version. An older release may lead next, and it moves instances with unread tags.
fn for_version(version: Version, mut instances: Outcome<Vec<NovaInstance>>) -> Outcome<Vec<NovaInstance>> {
    if let Outcome::Observed(instances) = &mut instances
        && version < Version::READS_TAGS_AGAIN
    {
        for instance in instances.iter_mut().filter(|instance| instance.tags_unread) {
            instance.tags_unread = false;
            tracing::warn!(
                instance = %instance.id,
                "its tags could not be read, and it is moved whatever they say; after 'quorumfence cluster upgrade' they would be read again"
            );
        }
    }
    instances
}

/// Reads the tags that a survey could not, under the rules as they are by then.
pub(crate) async fn read_tags<E: Environment>(shared: Arc<Shared<E>>, work: TagsWork) {
    log::wait_for_cluster_time(&shared, work.not_before).await;
    let rules = shared.replica.read(|state| state.segment_of(&work.host).map(|segment| segment.rules.clone()));
    let takes_part = match Cloud::of(&shared, &work.host).zip(rules) {
        Some((nova, rules)) => nova.takes_part(&work, &rules).await,
        None => Outcome::Refused(Refusal::Unsupported),
    };
    let TagsWork { token, instance, host, .. } = work;
    tracing::info!(%host, %instance, %token, ?takes_part, "the tags of an instance were asked for again");
    log::report_result(&shared, Change::EvacuationTags { token, instance, takes_part }).await;
}

/// Returns the intent's index and the call's outcome; `None` if no call was made.
async fn take_down<E: Environment>(
    shared: &Shared<E>,
    nova: &Cloud<'_, E>,
    work: &SurveyWork,
) -> Option<(LogIndex, Outcome<()>)> {
    let of_life = |life| Change::EvacuationIntent { token: work.token, instance: None, life };
    let intent = request_intent(shared, &work.host, of_life).await?;
    if shared.clock.now() >= intent.until {
        return None;
    }
    Some((intent.at, nova.take_down(work, &intent.send_deadline(shared), intent.deadline.into()).await))
}

/// Carries out one evacuation, or reads back what became of one.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>, work: EvacuateWork) {
    let cloud = Cloud::of(&shared, &work.host);
    let nova = cloud.as_ref();
    let EvacuateWork { token, instance, .. } = work;
    let (intent, outcome, is_settled) = match (work.intent, nova) {
        (Some(intent), _) => (intent, follow(&shared, nova, &work).await.map(Outcome::Observed), false),
        (None, Some(nova)) => {
            log::wait_for_cluster_time(&shared, work.not_before).await;
            let is_up = if work.is_retry {
                service_is_reporting::<E>(nova, &work.host).await
            } else {
                Outcome::Observed(false)
            };
            let of_life = |life| Change::EvacuationIntent { token, instance: Some(instance), life };
            // An unknown outcome is committed too, or this instance would stay first in the queue and block the rest.
            let Some(intent) = request_intent(&shared, &work.host, of_life).await else { return };
            let called = match is_up {
                Outcome::Observed(false) => call(&shared, nova, &work, &intent).await,
                Outcome::Observed(true) | Outcome::Unknown(_) => CallOutcome::NotSent,
                Outcome::Refused(refusal) => CallOutcome::Refused(refusal),
            };
            let outcome = match called {
                CallOutcome::NotSent if is_up == Outcome::Observed(true) => Some(Outcome::Observed(Ending::HostIsUp)),
                CallOutcome::NotSent => Some(Outcome::Observed(Ending::NeverBegan)),
                CallOutcome::Refused(refusal) => Some(Outcome::Refused(refusal)),
                CallOutcome::Taken | CallOutcome::Unknown => {
                    follow(&shared, Some(nova), &work).await.map(Outcome::Observed)
                }
            };
            (intent.at, outcome, called != CallOutcome::Unknown)
        }
        (None, None) => return E::Runtime::sleep(REFUSED_PAUSE).await,
    };
    let Some(outcome) = outcome else { return };
    if let (
        Some(nova),
        Outcome::Observed(Ending::NoHost(_) | Ending::Failed(_) | Ending::Unclear | Ending::Stranded(_)),
    ) = (nova, &outcome)
        && let Outcome::Observed(Some(fault)) = nova.fault(&work).await
    {
        tracing::warn!(host = %work.host, %instance, %token, ?fault, "an evacuation failed; see Nova's last fault");
    }
    if let (Some(nova), Outcome::Observed(Ending::On(_)), Some(wanted)) = (nova, &outcome, work.restore)
        && !restore(&shared, nova, &work).await
    {
        tracing::warn!(host = %work.host, %instance, %token, ?wanted, "the instance was moved, but did not get its state back");
    }
    tracing::info!(host = %work.host, %instance, %token, ?outcome, "an evacuation ended");
    let result = Change::EvacuationResult { token, instance, intent, outcome, is_settled };
    log::report_result(&shared, result).await;
}

/// Returns whether a moved instance got its earlier state back in time.
async fn restore<E: Environment>(shared: &Shared<E>, nova: &Cloud<'_, E>, work: &EvacuateWork) -> bool {
    let began = shared.clock.now();
    while Duration::from(shared.clock.now() - began) < RESTORE_TIME + nova.slack() {
        match nova.restore(work).await {
            Outcome::Observed(true) => return true,
            Outcome::Refused(_) => break,
            Outcome::Observed(false) | Outcome::Unknown(_) => E::Runtime::sleep(POLL_INTERVAL).await,
        }
    }
    false
}

/// Returns whether the host's compute service reports again, in which case its guests may be running.
async fn service_is_reporting<E: Environment>(nova: &Cloud<'_, E>, host: &HostId) -> Outcome<bool> {
    let before = nova.last_heartbeat(host).await;
    E::Runtime::sleep(SERVICE_REPORT_WAIT).await;
    match (before, nova.last_heartbeat(host).await) {
        (Outcome::Observed(before), Outcome::Observed(after)) => Outcome::Observed(before != after),
        (Outcome::Refused(refusal), _) | (_, Outcome::Refused(refusal)) => Outcome::Refused(refusal),
        (Outcome::Unknown(doubt), _) | (_, Outcome::Unknown(doubt)) => Outcome::Unknown(doubt),
    }
}

/// Commits the intent that `of_life` makes.
pub(super) async fn request_intent<E: Environment>(
    shared: &Shared<E>,
    host: &HostId,
    of_life: impl FnOnce(Millis) -> Change,
) -> Option<Intent> {
    let asked = shared.clock.now();
    let (usual, longest) = shared.replica.read(|state| (state.settings().permit_life, state.intent_life_max()));
    // A slow Nova gets more time, half for the readings before the call and half for the call.
    let slack = shared.nova.as_ref().map_or(Millis::ZERO, |nova| Millis(nova.slack().as_secs() * 1000));
    let life = longest.min(usual + slack.times(2));
    let deadline = CALL_DEADLINE.min(Millis(usual.0 / 2)) + Millis((life - usual).0 / 2);
    let intent = of_life(life);
    match shared.replica.propose(Actor::Controller(shared.replica.id()), None, intent.clone()).await {
        Ok((_, Reply::Permit(at))) => Some(Intent { at, until: asked + (life - deadline), deadline }),
        Ok((at, reply @ (Reply::Done | Reply::Controller(_) | Reply::Fence(_) | Reply::ReadPermit(_)))) => {
            tracing::error!(%host, %at, ?reply, "unexpected reply to an intent");
            None
        }
        Err(error) => {
            tracing::warn!(%host, %intent, %error, "the intent was not confirmed, so Nova is not called");
            None
        }
    }
}

/// Calls Nova once, unless the intent ends first. A move already in progress, from any caller, counts as accepted.
async fn call<E: Environment>(
    shared: &Shared<E>,
    nova: &Cloud<'_, E>,
    work: &EvacuateWork,
    intent: &Intent,
) -> CallOutcome {
    let disks = loop {
        match nova.poll(work).await {
            // The instance goes back into the queue, so that it holds up no other.
            Outcome::Observed(EvacuationStatus::MigrationPending(_)) if waits_for_migration(shared, work) => {
                tracing::info!(host = %work.host, instance = %work.instance, "waiting for Nova to give up a live migration");
                return CallOutcome::NotSent;
            }
            Outcome::Observed(EvacuationStatus::Untouched(disks) | EvacuationStatus::MigrationPending(disks)) => {
                break disks;
            }
            Outcome::Observed(
                EvacuationStatus::Moving | EvacuationStatus::Arriving(_) | EvacuationStatus::Ended(_),
            ) => return CallOutcome::Taken,
            Outcome::Refused(refusal) if shared.clock.now() >= intent.until => return CallOutcome::Refused(refusal),
            Outcome::Unknown(_) if shared.clock.now() >= intent.until => return CallOutcome::NotSent,
            Outcome::Refused(_) | Outcome::Unknown(_) => E::Runtime::sleep(POLL_INTERVAL).await,
        }
    };
    if disks == Disks::WantedBack {
        return CallOutcome::Refused(Refusal::PermitEnded);
    }
    if shared.clock.now() >= intent.until || shared.replica.read(|state| state.is_back(&work.host)) {
        return CallOutcome::NotSent;
    }
    // The intent says where to: a reserved host may have come or gone since this task began.
    let to = shared.replica.read(|state| {
        let evacuee = state.evacuee(&work.token, &work.instance).filter(|row| row.intent() == Some(intent.at));
        evacuee.map(|row| row.route.to.clone())
    });
    let Some(to) = to else { return CallOutcome::NotSent };
    if disks == Disks::GivenUp {
        let EvacuateWork { host, instance, token, .. } = work;
        tracing::warn!(%host, %instance, %token, "Nova is asked to move this instance also without its disks, as its owner allowed");
    }
    nova.evacuate(work, to.as_ref(), &intent.send_deadline(shared), intent.deadline.into()).await
}

fn waits_for_migration<E: Environment>(shared: &Shared<E>, work: &EvacuateWork) -> bool {
    let decided = shared.replica.read(|state| state.fence(&work.token).map(|fence| fence.decided));
    let now = shared.replica.cluster_time();
    decided.zip(now).is_some_and(|(decided, now)| now < decided.after(PENDING_MIGRATION_WAIT))
}

/// Polls until the evacuation's outcome is known or a timeout passes; `None` if it is no longer in the state.
async fn follow<E: Environment>(
    shared: &Shared<E>,
    nova: Option<&Cloud<'_, E>>,
    work: &EvacuateWork,
) -> Option<Ending> {
    let mut failed_at = None;
    loop {
        let quiet_from =
            shared.replica.read(|state| state.evacuee(&work.token, &work.instance).map(|row| row.quiet_from))?;
        let deadline = shared.replica.read(|state| state.evacuation_deadline(&work.token, &work.instance))?;
        // Read the time first: a call that the poll does not show had not arrived by then.
        let now = shared.replica.cluster_time().unwrap_or_default();
        let seen = match nova {
            Some(nova) => nova.poll(work).await,
            None => Outcome::Refused(Refusal::Unsupported),
        };
        let pause =
            match for_log(shared, seen) {
                Outcome::Observed(EvacuationStatus::Arriving(attempt))
                    if shared.replica.read(|state| state.is_proven_dead_for(&attempt.target, work.instance)) =>
                {
                    return Some(Ending::Stranded(attempt.into()));
                }
                Outcome::Observed(EvacuationStatus::Ended(
                    Ending::Failed(_) | Ending::Unclear | Ending::Stranded(_),
                )) if now < failed_at.get_or_insert(now).after(FAILED_FOR) => POLL_INTERVAL,
                Outcome::Observed(EvacuationStatus::Ended(ending)) => return Some(ending),
                Outcome::Observed(EvacuationStatus::Untouched(_) | EvacuationStatus::MigrationPending(_))
                    if now >= quiet_from =>
                {
                    return Some(Ending::NeverBegan);
                }
                Outcome::Observed(EvacuationStatus::Moving | EvacuationStatus::Arriving(_)) if now >= deadline => {
                    return Some(Ending::Unclear);
                }
                Outcome::Refused(_) | Outcome::Unknown(_) if now >= quiet_from.after(LOST_AFTER) => {
                    return Some(Ending::Unclear);
                }
                Outcome::Observed(
                    EvacuationStatus::Untouched(_)
                    | EvacuationStatus::MigrationPending(_)
                    | EvacuationStatus::Moving
                    | EvacuationStatus::Arriving(_),
                )
                | Outcome::Unknown(_) => POLL_INTERVAL,
                Outcome::Refused(_) => REFUSED_PAUSE,
            };
        E::Runtime::sleep(pause).await;
    }
}

/// Leaves out of a status what the cluster version cannot store.
fn for_log<E: Environment>(shared: &Shared<E>, seen: Outcome<EvacuationStatus>) -> Outcome<EvacuationStatus> {
    let Outcome::Observed(status) = seen else { return seen };
    let version = shared.replica.version();
    Outcome::Observed(match status {
        EvacuationStatus::Ended(Ending::OrderFailed(_)) if version < Version::FINISHES_EVACUATIONS => {
            EvacuationStatus::Moving
        }
        EvacuationStatus::Arriving(_) if version < Version::FOLLOWS_SERVERS => EvacuationStatus::Moving,
        EvacuationStatus::Ended(Ending::Stranded(_)) if version < Version::FOLLOWS_SERVERS => {
            EvacuationStatus::Ended(Ending::Unclear)
        }
        EvacuationStatus::Untouched(_)
        | EvacuationStatus::MigrationPending(_)
        | EvacuationStatus::Moving
        | EvacuationStatus::Arriving(_)
        | EvacuationStatus::Ended(_) => status,
    })
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{InstanceId, NovaState, Token};

    use super::*;

    #[test]
    fn a_plan_needs_the_version_that_is_in_force_and_no_later_one() {
        let unread = NovaInstance {
            id: InstanceId([1; 16]),
            name: "vm1".into(),
            state: NovaState::Running,
            has_local_disk: false,
            group: None,
            last_migration: 0,
            harmless_to: 0,
            priority: 500,
            tags_unread: true,
            restore: None,
        };
        for version in [Version(2), Version(3)] {
            let instances = for_version(version, Outcome::Observed(vec![unread.clone()]));
            assert_eq!(
                Change::EvacuationPlan { token: Token(LogIndex(41)), instances, settled: None }.since(),
                version
            );
        }
    }
}
