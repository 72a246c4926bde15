//! Drivers: each carries out one order and tells what it saw.

pub mod calendar;
pub mod fencing;
pub mod hypervisor;
pub mod input;
pub mod lab;
pub mod order;
pub mod secret;
