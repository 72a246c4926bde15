//! Carries out a plan. Each object succeeds or fails by itself, so an interrupted run can simply be repeated.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use futures_util::lock::Mutex;
use futures_util::{StreamExt, stream};
use quorumfence_node_client::client::{Client, mutation};
use quorumfence_node_client::operation::commit;
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_proto::pb;

use crate::plan::{Action, Call, Item, Plan};

/// Hosts whose devices are logged in to at once. A BMC that does not answer holds its place for a whole login timeout.
const HOSTS_AT_ONCE: usize = 32;

/// How a plan is applied.
#[derive(Debug, Clone, Copy)]
pub struct Options<'a> {
    /// Recorded with each change that takes a reason.
    pub reason: &'a str,
    /// Accepts new probes without trying them.
    pub skip_probe_check: bool,
}

impl Plan {
    /// Makes the changes, and notes each result in its item. Calls `progress` after each.
    pub async fn apply(&mut self, client: &Client, options: Options<'_>, progress: impl Fn()) {
        // A PDU or a blade chassis serves many hosts, and often has a single session.
        let devices: BTreeMap<String, Mutex<()>> =
            self.items.iter().flat_map(addresses).map(|address| (address, Mutex::new(()))).collect();
        let (prune, is_cut_off) = (self.prune, Cell::new(false));
        let apply = async |item: &mut Item| {
            // They are sorted, so no two hosts wait for each other.
            let mut held = Vec::new();
            for address in addresses(item) {
                held.push(devices[&address].lock().await);
            }
            if is_cut_off.get() {
                item.error = Some("it was not tried, because the cluster stopped answering".into());
            } else if let Err(failure) = send(&mut client.clone(), &item.calls, prune, options).await {
                is_cut_off.set(is_cut_off.get() || has_lost_cluster(client, &failure).await);
                item.error = Some([vec![failure.message], failure.causes].concat().join(": "));
            } else {
                item.applied = true;
            }
            progress();
        };
        let is_enrolment = |item: &Item| item.kind == "host" && item.action != Action::Remove;
        for group in self.items.chunk_by_mut(|one, next| is_enrolment(one) && is_enrolment(next)) {
            let pending = group.iter_mut().filter(|item| !item.calls.is_empty());
            stream::iter(pending).for_each_concurrent(HOSTS_AT_ONCE, &apply).await;
        }
    }
}

/// Tells a slow device from a cluster without a leader, for which every further host would wait in vain.
async fn has_lost_cluster(client: &Client, failure: &Failure) -> bool {
    let mut client = client.clone();
    matches!(failure.exit, Exit::TimedOut | Exit::Unreachable)
        && rpc!(client.read, segment_list, pb::ReadRequest { local: false }).is_err()
}

fn addresses(item: &Item) -> BTreeSet<String> {
    let hosts =
        item.calls.iter().filter_map(|call| if let Call::Host(host) = call { host.fencing.as_ref() } else { None });
    hosts
        .flat_map(|fencing| &fencing.levels)
        .flat_map(|level| &level.devices)
        .map(|device| device.address.clone())
        .collect()
}

async fn send(client: &mut Client, calls: &[Call], prune: bool, options: Options<'_>) -> Result<(), Failure> {
    for call in calls.iter().cloned() {
        let id = mutation(options.reason);
        match call {
            Call::Change(change) => commit::change(client, *change, id).await?,
            Call::Settings(settings) => {
                let [from, settings] = settings.map(|settings| Some(settings.into()));
                rpc!(client.change, settings_set, pb::SettingsSetRequest { mutation: Some(id), settings, from })?.at
            }
            Call::Host(host) => {
                let skip_probe_check = options.skip_probe_check;
                let request = pb::HostApplyRequest { mutation: Some(id), host: Some(*host), prune, skip_probe_check };
                rpc!(client.change, host_apply, request)?.at
            }
            Call::Target(request) => {
                rpc!(client.change, notify_set, pb::NotifySetRequest { mutation: Some(id), ..*request })?.at
            }
        };
    }
    Ok(())
}
