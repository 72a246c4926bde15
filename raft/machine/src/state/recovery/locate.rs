//! Locating a guest by the hosts' inventories.
//!
//! An inventory is an agent's list of the guests on its host. People migrate guests without asking the cluster, and
//! inventories arrive late and in any order, so several hosts may list one guest. This module answers two questions,
//! and errs on the safe side in both:
//!
//! | question                    | function           | inventories that count             | effect               |
//! | --------------------------- | ------------------ | ---------------------------------- | -------------------- |
//! | Where *may* the guest run?  | [`may_run_on`]     | each host's last, until its boot is proven over | forbids other starts |
//! | Where is it *known* to run? | [`confirmed_host`] | only one that is provably the last | changes its owner    |
//!
//! The log orders inventories without a common clock. Each was taken after the entry `as_of`, which its agent knew of
//! by then, and before the entry `list_at`, which committed it. So one inventory is provably later than another if its
//! `as_of` has reached the other's `list_at`. Where the order is unknown, [`stale_inventory`] asks for a new one.

use crate::command::{AgentReport, predates};
use crate::id::{BootId, HostId, InstanceId};
use crate::state::{AgentFacts, Host, HostState, Instance, State};
use crate::time::Millis;
use crate::token::LogIndex;

/// Returns the hosts on which a guest may still run. A start anywhere else could make a second copy.
pub(crate) fn may_run_on(state: &State, id: InstanceId) -> impl Iterator<Item = &Host> {
    state.hosts_listing(id).filter(move |host| may_run(state, host, id))
}

/// Returns a host that must report or be fenced before a guest's recovery can choose a target.
pub(crate) fn awaited_host<'a>(state: &'a State, guest: &Instance) -> Option<&'a Host> {
    if guest.recovery.is_none() || guest.assignment().is_some() {
        return None;
    }
    may_run_on(state, guest.id).next()
}

/// Returns whether a guest may still run on any host but `target`.
pub(super) fn may_run_elsewhere(state: &State, id: InstanceId, target: &HostId) -> bool {
    may_run_on(state, id).any(|host| host.id != *target)
}

/// Returns whether a host's last inventory lists a guest, in a boot that is not proven over.
///
/// That includes a lost host, and a fenced host that has booted again and lists the guest in its new boot.
pub(crate) fn may_run(state: &State, host: &Host, id: InstanceId) -> bool {
    let Some(facts) = &host.agent else { return false };
    facts.running.contains(&id) && !is_boot_over(state, host, facts.boot)
}

/// Returns whether a host is fenced, and this boot of it is proven over.
pub(in crate::state) fn is_boot_over(state: &State, host: &Host, boot: BootId) -> bool {
    let HostState::Fenced { token } = host.state else { return false };
    if let Some(facts) = &host.agent
        && facts.earlier.contains(&boot)
    {
        return true;
    }
    let Some(fence) = state.fences.get(&token) else { return true };
    // A fence proves nothing about a later boot. If the fenced boot was heard again, the proof was wrong (rule 42 in
    // deploy/docs/safety.md).
    fence.boot == Some(boot) && fence.control.heard_again.is_none()
}

/// Returns the host on which a guest is known to run.
///
/// It need not be the guest's owner. For example, a live migration can finish while its source is being fenced.
pub(crate) fn confirmed_host<'a>(state: &'a State, guest: &Instance) -> Option<&'a Host> {
    state.hosts_listing(guest.id).find(|host| is_confirmed_on(state, guest, host))
}

fn is_confirmed_on(state: &State, guest: &Instance, host: &Host) -> bool {
    let Some(facts) = &host.agent else { return false };
    // The host must be up, and its inventory must not be from another boot or from before it was lost.
    if host.up_boot() != Some(facts.boot) || !facts.is_current() {
        return false;
    }
    // Unlike `running`, which `may_run` reads, this leaves out a guest that is still migrating.
    if !facts.runs(&guest.id) {
        return false;
    }
    // The log has recorded a move of the guest that this inventory may have missed.
    if !guest.is_located_by(facts.as_of) {
        return false;
    }
    // The owner has run the guest after this inventory, so the guest went back.
    if guest.was_seen_since(facts.list_at) {
        return false;
    }
    state.is_last_to_list(host, guest, facts.as_of)
}

