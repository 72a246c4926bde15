//! Importer for a spreadsheet of hosts, and reader of the table of passwords.

use super::bmc::system_in;
use super::table::{self, Column, Row};
use super::{Found, FoundDevice, PASSWORD, Remarks};
use crate::file::{Device, Driver, Host, List, Name};
use quorumfence_machine::address::split;

const HOST: Column = ("host", &["host", "hostname", "name", "node", "nodename", "server", "servername", "hypervisor"]);
const USER: Column = (
    "user",
    &["user", "username", "login", "bmcuser", "bmcusername", "ipmiuser", "ipmiusername", "ilouser", "idracuser"],
);
const SECRET: Column =
    (PASSWORD, &["password", "passwd", "pass", "bmcpassword", "ipmipassword", "ilopassword", "idracpassword"]);

/// A column "IP" or "address" could be the host's or the BMC's, so it is neither.
const COLUMNS: [Column; 10] = [
    HOST,
    (
        "bmc",
        &["bmc", "bmcaddress", "bmcip", "ipmi", "ipmiaddress", "ipmiip", "ilo", "iloip", "idrac", "idracip", "oobip"],
    ),
    ("port", &["port", "bmcport", "ipmiport"]),
    ("redfish system", &["redfishsystem", "redfishsystemid"]),
    ("driver", &["driver", "bmcdriver", "protocol"]),
    USER,
    SECRET,
    ("segment", &["segment"]),
    ("ping", &["ping", "hostip", "hostaddress"]),
    ("health", &["health"]),
];

/// What people write into a cell that they cannot fill in.
const PLACEHOLDERS: [&str; 8] = ["-", "?", "n/a", "na", "none", "tba", "tbd", "unknown"];

/// What a spreadsheet shows for a formula that failed, as a password that begins with `=` does.
const FORMULA_ERRORS: [&str; 5] = ["#NAME?", "#VALUE!", "#REF!", "#N/A", "#DIV/0!"];

/// A row of the table of passwords.
#[derive(Clone)]
pub(super) struct Account {
    pub(super) row: u64,
    /// A host's name, a device's address, or `*`.
    key: String,
    pub(super) user: Option<String>,
    pub(super) password: String,
    pub(super) is_used: bool,
}

pub(super) fn read(text: &str, remarks: &mut Remarks) -> Result<Vec<Found>, String> {
    let table = table::read(text, &COLUMNS)?;
    table.ignored.iter().for_each(|(place, why)| remarks.add(place, *why));
    let mut found = Vec::new();
    for row in table.rows {
        let place = format!("row {}", row.number);
        // A note or a total below the table.
        let is_text = row.cells.get("host").is_none_or(|host| host.parse::<Name>().is_err());
        if row.cells.keys().all(|column| *column == "host") && (is_text || table.columns.len() > 1) {
            remarks.add(&place, "not imported, because it has no value beside the host's name");
            continue;
        }
        found.push(host(row, place.clone(), remarks).map_err(|why| format!("{place}: {why}"))?);
    }
    Ok(found)
}

fn host(mut row: Row, place: String, remarks: &mut Remarks) -> Result<Found, String> {
    let password = password(&mut row)?;
    let mut take = |column: &str| row.cells.remove(column);
    let name: Name = take("host").ok_or("it names no host")?.parse().map_err(|error| format!("host: {error}"))?;
    if password.as_ref().is_some_and(|password| password.trim() != password) {
        remarks.add(&name, "the password has blanks around it, which are kept");
    }
    let driver = take("driver").map(|driver| driver.parse()).transpose().map_err(|why| format!("driver: {why}"))?;
    if driver == Some(Driver::Agent) {
        return Err("a fence agent needs options; add it to the site file".into());
    }
    let address = take("bmc").filter(|cell| !PLACEHOLDERS.contains(&cell.to_ascii_lowercase().as_str()));
    let is_url = address.as_deref().is_some_and(is_redfish_url);
    if address.is_none() {
        remarks.add(&name, "no BMC address, so the one that its agent reports will be used");
    } else if is_url && driver.is_none() {
        remarks.add(&name, "the BMC is a URL, so it is taken for Redfish over HTTPS");
    }
    let driver = driver.unwrap_or(if is_url { Driver::Redfish } else { Driver::Ipmi });
    if let Some(path) = address.as_deref().and_then(|address| unused_path(address, driver)) {
        remarks.add(&name, format!("the path /{path} of its BMC's URL is not carried over"));
    }
    let system = take("redfish system");
    if system.is_some() && driver != Driver::Redfish {
        return Err("only a Redfish BMC has a System; give the driver redfish".into());
    }
    // A spreadsheet may show the port 623 as 623.0.
    let port = take("port").map(|port| {
        port.split_once(['.', ','])
            .filter(|(_, rest)| rest.chars().all(|c| c == '0'))
            .map_or(&*port, |(whole, _)| whole)
            .into()
    });
    let device = FoundDevice::new(driver, address, port).account(take("user"), password).option("system", system);
    let list = |cell: String| {
        List(cell.split([' ', ',', ';', '\n']).filter(|word| !word.is_empty()).map(Into::into).collect())
    };
    let segment =
        take("segment").map(|segment| segment.parse()).transpose().map_err(|error| format!("segment: {error}"))?;
    let host =
        Host { name, segment, ping: take("ping").map(list), health: take("health").map(list), ..Host::default() };
    Ok(Found { place, host, devices: vec![device], unnamed: None })
}

