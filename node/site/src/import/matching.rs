//! Matches an inventory's nodes to agents, by the system UUIDs that their BMCs report.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_proto::pb;

use super::{Found, Imported, Remarks};
use crate::export::Current;
use crate::file::{Defaults, Driver, Host, Name};
use crate::{Secrets, declaration};

/// BMCs that are logged in to at once.
const LOGINS_AT_ONCE: usize = 16;

/// By a node's name in the inventory: its agent's name, or why that was not found.
pub(super) type Matches = BTreeMap<String, Result<Name, String>>;

/// Where the names of hosts come from.
#[derive(Clone, Copy)]
pub(super) enum Naming<'a> {
    /// From the inventory. Nodes without one are left out.
    Inventory,
    /// The same, but those keep a provisional name, so that their BMCs can be asked.
    Provisional,
    /// From the agents, as far as they were found.
    Matched(&'a Matches),
}

impl Naming<'_> {
    /// Returns the name that a node gets in the site file; `None` if it is left out.
    pub(super) fn name_of(self, node: &Found, remarks: &mut Remarks) -> Option<Name> {
        let own = &node.host.name;
        let matched = match self {
            Self::Provisional => return Some(own.clone()),
            Self::Inventory => None,
            Self::Matched(matches) => matches.get(own.as_str()),
        };
        match (matched, &node.unnamed) {
            (Some(Ok(agent)), unnamed) => {
                remarks.add(
                    unnamed.as_ref().unwrap_or(&own.to_string()),
                    format!("is host {agent}, by the UUID of its BMC"),
                );
                remarks.rename(own, Some(agent));
                Some(agent.clone())
            }
            (Some(Err(why)), None) => {
                remarks.add(own, format!("keeps this name, which no agent has: {why}"));
                Some(own.clone())
            }
            (None, None) => Some(own.clone()),
            (matched, Some(unnamed)) => {
                let why = matched.and_then(|matched| matched.as_ref().err());
                let why = why.map_or("add --match-agents once its agent has joined", String::as_str);
                remarks.rename(own, None);
                remarks.add(unnamed, format!("not imported, because it has no name that suits a host; {why}"));
                None
            }
        }
    }
}

/// Has the leader log in to the BMC of each node whose name no agent has.
pub(super) async fn ask(client: &mut Client, provisional: &Imported) -> Result<Matches, Failure> {
    let current = Current::read(client).await?;
    let agents = current.hosts.values().filter(|host| host.agent_joined);
    let agents = BTreeSet::from_iter(agents.map(|host| host.id.as_str()));
    let secrets = Secrets::of(&provisional.secrets);
    let unknown = provisional.site.hosts.iter().flatten().filter(|host| !agents.contains(host.name.as_str()));
    let asked = stream::iter(unknown).map(|host| agent_of(client.clone(), host, &secrets));
    asked.buffer_unordered(LOGINS_AT_ONCE).try_collect().await
}

async fn agent_of(
    mut client: Client,
    host: &Host,
    secrets: &Secrets,
) -> Result<(String, Result<Name, String>), Failure> {
    let agent = match bmc(host, secrets) {
        Err(why) => Err(why),
        Ok(device) => match rpc!(client.read, device_match, pb::DeviceMatchRequest { device: Some(device) }) {
            Ok(reply) => Ok(Name::of(&reply.host)),
            Err(failure) if matches!(failure.exit, Exit::Usage | Exit::Held | Exit::Conflict) => Err(failure.message),
            Err(failure) => return Err(failure),
        },
    };
    Ok((host.name.to_string(), agent))
}

/// Returns a host's first BMC with its secrets.
fn bmc(host: &Host, secrets: &Secrets) -> Result<pb::ClearDevice, String> {
    let device =
        host.fencing.iter().flatten().find(|device| device.driver() != Driver::Agent).ok_or("it has no BMC")?;
    let alone = Host { fencing: Some(vec![device.clone()]), ..host.clone() };
    let request = declaration::host(&alone, &Defaults::default(), None, secrets);
    let request = request.map_err(|_| "its BMC's address or password is missing")?;
    let mut devices = request.fencing.into_iter().flat_map(|fencing| fencing.levels).flat_map(|level| level.devices);
    Ok(devices.next().expect("it was declared with one"))
}
