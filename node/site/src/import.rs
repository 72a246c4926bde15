//! Importers: write a site file and its secrets from another tool's inventory, and list what they leave behind.

mod bmc;
mod cib;
mod instanceha;
mod ironic;
mod matching;
mod nodes;
mod pacemaker;
mod spreadsheet;
mod table;
#[cfg(test)]
mod tests;
mod tripleo;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use quorumfence_node_client::client::Client;
use quorumfence_node_client::{Exit, Failure};

use self::matching::Naming;
use crate::file::{Defaults, Device, Driver, Host, Name, Scalar, SecretRef, Segment, Site};
use crate::{Secrets, declaration};

/// Size limit of an inventory. Ironic's long listing takes several kilobytes for each node.
pub const INVENTORY_BYTES_MAX: u64 = 32 << 20;

/// The kind of an inventory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Source {
    /// A spreadsheet with one row for each host.
    Csv,
    /// The output of 'openstack baremetal node list --long -f json' or of Ironic's API, or Bifrost's inventory.
    Ironic,
    /// TripleO's instackenv.json, or the same as YAML.
    Instackenv,
    /// instanceha's fencing.yaml, or the Kubernetes Secret with it as stringData.
    Instanceha,
    /// The output of 'cibadmin --query'.
    Pacemaker,
}

/// The result of an import.
pub struct Imported {
    pub site: Site,
    /// The entries of the secrets file. One that is still to be filled in is empty.
    pub secrets: BTreeMap<String, String>,
    /// What was not carried over, or needs a look.
    pub remarks: Vec<String>,
}

impl fmt::Debug for Imported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Imported").field("remarks", &self.remarks).finish_non_exhaustive()
    }
}

/// A host as an importer found it.
struct Found {
    /// Where the inventory has it, such as `row 3`.
    place: String,
    /// Without its devices.
    host: Host,
    devices: Vec<FoundDevice>,
    /// What remarks call it, if the inventory has no name for it. Its host then has a provisional one.
    unnamed: Option<String>,
}

#[derive(Clone, Default, PartialEq)]
struct FoundDevice {
    /// Without its secrets.
    device: Device,
    /// The password and the secret options by name; `None` where the inventory hides one.
    secrets: BTreeMap<String, Option<String>>,
}

const PASSWORD: &str = "password";

/// How the provisional name of a node begins.
const PROVISIONAL: &str = "unnamed-node-";

/// Remarks with the hosts or rows that each applies to.
#[derive(Default)]
struct Remarks(Vec<(String, Vec<String>)>, BTreeMap<String, usize>);

impl Remarks {
    fn add(&mut self, about: &impl fmt::Display, remark: impl Into<String>) {
        let (remark, about) = (remark.into(), about.to_string());
        let at = *self.1.entry(remark.clone()).or_insert(self.0.len());
        if at == self.0.len() {
            self.0.push((remark, Vec::new()));
        }
        if self.0[at].1.last() != Some(&about) {
            self.0[at].1.push(about);
        }
    }

    /// Gives the remarks about a host to another name, or drops them.
    fn rename(&mut self, old: &Name, new: Option<&Name>) {
        let provisional = self.0.iter_mut().filter(|_| old.as_str().starts_with(PROVISIONAL));
        for (_, about) in provisional {
            if let Some(at) = about.iter().position(|name| name == old.as_str()) {
                about.splice(at..=at, new.map(Name::to_string));
            }
        }
    }

    /// Each stays on one line, whatever the inventory holds.
    fn lines(self) -> Vec<String> {
        let lines = self
            .0
            .into_iter()
            .filter(|(_, about)| !about.is_empty())
            .map(|(remark, about)| format!("{}: {remark}", about.join(", ")));
        lines.map(|line| line.replace(|c: char| c.is_control() || "\u{2028}\u{2029}".contains(c), " ")).collect()
    }
}

