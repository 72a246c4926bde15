//! Checks of a site's setup.

use super::*;
use crate::command::Change;
use crate::device::{Device, DrillRecord, Level, Trust, Wiring};
use crate::health::{ProbeFailure, ServiceMismatch};
use crate::id::SystemUuid;
use crate::state::Settings;
use crate::store::{HeartbeatSetting, StorageReport, Store, StoreReading};
use crate::time::WallMillis;
use crate::version::Version;

const DRILL: DrillRecord = DrillRecord { at: WallMillis(1), off_took: Millis(2), boot_took: Millis(3) };

fn edit_device(site: &mut Site, edit: impl FnOnce(&mut Device)) {
    site.edit_host(1, |row| edit(&mut row.enrolment.as_mut().unwrap().levels[0].devices[0]));
}

#[test]
fn a_healthy_site_needs_nobody_even_if_no_controller_reports_its_checks() {
    let mut site = Site::new();
    assert_eq!(site.wait(1000).alarms(), NONE);
    site.inputs.checks.clear();
    assert_eq!(site.wait(1000).alarms(), NONE);
}

#[test]
fn a_missing_guard_needs_a_person_where_a_guest_could_start_twice() {
    let mut site = Site::new();
    site.edit_details(3, |details| details.guard_missing = true);
    assert_eq!(site.alarms(), NONE, "libvirt may be restarting");
    site.edit_details(3, |details| details.unguarded = [instance(FIRST)].into());
    assert_eq!(site.alarms(), ["unguarded"]);
}

#[test]
fn a_missing_guard_stops_the_first_arming_and_needs_a_person_where_a_guest_could_arrive_unseen() {
    let mut site = Site::new();
    site.edit_details(3, |details| details.guard_missing = true);
    let found = site.wait(31).found(Code::Unguarded).remove(0);
    assert_eq!(found.text, "libvirt has not loaded the start guard on host3");
    assert!(found.needs_person() && found.blocks_arming, "{found:?}");
}

fn compute_site() -> Site {
    let mut site = Site::new();
    site.edit_segment(|segment| segment.platform = crate::segment::Platform::Nova);
    site
}

#[test]
fn a_compute_host_without_the_guard_needs_a_person_and_its_advice_works_in_a_container() {
    let mut site = compute_site();
    site.edit_details(3, |details| details.guard_missing = true);
    let found = site.wait(31).found(Code::Unguarded).remove(0);
    assert!(found.needs_person() && found.blocks_arming, "{found:?}");
    assert!(found.advice.to_string().contains("quorumfence agent guard install --container"), "{found:?}");
}

#[test]
fn a_compute_host_without_cephs_library_is_named() {
    let mut site = compute_site();
    let reading = StoreReading::with_problem(crate::store::StoreStatus::Unchecked, "install the package librbd1");
    let stores = [(Store::Ceph(Default::default()), reading)].into();
    site.edit_details(3, |details| *details.storage = Some(StorageReport { stores, ..StorageReport::default() }));
    let texts = site.texts(Code::StorageDiffers);
    assert!(texts.iter().any(|text| text.starts_with("host3 cannot check") && text.ends_with("librbd1")), "{texts:?}");
}

#[test]
fn another_masakari_blocks_arming_and_is_only_a_note_once_armed() {
    let mut site = compute_site();
    site.connections.in_other_masakari = [host(2)].into();
    for is_armed in [true, false] {
        site.edit_cluster(|cluster| cluster.armed = is_armed);
        let found = site.found(Code::OtherMasakari).remove(0);
        assert_eq!((found.needs_person(), found.blocks_arming), (false, !is_armed));
    }
}

#[test]
fn a_masakari_that_does_not_answer_blocks_arming_too() {
    let mut site = compute_site();
    site.connections.masakari_failure = Some("no answer came in time".into());
    site.edit_cluster(|cluster| cluster.armed = false);
    assert!(site.found(Code::OtherMasakari).remove(0).blocks_arming);
}

