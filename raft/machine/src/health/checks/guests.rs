//! Checks of guests' definitions, and of the hosts' means to start each guest once and only once.

use crate::guest::{HostDetails, StateKind, Uplink};
use crate::health::protection::Code;
use crate::health::{Finding, Findings, Inputs, Operation as Op, RESTART_GRACE, Subject};
use crate::names::named;
use crate::state::{Host, State};

pub(super) fn check(state: &State, findings: &mut Findings) {
    if let Some(first) = state.instances().next()
        && !state.instances().any(|guest| guest.ha_enabled)
    {
        let finding = Finding::hint(Code::NoneProtected, Subject::Cluster, "no guest is protected");
        findings
            .push(finding.advise("Opt each guest in, as with {}.", [Op::SetGuest.with("--protection on").on(first)]));
    }
    for guest in state.instances().filter(|guest| guest.ha_enabled && !guest.tracking.undefined) {
        if let Some(record) = guest.record()
            && let Some((network, _)) = record.uplinks.iter().find(|(_, uplink)| **uplink == Uplink::Absent)
        {
            let text = format!("{} is on the {network}, which does not reach across hosts", guest.name);
            let advice = "Put it on a bridge with an uplink, or accept this finding.";
            findings.push(Finding::note(Code::HostOnlyNetwork, guest, text).advise(advice, []));
        }
        if let Some(details) = guest.details.as_ref()
            && details.transient
            && details.files.iter().any(|file| file.kind == StateKind::Tpm)
        {
            let text = format!("{} has a TPM and no persistent definition", guest.name);
            let finding = Finding::hint(Code::Misconfigured, guest, text)
                .plural("guests have a TPM and no persistent definition")
                .meaning("libvirt deletes the TPM's state when such a guest shuts down.");
            let define = format!("virsh dumpxml --inactive --security-info {} | virsh define /dev/stdin", guest.id);
            findings.push(finding.detail(&format!("Define it on {}: '{define}'.", guest.owner)));
        }
    }
}

pub(super) fn check_host(state: &State, inputs: &Inputs, host: &Host, findings: &mut Findings) {
    let id = &host.id;
    if let Some(count @ 1..) = inputs.checks_of(host).map(|(_, checks)| checks.autostarts).max() {
        let text = format!("host {id} starts {count} guest(s) by itself when it boots, and they are protected");
        let advice = "Its agent cannot switch their autostart off: 'virsh autostart --disable GUEST' says why.";
        findings
            .add(Finding::new(Code::Autostarts, host, text).advise(advice, []).after(RESTART_GRACE).blocking_arming());
    }
    let Some(agent) = &host.agent else { return };
    let Some(segment) = state.segment_of(id) else { return };
    if let Some(details) = agent.details.as_ref()
        && details.guard_missing
    {
        findings.add(without_guard(state, host, details));
    }
    if agent.cannot_refuse && host.up_boot().is_some() && host.maintenance.is_none() {
        let finding =
            Finding::hint(Code::AgentLimited, host, format!("host {id} cannot write its journal of refused starts"))
                .plural("hosts cannot write their journal of refused starts")
                .meaning("It is given no guests, and starts that failed there stay unresolved.");
        findings.push(finding.advise("Check the disk of its agent.", []));
    }
    let knows_cpus = agent.details.as_ref().is_some_and(|details| details.hardware.cpus > 0);
    if segment.policy.planning.vcpu_percent > 0 && !knows_cpus {
        let finding = Finding::hint(Code::AgentLimited, host, format!("host {id} does not report its CPUs"))
            .plural("hosts do not report their CPUs")
            .meaning(format!("The vCPU ratio of segment {} does not limit it.", segment.id));
        findings.push(finding.advise("Upgrade its agent, and check that 'virsh capabilities' lists its CPUs.", []));
    }
}

fn without_guard(state: &State, host: &Host, details: &HostDetails) -> Finding {
    let id = &host.id;
    let not_loaded = format!("libvirt has not loaded the start guard on {id}");
    if state.platform(id).is_nova() {
        let finding =
            Finding::new(Code::Unguarded, host, not_loaded).plural("compute hosts have no start guard").meaning(
                "After a failure, an old order can start an evacuated server there, which then writes its disks twice.",
            );
        let advice = "If libvirt runs in a container, run {} there, and give the container the mounts that it names. \
                      Otherwise run 'systemctl start quorumfence-guard'.";
        return finding.advise(advice, [Op::InstallGuard.with("--container")]).after(RESTART_GRACE).blocking_arming();
    }
    let finding = if !details.unguarded.is_empty() {
        // One command there would start a second copy.
        let guests = named(&Vec::from_iter(details.unguarded.iter().map(|guest| state.guest_name(guest))));
        let text = format!("{id} has no start guard, and has definitions of other hosts' guests: {guests}");
        Finding::new(Code::Unguarded, host, text).blocking_arming()
    } else if state.instances().any(|guest| guest.ha_enabled && guest.owner != *id) {
        Finding::new(Code::Unguarded, host, not_loaded)
            .plural("hosts have no start guard")
            .meaning(
                "A guest can migrate there without the cluster's knowledge. It then runs twice if its old host dies.",
            )
            .after(RESTART_GRACE)
            .blocking_arming()
    } else {
        Finding::hint(Code::GuardNotLoaded, host, not_loaded)
    };
    // The package leaves the guard off where libvirt may not run hooks. Installing it there would stop every start.
    finding.advise(
        "With the package, run 'systemctl start quorumfence-guard' there; its journal says whether libvirt may not run \
         hooks, as under SELinux. Without it, run {} and 'systemctl reload libvirtd'.",
        [Op::InstallGuard.plain()],
    )
}
