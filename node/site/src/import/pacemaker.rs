//! Importer for a Pacemaker CIB: its fencing resources and their levels.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_drivers::fencing::agent::{check_option_name, is_secret_option};
use roxmltree::{Document, Node};

use super::bmc::{Fields, flag};
use super::cib::{self, elements, id};
use super::{Found, FoundDevice, Remarks};
use crate::file::{Driver, Name};

/// Agents that speak IPMI, for which there is a native driver.
const IPMI: [&str; 8] = [
    "external/ipmi",
    "fence_ipmilan",
    "fence_ipmilanplus",
    "fence_idrac",
    "fence_ilo3",
    "fence_ilo4",
    "fence_ilo5",
    "fence_imm",
];

/// Agents that switch no power. A level proves as much without them.
const NO_POWER: [&str; 6] =
    ["fence_compute", "fence_evacuate", "fence_kdump", "fence_scsi", "fence_mpath", "fence_heuristics_ping"];

/// A fencing resource.
struct Resource {
    switches_power: bool,
    /// Its devices for each of its targets; none if it is not imported.
    devices: BTreeMap<String, Vec<FoundDevice>>,
}

/// The fencing levels of a CIB.
#[derive(Default)]
struct Topology<'a> {
    /// The resources of each level, by host and index.
    levels: BTreeMap<String, BTreeMap<u32, Vec<&'a str>>>,
    /// The hosts whose levels name each resource.
    users: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// The resources of levels that name their hosts by a pattern or an attribute.
    by_pattern: BTreeSet<&'a str>,
}

impl<'a> Topology<'a> {
    fn read(document: &'a Document<'a>, remarks: &mut Remarks) -> Self {
        let mut topology = Self::default();
        for level in elements(document, "fencing-level") {
            let ids = level.attribute("devices").unwrap_or_default().split(',').map(str::trim);
            let index = level.attribute("index").and_then(|index| index.parse().ok());
            let Some((host, index)) = level.attribute("target").zip(index) else {
                remarks.add(&id(level), "this level names no single host, so it and its devices are not imported");
                topology.by_pattern.extend(ids);
                continue;
            };
            for id in ids {
                topology.levels.entry(host.to_ascii_lowercase()).or_default().entry(index).or_default().push(id);
                topology.users.entry(id).or_default().insert(host);
            }
        }
        topology
    }
}

fn is_fencing(node: &Node<'_, '_>) -> bool {
    node.attribute("class") == Some("stonith")
}

pub(super) fn read(text: &str, remarks: &mut Remarks) -> Result<Vec<Found>, String> {
    let document = cib::parse(text)?;
    let topology = Topology::read(&document, remarks);
    let disabled = cib::disabled(&document);
    let mut resources = BTreeMap::new();
    for node in elements(&document, "primitive").filter(is_fencing) {
        let is_disabled = node.ancestors().any(|ancestor| disabled.contains(&ancestor));
        resources.insert(id(node), resource(node, is_disabled, &topology, remarks));
    }
    for template in elements(&document, "template").filter(is_fencing) {
        remarks.add(&id(template), "resources that use this template are not imported");
    }
    let mut hosts = BTreeMap::<String, Vec<&str>>::new();
    for host in cib::node_names(&document, remarks).into_iter().chain(topology.levels.keys().cloned()) {
        hosts.entry(host).or_default();
    }
    for (id, resource) in &resources {
        for host in resource.devices.keys() {
            hosts.entry(host.clone()).or_default().push(id);
        }
    }
    let mut found = Vec::new();
    for (host, own) in hosts {
        let name: Name = host.parse().map_err(|error| format!("node {host:?}: {error}"))?;
        let own = own.into_iter();
        let levels: Vec<Vec<&str>> = match topology.levels.get(&host) {
            Some(levels) => levels.values().cloned().collect(),
            None => {
                without_topology(&resources, own.clone().filter(|id| !topology.by_pattern.contains(id)), &name, remarks)
            }
        };
        for unused in own.filter(|id| !levels.iter().flatten().any(|used| used == id)) {
            remarks.add(&name, format!("{unused} is in none of its levels, and is not imported"));
        }
        let levels = Vec::from_iter(levels.iter().filter_map(|ids| level(&resources, ids, &name, remarks)));
        let devices = (1..).zip(levels).flat_map(|(number, devices)| {
            devices.into_iter().map(move |mut one| {
                one.device.level = Some(number);
                one
            })
        });
        found.push(Found::new(format!("node {host}"), name, devices));
    }
    remarks.add(&"all nodes", "remove those that are no hypervisors, and stop Pacemaker's fencing before you arm");
    Ok(found)
}