#[test]
fn faults_that_a_restart_causes_need_a_person_once_they_last() {
    type Fault = fn(&mut Site);
    let faults: [(Code, &str, Fault); 4] = [
        (Code::Autostarts, "host host2 starts 2 guest(s) by itself when it boots, and they are protected", |site| {
            site.checks_of(2).autostarts = 2;
        }),
        (Code::NotHeard, "host host1 is not heard by controller-2 at c2:7420", |site| {
            site.checks_of(1).is_unheard = true
        }),
        (Code::LinkBroken, "controller-2 does not reach controller-3: late", |site| {
            site.break_link(2, 3);
        }),
        (Code::VoterMissing, "controller-3 does not answer the leader", |site| {
            site.voter(1).answering.remove(&ControllerId(3));
            site.break_link(2, 3);
        }),
    ];
    for (code, text, fault) in faults {
        let mut site = Site::new();
        fault(&mut site);
        assert_eq!(site.texts(code), [text]);
        assert_eq!(site.wait(29).alarms(), NONE);
        assert_eq!(site.wait(1).alarms(), [code.name()]);

        let mut disarmed = Site::new();
        disarmed.edit_cluster(|cluster| cluster.armed = false);
        fault(&mut disarmed);
        assert!(disarmed.found(code)[0].blocks_arming, "{code} stops the doctor at once");
    }
}

#[test]
fn a_host_counts_as_heard_for_three_heartbeats_and_a_second() {
    let ages = [Some(Millis(4000)), Some(Millis(4001)), None];
    assert_eq!(ages.map(|age| HostChecks::is_heard(&Settings::default(), age)), [true, false, false]);
}

#[test]
fn weaknesses_of_the_controllers_are_hints() {
    let mut site = Site::new();
    assert_eq!([site.texts(Code::ControllerSetup), site.texts(Code::ClusterSetup)], [NONE; 2]);
    site.checks(2).lacks_boot_id = true;
    site.checks(3).own_guest = Some(instance(FIRST));
    let expected =
        ["controller-2 cannot read the boot id of its machine", "controller-3 runs inside the protected guest vm11"];
    assert_eq!(site.texts(Code::ControllerSetup), expected);
    assert_eq!(site.wait(1000).alarms(), NONE);
    site.edit_cluster(|cluster| cluster.voters.extend([ControllerId(4)]));
    assert_eq!(site.texts(Code::ClusterSetup), ["4 controllers vote, an even number"]);
    site.edit_cluster(|cluster| (cluster.version, cluster.voters) = (Version(3), [ControllerId(1)].into()));
    assert_eq!(site.texts(Code::ClusterSetup), ["one controller decides alone", "the cluster version is 3, below 4"]);
}

#[test]
fn a_host_that_one_controller_cannot_fence_is_named_with_the_reason() {
    let mut site = Site::new();
    site.break_bmc(2, 1);
    assert_eq!(site.texts(Code::LevelFailing), ["controller-2 cannot fence host host1: no answer"]);
}

#[test]
fn a_device_is_named_until_it_is_drilled_and_while_it_is_distrusted() {
    let mut site = Site::new();
    let undrilled = "device 127.0.0.1:0 of host host1 was never drilled".to_string();
    assert!(site.texts(Code::NeverDrilled).contains(&undrilled));
    edit_device(&mut site, |device| device.details.status.drill = Some(DRILL));
    assert!(!site.texts(Code::NeverDrilled).contains(&undrilled));
    edit_device(&mut site, |device| device.details.status.trust = Trust::Distrusted);
    assert!(site.found(Code::DeviceDistrusted)[0].needs_person());
}

#[test]
fn a_placeholder_uuid_needs_a_person_until_it_is_bound_or_drilled() {
    let placeholder = Some(SystemUuid([3; 16]));
    for (bound, drill, alarms) in [(None, None, 1), (placeholder, None, 0), (None, Some(DRILL), 0)] {
        let mut site = Site::new();
        site.inputs.placeholders.extend(placeholder);
        edit_device(&mut site, |device| {
            (device.identity, device.details.bound, device.details.status.drill) = (placeholder, bound, drill);
        });
        assert_eq!(site.alarms(), vec!["device_unidentified"; alarms]);
    }
}

