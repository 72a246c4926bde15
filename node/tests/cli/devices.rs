//! Fencing devices through the command line: levels and groups, the three drivers, identity and trust.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};

use super::bmc::Bmc;
use super::enrolling::{MACHINE, enrol, lab_with_an_agent, stored};
use super::lab::{Lab, write};
use super::operating::{change, each_once, refused, words};
use super::powering::Site;

/// What many boards report in place of a UUID.
const PLACEHOLDER: &str = "03000200-0400-0500-0006-000700080009";

/// A host that is up and enrolled with its BMC.
fn enrolled() -> (Lab, Bmc) {
    let lab = lab_with_an_agent(MACHINE);
    let bmc = Bmc::start(&lab.path("bmc"), MACHINE);
    lab.eventually(&[&enrol(&bmc.address, "admin", "password")[..], &["--wait"]].concat(), |ran| ran.code == 0);
    (lab, bmc)
}

/// Returns the options of an outlet of `fence_dummy` that is on. Its state is a file.
fn outlet(lab: &Lab, name: &str) -> String {
    write(&lab.path(name), "on");
    format!("--agent fence_dummy --option status_file={}", lab.path(name).display())
}

fn column(lab: &Lab, key: &str) -> Value {
    let devices = lab.items(&words("host device list host1"));
    devices.as_array().expect("a list").iter().map(|device| device[key].clone()).collect()
}

