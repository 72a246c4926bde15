//! Inventory loop: lists the hypervisor's instances and builds the agent's report.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use quorumfence_drivers::order::{Domain, GuestControl, Hypervisor};
use quorumfence_machine::{
    Added, AgentReport, Doubt, HostDetails, Input, InstanceReport, InstanceState, Inventory, Location, LogIndex,
    Outcome, RequestResult,
};
use quorumfence_raft::{Clock, Failpoint, Runtime};

use super::{Shared, custody, disks, limits, monitors, requests};
use crate::environment::AgentEnvironment;

/// Timeout for listing the instances.
const DEADLINE: Duration = Duration::from_secs(5);

/// Time past its deadline after which a driver call is abandoned.
const GRACE: Duration = Duration::from_millis(500);

/// The inventory is read this often even when the hypervisor says that nothing changed.
const INTERVAL: Duration = Duration::from_secs(10);

/// Shortest time between two readings: a start makes several lifecycle events at once.
const PAUSE: Duration = Duration::from_millis(100);

/// Most results of requests in one report; each may have a long reason. The others follow in later reports.
const RESULTS_MAX: usize = 64;

/// Reads the inventory at start, on changes and on schedule, until the agent stops.
pub(crate) async fn run<E: AgentEnvironment>(shared: Arc<Shared<E>>) {
    let stop = shared.stop.clone();
    let mut wanted = shared.list_as_of.subscribe();
    let reading = async {
        loop {
            let asked = *wanted.borrow_and_update();
            read(&shared, asked).await;
            E::Runtime::sleep(PAUSE).await;
            tokio::select! {
                biased;
                () = shared.hypervisor.changed() => {}
                changed = wanted.changed() => assert!(changed.is_ok(), "this task holds the sender"),
                () = shared.guests.relist.notified() => {}
                () = E::Runtime::sleep(INTERVAL) => {}
            }
        }
    };
    tokio::select! {
        biased;
        () = stop.stopped() => {}
        () = reading => {}
        () = custody::run(&shared).boxed() => {}
        () = requests::run(&shared).boxed() => {}
        () = disks::run(&shared).boxed() => {}
    }
}

