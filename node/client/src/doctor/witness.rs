//! Witness check: two hosts that run controllers need a third one elsewhere, which takes part in every decision.

use std::path::Path;

use quorumfence_machine::{ControllerId, Host, Store, StoreReading};

use super::{Check, ClusterView, ControllerObservation, Finding};

/// Returns `None` for every other layout.
pub(super) fn check(cluster: &ClusterView) -> Option<Check> {
    let hosts = Vec::from_iter(cluster.hosts.iter().filter(|host| host.enrolment.is_some()));
    let votes = |id: &ControllerId| cluster.members.iter().any(|member| member.id == *id && member.votes);
    let (on_hosts, elsewhere): (Vec<_>, Vec<_>) =
        cluster.seen().filter(|(id, _)| votes(id)).partition(|(_, seen)| seen.runs_on.is_some());
    let voters = cluster.members.iter().filter(|member| member.votes).count();
    if hosts.len() != 2 || on_hosts.len() < 2 || voters != on_hosts.len() + elsewhere.len() {
        return None;
    }
    let Some((witness, seen)) = elsewhere.first() else {
        let finding = Finding::warning(
            "every controller runs on one of the two hosts",
            "The quorum can be lost together with a host, and then nothing is recovered.",
            "Run one controller on each host, and a third on a machine of its own: see deploy/docs/witness.md.",
        );
        return Some(Check { name: "witness", seen: "two hosts and no witness".into(), findings: vec![finding] });
    };
    let mut findings = Vec::from_iter(hosts.iter().filter_map(|host| unreachable_devices(*witness, seen, host)));
    findings.extend(hosts.iter().find_map(|host| serves_mailboxes(cluster, *witness, host)));
    Some(Check { name: "witness", seen: format!("two hosts, and {witness} as their witness"), findings })
}

fn unreachable_devices(witness: ControllerId, seen: &ControllerObservation, host: &Host) -> Option<Finding> {
    let id = &host.id;
    seen.hosts.get(id)?.readings.as_ref().filter(|readings| !readings.fenceable)?;
    Some(Finding::warning(
        format!("the witness {witness} cannot read the power of {id}"),
        "Only one other controller would be left to read it, so a power loss of that host gets the full wait.",
        "Give the witness a route to the BMCs.",
    ))
}

fn serves_mailboxes(cluster: &ClusterView, witness: ControllerId, host: &Host) -> Option<Finding> {
    let segment = cluster.segments.iter().find(|segment| Some(&segment.id) == host.segment())?;
    let directory = segment.policy.fencing.watchdog.0.as_ref()?;
    let address = cluster.address(witness);
    let server = format!("export {}:", address.rsplit_once(':')?.0);
    let is_its_export = |(store, reading): (&Store, &StoreReading)| {
        // A mount is named 'EXPORT on MOUNT POINT'.
        let Store::Folder { mount, .. } = store else { return false };
        let holds_mailboxes =
            mount.rsplit_once(" on ").is_some_and(|(_, point)| Path::new(directory).starts_with(point));
        holds_mailboxes && reading.identity.starts_with(&server)
    };
    host.storage()?.stores.iter().any(is_its_export).then(|| {
        Finding::warning(
            format!("the witness {witness} also serves the mailbox directory {directory}"),
            "If it fails while one host is down, the other loses both ways to renew its lease, and resets.",
            "Put the mailboxes on another server, or switch self-fencing off.",
        )
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorumfence_machine::StorageReport;

    use super::super::sample::{cluster, observed_host, seen_by};
    use super::*;

    fn with_controllers_on(hosts: [Option<&str>; 3]) -> ClusterView {
        let mut cluster = cluster();
        for (id, host) in (1..).zip(hosts) {
            seen_by(&mut cluster, id).runs_on = host.map(String::from);
        }
        cluster
    }

    fn found(cluster: &ClusterView) -> Vec<String> {
        check(cluster).unwrap().findings.into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn the_layout_is_recognised_and_needs_a_witness() {
        assert!(check(&with_controllers_on([None; 3])).is_none());
        let well = with_controllers_on([Some("a"), Some("b"), None]);
        assert_eq!(check(&well).unwrap().seen, "two hosts, and controller-3 as their witness");
        assert_eq!(found(&well), [""; 0]);
        let without = with_controllers_on([Some("a"), Some("b"), Some("b")]);
        assert_eq!(found(&without), ["every controller runs on one of the two hosts"]);
    }

    #[test]
    fn a_witness_needs_a_route_to_the_bmcs() {
        let mut cluster = with_controllers_on([Some("a"), Some("b"), None]);
        observed_host(&mut cluster, 3, "b").readings.as_mut().unwrap().fenceable = false;
        assert_eq!(found(&cluster), ["the witness controller-3 cannot read the power of b"]);
    }

    #[test]
    fn a_witness_that_serves_the_mailboxes_is_named() {
        let mut cluster = with_controllers_on([Some("a"), Some("b"), None]);
        let folder = Store::Folder { path: "/srv/vms".into(), mount: "c3:/export on /srv".into() };
        let stores = [(folder, StoreReading::identified("export c3:/export".into()))].into();
        let details = cluster.hosts[0].agent.as_mut().unwrap().details.get_or_insert_default();
        *Arc::make_mut(details).storage = Some(StorageReport { stores, ..StorageReport::default() });
        for (directory, findings) in [("/srv/mailboxes", 1), ("/srv2/mailboxes", 0)] {
            for segment in &mut cluster.segments {
                segment.policy.fencing.0.watchdog = directory.parse().unwrap();
            }
            assert_eq!(found(&cluster).len(), findings, "{directory}");
        }
    }
}