#[test]
#[ignore = "needs ipmi_sim"]
fn levels_and_groups_are_built_changed_and_taken_apart() {
    let (lab, _bmc) = enrolled();
    let [a, b] = ["feed-a", "feed-b"].map(|name| format!("host device add host1 --level 2 {}", outlet(&lab, name)));
    lab.must(&words(&format!("{a} --dry-run")));
    assert_eq!(column(&lab, "device"), json!(["1.1"]));
    each_once(&lab, &[&a, &b, "host device set host1 2.2 --off-timeout 90s"]);
    refused(&lab, &a, 7, "already; 'quorumfence host device set host1 DEVICE' changes it");
    assert_eq!(column(&lab, "device"), json!(["1.1", "2.1", "2.2"]));
    assert_eq!(column(&lab, "driver"), json!(["ipmi", "agent", "agent"]));
    assert_eq!(column(&lab, "offTimeoutMs"), json!([60_000, 60_000, 90_000]));
    assert_eq!(column(&lab, "trust"), json!(["trusted", "trusted", "trusted"]));
    let tested = lab.must(&words("fence test host1"));
    assert_eq!(tested.matches("power is on").count(), 3, "{tested}");

    assert!(lab.must(&words("host device remove host1 2.1 --dry-run")).contains("its guests can run twice"));
    change(&lab, "host credentials host1 --password-file password");
    refused(&lab, "host device remove host1 2.1", 2, "needs a person to confirm");
    change(&lab, "host device set host1 1.1 --level 3");
    assert_eq!(column(&lab, "device"), json!(["1.1", "1.2", "2.1"]));
    assert_eq!(column(&lab, "driver"), json!(["agent", "agent", "ipmi"]));
    change(&lab, "host device remove host1 1.2 --yes");
    assert_eq!(column(&lab, "offTimeoutMs"), json!([60_000, 60_000]));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn the_test_names_an_unconfirmed_level_and_fails_an_agent_that_is_too_slow_for_a_permit() {
    let (lab, _bmc) = enrolled();
    let own = lab.path("fence_own");
    write(&own, "#!/bin/sh\n[ -e \"$0.slow\" ] && sleep 6.7\nexec /usr/sbin/fence_dummy\n");
    std::fs::set_permissions(&own, Permissions::from_mode(0o755)).expect("it is there");
    let device = outlet(&lab, "feed-a").replace("fence_dummy", "fence_own");
    change(&lab, &format!("host device add host1 --level 2 {device}"));
    change(&lab, "host device remove host1 1.1 --yes");
    let unconfirmed = lab.run(&words("fence test host1"));
    assert!(unconfirmed.code == 0 && unconfirmed.out.contains("No fence uses level 1 yet"), "{unconfirmed:?}");
    change(&lab, "fence vouch host1 --level 1 --reason traced --yes");
    lab.must(&words("fence test host1"));

    write(&lab.path("fence_own.slow"), "");
    let slow = lab.run(&words("fence test host1"));
    assert!(slow.code == 4 && slow.out.contains("--permit-life"), "{slow:?}");
    lab.eventually(&words("status"), |ran| ran.out.contains("unfenceable"));
    let doctor = lab.run(&words("doctor"));
    assert!(doctor.code != 0 && doctor.out.contains("too slow to fence"), "{doctor:?}");
    change(&lab, "settings set --permit-life 60s");
    lab.must(&words("fence test host1"));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_device_that_is_described_wrongly_is_refused_with_the_cause() {
    let (lab, bmc) = enrolled();
    let dummy = outlet(&lab, "feed-a");
    let ipmi = format!("--driver ipmi --address {} --user admin --password-file password", bmc.address);
    for (device, code, why) in [
        ("--driver telnet --address 192.0.2.1".into(), 2, "the drivers are ipmi, redfish, agent"),
        (format!("{ipmi} --option colour=red"), 2, "colour"),
        (format!("{ipmi} --login-timeout 1h"), 2, "is not from 100 ms to 10 min"),
        ("--agent fence_virsh".into(), 2, "add it to fence_agents"),
        ("--agent /bin/true".into(), 2, "not a path"),
        ("--agent fence_missing".into(), 4, "fence_missing"),
        (format!("{dummy} --option action=reboot"), 2, "the driver chooses the action"),
        (format!("{dummy} --option type=file\naction=off"), 2, "type"),
        (format!("{dummy} --option colour=red"), 4, "colour"),
        (format!("{dummy} --secret-file community=pub1ic"), 2, "--secret-file community names no file;"),
        (format!("{dummy} --level 3"), 2, "there is no level 3"),
    ] {
        refused(&lab, &format!("host device add host1 {device}"), code, why);
    }
    assert_eq!(column(&lab, "device"), json!(["1.1"]));
    assert_eq!(std::fs::read_to_string(lab.path("feed-a")).expect("it is there"), "on");
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_bmc_that_reads_off_beside_heartbeats_is_not_enrolled() {
    let lab = lab_with_an_agent(MACHINE);
    let bmc = Bmc::start(&lab.path("bmc"), MACHINE);
    write(&lab.path("bmc/off"), "");
    let ran = lab.eventually(&enrol(&bmc.address, "admin", "password"), |ran| !ran.err.contains("did not answer"));
    assert_eq!((ran.code, ran.err.contains("reads off while host host1 sends heartbeats")), (4, true), "{ran:?}");
    assert_eq!(column(&lab, "device"), json!([]));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_bmc_that_begins_to_read_off_fails_the_test_and_is_distrusted_until_an_operator_says_otherwise() {
    let (lab, _bmc) = enrolled();
    write(&lab.path("bmc/off"), "");
    let tested = lab.run(&words("fence test host1"));
    assert!(tested.code != 0 && tested.out.contains("the host is still running"), "{tested:?}");
    // A change of the host's devices has them checked at once.
    change(&lab, &format!("host device add host1 {}", outlet(&lab, "feed-a")));
    lab.eventually(&words("host device list host1"), |ran| ran.out.contains("distrusted"));
    let doctor = lab.run(&words("doctor"));
    assert!(doctor.code != 0 && doctor.out.contains("read off while the host was running"), "{doctor:?}");

    refused(&lab, "host device set host1 1.1 --trust", 4, "reads off while host host1 sends heartbeats");
    std::fs::remove_file(lab.path("bmc/off")).expect("it is there");
    assert!(change(&lab, "host device set host1 1.1 --off-timeout 90s").contains("is still distrusted"));
    assert!(change(&lab, "host device set host1 1.1 --trust").contains("is trusted again"));
    assert_eq!(column(&lab, "trust"), json!(["trusted", "trusted"]));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_uuid_that_proves_nothing_is_accepted_only_when_an_operator_binds_it() {
    for (of_host, of_bmc, why) in [
        (PLACEHOLDER, PLACEHOLDER, "placeholder UUID"),
        (MACHINE, "aabbccdd-0011-2233-4455-66778899aabb", "another machine"),
    ] {
        let lab = lab_with_an_agent(of_host);
        let bmc = Bmc::start(&lab.path("bmc"), of_bmc);
        let enrol = enrol(&bmc.address, "admin", "password");
        let ran = lab.eventually(&enrol, |ran| !ran.err.contains("did not answer"));
        assert!(ran.code != 0 && ran.err.contains(why) && ran.err.contains("--bind-identity"), "{ran:?}");
        lab.must(&[&enrol[..], &["--bind-identity"]].concat());
        assert_ne!(column(&lab, "boundUuid"), json!([null]));
        lab.must(&words("fence test host1"));

        let address = bmc.address.clone();
        drop(bmc);
        let _other = Bmc::start_at(&address, &lab.path("other"), "12345678-0011-2233-4455-66778899aabb");
        let tested = lab.eventually(&words("fence test host1"), |ran| ran.out.contains("refused"));
        assert_ne!(tested.code, 0, "{tested:?}");
    }
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_redfish_bmc_is_pinned_at_enrolment_and_refused_with_another_certificate() {
    let (mut lab, _bmc) = enrolled();
    let added = add_redfish(&mut lab);
    assert!(added.contains("is pinned"), "{added}");
    assert_eq!(column(&lab, "identity"), json!([MACHINE, MACHINE]));
    assert!(!stored(&lab).windows(8).any(|bytes| bytes == b"0perator"), "the password stands in the database");

    let renewed =
        std::process::Command::new("drivers/fixtures/redfish/certificate.sh").arg(lab.path("redfish")).output();
    assert!(renewed.expect("it starts").status.success());
    let tested = lab.run(&words("fence test host1"));
    assert!(
        tested.out.contains("refused: the device's certificate") && tested.out.contains("--option fingerprint="),
        "{tested:?}"
    );
    assert!(change(&lab, "host device set host1 2.1 --unset fingerprint").contains("is pinned"));
    assert_eq!(lab.must(&words("fence test host1")).matches("power is on").count(), 2);
}

/// Starts a Redfish mock in the folder `redfish`, and adds it to the host.
fn add_redfish(lab: &mut Lab) -> String {
    let (fixtures, directory) =
        (std::env::current_dir().expect("a package").join("drivers/fixtures/redfish"), lab.path("redfish"));
    std::fs::create_dir_all(&directory).expect("a folder");
    write(&directory.join("power"), "1\n");
    write(&lab.path("redfish.password"), "0perator\n");
    let script = fixtures.join("mock_bmc.py").display().to_string();
    lab.start_program("python3".as_ref(), &["-B", &script, "redfish"], "redfish", &[]);
    let port = || std::fs::read_to_string(directory.join("port")).unwrap_or_default();
    lab.eventually(&["status"], |_| !port().is_empty());

    let device = format!("--address 127.0.0.1:{} --user fence --password-file redfish.password", port().trim());
    change(lab, &format!("host device add host1 --driver redfish {device}"))
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_passing_test_clears_a_password_that_a_check_found_refused() {
    let (mut lab, _bmc) = enrolled();
    add_redfish(&mut lab);
    write(&lab.path("redfish/habits"), r#"{"faults": {"login": 401}}"#);
    change(&lab, "host device remove host1 1.1 --yes");
    lab.eventually(&words("doctor"), |ran| ran.out.contains("host1 cannot be fenced"));
    write(&lab.path("redfish/habits"), "{}");
    lab.must(&words("fence test host1"));
    assert!(lab.run(&words("doctor")).out.contains("1 of 1 hosts could be fenced"));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_bmc_that_has_become_slow_still_fences() {
    let Site { mut lab, agent, .. } = Site::start(None);
    write(&lab.path("settings.toml"), "attempts_per_level = 3\n");
    change(&lab, "settings apply settings.toml");
    add_redfish(&mut lab);
    change(&lab, "host device remove host1 1.1 --yes");
    write(&lab.path("redfish/habits"), r#"{"delay_seconds": {"system": 3.5}}"#);
    lab.kill(agent);
    change(&lab, "host fence host1 --force --reason slow --yes --timeout 3m");
    assert_eq!(std::fs::read_to_string(lab.path("redfish/power")).expect("it is there"), "0");
}
