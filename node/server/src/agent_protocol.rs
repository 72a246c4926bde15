//! Agent protocol: length-prefixed protobuf messages over TLS, with both of its ends.

pub mod client;
pub mod codec;
pub mod message;
pub(crate) mod server;
