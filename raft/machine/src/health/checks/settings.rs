//! Checks of settings that are valid, and yet make a wait shorter than the thing that it waits for.

use std::collections::BTreeSet;

use crate::health::protection::Code;
use crate::health::{Finding, Findings, Inputs, Operation as Op, Subject};
use crate::segment::Segment;
use crate::state::fence::together::AT_ONCE;
use crate::state::{Host, Settings, State};
use crate::time::Millis;

/// A switch that reboots, or spanning tree converging, silences healthy hosts for at least this long.
const SILENCE_MIN: Millis = Millis(30_000);

pub(super) fn check(state: &State, inputs: &Inputs, findings: &mut Findings) {
    let settings = state.settings();
    for finding in of_cluster(&settings, inputs.agent_lease) {
        let remedies = [Op::ExportSettings.plain(), Op::ApplySettings.with("FILE")];
        findings.push(finding.advise("{} prints a file to edit, and {} applies it.", remedies));
    }
    let mut used = BTreeSet::new();
    let mut hosts = 0;
    for segment in state.hosts().filter_map(Host::segment) {
        used.insert(segment);
        hosts += 1;
    }
    // The storm limit counts the hosts of all segments together.
    let may_storm = hosts > settings.storm_fences_max;
    for segment in state.segments().filter(|segment| used.contains(&segment.id)) {
        check_segment(&settings, segment, may_storm, findings);
    }
}

fn of_cluster(settings: &Settings, lease: Millis) -> Vec<Finding> {
    let Settings { heartbeat_interval, suspect_after, device_deadline, late_delivery, .. } = *settings;
    let mut found = Vec::new();
    if late_delivery < device_deadline.times(2) {
        let text = format!("late_delivery ({late_delivery}) is below twice device_deadline ({device_deadline})");
        found.push(Finding::new(Code::UnsafeTiming, Subject::Cluster, text).blocking_arming());
    }
    if suspect_after < heartbeat_interval.times(2) {
        let text = format!("suspect_after ({suspect_after}) is below two heartbeats ({heartbeat_interval} each)");
        found.push(Finding::hint(Code::SlowHeartbeats, Subject::Cluster, text));
    }
    if heartbeat_interval.times(2) > lease {
        let text = format!("two heartbeats ({heartbeat_interval} each) take longer than an agent's lease ({lease})");
        let meaning = "Leases run out between heartbeats, even on healthy hosts.";
        found.push(Finding::hint(Code::SlowHeartbeats, Subject::Cluster, text).meaning(meaning));
    }
    found
}

fn check_segment(settings: &Settings, segment: &Segment, may_storm: bool, findings: &mut Findings) {
    let id = &segment.id;
    let asked_for = segment.check_interval.times(u64::from(segment.failure_threshold));
    let silence = segment.silence_limit(settings);
    let hint = |text: String| Finding::hint(Code::HastySegment, segment, text);
    let wait_longer = [Op::SetSegment.with("--failure-threshold 3 --check-interval 30s")];
    // A host that writes storage heartbeats is not powered off, however short its wait is.
    if silence < AT_ONCE && may_storm && segment.policy.storage_heartbeat.is_unset() {
        let text =
            format!("segment {id} waits only {silence} for a silent host, which is too short for the storm limit");
        let finding = Finding::new(Code::HastySegment, segment, text)
            .plural("segments wait too briefly for the storm limit")
            .meaning("If a switch fails, the first hosts are powered off before the cluster has missed the others.")
            .advise("Wait 90 s with {}, or set up storage heartbeats.", wait_longer);
        findings.push(finding.blocking_arming());
    } else if silence < SILENCE_MIN {
        let finding = hint(format!("segment {id} powers a silent host off after only {silence}"))
            .plural("segments wait less than 30 s for a silent host")
            .advise("Wait 90 s with {}.", wait_longer);
        findings.push(finding);
    }
    if asked_for < silence {
        let finding = hint(format!("segment {id} gives a silent host {asked_for}, and the settings give it {silence}"))
            .plural("segments ask for a shorter wait than the settings allow")
            .meaning(
                "The longer time counts: no host is voted dead before three heartbeats and suspect_after have passed.",
            );
        findings.push(finding.advise("{} shortens that.", [Op::SetSettings.with("--profile fast")]));
    }
    if segment.minimum_healthy_percent == 0 {
        let finding = hint(format!("segment {id} keeps no host healthy"))
            .plural("segments keep no host healthy")
            .meaning("If all its hosts look dead, they are powered off one by one until the storm limit trips.");
        findings.push(finding.advise("Set a share with {}.", [Op::SetSegment.with("--minimum-healthy 50")]));
    }
}
