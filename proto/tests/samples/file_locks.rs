//! Samples of hosts' clients of file servers, and of their release, which cluster version 7 adds.

use quorumfence_machine::definitions::{DefinitionReport, HostDefinitions};
use quorumfence_machine::file_locks::{EndedBoot, FileClient};
use quorumfence_machine::switches::{RecoverySwitch, SwitchPatch};
use quorumfence_machine::{Added, Change, ClusterTime, PolicyChange, Record, Segment};

use super::{BOOT, host};

fn clients() -> [FileClient; 2] {
    [
        FileClient::Nfs { server: "192.0.2.9:2049".into(), minor_version: 2, node_name: "kvm1".into() },
        FileClient::CephFs { fsid: "cef0".into(), session: 4120.try_into().expect("it is not zero") },
    ]
}

fn report() -> DefinitionReport {
    let [nfs, cephfs] = clients();
    let found = [("a".into(), Ok(nfs)), ("b".into(), Ok(cephfs)), ("c".into(), Err("no key".into()))];
    DefinitionReport { file_clients: Added(found.into()), ..DefinitionReport::default() }
}

pub(super) fn changes() -> [Change; 2] {
    let patch = SwitchPatch { on: [RecoverySwitch::ReleaseFileLocks].into(), ..SwitchPatch::default() };
    [
        Change::Policy(PolicyChange::Switches { segment: Segment::default().id, patch }),
        Change::Definitions { host: host(), boot: BOOT, report: report() },
    ]
}

pub(super) fn records() -> [Record; 1] {
    let ended = EndedBoot { boot: BOOT, proven: ClusterTime(5), clients: clients().into(), helpers: [host()].into() };
    [Record::Definitions(HostDefinitions {
        host: host(),
        report: report(),
        departures: [].into(),
        second_copies: Added::default(),
        reboot_drain: Added::default(),
        ended_boots: Added(vec![ended]),
        unpaired: Added::default(),
    })]
}
