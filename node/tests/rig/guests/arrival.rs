//! A guest that arrives by live migration keeps its disks and its TPM, whatever definition its new host has.

use std::time::Duration;

use super::crash::{is_restarted, kill};
use crate::site::{PROGRAM, Site, TPM, disk, guest, has, until, until_within};

/// Cuts a host's agent off from the controllers. The host still answers pings, so it is not fenced.
pub(super) const CUT_OFF: &str =
    "/usr/sbin/nft 'add table inet cut; add chain inet cut out { type filter hook output priority 0; }
    add rule inet cut out tcp dport 7421-7423 drop'";

/// Keeps the memory of an arriving guest from getting through.
pub(super) const SLOW: &str = "nft 'add table inet slow; add chain inet slow in { type filter hook input priority 0; }
    add rule inet slow in tcp dport 49152-49215 meta length > 1000 drop'";

pub(crate) fn migrate(site: &Site, name: &str, from: u8, to: u8, options: &str) {
    let uri = site.host(to).libvirt_uri();
    let address = site.host(to).address();
    site.sh(from, &format!("virsh migrate --live --unsafe {options} {name} '{uri}' tcp://{address}"));
    site.runs_on(name, &[to]);
    site.wait_for_table(to, name);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_returns_to_an_old_definition_restarts_on_the_disk_that_it_last_wrote() {
    let site = Site::armed();
    let image = site.shared("db.qcow2");
    let overlay = site.shared("db.s1");
    site.sh(1, &format!("qemu-img create -f qcow2 {image} 8M"));
    site.start(1, "db", &guest("db", &disk(&image)));
    migrate(&site, "db", 1, 2, "--persistent");
    site.sh(2, "virsh snapshot-create-as db s1 --disk-only --no-metadata");
    migrate(&site, "db", 2, 1, "");

    is_restarted(&site, 1, "db", kill(&site, 1));
    has(&site.sh(1, "virsh domblklist db"), &overlay);
    has(&site.run("instance export db"), &overlay);
    let kept = site.sh(1, &format!("cat {}/agent/replaced/*.xml", site.host(1).directory().display()));
    assert!(kept.contains(&image) && !kept.contains(&overlay), "{kept}");

    // Its owner's own change for the next start stays.
    migrate(&site, "db", 1, 2, "--persistent");
    site.sh(2, "virsh detach-disk db vda --config");
    until(|| site.run("instance export db"), |definition| !definition.contains(&overlay));
    assert!(!site.sh(2, "virsh domblklist db --inactive").contains(&overlay));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_arrives_without_a_definition_keeps_its_tpm_through_a_crash() {
    let site = Site::armed();
    site.start(1, "win", &guest("win", TPM));
    migrate(&site, "win", 1, 2, "");
    // libvirt deletes the whole directory when it deletes the state.
    let mark = "/var/lib/libvirt/swtpm/$(virsh domuuid win)/tpm2/mark";
    site.sh(2, &format!("echo kept >{mark}"));
    is_restarted(&site, 2, "win", kill(&site, 2));
    assert_eq!(site.sh(2, &format!("cat {mark}")), "kept\n");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_migrates_to_a_fenced_host_only_once_that_is_admitted_again() {
    let site = Site::armed();
    site.start(2, "web", &guest("web", ""));
    site.kill(2);
    let source = site.runs_on("web", &[1, 3]);

    // The host boots, and its agent does not start yet.
    let (host, go) = (site.host(2), site.shared("go"));
    let command = std::fs::read_to_string(host.directory().join("command")).unwrap();
    host.set_command(&format!("for _ in $(seq 600); do [ -e {go} ] || sleep 0.1; done\n{command}")).unwrap();
    site.boot(2);
    let migration = format!("virsh migrate --live web '{}' tcp://{}", host.libvirt_uri(), host.address());
    has(&site.sh(source, &format!("! {migration} 2>&1")), "the agent of that host does not answer");
    has(&site.sh(source, "virsh domstate web"), "running");
    has(&site.sh(2, "virsh domstate web"), "shut off");

    std::fs::write(go, "").unwrap();
    until(|| site.sh(source, &format!("{migration} 2>&1 || true")), |said| !said.contains("error"));
    site.runs_on("web", &[2]);
    has(&site.sh(2, "virsh domstate web --reason"), "running (migrated)");
    site.turns_green();
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn no_guest_migrates_to_a_host_whose_agent_is_cut_off_from_the_controllers() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.sh(2, CUT_OFF);
    let target = site.host(2);
    let migration = format!("! virsh migrate --live web '{}' tcp://{} 2>&1", target.libvirt_uri(), target.address());
    has(&site.sh(1, &migration), "reaches no quorum of controllers");
    has(&site.sh(1, "virsh domstate web"), "running");
    assert_eq!(site.sh(2, "virsh list --name").trim(), "");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_is_not_started_again_if_its_source_dies_and_its_target_was_cut_off_as_the_migration_began() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.wait_for_table(1, "web");
    // This hook runs after the start guard has agreed, while libvirt still answers no agent.
    let hook = site.shared("cut-off");
    std::fs::write(&hook, format!("#!/bin/sh\n[ \"$2\" != start ] || {CUT_OFF}\n")).unwrap();
    site.sh(2, &format!("install {hook} /etc/libvirt/hooks/qemu.d/"));
    site.sh(1, CUT_OFF);
    let target = site.host(2);
    site.sh(1, &format!("virsh migrate --live web '{}' tcp://{}", target.libvirt_uri(), target.address()));

    site.kill(1);
    site.says("explain host host1", "may still run on host host2");
    site.sh(2, "nft delete table inet cut");
    site.runs_on("web", &[2]);
    has(&site.sh(2, "virsh domstate web --reason"), "running (migrated)");
    assert_eq!(site.sh(3, "virsh list --all --name").trim(), "");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_new_guest_of_a_cut_off_source_is_not_started_again_if_its_target_dies_during_the_migration() {
    let site = Site::armed();
    site.sh(1, CUT_OFF);
    site.define(1, &guest("web", ""));
    site.sh(1, &format!("{PROGRAM} agent guard allow web; virsh start web"));

    // The guest's memory does not get through, so the target's QEMU keeps waiting for it.
    site.sh(1, "/usr/sbin/nft add rule inet cut out tcp dport 49152-49215 drop");
    let uri = site.host(2).libvirt_uri();
    let address = site.host(2).address();
    site.sh(1, &format!("virsh migrate --live web '{uri}' tcp://{address} >/dev/null 2>&1 &"));
    until(|| site.sh(2, "virsh domstate web --reason || true"), |state| state.contains("paused (migrating)"));
    // The inventory that brings this guest into the log also lists the arriving one.
    site.start(2, "other", &guest("other", ""));

    site.kill(2);
    site.runs_on("other", &[3]);
    site.says("status", "web is down: host2 last reported it in the middle of a migration");
    assert_eq!(site.sh(3, "virsh list --all --name").trim(), "other");
    site.sh(1, "virsh domjobabort web || true; nft delete table inet cut");
    site.runs_on("web", &[1]);
}

/// Returns a site on which `web` has begun to migrate from host1 to host2, which the cluster does not hear.
fn with_a_leaving_guest(options: &str) -> Site {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.wait_for_table(1, "web");
    // With the override, host2 takes the guest as a host outside the cluster would.
    site.sh(2, &format!("{CUT_OFF}; {PROGRAM} agent guard allow web"));
    begin_slow_migration(&site, 2, options, "other");
    site
}

/// Begins to migrate `web` from host1, and returns the client's process id. The guest's memory does not get through
/// until the table `slow` is deleted. Starting the guest `marker` makes sure that the log has heard of the migration.
fn begin_slow_migration(site: &Site, to: u8, options: &str, marker: &str) -> String {
    site.sh(to, SLOW);
    let uri = site.host(to).libvirt_uri();
    let address = site.host(to).address();
    let client = site.sh(1, &format!("virsh migrate {options} web '{uri}' tcp://{address} >/dev/null 2>&1 & echo $!"));
    until(|| site.sh(to, "virsh domstate web --reason || true"), |state| state.contains("paused (migrating)"));
    site.start(1, marker, &guest(marker, ""));
    client.trim().into()
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn the_copy_that_an_aborted_migration_has_left_does_not_pass_for_the_target_of_the_next() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.wait_for_table(1, "web");
    site.sh(3, &format!("{CUT_OFF}; {PROGRAM} agent guard allow web"));
    let client = begin_slow_migration(&site, 2, "--live", "other");
    // Only the client would tell host2 of the abort. libvirt gives it up after 30 s.
    site.sh(1, &format!("kill -STOP {client}; virsh domjobabort web"));
    begin_slow_migration(&site, 3, "--live", "third");
    site.sh(1, CUT_OFF);
    site.start(2, "fourth", &guest("fourth", ""));
    has(&site.sh(2, "virsh domstate web --reason"), "paused (migrating)");

    site.sh(1, &format!("kill -KILL {client}"));
    site.sh(3, "nft delete table inet slow");
    until(|| site.sh(3, "virsh domstate web --reason"), |state| state.contains("running (migrated)"));
    site.kill(1);
    site.runs_on("other", &[2]);
    site.says("status", "web is down: host1 last reported it in the middle of a migration");
    assert!(!site.sh(2, "virsh list --name").contains("web"));
    site.sh(3, "nft delete table inet cut");
    site.runs_on("web", &[3]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_is_paused_for_such_a_migration_is_not_recovered_after_its_agents_restart() {
    let site = with_a_leaving_guest("");
    until(|| site.sh(1, "virsh domstate web --reason"), |state| state.contains("paused (migrating)"));
    site.configure_agent(1, "");
    site.start(1, "third", &guest("third", ""));
    site.kill(1);
    site.runs_on("third", &[3]);
    site.says("status", "web is down: host1 last reported it in the middle of a migration");
    assert!(!site.sh(3, "virsh list --all --name").contains("web"));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_a_migration_keeps_paused_is_down_until_it_runs_again() {
    let site = with_a_leaving_guest("");
    site.sh(2, "nft delete table inet cut");
    until_within(
        Duration::from_secs(120),
        || site.attempt("status --check"),
        |(code, said)| *code == 4 && said.contains("has kept it paused"),
    );
    site.sh(1, "virsh domjobabort web");
    site.sh(2, "nft delete table inet slow");
    site.turns_green();
    site.runs_on("web", &[1]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_has_left_for_an_unknown_host_needs_a_person_at_once_and_is_refused_at_every_start() {
    let site = with_a_leaving_guest("--live");
    site.sh(2, "nft delete table inet slow");
    site.says("status", "it left host1 by live migration");
    has(&site.attempt("status").1, "also on hosts outside the cluster");
    site.kill(1);
    site.boot(1);
    site.wait_for_admission(1);
    for _ in 0..2 {
        site.refuses(1, "web", "by live migration");
        // libvirt now says that the guest has failed. The agent reports that within a few seconds.
        std::thread::sleep(Duration::from_secs(8));
    }
    site.says("instance list", "migrated");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_migration_that_ended_while_its_source_was_not_heard_may_have_left_the_cluster_too() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.wait_for_table(1, "web");
    site.sh(2, &format!("{CUT_OFF}; {PROGRAM} agent guard allow web"));
    site.sh(1, CUT_OFF);
    let target = site.host(2);
    site.sh(1, &format!("virsh migrate --live web '{}' tcp://{}", target.libvirt_uri(), target.address()));
    site.sh(1, "nft delete table inet cut");
    site.says("status", "also on hosts outside the cluster");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_whose_source_dies_during_a_migration_by_hand_is_down_until_the_advice_is_followed() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.wait_for_table(1, "web");
    begin_slow_migration(&site, 2, "--live", "other");
    // The inventory that brings this guest into the log also lists the unfinished copy.
    site.start(2, "third", &guest("third", ""));
    site.kill(1);
    site.says("status", "web is down: host1 last reported it in the middle of a migration");
    site.sh(2, "virsh destroy web || true");
    site.run("instance start web");
    site.runs_on("web", &[2, 3]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_is_recovered_again_once_such_a_migration_is_aborted() {
    let site = with_a_leaving_guest("--live");
    site.sh(1, "virsh domjobabort web");
    until(|| site.sh(1, "virsh domjobinfo web"), |job| job.contains("None"));
    site.start(1, "third", &guest("third", ""));
    site.sh(2, "nft delete table inet slow; nft delete table inet cut");
    until(|| site.sh(2, "virsh list --name"), |running| running.trim().is_empty());
    site.turns_green();
    site.kill(1);
    site.runs_on("web", &[2, 3]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_was_migrating_to_a_host_which_the_cluster_does_not_hear_is_not_recovered() {
    let site = with_a_leaving_guest("--live");
    site.sh(1, CUT_OFF);
    site.sh(2, "nft delete table inet slow");
    until(|| site.sh(2, "virsh domstate web --reason"), |state| state.contains("running (migrated)"));
    site.kill(1);
    site.runs_on("other", &[3]);
    site.says("status", "web is down: host1 last reported it in the middle of a migration");
    assert_eq!(site.sh(3, "virsh list --all --name").trim(), "other");
    site.sh(2, "nft delete table inet cut");
    site.runs_on("web", &[2]);
}