/// Without levels, Pacemaker is content with any one device. Outlets may be two power feeds, so here they share a level.
fn without_topology<'a>(
    resources: &BTreeMap<&str, Resource>,
    ids: impl Iterator<Item = &'a str>,
    host: &Name,
    remarks: &mut Remarks,
) -> Vec<Vec<&'a str>> {
    let is_agent =
        |id: &&str| resources[id].devices[host.as_str()].iter().any(|one| one.device.driver() == Driver::Agent);
    let (agents, bmcs): (Vec<&str>, Vec<&str>) = ids.partition(is_agent);
    if agents.len() > 1 {
        remarks.add(
            host,
            format!(
                "{} share a level, since they may be its power feeds; split it if each alone is enough",
                agents.join(" and ")
            ),
        );
    }
    bmcs.into_iter().map(|id| vec![id]).chain([agents]).collect()
}

/// Returns a level's devices, or none if one is missing: the others may switch only one of two power feeds.
fn level(
    resources: &BTreeMap<&str, Resource>,
    ids: &[&str],
    host: &Name,
    remarks: &mut Remarks,
) -> Option<Vec<FoundDevice>> {
    let mut level = Vec::new();
    for id in ids.iter().filter(|id| resources.get(**id).is_none_or(|resource| resource.switches_power)) {
        let Some(devices) = resources.get(id).and_then(|resource| resource.devices.get(host.as_str())) else {
            remarks.add(host, format!("the level with {} is not imported, because {id} is not", ids.join(" and ")));
            return None;
        };
        // Older setups have one resource that switches an outlet off, and another that switches it on.
        level.extend(Vec::from_iter(devices.iter().filter(|device| !level.contains(*device)).cloned()));
    }
    Some(level).filter(|level| !level.is_empty())
}

fn resource(node: Node<'_, '_>, is_disabled: bool, topology: &Topology<'_>, remarks: &mut Remarks) -> Resource {
    let id = id(node);
    let agent = node.attribute("type").unwrap_or_default();
    let switches_power = !NO_POWER.contains(&agent);
    let mut sets =
        node.children().filter(|child| child.has_tag_name("instance_attributes")).flat_map(|set| set.descendants());
    let devices = if !switches_power {
        Err(format!("{agent} switches no power"))
    } else if is_disabled {
        Err("it is disabled".into())
    } else if sets.any(|inner| inner.has_tag_name("rule") || inner.has_attribute("id-ref")) {
        Err("its parameters depend on rules or references".into())
    } else {
        let (fields, overridden) = cib::attributes(node, "instance_attributes");
        for name in overridden {
            remarks
                .add(&id, format!("{name} has several values; as in Pacemaker, the first of the highest score counts"));
        }
        devices(id, agent, fields, topology.users.get(id), remarks)
    };
    let devices = devices.inspect_err(|why| remarks.add(&id, format!("not imported: {why}")));
    Resource { switches_power, devices: devices.unwrap_or_default() }
}

