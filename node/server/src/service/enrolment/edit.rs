//! Merges an enrolment request into what a host has, so that a request never drops what it does not mention.

use quorumfence_machine::address::without_brackets;
use quorumfence_machine::{Added, Device, Driver, Enrolment, HostId, Level, PROBES_MAX, SegmentId};
use quorumfence_node_client::view::enrolment::{HEALTH, PING, parts};
use quorumfence_proto::{convert, pb};

use crate::production::probes::Probe;
use crate::service::Error;

/// How a request's list of probes is merged with the host's.
#[derive(Debug, Clone, Copy)]
pub(super) enum Merge {
    /// REST, the console, `--no-ping`, and `site apply`.
    Replace,
    /// `host set` and `site apply --merge`.
    Add,
    /// `host enrol`, which adds a list that is shorter than the host's.
    ReplaceUnlessShorter,
}

impl Merge {
    pub(super) fn apply(self, kind: &str, known: Vec<String>, given: &[String]) -> Result<Vec<String>, Error> {
        let kept = match self {
            Self::Add => known,
            Self::ReplaceUnlessShorter if given.len() < known.len() => known,
            Self::Replace | Self::ReplaceUnlessShorter => Vec::new(),
        };
        let given = Vec::from_iter(given.iter().map(|address| without_brackets(address).to_string()));
        let all = merged(kept, &given, String::eq);
        check_count(kind, &all).map(|()| all)
    }
}

/// Parses a probe, and returns it with its name for messages.
pub(super) fn named_probe(kind: &str, address: &str) -> Result<(String, Probe), Error> {
    let parsed = if kind == PING { Probe::ping(address) } else { Probe::health(address) };
    let probe = parsed.map_err(|error| invalid_probe(kind, format!("{kind} {address:?} is malformed: {error}")))?;
    Ok((format!("{kind} {address}"), probe))
}

fn invalid_probe(kind: &str, why: String) -> Error {
    Error::InvalidArgument(why).at(if kind == PING { "pings" } else { "healthChecks" })
}

/// A requested change of a host's enrolment.
pub(super) struct Edit {
    pub(super) host: HostId,
    segment: Option<SegmentId>,
    pings: ProbeEdit,
    health: ProbeEdit,
    /// The request's levels, once their devices were logged in to.
    pub(super) levels: Vec<Level>,
    clear_levels: bool,
    pub(super) binds_identity: bool,
}

struct ProbeEdit {
    kind: &'static str,
    given: Vec<String>,
    remove: Vec<String>,
    merge: Merge,
}

impl Edit {
    /// Reads all of a request but its levels.
    pub(super) fn of(request: &pb::HostEnrolRequest) -> Result<Self, Error> {
        let probes = |kind, first: &Option<String>, edit: &Option<pb::ProbeEdit>| {
            let pb::ProbeEdit { more, remove, clear } = edit.clone().unwrap_or_default();
            let given: Vec<String> = first.iter().cloned().chain(more).collect();
            check_count(kind, &given)?;
            let merge = if clear {
                Merge::Replace
            } else if request.add_probes || !remove.is_empty() {
                Merge::Add
            } else {
                Merge::ReplaceUnlessShorter
            };
            Ok::<_, Error>(ProbeEdit { kind, given: merged(Vec::new(), &given, String::eq), remove, merge })
        };
        let segment = Some(request.segment.clone()).filter(|name| !name.is_empty());
        Ok(Self {
            host: convert::name(request.host.clone(), "host")?,
            segment: segment.map(|name| convert::name(name, "segment")).transpose()?,
            pings: probes(PING, &request.ping, &request.pings)?,
            health: probes(HEALTH, &request.health, &request.health_checks)?,
            levels: Vec::new(),
            clear_levels: request.clear_levels,
            binds_identity: request.levels.iter().flat_map(|level| &level.devices).any(|device| device.bind_identity),
        })
    }

    /// Returns the enrolment that results.
    pub(super) fn applied_to(&self, known: Option<&Enrolment>) -> Result<Enrolment, Error> {
        let host = &self.host;
        let segment = self.segment.as_ref().or(known.map(|known| &known.segment)).cloned().ok_or_else(|| {
            Error::InvalidArgument(format!("host {host} is not enrolled yet, so it needs a segment; add --segment"))
        })?;
        let levels = self.levels_after(known.filter(|_| !self.clear_levels).map_or(&[], |known| &known.levels));
        let mut enrolment = Enrolment { segment, ping: None, health: None, levels, more_probes: Added::default() };
        enrolment.set_probes(
            self.pings.applied_to(host, known.into_iter().flat_map(Enrolment::pings).cloned().collect())?,
            self.health.applied_to(host, known.into_iter().flat_map(Enrolment::health_checks).cloned().collect())?,
        );
        Ok(enrolment)
    }

    /// A request can replace only levels of IPMI BMCs. Those with other drivers stay where they are.
    fn levels_after(&self, known: &[Level]) -> Vec<Level> {
        let is_bmc = |level: &Level| level.devices.iter().all(|device| device.driver != Driver::Named);
        if self.levels.len() < known.iter().filter(|level| is_bmc(level)).count() || self.levels.is_empty() {
            return merged(known.into(), &self.levels, has_same_devices);
        }
        let mut given = self.levels.iter().cloned();
        let is_given = |level: &Level| is_bmc(level) || self.levels.iter().any(|other| has_same_devices(level, other));
        let mut levels: Vec<Level> =
            known.iter().filter_map(|level| if is_given(level) { given.next() } else { Some(level.clone()) }).collect();
        levels.extend(given);
        levels
    }

    /// Returns the given probes that the host lacks, each with its name for messages. Refuses malformed ones.
    pub(super) fn new_probes(&self, known: Option<&Enrolment>) -> Result<Vec<(String, Probe)>, Error> {
        let known = known.map(parts).unwrap_or_default();
        let mut probes = Vec::new();
        for edit in [&self.pings, &self.health] {
            for address in &edit.given {
                probes.push(named_probe(edit.kind, address)?);
            }
        }
        probes.retain(|(name, _)| !known.contains(name));
        Ok(probes)
    }
}

impl ProbeEdit {
    fn applied_to(&self, host: &HostId, mut known: Vec<String>) -> Result<Vec<String>, Error> {
        if let Some(missing) = self.remove.iter().find(|address| !known.contains(address)) {
            return Err(Error::NotFound(format!(
                "host {host} has no {} {missing}; 'quorumfence host show {host}' lists its probes",
                self.kind
            )));
        }
        known.retain(|address| !self.remove.contains(address));
        self.merge.apply(self.kind, known, &self.given)
    }
}

fn check_count(kind: &str, addresses: &[String]) -> Result<(), Error> {
    addresses.get(PROBES_MAX).map_or(Ok(()), |extra| {
        Err(invalid_probe(kind, format!("{kind} {extra} is too many; a host has at most {PROBES_MAX} of a kind")))
    })
}

/// Puts each given item in the place of the same known one, or else at the end.
fn merged<T: Clone>(mut known: Vec<T>, given: &[T], is_same: fn(&T, &T) -> bool) -> Vec<T> {
    for item in given {
        match known.iter_mut().find(|other| is_same(other, item)) {
            Some(other) => other.clone_from(item),
            None => known.push(item.clone()),
        }
    }
    known
}

fn has_same_devices(one: &Level, other: &Level) -> bool {
    one.devices.iter().map(Device::name).eq(other.devices.iter().map(Device::name))
}
