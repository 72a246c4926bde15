//! Tests of the worlds that run in real time: processes, their BMCs, and hosts with libvirt.

mod bmc;
mod hosts;
mod linear;
mod long;
mod processes;
#[path = "../simulated/stalls.rs"]
mod stalls;
