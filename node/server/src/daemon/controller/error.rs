//! Errors of the controller daemon.

use std::path::PathBuf;

use quorumfence_node_pki::{directory, identity};
use quorumfence_raft::{CredentialsError, OpenError, TooOld};

use crate::api::masakari::tokens;
use crate::net::http::BindError;

/// Why a controller did not start, or ended.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Its directory is unusable.
    #[error(transparent)]
    Directory(#[from] directory::Error),
    /// Its own key or certificate is unusable.
    #[error("this controller's certificate cannot be used")]
    Credentials(#[from] CredentialsError),
    /// Its TLS server configuration cannot be built.
    #[error("cannot set up TLS with this controller's certificate")]
    Identity(#[from] identity::Error),
    /// A file of its store cannot be made or read.
    #[error("cannot use {}", path.display())]
    Store {
        /// The path.
        path: PathBuf,
        /// Why.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The cluster was upgraded since this release ran here.
    #[error("this controller did not start: {0}")]
    TooOld(TooOld),
    /// The replica cannot be opened.
    #[error("this controller's replica cannot be opened; another process may use it, or it needs a repair")]
    Replica(#[source] OpenError),
    /// The apply observer cannot connect.
    #[error(
        "no laboratory listens at {}, and this controller must report to it; start the laboratory first", socket.display()
    )]
    NoLaboratory {
        /// Its socket.
        socket: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The Masakari API's token file is unusable.
    #[error(transparent)]
    Masakari(#[from] tokens::Error),
    /// A port cannot be bound.
    #[error(transparent)]
    Listen(#[from] BindError),
    /// The kdump port cannot be bound.
    #[error("cannot receive kdump messages at {0}; correct kdump_listen")]
    Kdump(String, #[source] std::io::Error),
    /// The HTTPS files are unusable.
    #[error("{0}")]
    Https(String),
    /// The files of single sign-on are unusable.
    #[error("{0}")]
    SingleSignOn(String),
    /// The thread for agent connections cannot start.
    #[error("the thread that listens to agents cannot be started; raise TasksMax and LimitNOFILE of this controller")]
    Thread(#[source] std::io::Error),
    /// The gRPC server cannot run.
    #[error("the gRPC server failed")]
    Server(#[source] tonic::transport::Error),
    /// The first start could not bootstrap the cluster.
    #[error("the cluster could not be created; restart this controller to resume")]
    Bootstrap(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The replica or a loop stopped by itself.
    #[error("this controller has stopped: {0}")]
    Fatal(String),
    /// Signals cannot be received.
    #[error("cannot install the signal handlers that this controller needs to stop gracefully")]
    Signals(#[source] std::io::Error),
}
