//! Arming, disarming, and the timer that ends a timed disarm.

use crate::command::Change;
use crate::event::Event;
use crate::reason::Reason;
use crate::reply::Rejected;
use crate::state::tests::rig::{Rig, host};
use crate::state::{Record, Settings, State};
use crate::time::{ClusterTime, Millis};

fn disarm_for(lasts: u64) -> Change {
    Change::DisarmFor { reason: "new switches".into(), lasts: Millis(lasts) }
}

#[test]
fn a_new_cluster_observes_until_it_is_armed() {
    let mut rig = Rig::disarmed();
    assert!(!rig.state.cluster().unwrap().armed);
    rig.ok(Change::Arm { reason: "checked".into() });
    assert!(rig.state.cluster().unwrap().armed);
    rig.ok(Change::Disarm { reason: "switch work".into() });
    assert_eq!(rig.last_event(), Event::Disarmed { reason: "switch work".into() });
}

#[test]
fn timed_disarm_rearms_once_at_its_deadline() {
    let mut rig = Rig::green().upgraded();
    let events = rig.apply(disarm_for(60_000)).events;
    let disarmed = Event::Disarmed { reason: "new switches".into() };
    assert_eq!(events, [disarmed, Event::RearmPlanned { after: Millis(60_000) }]);
    let end = rig.state.cluster().unwrap().clock.after(Millis(60_000));
    let rearm = rig.state.cluster().unwrap().rearm;
    assert_eq!([end.0 - 1, end.0].map(|clock| rearm.is_due(ClusterTime(clock))), [false, true]);
    assert_eq!((rig.apply(Change::Rearm).events, rig.state.cluster().unwrap().armed), (vec![], false));
    rig.clock = end.0;
    assert_eq!((rig.apply(Change::Rearm).events, rig.state.cluster().unwrap().armed), (vec![Event::Rearmed], true));
    assert_eq!(rig.apply(Change::Rearm).events, []);
}

#[test]
fn later_arm_or_disarm_replaces_the_rearm_deadline() {
    for word in [
        Change::Disarm { reason: "it takes longer".into() },
        Change::Arm { reason: "done".into() },
        disarm_for(900_000),
    ] {
        let mut rig = Rig::green().upgraded();
        rig.ok(disarm_for(60_000));
        rig.ok(word.clone());
        rig.clock += 60_000;
        assert_eq!(rig.apply(Change::Rearm).events, [], "{word}");
    }
}

#[test]
fn timed_disarm_is_refused_while_disarmed_indefinitely() {
    let mut rig = Rig::disarmed().upgraded();
    let words = "the cluster is disarmed without an end (a new cluster observes until it is armed), and this would arm it; \
                 'quorumfence arm' does that";
    assert_eq!(rig.refused(disarm_for(1)), Rejected::Conflict(words.into()));
}

#[test]
fn the_time_to_arm_again_is_part_of_the_digest() {
    let digests = [1000, 2000].map(|lasts| {
        let mut rig = Rig::green().upgraded();
        rig.ok(disarm_for(lasts));
        let mut records = rig.state.records();
        records.retain(|record| matches!(record, Record::Cluster(_)));
        State::from_records(records).digest()
    });
    assert_ne!(digests[0], digests[1]);
}

#[test]
fn timed_disarm_cannot_shorten_an_earlier_one() {
    let mut rig = Rig::green().upgraded();
    rig.ok(disarm_for(60_000));
    let words = "the cluster is disarmed for another 60.000 s (new switches), and this would arm it sooner; 'quorumfence arm' \
                 does that";
    assert_eq!(rig.refused(disarm_for(59_999)), Rejected::Conflict(words.into()));
    rig.ok(disarm_for(60_000));
}

#[test]
fn automatic_rearm_does_not_reset_a_tripped_storm_limit() {
    let mut rig = Rig::green().upgraded();
    rig.ok(Change::SettingsSet { settings: Settings { storm_fences_max: 1, ..Settings::default() } });
    rig.fence(1);
    let decide = Change::FenceDecide { host: host(2), lost_at: rig.lose(2) };
    assert_eq!(rig.apply(decide.clone()).events, vec![Event::StormBrakeClosed { host: host(2) }]);
    let lasts = Settings::default().storm_window;
    rig.ok(Change::DisarmFor { reason: "new switches".into(), lasts });
    rig.clock += lasts.0;
    assert_eq!(rig.apply(Change::Rearm).events, vec![Event::Rearmed]);
    assert_eq!(rig.refused(decide), Rejected::Held(Reason::StormBrake));
}
