//! Turns the hosts and targets of a site file into requests: applies defaults, resolves secrets and finds duplicates.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;

use ipnet::IpNet;
use quorumfence_drivers::fencing::Registration;
use quorumfence_drivers::fencing::agent::{AGENT_OPTION, is_outlet};
use quorumfence_machine as machine;
use quorumfence_machine::address::without_brackets;
use quorumfence_node_client::operation::access::heartbeat_interval;
use quorumfence_proto::pb;
use quorumfence_proto::pb::site_host::{Addresses, Levels};

use crate::Secrets;
use crate::file::{Defaults, Device, Driver, Host, Name, Protocol, SecretRef, Target, Time};

/// Why a host has no request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The file is wrong.
    Invalid(String),
    /// Its BMC's address will come with its agent.
    NoAgent,
    /// Its agent reports no address that may be used.
    NoAddress(String),
}

impl From<String> for Obstacle {
    fn from(why: String) -> Self {
        Self::Invalid(why)
    }
}

/// Returns the request for a host. `known` is what the cluster has of it.
pub(crate) fn host(
    host: &Host,
    defaults: &Defaults,
    known: Option<&machine::Host>,
    secrets: &Secrets,
) -> Result<pb::SiteHost, Obstacle> {
    let devices = host.fencing.clone().or_else(|| defaults.bmc.as_ref().map(|_| vec![Device::default()]));
    let levels = devices.map(|devices| levels(devices, defaults.bmc.as_ref(), known, secrets)).transpose()?;
    Ok(pb::SiteHost {
        host: host.name.to_string(),
        segment: host.segment.as_ref().or(defaults.segment.as_ref()).map(Name::to_string).unwrap_or_default(),
        pings: host
            .ping
            .as_ref()
            .map(|list| Addresses { addresses: list.0.iter().map(|ping| without_brackets(ping).into()).collect() }),
        health_checks: host.health.clone().map(|list| Addresses { addresses: list.0 }),
        fencing: levels.map(|levels| Levels { levels }),
        compute_name: host.compute_name.clone(),
        whole_probes: true,
        // The BMC that comes from the defaults is no list of all devices.
        whole_fencing: host.fencing.is_some(),
    })
}

/// A device as it is sent to the cluster, and the level that the file names for it.
struct DeclaredDevice {
    level: Option<u32>,
    clear: pb::ClearDevice,
}

impl DeclaredDevice {
    fn is_outlet(&self) -> bool {
        is_outlet(&self.clear.options.iter().map(|option| (option.name.clone(), option.value.clone())).collect())
    }
}

fn levels(
    devices: Vec<Device>,
    bmc: Option<&Device>,
    known: Option<&machine::Host>,
    secrets: &Secrets,
) -> Result<Vec<pb::ClearLevel>, Obstacle> {
    let mut declared = Vec::new();
    for device in devices {
        let device = with_defaults(device, bmc);
        let mut clear = clear(&device, secrets)?;
        let address = match (&device.address, device.driver()) {
            (Some(address), _) => address.trim().into(),
            (None, Driver::Agent) => String::new(),
            (None, Driver::Ipmi | Driver::Redfish) => reported_address(&device, known)?,
        };
        clear.address = stored_address(device.driver(), &address)?;
        declared.push(DeclaredDevice { level: device.level, clear });
    }
    let mut levels = BTreeMap::<LevelKey, pb::ClearLevel>::new();
    for (level, DeclaredDevice { clear, .. }) in level_keys(&declared).into_iter().zip(declared) {
        let devices = &mut levels.entry(level).or_default().devices;
        if devices.iter().any(|other| switch(other) == switch(&clear)) {
            return Err(Obstacle::Invalid(format!("level {} has device {} twice", level.number, switch(&clear))));
        }
        devices.push(clear);
    }
    Ok(levels.into_values().collect())
}

