//! Second copies of Nova's servers that have run and were stopped, from cluster version 7 on.
//!
//! Such a copy may have damaged its server's file systems, and nothing shows that. So the log keeps it until a person
//! accepts its finding. The next copy ends that acceptance.

use crate::id::{HostId, InstanceId};
use crate::state::{State, findings};

/// The code of the finding.
const CODE: &str = "second_copy_ran";

impl State {
    /// Returns the servers of which a second copy has run, each with the host of that copy.
    pub(crate) fn second_copies(&self) -> impl Iterator<Item = (InstanceId, &HostId)> {
        self.definitions.values().flat_map(|row| row.second_copies.iter().map(move |server| (*server, &row.host)))
    }
}

/// Notes that a second copy has ended on a host. Its agent says so, and the hosts' lists may show it too.
pub(in crate::state) fn note(state: &mut State, host: &HostId, server: InstanceId) {
    if state.guards_disks() {
        state.edit_definitions(host, |row| row.second_copies.extend([server]));
        findings::end_acceptance(state, CODE, &server.to_string());
    }
}

/// Forgets the copies that an acceptance without an end covers. The empty subject stands for all.
pub(in crate::state) fn accepted(state: &mut State, code: &str, subject: &str) {
    let is_covered = |server: &InstanceId| code == CODE && (subject.is_empty() || server.to_string() == subject);
    let hosts = state.second_copies().filter(|(server, _)| is_covered(server)).map(|(_, host)| host.clone());
    for host in Vec::from_iter(hosts) {
        state.edit_definitions(&host, |row| row.second_copies.retain(|server| !is_covered(server)));
    }
}
