//! Finds the compute service of a host. Agents and Nova often disagree on whether a host's name has its domain.

use std::time::Duration;

use quorumfence_drivers::hypervisor::nova::names::{counterpart, similar};
use quorumfence_machine::{Actor, Change, HostId, Label, SegmentId, Version};
use quorumfence_node_core::environment::{self, Environment};

use super::{Error, Node};

/// Time for Nova's list of services. Clients wait for the answer.
const LIST_TIMEOUT: Duration = Duration::from_secs(8);

/// The names on both sides.
pub(super) struct Names {
    agents: Vec<String>,
    /// `None` where Nova is not involved or cannot be asked. Then names are taken as given, and `doctor` checks them.
    services: Option<Vec<String>>,
    /// Nova was too slow to list them.
    is_late: bool,
    has_aliases: bool,
}

impl Names {
    /// Reads the names that matter for a host of this segment.
    pub(super) async fn read<E: Environment>(node: &Node<E>, segment: &SegmentId) -> Self {
        let (is_nova, agents, version) = node.controller.replica().read(|state| {
            let is_nova = state.segment(segment).is_some_and(|segment| segment.platform.is_nova());
            (is_nova, state.hosts().filter(|_| is_nova).map(|host| host.id.to_string()).collect(), state.version())
        });
        let nova = node.nova.as_ref().filter(|_| is_nova);
        let answer = match nova {
            Some(nova) => nova.compute_services(LIST_TIMEOUT).await,
            None => None,
        };
        let is_late = nova.is_some() && answer.is_none();
        Self {
            agents,
            services: answer.and_then(Result::ok),
            is_late,
            has_aliases: version >= Version::REPLACES_MASAKARI,
        }
    }

    /// Returns the host whose compute service has this name, if exactly one agent fits.
    pub(super) fn agent_of(&self, service: &str) -> Option<HostId> {
        let services = strs(self.services.as_ref()?);
        services.iter().find(|known| known.eq_ignore_ascii_case(service))?;
        counterpart(service, &services, &strs(&self.agents))?.parse().ok()
    }

    /// Returns why no name can be chosen now. Nova is asked only when a host enters its segment, so a guess would stay.
    pub(super) fn lateness(&self) -> Option<String> {
        let seconds = LIST_TIMEOUT.as_secs();
        self.is_late.then(|| {
            format!("Nova did not list its compute services within {seconds} s, so nothing was changed; try again")
        })
    }

    /// Returns the alias that a host needs, or why it has no compute service. `given` is the operator's choice.
    pub(super) fn alias_of(&self, host: &HostId, given: Option<&str>) -> Result<Option<String>, String> {
        let name = match self.services.as_deref().map(strs) {
            None => given.unwrap_or(host.as_str()),
            Some(services) => {
                let found = match given {
                    Some(given) => services.iter().copied().find(|known| known.eq_ignore_ascii_case(given)),
                    None => counterpart(host.as_str(), &strs(&self.agents), &services),
                };
                found.ok_or_else(|| no_service(host, given.unwrap_or(host.as_str()), &services))?
            }
        };
        let is_needed =
            if self.has_aliases { name != host.as_str() } else { !name.eq_ignore_ascii_case(host.as_str()) };
        if is_needed && !self.has_aliases {
            return Err(format!(
                "Nova calls this host {name}, and another name needs 'quorumfence cluster upgrade' first"
            ));
        }
        Ok(is_needed.then(|| name.into()))
    }
}

fn strs(names: &[String]) -> Vec<&str> {
    names.iter().map(String::as_str).collect()
}

fn no_service(host: &HostId, name: &str, services: &[&str]) -> String {
    let similar = similar(name, services);
    let candidates = if similar.is_empty() { String::new() } else { format!(" (it has {})", similar.join(", ")) };
    format!(
        "Nova has no compute service that clearly is host {host}'s{candidates}, so its servers could not be evacuated. \
         Name it with 'quorumfence host enrol {host} --segment SEGMENT --compute-name NAME'"
    )
}

/// Returns the label that a host needs for an enrolment, if it differs from the one it has.
///
/// Nova is asked when the host enters a segment or is given a name, and not for a change of its probes or devices.
pub(super) async fn label_for<E: Environment>(
    node: &Node<E>,
    host: &HostId,
    segment: &SegmentId,
    given: Option<&str>,
) -> Result<Option<Label>, Error> {
    let replica = node.controller.replica();
    let (known, is_nova) = replica.read(|state| {
        let is_nova = state.segment(segment).is_some_and(|segment| segment.platform.is_nova());
        (state.host(host).map(|host| (host.label.clone(), host.segment() == Some(segment))), is_nova)
    });
    // A site file may declare a host before its agent joins.
    let (mut label, is_there) = known.unwrap_or_default();
    if given.is_some() && !is_nova {
        return Err(Error::InvalidArgument(format!(
            "--compute-name is for Nova, and the instances of segment {segment} are libvirt's"
        )));
    }
    if given.is_none() && (is_there || label.alias.name.is_some()) {
        return Ok(None);
    }
    let mut names = Names::read(node, segment).await;
    if let Some(why) = names.lateness().filter(|_| given.is_none()) {
        return Err(Error::FailedPrecondition(format!("{why}, or give the host's compute name")));
    }
    if names.agents.iter().all(|agent| agent != host.as_str()) {
        names.agents.push(host.to_string());
    }
    let alias = names.alias_of(host, given).map_err(Error::FailedPrecondition)?;
    if is_nova {
        replica.read(|state| state.check_compute_name(host, alias.as_deref().unwrap_or(host.as_str())))?;
    }
    let differs = label.alias.name != alias;
    label.alias.name = alias;
    Ok(differs.then_some(label))
}

/// Stores the label of a host that has just been enrolled.
pub(super) async fn store<E: Environment>(
    node: &Node<E>,
    by: Actor,
    host: HostId,
    segment: SegmentId,
    label: Label,
) -> Result<(), Error> {
    let change = Change::HostPlace { host, segment, label, is_there: true };
    node.controller.replica().propose(by, Some(environment::request::<E>()), change).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_gets_novas_name_or_is_refused_with_the_candidates() {
        let owned = |names: &[&str]| Vec::from_iter(names.iter().map(ToString::to_string));
        let services = Some(owned(&["a.example", "b", "c.north", "c.south"]));
        let names = Names { agents: owned(&["a", "b", "c"]), services, is_late: false, has_aliases: true };
        let alias = |host: &str, given| names.alias_of(&host.parse().unwrap(), given);
        assert_eq!([alias("a", None), alias("b", None)], [Ok(Some("a.example".into())), Ok(None)]);
        assert!(alias("c", None).unwrap_err().contains("(it has c.north, c.south)"));
        assert_eq!(alias("c", Some("C.south")), Ok(Some("c.south".into())));
        assert!(alias("c", Some("c.west")).is_err());
        assert_eq!(
            ["a.example", "a.other", "c.north"].map(|name| names.agent_of(name)),
            ["a".parse().ok(), None, None]
        );
    }
}
