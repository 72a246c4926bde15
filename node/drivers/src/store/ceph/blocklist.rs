//! Ceph's blocklist, as a controller uses it.
//!
//! An entry cannot be renewed: a second `add` keeps the first end. But an address can have two, a plain one and a range,
//! so one can cover it while the other is replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use async_trait::async_trait;
use quorumfence_machine::{CephAccess, CephPool};
use rustix::io::Errno;
use serde::Deserialize;
use serde_json::{Value, json};
use time::OffsetDateTime;

use super::client::{LOGIN_TIMEOUT, Login, ip_of, monitors_silent};
use super::connection::Process;
use crate::order::{BlocklistSession, Blocklists, Listing};

/// Ten years.
const LIFE_SECONDS: f64 = 315_360_000.0;

/// An entry that ends sooner than this is no proof.
const YEARS_MIN: i32 = 3;

/// The clusters that this machine's `ceph.conf` and keyrings lead to.
#[derive(Debug, Clone, Copy)]
pub struct CephBlocklists;

struct Session {
    process: Process,
    user: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    Plain,
    Range,
}

/// One document of `osd blocklist ls`. Older releases print two lists in a row, and newer ones an object with both.
#[derive(Deserialize)]
#[serde(untagged)]
enum Document {
    List(Vec<Row>),
    Lists(BTreeMap<String, Vec<Row>>),
}

/// The parts of `fs dump` that name metadata servers.
#[derive(Deserialize)]
struct FileSystems {
    standbys: Vec<MetadataServer>,
    filesystems: Vec<FileSystem>,
}

#[derive(Deserialize)]
struct FileSystem {
    mdsmap: MdsMap,
}

#[derive(Deserialize)]
struct MdsMap {
    info: BTreeMap<String, MetadataServer>,
}

#[derive(Deserialize)]
struct MetadataServer {
    addr: String,
    /// Present once the monitors miss it.
    laggy_since: Option<String>,
}

/// One row of `osd blocklist ls`.
#[derive(Deserialize)]
struct Row {
    addr: Option<String>,
    range: Option<String>,
    until: String,
}

#[async_trait]
impl Blocklists for CephBlocklists {
    async fn open(&self, access: &CephAccess) -> Result<Box<dyn BlocklistSession>, String> {
        let mut process = Process::spawn().map_err(|error| format!("the Ceph client cannot be started: {error}"))?;
        let pool = CephPool { user: access.user.clone(), ..CephPool::default() };
        let login = Login { pool, key: None, is_for_monitors: true };
        let answer = process.ask::<String>(&login, LOGIN_TIMEOUT).await.unwrap_or_else(|| Err(monitors_silent()));
        let fsid = answer.map_err(|reading| reading.problem)?;
        if fsid != access.fsid {
            return Err(format!("its ceph.conf leads to cluster {fsid}, and the segment names {}", access.fsid));
        }
        Ok(Box::new(Session { process, user: access.user.clone() }))
    }
}

impl Session {
    /// Returns the output of a command, or the error that the monitors gave.
    async fn send(&mut self, command: &Value) -> Result<Result<String, Errno>, String> {
        let answer = self.process.ask::<Result<String, i32>>(command, LOGIN_TIMEOUT).await;
        let answer = answer.unwrap_or_else(|| Err(monitors_silent())).map_err(|reading| reading.problem)?;
        match answer.map_err(Errno::from_raw_os_error) {
            Err(Errno::ACCESS | Errno::PERM) => Err(format!(
                "client.{} may not use the blocklist; give it the capability mon 'allow r, allow command \"osd blocklist\"'",
                self.user
            )),
            answer => Ok(answer),
        }
    }

    async fn run(&mut self, command: &Value) -> Result<String, String> {
        self.send(command).await?.map_err(|error| format!("the monitors refuse {}: {error}", command["prefix"]))
    }

    async fn entries(&mut self) -> Result<BTreeMap<(IpAddr, Form), Listing>, String> {
        let output = self.run(&json!({"prefix": "osd blocklist ls", "format": "json"})).await?;
        parse(&output, OffsetDateTime::now_utc().year())
    }

    async fn change(&mut self, operation: &str, address: IpAddr, form: Form) -> Result<(), String> {
        let mut command = json!({"prefix": "osd blocklist", "blocklistop": operation});
        match form {
            Form::Plain => command["addr"] = format!("{}/0", SocketAddr::new(address, 0)).into(),
            Form::Range => {
                command["range"] = "range".into();
                command["addr"] = format!("{}/{}", SocketAddr::new(address, 0), bits(address)).into();
            }
        }
        if operation == "add" {
            command["expire"] = LIFE_SECONDS.into();
        }
        self.run(&command).await.map(drop)
    }
}

#[async_trait]
impl BlocklistSession for Session {
    async fn check(&mut self) -> Result<(), String> {
        self.entries().await?;
        for operation in ["add", "rm"] {
            // The monitors check the capability first, and then find that this is no address.
            let trial = json!({"prefix": "osd blocklist", "blocklistop": operation, "addr": "quorumfence-check/0"});
            drop(self.send(&trial).await?);
        }
        Ok(())
    }

    async fn list(&mut self) -> Result<BTreeMap<String, Listing>, String> {
        let mut longest = BTreeMap::new();
        for ((address, _), listing) in self.entries().await? {
            let known = longest.entry(address.to_string()).or_insert(listing);
            *known = listing.max(*known);
        }
        Ok(longest)
    }

