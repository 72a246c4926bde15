//! CPUs and huge pages: how many a guest takes, and how many its host has.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use quorumfence_machine::GuestSize;
use roxmltree::Node;

use super::definition::{child, unit_bytes};

/// The kernel's pools of huge pages.
pub(super) const POOLS: &str = "/sys/kernel/mm/hugepages";

/// The default size on x86 and on most Arm kernels.
const USUAL_PAGE_KIB: u64 = 2048;

/// Reads a definition. All of a guest's memory counts as pages of the first size that it names.
pub(super) fn of_guest(domain: Node<'_, '_>) -> GuestSize {
    let vcpus = child(domain, "vcpu").and_then(|vcpu| vcpu.attribute("current").or(vcpu.text())?.trim().parse().ok());
    let pages = child(domain, "memoryBacking").and_then(|backing| child(backing, "hugepages"));
    let huge_page_kib =
        pages.map_or(0, |pages| child(pages, "page").and_then(page_kib).unwrap_or_else(default_page_kib));
    GuestSize { vcpus: vcpus.unwrap_or(1), huge_page_kib }
}

fn page_kib(page: Node<'_, '_>) -> Option<u64> {
    let size: u64 = page.attribute("size")?.parse().ok()?;
    Some(size.checked_mul(unit_bytes(page.attribute("unit").unwrap_or("KiB"))?)? / 1024)
}

fn default_page_kib() -> u64 {
    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let size =
        meminfo.lines().find_map(|line| line.strip_prefix("Hugepagesize:")?.split_whitespace().next()?.parse().ok());
    size.unwrap_or(USUAL_PAGE_KIB)
}

/// Returns the MiB in each pool that has pages, by the size of a page in KiB.
pub(super) fn huge_pages_mib(pools: &Path) -> BTreeMap<u64, u64> {
    let pools = fs::read_dir(pools).into_iter().flatten().flatten().filter_map(|pool| {
        let page_kib: u64 = pool.file_name().to_str()?.strip_prefix("hugepages-")?.strip_suffix("kB")?.parse().ok()?;
        let pages: u64 = fs::read_to_string(pool.path().join("nr_hugepages")).ok()?.trim().parse().ok()?;
        (pages > 0).then(|| (page_kib, pages.saturating_mul(page_kib) / 1024))
    });
    pools.collect()
}

#[cfg(test)]
mod tests {
    use roxmltree::Document;

    use super::*;

    #[test]
    fn a_definition_gives_its_vcpus_and_the_size_of_its_pages() {
        let pages = |inner| format!("<memoryBacking><hugepages>{inner}</hugepages></memoryBacking>");
        for (elements, vcpus, huge_page_kib) in [
            (String::new(), 1, 0),
            ("<vcpu current='2'>8</vcpu><memoryBacking><locked/></memoryBacking>".into(), 2, 0),
            (format!("<vcpu placement='static'>4</vcpu>{}", pages("<page size='1' unit='G'/>")), 4, 1 << 20),
            (pages("<page size='2048'/>"), 1, 2048),
            (pages(""), 1, default_page_kib()),
        ] {
            let text = format!("<domain>{elements}</domain>");
            assert_eq!(
                of_guest(Document::parse(&text).unwrap().root_element()),
                GuestSize { vcpus, huge_page_kib },
                "{text}"
            );
        }
    }

    #[test]
    fn only_pools_with_pages_are_reported() {
        let pools = tempfile::tempdir().unwrap();
        for (pool, pages) in [("hugepages-2048kB", "512\n"), ("hugepages-1048576kB", "0\n")] {
            fs::create_dir(pools.path().join(pool)).unwrap();
            fs::write(pools.path().join(pool).join("nr_hugepages"), pages).unwrap();
        }
        assert_eq!(huge_pages_mib(pools.path()), [(2048, 1024)].into());
    }
}
