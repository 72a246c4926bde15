//! Prepares a definition for libvirt's dry run of a start, which is not dry for every element.

use std::collections::BTreeSet;
use std::path::PathBuf;

use roxmltree::Node;

use super::{Check, no, unknown};
use crate::hypervisor::xml::Edits;

/// Returns a definition without the parts that libvirt would run, open or wrongly refuse.
pub(super) fn harmless(domain: Node<'_, '_>, emulators: &BTreeSet<PathBuf>) -> Check<String> {
    let mut edits = Edits::of(domain);
    // The text may come from anywhere, and libvirt also reads a second <devices>.
    let parts = domain.children().filter(|part| !part.has_tag_name("metadata"));
    for node in parts.flat_map(|part| part.descendants()) {
        let has_inside = |key, value| node.descendants().any(|inner| inner.attribute(key) == Some(value));
        match node.tag_name().name() {
            // libvirt would make a real tap, and run its script as root. It finds USB devices only at a real start.
            "interface" | "hostdev" => edits.remove(node),
            "tpm" if has_inside("type", "passthrough") => edits.remove(node),
            // It may run that program to learn what it can do.
            "filesystem"
                if node.children().any(|inner| inner.has_tag_name("binary") && inner.has_attribute("path")) =>
            {
                edits.remove(node)
            }
            // It would need numad's advice.
            "numatune" if has_inside("placement", "auto") => edits.remove(node),
            "vcpu" => edits.remove_attribute(node, "placement"),
            // libvirt runs an emulator to learn what it can do.
            "emulator" => {
                let path: String = node.descendants().filter(Node::is_text).filter_map(|text| text.text()).collect();
                if !std::fs::canonicalize(&path).is_ok_and(|real| emulators.contains(&real)) {
                    return unknown(format!("{path} is none of libvirt's own emulators, so it is not run for a check"));
                }
            }
            _ => {}
        }
    }
    Ok(edits.finish())
}

/// Checks the certificates that this host's `qemu.conf` adds to a command line. One that the agent may not see passes.
pub(super) fn check_certificates(command_line: &str) -> Check {
    for key in [r#""dir":""#, "x509-dir="] {
        for rest in command_line.split(key).skip(1) {
            let folder = rest.split(['"', ',', ' ']).next().unwrap_or_default();
            let file = format!("{folder}/ca-cert.pem");
            let is_of_tls = key.starts_with("x509") || rest[folder.len()..].starts_with(r#"","endpoint""#);
            if is_of_tls && matches!(std::fs::exists(&file), Ok(false)) {
                return no(format!("{file} is missing"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepared(inner: &str) -> Check<String> {
        let text = format!("<domain>{inner}</domain>");
        let emulators = [std::fs::canonicalize("/bin/true").unwrap()].into();
        harmless(roxmltree::Document::parse(&text).unwrap().root_element(), &emulators)
    }

    #[test]
    fn libvirt_gets_no_script_no_device_of_the_host_and_no_foreign_emulator() {
        let kept = "<devices><emulator>/bin/true</emulator></devices>";
        let unsafe_parts = "<interface><script path='/a'/></interface><tpm><backend type='passthrough'/></tpm><hostdev/>\
             <filesystem><binary path='/b'/></filesystem>";
        let cleaned = prepared(&format!("{kept}<devices>{unsafe_parts}</devices>"));
        assert_eq!(cleaned, Ok(format!("<domain>{kept}<devices></devices></domain>")));
        for emulator in ["/bin/false", "/bin/true<!-- -->x"] {
            assert!(prepared(&format!("<devices><emulator>{emulator}</emulator></devices>")).is_err());
        }
    }
}
