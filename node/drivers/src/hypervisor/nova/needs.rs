//! What a server asks of Placement and of the scheduler, worked out from its flavor as Nova does.

use std::collections::BTreeMap;

use quorumfence_machine::protection::cloud::ServerKind;

use super::messages::Server;

/// More than QEMU gives a guest.
const VCPUS_MAX: u64 = 8192;

impl Server {
    /// Returns the resources and traits that Nova would request for it.
    pub(super) fn kind(&self) -> ServerKind {
        let flavor = &self.flavor;
        let spec = |key: &str| flavor.extra_specs.get(key).map(String::as_str);
        let root_gb = if self.boots_from_a_volume() { 0 } else { flavor.disk };
        let swap_gb = flavor.swap.as_u64().unwrap_or(0).div_ceil(1024);
        let mut kind = ServerKind::default();
        if matches!(spec("hw:cpu_policy"), Some("dedicated" | "mixed")) {
            let emulator = u64::from(spec("hw:emulator_threads_policy") == Some("isolate"));
            let mask = spec("hw:cpu_dedicated_mask").or(spec("hw:cpu_realtime_mask"));
            let dedicated = match mask.filter(|_| spec("hw:cpu_policy") == Some("mixed")) {
                Some(mask) => cpus_in(mask, flavor.vcpus),
                None => flavor.vcpus,
            };
            kind.resources.insert("PCPU".into(), dedicated + emulator);
            kind.resources.insert("VCPU".into(), flavor.vcpus - dedicated);
        } else if spec("resources:PCPU").is_none() {
            kind.resources.insert("VCPU".into(), flavor.vcpus);
        }
        match spec("hw:cpu_thread_policy") {
            Some("require") => kind.traits.extend(["HW_CPU_HYPERTHREADING".into()]),
            Some("isolate") => kind.traits.extend(["!HW_CPU_HYPERTHREADING".into()]),
            Some(_) | None => {}
        }
        kind.resources.insert("MEMORY_MB".into(), flavor.ram);
        kind.resources.insert("DISK_GB".into(), root_gb + flavor.ephemeral + swap_gb);

        // Keys such as `resources:VGPU` and `trait1:HW_NIC_SRIOV`. Numbered groups are taken together.
        let mut requested: BTreeMap<String, u64> = BTreeMap::new();
        for (key, value) in &flavor.extra_specs {
            let Some((prefix, name)) = key.split_once(':') else { continue };
            if !is_placement_name(name) {
                continue;
            }
            if prefix.starts_with("resources") {
                let Ok(amount) = value.trim().parse::<u32>() else { continue };
                *requested.entry(name.into()).or_default() += u64::from(amount);
            } else if prefix.starts_with("trait") && value == "required" {
                kind.traits.insert(name.into());
            } else if prefix.starts_with("trait") && value == "forbidden" {
                kind.traits.insert(format!("!{name}"));
            }
        }
        kind.resources.extend(requested);
        kind.resources.retain(|_, amount| *amount > 0);
        kind
    }
}

/// Counts the CPUs in a mask such as `0-3,^1`. One that begins with `^` takes its CPUs away from all.
fn cpus_in(mask: &str, vcpus: u64) -> u64 {
    let covers = |part: &str, cpu: u64| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let number = |text: &str| text.trim().parse::<u64>().ok();
        number(first).zip(number(last)).is_some_and(|(first, last)| (first..=last).contains(&cpu))
    };
    let parts = Vec::from_iter(mask.split(',').map(str::trim));
    let is_in_mask = |cpu: &u64| {
        let is_included = mask.trim().starts_with('^') || parts.iter().any(|part| covers(part, *cpu));
        is_included && !parts.iter().filter_map(|part| part.strip_prefix('^')).any(|part| covers(part, *cpu))
    };
    (0..vcpus.min(VCPUS_MAX)).filter(is_in_mask).count() as u64
}

/// Placement allows only these letters, so such a name can stand in a query as it is.
fn is_placement_name(name: &str) -> bool {
    !name.is_empty()
        && name.bytes().all(|letter| letter.is_ascii_uppercase() || letter.is_ascii_digit() || letter == b'_')
}

/// Returns the query that asks Placement for a kind of server.
pub(super) fn query(kind: &ServerKind) -> String {
    let resources = Vec::from_iter(kind.resources.iter().map(|(class, amount)| format!("{class}:{amount}")));
    let mut query = format!("resources={}", resources.join(","));
    if !kind.traits.is_empty() {
        query += &format!("&required={}", Vec::from_iter(kind.traits.iter().map(String::as_str)).join(","));
    }
    query
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn asked(image: Value, extra_specs: Value) -> String {
        let flavor = json!({"vcpus": 2, "ram": 512, "disk": 10, "swap": 100, "extra_specs": extra_specs});
        let server: Server = serde_json::from_value(json!({"id": "", "image": image, "flavor": flavor})).unwrap();
        query(&server.kind())
    }

    #[test]
    fn a_boot_volume_takes_no_disk_of_the_host() {
        assert_eq!(asked(json!({"id": "1"}), json!({})), "resources=DISK_GB:11,MEMORY_MB:512,VCPU:2");
        assert_eq!(asked(json!(""), json!({})), "resources=DISK_GB:1,MEMORY_MB:512,VCPU:2");
    }

    #[test]
    fn a_mixed_flavor_pins_only_the_cpus_of_its_mask_and_a_thread_policy_is_a_trait() {
        for mask in ["1", "^0", "0-1,^1"] {
            let specs =
                json!({"hw:cpu_policy": "mixed", "hw:cpu_dedicated_mask": mask, "hw:cpu_thread_policy": "require"});
            let expected = "resources=DISK_GB:1,MEMORY_MB:512,PCPU:1,VCPU:1&required=HW_CPU_HYPERTHREADING";
            assert_eq!(asked(json!(""), specs), expected, "{mask}");
        }
        let specs = json!({"hw:cpu_policy": "dedicated", "hw:cpu_thread_policy": "isolate"});
        assert_eq!(asked(json!(""), specs), "resources=DISK_GB:1,MEMORY_MB:512,PCPU:2&required=!HW_CPU_HYPERTHREADING");
    }

    #[test]
    fn extra_specs_add_and_replace_resources_and_never_reach_the_query_as_text() {
        let specs = json!({"hw:cpu_policy": "dedicated", "resources:DISK_GB": "0", "resources1:VGPU": "1",
            "trait:CUSTOM_FAST": "required", "trait:HW_OLD": "forbidden", "trait:A&limit=1": "required"});
        assert_eq!(asked(json!(""), specs), "resources=MEMORY_MB:512,PCPU:2,VGPU:1&required=!HW_OLD,CUSTOM_FAST");
    }
}