/// Returns whether each finding with this code stops the doctor, for a host with one outlet in each of these levels.
fn stops(code: Code, has_bmc: bool, wirings: &[Wiring], supplies: u32) -> Vec<bool> {
    let mut site = Site::new();
    site.edit_host(1, |row| {
        let levels = &mut row.enrolment.as_mut().unwrap().levels;
        let mut outlet = Device { identity: None, ..levels[0].devices[0].clone() };
        levels.truncate(has_bmc.into());
        for wiring in wirings {
            *outlet.details.status.wiring = *wiring;
            levels.push(Level { devices: vec![outlet.clone()] });
        }
    });
    site.inputs.outlets.insert(host(1), [vec![0; has_bmc.into()], vec![1; wirings.len()]].concat());
    site.checks_of(1).power_supplies = Some(supplies);
    site.found(code).iter().map(|finding| finding.blocks_arming).collect()
}

#[test]
fn a_level_without_a_drill_or_a_word_stops_arming_if_it_is_used_or_the_only_one() {
    assert_eq!(stops(Code::LevelUnconfirmed, true, &[Wiring::Assumed], 1), [true]);
    assert_eq!(stops(Code::LevelUnconfirmed, true, &[Wiring::Unconfirmed], 1), [false]);
    assert_eq!(stops(Code::LevelUnconfirmed, false, &[Wiring::Unconfirmed], 1), [true]);
    assert_eq!(stops(Code::LevelUnconfirmed, false, &[Wiring::Vouched], 1), [true; 0]);
}

#[test]
fn a_word_does_not_outweigh_signs_of_another_feed() {
    assert_eq!(stops(Code::OutletMissing, true, &[Wiring::Vouched], 2), [true]);
    assert_eq!(stops(Code::OutletMissing, true, &[Wiring::Drilled], 2), [false]);
    assert_eq!(stops(Code::OutletMissing, true, &[Wiring::Vouched; 2], 0), [true]);
    assert_eq!(stops(Code::OutletMissing, true, &[Wiring::Drilled; 2], 0), [true; 0]);
}

#[test]
fn a_wrong_login_and_a_host_without_a_compute_service_need_a_person() {
    let mut site = Site::new();
    let missing = ServiceMismatch::Missing { similar: Some("host2.example".into()) };
    site.checks(1).cloud.mismatches = Some([(host(2), missing)].into());
    site.checks(1).cloud.is_unverified = true;
    site.checks(2).cloud.failure = Some("401".into());
    assert_eq!(site.wait(90).alarms(), ["cloud_unusable", "no_compute_service"]);
    assert_eq!(site.texts(Code::CloudSetup), ["controller-1 does not verify OpenStack's certificates"]);
    let advice = site.found(Code::NoComputeService)[0].advice.to_string();
    assert!(advice.ends_with("run 'quorumfence host enrol host2 --compute-name host2.example'."), "{advice}");
}

#[test]
fn a_site_without_protected_guests_or_cpu_counts_gets_hints() {
    let mut site = Site::new();
    site.edit_segment(|segment| segment.policy.planning.vcpu_percent = 400);
    assert_eq!(site.texts(Code::AgentLimited)[0], "host host1 does not report its CPUs");
    let guests =
        site.rig.state.instances().map(|guest| Record::Instance(Instance { ha_enabled: false, ..guest.clone() }));
    site.put(Vec::from_iter(guests));
    assert_eq!(site.texts(Code::NoneProtected), ["no guest is protected"]);
}

#[test]
fn a_host_that_is_to_fence_itself_is_not_told_to_get_a_bmc() {
    let mut site = Site::new();
    site.edit_host(1, |row| row.enrolment.as_mut().unwrap().levels.clear());
    assert!(site.found(Code::NoFencingDevice)[0].advice.to_string().contains("host enrol"));
    site.edit_segment(|segment| segment.policy.fencing.watchdog.0 = Some("/srv/ha".into()));
    assert!(
        site.found(Code::NoFencingDevice)[0].advice.to_string().starts_with("It needs none once its watchdog works.")
    );
}

