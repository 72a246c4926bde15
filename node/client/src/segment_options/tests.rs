use quorumfence_machine::{EvacuationLimits, GuestCheckTiming, Millis, Placement, Planning, Segment};
use serde_json::json;

use crate::operation::segment::SegmentValues;

/// Returns a segment in which no option has its default.
fn unusual() -> Segment {
    let mut segment = Segment {
        failure_threshold: 4,
        check_interval: Millis(5000),
        evacuation_enabled: false,
        minimum_healthy_percent: 60,
        ..Segment::default()
    };
    *segment.placement = Placement { overcommit_percent: 150, shared_storage: ["/srv/vm".into()].into() };
    let policy = &mut segment.policy;
    policy.enabled = false;
    policy.power_on = true;
    policy.stop_grace = Millis(60_000);
    *policy.recover_after_shutdown = true;
    policy.announce.is_on = false;
    *policy.protect_all = true;
    *policy.storage_heartbeat = "/srv/heartbeats".parse().unwrap();
    policy.fencing.ceph = "0a1b2c3d-0000-4000-8000-00000000abcd".parse().unwrap();
    policy.fencing.watchdog = "/srv/mailboxes".parse().unwrap();
    policy.fencing.lease = Millis(70_000);
    policy.fencing.bmc_heartbeat = true;
    *policy.guest_checks = GuestCheckTiming { interval: Millis(8000), threshold: 9 };
    *policy.evacuations = EvacuationLimits { at_once: 20, timeout: Millis(600_000) };
    policy.reactions.failures = "uplink,storage".parse().unwrap();
    policy.reactions.wait = Millis(90_000);
    *policy.planning = Planning {
        vcpu_percent: 400,
        losses_wanted: 2,
        restore_after: Millis(80_000),
        restore_uri: "qemu+tls://{host}/system".into(),
        restore_tls: true,
    };
    segment
}

#[test]
fn each_row_changes_the_value_that_it_shows() {
    let wanted = unusual();
    let mut segment = Segment::default();
    macro_rules! set_each {
        ($($section:ident { $($name:ident {
            stored { $($stored:tt)+ } given { $($given:tt)+ } $($others:tt)*
        })* })*) => {$($(
            assert_ne!(segment.$($stored)+, wanted.$($stored)+, stringify!($name));
            let mut values = SegmentValues::default();
            let given = &mut values.$($given)+;
            *given = serde_json::from_value(json!(wanted.$($stored)+)).unwrap();
            segment = values.over(segment).unwrap();
            assert_eq!(segment.$($stored)+, wanted.$($stored)+, stringify!($name));
        )*)*};
    }
    segment_options!(set_each);
    assert_eq!(segment, wanted);
}