/// Reads an inventory, and a table of the passwords that it lacks. Hosts without a segment go into `segment`.
pub fn read(source: Source, path: &Path, passwords: Option<&Path>, segment: Name) -> Result<Imported, Failure> {
    let passwords = read_passwords(passwords)?;
    convert(source, &crate::read(path, INVENTORY_BYTES_MAX)?, passwords, segment, Naming::Inventory)
        .map_err(|causes| unusable(path, causes))
}

/// As [`read`], but a node whose name no agent has gets the name of the agent that reports its BMC's system UUID.
pub async fn read_matching(
    client: &mut Client,
    source: Source,
    path: &Path,
    passwords: Option<&Path>,
    segment: Name,
) -> Result<Imported, Failure> {
    let passwords = read_passwords(passwords)?;
    let text = crate::read(path, INVENTORY_BYTES_MAX)?;
    let provisional = convert(source, &text, passwords.clone(), segment.clone(), Naming::Provisional);
    let matches = matching::ask(client, &provisional.map_err(|causes| unusable(path, causes))?).await?;
    convert(source, &text, passwords, segment, Naming::Matched(&matches)).map_err(|causes| unusable(path, causes))
}

fn read_passwords(path: Option<&Path>) -> Result<Vec<spreadsheet::Account>, Failure> {
    let Some(path) = path else { return Ok(Vec::new()) };
    spreadsheet::passwords(&crate::read(path, crate::FILE_BYTES_MAX)?).map_err(|why| unusable(path, vec![why]))
}

fn unusable(path: &Path, causes: Vec<String>) -> Failure {
    Failure {
        causes,
        ..Failure::new(Exit::Usage, format!("{} cannot be imported, so nothing was written", path.display()))
    }
}

fn convert(
    source: Source,
    text: &str,
    mut passwords: Vec<spreadsheet::Account>,
    segment: Name,
    naming: Naming<'_>,
) -> Result<Imported, Vec<String>> {
    let mut remarks = Remarks::default();
    let reader = match source {
        Source::Csv => spreadsheet::read,
        Source::Ironic => ironic::read,
        Source::Instackenv => tripleo::read,
        Source::Instanceha => instanceha::read,
        Source::Pacemaker => pacemaker::read,
    };
    let found = reader(text, &mut remarks).map_err(|why| vec![why])?;
    let advice = if found.is_empty() { "; check --from" } else { "" };
    let found = Vec::from_iter(found.into_iter().filter_map(|node| Some((naming.name_of(&node, &mut remarks)?, node))));
    if found.is_empty() {
        return Err([vec![format!("it has no host that can be imported{advice}")], remarks.lines()].concat());
    }
    if source == Source::Instackenv && matches!(naming, Naming::Inventory) {
        remarks.add(&"all nodes", "the names are Ironic's; if the agents join under others, add --match-agents");
    }
    let (mut secrets, mut hosts) = (BTreeMap::new(), Vec::new());
    for (name, Found { place, mut host, devices, .. }) in found {
        let known_as = std::mem::replace(&mut host.name, name);
        let devices = (1..).zip(devices).map(|(number, device)| {
            let device = with_account(&known_as, device, &mut passwords);
            with_secrets(&host.name, number, device, &mut secrets, &mut remarks)
        });
        let fencing = Vec::from_iter(devices);
        if fencing.is_empty() {
            remarks.add(&host.name, "no fencing device; add one, or only a person can prove the host dead");
        }
        if host.ping.is_none() && host.health.is_none() {
            remarks.add(&"hosts without 'ping'", "add an address, or a host whose agent hangs is powered off");
        }
        hosts.push((place, Host { fencing: Some(fencing), ..host }));
    }
    passwords.sort_by_key(|account| account.row);
    for account in passwords.iter().filter(|account| !account.is_used) {
        remarks.add(&format_args!("row {} of the passwords", account.row), "no device needed it");
    }
    check(&hosts)?;
    let hosts = Vec::from_iter(hosts.into_iter().map(|(_, host)| host));
    let names = hosts.iter().map(|host| host.segment.as_ref().unwrap_or(&segment));
    let segments =
        BTreeMap::from_iter(names.map(|name| (name.as_str(), Segment { name: name.clone(), ..Segment::default() })));
    let segments = Some(segments.into_values().collect());
    let defaults =
        hosts.iter().any(|host| host.segment.is_none()).then_some(Defaults { segment: Some(segment), bmc: None });
    Ok(Imported {
        site: Site { segments, defaults, hosts: Some(hosts), ..Site::default() },
        secrets,
        remarks: remarks.lines(),
    })
}

