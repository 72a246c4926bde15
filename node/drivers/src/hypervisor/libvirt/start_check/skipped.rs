//! Checks what libvirt's dry run skips, and a real start refuses.
//!
//! The dry run leaves out the checks for KVM and for security labels, and everything that libvirt does to a running QEMU.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use roxmltree::Node;

use super::{Check, no, worst};
use crate::hypervisor::definition::child;

/// No kernel has this many CPUs. A range is cut here, so that a definition cannot make it endless.
const NUMBER_MAX: u32 = 1 << 16;

/// Each element needs a controller of the host's cgroups.
const CONTROLLERS: [(&str, &[&str], &str); 3] = [
    ("cputune", &["shares", "quota", "global_quota", "emulator_quota", "iothread_quota"], "cpu"),
    ("memtune", &["hard_limit", "soft_limit", "swap_hard_limit"], "memory"),
    ("blkiotune", &["weight", "device"], "io"),
];

/// What a host has. An empty set means that it is unknown.
#[derive(Debug, Clone, Default)]
pub(super) struct HostFeatures {
    /// The types of domain that it can run, such as `kvm`.
    domain_types: BTreeSet<String>,
    security_models: BTreeSet<String>,
    online_cpus: BTreeSet<u32>,
    /// The CPUs that it could bring online. The cpuset cgroup refuses a set with any other.
    possible_cpus: BTreeSet<u32>,
    numa_nodes: BTreeSet<u32>,
    /// Where its cgroups are mounted, if they are of version 2.
    cgroups: Option<PathBuf>,
    has_resctrl: bool,
}

impl HostFeatures {
    /// Reads libvirt's capabilities, and what they lack from `/sys`.
    pub(super) fn read(capabilities: Node<'_, '_>, sys: &Path) -> Self {
        let possible = fs::read_to_string(sys.join("devices/system/cpu/possible")).unwrap_or_default();
        let cgroups = sys.join("fs/cgroup");
        let mut host = Self {
            possible_cpus: numbers(&possible),
            cgroups: cgroups.join("cgroup.controllers").exists().then_some(cgroups),
            has_resctrl: sys.join("fs/resctrl/info").exists(),
            ..Self::default()
        };
        for node in capabilities.descendants() {
            let id = node.attribute("id").and_then(|id| id.parse::<u32>().ok());
            match node.tag_name().name() {
                "domain" => host.domain_types.extend(node.attribute("type").map(String::from)),
                "secmodel" => {
                    host.security_models.extend(child(node, "model").and_then(|model| model.text()).map(String::from))
                }
                "cpu" => host.online_cpus.extend(id),
                "cell" => host.numa_nodes.extend(id),
                _ => {}
            }
        }
        host
    }

    pub(super) fn check(&self, domain: Node<'_, '_>) -> Check {
        worst([self.check_type(domain), self.check_labels(domain), self.check_sets(domain), self.check_cgroups(domain)])
    }

