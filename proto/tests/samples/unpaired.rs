//! Samples of migrations of which the log knows only one end, which cluster version 7 adds.

use quorumfence_machine::definitions::{DefinitionReport, HostDefinitions, Sent, UnpairedMigrations};
use quorumfence_machine::{Added, InstanceId, LogIndex, Millis, Record};

use super::host;

pub(super) fn records() -> [Record; 1] {
    let leaving = InstanceId([1; 16]);
    let arriving = [(InstanceId([2; 16]), "web".into())].into();
    [Record::Definitions(HostDefinitions {
        host: host(),
        report: DefinitionReport {
            leaving: Added([(leaving, Millis(1500))].into()),
            stayed: Added([InstanceId([3; 16])].into()),
            ..DefinitionReport::default()
        },
        departures: [].into(),
        second_copies: Added::default(),
        reboot_drain: Added::default(),
        ended_boots: Added::default(),
        unpaired: Added(UnpairedMigrations {
            leaving: [leaving].into(),
            arriving,
            moved_by_hand: [(InstanceId([4; 16]), LogIndex(7))].into(),
            sent: [(InstanceId([5; 16]), Sent { to: host(), at: LogIndex(8) })].into(),
        }),
    })]
}
