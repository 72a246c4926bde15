//! What a controller does over HTTP: it answers monitoring and Masakari's clients, and tells a collector of fences.
//!
//! No decision rests on any of it, so a reload may change all of it: first everything that can fail, then the change.

use std::sync::Arc;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_machine::Platform;
use quorumfence_node_pki::directory::ControllerDescription;
use tokio::task::JoinSet;

use super::{Error, Wired};
use crate::api::masakari::keystone::Keystone;
use crate::api::masakari::tokens::{self, Tokens};
use crate::api::masakari::{self, Desk, Doors};
use crate::api::{Node, health};
use crate::config::{self, OpenStack};
use crate::net::http;
use crate::net::http::{Claim, Port, Site};
use crate::net::https::{Certificate, Files, with_causes};
use crate::telemetry::exporter::Collector;

/// The ports over HTTP. They are taken before anything begins.
pub(crate) struct HttpPorts {
    monitoring: Option<Claim>,
    masakari: Option<MasakariPort>,
    collector: Option<String>,
}

struct MasakariPort {
    claim: Claim,
    platform: Platform,
    asks_keystone: bool,
    takes_certificates: bool,
    tokens: Option<Tokens>,
    files: Option<Files>,
}

/// What answers and tells over HTTP, until it is dropped.
#[derive(Debug)]
pub(crate) struct Serving<E: Wired> {
    node: Arc<Node<E>>,
    cloud: Option<Arc<Nova>>,
    monitoring: Option<Port>,
    masakari: Option<Port>,
    collector: Option<String>,
    traces: JoinSet<()>,
}

impl HttpPorts {
    pub(crate) async fn take(config: &config::Controller) -> Result<Self, Error> {
        let monitoring = Port::claim(None, config.metrics_listen.as_deref()).await?;
        // Not a reason to have one vote less: after a power cut of all, a file that changed meanwhile would stop every one.
        let masakari = MasakariPort::take(None, config).await.unwrap_or_else(|error| {
            let why = with_causes(&error);
            tracing::error!(why, "Masakari's clients are not answered; correct it and reload this controller");
            None
        });
        Ok(Self { monitoring, masakari, collector: config.otlp_endpoint.clone() })
    }

    /// Begins to answer and to tell.
    pub(crate) fn serve<E: Wired>(self, node: &Arc<Node<E>>, cloud: Option<Arc<Nova>>) -> Serving<E> {
        let (node, traces) = (Arc::clone(node), JoinSet::new());
        let mut serving = Serving { node, cloud, monitoring: None, masakari: None, collector: None, traces };
        serving.change(self, 1);
        serving
    }
}

impl<E: Wired> Serving<E> {
    /// Puts a configuration in force with what its files say now, or nothing of it.
    pub(crate) async fn reload(&mut self, config: &config::Controller) -> Result<(), Error> {
        let monitoring = Port::claim(self.monitoring.as_ref(), config.metrics_listen.as_deref()).await?;
        let masakari = match MasakariPort::take(self.masakari.as_ref(), config).await {
            // Whoever takes the last token out wants it to open nothing any more.
            Err(Error::Masakari(why @ tokens::Error::Empty { .. })) => {
                tracing::error!(%why, "Masakari's clients are not answered any more");
                None
            }
            taken => taken?,
        };
        if let Some(files) = masakari.as_ref().and_then(|port| port.files.as_ref()) {
            files.check().map_err(Error::Https)?;
        }
        // What happened before was told to another collector, or nobody wanted to hear it.
        let first_moment = *self.node.controller.moments().borrow() + 1;
        self.change(HttpPorts { monitoring, masakari, collector: config.otlp_endpoint.clone() }, first_moment);
        Ok(())
    }

    fn change(&mut self, ports: HttpPorts, first_moment: u64) {
        let (monitoring, masakari) = (self.monitoring.take(), self.masakari.take());
        let health = || Site::plain(health::routes(Arc::clone(&self.node)), http::Callers::Probes);
        self.monitoring = ports.monitoring.map(|claim| claim.serve(monitoring, health()));
        self.masakari = ports.masakari.map(|port| {
            let MasakariPort { claim, platform, asks_keystone, takes_certificates, tokens, files } = port;
            let keystone = self.cloud.clone().filter(|_| asks_keystone).map(Keystone::of);
            let doors = Doors { tokens, takes_certificates, keystone };
            let routes = masakari::routes(Desk::new(Arc::clone(&self.node), doors, platform));
            let site = match files {
                Some(files) => Site::secured(routes, http::Callers::Clients, Certificate::open(files)),
                None => Site::plain(routes, http::Callers::Clients),
            };
            claim.serve(masakari, site)
        });
        if self.collector == ports.collector {
            return;
        }
        (self.collector, self.traces) = (ports.collector, JoinSet::new());
        if let Some(endpoint) = &self.collector {
            let ControllerDescription { cluster, cluster_name, controller } = &self.node.description;
            let collector = Collector::new(endpoint, cluster_name, *controller);
            self.traces.spawn(collector.follow(self.node.controller.clone(), *cluster, first_moment));
        }
    }
}

impl MasakariPort {
    async fn take(present: Option<&Port>, config: &config::Controller) -> Result<Option<Self>, Error> {
        let Some(claim) = Port::claim(present, config.masakari_listen.as_deref()).await? else { return Ok(None) };
        let tokens = config.masakari_tokens.as_deref().map(Tokens::read).transpose()?;
        let client_ca = config.masakari_client_ca.clone();
        let takes_certificates = client_ca.is_some();
        let files = config.masakari_certificate.clone().zip(config.masakari_key.clone());
        let files = files.map(|(certificate, key)| Files { certificate, key, client_ca });
        let platform = config.openstack.as_ref().map_or(Platform::Libvirt, OpenStack::platform);
        let asks_keystone = config.masakari_keystone;
        Ok(Some(Self { claim, platform, asks_keystone, takes_certificates, tokens, files }))
    }
}
