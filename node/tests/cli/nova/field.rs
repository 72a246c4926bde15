//! Clouds as installers deploy them: long host names, a closed version document, a cell that is down, a slow API.

use super::entering::openstack;
use super::site::Site;
use crate::lab::write;

const LONG_NAMES: [&str; 3] = ["cmp-1.example.org", "cmp-2.example.org", "cmp-3-far"];

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn masakari(site: &Site, line: &str) -> String {
    openstack(&site.lab, "password", &words(line)).unwrap()
}

/// One cloud for all of it: Nova takes longer to start than any of this does.
#[test]
#[ignore = "needs Nova and Keystone"]
fn a_host_is_recovered_and_returned_on_an_installers_cloud_with_a_cell_down() {
    let variables = [("BOX_PIPELINE", "installer"), ("BOX_CELLS", "2")];
    let mut site = Site::in_cloud("nova", "credential", &LONG_NAMES, &variables);
    site.lab.must(&words("segment recovery north --restore-states true --ignore-instances-in-error-state false"));
    let [dead, target, _] = LONG_NAMES;
    let on_volume = |name: &str| site.cloud.ask::<String>(&format!("boot-volume/{dead}/{name}"));
    let servers = ["snapshot", "paused", "suspended", "broken"].map(on_volume);
    for (id, how) in servers[1..].iter().zip(["paused", "suspended", "broken"]) {
        site.cloud.ask::<()>(&format!("make/{id}/{how}"));
    }
    let local = site.cloud.boot(dead, "local");
    site.cloud.ask::<String>(&format!("attach/{local}"));
    let doctor = site.lab.run(&["doctor"]).out;
    assert!(doctor.contains("3 of 3 hosts have a compute service"), "{doctor}");
    // This cloud's catalog has no Cinder to read the volume from.
    let explained = site.lab.must(&["instance", "explain", &servers[0], "--config", "c1/controller.toml"]);
    assert!(explained.contains("could not be checked for a vTPM or encryption"), "{explained}");
    assert!(explained.contains("its evacuation may fail") && !explained.contains("it is evacuated"), "{explained}");

    site.cloud.ask::<()>("cell/down");
    site.fail_first_host();
    site.recovered();
    site.cloud.ask::<()>("cell/up");
    let state = |id: &String| site.cloud.ask::<(String, String, bool)>(&format!("state/{id}"));
    let moved = ["active", "paused", "suspended", "error"].map(|state| (state.into(), target.into(), false));
    assert_eq!((servers.each_ref().map(state), state(&local).1), (moved, dead.into()), "{}", site.log());

    let hosts = "segment host list north -f value -c name -c on_maintenance --filters on_maintenance=True";
    assert_eq!(masakari(&site, hosts), format!("{dead} True\n"));
    let notification = masakari(&site, "notification list -f value -c notification_uuid");
    let vmoves = masakari(
        &site,
        &format!("notification vmove list {} -f value -c source_host -c dest_host -c status", notification.trim()),
    );
    assert_eq!(vmoves.matches(&format!("{dead} {target} succeeded")).count(), 4, "{vmoves}");

    // The steps of Masakari's operators: repair the host, and clear its flag.
    site.boot_first_host();
    site.cloud.ask::<()>(&format!("start/{dead}"));
    masakari(&site, &format!("segment host update north {dead} --on_maintenance False"));
    assert_eq!(masakari(&site, hosts), "");
    site.wait_for_event("host cmp-1 has a compute service that is enabled");
    assert_eq!(site.cloud.ask::<(String, bool)>(&format!("service/{dead}")), ("enabled".into(), false));
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn recovery_completes_when_every_answer_of_nova_takes_15_seconds() {
    let mut site = Site::open("nova", "credential");
    site.lab.must(&words("segment recovery north --rebuild-local-disks true"));
    let [moved, kept] = ["moved", "kept"].map(|name| site.cloud.boot("cmp-1", name));
    site.cloud.ask::<()>(&format!("tag/{kept}/quorumfence:local-disk/keep"));
    site.cloud.ask::<()>("delay/15");
    site.fail_first_host();
    site.wait_long_for_event("recovery of cmp-1 finished", 4);
    assert_eq!(site.cloud.calls(), [(moved, 200)], "{}", site.log());
    assert_eq!(site.events("1 started, 1 parked"), 1);
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn a_host_without_a_compute_service_and_a_wrong_password_are_refused() {
    let mut site = Site::open("nova", "password");
    let refused = site.lab.run(&words("host enrol cmp-2 --compute-name cmp-2.example.org"));
    assert!(
        refused.code != 0 && refused.err.contains("no compute service that clearly is host cmp-2's (it has cmp-2)"),
        "{refused:?}"
    );
    let refused = site.lab.run(&words("host enrol cmp-2 --compute-name cmp-3"));
    assert!(refused.err.contains("compute service cmp-3 belongs to host cmp-3"), "{refused:?}");

    site.lab.must(&words("disarm --reason test --yes"));
    let clouds = site.lab.path("clouds.yaml");
    write(&clouds, &std::fs::read_to_string(&clouds).unwrap().replace("adm1n-secret", "wrong"));
    site.restart_controller();
    site.lab.eventually(&words("arm --reason test"), |ran| {
        ran.err.contains("The doctor objects: controller-1 cannot use OpenStack")
    });
}
