//! Answers whether this host could start the record of another host's guest.
//!
//! | check | rule |
//! | --- | --- |
//! | `paths` | Every path that the record names exists, and QEMU may open it. |
//! | `pretend` | libvirt prepares the start, and builds QEMU's command line. |
//! | `skipped` | The host has the CPUs, security models and cgroups for which that dry run does not look. |
//! | `cards` | Every network has its link and its filters, and leads where the owner's does. |
//! | `listeners` | Every address and port that QEMU would bind is this host's, and is free. |
//! | data pools | An RBD image whose data is in a pool of its own can be written there. |
//!
//! Invariant: a check starts nothing, runs no program that the record names, and opens none of its files.

mod cards;
mod listeners;
mod paths;
mod pretend;
mod skipped;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::store::Stores;
use async_trait::async_trait;
use quorumfence_machine::{CanStart, GuestDetails, Uplink};
use virt::connect::Connect;

use super::session::{self, ConnectionManager, Fault};
use super::{lock, pools};
use crate::hypervisor::definition::{self, child};
use crate::hypervisor::describe::{fingerprint, one_line};
use crate::hypervisor::mounts::Mounts;
use crate::hypervisor::needs;
use crate::hypervisor::record::Record;
use crate::order::StartChecker;
use crate::single_flight::SingleFlight;

/// Time for one mount, and for libvirt. Whatever has used it up costs later checks no time, until it answers.
const DEADLINE: Duration = Duration::from_secs(4);

/// How long libvirt's capabilities are kept. Reading them costs more than a whole check.
const CAPABILITIES_LIFE: Duration = Duration::from_secs(60);

/// The result of one check. Its error is never a yes.
type Check<T = ()> = Result<T, CanStart>;

fn no<T>(why: impl AsRef<str>) -> Check<T> {
    Err(CanStart::No(one_line(why.as_ref())))
}

fn unknown<T>(why: impl AsRef<str>) -> Check<T> {
    Err(CanStart::Unknown(one_line(why.as_ref())))
}

/// An error is a no only if libvirt has understood the question.
fn judge<T>(result: Result<T, virt::error::Error>) -> Check<T> {
    result.or_else(
        |error| if Fault::of(&error) == Fault::Answer { no(error.message()) } else { unknown(error.message()) },
    )
}

/// Returns the first no, or else the first doubt.
fn worst(checks: impl IntoIterator<Item = Check>) -> Check {
    let mut result = Ok(());
    for check in checks {
        if matches!(check, Err(CanStart::No(_))) {
            return check;
        }
        result = result.and(check);
    }
    result
}

/// The checks of one host.
#[derive(Debug)]
pub struct TargetChecker {
    host: Arc<Host>,
    /// Each result comes with the fingerprint of its record.
    calls: SingleFlight<String, (u64, Check)>,
    stores: Option<Arc<Stores>>,
}

#[derive(Debug)]
struct Host {
    link: ConnectionManager,
    /// With the time of their reading, and the run of libvirt.
    capabilities: Mutex<Option<(Instant, u32, Capabilities)>>,
    ports: Mutex<listeners::AutomaticPorts>,
}

#[derive(Debug, Clone, Default)]
struct Capabilities {
    /// With links resolved.
    emulators: BTreeSet<PathBuf>,
    /// The user and the group of QEMU, as in `+64055:+64055`.
    label: String,
    features: skipped::HostFeatures,
}

impl TargetChecker {
    /// Returns the checker for the libvirt behind `uri`, which must be this machine's.
    pub fn new(uri: &str) -> Self {
        let host = Host {
            link: ConnectionManager::new(uri, Arc::default()),
            capabilities: Mutex::default(),
            ports: Mutex::default(),
        };
        Self { host: Arc::new(host), calls: SingleFlight::default(), stores: None }
    }

    /// Also checks the pools to which RBD images write their data.
    #[must_use]
    pub fn with_stores(self, stores: Option<Arc<Stores>>) -> Self {
        Self { stores, ..self }
    }

    async fn check_data_pools(&self, details: &GuestDetails) -> Check {
        let Some(stores) = &self.stores else { return Ok(()) };
        for disk in details.network_disks.iter().filter(|disk| disk.is_written) {
            if let Some(objection) = stores.objection_to_data_pool(disk).await {
                return no(format!("for the data of the image {}, it {objection}", disk.image));
            }
        }
        Ok(())
    }

