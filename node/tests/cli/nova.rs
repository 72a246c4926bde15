//! Recovery on OpenStack: real controllers, agents and BMCs, and a real Nova with its Keystone in processes of their own.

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
mod listing;
mod monitoring;
mod restarting;
mod serving;
mod site;