    async fn metadata_servers(&mut self) -> Result<BTreeSet<String>, String> {
        parse_metadata_servers(&self.run(&json!({"prefix": "fs dump", "format": "json"})).await?)
    }

    async fn add(&mut self, address: &str) -> Result<(), String> {
        let address = ip(address)?;
        let entries = self.entries().await?;
        match [Form::Plain, Form::Range].map(|form| entries.get(&(address, form))) {
            [Some(Listing::Lasting), _] | [_, Some(Listing::Lasting)] => Ok(()),
            [None, _] => self.change("add", address, Form::Plain).await,
            [Some(Listing::Brief), None] => self.change("add", address, Form::Range).await,
            [Some(Listing::Brief), Some(Listing::Brief)] => {
                self.change("rm", address, Form::Plain).await?;
                self.change("add", address, Form::Plain).await
            }
        }
    }

    async fn remove(&mut self, address: &str) -> Result<(), String> {
        let address = ip(address)?;
        for (_, form) in self.entries().await?.into_keys().filter(|(listed, _)| *listed == address) {
            self.change("rm", address, form).await?;
        }
        Ok(())
    }
}

fn ip(address: &str) -> Result<IpAddr, String> {
    address.parse().map_err(|_| format!("'{address}' is not an IP address"))
}

fn bits(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

/// A standby counts too: it may become the active one at any time.
fn parse_metadata_servers(output: &str) -> Result<BTreeSet<String>, String> {
    let map: FileSystems = serde_json::from_str(output).map_err(|_| "the output of 'fs dump' is malformed")?;
    let ranked = map.filesystems.into_iter().flat_map(|system| system.mdsmap.info.into_values());
    let heard = ranked.chain(map.standbys).filter(|server| server.laggy_since.is_none());
    Ok(heard.filter_map(|server| ip_of(&server.addr)).collect())
}

/// Returns the entries that cover exactly one IP address.
fn parse(output: &str, this_year: i32) -> Result<BTreeMap<(IpAddr, Form), Listing>, String> {
    const MALFORMED: &str = "the output of 'osd blocklist ls' is malformed";
    let mut lists = Vec::new();
    for document in serde_json::Deserializer::from_str(output).into_iter() {
        match document.map_err(|_| MALFORMED)? {
            Document::List(list) => lists.push(list),
            Document::Lists(named) => lists.extend(named.into_values()),
        }
    }
    if lists.is_empty() {
        return Err(MALFORMED.into());
    }
    let entries = lists.into_iter().flatten().filter_map(|row| {
        let year: Option<i32> = row.until.split('-').next().and_then(|year| year.parse().ok());
        let listing = if year > Some(this_year + YEARS_MIN) { Listing::Lasting } else { Listing::Brief };
        Some((row.whole_address()?, listing))
    });
    Ok(entries.collect())
}

impl Row {
    /// In a plain entry the number after the slash names one client, unless it is 0.
    fn whole_address(&self) -> Option<(IpAddr, Form)> {
        let (socket, number) = self.addr.as_ref().or(self.range.as_ref())?.split_once('/')?;
        let socket: SocketAddr = socket.parse().ok()?;
        let (form, whole) = if self.addr.is_some() { (Form::Plain, 0) } else { (Form::Range, bits(socket.ip())) };
        (socket.port() == 0 && number.parse() == Ok(whole)).then_some((socket.ip(), form))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_entry_for_a_whole_address_counts_and_only_one_for_years_lasts() {
        let output = r#"[{"addr":"192.0.2.1:0/0","until":"2036-01-01T00:00:00.0+0000"},
            {"addr":"192.0.2.2:0/24","until":"2036-01-01T00:00:00.0+0000"},
            {"addr":"192.0.2.3:6800/0","until":"2036-01-01T00:00:00.0+0000"},
            {"addr":"[2001:db8::1]:0/0","until":"2027-01-01T00:00:00.0+0000"}][
            {"range":"192.0.2.4:0/32","until":"2036-01-01T00:00:00.0+0000"},
            {"range":"192.0.2.0:0/24","until":"2036-01-01T00:00:00.0+0000"}]"#;
        let expected = [
            (("192.0.2.1".parse().unwrap(), Form::Plain), Listing::Lasting),
            (("2001:db8::1".parse().unwrap(), Form::Plain), Listing::Brief),
            (("192.0.2.4".parse().unwrap(), Form::Range), Listing::Lasting),
        ];
        assert_eq!(parse(output, 2026), Ok(expected.into()));
        let object = format!(r#"{{"blocklist":{}}}"#, output.replace("}][", r#"}],"range_blocklist":["#));
        assert_eq!(parse(&object, 2026), Ok(expected.into()));
        assert_eq!(parse("[]\n", 2026), Ok(BTreeMap::new()));
        for malformed in ["", "[", "{}", "listed 0 entries"] {
            assert!(parse(malformed, 2026).is_err(), "{malformed}");
        }
    }

    #[test]
    fn a_standby_metadata_server_is_heard_and_a_laggy_one_is_not() {
        let output = r#"{"standbys":[{"addr":"192.0.2.1:6801/7"}],"filesystems":[{"mdsmap":{"info":{
            "gid_1":{"addr":"192.0.2.2:6801/8"},
            "gid_2":{"addr":"192.0.2.3:6801/9","laggy_since":"2027-01-01T00:00:00.0+0000"}}}}]}"#;
        assert_eq!(parse_metadata_servers(output), Ok(["192.0.2.1".into(), "192.0.2.2".into()].into()));
        assert!(parse_metadata_servers("{}").is_err());
    }
}