/// Reads the inventory as of the highest known log index: an instance started by then is listed or has ended.
///
/// An unchanged inventory is never resent, unless a controller asked for a later one.
async fn read<E: AgentEnvironment>(shared: &Shared<E>, asked: Option<LogIndex>) {
    let as_of = LogIndex(shared.known_index.load(Ordering::SeqCst));
    E::pass(Failpoint::AgentBeforeInventory).await;
    // Taken before the list, which then shows what they did.
    let results = results_to_report(shared);
    let began = shared.clock.now();
    let listed = E::Runtime::timeout(DEADLINE + GRACE, shared.hypervisor.inventory(DEADLINE)).await;
    let listed = listed.unwrap_or(Outcome::Unknown(Doubt::Timeout));
    {
        let mut activity = shared.activity();
        activity.listed = shared.clock.now();
        activity.hypervisor_answers = matches!(listed, Outcome::Observed(_));
        // A driver is busy both with slow starts and with calls that hang, so that changes nothing.
        if listed != Outcome::Unknown(Doubt::Busy) {
            activity.hypervisor_down = !activity.hypervisor_answers;
        }
    }
    let mut domains = match listed {
        Outcome::Observed(domains) => domains,
        Outcome::Refused(refusal) => {
            let advice = "for libvirt, the agent's user must be a member of the group 'libvirt'";
            tracing::warn!(host = %shared.host, ?refusal, "the hypervisor denies the agent access; {advice}");
            return;
        }
        Outcome::Unknown(doubt) => {
            tracing::warn!(host = %shared.host, %doubt, "the hypervisor did not list its instances; the last report stands");
            return;
        }
    };
    E::pass(Failpoint::AgentAfterInventory).await;
    let last = shared.report.borrow().clone();
    let digests =
        last.iter().flat_map(|last| &last.instances).filter_map(|row| Some((row.id, row.details.as_ref()?.digest)));
    monitors::state_copies::listed(shared, &mut domains).await;
    let is_past_a_limit = limits::fit(&mut domains, &shared.guests.custody(), &digests.collect());
    if is_past_a_limit && shared.guests.awaits_custody() {
        // Only the log knows which guests were protected first.
        return;
    }
    shared.disks.changed.notify_one();
    shared.guests.listed(&domains, shared.hypervisor.guard_table().enforced);
    monitors::guests::listed(shared, &mut domains);
    let mut details = host_details(shared, &domains, results);
    monitors::listed_storage(shared, &domains).await;
    let must_report = shared.guests.must_report.swap(false, Ordering::SeqCst);
    let mut instances: Vec<InstanceReport> = domains.into_iter().map(row).collect();
    instances.sort_by_key(|row| row.id);
    let are = |state| instances.iter().filter(move |row| row.state == state).map(|row| row.id).collect();
    let (running, moving) = (are(InstanceState::Running), are(InstanceState::Moving));
    shared.handle(Input::Inventory(Inventory { as_of, running, moving }));
    shared.report.send_if_modified(|last| {
        shared.add_findings(&mut details);
        // Under the report's lock, so that a concurrent announcement is not lost.
        shared.arrivals.complete(&mut instances, began);
        let report = AgentReport {
            boot: shared.boot,
            system_uuid: shared.system_uuid,
            memory_mib: shared.memory_mib,
            instances,
            // Read under the report's lock, so that a concurrent update by the journal is not lost.
            cannot_refuse: shared.cannot_refuse.load(Ordering::SeqCst),
            listed: began,
            as_of: Some(as_of),
            details: Added(Some(Arc::new(details))),
        };
        let is_unchanged = |last: &AgentReport| {
            last.as_of >= asked && *last == AgentReport { listed: last.listed, as_of: last.as_of, ..report.clone() }
        };
        let differs = must_report || !last.as_deref().is_some_and(is_unchanged);
        if differs {
            *last = Some(Arc::new(report));
        }
        differs
    });
}

/// Successes leave the log at once, so they go first.
fn results_to_report<E: AgentEnvironment>(shared: &Shared<E>) -> Vec<RequestResult> {
    let mut results: Vec<RequestResult> = shared.results().values().cloned().collect();
    results.sort_by_key(|result| (!result.failure.is_empty(), std::cmp::Reverse(result.token)));
    results.truncate(RESULTS_MAX);
    results
}

fn host_details<E: AgentEnvironment>(
    shared: &Shared<E>,
    domains: &[Domain],
    results: Vec<RequestResult>,
) -> HostDetails {
    let (offered, custody) = (shared.hypervisor.host_details(), shared.guests.custody());
    let is_unguarded = |domain: &&Domain| {
        let known = custody.guests.get(&domain.instance).filter(|known| known.protected);
        let is_elsewhere = known.is_some_and(|known| matches!(known.location, Location::Elsewhere(_)));
        offered.guard_missing && is_elsewhere && !domain.details.transient && !domain.state.is_here()
    };
    let unguarded = domains.iter().filter(is_unguarded).map(|domain| domain.instance).collect();
    HostDetails { unguarded, results, bmc_address: Added((shared.bmc_address)()), ..offered }
}

fn row(mut domain: Domain) -> InstanceReport {
    let starts_at_boot = domain.autostart || *domain.details.notes.has_libvirt_autostart;
    *domain.details.notes.has_libvirt_autostart = starts_at_boot && !domain.ha_enabled;
    InstanceReport {
        id: domain.instance,
        name: domain.name,
        state: domain.state,
        ha_enabled: domain.ha_enabled,
        priority: domain.priority,
        memory_mib: domain.memory_mib,
        definition: domain.definition.into(),
        details: Added(Some(Arc::new(domain.details))),
    }
}
