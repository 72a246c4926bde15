//! The console's forms, by the object that they change. Each is built from the snapshot, for showing and for saving.

pub(super) mod cluster;
pub(super) mod devices;
pub(super) mod findings;
pub(super) mod hosts;
pub(super) mod instances;
pub(super) mod locations;
pub(super) mod rules;
pub(super) mod segments;
pub(super) mod targets;

use quorumfence_node_client::Failure;

use super::form::Form;
use super::pages::PageRequest;

pub(super) type Build = fn(&PageRequest) -> Result<Form, Failure>;
