//! Conversions of segments' recovery switches.

use std::collections::BTreeSet;

use quorumfence_machine::switches::{RecoverySwitch, SegmentSwitches};

use super::{Error, Problem, each, name, sorted};
use crate::pb;

pub(super) fn names_of(switches: BTreeSet<RecoverySwitch>) -> Vec<String> {
    let names = BTreeSet::from_iter(switches.into_iter().map(RecoverySwitch::name));
    names.into_iter().map(String::from).collect()
}

pub(super) fn switches(names: Vec<String>, field: &str) -> Result<BTreeSet<RecoverySwitch>, Error> {
    let unknown = || Error::new("", Problem::Undecodable("there is no recovery switch of this name".into()));
    Ok(each(sorted(names, field)?, field, |name| RecoverySwitch::named(&name).ok_or_else(unknown))?
        .into_iter()
        .collect())
}

impl From<SegmentSwitches> for pb::SegmentSwitches {
    fn from(SegmentSwitches { segment, on }: SegmentSwitches) -> Self {
        Self { segment: segment.into(), on: names_of(on) }
    }
}

impl TryFrom<pb::SegmentSwitches> for SegmentSwitches {
    type Error = Error;

    fn try_from(message: pb::SegmentSwitches) -> Result<Self, Error> {
        Ok(Self { segment: name(message.segment, "segment")?, on: switches(message.on, "on")? })
    }
}
