//! The part of a plan that is about hosts. The leader compares them, because only controllers can open stored secrets.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use quorumfence_drivers::fencing::agent;
use quorumfence_machine::{Level, Reserve};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::REASON_BYTES_MAX;
use quorumfence_node_client::operation::fence::Vouch;
use quorumfence_node_client::operation::host::HostOperation;
use quorumfence_node_client::{Exit, Failure, rpc, view};
use quorumfence_proto::pb::site_plan_reply::Difference;
use quorumfence_proto::{CONTROL_MESSAGE_BYTES_MAX, pb};

use super::{Action, Call, Item, Planner, add_or_change};
use crate::declaration::{self, Obstacle};
use crate::file::Host;

/// Hosts in one comparison, unless they are too large for one message.
const BATCH_HOSTS_MAX: usize = 200;

impl Planner<'_> {
    pub(super) async fn hosts(&mut self, client: &mut Client) -> Result<(), Failure> {
        let Some(hosts) = &self.site.hosts else { return Ok(()) };
        // Removals come first, and free their devices for other hosts.
        self.undeclared_hosts(hosts);
        let requests = self.requests(hosts);
        self.check_owners(hosts, &requests);
        let placed = requests.iter().map(|(host, request)| (format!("line {}", host.name.line), request));
        self.mistakes.extend(declaration::shared_devices(placed));
        let largest = requests.iter().map(|(_, request)| request.encoded_len()).max().unwrap_or_default();
        for batch in requests.chunks((CONTROL_MESSAGE_BYTES_MAX / 2 / (largest + 1)).clamp(1, BATCH_HOSTS_MAX)) {
            let hosts = batch.iter().map(|(_, request)| request.clone()).collect();
            let reply =
                rpc!(client.read, site_plan, pb::SitePlanRequest { hosts, targets: Vec::new(), prune: self.prune })?;
            if reply.hosts.len() != batch.len() {
                return Err(Failure::new(
                    Exit::Failed,
                    "the controller did not compare every host; nothing was changed",
                ));
            }
            for ((host, request), difference) in batch.iter().zip(reply.hosts) {
                self.host(host, request, difference);
            }
        }
        Ok(())
    }

    /// A host that has only joined is not part of the site yet, so it is shown and never removed.
    fn undeclared_hosts(&mut self, hosts: &[Host]) {
        let declared = BTreeSet::from_iter(hosts.iter().map(|host| host.name.as_str()));
        for known in self.current.hosts.values().filter(|known| !declared.contains(known.id.as_str())) {
            let (action, note, calls) = if known.enrolment.is_none() {
                (Action::Keep, Some("its agent has joined, but it is not in the file"), Vec::new())
            } else if self.prune {
                let note =
                    "it is no longer protected, and its agent is shut out until 'quorumfence agent join --again'";
                (Action::Remove, known.agent_joined.then_some(note), vec![Call::Host(HostOperation::Remove)])
            } else {
                (Action::Keep, None, Vec::new())
            };
            self.items.push(Item::new("host", &known.id, action, Vec::from_iter(note.map(String::from)), calls));
        }
    }

    /// Finds devices that another host of the cluster has, unless this plan removes that host.
    fn check_owners(&mut self, hosts: &[Host], requests: &[(&Host, pb::SiteHost)]) {
        let declared = BTreeSet::from_iter(hosts.iter().map(|host| host.name.as_str()));
        let staying = self.current.hosts.values().filter(|known| !self.prune || declared.contains(known.id.as_str()));
        let owners =
            BTreeMap::from_iter(staying.flat_map(|known| {
                declaration::stored_switches(known).map(|(switch, name)| (switch, (&known.id, name)))
            }));
        for (host, request) in requests {
            for device in request.fencing.iter().flat_map(|fencing| &fencing.levels).flat_map(|level| &level.devices) {
                let owner = owners.get(&declaration::switch(device));
                if let Some((owner, name)) = owner.filter(|(owner, _)| owner.as_str() != request.host) {
                    let why = format!(
                        "host {owner} has device {name} now; take it away first, with 'quorumfence host device remove {owner} DEVICE'"
                    );
                    self.mistake("host", &host.name, &why);
                }
            }
        }
    }

    /// Returns the hosts that have a request. The others become mistakes or items that wait.
    fn requests<'h>(&mut self, hosts: &'h [Host]) -> Vec<(&'h Host, pb::SiteHost)> {
        let (defaults, mut requests) = (self.site.defaults.clone().unwrap_or_default(), Vec::new());
        for host in hosts {
            let waits = |changes| Item::new("host", &host.name, Action::Wait, changes, Vec::new());
            match declaration::host(host, &defaults, self.current.hosts.get(host.name.as_str()), self.secrets) {
                Ok(request) if self.merges => {
                    requests.push((host, pb::SiteHost { whole_probes: false, whole_fencing: false, ..request }))
                }
                Ok(request) => requests.push((host, request)),
                Err(Obstacle::Invalid(why)) => self.mistake("host", &host.name, &why),
                Err(Obstacle::NoAgent) => {
                    let why = "its agent will report the BMC's address; apply the file again once it runs";
                    self.items.push(waits(vec![why.into()]));
                }
                Err(Obstacle::NoAddress(why)) => {
                    self.items.push(Item { error: Some(why), ..waits(vec!["its BMC's address is not known".into()]) });
                }
            }
        }
        requests
    }

    fn host(&mut self, host: &Host, request: &pb::SiteHost, Difference { mut changes, kept, refusal }: Difference) {
        if let Some(why) = refusal {
            return self.mistake("host", &host.name, &why);
        }
        let known = self.current.hosts.get(host.name.as_str());
        let mut calls = Vec::from_iter((!changes.is_empty()).then(|| Call::Declare(Box::new(request.clone()))));
        let levels = known.map(|known| known.levels()).unwrap_or_default();
        let is_changed = !calls.is_empty();
        for word in host.vouch.iter().flatten() {
            let devices = BTreeSet::from_iter(word.devices.0.iter().cloned());
            let names = word.devices.0.join(" and ");
            let stored = levels.iter().find(|level| level.names() == devices);
            let exists =
                if is_changed && request.fencing.is_some() { declares(request, &devices) } else { stored.is_some() };
            if !(1..=REASON_BYTES_MAX).contains(&word.reason.trim().len()) {
                return self.mistake(
                    "host",
                    &host.name,
                    &format!("vouch needs a reason of 1 to {REASON_BYTES_MAX} bytes"),
                );
            }
            if !exists {
                let why = format!(
                    "vouch names {names:?}, which is no whole level. Write each device like 'pdu-a plug=3'; if the level \
                     has changed, check the cables again"
                );
                return self.mistake("host", &host.name, &why);
            }
            if let Some(kept) = kept_beside(request, levels, &devices).filter(|_| !self.prune) {
                let why = format!(
                    "vouch names {names:?}, but --merge keeps {kept} in that level. Apply without --merge to remove it, or \
                     list it in the level and in vouch"
                );
                return self.mistake("host", &host.name, &why);
            }
            if is_changed || stored.is_some_and(Level::needs_confirmation) {
                calls.push(Call::Vouch(Vouch::Devices(devices), word.reason.clone()));
                changes.push(format!("you vouch for {names}"));
            }
        }
        // One that stands in for a dead host returns to the reserve by itself.
        let is_reserved = known.is_some_and(|known| known.service.reserve != Reserve::No);
        if host.reserved.is_some_and(|wanted| wanted != is_reserved) {
            calls.push(Call::Host(HostOperation::Reserve(!is_reserved)));
            changes.push(if is_reserved { "is no longer reserved" } else { "is reserved" }.into());
        }
        match self.changed_labels(host) {
            Ok(None) => {}
            Ok(Some(labels)) => {
                changes.push(self.label_change(host, &labels));
                calls.push(Call::Labels(labels));
            }
            Err(why) => return self.mistake("host", &host.name, &why),
        }
        let is_enrolled = known.is_some_and(|known| known.enrolment.is_some());
        if !is_enrolled && known.is_none_or(|known| !known.agent_joined) {
            changes.push("its agent has not joined yet".into());
        }
        let action = if calls.is_empty() { Action::Keep } else { add_or_change(is_enrolled) };
        if !calls.is_empty() || !kept.is_empty() {
            self.items.push(Item { kept, ..Item::new("host", &host.name, action, changes, calls) });
        }
    }
}

