//! Guest check: which guests are protected, and what keeps them from starting elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use crate::output::Format;
use crate::view::targets::TargetsView;
use quorumfence_drivers::hypervisor::host_dependencies::{HostDependency, dependencies};
use quorumfence_machine::{GuestProblem, Host, HostId, Instance, Obstacle, ProblemKind, pinned};

use super::{Check, ClusterView, Finding, named, short_table};

/// With more protected guests the table shows only those without a target, unless it is wide.
const GUESTS_SHOWN: usize = 20;

/// Problems of one kind that are listed one by one, because each has its own cause. More are grouped.
const PROBLEMS_SHOWN: usize = 5;

/// Where libvirt keeps images unless told otherwise: on the host's own disk.
const OWN_DISK: &str = "/var/lib/libvirt/";

pub(super) fn check(cluster: &ClusterView) -> Check {
    let protected: Vec<&Instance> = cluster.instances.iter().filter(|row| row.ha_enabled).collect();
    let mut findings = self_starting(cluster);
    findings.extend(ProblemKind::ALL.into_iter().flat_map(|kind| problems(cluster, kind, &protected)));
    findings.extend(unguarded(cluster));
    findings.extend(without_target(cluster));
    findings.extend(transient(&protected));
    findings.extend(dependency_findings(&protected));
    findings.extend(evacuation_off(cluster, &protected));
    if protected.is_empty() && !cluster.instances.is_empty() {
        findings.push(Finding::warning(
            "no guest is protected",
            "Nothing starts elsewhere when a host dies.",
            "Opt each guest in with 'quorumfence instance set GUEST --protection on'.",
        ));
    }
    let seen = format!("{} of {} guests are protected", protected.len(), cluster.instances.len());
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

/// Finds segments that have protected guests but evacuation off.
fn evacuation_off(cluster: &ClusterView, protected: &[&Instance]) -> Vec<Finding> {
    let hosts: BTreeMap<&HostId, &Host> = cluster.hosts.iter().map(|host| (&host.id, host)).collect();
    let off = cluster.segments.iter().filter(|segment| !segment.evacuation_enabled);
    let finding = off.filter_map(|segment| {
        let there = |row: &&&Instance| hosts.get(&row.owner).is_some_and(|host| host.segment() == Some(&segment.id));
        let count = protected.iter().filter(there).count();
        (count > 0).then(|| {
            Finding::warning(
                format!("segment {} moves no guest, and {count} of its guests are protected", segment.id),
                "They stay down until their host boots again.",
                format!("Run 'quorumfence segment set {} --evacuation on'.", segment.id),
            )
            .grouped_as("segments have protected guests and move none", &segment.id)
        })
    });
    finding.collect()
}

fn problems(cluster: &ClusterView, kind: ProblemKind, protected: &[&Instance]) -> Vec<Finding> {
    let plural = match kind {
        ProblemKind::RunsTwice => "guests are running twice",
        ProblemKind::Down => "guests are down",
        ProblemKind::Misconfigured => "guests are misconfigured",
        ProblemKind::Pinned => "guests cannot leave their host",
    };
    let found: Vec<&GuestProblem> = cluster.guest_problems.iter().filter(|found| found.kind == kind).collect();
    let findings = found.iter().map(|guest| {
        let finding = problem(cluster, guest, protected);
        if found.len() > PROBLEMS_SHOWN { finding.grouped_as(plural, &guest.name) } else { finding }
    });
    findings.collect()
}

/// Returns whether nothing but the hosts' readings of its storage keeps a guest from moving.
fn is_declared_shared(cluster: &ClusterView, problem: &GuestProblem) -> bool {
    cluster.targets.iter().any(|guest| guest.name == problem.name && guest.pinned.is_none())
}

fn lacks_only_a_copy(cluster: &ClusterView, problem: &GuestProblem) -> bool {
    let obstacle = || {
        let guest = cluster.instances.iter().find(|guest| guest.id == problem.instance)?;
        let segment = cluster.hosts.iter().find(|host| host.id == guest.owner)?.segment()?;
        pinned(guest, &cluster.segments.iter().find(|known| known.id == *segment)?.placement)
    };
    matches!(obstacle(), Some(Obstacle::NoStateCopy(..)))
}

fn problem(cluster: &ClusterView, problem: &GuestProblem, protected: &[&Instance]) -> Finding {
    let what = format!("{} {}", problem.name, problem.text);
    let is_novas = cluster.instances.iter().all(|row| row.id != problem.instance);
    match problem.kind {
        ProblemKind::RunsTwice if is_novas => Finding::stop(
            what,
            "Two copies that write to one disk corrupt it. If a live migration has just ended, look again.",
            "Stop the one that Nova does not know of with 'virsh destroy', then check the file systems.",
        ),
        ProblemKind::Down if is_novas => Finding::warning(
            what,
            "It is protected, and ran when its host failed.",
            format!(
                "'openstack server event list {0}' says more. To leave it down, run 'quorumfence instance forget {0}'.",
                problem.instance
            ),
        ),
        ProblemKind::RunsTwice if protected.iter().all(|row| row.id != problem.instance) => Finding::warning(
            what,
            "It is not protected, so the cluster leaves both alone. Two copies that write to one disk corrupt it.",
            "Stop one copy with 'virsh destroy'. If they are separate guests, give one of them a new UUID.",
        ),
        ProblemKind::RunsTwice => Finding::stop(
            what,
            "Two copies that write to one disk corrupt it. If a live migration has just ended, look again.",
            "Stop the one that does not belong there with 'virsh destroy', then check the file systems. A disk that is meant to \
             be shared needs <shareable/>.",
        ),
        ProblemKind::Down => Finding::warning(
            what,
            "It is protected, and its owner did not stop it.",
            "'quorumfence instance show GUEST' says more, and 'quorumfence instance start GUEST' tries again.",
        ),
        ProblemKind::Misconfigured => Finding::warning(
            what,
            "It may not be recovered as its owner intends.",
            "Correct its definition; 'quorumfence instance set GUEST --protection on' (or off) rewrites both of its tags.",
        ),
        ProblemKind::Pinned if lacks_only_a_copy(cluster, problem) => Finding::warning(
            what,
            "If its host dies, it stays down until that host is back.",
            "A copy arrives within seconds of a guest's first start. If none does, see 'systemctl status quorumfence-state' \
             on its host.",
        ),
        ProblemKind::Pinned if is_declared_shared(cluster, problem) => Finding::warning(
            what,
            "If its host dies, it stays down until a host can use its storage.",
            "The findings about storage say what to do on each host.",
        ),
        ProblemKind::Pinned => Finding::warning(
            what,
            "If its host dies, it stays down until that host is back.",
            "If all hosts share the path, say so with 'quorumfence segment set SEGMENT --shared-storage PATH'. To recover it \
             without that state, use 'quorumfence instance set GUEST --may-lose KINDS'.",
        ),
    }
}

/// Finds hosts without the start guard. One that still has the definition of another host's guest is one command from a
/// second copy.
fn unguarded(cluster: &ClusterView) -> Vec<Finding> {
    const ADVICE: &str = "Run 'quorumfence agent guard install' there, unless the package is installed, and then 'systemctl reload libvirtd'.";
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
        let finding = Finding::stop(what, "'virsh start' or libvirt-guests there would run them twice.", ADVICE);
        findings
            .push(finding.grouped_as("hosts have no start guard, and definitions of other hosts' guests", &host.id));
    }
    if !hosts.is_empty() {
        let what = format!("libvirt has not loaded the start guard on {}", named(&hosts));
        findings.push(Finding::warning(
            what,
            "A host that returns from a fence could start its former guests a second time.",
            ADVICE,
        ));
    }
    findings
}

