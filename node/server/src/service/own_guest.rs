//! Finds the guest that this controller runs in, by the MAC addresses of its machine. The machine's UUID would
//! do as well, but only root may read it.

use std::path::Path;

use quorumfence_drivers::hypervisor::definition::mac_addresses;
use quorumfence_machine::{Instance, InstanceState, State};

/// Returns the addresses of this machine's network cards.
pub(super) fn own_addresses() -> Vec<String> {
    card_addresses(Path::new("/sys/class/net"))
}

/// Returns the addresses of the network cards in a directory such as `/sys/class/net`.
///
/// Interfaces without a device are left out: on a hypervisor, a macvtap has the address of its guest.
fn card_addresses(interfaces: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(interfaces).into_iter().flatten().flatten();
    let cards = entries.map(|entry| entry.path()).filter(|path| path.join("device").exists());
    cards.filter_map(|card| Some(std::fs::read_to_string(card.join("address")).ok()?.trim().into())).collect()
}

/// Returns the guest that has one of these addresses.
pub(super) fn find<'a>(state: &'a State, addresses: &[String]) -> Option<&'a Instance> {
    state.instances().find(|guest| guest.state == InstanceState::Running && has_one_of(&guest.definition, addresses))
}

fn has_one_of(definition: &str, addresses: &[String]) -> bool {
    // libvirt writes addresses in lower case. The search saves parsing every definition of the fleet.
    let mut named = addresses.iter().filter(|address| definition.contains(*address));
    named.any(|address| mac_addresses(definition).is_ok_and(|own| own.contains(address)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guest_is_recognised_by_a_card_and_not_by_a_macvtap_or_a_remark() {
        let interfaces = tempfile::tempdir().unwrap();
        for (path, address) in [("eth0/device", "52:54:00:00:00:0a"), ("macvtap0/macvtap", "52:54:00:00:00:0b")] {
            let path = interfaces.path().join(path);
            std::fs::create_dir_all(&path).unwrap();
            std::fs::write(path.with_file_name("address"), format!("{address}\n")).unwrap();
        }
        let addresses = card_addresses(interfaces.path());
        let guest = |last| {
            format!(
                "<domain><description>52:54:00:00:00:0a</description><devices><interface>\
                 <mac address='52:54:00:00:00:0{last}'/></interface></devices></domain>"
            )
        };
        assert_eq!(['a', 'b'].map(|last| has_one_of(&guest(last), &addresses)), [true, false]);
    }
}