#[test]
fn a_shared_link_is_explained_by_what_the_place_is_used_for() {
    let mut site = Site::new();
    let shared_links = [("/srv/ha".into(), "eno1".into())].into();
    site.edit_details(1, |details| *details.storage = Some(StorageReport { shared_links, ..StorageReport::default() }));
    let heartbeats = "host1 reaches both the controllers and /srv/ha over eno1";
    let mailbox = "host1 reaches both the controllers and its mailbox in /srv/ha over eno1";
    assert_eq!(site.texts(Code::SharedLink), [heartbeats]);
    site.edit_segment(|segment| segment.policy.fencing.watchdog.0 = Some("/srv/ha".into()));
    assert_eq!(site.texts(Code::SharedLink), [mailbox]);
    site.edit_segment(|segment| *segment.policy.storage_heartbeat = HeartbeatSetting::Directory("/srv/ha".into()));
    assert_eq!(site.texts(Code::SharedLink), [mailbox, heartbeats]);
}

#[test]
fn a_wait_that_defeats_the_storm_limit_stops_the_first_arming_and_needs_a_person() {
    let is_refused = |storm_fences_max, interval| {
        let mut site = Site::new();
        site.edit_cluster(|cluster| cluster.settings.storm_fences_max = storm_fences_max);
        site.edit_segment(|segment| segment.check_interval = Millis(interval));
        site.found(Code::HastySegment).iter().any(|found| found.needs_person() && found.blocks_arming)
    };
    assert!(is_refused(2, 9999));
    assert!(!is_refused(2, 10_000), "the hosts that fail at once are all silent by then");
    assert!(!is_refused(3, 9999), "the limit allows the power-off of all three hosts anyway");
}

#[test]
fn the_hosts_of_other_segments_count_against_the_storm_limit_too() {
    let mut site = Site::new();
    site.edit_cluster(|cluster| cluster.settings.storm_fences_max = 2);
    let hasty = Segment { id: "edge".parse().unwrap(), check_interval: Millis(1000), ..Segment::default() };
    site.edit_host(3, |row| row.enrolment.as_mut().unwrap().segment = hasty.id.clone());
    site.put([Record::Segment(hasty)]);
    assert!(site.found(Code::HastySegment).iter().any(|found| found.needs_person() && found.blocks_arming));
}

#[test]
fn a_wait_that_is_shorter_than_what_it_waits_for_is_found() {
    let found = |settings, interval, percent| {
        let mut site = Site::new();
        site.edit_cluster(|cluster| cluster.settings = settings);
        site.edit_segment(|segment| {
            (segment.check_interval, segment.minimum_healthy_percent) = (Millis(interval), percent)
        });
        [Code::UnsafeTiming, Code::SlowHeartbeats, Code::HastySegment].map(|code| site.texts(code)).concat()
    };
    assert_eq!(found(Settings::default(), 10_000, 50), NONE);
    assert_eq!(found(Settings::fast(), 10_000, 50), NONE);
    assert_eq!(found(Settings::default(), 9999, 50), ["segment default powers a silent host off after only 29.997 s"]);
    let late = Settings { late_delivery: Millis(3999), ..Settings::default() };
    assert_eq!(found(late, 10_000, 50), ["late_delivery (3.999 s) is below twice device_deadline (2.000 s)"]);
    let eager = [
        "segment default powers a silent host off after only 3.000 s",
        "segment default gives a silent host 0.300 s, and the settings give it 3.000 s",
        "segment default keeps no host healthy",
    ];
    assert_eq!(found(Settings::default(), 100, 0), eager);
    let slow = Settings { heartbeat_interval: Millis(6000), suspect_after: Millis(7000), ..Settings::default() };
    let expected = [
        "suspect_after (7.000 s) is below two heartbeats (6.000 s each)",
        "two heartbeats (6.000 s each) take longer than an agent's lease (10.000 s)",
    ];
    assert_eq!(found(slow, 60_000, 50), expected);
}

