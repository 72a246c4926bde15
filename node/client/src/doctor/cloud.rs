//! Cloud check: every controller can use OpenStack, and every host of a Nova segment has a compute service.

use quorumfence_drivers::hypervisor::nova::names::similar;
use quorumfence_machine::{ControllerId, Host};
use quorumfence_proto::pb::CloudContact;

use super::{Check, ClusterView, Finding};
use crate::view::problem::named;

/// Returns `None` for a cluster without hosts in a Nova segment.
pub(super) fn check(cluster: &ClusterView) -> Option<Check> {
    let is_novas =
        |host: &&Host| cluster.segments.iter().any(|row| Some(&row.id) == host.segment() && row.platform.is_nova());
    let hosts: Vec<&Host> = cluster.hosts.iter().filter(is_novas).collect();
    hosts.first()?;
    let contacts: Vec<(ControllerId, &CloudContact)> =
        cluster.seen().filter_map(|(id, seen)| Some((id, seen.cloud.as_ref()?))).collect();
    let mut findings: Vec<Finding> = contacts.iter().flat_map(|(id, contact)| of_controller(*id, contact)).collect();
    let Some((_, listed)) = contacts.iter().find(|(_, contact)| contact.answered) else {
        return Some(Check {
            name: "openstack",
            seen: "no controller got Nova's list of compute services".into(),
            findings,
        });
    };
    let services: Vec<&str> = listed.compute_services.iter().map(String::as_str).collect();
    let unmatched: Vec<Finding> = hosts.iter().filter_map(|host| unmatched(host, &services)).collect();
    let seen = format!("{} of {} hosts have a compute service", hosts.len() - unmatched.len(), hosts.len());
    findings.extend(unmatched);
    findings.extend(without_guard(&hosts));
    Some(Check { name: "openstack", seen, findings })
}

fn of_controller(id: ControllerId, contact: &CloudContact) -> Vec<Finding> {
    let advice = "Run 'quorumfence doctor openstack' on its machine.";
    let access = match &contact.failure {
        Some(why) => Some(Finding::stop(
            format!("{id} cannot use OpenStack: {why}"),
            "While it leads, a dead host is powered off and its servers stay down.",
            advice,
        )),
        None if contact.answered => None,
        None => Some(Finding::warning(
            format!("Nova did not answer {id} within a few seconds"),
            "If Nova is only slow, recoveries take longer. If it is out of reach, they do not happen.",
            advice,
        )),
    };
    let unverified = contact.unverified.then(|| {
        Finding::warning(
            format!("{id} does not verify OpenStack's certificates"),
            "A machine that poses as Keystone gets the password.",
            "Remove 'verify: false' from its clouds.yaml, and set cacert to the CA file or the server's own certificate.",
        )
    });
    let untested = contact.untested.as_ref().map(|why| {
        Finding::warning(
            format!("{id} could not test that Cinder and Neutron accept its credential: {why}"),
            "If they refuse it, evacuated servers end in ERROR.",
            advice,
        )
    });
    access.into_iter().chain(unverified).chain(untested).collect()
}

/// Names the hosts whose only barrier against a second copy is the agent.
fn without_guard(hosts: &[&Host]) -> Option<Finding> {
    let lacks_it =
        |host: &&&Host| host.agent.iter().flat_map(|agent| agent.details.iter()).any(|details| details.guard_missing);
    let names: Vec<String> = hosts.iter().filter(lacks_it).map(|host| host.id.to_string()).collect();
    (!names.is_empty()).then(|| {
        Finding::warning(
            format!("libvirt has not loaded the start guard on {}", named(&names)),
            "An old order can start an evacuated server there a second time. The agent stops that copy, after it has run for a moment.",
            format!("A libvirt in a container cannot have it. {}", super::guests::GUARD_ADVICE),
        )
    })
}

fn unmatched(host: &Host, services: &[&str]) -> Option<Finding> {
    let (id, name) = (&host.id, host.compute_name());
    let advice = match (
        services.iter().filter(|service| service.eq_ignore_ascii_case(name)).count(),
        similar(name, services).as_slice(),
    ) {
        (1, _) => return None,
        (0, [only]) => format!("If {only} is this host, run 'quorumfence host enrol {id} --compute-name {only}'."),
        (0, _) => format!(
            "Find it in Nova's list of compute services, and run 'quorumfence host enrol {id} --compute-name NAME'."
        ),
        _ => "Delete the stale one of the services whose names differ only in case.".into(),
    };
    let what = format!("host {id} does not match exactly one compute service; Nova was searched for '{name}'");
    Some(Finding::stop(what, "If it dies, it is powered off and its servers stay down.", advice))
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::Platform;

    use super::super::Severity;
    use super::super::sample::{cluster, seen_by};
    use super::*;

    #[test]
    fn a_wrong_login_and_a_host_without_a_service_stop_arming() {
        let mut cluster = cluster();
        assert_eq!(check(&cluster), None);
        cluster.segments.iter_mut().for_each(|segment| segment.platform = Platform::Nova);
        let listed = CloudContact {
            answered: true,
            compute_services: vec!["A".into(), "b.example".into()],
            ..CloudContact::default()
        };
        seen_by(&mut cluster, 1).cloud = Some(CloudContact { unverified: true, ..listed });
        seen_by(&mut cluster, 2).cloud = Some(CloudContact { failure: Some("401".into()), ..CloudContact::default() });
        seen_by(&mut cluster, 3).cloud = Some(CloudContact::default());
        let Check { seen, findings, .. } = check(&cluster).unwrap();
        assert_eq!(seen, "1 of 2 hosts have a compute service");
        let grades: Vec<Severity> = findings.iter().map(|finding| finding.grade).collect();
        assert_eq!(grades, [Severity::Warning, Severity::Stop, Severity::Warning, Severity::Stop]);
        assert_eq!(
            findings[3].advice,
            "If b.example is this host, run 'quorumfence host enrol b --compute-name b.example'."
        );
    }
}
