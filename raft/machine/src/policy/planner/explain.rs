//! Why a guest is left over: what each host lacks for it.

use super::{Layout, Planner};
use crate::Parking;
use crate::policy::eligibility::outside_pool;

/// Hosts that are looked at for one guest, the most promising first, and those of them that are named.
const HOSTS_EXAMINED: usize = 32;
const HOSTS_NAMED: usize = 5;

impl Planner<'_> {
    /// Returns the kind of reason for a guest that is left over.
    pub(in crate::policy) fn parking(&self, layout: &Layout, guest: usize) -> Parking {
        let in_pool = |host: &usize| !layout.is_lost[*host] && self.pool_rank(layout, guest, *host).is_some();
        let mut hosts = self.targets.iter().copied().filter(in_pool).peekable();
        if hosts.peek().is_none() {
            Parking::NoHost
        } else if hosts.any(|host| self.cost(layout, guest, host).is_some() && self.is_eligible(layout, guest, host)) {
            Parking::NoRoom
        } else {
            Parking::NoEligibleHost
        }
    }

    /// Says what the hosts lack for a guest that is left over. Each different reason is named before any is repeated.
    pub(in crate::policy) fn explain(&self, layout: &Layout, guest: usize) -> String {
        let from = layout.places[guest].host;
        let unavailable = (0..self.hosts.len()).filter(|host| self.hosts[*host].unavailable.is_some() && *host != from);
        let hosts = self.targets.iter().copied().chain(unavailable).filter(|host| !layout.is_lost[*host]);
        let count = hosts.clone().count();
        let mut reasons: Vec<(bool, usize, String)> = Vec::new();
        for host in hosts.take(HOSTS_EXAMINED) {
            let why = self.why_not(layout, guest, host);
            reasons.push((reasons.iter().any(|(_, _, known)| *known == why), host, why));
        }
        reasons.sort_by_key(|(is_repeated, ..)| *is_repeated);
        reasons.truncate(HOSTS_NAMED);
        reasons.sort_by_key(|(_, host, _)| (self.hosts[*host].unavailable.is_some(), *host));
        let mut parts =
            Vec::from_iter(reasons.iter().map(|(_, host, why)| format!("{} {why}", self.hosts[*host].row.id)));
        if count > parts.len() {
            parts.push(format!("{} more cannot take it either", count - parts.len()));
        }
        if parts.is_empty() { "its segment has no other host".into() } else { parts.join("; ") }
    }

    /// Returns the rest of a sentence that begins with the host's name.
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
        let mut hard = self.constraints_of(guest).filter(|constraint| constraint.is_hard);
        match hard.find(|constraint| self.breaches(layout, constraint, guest, host) > 0).map(|broken| broken.rule) {
            Some(Some(rule)) => format!("would break rule {rule}"),
            Some(None) => "gets another guest of the same name".into(),
            None => {
                let lack = layout.rooms[host].lack(self.guests[guest].demand);
                lack.map_or_else(|| "cannot take it now".into(), |lack| lack.to_string())
            }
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
