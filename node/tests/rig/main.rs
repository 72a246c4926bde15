//! Tests on the demo's rig: hosts with a real libvirtd, QEMU and `ipmi_sim`, each in namespaces of its own.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]

mod cloud;
mod demo;
mod guests;
mod hosts;
#[path = "../web/http.rs"]
mod http;
mod site;
mod storage;
mod writer;
