//! Removes the port bindings that a live migration has left on its target.
//!
//! A live migration binds each port to its target in advance, as inactive. If the source then dies, nobody removes that
//! binding. Neutron then fails to bind the port to that host, and its agents on other hosts wait for the migration.

use quorumfence_machine::EvacuateWork;
use serde::Deserialize;

use super::Nova;
use super::session::Error;
use crate::order::SendDeadline;

#[derive(Deserialize)]
struct Ports {
    ports: Vec<Port>,
}

#[derive(Deserialize)]
struct Port {
    id: String,
}

#[derive(Deserialize)]
struct Bindings {
    bindings: Vec<Binding>,
}

#[derive(Deserialize)]
struct Binding {
    host: String,
    status: String,
}

impl Nova {
    /// Returns whether it has removed any. The migration's source MUST be proven dead, and its target MUST NOT run the server.
    pub(super) async fn remove_inactive_bindings(
        &self,
        work: &EvacuateWork,
        target: &str,
        send_deadline: &SendDeadline,
    ) -> Result<bool, Error> {
        let url = self.neutron_url("ports").await?;
        let Ports { ports } = self.session.read(&format!("{url}?device_id={}&fields=id", work.instance), None).await?;
        let mut has_removed = false;
        for Port { id: port } in ports {
            let Bindings { bindings } = self.session.read(&format!("{url}/{port}/bindings"), None).await?;
            if bindings.iter().any(|binding| binding.host == target && binding.status == "INACTIVE") {
                self.session.delete(&format!("{url}/{port}/bindings/{target}"), None, send_deadline).await?;
                tracing::info!(instance = %work.instance, port, to = target, "removed the port binding that a live migration had left");
                has_removed = true;
            }
        }
        Ok(has_removed)
    }
}