/// Returns a stored device that a merge would keep in one level with these, because the file does not list it.
fn kept_beside(request: &pb::SiteHost, stored: &[Level], names: &BTreeSet<String>) -> Option<String> {
    let fencing = request.fencing.as_ref().filter(|_| !request.whole_fencing)?;
    let declared = Vec::from_iter(fencing.levels.iter().flat_map(|level| &level.devices));
    let mut beside = stored.iter().map(Level::names).filter(|level| !level.is_disjoint(names)).flatten();
    beside.find(|name| !names.contains(name) && !declared.iter().any(|device| has_name(device, name)))
}

/// Returns whether a declared level has exactly the devices of these names.
fn declares(request: &pb::SiteHost, names: &BTreeSet<String>) -> bool {
    let mut levels = request.fencing.iter().flat_map(|fencing| &fencing.levels);
    levels.any(|level| {
        level.devices.len() == names.len()
            && level.devices.iter().all(|device| names.iter().any(|name| has_name(device, name)))
    })
}

fn has_name(device: &pb::ClearDevice, name: &str) -> bool {
    let mut options =
        BTreeMap::from_iter(device.options.iter().map(|option| (option.name.clone(), option.value.clone())));
    if options.remove(agent::AGENT_OPTION).is_none() {
        // Only the login finds a Redfish System.
        return name.split(' ').next() == Some(&device.address);
    }
    name == view::device::name(&device.address, &agent::target(&options, !device.address.is_empty()))
}
