//! Tests of what Masakari's operators expect: failures that show, the way back, and OpenStack's names.

use super::compute_service::{ENABLED, errand, fence_and_force_down, readmit, update};
use super::evacuation::cloud;
use crate::added::Added;
use crate::command::{Change, Verdict};
use crate::id::SegmentId;
use crate::openstack::evacuation::NovaState;
use crate::openstack::notification::{Finding, NoticeKind};
use crate::openstack::service::Downtime;
use crate::reply::Rejected;
use crate::segment::{Alias, Label, Platform};
use crate::state::tests::rig::{Rig, boot, host};

fn downtime(rig: &Rig) -> Downtime {
    *rig.state.host(&host(1)).unwrap().service.downtime
}

#[test]
fn a_fence_shows_as_a_notification_and_clearing_the_flag_returns_the_host() {
    let mut rig = cloud(Platform::Nova);
    fence_and_force_down(&mut rig, NovaState::Shelved);
    let shown = Vec::from_iter(rig.state.notifications().map(|row| (row.notice.host.clone(), row.notice.kind)));
    assert_eq!((shown, downtime(&rig)), (vec![(host(1), NoticeKind::HostStopped)], Downtime::Failed));
    readmit(&mut rig, 11);
    assert_eq!((errand(&rig, 1), downtime(&rig)), (None, Downtime::Failed), "its segment has no return_hosts");
    rig.ok(Change::HostMaintenance { host: host(1), reason: None });
    assert!(errand(&rig, 1).unwrap().returns);
    update(&mut rig, 1, ENABLED);
    assert_eq!(downtime(&rig), Downtime::None);
}

#[test]
fn first_monitor_report_after_a_fence_is_accepted_and_an_unsurveyed_host_counts_as_parked() {
    let mut rig = cloud(Platform::Nova);
    rig.fence(1);
    let own = rig.state.notifications().next().unwrap().clone();
    let report = Change::NotificationCreate { notice: own.notice.clone() };
    rig.ok(report.clone());
    assert!(matches!(rig.refused(report), Rejected::Conflict(_)));
    rig.report(1, 11, &[]);
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    assert_eq!(rig.state.finding(&own, own.clock), Some(Finding::Parked { parked: 0 }));
}

#[test]
fn a_compute_service_belongs_to_one_host() {
    let mut rig = cloud(Platform::Nova);
    let named = |number, name: &str| {
        let label = Label { alias: Added(Alias { name: Some(name.into()), imported: None }), ..Label::default() };
        Change::HostPlace { host: host(number), segment: "cloud".parse().unwrap(), label, is_there: true }
    };
    rig.ok(named(1, "One.example"));
    assert_eq!(rig.state.host(&host(1)).unwrap().compute_id().as_str(), "one.example");
    for taken in ["one.example", host(3).as_str()] {
        assert!(matches!(rig.refused(named(2, taken)), Rejected::Conflict(_)), "{taken}");
    }
}

#[test]
fn any_name_gives_a_free_segment_id() {
    let id = |name| SegmentId::for_api_name(name, |id| id.as_str() == "rack-7").to_string();
    assert_eq!(
        ["a.b_c", "AZ1_Compute", "Rack 7", "机架", "-x-"].map(id),
        ["a.b_c", "az1_compute", "rack-7-2", "segment", "x"]
    );
}
