//! HTTP services of a controller: monitoring, the Masakari API, the console and trace export.
//!
//! No decision depends on them, so all are reloadable. A reload does every fallible step before it changes anything.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Router;
use ipnet::IpNet;
use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_machine::Platform;
use quorumfence_node_pki::directory::ControllerDescription;
use quorumfence_proto::pb;
use tokio::task::JoinSet;

use super::listeners::{Listener, OwnCertificate};
use super::{DaemonEnvironment, Error};
use crate::api::health;
use crate::api::masakari::keystone::Keystone;
use crate::api::masakari::tokens::{self, Tokens};
use crate::api::masakari::{self, AppState, Authenticators};
use crate::api::web::Web;
use crate::api::web::sso::{self, Provider};
use crate::config::{self, OpenStack};
use crate::net::http;
use crate::net::http::{Binding, Port, Site};
use crate::net::https::{CertificateReloader, TlsFiles, with_causes};
use crate::service::Node;
use crate::service::logins::Grant;
use crate::service::warnings::Subject;
use crate::telemetry::exporter::Collector;

/// HTTP ports that are bound but not served yet.
pub(crate) struct HttpPorts {
    monitoring: Option<Binding>,
    masakari: Option<MasakariPort>,
    console: Option<ConsolePort>,
    collector: Option<String>,
    /// The ports that could not be opened, each with the cause.
    failures: Vec<(Listener, String)>,
}

struct MasakariPort {
    binding: Binding,
    platform: Platform,
    asks_keystone: bool,
    takes_certificates: bool,
    tokens: Option<Tokens>,
    files: Option<TlsFiles>,
}

struct ConsolePort {
    binding: Binding,
    url: String,
    proxies: Vec<IpNet>,
    /// An error fails a reload. At the start it does not keep the console from being served: `console login` must work.
    provider: Option<Result<Provider, String>>,
    grants: BTreeSet<Grant>,
    files: Option<TlsFiles>,
    own_certificate: Option<OwnCertificate>,
}

/// The running HTTP services. Dropping this stops them.
#[derive(Debug)]
pub(crate) struct HttpServices<E: DaemonEnvironment> {
    node: Arc<Node<E>>,
    cloud: Option<Arc<Nova>>,
    monitoring: Option<Port>,
    masakari: Option<Port>,
    console: Option<(Port, Arc<Web>)>,
    collector: Option<String>,
    traces: JoinSet<()>,
    /// Watch and renew the certificates of the ports.
    certificate_tasks: JoinSet<()>,
}

/// Reads the files that the ports need.
pub(super) fn check_files(config: &config::Controller) -> Result<(), Error> {
    masakari_tokens(config)?;
    if let Some(sso) = &config.console_sso {
        Provider::open(sso).map_err(Error::SingleSignOn)?;
    }
    for files in [masakari_files(config), console_files(config)].into_iter().flatten() {
        files.check().map_err(Error::Https)?;
    }
    Ok(())
}

fn masakari_tokens(config: &config::Controller) -> Result<Option<Tokens>, Error> {
    Ok(config.masakari_tokens.as_deref().map(Tokens::read).transpose()?)
}

fn masakari_files(config: &config::Controller) -> Option<TlsFiles> {
    Some(TlsFiles {
        certificate: config.masakari_certificate.clone()?,
        key: config.masakari_key.clone()?,
        client_ca: config.masakari_client_ca.clone(),
    })
}

fn console_files(config: &config::Controller) -> Option<TlsFiles> {
    Some(TlsFiles {
        certificate: config.console_certificate.clone()?,
        key: config.console_key.clone()?,
        client_ca: None,
    })
}

