//! Guest check: which guests are protected, and what keeps them from starting elsewhere.

use std::collections::BTreeSet;

use crate::output::Format;
use crate::view::targets::TargetsView;
use quorumfence_drivers::hypervisor::host_dependencies::{HostDependency, dependencies};
use quorumfence_machine::{Host, Instance};

use super::{Check, ClusterView, Finding, named, short_table};

/// With more protected guests the table shows only those without a target, unless it is wide.
const GUESTS_SHOWN: usize = 20;

/// Where libvirt keeps images unless told otherwise: on the host's own disk.
const OWN_DISK: &str = "/var/lib/libvirt/";

pub(super) fn check(cluster: &ClusterView) -> Check {
    let protected: Vec<&Instance> = cluster.instances.iter().filter(|row| row.ha_enabled).collect();
    let mut findings = self_starting(cluster);
    findings.extend(unguarded(cluster));
    findings.extend(transient(&protected));
    findings.extend(dependency_findings(&protected));
    if protected.is_empty() && !cluster.instances.is_empty() {
        findings.push(Finding::warning(
            "no guest is protected",
            "Nothing starts elsewhere when a host dies.",
            "Opt each guest in with 'quorumfence instance set GUEST --protection on'.",
        ));
    }
    // Whether they would be recovered is for the protection check to say.
    let seen = format!("{} of {} guests have protection switched on", protected.len(), cluster.instances.len());
    Check { name: "guests", seen, findings }
}

/// Returns the hosts that start guests by themselves.
fn self_starting(cluster: &ClusterView) -> Vec<Finding> {
    let finding = |host: &Host| {
        let reported = cluster.seen().filter_map(|(_, observation)| observation.hosts.get(&host.id));
        let guests = reported.map(|observed_host| observed_host.autostarts).max().filter(|guests| *guests > 0)?;
        Some(
            Finding::stop(
                format!("host {} starts {guests} guest(s) by itself when it boots, and they are protected", host.id),
                "When it comes back after a fence they run there and on the host that they were moved to.",
                "Its agent cannot switch their autostart off: 'virsh autostart --disable GUEST' says why.",
            )
            .grouped_as("hosts start protected guests by themselves when they boot", &host.id),
        )
    };
    cluster.hosts.iter().filter_map(finding).collect()
}

/// Returns one finding for each kind of host dependency that guests have.
fn dependency_findings(protected: &[&Instance]) -> Vec<Finding> {
    const ELSEWHERE: &str = "Switch their protection off, or use only resources that every host has.";
    let (mut tpm, mut devices, mut folders, mut files) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    // Guests with details are checked by the controllers.
    for row in protected.iter().filter(|row| row.details.is_none()) {
        // A definition that cannot be read was refused by the agent that reported it.
        let dependencies: BTreeSet<HostDependency> = dependencies(&row.definition).unwrap_or_default();
        let has = |is_wanted: fn(&HostDependency) -> bool| dependencies.iter().any(is_wanted);
        let note = |there: &mut Vec<String>, is_tied: bool| there.extend(is_tied.then(|| row.name.clone()));
        note(&mut tpm, has(|dependency| *dependency == HostDependency::Tpm));
        note(&mut devices, has(|dependency| *dependency == HostDependency::Device));
        note(&mut folders, has(|dependency| matches!(dependency, HostDependency::Folder(_))));
        note(
            &mut files,
            has(|dependency| matches!(dependency, HostDependency::File(path) if path.starts_with(OWN_DISK))),
        );
    }
    let finding = |names: Vec<String>, what: &str, meaning: &str, advice: &str| {
        (!names.is_empty())
            .then(|| Finding::warning(format!("{} guest(s) {what}: {}", names.len(), named(&names)), meaning, advice))
    };
    let on_own_disk = format!("have disks or images in {OWN_DISK}");
    let findings = [
        finding(
            tpm,
            "have a TPM whose state is stored on their host",
            "Elsewhere they start without its keys.",
            ELSEWHERE,
        ),
        finding(
            devices,
            "use a device of their host",
            "Another host may not have it, and refuse to start them.",
            ELSEWHERE,
        ),
        finding(folders, "use a folder of their host", "On another host it is missing or different.", ELSEWHERE),
        finding(
            files,
            &on_own_disk,
            "Unless that is shared storage, another host has no such file, or one with other contents.",
            "Move them to storage that every host has.",
        ),
    ];
    findings.into_iter().flatten().collect()
}

/// The package leaves the guard off where libvirt may not run hooks. Installing it by hand there would stop every start.
pub(super) const GUARD_ADVICE: &str = "With the package, run 'systemctl start quorumfence-guard' there; its journal says \
    whether libvirt may not run hooks, as under SELinux. Without it, run 'quorumfence agent guard install' and \
    'systemctl reload libvirtd'.";

