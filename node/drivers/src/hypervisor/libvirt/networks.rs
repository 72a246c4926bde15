//! Guests' networks on this host: the link behind each, whether that leads to other hosts, and announcing a guest on it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use quorumfence_machine::Uplink;
use roxmltree::{Document, Node};
use virt::connect::Connect;
use virt::domain::Domain as Guest;
use virt::error::Error;

use super::Failure;
use super::session::none_if_unsupported;
use crate::hypervisor::definition::{child, devices, document_of_any_length};

/// Ten rounds take 40 s, which outlasts the time in which a bridge with the spanning tree protocol forwards nothing.
const ANNOUNCE: &str = r#"{"execute":"announce-self","arguments":{"initial":50,"max":8000,"rounds":10,"step":1000}}"#;

/// libvirt's networks, by name.
pub(super) type Networks = BTreeMap<String, Network>;

#[derive(Debug, Clone, Default)]
pub(super) struct Network {
    /// The bridge, or the interface, that guests are attached to.
    pub(super) link: Option<String>,
    pub(super) portgroups: BTreeSet<String>,
}

impl Network {
    pub(super) fn parse(xml: &str) -> Self {
        let Ok(document) = Document::parse(xml) else { return Self::default() };
        let network = document.root_element();
        let bridge = child(network, "bridge").and_then(|bridge| bridge.attribute("name"));
        let interface = child(network, "forward").and_then(|forward| child(forward, "interface")?.attribute("dev"));
        let groups = network.children().filter(|node| node.has_tag_name("portgroup"));
        let portgroups = groups.filter_map(|group| group.attribute("name")).map(String::from).collect();
        Self { link: bridge.or(interface).map(String::from), portgroups }
    }
}

pub(super) fn list(connect: &Connect) -> Result<Networks, Error> {
    let all = none_if_unsupported(connect.list_all_networks(0))?;
    all.iter().map(|network| Ok((network.name()?, Network::parse(&network.xml_desc(0)?)))).collect()
}

/// What a network card is attached to.
pub(super) enum Attachment<'a> {
    Network(&'a str),
    Bridge(&'a str),
    Interface(&'a str),
}

impl<'a> Attachment<'a> {
    pub(super) fn of(card: Node<'a, '_>) -> Option<Self> {
        let source = child(card, "source")?;
        match card.attribute("type")? {
            "network" => source.attribute("network").map(Self::Network),
            "bridge" => source.attribute("bridge").map(Self::Bridge),
            "direct" => source.attribute("dev").map(Self::Interface),
            _ => None,
        }
    }

    /// Returns its key in the uplinks of a record.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Network(name) => format!("network {name}"),
            Self::Bridge(name) => format!("bridge {name}"),
            Self::Interface(name) => format!("interface {name}"),
        }
    }
}

pub(super) fn cards<'a, 'input>(domain: Node<'a, 'input>) -> impl Iterator<Item = Node<'a, 'input>> {
    devices(domain).filter(|device| device.has_tag_name("interface"))
}

/// Returns how the networks of a guest leave this host. A cable that is pulled counts, so that the need stays known.
/// `known` saves reading a bridge again for each of its guests.
pub(super) fn uplinks_of(
    definition: &str,
    networks: &Networks,
    known: &mut BTreeMap<String, Option<UplinkReading>>,
) -> BTreeMap<String, Uplink> {
    let mut uplinks = BTreeMap::new();
    let Ok(document) = document_of_any_length(definition) else { return uplinks };
    for attachment in cards(document.root_element()).filter_map(Attachment::of) {
        let link = match attachment {
            Attachment::Network(name) => networks.get(name).and_then(|network| network.link.as_deref()),
            Attachment::Bridge(link) | Attachment::Interface(link) => Some(link),
        };
        let read = || Some(UplinkReading::of(&Link::find(link?)?));
        if let Some(reading) = known.entry(attachment.name()).or_insert_with(read) {
            uplinks.insert(attachment.name(), reading.kind);
        }
    }
    uplinks
}

/// The way of one network to other hosts.
#[derive(Debug, Clone, Copy)]
pub(super) struct UplinkReading {
    kind: Uplink,
    /// Whether no port of that kind has a carrier.
    pub(super) is_lost: bool,
}