/// The place of a level among those of one host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LevelKey {
    number: u32,
    /// Whether outlets without a level began it. No other device joins them, even if it names the same number: a BMC
    /// loses its power with the outlets, and could never confirm their Off.
    only_outlets: bool,
}

/// Returns the level of each device. One that names none gets the level after the previous device's, but an outlet joins
/// the other outlets: a host runs on any one of its power feeds, so all of them must be off (rule 4).
fn level_keys(devices: &[DeclaredDevice]) -> Vec<LevelKey> {
    let outlets = devices.iter().filter(|device| device.is_outlet());
    let first_named = outlets.filter_map(|outlet| outlet.level).min();
    let mut level_of_outlets = first_named.map(|number| LevelKey { number, only_outlets: false });
    let mut keys = Vec::new();
    let mut number = 0_u32;
    for device in devices {
        let joins_outlets = device.level.is_none() && device.is_outlet();
        if joins_outlets && let Some(key) = level_of_outlets {
            keys.push(key);
            continue;
        }
        number = device.level.unwrap_or(number.saturating_add(1));
        let key = LevelKey { number, only_outlets: joins_outlets };
        if joins_outlets {
            level_of_outlets = Some(key);
        }
        keys.push(key);
    }
    keys
}

/// Returns an address in the one spelling that the cluster stores.
fn stored_address(driver: Driver, address: &str) -> Result<String, String> {
    // The resolver would read 192.0.2.010 as 192.0.2.8.
    let host = address.split(':').next().unwrap_or(address);
    if host.contains('.') && host.chars().all(|c| c.is_ascii_digit() || c == '.') && host.parse::<IpAddr>().is_err() {
        return Err(format!("{address:?} is not an address; write four numbers without leading zeros"));
    }
    Registration::find(driver.name()).and_then(|driver| (driver.address)(address)).map_err(|error| error.to_string())
}

/// A device with another driver than the default one takes the account, but no options.
fn with_defaults(device: Device, bmc: Option<&Device>) -> Device {
    fn merged<T>(usual: Option<BTreeMap<String, T>>, own: Option<BTreeMap<String, T>>) -> Option<BTreeMap<String, T>> {
        Some(usual.into_iter().chain(own).flatten().collect())
    }
    let Some(mut bmc) = bmc.filter(|_| device.driver() != Driver::Agent).cloned() else { return device };
    if device.driver.is_some_and(|driver| driver != bmc.driver()) {
        (bmc.options, bmc.option_files, bmc.secrets) = (None, None, None);
    }
    Device {
        driver: device.driver.or(bmc.driver),
        network: device.network.or(bmc.network),
        user: device.user.or(bmc.user),
        password: device.password.or(bmc.password),
        options: merged(bmc.options, device.options),
        option_files: merged(bmc.option_files, device.option_files),
        secrets: merged(bmc.secrets, device.secrets),
        bind_identity: device.bind_identity.or(bmc.bind_identity),
        login_timeout: device.login_timeout.or(bmc.login_timeout),
        answer_timeout: device.answer_timeout.or(bmc.answer_timeout),
        off_timeout: device.off_timeout.or(bmc.off_timeout),
        ..device
    }
}

fn clear(device: &Device, secrets: &Secrets) -> Result<pb::ClearDevice, String> {
    let driver = device.driver();
    if (driver == Driver::Agent) != device.agent.is_some() {
        return Err("the driver 'agent' needs the key 'agent', and no other driver takes it".into());
    }
    let option = |name: &str, value| pb::DeviceOption { name: name.into(), value };
    let mut options =
        Vec::from_iter(device.options.iter().flatten().map(|(name, value)| option(name, value.0.clone())));
    options.extend(device.agent.clone().map(|agent| option(AGENT_OPTION, agent)));
    for (name, path) in device.option_files.iter().flatten() {
        options.push(option(name, secrets.file(path)?.trim().into()));
    }
    let sealed = device.secrets.iter().flatten().map(|(name, from)| Ok(option(name, secrets.resolve(Some(from))?)));
    let millis = |time: Option<Time>| time.map(|time| time.0.0);
    Ok(pb::ClearDevice {
        driver: pb::Driver::Named.into(),
        driver_name: driver.name().into(),
        address: String::new(),
        user: device.user.clone().map(|user| user.0).unwrap_or_default(),
        password: secrets.resolve(device.password.as_ref())?,
        options,
        secrets: sealed.collect::<Result<_, String>>()?,
        budget: Some(pb::Budget {
            login_ms: millis(device.login_timeout),
            answer_ms: millis(device.answer_timeout),
            off_ms: millis(device.off_timeout),
        }),
        bind_identity: device.bind_identity.unwrap_or(false),
    })
}

