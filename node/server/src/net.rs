//! Networking: listeners, TLS, and limits on connections and requests.

pub(crate) mod acceptor;
pub(crate) mod client;
pub mod connection_limiter;
pub(crate) mod http;
pub(crate) mod https;
mod isolated_runtime;
pub(crate) mod kdump;
pub(crate) mod rate_limit;
mod slots;
mod socket;
mod tls;