impl UplinkReading {
    fn of(link: &Link) -> Self {
        let kind = link.best_uplink(|_| true);
        let working = if link.is_up() { link.best_uplink(Link::has_carrier) } else { Uplink::Absent };
        // Only Open vSwitch knows the ports of its bridges, and their own interfaces are usually down.
        Self { kind, is_lost: working < kind && !link.may_be_open_vswitch() }
    }
}

/// A network interface of this host, as sysfs shows it.
pub(super) struct Link(PathBuf);

impl Link {
    pub(super) fn find(name: &str) -> Option<Self> {
        let path = Path::new("/sys/class/net").join(name);
        if !name.contains('/') && path.join("ifindex").exists() { Some(Self(path)) } else { None }
    }

    fn read(&self, attribute: &str) -> Option<String> {
        Some(fs::read_to_string(self.0.join(attribute)).ok()?.trim().into())
    }

    /// The kernel refuses to say anything about the carrier of an interface that is down.
    pub(super) fn is_up(&self) -> bool {
        self.read("carrier").is_some()
    }

    pub(super) fn has_carrier(&self) -> bool {
        self.read("carrier").as_deref() == Some("1")
    }

    /// Returns whether it is a port of a bridge or a bond, which then gets all of its frames.
    pub(super) fn is_port(&self) -> bool {
        ["brport", "bonding_slave"].iter().any(|folder| self.0.join(folder).exists())
    }

    pub(super) fn mtu(&self) -> Option<u32> {
        self.read("mtu")?.parse().ok()
    }

    pub(super) fn may_be_open_vswitch(&self) -> bool {
        Self::find("ovs-system").is_some() && self.as_uplink() != Uplink::External
    }

    /// Returns the best of a bridge's ports that count. Any other interface is its own uplink.
    pub(super) fn best_uplink(&self, counts: impl Fn(&Self) -> bool) -> Uplink {
        let ports = match fs::read_dir(self.0.join("brif")) {
            Ok(ports) => Vec::from_iter(ports.flatten().filter_map(|port| Self::find(port.file_name().to_str()?))),
            Err(_) => vec![Self(self.0.clone())],
        };
        ports.iter().filter(|port| counts(port)).map(Self::as_uplink).max().unwrap_or(Uplink::Absent)
    }

    fn as_uplink(&self) -> Uplink {
        // A tap leads to a guest.
        if self.0.join("tun_flags").exists() {
            return Uplink::Absent;
        }
        // Cards have a device, and bonds, VLANs and tunnels have a type.
        let has_type = self.read("uevent").is_some_and(|facts| facts.contains("DEVTYPE="));
        if has_type || self.0.join("device").exists() { Uplink::External } else { Uplink::Veth }
    }
}

/// Returns a name that a guest wants for a new tap, and that is taken here.
pub(super) fn taken_tap<'a>(domain: Node<'a, '_>) -> Option<&'a str> {
    // The tap of any other type may be made beforehand.
    let attached = cards(domain).filter(|card| Attachment::of(*card).is_some());
    let names = attached.filter_map(|card| child(card, "target")?.attribute("dev"));
    // libvirt chooses such names anew.
    let mut fixed = names.filter(|name| !["vnet", "macvtap", "macvlan"].iter().any(|prefix| name.starts_with(prefix)));
    fixed.find(|name| Link::find(name).is_some_and(|tap| tap.has_carrier()))
}

/// libvirt would refuse such a start too, but would then remove the filter of the guest that has the tap.
pub(super) fn require_free_taps(definition: &str) -> Result<(), Failure> {
    match taken_tap(document_of_any_length(definition)?.root_element()) {
        Some(name) => Err(Failure::Refused(format!("the interface name {name} is taken"))),
        None => Ok(()),
    }
}

/// Has QEMU send frames from a guest's MAC addresses, so that switches learn its new port.
pub(super) fn announce(guest: &Guest, definition: &str) -> Result<(), Failure> {
    if cards(document_of_any_length(definition)?.root_element()).next().is_some() {
        guest.qemu_monitor_command(ANNOUNCE, 0)?;
    }
    Ok(())
}