/// Returns the address of the host's BMC. An enrolled one wins over the agent's report: otherwise whoever takes a host
/// over could have the shared password sent to an address of their choice.
fn reported_address(device: &Device, known: Option<&machine::Host>) -> Result<String, Obstacle> {
    let network = device.network.as_deref().map(network).transpose()?;
    let mut enrolled = known.into_iter().flat_map(machine::Host::devices);
    if let Some(enrolled) = enrolled.find(|enrolled| enrolled.driver_name() == device.driver().name()) {
        return Ok(enrolled.address.clone());
    }
    let known = known.filter(|known| known.agent.is_some()).ok_or(Obstacle::NoAgent)?;
    let address = known.reported_bmc().ok_or_else(|| {
        Obstacle::NoAddress(
            "its agent reports no BMC address; give one, or see 'systemctl status quorumfence-bmc-address' on the host"
                .into(),
        )
    })?;
    if network.is_some_and(|network| !network.contains(&address)) {
        return Err(Obstacle::NoAddress(format!(
            "its agent reports the BMC address {address}, which is outside 'network'"
        )));
    }
    Ok(address.to_string())
}

fn network(text: &str) -> Result<IpNet, String> {
    text.parse().map_err(|_| format!("network {text:?} is malformed; write it like 192.0.2.0/24"))
}

/// Names what a device switches. One BMC has the same name over IPMI and over Redfish.
pub(crate) fn switch(device: &pb::ClearDevice) -> String {
    let address = [":623", ":443"].iter().find_map(|port| device.address.strip_suffix(port)).unwrap_or(&device.address);
    let has_plug = device.options.iter().any(|option| option.name == "plug");
    let chooses = |name: &str| match device.driver_name.as_str() {
        "agent" if has_plug => ["plug", "switch", "managed", "region", "zone", "project"].contains(&name),
        "agent" => true,
        _ => name == "system",
    };
    let value = |value: &str| {
        let last =
            Path::new(value).file_name().and_then(|last| last.to_str()).filter(|_| device.driver_name != "agent");
        value.parse::<u64>().map_or_else(|_| last.unwrap_or(value).into(), |number| number.to_string())
    };
    let options = device.options.iter().filter(|option| chooses(&option.name));
    let options = BTreeSet::from_iter(options.map(|option| format!(" {}={}", option.name, value(&option.value))));
    format!("{address}{}", String::from_iter(options)).trim().into()
}

/// Returns a sentence for each device and each ping address that two hosts have. A dead host whose address another
/// answers is never fenced.
pub(crate) fn shared_devices<'a>(hosts: impl Iterator<Item = (String, &'a pb::SiteHost)>) -> Vec<String> {
    let (mut owners, mut shared) = (BTreeMap::new(), Vec::new());
    for (place, host) in hosts {
        let devices = host.fencing.iter().flat_map(|fencing| &fencing.levels).flat_map(|level| &level.devices);
        let pings =
            host.pings.iter().flat_map(|pings| &pings.addresses).map(|address| format!("ping address {address}"));
        for name in devices.map(|device| format!("device {}", switch(device))).chain(pings) {
            let (owner, first) = owners.entry(name.clone()).or_insert((&host.host, place.clone()));
            if **owner != host.host {
                shared.push(format!("{place}: host {} has {name}, and so has host {owner} ({first})", host.host));
            }
        }
    }
    shared
}