/// Takes the account of a device that lacks its password from the table, which has the inventory's name of its host.
fn with_account(host: &Name, mut found: FoundDevice, passwords: &mut [spreadsheet::Account]) -> FoundDevice {
    let FoundDevice { device, secrets } = &mut found;
    if secrets.get(PASSWORD).map_or(device.driver() != Driver::Agent, Option::is_none) {
        let account = spreadsheet::account(passwords, host, device);
        device.user = account.as_ref().and_then(|account| account.user.clone()).map(Scalar).or(device.user.take());
        secrets.insert(PASSWORD.into(), account.map(|account| account.password.clone()));
    }
    found
}

/// Moves a device's secrets into the secrets file, and leaves references to them.
fn with_secrets(
    host: &Name,
    number: usize,
    FoundDevice { mut device, secrets: own }: FoundDevice,
    secrets: &mut BTreeMap<String, String>,
    remarks: &mut Remarks,
) -> Device {
    if device.driver() != Driver::Agent && device.user.is_none() {
        remarks.add(host, "its BMC has no user; add one");
    }
    for (name, value) in own {
        if value.is_none() {
            let advice = if name == PASSWORD { "give --passwords, or fill it in" } else { "fill it in" };
            remarks.add(host, format!("the inventory has no {name}; {advice} in the secrets file"));
        }
        let key = format!("{host}/{number}/{name}");
        secrets.insert(key.clone(), value.unwrap_or_default());
        if name == PASSWORD {
            device.password = Some(SecretRef::Secret(key));
        } else {
            device.secrets.get_or_insert_default().insert(name, SecretRef::Secret(key));
        }
    }
    device
}

/// Refuses malformed addresses, and hosts or devices that occur twice.
fn check(hosts: &[(String, Host)]) -> Result<(), Vec<String>> {
    let (mut mistakes, mut places, mut requests) = (Vec::new(), BTreeMap::new(), Vec::new());
    for (place, host) in hosts {
        if let Some(first) = places.insert(host.name.as_str(), place) {
            mistakes.push(format!("{place}: host {} is also in {first}", host.name));
        }
        let mut bare = host.clone();
        for device in bare.fencing.iter_mut().flatten() {
            (device.password, device.secrets) = (None, None);
        }
        match declaration::host(&bare, &Defaults::default(), None, &Secrets::default()) {
            Ok(request) => requests.push((place, request)),
            Err(declaration::Obstacle::Invalid(why)) => mistakes.push(format!("{place}: host {}: {why}", host.name)),
            Err(declaration::Obstacle::NoAgent | declaration::Obstacle::NoAddress(_)) => {}
        }
    }
    mistakes.extend(declaration::shared_devices(requests.iter().map(|(place, request)| ((*place).clone(), request))));
    if mistakes.is_empty() { Ok(()) } else { Err(mistakes) }
}

impl Found {
    fn new(place: String, name: Name, devices: impl IntoIterator<Item = FoundDevice>) -> Self {
        Self { place, host: Host { name, ..Host::default() }, devices: devices.into_iter().collect(), unnamed: None }
    }

    /// Returns the provisional name of the inventory's node with this number.
    fn provisional_name(number: usize) -> Name {
        Name::of(&format_args!("{PROVISIONAL}{number}"))
    }
}
