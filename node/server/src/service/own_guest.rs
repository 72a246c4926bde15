//! Finds the guest that this controller runs in, by the MAC addresses of its machine. The machine's UUID would
//! do as well, but only root may read it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use quorumfence_drivers::hypervisor::definition::mac_addresses;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{InstanceId, InstanceState};
use quorumfence_node_core::environment::Environment;
use tokio::task::spawn_blocking;

use super::Node;

/// The definitions that are known to have none of this machine's cards. Opening all takes a second in a large fleet.
#[derive(Debug, Clone, Default)]
pub(super) struct Excluded(Arc<Mutex<Examined>>);

#[derive(Debug, Default)]
struct Examined {
    addresses: Vec<String>,
    /// Shared with the state.
    definitions: BTreeMap<InstanceId, Arc<str>>,
}

/// Returns the running guest that has one of this machine's network cards.
pub(super) async fn find<E: Environment>(node: &Node<E>) -> Option<InstanceId> {
    let definitions = node.controller.replica().read(|state| {
        let running = state.instances().filter(|guest| guest.state == InstanceState::Running);
        Vec::from_iter(running.map(|guest| (guest.id, Arc::clone(&guest.definition))))
    });
    let key = node.cluster_key.clone();
    let excluded = node.assessor.observer.not_own_guests.clone();
    let search = move || {
        let mut examined = excluded.0.lock().unwrap_or_else(PoisonError::into_inner);
        examined.search(&key, &definitions, card_addresses(Path::new("/sys/class/net")))
    };
    spawn_blocking(search).await.ok().flatten()
}

/// Returns the addresses of the network cards in a directory such as `/sys/class/net`.
///
/// Interfaces without a device are left out: on a hypervisor, a macvtap has the address of its guest.
fn card_addresses(interfaces: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(interfaces).into_iter().flatten().flatten();
    let cards = entries.map(|entry| entry.path()).filter(|path| path.join("device").exists());
    cards.filter_map(|card| Some(std::fs::read_to_string(card.join("address")).ok()?.trim().into())).collect()
}

impl Examined {
    /// Returns the first guest whose sealed definition has one of these addresses.
    fn search(
        &mut self,
        key: &ClusterKey,
        guests: &[(InstanceId, Arc<str>)],
        addresses: Vec<String>,
    ) -> Option<InstanceId> {
        let mut known = std::mem::take(&mut self.definitions);
        if addresses != self.addresses {
            known.clear();
            self.addresses = addresses;
        }
        let mut found = None;
        for (id, sealed) in guests {
            if known.get(id) != Some(sealed) {
                // One that does not open is tried again, because the key may be repaired.
                let Ok(definition) = key.open_definition(*id, sealed) else { continue };
                if has_one_of(&definition, &self.addresses) {
                    found.get_or_insert(*id);
                    continue;
                }
            }
            self.definitions.insert(*id, Arc::clone(sealed));
        }
        found
    }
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
        let key = ClusterKey::from_bytes(&[1; 32]).unwrap();
        let guests = [(1, 'b'), (2, 'a')].map(|(number, last)| {
            let id = InstanceId([number; 16]);
            (id, key.compress_and_seal_definition(id, &guest(last)).into())
        });
        let mut examined = Examined::default();
        for _ in 0..2 {
            assert_eq!(examined.search(&key, &guests, addresses.clone()), Some(InstanceId([2; 16])));
        }

        let first = guests[0].0;
        let with_the_card = [(first, key.compress_and_seal_definition(first, &guest('a')).into())];
        assert_eq!(examined.search(&key, &with_the_card, addresses.clone()), Some(first));
        assert_eq!(examined.search(&key, &guests[..1], addresses), None);
        assert_eq!(examined.search(&key, &guests, vec!["52:54:00:00:00:0b".into()]), Some(first));
    }
}