    /// Makes a check that may hang with `subject`. The outer error says that it does.
    async fn call(
        &self,
        subject: String,
        record: u64,
        check: impl FnOnce(&Host) -> Check + Send + 'static,
    ) -> Check<Check> {
        let host = Arc::clone(&self.host);
        match self.calls.run(&subject, DEADLINE, move || (record, check(&host))).await {
            Some((checked, result)) if checked == record => Ok(result),
            Some(_) | None => unknown(format!("{subject} does not answer")),
        }
    }

    async fn check_all(&self, text: String, details: &GuestDetails) -> Check {
        let record = fingerprint(&text);
        self.call("libvirt".into(), record, Host::read_capabilities).await??;
        let mounts = Arc::new(Mounts::read().or_else(|error| unknown(format!("its mounts cannot be read: {error}")))?);
        let by_mount = paths::by_mount(&text, details, &self.host.capabilities().label, &mounts)?;
        let mut results = Vec::new();
        // A dead mount ends the check here, before libvirt could hang in it too.
        for (mount, paths) in by_mount {
            let mounts = Arc::clone(&mounts);
            let check = move |_: &Host| worst(paths.iter().map(|path| path.check(&mounts)));
            results.push(self.call(mount, record, check).await?);
        }
        let pools = BTreeSet::from_iter(needs::volumes(&text).into_iter().map(|(pool, _)| pool));
        let uplinks = details.record().map(|facts| facts.uplinks.clone()).unwrap_or_default();
        let subject = if pools.is_empty() {
            "libvirt".into()
        } else {
            format!("the storage pool {}", Vec::from_iter(pools).join(" or "))
        };
        results.push(self.call(subject, record, move |host| host.ask(&text, &uplinks)).await?);
        results.push(self.check_data_pools(details).await);
        worst(results)
    }
}

#[async_trait]
impl StartChecker for TargetChecker {
    async fn check(&self, record: &str, details: &GuestDetails) -> CanStart {
        self.check_all(Record::read(record).started, details).await.err().unwrap_or(CanStart::Yes)
    }
}

impl Host {
    fn capabilities(&self) -> Capabilities {
        lock(&self.capabilities).clone().map(|(.., known)| known).unwrap_or_default()
    }

    fn read_capabilities(&self) -> Check {
        let run = super::stamp::libvirt_run();
        if let Some((read, then, _)) = *lock(&self.capabilities)
            && then == run
            && read.elapsed() < CAPABILITIES_LIFE
        {
            return Ok(());
        }
        let text = self.link.ask(Connect::capabilities).or_else(|error| unknown(error.message()))?;
        let document = roxmltree::Document::parse(&text).or_else(|error| unknown(error.to_string()))?;
        let features = skipped::HostFeatures::read(document.root_element(), "/sys".as_ref());
        let mut found = Capabilities { features, ..Capabilities::default() };
        for node in document.descendants() {
            let text_of = |name| child(node, name).and_then(|inner| inner.text()).unwrap_or_default();
            match node.tag_name().name() {
                "emulator" => found.emulators.extend(std::fs::canonicalize(node.text().unwrap_or_default())),
                "secmodel" if text_of("model") == "dac" => found.label = text_of("baselabel").into(),

                _ => {}
            }
        }
        *lock(&self.capabilities) = Some((Instant::now(), run, found));
        Ok(())
    }

    fn ask(&self, text: &str, uplinks: &BTreeMap<String, Uplink>) -> Check {
        let document = definition::document(text).or_else(|error| unknown(error.to_string()))?;
        let domain = document.root_element();
        let capabilities = self.capabilities();
        worst([
            pretend::harmless(domain, &capabilities.emulators).and_then(|harmless| self.pretend(&harmless)),
            capabilities.features.check(domain),
            cards::check(&self.link, domain, uplinks),
            listeners::check(domain),
            lock(&self.ports).check(domain),
        ])
    }

    fn pretend(&self, definition: &str) -> Check {
        // The command line holds the guest's secrets, so nothing of it is kept.
        let build = |connect: &Connect| {
            connect.domain_xml_to_native("qemu-argv", definition, 0).map(|line| pretend::check_certificates(&line))
        };
        if needs::volumes(definition).is_empty() {
            return judge(self.link.ask(build))?;
        }
        // A pool may hang, and libvirt serves only five calls of one connection at a time.
        let connect = judge(session::connect(self.link.uri()))?;
        judge(build(&connect).or_else(|_| {
            pools::discover_volumes(&connect, definition);
            build(&connect)
        }))?
    }
}
