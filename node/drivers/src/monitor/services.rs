//! The services that an agent watches: presets, unit names, and Masakari's `process_list.yaml`.

use std::path::Path;

use crate::hypervisor::describe::one_line;
use crate::input;
use crate::order::UnitGroup;
use crate::yaml::Node;

/// Most services in the configuration, and in a process list.
pub const SERVICES_MAX: usize = 64;

/// Size limit of a process list.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// systemd's limit.
const NAME_BYTES_MAX: usize = 255;

/// Each preset with the units that distributions have for it. The packaged polkit rule names the same units.
pub const PRESETS: [(&str, &[&str]); 3] = [
    ("libvirt", &["libvirtd.service", "virtqemud.service", "virtlogd.service", "virtlockd.service"]),
    ("nova-compute", &["nova-compute.service", "openstack-nova-compute.service"]),
    ("kolla", &["kolla-nova_compute-container.service", "kolla-nova_libvirt-container.service"]),
];

/// The preset for a `nova-compute` without a unit.
const PROCESS_PRESET: &str = "nova-compute-process";

/// Returns the units of a preset, or the unit of that name.
pub fn group(name: &str) -> Result<UnitGroup, String> {
    let units = match PRESETS.iter().find(|(preset, _)| *preset == name) {
        Some((_, units)) => units.iter().map(ToString::to_string).collect(),
        None if name == PROCESS_PRESET => vec![super::processes::NOVA_COMPUTE.into()],
        None => vec![unit(name)?],
    };
    Ok(UnitGroup { name: name.into(), units })
}

/// Completes a name as `systemctl` does.
fn unit(name: &str) -> Result<String, String> {
    let has_type = [".service", ".socket", ".mount"].iter().any(|suffix| name.ends_with(suffix));
    let unit = if has_type { name.into() } else { format!("{name}.service") };
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ":-_.\\@".contains(letter);
    if unit.starts_with('.') || unit.len() > NAME_BYTES_MAX || !unit.chars().all(is_allowed) {
        return Err(format!(
            "'{}' is not the name of a systemd unit; write one such as 'sshd.service'",
            one_line(name)
        ));
    }
    Ok(unit)
}

/// Reads a process list. Returns its services, and an error for the file or for each entry that names no unit.
pub fn process_list(path: &Path) -> (Vec<UnitGroup>, Vec<String>) {
    let read =
        input::file_text(path, FILE_BYTES_MAX).map_err(|error| error.to_string()).and_then(|text| entries(&text));
    let (mut groups, mut errors) = (Vec::new(), Vec::new());
    for entry in read.unwrap_or_else(|error| vec![Err(error)]) {
        match entry {
            // Masakari's monitors are what the agent replaces.
            Ok(unit) if unit.contains("masakari") => {}
            Ok(unit) => groups.push(UnitGroup { name: unit.clone(), units: vec![unit] }),
            Err(error) => errors.push(one_line(&format!("process list {}: {error}", path.display()))),
        }
    }
    (groups, errors)
}

fn entries(text: &str) -> Result<Vec<Result<String, String>>, String> {
    let documents: Result<Vec<Node>, _> = Node::documents(text, true).collect();
    let mut documents =
        documents.map_err(|why| format!("it is not valid YAML: {why}; correct it, and restart the agent"))?;
    documents.retain(|document| *document != Node::Null);
    let [Node::List(entries)] = documents.as_slice() else {
        return Err("it is not one list; begin each entry with '- process_name:'".into());
    };
    if entries.len() > SERVICES_MAX {
        return Err(format!("it has more than {SERVICES_MAX} entries; shorten it"));
    }
    let numbered = entries.iter().zip(1..);
    Ok(numbered.map(|(entry, number)| unit_of(entry).map_err(|error| format!("entry {number}: {error}"))).collect())
}

/// Returns the unit that an entry's commands start. No command is ever run.
fn unit_of(entry: &Node) -> Result<String, String> {
    let named = ["restart_command", "start_command"].into_iter().find_map(|key| {
        let words = shlex::split(entry.get(key)?.text()?)?;
        let words = words.iter().map(String::as_str).filter(|word| !word.starts_with('-'));
        let words: Vec<&str> =
            words.map(|word| word.rsplit('/').next().unwrap_or(word)).skip_while(|word| *word == "sudo").collect();
        match words[..] {
            ["systemctl", "start" | "restart", name] | ["service", name, "start" | "restart"] => Some(unit(name)),
            _ => None,
        }
    });
    named.unwrap_or_else(|| {
        Err("no command is 'systemctl restart UNIT', so it is not watched; name its unit that way".into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &[u8]) -> (Vec<String>, String) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let (groups, errors) = process_list(file.path());
        (groups.into_iter().flat_map(|group| group.units).collect(), errors.join("\n"))
    }

    #[test]
    fn the_units_of_a_process_list_are_watched_and_other_entries_are_named() {
        let list = "-\n  # compute\n  process_name: /usr/bin/nova-compute\n  start_command: systemctl start nova-compute\n  pre_start_command:\n\
            - {process_name: sshd, restart_command: sudo /usr/sbin/service ssh restart}\n\
            - {process_name: hostmonitor, restart_command: systemctl restart masakari-hostmonitor}\n\
            - {process_name: other, restart_command: 'systemctl restart a; reboot'}\n";
        for saved in [list.to_string(), format!("\u{feff}---\r\n{}", list.replace('\n', "\r\n"))] {
            let (units, errors) = read(saved.as_bytes());
            assert_eq!(units, ["nova-compute.service", "ssh.service"]);
            assert!(errors.contains(": entry 4: no command is") && errors.lines().count() == 1, "{errors}");
        }
    }

    #[test]
    fn a_malformed_process_list_is_an_error_that_names_the_cause() {
        let (deep, long) = ("- ".repeat(5000), "- a\n".repeat(SERVICES_MAX + 1));
        for (text, cause) in [
            (&b"- a: [\n"[..], "not valid YAML"),
            (b"process_name: a\n", "not one list"),
            (b"", "not one list"),
            (b"- &a [x]\n- *a\n", "aliases"),
            (b"- {a: 1, a: 2}\n", "'a' is given twice"),
            (deep.as_bytes(), "8 levels"),
            (long.as_bytes(), "more than 64 entries"),
            (b"\xff\xfe-\0", "UTF-16"),
        ] {
            let (units, errors) = read(text);
            assert!(units.is_empty() && errors.contains(cause), "{cause}: {errors}");
        }
    }

    #[test]
    fn the_packaged_polkit_rule_names_exactly_the_units_of_the_presets() {
        let rule = include_str!("../../../../deploy/systemd/60-quorumfence-agent.rules");
        let named = rule.split('"').filter(|text| text.ends_with(".service"));
        assert!(named.eq(PRESETS.iter().flat_map(|(_, units)| units.iter().copied())));
    }
}
