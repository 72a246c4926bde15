//! End-to-end tests of the console, the REST API and notifications, with real controllers, agents and BMCs on loopback.

mod alerting;
#[path = "../cli/bmc.rs"]
mod bmc;
mod browser;
mod console;
mod dashboard;
mod delivery;
mod edits;
mod first_day;
mod form;
mod http;
mod incidents;
#[path = "../cli/lab.rs"]
#[expect(dead_code, reason = "the command line's own tests need more of it")]
mod lab;
mod logins;
mod nginx;
mod notify;
mod one_address;
mod pages;
mod protection;
mod proxy;
mod receiver;
mod rest;
mod site;