/// Finds hosts without the start guard. One that still has the definition of another host's guest is one command from a
/// second copy.
fn unguarded(cluster: &ClusterView) -> Vec<Finding> {
    let is_libvirt = |host: &&Host| {
        cluster.segments.iter().any(|segment| host.segment() == Some(&segment.id) && !segment.platform.is_nova())
    };
    let (mut findings, mut hosts) = (Vec::new(), Vec::new());
    for host in cluster.hosts.iter().filter(is_libvirt) {
        let details = host.agent.as_ref().and_then(|agent| agent.details.as_ref());
        let Some(details) = details.filter(|details| details.guard_missing) else { continue };
        if details.unguarded.is_empty() {
            hosts.push(host.id.to_string());
            continue;
        }
        let guests = cluster.instances.iter().filter(|row| details.unguarded.contains(&row.id));
        let guests = named(&Vec::from_iter(guests.map(|row| row.name.clone())));
        let what = format!("{} has no start guard, and has definitions of other hosts' guests: {guests}", host.id);
        let finding = Finding::stop(what, "'virsh start' or libvirt-guests there would run them twice.", GUARD_ADVICE);
        findings
            .push(finding.grouped_as("hosts have no start guard, and definitions of other hosts' guests", &host.id));
    }
    if !hosts.is_empty() {
        let what = format!("libvirt has not loaded the start guard on {}", named(&hosts));
        findings.push(Finding::warning(
            what,
            "A host that returns from a fence could start its former guests a second time.",
            GUARD_ADVICE,
        ));
    }
    findings
}

fn transient(protected: &[&Instance]) -> Option<Finding> {
    let is_at_risk = |row: &&&Instance| {
        let details = row.details.as_ref().filter(|details| details.transient && !row.tracking.undefined);
        details.is_some_and(|details| details.files.iter().any(|file| file.kind == quorumfence_machine::StateKind::Tpm))
    };
    let names: Vec<String> = protected.iter().filter(is_at_risk).map(|row| row.name.clone()).collect();
    (!names.is_empty()).then(|| {
        Finding::warning(
            format!("{} guest(s) have a TPM and no persistent definition: {}", names.len(), named(&names)),
            "libvirt deletes the TPM's state when such a guest shuts down.",
            "Define each on its host: 'virsh dumpxml --inactive --security-info GUEST | virsh define /dev/stdin'.",
        )
    })
}

/// Returns the table of where protected guests could be recovered; empty if there are none.
pub(super) fn table(guests: &[TargetsView], format: Format) -> String {
    if guests.is_empty() {
        return String::new();
    }
    let all = format == Format::Wide || guests.len() <= GUESTS_SHOWN;
    let shown = guests.iter().filter(|guest| all || guest.hosts.is_empty());
    let rows = shown.map(|guest| vec![guest.name.clone(), guest.summary()]).collect();
    let none = "Every protected guest could run on another host, each taken alone; '-o wide' lists them.";
    format!("\n{}", short_table(&["GUEST", "COULD RUN ON"], rows, none, format))
}

#[cfg(test)]
mod tests {
    use super::super::sample::{cluster, observed_host};
    use super::*;

    fn found(change: impl FnOnce(&mut ClusterView)) -> Vec<String> {
        let mut cluster = cluster();
        change(&mut cluster);
        check(&cluster).findings.into_iter().map(|finding| finding.what).collect()
    }

    fn with(devices: &str) -> String {
        format!("<domain><devices>{devices}</devices></domain>")
    }

    #[test]
    fn guests_that_could_start_anywhere_are_well() {
        assert_eq!(found(|_| {}), Vec::<String>::new());
        let shared = with("<disk type='file'><source file='/srv/shared/a.img'/></disk>");
        assert_eq!(found(|cluster| cluster.instances[0].definition = shared.into()), Vec::<String>::new());
    }

    #[test]
    fn what_ties_a_guest_to_its_host_is_told_unless_it_stays_there_anyhow() {
        let tpm = with("<tpm><backend type='emulator'/></tpm>");
        let reported = ["1 guest(s) have a TPM whose state is stored on their host: vm1"];
        assert_eq!(found(|cluster| cluster.instances[0].definition = tpm.as_str().into()), reported);
        let own = found(|cluster| {
            (cluster.instances[0].ha_enabled, cluster.instances[0].definition) = (false, tpm.into());
            cluster.instances[1].definition =
                with("<disk type='file'><source file='/var/lib/libvirt/images/b.qcow2'/></disk><hostdev/>").into();
        });
        let reported =
            ["1 guest(s) use a device of their host: vm2", "1 guest(s) have disks or images in /var/lib/libvirt/: vm2"];
        assert_eq!(own, reported);
    }

    #[test]
    fn guests_that_start_by_themselves_are_found() {
        let found = found(|cluster| observed_host(cluster, 2, "b").autostarts = 2);
        assert_eq!(found, ["host b starts 2 guest(s) by itself when it boots, and they are protected"]);
    }

    #[test]
    fn guests_that_nobody_moves_are_told() {
        let nobody = found(|cluster| cluster.instances.iter_mut().for_each(|row| row.ha_enabled = false));
        assert_eq!(nobody, ["no guest is protected"]);
    }
}
