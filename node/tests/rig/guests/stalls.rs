//! Guests that libvirt lists as active, and that do no work or are not watched.

use std::time::Duration;

use super::arrival::CUT_OFF;
use super::crash::{inside, linux, qemu, wait_for_agent};
use super::drain::connected;
use crate::site::{Site, guest, has, until, until_within};

/// Longer than the detection of a QEMU that does not answer.
const DETECTED: Duration = Duration::from_secs(120);

#[track_caller]
pub(crate) fn fails_the_check(site: &Site, words: &str) {
    until_within(DETECTED, || site.attempt("status --check"), |(code, said)| *code != 0 && said.contains(words));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_qemu_has_paused_and_a_qemu_that_hangs_are_down_until_they_go_on() {
    let site = Site::armed();
    for name in ["db", "rests", "web"] {
        site.start(1, name, &guest(name, ""));
    }
    site.sh(1, r#"virsh suspend rests; virsh qemu-monitor-command db '{"execute":"stop"}'"#);
    fails_the_check(&site, "db is down on host1: QEMU has paused it");
    let pid = qemu(&site, 1, "web");
    site.sh(1, &format!("virsh resume db; kill -STOP {pid}"));
    fails_the_check(&site, "web is down on host1: its QEMU does not answer");
    site.sh(1, &format!("kill -CONT {pid}"));
    until(|| site.run("status"), |said| said.starts_with("No guest is down") && !said.contains("is down on"));
    assert_eq!(site.events("requested restart"), 0);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn with_the_segments_switch_a_qemu_that_hangs_is_replaced_once_it_has_ended() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.run("segment recovery demo --restart-stalled-instances true");
    let hung = qemu(&site, 1, "web");
    site.sh(1, &format!("kill -STOP {hung}"));
    fails_the_check(&site, "web is down");
    until_within(DETECTED, || qemu(&site, 1, "web"), |pid| !pid.is_empty() && *pid != hung);
    site.sh(1, &format!("! kill -0 {hung}"));
    site.turns_green();
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_heartbeat_without_a_channel_or_without_a_first_answer_is_shown_as_not_watched() {
    let site = Site::armed();
    site.start(1, "bare", &guest("bare", ""));
    site.run("instance set bare --heartbeat on");
    site.doctor_says("bare on host1 is protected, but a hang would go unnoticed: its heartbeat needs a channel");

    site.start(1, "frozen", &linux(&site, "frozen", 1, ""));
    site.run("instance set frozen --heartbeat on");
    inside(&site, "frozen", "killall -STOP qemu-ga");
    // This call stays in libvirt after `virsh` has ended, and every check waits behind it.
    until(|| site.sh(1, "timeout 10 virsh domtime frozen 2>&1 || true"), |said| !said.starts_with("Time"));
    site.configure_agent(1, "instance_check_interval = 10");
    let said = || site.attempt("doctor -o wide").1.split_whitespace().collect::<Vec<_>>().join(" ");
    until_within(DETECTED, said, |said| said.contains("its QEMU guest agent does not answer the heartbeat"));
}

/// Returns a site on which `db` runs on host2, while its memory slowly follows from host1.
fn in_post_copy() -> Site {
    in_post_copy_after("true")
}

/// Does the same, but first runs a command on host1.
fn in_post_copy_after(command: &str) -> Site {
    let site = connected(Site::armed());
    site.start(1, "db", &linux(&site, "db", 1, ""));
    wait_for_agent(&site, "db");
    site.sh(1, command);
    let slowly = "--bandwidth 1 --postcopy --postcopy-bandwidth 1";
    site.sh(1, &format!("virsh migrate --live --p2p --unsafe {slowly} db qemu+tcp://host2/system >/dev/null 2>&1 &"));
    until(|| site.sh(1, "virsh migrate-postcopy db 2>&1 || true"), |said| !said.contains("error"));
    until(|| site.sh(2, "virsh domstate db --reason || true"), |said| said.contains("running (post-copy)"));
    site
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_whose_memory_stops_following_in_post_copy_is_down_until_it_follows_again() {
    let site = in_post_copy();
    site.sh(
        2,
        "nft 'add table inet cut; add chain inet cut in { type filter hook input priority 0; }
        add rule inet cut in tcp dport 49152-49215 drop'",
    );
    fails_the_check(&site, "its post-copy migration has sent no memory");
    site.sh(2, "nft delete table inet cut");
    until_within(DETECTED, || site.attempt("status --check"), |(code, _)| *code == 0);
}

/// `incomplete` is the process of the copy that the migration has left on host2.
fn runs_again_and_its_source_returns(site: &Site, incomplete: &impl std::fmt::Display) {
    let host = site.runs_on("db", &[2, 3]);
    site.sh(2, &format!("! kill -0 {incomplete}"));
    until(|| site.sh(host, "virsh domtime db || true"), |said| said.starts_with("Time"));
    site.boot(1);
    site.wait_for_admission(1);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_whose_unheard_source_dies_in_post_copy_is_recovered_and_the_source_is_admitted_again() {
    let site = in_post_copy_after(CUT_OFF);
    let incomplete = qemu(&site, 2, "db");
    site.kill(1);
    runs_again_and_its_source_returns(&site, &incomplete);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_whose_source_dies_in_post_copy_is_down_until_the_advice_is_followed() {
    let site = in_post_copy();
    let incomplete = qemu(&site, 2, "db");
    site.kill(1);
    until_within(
        DETECTED,
        || site.attempt("status --check"),
        |(code, said)| *code == 4 && said.contains("in the middle of a migration"),
    );
    has(&site.attempt("instance start db").1, "host2 reports a copy of it");
    // libvirt ends this copy, and may then answer that it does not find the domain.
    site.sh(2, "virsh destroy db || true");
    until(|| site.attempt("instance start db"), |(code, _)| *code == 0);
    runs_again_and_its_source_returns(&site, &incomplete);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_whose_target_dies_in_post_copy_is_down_until_the_advice_is_followed() {
    let site = in_post_copy();
    site.sh(2, &format!("kill -KILL {}", qemu(&site, 2, "db")));
    until(
        || site.attempt("status --check"),
        |(code, said)| *code == 4 && said.contains("post-copy migration has failed"),
    );
    until(|| site.attempt("instance stop db --force"), |(code, _)| *code == 0);
    site.run("instance start db");
    until(|| site.sh(1, "virsh domtime db || true"), |said| said.starts_with("Time"));
    site.turns_green();
}
