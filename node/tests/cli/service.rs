//! systemd integration: notifications, and hardening of the units.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::lab::{Lab, write};
use super::watching::{eventually, join};

/// Everything here takes far less, also on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the notifications up to `wanted`, without their timestamps.
pub(crate) fn until(manager: &UnixDatagram, wanted: &str) -> Vec<String> {
    let mut said = Vec::new();
    while said.last().is_none_or(|last| last != wanted) {
        let mut buffer = [0; 256];
        let length = manager.recv(&mut buffer).expect("the node says something in time");
        let text = String::from_utf8_lossy(&buffer[..length]);
        said.push(text.lines().next().unwrap_or_default().to_string());
    }
    said
}

#[test]
fn a_service_manager_hears_that_a_controller_is_ready_lives_and_stops() {
    let mut lab = Lab::empty();
    lab.found();
    let place = lab.path("manager");
    let manager = UnixDatagram::bind(&place).expect("a socket");
    manager.set_read_timeout(Some(TIMEOUT)).expect("a time");
    let place = place.to_str().expect("text").to_string();
    let variables = [("NOTIFY_SOCKET", place.as_str()), ("WATCHDOG_USEC", "900000")];
    let run = ["controller", "run", "--config", "c1/controller.toml"];
    let process = lab.start_with(&run, "c1", &variables);
    assert_eq!(until(&manager, "WATCHDOG=1"), ["READY=1", "WATCHDOG=1"]);
    until(&manager, "WATCHDOG=1");

    let config = lab.path("c1/controller.toml");
    let good = std::fs::read_to_string(&config).expect("a configuration");
    let log = |lab: &Lab| std::fs::read_to_string(lab.path("c1.log")).expect("a log");
    for (text, told) in [
        ("nonsense".to_string(), "the configuration was not reloaded; the previous one stays in effect"),
        (good.clone(), "the configuration was read again in_force={}"),
        (
            good.replace("log_kept = 1000", "log_kept = 999"),
            "some keys take effect only after a restart waiting={\"log_kept\"}",
        ),
    ] {
        write(&config, &text);
        lab.signal(process, Signal::HUP);
        until(&manager, "RELOADING=1");
        until(&manager, "READY=1");
        assert!(log(&lab).contains(told), "{told}: {}", log(&lab));
    }
    lab.must(&["status"]);
    lab.signal(process, Signal::TERM);
    until(&manager, "STOPPING=1");
    assert_eq!(lab.stop(process), Some(0));
}

#[test]
#[ignore = "needs root"]
fn a_credential_serves_for_the_cluster_key_unless_there_is_a_doubt() {
    let mut lab = Lab::empty();
    let known = lab.found();
    let (own, credential) = (lab.path("c1/cluster.key"), lab.path("given/cluster.key"));
    let key = std::fs::read_to_string(&own).expect("a key");
    std::fs::create_dir(lab.path("given")).expect("a folder");
    let give = |text: &str, mode: u32, group: u32| {
        write(&credential, text);
        chown(&credential, Some(0), Some(group)).expect("tests run as root");
        std::fs::set_permissions(&credential, Permissions::from_mode(mode)).expect("its owner may");
    };
    let run = ["controller", "run", "--config", "c1/controller.toml"];
    let start = |lab: &mut Lab| lab.start_with(&run, "c1", &[("CREDENTIALS_DIRECTORY", "given")]);
    let refuses = |lab: &mut Lab, why: &str| {
        let process = start(lab);
        assert_eq!(lab.ended(process), Some(1), "{why}");
        let log = std::fs::read_to_string(lab.path("c1.log")).expect("a log");
        assert!(log.contains(why) && !log.contains(key.trim()), "{why}: {log}");
    };
    for (text, mode, group, why) in [
        ("7".repeat(64).as_str(), 0o400, 0, "and the credential given/cluster.key hold different keys"),
        ("nonsense", 0o400, 0, "given/cluster.key does not hold 64 lower-case hexadecimal digits"),
        (&key, 0o444, 0, "others can read it"),
        (&key, 0o440, 1, "others can read it"),
    ] {
        give(text, mode, group);
        refuses(&mut lab, why);
    }
    for file in [&own, &credential] {
        std::fs::remove_file(file).expect("it is there");
    }
    refuses(&mut lab, "c1/cluster.key, and no cluster.key in $CREDENTIALS_DIRECTORY");

    give(&key, 0o440, 0);
    start(&mut lab);
    lab.eventually(&["status"], |ran| ran.code == 0);
    join(&mut lab, &known, "c2");
    assert_eq!(std::fs::read_to_string(lab.path("c2/cluster.key")).expect("it was handed on"), key);
    assert!(!own.exists());
}

#[test]
fn a_controller_whose_loop_panics_ends() {
    let mut lab = Lab::empty();
    lab.found();
    let config = lab.path("c1/controller.toml");
    let text = std::fs::read_to_string(&config).expect("it was written");
    write(&config, &text.replace("laboratory = false", "laboratory = true"));
    std::fs::create_dir_all(lab.path("c1/stalls")).expect("a folder");
    write(&lab.path("c1/stalls/lead-before-first-decision"), "panic");
    let process = lab.start_controller("c1");
    assert_eq!(lab.ended(process), Some(1));
    let log = std::fs::read_to_string(lab.path("c1.log")).expect("a log");
    assert!(log.contains("this controller has stopped: its loop 'leader' panicked"), "{log}");
}

#[test]
#[ignore = "needs systemd"]
fn units_leave_little_open() {
    for unit in ["controller", "agent"] {
        let path = format!("../deploy/systemd/quorumfence-{unit}.service");
        // Tenths of what it calls exposure: 2.0 at most.
        let analysed = Command::new("systemd-analyze")
            .args(["security", "--offline=true", "--no-pager", "--threshold=20", &path])
            .output()
            .expect("systemd-analyze comes with Debian");
        assert!(analysed.status.success(), "{}", String::from_utf8_lossy(&analysed.stdout));
    }
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    fn a_service_manager_hears_no_sign_of_life_from_a_controller_that_applies_nothing_any_more() {
        let mut lab = Lab::empty();
        lab.found();
        lab.allow_stalls("c1");
        let place = lab.path("manager");
        let manager = UnixDatagram::bind(&place).expect("a socket");
        manager.set_read_timeout(Some(TIMEOUT)).expect("a time");
        let variables = [("NOTIFY_SOCKET", place.to_str().expect("text")), ("WATCHDOG_USEC", "900000")];
        lab.start_with(&["controller", "run", "--config", "c1/controller.toml"], "c1", &variables);
        until(&manager, "WATCHDOG=1");

        write(&lab.path("c1/stalls/apply-before-persist"), "600000");
        lab.start(&["segment", "create", "default"], "segment");
        manager.set_nonblocking(true).expect("a socket");
        let hear = || manager.recv(&mut [0; 256]).map_err(|error| error.kind());
        let signs_missed = || {
            let log = std::fs::read_to_string(lab.path("c1.log")).expect("a log");
            let (_, stalled) = log.split_once("pausing at a failpoint").unwrap_or_default();
            stalled.matches("the service manager may restart this node").count()
        };
        // A watchdog ping that was in flight when the loop stopped arrives before the first missed one.
        eventually("a sign is missed", || {
            let missed = signs_missed();
            while hear().is_ok() {}
            (missed > 0).then_some(())
        });
        // Twice as many as the service manager would wait for.
        let enough = signs_missed() + 6;
        eventually("more signs are missed", || {
            let missed = signs_missed();
            assert_eq!(hear(), Err(ErrorKind::WouldBlock));
            (missed >= enough).then_some(())
        });
    }
}