impl HttpPorts {
    pub(crate) async fn take(config: &config::Controller) -> Result<Self, Error> {
        let monitoring = Port::bind(None, config.metrics_listen.as_deref()).await?;
        let mut failures = Vec::new();
        // Not fatal: after a site-wide power cut, one bad file would otherwise stop every controller.
        let masakari = MasakariPort::take(None, config).await.unwrap_or_else(|error| {
            let why = with_causes(&error);
            tracing::error!(why, "the Masakari API is not served; correct the cause and reload this controller");
            failures.push((Listener::MasakariApi, why));
            None
        });
        let console = ConsolePort::take(None, config).await.unwrap_or_else(|error| {
            let why = with_causes(&error);
            tracing::error!(why, "the console is not served; correct the cause and reload this controller");
            failures.push((Listener::Console, why));
            None
        });
        Ok(Self { monitoring, masakari, console, collector: config.otlp_endpoint.clone(), failures })
    }

    /// Starts the services.
    pub(crate) fn serve<E: DaemonEnvironment>(self, node: &Arc<Node<E>>, cloud: Option<Arc<Nova>>) -> HttpServices<E> {
        let mut serving = HttpServices {
            node: Arc::clone(node),
            cloud,
            monitoring: None,
            masakari: None,
            console: None,
            collector: None,
            traces: JoinSet::new(),
            certificate_tasks: JoinSet::new(),
        };
        serving.change(self, 1);
        serving
    }
}

impl<E: DaemonEnvironment> HttpServices<E> {
    /// Applies a configuration and rereads its files, all or nothing.
    pub(crate) async fn reload(&mut self, config: &config::Controller) -> Result<(), Error> {
        let monitoring = Port::bind(self.monitoring.as_ref(), config.metrics_listen.as_deref()).await?;
        let mut failures = Vec::new();
        let masakari = match MasakariPort::take(self.masakari.as_ref(), config).await {
            // Removing the last token must revoke it.
            Err(Error::Masakari(why @ tokens::Error::Empty { .. })) => {
                tracing::error!(%why, "the Masakari API is no longer served");
                failures.push((Listener::MasakariApi, why.to_string()));
                None
            }
            taken => taken?,
        };
        let console = ConsolePort::take(self.console.as_ref().map(|(port, _)| port), config).await?;
        if let Some(Err(why)) = console.as_ref().and_then(|port| port.provider.as_ref()) {
            return Err(Error::SingleSignOn(why.clone()));
        }
        let files = [masakari.as_ref().map(|port| &port.files), console.as_ref().map(|port| &port.files)];
        for files in files.into_iter().flatten().flatten() {
            files.check().map_err(Error::Https)?;
        }
        // Earlier events went to the previous collector, if there was one.
        let first_event = *self.node.controller.watch_timeline().borrow() + 1;
        let collector = config.otlp_endpoint.clone();
        self.change(HttpPorts { monitoring, masakari, console, collector, failures }, first_event);
        Ok(())
    }

    /// Warns of a reload that has failed, until one succeeds. `systemctl reload` does not show the result.
    pub(crate) fn note_reload(&self, result: Result<(), String>) {
        let warning = result.err().map(|why| pb::ControllerWarning {
            what: format!("{} has not reloaded its configuration: {why}", self.node.description.controller),
            meaning: "It runs with the previous one, and may not start with this one.".into(),
            advice: "Correct that, check it there with 'quorumfence config validate', and reload again.".into(),
        });
        self.node.warnings.set(Subject::Reload, warning);
    }

    fn site(&mut self, listener: Listener, routes: Router, kind: http::ClientKind, files: Option<TlsFiles>) -> Site {
        let Some(files) = files else { return Site::plain(routes, kind) };
        let reloader = CertificateReloader::open(files.clone());
        self.certificate_tasks.spawn(listener.watch(Arc::clone(&self.node), files, reloader.shown()));
        Site::secured(routes, kind, reloader)
    }

