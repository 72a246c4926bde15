//! Makes the records of this host's guests, with what only the host knows: links, backing chains and uplinks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorumfence_machine::{InstanceId, RecordOrigin};
use virt::domain::Domain as Guest;
use virt::sys;

use super::chains::ChainReader;
use super::inventory::migratable_definition;
use super::networks::{self, Networks};
use super::session::ConnectionManager;
use super::{Failure, lock};
use crate::hypervisor::describe::{Migratable, describe_with, fingerprint};
use crate::hypervisor::links::LinkReader;
use crate::hypervisor::needs::HostView;
use crate::order::Domain;
use crate::single_flight::SingleFlight;

/// An inventory waits this long for networks and for images. After that it takes what it knows.
const WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct RecordReader {
    link: Arc<ConnectionManager>,
    /// Each with the fingerprint of the plain definitions that it belongs to.
    forms: Mutex<BTreeMap<InstanceId, (u64, Migratable)>>,
    chains: ChainReader,
    links: LinkReader,
    listing: SingleFlight<(), Option<Networks>>,
    networks: Mutex<Networks>,
}

impl RecordReader {
    pub(super) fn new(uri: &str) -> Self {
        Self {
            link: Arc::new(ConnectionManager::new(uri, Arc::default())),
            forms: Mutex::default(),
            chains: ChainReader::new(uri),
            links: LinkReader::default(),
            listing: SingleFlight::default(),
            networks: Mutex::default(),
        }
    }

    pub(super) fn describe(
        &self,
        guest: &Guest,
        persistent: &str,
        live: Option<&str>,
        host: &HostView,
    ) -> Result<Domain, Failure> {
        describe_with(persistent, live, host, || {
            let id = InstanceId(guest.uuid()?.into_bytes());
            let plain = fingerprint(&[persistent, live.unwrap_or_default()].concat());
            if let Some((then, forms)) = lock(&self.forms).get(&id)
                && *then == plain
            {
                return Ok(forms.clone());
            }
            let mut forms = Migratable { persistent: migratable_definition(guest)?, live: None };
            if live.is_some() {
                forms.live = Some(guest.xml_desc(sys::VIR_DOMAIN_XML_SECURE | sys::VIR_DOMAIN_XML_MIGRATABLE)?);
                // If it has just crashed, that was its persistent definition, which may have other disks.
                if !guest.is_active()? {
                    forms.live = live.map(String::from);
                }
            }
            lock(&self.forms).insert(id, (plain, forms.clone()));
            Ok(forms)
        })
    }

    /// Completes the records of an inventory. Returns the networks of its guests whose uplink has no carrier.
    pub(super) async fn complete(&self, domains: &mut [Domain], host: &HostView) -> BTreeSet<String> {
        lock(&self.forms).retain(|id, _| domains.binary_search_by_key(id, |domain| domain.instance).is_ok());
        self.links.add_to(domains, &host.mounts, WAIT).await;
        let is_stopped = |domain: &&mut Domain| {
            domain.details.record().is_some_and(|facts| facts.origin == RecordOrigin::Persistent)
        };
        let stopped = domains.iter_mut().filter(is_stopped).collect();
        let link = Arc::clone(&self.link);
        let listing = self.listing.run(&(), WAIT, move || link.ask(networks::list).ok());
        let (listed, ()) = tokio::join!(listing, self.chains.add_to(stopped, host, WAIT));

        let mut networks = lock(&self.networks);
        if let Some(Some(listed)) = listed {
            *networks = listed;
        }
        let mut known = BTreeMap::new();
        for Domain { definition, details, .. } in domains {
            let Some(facts) = details.notes.record.as_mut() else { continue };
            facts.uplinks = networks::uplinks_of(definition, &networks, &mut known);
            let paths = Vec::from_iter(details.files.iter().map(|file| &file.path));
            facts.fingerprint ^= fingerprint(&format!("{paths:?} {:?}", facts.uplinks));
        }
        known.retain(|_, reading| reading.is_some_and(|reading| reading.is_lost));
        known.into_keys().collect()
    }
}
