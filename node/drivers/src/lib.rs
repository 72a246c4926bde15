//! Drivers for fence devices and hypervisors, and simulated hardware. A driver runs one order and reports the outcome.

pub mod calendar;
mod direct_io;
pub mod feeder;
pub mod fencing;
mod http;
pub mod hypervisor;
pub mod input;
pub mod lab;
pub mod monitor;
pub mod names;
pub mod order;
mod route;
pub mod secret;
mod single_flight;
pub mod store;
pub mod tls;
mod yaml;

pub use self::route::own_addresses;
