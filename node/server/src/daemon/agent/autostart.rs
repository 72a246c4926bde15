//! The start guard's own question to the controllers. libvirt starts guests at boot before the agent runs.

use std::path::Path;
use std::time::Duration;

use quorumfence_drivers::names::NAMES;
use quorumfence_machine::{InstanceId, Ownership};
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_node_pki::directory::AgentDirectory;
use quorumfence_node_pki::operator::Context;
use quorumfence_proto::pb;
use tokio::time::{sleep, timeout};

/// The network may still be coming up. The hook's script ends the guard after 20 s.
const TIME_MAX: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(500);

/// Asks a quorum where a guest belongs, with the certificate of this host's agent.
pub async fn ask_controllers(data_dir: &Path, instance: InstanceId) -> Result<Ownership, Failure> {
    let mut client = client(data_dir)?;
    let request = pb::InstanceRequest { instance: instance.0.into(), ..Default::default() };
    let asking = async {
        loop {
            match rpc!(client.read, guest_ownership, request.clone()) {
                Err(Failure { exit: Exit::Unreachable | Exit::TimedOut, .. }) => sleep(PAUSE).await,
                answer => return from_proto(answer?),
            }
        }
    };
    timeout(TIME_MAX, asking).await.map_err(|error| Failure::of(Exit::TimedOut, &error))?
}

fn client(data_dir: &Path) -> Result<Client, Failure> {
    quorumfence_node_pki::install_crypto();
    let failed = |error| Failure::of(Exit::Failed, &error);
    let directory = AgentDirectory::open(data_dir).map_err(failed)?;
    let description = directory.description().map_err(failed)?;
    NAMES.read_from(&data_dir.join("addresses.json"));
    let context = Context {
        cluster_name: String::new(),
        cluster: description.cluster,
        identity: directory.identity().map_err(failed)?,
        controllers: description.controllers.into_iter().map(|known| (known.id, known.address)).collect(),
    };
    Ok(Client::new(context, Default::default(), TIME_MAX))
}