fn devices(
    id: &str,
    agent: &str,
    mut fields: Fields,
    users: Option<&BTreeSet<&str>>,
    remarks: &mut Remarks,
) -> Result<BTreeMap<String, Vec<FoundDevice>>, String> {
    let words = |text: Option<String>, gaps: &[char]| -> Vec<String> {
        text.unwrap_or_default().split(gaps).filter(|word| !word.is_empty()).map(String::from).collect()
    };
    let mut plugs = BTreeMap::new();
    for entry in words(fields.take(&["pcmk_host_map"]), &[';', ' ']) {
        let (host, outlets) = entry.split_once([':', '=']).ok_or("its pcmk_host_map is malformed")?;
        plugs.insert(host.to_owned(), outlets.to_owned());
    }
    let listed = words(fields.take(&["pcmk_host_list", "hostname"]), &[',', ';', ' ']);
    let mut hosts = BTreeSet::from_iter(listed.into_iter().chain(plugs.keys().cloned()));
    let is_unlisted = hosts.is_empty();
    if is_unlisted {
        let users = users.ok_or("neither pcmk_host_list, nor pcmk_host_map, nor a level names its hosts")?;
        hosts.extend(users.iter().map(ToString::to_string));
    }
    let argument = fields.take(&["pcmk_host_argument"]).filter(|name| name != "port").unwrap_or_else(|| "plug".into());
    let fixed = fields.take(&["plug", "port"]);
    let base = device(id, agent, &mut fields, remarks)?;
    fields.list_rest(&id, remarks);
    if base.device.driver() != Driver::Agent && hosts.len() > 1 {
        return Err("one BMC cannot switch several hosts".into());
    }
    if is_unlisted && fixed.is_some() && hosts.len() > 1 {
        return Err("the levels of several hosts name it, and it has one plug".into());
    }
    if is_unlisted {
        remarks.add(&id, "it lists no host, so it is given to those whose levels name it");
    }
    let of_host = |host: String| {
        let devices = if base.device.driver() != Driver::Agent || (argument == "none" && fixed.is_none()) {
            vec![base.clone()]
        } else {
            let (outlets, name) = (
                fixed.as_ref().or(plugs.get(&host)).unwrap_or(&host),
                if fixed.is_some() { "plug" } else { &argument },
            );
            outlets.split(',').map(|outlet| base.clone().option(name, Some(outlet.trim().into()))).collect()
        };
        (host.to_ascii_lowercase(), devices)
    };
    Ok(hosts.into_iter().map(of_host).collect())
}

fn device(id: &str, agent: &str, fields: &mut Fields, remarks: &mut Remarks) -> Result<FoundDevice, String> {
    let driver = match agent {
        "fence_redfish" => Driver::Redfish,
        _ if IPMI.contains(&agent) => Driver::Ipmi,
        "fence_sbd" | "fence_watchdog" => return Err(format!("{agent} relies on a watchdog, and reads no power")),
        _ if agent.starts_with("fence_") => Driver::Agent,
        _ => return Err(format!("{agent} is no ClusterLabs fence agent")),
    };
    let address = fields.take(&["ip", "ipaddr"]);
    if address.is_none() && driver != Driver::Agent {
        return Err("it has no address".into());
    }
    // A password that a script prints is not in the CIB.
    let scripted = fields.take(&["password_script", "passwd_script"]).map(|_| "lrm://".into());
    let is_file = fields.take(&["passwd_method"]).is_some_and(|method| method == "file");
    let password = fields.take(&["password", "passwd"]).filter(|_| !is_file).or(scripted);
    let mut found = FoundDevice::new(driver, address, fields.take(&["ipport"]))
        .account(fields.take(&["username", "login", "userid"]), password)
        .off_timeout(fields, "power_timeout");
    match driver {
        Driver::Ipmi if fields.0.contains_key("target") => Err("it is behind an IPMI bridge".into()),
        Driver::Ipmi => {
            fields.take(&["lanplus", "interface"]);
            found.ipmi(fields.take(&["privlvl", "priv"]), fields.take(&["cipher"]), fields.take(&["hexadecimal_kg"]))
        }
        Driver::Redfish => {
            let verifies = fields.take(&["ssl_insecure"]).and_then(|insecure| flag(&insecure)) != Some(true);
            Ok(found.option("system", fields.take(&["systems_uri"])).verify(&verifies.to_string(), &id, remarks))
        }
        Driver::Agent => {
            found.device.agent = Some(agent.into());
            remarks.add(&agent, "install it on every controller, and add it to fence_agents");
            let is_option = |name: &String, value: &mut String| {
                !name.starts_with("pcmk_")
                    && check_option_name(name).is_ok()
                    && (value == "0" || flag(value) != Some(false))
            };
            for (name, value) in Vec::from_iter(fields.0.extract_if(.., is_option)) {
                found = if is_secret_option(&name) {
                    found.secret(&name, Some(value))
                } else {
                    found.option(&name, Some(value))
                };
            }
            Ok(found)
        }
    }
}