/// Returns the last entry until which a third host, neither `host` nor the owner, may have listed a guest. It is 0 if
/// none has.
fn listed_elsewhere_until(state: &State, host: &Host, guest: &Instance) -> LogIndex {
    let mut until = LogIndex::default();
    for other in state.hosts_listing(guest.id).filter(|other| other.id != host.id && other.id != guest.owner) {
        if let Some(facts) = &other.agent
            && let Some(listed_until) = facts.listed_until(&guest.id)
        {
            until = until.max(listed_until);
        }
    }
    // The admission of a host that had died erases its old inventories. The guest's own record stands in for them.
    if let Some(death) = &guest.may_have_died
        && death.host != host.id
    {
        until = until.max(death.proven_at);
    }
    until
}

/// Returns the entries that a host's next inventory must postdate, because its last is too old to locate its guests.
pub(in crate::state) fn stale_inventory(state: &State, host: &Host) -> Vec<LogIndex> {
    let Some(facts) = &host.agent else { return Vec::new() };
    let mut entries = Vec::new();
    for guest in guests_to_locate(state, host, facts) {
        if may_run(state, host, guest.id) {
            entries.extend(entry_to_postdate(state, host, facts, guest));
        }
    }
    // Guests may have come and gone while the host was lost.
    if host.up_boot().is_some() && !facts.is_current() {
        entries.push(facts.heard_again_at);
    }
    entries
}

/// Returns whether [`stale_inventory`] could find anything, whatever other hosts list.
pub(in crate::state) fn may_have_stale_inventory(state: &State, host: &Host) -> bool {
    let Some(facts) = &host.agent else { return false };
    !facts.is_current() || guests_to_locate(state, host, facts).next().is_some()
}

/// Returns the guests that a host lists although they belong to another host, or are in recovery.
fn guests_to_locate<'a>(state: &'a State, host: &Host, facts: &AgentFacts) -> impl Iterator<Item = &'a Instance> {
    let listed = facts.running.iter().filter_map(|id| state.instances.get(id));
    listed.filter(|guest| guest.owner != host.id || guest.recovery.is_some())
}

/// Returns the entry that a host's next inventory must postdate to show whether a guest runs there, or `None` if no
/// new inventory is needed. The three cases match the last three checks of [`is_confirmed_on`].
fn entry_to_postdate(state: &State, host: &Host, facts: &AgentFacts, guest: &Instance) -> Option<LogIndex> {
    if !guest.is_located_by(facts.as_of) {
        return Some(guest.last_moved_at());
    }
    if facts.runs(&guest.id) && guest.was_seen_since(facts.list_at) {
        return guest.seen_as_of;
    }
    // A third host has listed the guest too, and no inventory is provably the last.
    if !state.is_last_to_list(host, guest, facts.as_of)
        && host.up_boot() == Some(facts.boot)
        && confirmed_host(state, guest).is_none()
    {
        return Some(listed_elsewhere_until(state, host, guest));
    }
    None
}

impl State {
    /// Returns whether a guest may migrate to a host: this boot of the host is up, and its inventory lists the guest and
    /// is no older than `listed`. From then on, nothing starts the guest elsewhere before that host is heard or fenced.
    pub fn expects_arrival(&self, host: &HostId, boot: BootId, guest: InstanceId, listed: Millis) -> bool {
        let Some(host) = self.host(host) else { return false };
        let Some(facts) = &host.agent else { return false };
        host.up_boot() == Some(boot) && facts.boot == boot && facts.listed >= listed && facts.running.contains(&guest)
    }

    /// Returns whether a report is recent enough to locate a guest, while the host's stored inventory is not. Such a
    /// report is worth committing even if it lists the same guests.
    pub fn refreshes_inventory(&self, host: &HostId, report: &AgentReport) -> bool {
        let Some(host) = self.hosts.get(host) else { return false };
        let Some(stored) = &host.agent else { return false };
        for guest in guests_to_locate(self, host, stored) {
            if let Some(entry) = entry_to_postdate(self, host, stored, guest)
                && !predates(report.as_of, entry)
            {
                return true;
            }
        }
        !stored.is_current() && !predates(report.as_of, stored.heard_again_at)
    }

    /// Returns whether a host's inventory, taken after the entry `as_of`, is later than every other that lists a
    /// guest. The owner's inventory is left out, since the owner had the guest first.
    pub fn is_last_to_list(&self, host: &Host, guest: &Instance, as_of: Option<LogIndex>) -> bool {
        // Inventories without `as_of` occur only in old logs, which must replay unchanged.
        let Some(as_of) = as_of else { return true };
        listed_elsewhere_until(self, host, guest) <= as_of
    }
}
