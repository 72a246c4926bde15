//! Remembers across a restart where each host's agent was, and which boots are copies of a host.
//!
//! Without that, a restarted controller would take a copy for the reboot of a host whose own agent is silent (rule 80 in
//! deploy/docs/safety.md).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_machine::{BootId, HostId};
use quorumfence_node_core::controller::{Controller, KnownMachines};
use quorumfence_node_core::environment::Environment;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::notes;

const FILE: &str = "machines.json";

/// The file is written only when something has changed.
const INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Saved {
    addresses: BTreeMap<HostId, IpAddr>,
    copies: BTreeSet<(HostId, BootId)>,
    copy_addresses: BTreeSet<(HostId, IpAddr)>,
    contested: BTreeSet<HostId>,
}

/// Tells a controller what its last process knew. This comes before the first agent connects.
pub(super) fn restore<E: Environment>(controller: &Controller<E>, data_dir: &Path) {
    match notes::load(&data_dir.join(FILE)) {
        Ok(Saved { addresses, copies, copy_addresses, contested }) => {
            controller.remember_machines(KnownMachines { addresses, copies, copy_addresses, contested })
        }
        Err(error) => tracing::warn!(FILE, %error, "cannot read which machines the hosts were; it is learnt anew"),
    }
}

/// Keeps the file current. Never returns.
pub(super) async fn follow<E: Environment>(controller: Controller<E>, data_dir: PathBuf) {
    let mut saved = KnownMachines::default();
    let mut has_warned = false;
    loop {
        sleep(INTERVAL).await;
        let known = controller.known_machines();
        if known == saved {
            continue;
        }
        let KnownMachines { addresses, copies, copy_addresses, contested } = known.clone();
        let result = notes::save(data_dir.join(FILE), Saved { addresses, copies, copy_addresses, contested }).await;
        match &result {
            Ok(()) => saved = known,
            Err(error) if !has_warned => tracing::warn!(FILE, %error, "cannot save which machines the hosts are"),
            Err(_) => {}
        }
        has_warned = result.is_err();
    }
}