fn is_redfish_url(address: &str) -> bool {
    (address.contains("://") && !address.starts_with("ipmi")) || address.contains("/redfish/")
}

/// Returns the path of a URL, unless the driver finds the same by itself or takes it as its System.
fn unused_path(url: &str, driver: Driver) -> Option<&str> {
    let without_scheme = url.split_once("://").map_or(url, |(_, rest)| rest);
    let without_query = without_scheme.split(['?', '#']).next()?;
    let path = without_query.split_once('/')?.1.trim_end_matches('/');
    let is_root = ["", "redfish", "redfish/v1", "redfish/v1/Systems"].contains(&path);
    let is_system = driver == Driver::Redfish && system_in(url).is_some();
    (!is_root && !is_system).then_some(path)
}

/// Refuses what a spreadsheet makes of a long number, such as 1.23457E+11: the digits are lost, and BMCs lock accounts.
fn password(row: &mut Row) -> Result<Option<String>, String> {
    let password = row.cells.remove(PASSWORD).filter(|text| text.chars().any(|c| c != '*'));
    if password.as_ref().is_some_and(|text| FORMULA_ERRORS.contains(&text.as_str())) {
        return Err(
            "the spreadsheet has taken the password for a formula; format the column as text and type it again".into(),
        );
    }
    if password.as_ref().is_some_and(|text| text.contains("E+") && text.replace(',', ".").parse::<f64>().is_ok()) {
        return Err(
            "the spreadsheet has turned the password into a number; format the column as text and type it again".into(),
        );
    }
    Ok(password)
}

/// Reads a table with the columns host and password, and optionally user. The result is sorted by key.
pub(super) fn passwords(text: &str) -> Result<Vec<Account>, String> {
    let (mut accounts, mut rows) = (Vec::new(), std::collections::BTreeMap::new());
    for mut row in table::read(text, &[HOST, USER, SECRET])?.rows {
        let number = row.number;
        let password = password(&mut row).map_err(|why| format!("row {number}: {why}"))?;
        let (key, password) = row
            .cells
            .remove("host")
            .zip(password)
            .ok_or_else(|| format!("row {number} needs a host and a password"))?;
        let key = key.to_ascii_lowercase();
        if let Some(first) = rows.insert(key.clone(), number) {
            return Err(format!("row {number} is for the same host as row {first}"));
        }
        accounts.push(Account { row: number, key, user: row.cells.remove("user"), password, is_used: false });
    }
    accounts.sort_by(|one, other| one.key.cmp(&other.key));
    Ok(accounts)
}

/// Returns a device's account: by its address or, for a BMC, by its host or the row `*`.
pub(super) fn account<'a>(accounts: &'a mut [Account], host: &Name, device: &Device) -> Option<&'a Account> {
    let address = device.address.clone().unwrap_or_default().to_ascii_lowercase();
    let keys = [&address, split(&address).0, host.as_str(), "*"];
    let keys = if device.driver() == Driver::Agent { &keys[..2] } else { &keys };
    let at = keys.iter().find_map(|key| accounts.binary_search_by(|account| account.key.as_str().cmp(key)).ok())?;
    accounts[at].is_used = true;
    Some(&accounts[at])
}
