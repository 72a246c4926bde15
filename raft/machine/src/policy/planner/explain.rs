//! Explanations for a guest that a plan leaves over: what each host lacks for it.

use super::{Layout, Planner};
use crate::command::Parking;
use crate::state::placement::eligibility::outside_pool;

/// So many hosts are examined for one guest, the most promising first.
const HOSTS_EXAMINED: usize = 32;

/// So many of the examined hosts are named in an explanation.
const HOSTS_NAMED: usize = 5;

/// The reason why one host cannot take the guest.
struct HostReason {
    host: usize,
    why: String,
    /// An earlier host has the same reason.
    is_repeated: bool,
}

impl Planner<'_> {
    /// Returns the kind of reason for a guest that is left over.
    pub(crate) fn parking(&self, layout: &Layout, guest: usize) -> Parking {
        let mut pool_has_host = false;
        for host in self.targets.iter().copied() {
            if layout.is_lost[host] || self.pool_rank(layout, guest, host).is_none() {
                continue;
            }
            pool_has_host = true;
            // Nothing else speaks against this host, so it must lack room.
            if self.cost(layout, guest, host).is_some() && self.is_eligible(layout, guest, host) {
                return Parking::NoRoom;
            }
        }
        if pool_has_host { Parking::NoEligibleHost } else { Parking::NoHost }
    }

    /// Says what the hosts lack for a guest that is left over. Each different reason is named before any is repeated.
    pub(in crate::policy) fn explain(&self, layout: &Layout, guest: usize) -> String {
        let from = layout.places[guest].host;
        let unavailable = (0..self.hosts.len()).filter(|host| self.hosts[*host].unavailable.is_some() && *host != from);
        let hosts = self.targets.iter().copied().chain(unavailable).filter(|host| !layout.is_lost[*host]);
        let count = hosts.clone().count();
        let mut reasons: Vec<HostReason> = Vec::new();
        for host in hosts.take(HOSTS_EXAMINED) {
            let why = self.why_not(layout, guest, host);
            let is_repeated = reasons.iter().any(|known| known.why == why);
            reasons.push(HostReason { host, why, is_repeated });
        }
        reasons.sort_by_key(|reason| reason.is_repeated);
        reasons.truncate(HOSTS_NAMED);
        // The text lists the hosts by name, and those that take no guests at all come last.
        reasons.sort_by_key(|reason| (self.hosts[reason.host].unavailable.is_some(), reason.host));
        let mut parts = Vec::new();
        for HostReason { host, why, .. } in reasons {
            parts.push(format!("{} {why}", self.hosts[host].row.id));
        }
        if count > parts.len() {
            parts.push(format!("{} more cannot take it either", count - parts.len()));
        }
        if parts.is_empty() { "its segment has no other host".into() } else { parts.join("; ") }
    }

    /// Returns why a host cannot take a guest, as the rest of a sentence that begins with the host's name.
    pub(in crate::policy) fn why_not(&self, layout: &Layout, guest: usize, host: usize) -> String {
        if let Some(why) = self.hosts[host].unavailable {
            return why.into();
        }
        if self.pool_rank(layout, guest, host).is_none() {
            return outside_pool(&layout.reserves[host]).into();
        }
        if let Some(why) = (self.eligibility)(self.guests[guest].row, self.hosts[host].row) {
            return why;
        }
        for constraint in self.constraints_of(guest) {
            if constraint.is_hard && self.breaches(layout, constraint, guest, host) > 0 {
                return match constraint.rule {
                    Some(rule) => format!("would break rule {rule}"),
                    None => "gets another guest of the same name".into(),
                };
            }
        }
        match layout.rooms[host].lack(self.guests[guest].demand) {
            Some(lack) => lack.to_string(),
            None => "cannot take it now".into(),
        }
    }
}

impl Parking {
    /// Returns the reason with what the planner says is lacking.
    pub fn explained(self, lack: Option<&String>) -> String {
        match (self, lack) {
            (Self::NoEligibleHost, Some(lack)) => format!("no healthy host can run it: {lack}"),
            (Self::NoRoom, Some(lack)) => format!("{self}: {lack}"),
            (Self::NoHost | Self::Refused(_) | Self::EvacuationDisabled | Self::MayStillWrite, _) | (_, None) => {
                self.to_string()
            }
        }
    }
}
