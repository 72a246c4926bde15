//! Views: the stable shapes of the documents that the command line prints.
//!
//! Names and meanings here are a promise to scripts. They are written by hand rather than derived from the machine's
//! types, so that a change inside does not show.

pub mod arming;
pub mod authority;
pub mod certificate;
pub mod cluster_key;
pub mod controller;
pub mod desired;
pub mod device;
pub mod downtime;
pub mod dry_run;
pub mod enrolment;
pub mod event;
pub mod event_filter;
pub mod explanation;
pub mod fallbacks;
pub mod fence;
pub mod fence_test;
pub mod fetch;
pub mod finding;
pub mod forecast;
pub mod host;
pub mod host_details;
pub mod incident;
pub mod instance;
pub mod integration;
pub mod join_token;
pub mod location;
pub mod member;
pub mod power;
pub mod present;
pub mod problem;
pub mod protection;
pub mod recovery_drill;
pub mod rule;
pub mod segment;
pub mod server;
pub mod settings;
pub mod state_copy;
pub mod status;
pub mod targets;
pub mod tolerance;
pub mod what_if;

pub use quorumfence_drivers::calendar::instant;
use quorumfence_machine::LogIndex;
use serde::Serialize;
use utoipa::ToSchema;

use super::output::{self, Format, Printed};
use super::{Exit, Failure};

/// A change that was made.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Change {
    /// The log entry that made it.
    pub log_index: u64,
    /// What it did.
    pub message: String,
}

impl Printed for Change {
    const KIND: &'static str = "Change";
}

impl Change {
    fn line(&self) -> String {
        if self.log_index == 0 {
            return format!("{}\n", self.message);
        }
        format!("{} (log {})\n", self.message, LogIndex(self.log_index))
    }
}

/// Prints that a change was made.
pub fn print_change(format: Format, at: u64, message: impl Into<String>) -> Result<(), Failure> {
    let change = Change { log_index: at, message: message.into() };
    output::print(format, &[change], |changes| changes.iter().map(Change::line).collect())
}

/// Prints that one of several changes was made, before the next one begins.
pub fn print_step(format: Format, at: u64, message: impl Into<String>) -> Result<(), Failure> {
    output::print_line(format, &Change { log_index: at, message: message.into() }, Change::line)
}

/// Unwraps a required field, which a controller of another version may omit.
pub fn required_field<T>(part: Option<T>) -> Result<T, Failure> {
    part.ok_or_else(|| {
        Failure::new(
            Exit::Failed,
            "the controller's answer lacks a required field; use the command line of the controllers' version",
        )
    })
}

/// Returns a measured time for people, with milliseconds only while they matter.
pub fn age(millis: Option<u64>) -> String {
    match millis {
        None => "-".into(),
        Some(short @ ..120_000) => quorumfence_machine::Millis(short).to_string(),
        Some(long) => problem::span(long),
    }
}

/// Returns a switch as it is typed.
pub(super) fn switch(is_on: bool) -> String {
    if is_on { "on" } else { "off" }.into()
}

/// Returns a text or a dash.
pub fn dash(text: Option<impl ToString>) -> String {
    text.map_or_else(|| "-".into(), |text| text.to_string())
}