    fn check_type(&self, domain: Node<'_, '_>) -> Check {
        match domain.attribute("type") {
            Some(kind) if !self.domain_types.is_empty() && !self.domain_types.contains(kind) => {
                no(format!("its domain type is {kind}, which this host does not offer"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Disks and character devices can have labels of their own.
    fn check_labels(&self, domain: Node<'_, '_>) -> Check {
        let parts = domain.children().filter(|part| part.has_tag_name("seclabel") || part.has_tag_name("devices"));
        let labels = parts.flat_map(|part| part.descendants()).filter(|node| node.has_tag_name("seclabel"));
        for model in labels.filter_map(|label| label.attribute("model")) {
            if model != "none" && !self.security_models.contains(model) {
                return no(format!("it has a label of the security model {model}, which this host lacks"));
            }
        }
        Ok(())
    }

    fn check_sets(&self, domain: Node<'_, '_>) -> Check {
        let parts = domain.children().filter(|part| matches!(part.tag_name().name(), "vcpu" | "cputune" | "numatune"));
        for node in parts.flat_map(|part| part.descendants()) {
            if let Some(set) = node.attribute("cpuset") {
                let cpus = numbers(set);
                let has_none_online = !self.online_cpus.is_empty() && cpus.is_disjoint(&self.online_cpus);
                if has_none_online || (!self.possible_cpus.is_empty() && !cpus.is_subset(&self.possible_cpus)) {
                    return no(format!("it is pinned to CPU {set}, which this host lacks"));
                }
            }
            if let Some(set) = node.attribute("nodeset")
                && !self.numa_nodes.is_empty()
                && !numbers(set).is_subset(&self.numa_nodes)
            {
                return no(format!("its memory is bound to NUMA node {set}, which this host lacks"));
            }
            if matches!(node.tag_name().name(), "cachetune" | "memorytune") && !self.has_resctrl {
                return no("it reserves CPU cache or memory bandwidth, and this host has not mounted resctrl");
            }
        }
        Ok(())
    }

    fn check_cgroups(&self, domain: Node<'_, '_>) -> Check {
        let Some(root) = &self.cgroups else { return Ok(()) };
        let Ok(offered) = fs::read_to_string(root.join("cgroup.controllers")) else { return Ok(()) };
        for (element, limits, controller) in CONTROLLERS {
            let has_limit =
                child(domain, element).is_some_and(|part| limits.iter().any(|name| child(part, name).is_some()));
            if has_limit && !offered.split_whitespace().any(|name| name == controller) {
                return no(format!("its <{element}> needs the cgroup controller {controller}, which this host lacks"));
            }
        }
        Ok(())
    }
}

/// Reads a set such as `0-7,^2`, as libvirt does: from left to right.
fn numbers(set: &str) -> BTreeSet<u32> {
    let mut numbers = BTreeSet::new();
    for item in set.split(',').map(str::trim) {
        if let Some(excluded) = item.strip_prefix('^') {
            if let Ok(number) = excluded.parse() {
                numbers.remove(&number);
            }
            continue;
        }
        let (first, last) = item.split_once('-').unwrap_or((item, item));
        if let (Ok(first), Ok(last)) = (first.trim().parse::<u32>(), last.trim().parse::<u32>()) {
            numbers.extend(first.min(NUMBER_MAX)..=last.min(NUMBER_MAX));
        }
    }
    numbers
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::CanStart;

    use super::*;

    /// Asks a host that has CPUs 0 to 3, of which the odd ones are offline. Returns its objection.
    fn objection(kind: &str, inner: &str) -> String {
        let sys = tempfile::tempdir().unwrap();
        for (folder, file, text) in
            [("devices/system/cpu", "possible", "0-3\n"), ("fs/cgroup", "cgroup.controllers", "cpu io")]
        {
            fs::create_dir_all(sys.path().join(folder)).unwrap();
            fs::write(sys.path().join(folder).join(file), text).unwrap();
        }
        let capabilities = "<capabilities><cell id='0'><cpu id='0'/><cpu id='2'/></cell>\
                            <secmodel><model>dac</model></secmodel><domain type='qemu'/></capabilities>";
        let host = HostFeatures::read(roxmltree::Document::parse(capabilities).unwrap().root_element(), sys.path());
        let text = format!("<domain type='{kind}'>{inner}</domain>");
        match host.check(roxmltree::Document::parse(&text).unwrap().root_element()) {
            Ok(()) => String::new(),
            Err(CanStart::No(why)) => why,
            Err(other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_cpu_set_must_fit_but_excluded_and_offline_cpus_do_not_count() {
        for (set, fits) in [("0-3", true), ("1-4,^4", true), ("1-63", false), ("1,3", false), ("0-4000000000", false)] {
            assert_eq!(objection("qemu", &format!("<vcpu cpuset='{set}'>1</vcpu>")).is_empty(), fits, "{set}");
        }
    }

    #[test]
    fn each_lack_that_only_a_real_start_would_meet_is_named() {
        let passes =
            "<seclabel model='dac'/><seclabel model='none'/><seclabel type='dynamic'/><cputune><shares/></cputune>";
        assert_eq!(objection("qemu", passes), "");
        for (kind, inner, word) in [
            ("kvm", "", "kvm"),
            ("qemu", "<seclabel type='dynamic' model='apparmor'/>", "apparmor"),
            ("qemu", "<devices><disk><source><seclabel model='selinux'/></source></disk></devices>", "selinux"),
            ("qemu", "<numatune><memory nodeset='0-1'/></numatune>", "NUMA node 0-1"),
            ("qemu", "<cputune><cachetune/></cputune>", "resctrl"),
            ("qemu", "<memtune><hard_limit/></memtune>", "controller memory"),
        ] {
            assert!(objection(kind, inner).contains(word), "{inner}");
        }
    }
}
