//! Texts of commands, events and other replicated values, for people.
//!
//! They may be reworded in any release, because `apply` cannot reach them. A text that `apply` stores, such as that of a
//! refusal, stays beside its type.

mod command;
mod event;
mod fencing;
mod findings;
mod guest;
mod host;
mod openstack;
mod plain;
mod settings;
