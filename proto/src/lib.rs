//! Wire and disk contracts, and their conversions to the machine's types.
//!
//! [`pb`] is generated from `fencing/v1/*.proto`. [`convert`] maps it to the machine's types and back, and rejects
//! invalid input: nothing from the wire or the disk is replaced by a default. This crate runs no tasks.

pub mod codec;
pub mod convert;
mod limits;
mod secrets;
pub mod status;

pub use limits::*;

/// The `.proto` files as a `FileDescriptorSet`, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = tonic::include_file_descriptor_set!("fencing.v1");

/// The generated messages, clients and servers.
#[allow(clippy::all, clippy::pedantic, clippy::restriction, unused_qualifications, reason = "generated code")]
pub mod pb {
    tonic::include_proto!("fencing.v1");
}