    fn change(&mut self, ports: HttpPorts, first_event: u64) {
        self.certificate_tasks = JoinSet::new();
        for listener in [Listener::Console, Listener::MasakariApi] {
            listener.report(&self.node, None);
        }
        for (listener, why) in ports.failures {
            listener.report(&self.node, Some(why));
        }
        let (monitoring, masakari) = (self.monitoring.take(), self.masakari.take());
        let health = || Site::plain(health::routes(Arc::clone(&self.node)), http::ClientKind::Probes);
        self.monitoring = ports.monitoring.map(|binding| binding.serve(monitoring, health()));
        self.masakari = ports.masakari.map(|port| {
            let MasakariPort { binding, platform, asks_keystone, takes_certificates, tokens, files } = port;
            let keystone = self.cloud.clone().filter(|_| asks_keystone).map(Keystone::of);
            let authenticators = Authenticators { tokens, takes_certificates, keystone };
            let routes = masakari::routes(AppState::new(Arc::clone(&self.node), authenticators, platform));
            binding.serve(masakari, self.site(Listener::MasakariApi, routes, http::ClientKind::Clients, files))
        });
        let failure = ports.console.as_ref().and_then(|port| port.provider.as_ref()?.as_ref().err());
        let warning = failure.map(|why| pb::ControllerWarning {
            what: format!("single sign-on is off at {}: {why}", self.node.description.controller),
            meaning: "Only links of 'quorumfence console login' work at its console.".into(),
            advice: "Correct the cause, and reload that controller.".into(),
        });
        self.node.warnings.set(Subject::SignOn, warning);
        let (present, web) = self.console.take().unzip();
        self.console =
            ports.console.map(|ConsolePort { binding, url, proxies, provider, grants, files, own_certificate }| {
                // Drains, and the ends of logins that are not in the log yet, outlast a reload.
                let web = web.filter(|web| web.logins.url == url);
                let web = web.unwrap_or_else(|| Web::new(Arc::<Node<E>>::clone(&self.node), url, None));
                web.set_provider(provider.and_then(Result::ok));
                web.logins.set_grants(grants);
                if let Some(certificate) = own_certificate {
                    self.certificate_tasks.spawn(certificate.renew());
                }
                let site = self.site(Listener::Console, web.routes(proxies), http::ClientKind::Web, files);
                (binding.serve(present, site), web)
            });
        self.node.console.send_replace(self.console.as_ref().map(|(_, web)| Arc::clone(&web.logins)));
        if self.collector == ports.collector {
            return;
        }
        (self.collector, self.traces) = (ports.collector, JoinSet::new());
        if let Some(endpoint) = &self.collector {
            let ControllerDescription { cluster, cluster_name, controller } = &self.node.description;
            let collector = Collector::new(endpoint, cluster_name, *controller);
            self.traces.spawn(collector.follow(self.node.controller.clone(), *cluster, first_event));
        }
    }
}

impl ConsolePort {
    async fn take(present: Option<&Port>, config: &config::Controller) -> Result<Option<Self>, Error> {
        let binding = Port::bind(present, config.console_listen.as_deref()).await?;
        let own_certificate = config.console_names().map(|names| OwnCertificate::new(&config.data_dir, names));
        let files = match &own_certificate {
            Some(certificate) => Some(certificate.files()?),
            None => console_files(config),
        };
        let provider = config.console_sso.as_ref().map(Provider::open);
        Ok(binding.zip(config.console_origin()).map(|(binding, url)| Self {
            binding,
            url,
            proxies: config.console_proxy_networks(),
            provider,
            grants: config.console_sso.as_ref().map(sso::grants).unwrap_or_default(),
            files,
            own_certificate,
        }))
    }
}

impl MasakariPort {
    async fn take(present: Option<&Port>, config: &config::Controller) -> Result<Option<Self>, Error> {
        let Some(binding) = Port::bind(present, config.masakari_listen.as_deref()).await? else { return Ok(None) };
        let tokens = masakari_tokens(config)?;
        let takes_certificates = config.masakari_client_ca.is_some();
        let files = masakari_files(config);
        let platform = config.openstack.as_ref().map_or(Platform::Libvirt, OpenStack::platform);
        let asks_keystone = config.masakari_keystone;
        Ok(Some(Self { binding, platform, asks_keystone, takes_certificates, tokens, files }))
    }
}
