//! APIs of a controller, and the health and metrics endpoints of controllers and agents.

pub mod grpc;
pub mod health;
pub mod masakari;
mod metrics;
