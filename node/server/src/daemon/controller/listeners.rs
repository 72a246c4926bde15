//! The warnings about HTTP ports that are configured and do not serve, and the renewal of the console's certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorumfence_node_pki::directory::ControllerDirectory;
use quorumfence_proto::pb;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{DaemonEnvironment, Error};
use crate::net::https::{TlsFiles, TlsHandle, with_causes};
use crate::service::Node;
use crate::service::warnings::Subject;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// A port that may fail without stopping its controller.
#[derive(Debug, Clone, Copy)]
pub(super) enum Listener {
    Console,
    MasakariApi,
}

impl Listener {
    /// Says why the port does not serve, or withdraws that.
    pub(super) fn report<E: DaemonEnvironment>(self, node: &Node<E>, failure: Option<String>) {
        let (subject, name, meaning) = match self {
            Self::Console => (Subject::Console, "the console", "Browsers and REST clients get no answer there."),
            Self::MasakariApi => {
                (Subject::MasakariApi, "the Masakari API", "Its clients and monitors get no answer there.")
            }
        };
        let warning = failure.map(|why| pb::ControllerWarning {
            what: format!("{} does not serve {name}: {why}", node.description.controller),
            meaning: meaning.into(),
            advice: "Correct that, check it there with 'quorumfence config validate', and reload the controller."
                .into(),
        });
        node.warnings.set(subject, warning);
    }

    /// Reports the port while it drops connections for want of a certificate. Never returns.
    pub(super) async fn watch<E: DaemonEnvironment>(self, node: Arc<Node<E>>, files: TlsFiles, tls: TlsHandle) {
        loop {
            let mut failure = None;
            if tls.acceptor().is_none() {
                let files = files.clone();
                failure = spawn_blocking(move || files.check().err()).await.unwrap_or_default();
            }
            self.report(&node, failure);
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// The console's certificate of the cluster's CA.
#[derive(Debug, Clone)]
pub(super) struct OwnCertificate {
    data_dir: PathBuf,
    names: Vec<String>,
}

impl OwnCertificate {
    pub(super) fn new(data_dir: &Path, names: Vec<String>) -> Self {
        Self { data_dir: data_dir.into(), names }
    }

    /// Signs one if none is there or it is due, and returns its files.
    pub(super) fn files(&self) -> Result<TlsFiles, Error> {
        let path = ControllerDirectory::open(&self.data_dir)?.console_certificate(&self.names, SystemTime::now())?;
        Ok(TlsFiles { certificate: path.clone(), key: path, client_ca: None })
    }

    /// Keeps the file current. The port notices a new one by itself. Never returns.
    pub(super) async fn renew(self) {
        loop {
            sleep(RENEWAL_INTERVAL).await;
            let this = self.clone();
            if let Ok(Err(error)) = spawn_blocking(move || this.files()).await {
                tracing::warn!(why = with_causes(&error), "the console's certificate cannot be renewed");
            }
        }
    }
}
