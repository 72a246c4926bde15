//! Findings about Nova's servers that should run, and that their hosts' agents do not list (L4).

use super::{Finding, Findings, Subject, UNKNOWN_GRACE};
use crate::Millis;
use crate::protection::cloud::ServerException;
use crate::protection::{Code, Observations};

/// A server may have no process for this long while Nova reboots, suspends, shelves or snapshots it.
const TASK_GRACE: Millis = Millis(900_000);

pub(super) fn check(observations: &Observations, findings: &mut Findings) {
    // Without a current list, a server that its owner has stopped would look the same.
    if observations.stale_servers.is_some() {
        return;
    }
    let hypervisors_down = observations.hypervisors_down();
    for (host, servers) in observations.servers.iter().filter(|(host, _)| !hypervisors_down.contains(*host)) {
        for server in servers {
            let Some(ServerException::NotRunning { has_task }) = observations.cloud.exceptions.get(&server.id) else {
                continue;
            };
            let text = format!("{} does not run on {host}, although Nova has it as active there", server.name);
            let finding = Finding::new(Code::Down, Subject::guest(server.id, &server.name), text)
                .advise("'openstack server reboot --hard {id}' starts it.", []);
            // After a stop, the agent is quicker than the copy of Nova's list.
            findings.add(finding.after(if *has_task { TASK_GRACE } else { UNKNOWN_GRACE }));
        }
    }
}