fn without_target(cluster: &ClusterView) -> Option<Finding> {
    let stuck = cluster.targets.iter().filter(|guest| guest.pinned.is_none() && guest.hosts.is_empty());
    let names: Vec<String> = stuck.map(|guest| guest.name.clone()).collect();
    (!names.is_empty()).then(|| {
        Finding::warning(
            format!("no other host can start {}", named(&names)),
            "Such a guest stays down if its host dies.",
            "'quorumfence instance show GUEST' says what each host lacks.",
        )
    })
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
        let evacuation_off = found(|cluster| cluster.segments[0].evacuation_enabled = false);
        assert_eq!(evacuation_off, ["segment default moves no guest, and 2 of its guests are protected"]);
        let nobody = found(|cluster| cluster.instances.iter_mut().for_each(|row| row.ha_enabled = false));
        assert_eq!(nobody, ["no guest is protected"]);
    }

    #[test]
    fn a_guest_that_runs_twice_stands_against_arming_only_if_it_is_protected() {
        let guest = cluster().instances.remove(0);
        let twice = GuestProblem {
            instance: guest.id,
            name: guest.name.clone(),
            kind: ProblemKind::RunsTwice,
            text: String::new(),
        };
        assert_eq!(
            [problem(&cluster(), &twice, &[&guest]).grade, problem(&cluster(), &twice, &[]).grade],
            [super::super::Severity::Stop, super::super::Severity::Warning]
        );
    }
}
