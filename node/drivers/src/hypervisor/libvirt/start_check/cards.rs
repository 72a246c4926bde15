//! Checks a guest's network cards, which libvirt's dry run must not see.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::Uplink;
use roxmltree::{Document, Node};

use super::super::networks::{Attachment, Link, Network, cards, taken_tap};
use super::super::session::ConnectionManager;
use super::{Check, judge, no, unknown, worst};
use crate::hypervisor::definition::child;

/// `uplinks` are those on the guest's own host.
pub(super) fn check(libvirt: &ConnectionManager, domain: Node<'_, '_>, uplinks: &BTreeMap<String, Uplink>) -> Check {
    if let Some(name) = taken_tap(domain) {
        return no(format!("the interface name {name} is taken"));
    }
    worst(cards(domain).flat_map(|card| [check_link(libvirt, card, uplinks), check_filters(libvirt, card)]))
}

fn check_link(libvirt: &ConnectionManager, card: Node<'_, '_>, uplinks: &BTreeMap<String, Uplink>) -> Check {
    let Some(attachment) = Attachment::of(card) else { return check_unmanaged_tap(card) };
    let name = match attachment {
        Attachment::Bridge(name) | Attachment::Interface(name) => name.into(),
        Attachment::Network(name) => match active_network(libvirt, card, name)?.link {
            Some(link) => link,
            None => return unknown(format!("the network {name} hands out devices, which are not checked")),
        },
    };
    let Some(link) = Link::find(&name) else { return no(format!("the interface {name} is missing")) };
    if link.is_port() {
        return no(format!("{name} is a port of a bridge or a bond, so no guest can be attached to it"));
    }
    let needed = uplinks.get(&attachment.name()).copied().unwrap_or(Uplink::Absent);
    // Only Open vSwitch knows the ports of its bridges, and their own interfaces are usually down.
    if needed == Uplink::Absent || link.may_be_open_vswitch() {
        return Ok(());
    }
    if !link.is_up() {
        return no(format!("{name} is down"));
    }
    match link.best_uplink(Link::has_carrier) {
        Uplink::Absent => no(format!("{name} has no uplink with a carrier")),
        Uplink::Veth if needed == Uplink::External => {
            unknown(format!("only virtual ports of {name} have a carrier, and those may lead to containers"))
        }
        Uplink::Veth | Uplink::External => check_mtu(card, &name, &link),
    }
}

/// The guest would start, so this is no refusal.
fn check_mtu(card: Node<'_, '_>, name: &str, link: &Link) -> Check {
    let wanted = child(card, "mtu").and_then(|mtu| mtu.attribute("size")?.parse::<u32>().ok());
    match wanted.zip(link.mtu()) {
        Some((wanted, own)) if own < wanted => {
            unknown(format!("{name} has an MTU of {own}, and would drop the guest's frames of {wanted}"))
        }
        Some(_) | None => Ok(()),
    }
}

fn check_unmanaged_tap(card: Node<'_, '_>) -> Check {
    if let Some(target) = child(card, "target")
        && target.attribute("managed") == Some("no")
        && let Some(name) = target.attribute("dev")
        && Link::find(name).is_none()
    {
        return no(format!("the interface {name} is missing"));
    }
    Ok(())
}

fn active_network(libvirt: &ConnectionManager, card: Node<'_, '_>, name: &str) -> Check<Network> {
    let (is_active, network) = judge(libvirt.ask(|connect| {
        let network = connect.lookup_network_by_name(name)?;
        Ok((network.is_active()?, Network::parse(&network.xml_desc(0)?)))
    }))?;
    if !is_active {
        return no(format!("the network {name} is not active"));
    }
    match child(card, "source").and_then(|source| source.attribute("portgroup")) {
        Some(group) if !network.portgroups.contains(group) => {
            no(format!("the network {name} lacks the portgroup {group}"))
        }
        Some(_) | None => Ok(network),
    }
}

/// Filters name further filters, and each is read once.
fn check_filters(libvirt: &ConnectionManager, card: Node<'_, '_>) -> Check {
    let mut wanted = filters_of(card);
    let mut seen = BTreeSet::new();
    while let Some(name) = wanted.pop() {
        if seen.insert(name.clone()) {
            let text = judge(libvirt.ask(|connect| connect.lookup_nwfilter_by_name(&name)?.xml_desc(0)))?;
            let filter = Document::parse(&text).or_else(|error| unknown(error.to_string()))?;
            wanted.extend(filters_of(filter.root_element()));
        }
    }
    Ok(())
}

fn filters_of(parent: Node<'_, '_>) -> Vec<String> {
    let references = parent.children().filter(|node| node.has_tag_name("filterref"));
    references.filter_map(|reference| reference.attribute("filter")).map(String::from).collect()
}
