//! Findings where Nova and the agents differ: servers that do not run, hang or have run twice, and hosts that are back but down in Nova (L4).

use super::{Finding, Findings, Operation as Op, Subject, UNKNOWN_GRACE};
use crate::health::protection::cloud::{ComputeStatus, ServerException};
use crate::health::protection::{Code, Observations};
use crate::id::HostId;
use crate::names::named;
use crate::openstack::service::{Downtime, ServiceState};
use crate::outcome::Outcome;
use crate::state::State;
use crate::time::Millis;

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
            let advice = "That is normal for a moment while its owner stops or changes it. If it lasts, \
                          'openstack server reboot --hard {id}' starts it.";
            let finding = Finding::new(Code::Down, Subject::guest(server.id, &server.name), text).advise(advice, []);
            // After a stop, the agent is quicker than the copy of Nova's list.
            findings.add(finding.after(if *has_task { TASK_GRACE } else { UNKNOWN_GRACE }));
        }
    }
}

/// Reports what only the agents have seen: a QEMU that hangs, and a second copy that has ended.
pub(super) fn check_processes(state: &State, observations: &Observations, findings: &mut Findings) {
    for (host, servers) in &observations.servers {
        for server in servers.iter().filter(|server| server.is_opted_in && state.is_server_stalled(host, server.id)) {
            let text = format!("{} is stalled on {host}: its QEMU does not answer", server.name);
            let advice = "Check its storage. If that works, 'openstack server reboot --hard {id}' restarts it.";
            findings.add(Finding::new(Code::Down, Subject::guest(server.id, &server.name), text).advise(advice, []));
        }
    }
    for (id, host) in state.second_copies() {
        let listed = observations.servers.values().flatten().find(|server| server.id == id);
        let name = listed.map_or_else(|| id.to_string(), |server| server.name.clone());
        let text = format!("a second copy of {name} ran on {host} for a moment, and was stopped");
        let finding = Finding::new(Code::SecondCopyRan, Subject::guest(id, &name), text).advise(
            "Have its owner check its file systems. Then run 'quorumfence finding accept second_copy_ran {id} --reason TEXT'.",
            [],
        );
        findings.add(finding.detail(&format!(
            "If libvirt on {host} still lists the copy, run 'virsh undefine --keep-nvram {id}' there, which keeps its disks."
        )));
    }
}

/// An armed cluster only warns: its operator has overruled this, or Masakari's segment is newer.
pub(super) fn check_masakari(state: &State, connections: &super::ConnectionFacts, findings: &mut Findings) {
    let (text, advice) = if !connections.in_other_masakari.is_empty() {
        let hosts = named(&Vec::from_iter(connections.in_other_masakari.iter().map(HostId::to_string)));
        (
            format!("another Masakari in Keystone's catalog has an enabled segment with {hosts}"),
            "Run 'quorumfence openstack import-masakari' if you want its segments. Then stop masakari-engine and \
             masakari-api, or disable those segments.",
        )
    } else if let Some(why) = &connections.masakari_failure {
        (
            format!("it is not known whether another Masakari in Keystone's catalog covers these hosts: {why}"),
            "If Keystone or that Masakari is only slow, try again in a few seconds. If you have stopped that Masakari, \
             replace its entry with 'quorumfence openstack register'.",
        )
    } else {
        return;
    };
    let finding = Finding::note(Code::OtherMasakari, Subject::Cluster, text).advise(advice, []);
    let is_armed = state.cluster().is_some_and(|cluster| cluster.armed);
    findings.add(if is_armed { finding } else { finding.blocking_arming() });
}

/// These are notes. If a server depends on such a host, its forecast raises the alarm.
pub(super) fn check_returns(state: &State, observations: &Observations, findings: &mut Findings) {
    let Some(services) = &observations.cloud.answers.services else { return };
    for host in state.hosts() {
        if host.up_boot().is_none() || *host.service.downtime == Downtime::None {
            continue;
        }
        // An operator may have brought it back in Nova itself.
        if services.computes.get(&host.compute_id()).is_none_or(|service| service.status != ComputeStatus::Down) {
            continue;
        }
        let finding = Finding::note(Code::DownInNova, host, format!("{} is back, and still down in Nova", host.id));
        let trouble = host.service.errand.as_ref().and_then(|errand| errand.trouble.as_ref());
        findings.add(match trouble {
            Some(Outcome::Observed(ServiceState::NotRestarted)) => finding.advise(
                "Restart nova-compute on {name}. Each start cleans up after only one attempt to evacuate a server.",
                [],
            ),
            _ if host.service.returns => {
                finding.advise("{} says what its return waits for.", [Op::ExplainHost.plain()])
            }
            _ => finding.advise("Once it is repaired, run {}.", [Op::EndMaintenance.with("--reason repaired")]),
        });
    }
}
