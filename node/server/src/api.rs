//! APIs and the console of a controller, and the health and metrics endpoints of controllers and agents.

mod console;
pub mod grpc;
pub mod health;
pub mod masakari;
mod metrics;
mod rest;
pub mod web;
