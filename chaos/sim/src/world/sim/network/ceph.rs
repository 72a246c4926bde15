//! Ceph's monitors over the simulated network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorumfence_drivers::lab::Laboratory;
use quorumfence_drivers::order::{BlocklistSession, Blocklists, Listing};
use quorumfence_machine::{CephAccess, ControllerId, HostId};

use super::{Arrives, Errand, Place};
use crate::world::sim::environment::SimDevices;

const TIMEOUT: Duration = Duration::from_secs(10);

/// A late order takes effect after its sender has given up, and within the life of its permit.
const LATE: Duration = Duration::from_secs(15);

/// A request that was sent takes effect when it arrives, even if the controller gave up or died meanwhile.
struct Session {
    network: Arc<super::SimNetwork>,
    controller: ControllerId,
}

#[async_trait]
impl Blocklists for SimDevices {
    async fn open(&self, _: &CephAccess) -> Result<Box<dyn BlocklistSession>, String> {
        let session = Session { network: Arc::clone(&self.network), controller: self.me };
        session.ask("login", Duration::ZERO, |_| ()).await?;
        Ok(Box::new(session))
    }
}

impl Session {
    async fn ask<T: Send + 'static>(
        &self,
        what: &str,
        delay: Duration,
        serve: impl FnOnce(&Laboratory) -> T + Clone + Send + Sync + 'static,
    ) -> Result<T, String> {
        // Like a PDU, the monitors are a place that belongs to no host.
        let to = Place::Bmc("ceph".parse().expect("a name"));
        let errand = Errand { from: Place::Controller(self.controller), to, what: what.into(), arrives: Arrives::Once };
        let serve = || {
            let laboratory = self.network.laboratory.clone();
            let serve = serve.clone();
            async move {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                Some(serve(&laboratory))
            }
        };
        self.network.ask(errand, TIMEOUT, serve).await.ok_or_else(|| "its monitors do not answer".into())
    }

    async fn set(&self, address: &str, is_listed: bool) -> Result<(), String> {
        let host: HostId = address.parse().map_err(|_| "that is no address")?;
        let is_late = self.network.laboratory.with_ceph_habits(&host, |ceph| ceph.are_orders_late);
        let delay = if is_late { LATE } else { Duration::ZERO };
        let is_accepted =
            self.ask("blocklist", delay, move |laboratory| laboratory.set_blocklisted(&host, is_listed)).await?;
        if is_accepted { Ok(()) } else { Err("the monitors refuse the change".into()) }
    }
}

#[async_trait]
impl BlocklistSession for Session {
    async fn check(&mut self) -> Result<(), String> {
        self.list().await.map(drop)
    }

    async fn list(&mut self) -> Result<BTreeMap<String, Listing>, String> {
        let hosts = self.ask("list", Duration::ZERO, Laboratory::blocklist).await?;
        Ok(hosts.into_iter().map(|host| (host.to_string(), Listing::Lasting)).collect())
    }

    async fn metadata_servers(&mut self) -> Result<BTreeSet<String>, String> {
        self.ask("metadata servers", Duration::ZERO, Laboratory::metadata_servers).await
    }

    async fn add(&mut self, address: &str) -> Result<(), String> {
        self.set(address, true).await
    }

    async fn remove(&mut self, address: &str) -> Result<(), String> {
        self.set(address, false).await
    }
}
