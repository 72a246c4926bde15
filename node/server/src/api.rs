//! What a controller offers to others, and an agent to those who watch it.

pub mod grpc;
pub mod health;
pub mod masakari;
mod metrics;

pub use crate::service::{AgentNode, Node};
