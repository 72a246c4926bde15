//! Per-member rate limits of the gRPC API on one controller.
//!
//! Sequential requests are only delayed. A flood is refused, because each delayed request holds one of the member's
//! concurrency permits. Each costly method has its own rate, so a script that lists hosts in a loop does not keep its
//! owner from disarming.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumfence_node_pki::identity::Peer;
use tokio::time::Instant;
use tonic::Status;

use crate::net::rate_limit;

/// Methods whose cost grows with the cluster or its history.
const COSTLY: [&str; 13] = [
    "AuditList",
    "Backup",
    "CertificateList",
    "EventList",
    "Examine",
    "Explain",
    "Foresee",
    "HostList",
    "InstanceList",
    "RuleList",
    "Servers",
    "SitePlan",
    "WhatIf",
];

/// Rate limiter state by member and method. It outlives connections, or reconnecting would reset it.
#[derive(Debug, Default)]
pub(crate) struct PeerRateLimiter(BTreeMap<(Peer, Option<&'static str>), Instant>);

impl PeerRateLimiter {
    /// Returns the delay for a request that arrives at `now`, or why it is refused.
    pub(crate) fn wait(&mut self, peer: &Peer, path: &str, now: Instant) -> Result<Duration, Status> {
        let method = path.strip_prefix("/fencing.v1.Cluster/");
        let costly = COSTLY.into_iter().find(|costly| method == Some(costly));
        let per_second = match (peer, costly) {
            // Consensus depends on their requests.
            (Peer::Controller(_), _) => return Ok(Duration::ZERO),
            // The agent protocol has its own limiter. This covers renewal, which costs a quorum read and a signature.
            (Peer::Agent(_), _) => 20,
            // More than the log can commit, so that `bench commit` does not measure this limit.
            (Peer::Operator(_), None) => 100_000,
            (Peer::Operator(_), Some(_)) => 100,
            (Peer::Reader(_), None) => 1000,
            (Peer::Reader(_), Some(_)) => 20,
        };
        let taken_until = self.0.entry((peer.clone(), costly)).or_insert(now);
        rate_limit::wait(taken_until, per_second, now).ok_or_else(|| {
            Status::resource_exhausted(format!(
                "{peer} sends more than {per_second} such requests a second, so this one was not processed; ask less often, or \
                 let each program join under a name of its own"
            ))
        })
    }

    /// Drops the entries whose burst allowance is full again.
    pub(crate) fn prune(&mut self, now: Instant) {
        self.0.retain(|_, taken_until| *taken_until > now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTS: &str = "/fencing.v1.Cluster/HostList";
    const DISARM: &str = "/fencing.v1.Cluster/Disarm";

    /// Returns how many simultaneous requests are admitted, up to 250,000.
    fn taken(rates: &mut PeerRateLimiter, peer: &str, path: &str, now: Instant) -> usize {
        let peer = peer.parse().expect("a member");
        (0..250_000).take_while(|_| rates.wait(&peer, path, now).is_ok()).count()
    }

    #[test]
    fn a_flood_counts_against_its_own_person_and_question_alone() {
        let (mut rates, now) = (PeerRateLimiter::default(), Instant::now());
        let floods = [
            ("ada.operator", HOSTS),
            ("ada.operator", DISARM),
            ("bob.operator", HOSTS),
            ("wall.reader", HOSTS),
            ("wall.reader", DISARM),
            ("host1.agent", "/fencing.v1.Renewal/Renew"),
            ("controller-1", HOSTS),
        ];
        assert_eq!(
            floods.map(|(peer, path)| taken(&mut rates, peer, path, now)),
            [216, 200_016, 216, 56, 2016, 56, 250_000]
        );
        let later = now + Duration::from_secs(1);
        rates.prune(later);
        assert_eq!(taken(&mut rates, "ada.operator", HOSTS, later), 100);
        rates.prune(later + rate_limit::BURST * 2);
        assert_eq!(rates.0, BTreeMap::new());
    }

    #[test]
    fn a_sequential_client_is_delayed_and_never_refused() {
        let (mut rates, began, peer) = (PeerRateLimiter::default(), Instant::now(), Peer::Reader("wall".into()));
        let ended = (0..240).fold(began, |now, _| now + rates.wait(&peer, HOSTS, now).expect("it waits"));
        assert_eq!(ended - began, Duration::from_secs(10));
    }
}
