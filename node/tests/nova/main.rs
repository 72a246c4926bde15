//! Recovery on OpenStack: real controllers, agents and BMCs, and a real Nova with its Keystone in processes of their own.

#[path = "../cli/bmc.rs"]
mod bmc;
mod cloud;
#[cfg(test)]
mod configuring;
mod dying;
mod entering;
mod evacuating;
mod examining;
#[cfg(test)]
mod field;
#[cfg(test)]
mod importing;
#[path = "../cli/lab.rs"]
#[expect(dead_code, reason = "the command line's own tests need more of it")]
mod lab;
mod listing;
mod monitoring;
mod restarting;
mod serving;
mod site;
