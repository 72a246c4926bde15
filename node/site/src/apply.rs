//! Carries out a plan. Each object succeeds or fails by itself, so an interrupted run can simply be repeated.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use futures_util::lock::Mutex;
use futures_util::{StreamExt, stream};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::access::{Revoke, SetNotifyTarget};
use quorumfence_node_client::operation::enrolment::Declare;
use quorumfence_node_client::operation::label::LabelOperation;
use quorumfence_node_client::operation::{Context, RequestIds};
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_proto::pb;

use crate::file::Name;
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
            let mut context = Context::new(client.clone(), options.reason, RequestIds::Fresh);
            if is_cut_off.get() {
                item.error = Some("it was not tried, because the cluster stopped answering".into());
            } else if let Err(failure) = item.run(&mut context, prune, options.skip_probe_check).await {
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
        item.calls.iter().filter_map(|call| if let Call::Declare(host) = call { host.fencing.as_ref() } else { None });
    hosts
        .flat_map(|fencing| &fencing.levels)
        .flat_map(|level| &level.devices)
        .map(|device| device.address.clone())
        .collect()
}

impl Item {
    pub(crate) async fn run(&self, context: &mut Context, prune: bool, skip_probe_check: bool) -> Result<(), Failure> {
        let name = Name::of(&self.name);
        for call in self.calls.iter().cloned() {
            match call {
                Call::Settings(request) => request.run(context).await?,
                Call::Location(operation) => operation.run(context, &name.id()).await?,
                Call::Segment(operation) => operation.run(context, &name.id()).await?,
                Call::Labels(labels) => LabelOperation::Replace(labels).run(context, &name.id()).await?,
                Call::Rule(operation) => operation.run(context, &name.id()).await?,
                Call::Host(operation) => operation.run(context, &name.id()).await?,
                Call::Declare(host) => {
                    let request = pb::HostApplyRequest { mutation: None, host: Some(*host), prune, skip_probe_check };
                    Declare(request).run(context).await?
                }
                Call::Vouch(vouch, reason) => {
                    let mut context = Context::new(context.client.clone(), &reason, RequestIds::Fresh);
                    vouch.run(&mut context, &name.id()).await?
                }
                Call::SetTarget(request) => SetNotifyTarget(*request).run(context).await?,
                Call::RemoveTarget => Revoke::NotifyTarget(name.id()).run(context).await?,
            };
        }
        Ok(())
    }
}
