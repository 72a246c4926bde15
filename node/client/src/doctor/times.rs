//! Timing check: finds valid settings in which a wait is shorter than the operation that it waits for.

use quorumfence_machine::{Millis, Segment, Settings};
use quorumfence_proto::AGENT_LEASE as LEASE;

use super::{Check, ClusterView, Finding};

/// A switch that reboots, or spanning tree converging, silences healthy hosts for at least this long.
const SILENCE_MIN: Millis = Millis(30_000);

const ADVICE: &str =
    "'quorumfence settings export' prints a file to edit, and 'quorumfence settings apply FILE' applies it.";

pub(super) fn check(cluster: &ClusterView) -> Check {
    let settings = &cluster.settings;
    let used = |segment: &&Segment| cluster.hosts.iter().any(|host| host.segment() == Some(&segment.id));
    let segments: Vec<&Segment> = cluster.segments.iter().filter(used).collect();
    let silence = segments.iter().map(|segment| silence(settings, segment)).max();
    let seen = match silence {
        Some(silence) => format!("a host may be silent for {silence} before it counts as dead"),
        None => "no segment has hosts".into(),
    };
    let mut findings = of_settings(settings);
    findings.extend(segments.into_iter().flat_map(|segment| of_segment(settings, segment)));
    Check { name: "times", seen, findings }
}

/// Returns how long a host of a segment may be silent.
fn silence(settings: &Settings, segment: &Segment) -> Millis {
    asked_for(segment).max(settings.suspect_after).max(settings.heartbeat_interval.times(3))
}

fn asked_for(segment: &Segment) -> Millis {
    segment.check_interval.times(u64::from(segment.failure_threshold))
}

fn of_settings(settings: &Settings) -> Vec<Finding> {
    let Settings { heartbeat_interval, suspect_after, device_deadline, late_delivery, .. } = settings;
    let mut findings = Vec::new();
    if *late_delivery < device_deadline.times(2) {
        findings.push(Finding::stop(
            format!("late_delivery ({late_delivery}) is below twice device_deadline ({device_deadline})"),
            "A delayed power-off may hit a host that has rejoined and is running guests.",
            ADVICE,
        ));
    }
    if *suspect_after < heartbeat_interval.times(2) {
        findings.push(Finding::warning(
            format!("suspect_after ({suspect_after}) is below two heartbeats ({heartbeat_interval} each)"),
            "A single heartbeat that is late makes every controller ask that host's BMC.",
            ADVICE,
        ));
    }
    if heartbeat_interval.times(2) > LEASE {
        findings.push(Finding::warning(
            format!("two heartbeats ({heartbeat_interval} each) take longer than an agent's lease ({LEASE})"),
            "Leases run out between heartbeats, even on healthy hosts.",
            ADVICE,
        ));
    }
    findings
}

fn of_segment(settings: &Settings, segment: &Segment) -> Vec<Finding> {
    let (id, asked_for, silence) = (&segment.id, asked_for(segment), silence(settings, segment));
    let mut findings = Vec::new();
    if silence < SILENCE_MIN {
        let finding = Finding::warning(
            format!("segment {id} powers a silent host off after only {silence}"),
            "A short network outage powers healthy hosts off. A longer wait does not delay a host that reads off.",
            format!("Wait 90 s with 'quorumfence segment set {id} --failure-threshold 3 --check-interval 30s'."),
        );
        findings.push(finding.grouped_as("segments wait less than 30 s for a silent host", id));
    }
    if asked_for < silence {
        findings.push(
            Finding::warning(
                format!("segment {id} gives a silent host {asked_for}, and the settings give it {silence}"),
                "The longer time counts: no host is voted dead before three heartbeats and suspect_after have passed.",
                "'quorumfence settings set --profile fast' shortens that.",
            )
            .grouped_as("segments ask for a shorter wait than the settings allow", id),
        );
    }
    if segment.minimum_healthy_percent == 0 {
        findings.push(
            Finding::warning(
                format!("segment {id} keeps no host healthy"),
                "If all its hosts look dead, they are powered off one by one until the storm limit trips.",
                format!("Set a share with 'quorumfence segment set {id} --minimum-healthy 50'."),
            )
            .grouped_as("segments keep no host healthy", id),
        );
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::super::sample::cluster;
    use super::*;

    fn found(settings: Settings, segment: Segment) -> Vec<String> {
        let cluster = ClusterView { settings, segments: vec![segment], ..cluster() };
        check(&cluster).findings.into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn both_profiles_hold_every_chain() {
        assert_eq!(found(Settings::default(), Segment::default()), Vec::<String>::new());
        assert_eq!(found(Settings::fast(), Segment::default()), Vec::<String>::new());
    }

    #[test]
    fn a_segment_that_waits_less_than_thirty_seconds_is_reported() {
        let waiting =
            |check| found(Settings::default(), Segment { check_interval: Millis(check), ..Segment::default() });
        assert_eq!(waiting(9999), ["segment default powers a silent host off after only 29.997 s"]);
        assert_eq!(waiting(10_000), [""; 0]);
    }

    #[test]
    fn an_order_that_outlives_the_wait_for_it_is_found() {
        let settings = Settings { late_delivery: Millis(3999), permit_life: Millis(20_000), ..Settings::default() };
        assert_eq!(settings.check(), Ok(()), "the log would take it");
        let what = "late_delivery (3.999 s) is below twice device_deadline (2.000 s)";
        assert_eq!(found(settings, Segment::default()), [what]);
    }

    #[test]
    fn a_wait_below_the_minimum_is_reported() {
        let eager = Segment { check_interval: Millis(100), minimum_healthy_percent: 0, ..Segment::default() };
        let reported = [
            "segment default powers a silent host off after only 3.000 s",
            "segment default gives a silent host 0.300 s, and the settings give it 3.000 s",
            "segment default keeps no host healthy",
        ];
        assert_eq!(found(Settings::default(), eager), reported);
        let slow = Settings { heartbeat_interval: Millis(6000), suspect_after: Millis(7000), ..Settings::default() };
        let cluster = Segment { check_interval: Millis(60_000), ..Segment::default() };
        let reported = [
            "suspect_after (7.000 s) is below two heartbeats (6.000 s each)",
            "two heartbeats (6.000 s each) take longer than an agent's lease (10.000 s)",
        ];
        assert_eq!(found(slow, cluster), reported);
    }
}
