//! Service layer: the operations of a controller, independent of the transport.

pub(crate) mod problems;
pub(crate) mod read_batcher;