/// Returns what [`switch`] calls each device that a host has, with the name that the cluster shows.
pub(crate) fn stored_switches(host: &machine::Host) -> impl Iterator<Item = (String, String)> {
    host.devices().map(|device| {
        let options = device.details.options.clone().into_iter().map(|(name, value)| pb::DeviceOption { name, value });
        let (driver_name, address) = (device.driver_name().into(), device.address.clone());
        (
            switch(&pb::ClearDevice { driver_name, address, options: options.collect(), ..Default::default() }),
            device.name(),
        )
    })
}

/// Returns the request for a notification target, without its id.
pub(crate) fn target(target: &Target, secrets: &Secrets) -> Result<pb::NotifySetRequest, String> {
    let topics = target.topics.clone().map(|list| list.0).unwrap_or_default();
    let request = pb::NotifySetRequest { mutation: None, id: target.name.to_string(), target: None, topics };
    let url = match (&target.url, &target.secret_url) {
        (Some(url), None) => url.clone(),
        (None, Some(SecretRef::Stored(_))) => {
            let Target { name, protocol, secret_url, topics, .. } = target.clone();
            let is_bare = *target == Target { name, protocol, secret_url, topics, ..Target::default() };
            return if is_bare { Ok(request) } else { Err("with a stored URL, only the topics can be given".into()) };
        }
        (None, reference @ Some(_)) => secrets.resolve(reference.as_ref())?,
        (Some(_), Some(_)) | (None, None) => return Err("give either url or secret_url".into()),
    };
    if matches!(target.secret, Some(SecretRef::Stored(_))) {
        return Err("its secret is stored together with its URL; give both, or only secret_url: {stored: true}".into());
    }
    let protocol =
        target.protocol.ok_or("it needs a protocol: webhook, slack, teams, google-chat, mail or heartbeat")?;
    let kind = match protocol {
        Protocol::Webhook | Protocol::Heartbeat => pb::TargetKind::Webhook,
        Protocol::Slack => pb::TargetKind::Slack,
        Protocol::Teams => pb::TargetKind::Teams,
        Protocol::GoogleChat => pb::TargetKind::GoogleChat,
        Protocol::Mail => pb::TargetKind::Mail,
    };
    let every = target.every.map(|every| every.0);
    let clear = pb::ClearTarget {
        kind: kind.into(),
        repeat_ms: target.repeat.map(|interval| interval.0.0),
        heartbeat_ms: heartbeat_interval(protocol == Protocol::Heartbeat, every).map_err(|failure| failure.message)?,
        url,
        secret: secrets.resolve(target.secret.as_ref())?,
        user: target.user.clone().map(|user| user.0).unwrap_or_default(),
        from: target.from.clone().unwrap_or_default(),
        to: target.to.clone().map(|list| list.0).unwrap_or_default(),
        ca_pem: target
            .ca_file
            .as_deref()
            .map(|path| secrets.file(path))
            .transpose()?
            .unwrap_or_default()
            .trim_end()
            .into(),
    };
    Ok(pb::NotifySetRequest { target: Some(clear), ..request })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::Site;

    fn hosts(text: &str) -> Vec<Result<pb::SiteHost, Obstacle>> {
        let (site, secrets) = (Site::parse(text).unwrap(), Secrets::parse("".into(), "bmc: s3cret").unwrap());
        let defaults = site.defaults.unwrap_or_default();
        site.hosts.unwrap().iter().map(|one| host(one, &defaults, None, &secrets)).collect()
    }

    #[test]
    fn defaults_fill_in_bmcs_and_never_reach_a_fence_agent() {
        let text = "defaults: {bmc: {user: fence, password: {secret: bmc}, options: {privilege: administrator}}}\nhosts:\n\
                    - {name: a, fencing: [{address: B1}, {driver: redfish, address: b1}, \
                    {level: 7, agent: fence_apc, address: p, options: {plug: 1}}, {level: 7, agent: fence_apc, address: q}]}\n\
                    - {name: b}\n";
        let [first, second] = &hosts(text)[..] else { panic!("two hosts") };
        let device =
            |one: &pb::ClearDevice| format!("{} {}:{} {}", one.address, one.user, one.password, one.options.len());
        let levels = first.as_ref().unwrap().fencing.iter().flat_map(|fencing| &fencing.levels);
        assert_eq!(
            Vec::from_iter(levels.map(|level| Vec::from_iter(level.devices.iter().map(device)).join(" + "))),
            ["b1:623 fence:s3cret 1", "b1:443 fence:s3cret 0", "p : 2 + q : 1"]
        );
        assert_eq!(*second, Err(Obstacle::NoAgent));
    }

    #[test]
    fn an_outlet_without_a_level_joins_the_other_outlets() {
        let outlet = |keys: &str| format!("{{agent: fence_apc, options: {{plug: 1}}, address: {keys}}}");
        let bmc = |address: &str| format!("{{agent: fence_ipmilan, address: {address}}}");
        for (devices, expected) in [
            ([bmc("a"), outlet("p"), outlet("q"), bmc("b")], "a, p + q, b"),
            ([outlet("p"), bmc("a"), outlet("q"), bmc("b")], "p + q, a, b"),
            ([outlet("p"), bmc("a"), outlet("q, level: 5"), outlet("r, level: 6")], "a, p + q, r"),
            ([outlet("p"), bmc("a"), outlet("q, level: 2"), bmc("b")], "a, p + q, b"),
            ([outlet("p"), outlet("q"), bmc("a, level: 1"), bmc("b")], "a, p + q, b"),
        ] {
            let host = hosts(&format!("hosts: [{{name: a, fencing: [{}]}}]", devices.join(", "))).remove(0).unwrap();
            let mut levels = Vec::new();
            for level in host.fencing.unwrap().levels {
                levels.push(Vec::from_iter(level.devices.into_iter().map(|device| device.address)).join(" + "));
            }
            assert_eq!(levels.join(", "), expected);
        }
    }

    #[test]
    fn a_device_of_two_hosts_is_found_in_any_spelling() {
        let outlet = |plug: &str| format!("{{level: 1, agent: fence_apc, address: p, options: {{plug: {plug}}}}}");
        let blade = |system: &str| format!("{{driver: redfish, address: c, options: {{system: {system}}}}}");
        for (one, other, is_shared) in [
            ("{address: bmc}".into(), "{address: 'BMC:623'}".into(), true),
            ("{address: bmc}".into(), "{driver: redfish, address: bmc}".into(), true),
            ("{address: 'bmc:6231'}".into(), "{address: 'bmc:6232'}".into(), false),
            (outlet("3"), outlet("03"), true),
            (outlet("3"), outlet("4"), false),
            (blade("1"), blade("/redfish/v1/Systems/1/"), true),
            (blade("1"), blade("2"), false),
        ] {
            let found = hosts(&format!("hosts: [{{name: a, fencing: [{one}]}}, {{name: b, fencing: [{other}]}}]"));
            let shared = shared_devices(found.iter().map(|host| (String::new(), host.as_ref().unwrap())));
            assert_eq!(shared.len(), usize::from(is_shared), "{one} {other}");
        }
    }

    #[test]
    fn a_network_holds_its_own_addresses_only() {
        let holds = |text: &str, address: &str| network(text).unwrap().contains(&address.parse::<IpAddr>().unwrap());
        assert!(
            holds("192.0.2.0/25", "192.0.2.127")
                && holds("2001:db8::/32", "2001:db8::1")
                && holds("0.0.0.0/0", "1.2.3.4")
        );
        assert!(!holds("192.0.2.0/25", "192.0.2.128") && !holds("192.0.2.0/24", "::ffff:192.0.2.1"));
        assert!(network("192.0.2.0/33").is_err() && network("192.0.2.0").is_err());
    }
}