#[test]
fn a_probe_that_is_missing_unanswered_or_depends_on_dns_is_named() {
    let mut site = Site::new();
    [2, 3].into_iter().for_each(|number| site.maintain(number));
    assert_eq!(site.texts(Code::WeakProbes), ["host host1 has no probe"]);
    site.edit_host(1, |row| row.enrolment.as_mut().unwrap().ping = Some("192.0.2.1".into()));
    assert_eq!(site.texts(Code::WeakProbes), NONE);
    site.checks_of(1).failed_probes.insert("192.0.2.1".into(), ProbeFailure::Unanswered);
    assert_eq!(site.texts(Code::WeakProbes), ["host host1 is running, but does not answer controller-2 at 192.0.2.1"]);
    site.checks_of(1).is_unheard = true;
    assert_eq!(site.texts(Code::WeakProbes), NONE);

    let pings = ["192.0.2.1", "fe80::1%eth0", "a.example"].map(String::from);
    let endpoints = ["tcp://[2001:db8::1]:22", "tcp://a.example:22", "https://a.example/health"].map(String::from);
    site.edit_host(1, |row| row.enrolment.as_mut().unwrap().set_probes(pings.into(), endpoints.into()));
    assert_eq!(site.texts(Code::WeakProbes), ["host host1 is probed by name: a.example, tcp://a.example:22"]);
}

#[test]
fn two_hosts_need_a_witness_that_reaches_the_bmcs_and_serves_no_mailboxes() {
    let mut site = Site::new();
    site.edit_host(3, |row| row.enrolment = None);
    for (voter, number) in [(1, 1), (2, 2), (3, 2)] {
        site.voter(voter).boot = Some(boot(number));
    }
    assert_eq!(site.texts(Code::WeakWitness), ["every controller runs on one of the two hosts"]);
    site.voter(3).boot = None;
    let folder = Store::Folder { path: "/srv/vms".into(), mount: "c3:/export on /srv".into() };
    let stores = [(folder, StoreReading::identified("export c3:/export".into()))].into();
    site.edit_details(1, |details| *details.storage = Some(StorageReport { stores, ..StorageReport::default() }));
    for (directory, findings) in [("/srv/mailboxes", 1), ("/srv2/mailboxes", 0)] {
        site.edit_segment(|segment| segment.policy.fencing.watchdog.0 = Some(directory.into()));
        assert_eq!(site.found(Code::WeakWitness).len(), findings, "{directory}");
    }
    site.break_bmc(3, 2);
    assert_eq!(site.texts(Code::WeakWitness), ["the witness controller-3 cannot read the power of host2"]);
}

#[test]
fn old_drills_and_a_crash_kernel_are_named_and_need_nobody() {
    use crate::added::Added;
    use crate::device::DrillRecord;
    use crate::fallback::{DrilledWatchdog, Fallbacks, FeederReport, WatchdogNotes};
    use crate::time::WallMillis;
    use crate::version::Version;
    let mut site = Site::new();
    site.edit_host(1, |row| {
        let outlet = &mut row.enrolment.as_mut().unwrap().levels[0].devices[0];
        outlet.identity = None;
        *outlet.details.status.wiring = Wiring::Drilled;
        outlet.details.status.drill =
            Some(DrillRecord { at: WallMillis(1), off_took: Millis(1), boot_took: Millis(1) });
        let drilled = Some(DrilledWatchdog { driver: "iTCO_wdt".into(), date: WallMillis(2) });
        *row.life.fallbacks = Some(Box::new(Fallbacks { drilled, ..Fallbacks::default() }));
    });
    let notes = Added(WatchdogNotes { has_crash_kernel: true, ..WatchdogNotes::default() });
    let feeder = FeederReport { driver: "iTCO_wdt".into(), notes, ..FeederReport::default() };
    site.edit_details(1, |details| *details.feeder = Some(Box::new(feeder)));
    assert_eq!(site.texts(Code::DrillOutdated), NONE);

    site.edit_cluster(|cluster| cluster.version = Version(5));
    site.rig.ok(Change::ClusterUpgrade { to: Version::NEWEST });
    let old = |what| format!("{what} of host host1 has passed only a drill of an earlier release");
    assert_eq!(site.texts(Code::DrillOutdated), [old("the watchdog"), old("level 1")]);
    assert_eq!(site.found(Code::DumpCutShort).len(), 1);
    assert!(!site.health().needs_person());
}
