//! The cases. Each begins with three hosts in service and no server, and all but the last leave them so.

use serde_json::{Value, json};

use super::control_plane::BARBICAN;
use super::deployment::{Cloud, Disk, Server, eventually};
use super::{operating, placing, unfinished};
use crate::site::has;

type Case = (&'static str, fn(&Cloud));

pub(crate) const ALL: [Case; 18] = [
    ("ordinary", ordinary_operations_set_nothing_off),
    ("doctor", doctor_claims_only_what_it_has_tested),
    ("list", operating::servers_are_shown_with_their_protection),
    ("drain", operating::a_host_is_drained_through_nova),
    ("forecast", placing::the_forecast_names_the_servers_for_which_nova_finds_no_host),
    ("binding", placing::a_retry_avoids_the_host_that_cannot_bind_ports),
    ("conductor", unfinished::an_order_that_failed_in_the_conductor_is_repeated),
    ("states", unfinished::servers_in_rescue_in_a_resize_or_with_a_task_are_recovered_or_named),
    ("migration", unfinished::a_server_whose_live_migration_was_cut_off_is_recovered),
    ("queue", orders_that_were_sent_to_a_dead_host_do_no_harm),
    ("reset", servers_run_again_after_a_reset),
    ("reboot", servers_run_again_after_an_orderly_reboot),
    ("crash", a_crashed_server_is_down_until_it_runs_and_its_next_crash_is_no_duplicate),
    ("stall", operating::a_server_whose_qemu_hangs_is_down_and_with_the_switch_restarted),
    ("drill", a_recovery_drill_moves_a_server_and_sees_it_write),
    ("dark", a_server_leaves_a_host_that_is_only_blocklisted),
    ("cinder", an_evacuation_is_tried_again_when_its_cause_has_passed),
    ("target", an_evacuation_whose_target_dies_goes_to_the_third_host),
];

fn migrate_live(to: Option<&str>) -> Value {
    json!({"os-migrateLive": {"host": to, "block_migration": "auto"}})
}

fn ordinary_operations_set_nothing_off(cloud: &Cloud) {
    let server = cloud.create("web", 1, &Disk::Image);
    let image = cloud.show(&server)["image"]["id"].clone();
    cloud.forecasts(&server, "ok");
    cloud.is_green();
    let events = cloud.site.run("event list");
    let stays_green = || {
        let (code, said) = cloud.site.attempt("status --check");
        assert_eq!(code, 0, "{said}");
    };
    for (action, status) in [
        (json!({"os-stop": null}), "SHUTOFF"),
        (json!({"os-start": null}), "ACTIVE"),
        (json!({"reboot": {"type": "HARD"}}), "ACTIVE"),
        (json!({"pause": null}), "PAUSED"),
        (json!({"unpause": null}), "ACTIVE"),
        (json!({"suspend": null}), "SUSPENDED"),
        (json!({"resume": null}), "ACTIVE"),
        (json!({"createImage": {"name": "snapshot"}}), "ACTIVE"),
        (json!({"rebuild": {"imageRef": image}}), "ACTIVE"),
        (json!({"rescue": {}}), "RESCUE"),
        (json!({"unrescue": null}), "ACTIVE"),
        (migrate_live(None), "ACTIVE"),
        (json!({"resize": {"flavorRef": "large"}}), "VERIFY_RESIZE"),
        (json!({"confirmResize": null}), "ACTIVE"),
        (json!({"shelve": null}), "SHELVED_OFFLOADED"),
        (json!({"unshelve": null}), "ACTIVE"),
    ] {
        cloud.act(&cloud.admin, &server, &action);
        let shown = || {
            stays_green();
            cloud.show(&server)
        };
        eventually(shown, |shown| shown["status"] == status && shown["OS-EXT-STS:task_state"].is_null());
    }
    let actions = cloud.admin.nova("GET", &format!("/servers/{}/os-instance-actions", server.id), &Value::Null);
    assert!(
        actions["instanceActions"].as_array().unwrap().iter().all(|action| action["message"].is_null()),
        "{actions}"
    );
    assert_eq!(cloud.qemus(&server).len(), 1);
    cloud.delete(&server);
    stays_green();
    assert_eq!(cloud.site.run("event list"), events);
}

fn doctor_claims_only_what_it_has_tested(cloud: &Cloud) {
    has(&cloud.doctor().1, "evacuate a server not tested");
    let key = cloud.store_key();
    let encrypted = cloud.create("enc", 1, &Disk::Encrypted(key));
    let with_tpm = cloud.admin.upload(&cloud.guest, &json!({"hw_tpm_version": "2.0", "hw_tpm_model": "tpm-tis"}));
    let tpm = cloud.request_server("tpm", 1, json!({"imageRef": with_tpm}), &json!({}));
    eventually(|| cloud.doctor().1, |said| said.contains("tpm host1 Nova evacuates no server with a vTPM"));
    let (code, said) = cloud.doctor();
    assert_eq!(code, 0, "{said}");
    has(&said, "evacuate a server ok have Nova use its token at Cinder ok have Nova use its token at Neutron ok");
    has(&said, "remove an attachment that a live migration has left ok");
    has(&said, "enc host1 it has an encrypted volume");
    cloud.admin.nova("DELETE", &format!("/servers/{tpm}"), &Value::Null);

    let policy = cloud.plane.directory.join("policy.yaml");
    std::fs::write(&policy, r#""os_compute_api:os-evacuate": "role:evacuator""#).unwrap();
    eventually(|| cloud.doctor(), |(code, said)| *code == 4 && said.contains("Policy doesn't allow"));
    std::fs::write(&policy, r#""os_compute_api:os-evacuate": "rule:context_is_admin""#).unwrap();

    let mistyped = cloud.plane.directory.join("block-storage.mistyped");
    std::fs::write(&mistyped, "").unwrap();
    let (code, said) = cloud.doctor();
    assert!(code == 4 && said.contains("Cinder is down or refuses this credential"), "{said}");
    cloud.says("doctor", "could not have a server evacuated: Cinder is down or refuses this credential");
    cloud.says("status --check", "Cinder is down or refuses this credential");
    std::fs::remove_file(mistyped).unwrap();
    cloud.says("status --check", "because: enc would stay on host1: it has an encrypted volume");
    cloud.delete(&encrypted);
    cloud.is_green();
}

fn orders_that_were_sent_to_a_dead_host_do_no_harm(cloud: &Cloud) {
    let db = cloud.create("db", 1, &Disk::Volume);
    let rebuilt = cloud.create("rebuilt", 1, &Disk::Image);
    let migrated = cloud.create("migrated", 1, &Disk::Volume);
    cloud.act(&cloud.tenant, &db, &json!({"os-stop": null}));
    cloud.settles(&db, "SHUTOFF");
    [&rebuilt, &migrated].iter().for_each(|server| cloud.forecasts(server, "ok"));
    let removed_locks = || {
        let logs = [2, 3].map(|host| std::fs::read_to_string(cloud.site.host(host).command_log()).unwrap());
        logs.concat().matches("locks=1").count()
    };
    let removed_before = removed_locks();
    cloud.site.host(1).isolate().unwrap();
    cloud.act(&cloud.tenant, &db, &json!({"os-start": null}));
    cloud.act(&cloud.tenant, &rebuilt, &json!({"rebuild": {"imageRef": cloud.show(&rebuilt)["image"]["id"]}}));
    cloud.act(&cloud.admin, &migrated, &migrate_live(None));
    cloud.is_recovered(&rebuilt);
    cloud.is_recovered(&migrated);
    assert_eq!(removed_locks() - removed_before, 2, "the agents have removed the dead host's locks");
    cloud.says("event list", "recovery of host1 finished");
    cloud.settles(&db, "SHUTOFF");
    cloud.act(&cloud.tenant, &db, &json!({"os-start": null}));
    cloud.settles(&db, "ACTIVE");
    let boots = boots_when_writing(cloud, &db);
    let hosts = [&db, &rebuilt, &migrated].map(|server| cloud.qemus(server));

    cloud.bring_back(&[1]);
    // The message bus delivers the orders again once it has given up on the old connection.
    let log = || std::fs::read_to_string(cloud.site.host(1).directory().join("compute.log")).unwrap();
    let refusal = format!("Quorumfence refuses to start server {}: it was evacuated from this host", db.id);
    eventually(|| log().contains(&refusal), |is_refused| *is_refused);
    assert_eq!([&db, &rebuilt, &migrated].map(|server| cloud.qemus(server)), hosts);
    assert_eq!(cloud.boots(&db), boots);

    // Nova refuses the old rebuild, and sets the server to ERROR although it runs.
    cloud.says("status", "3 in Nova, 1 unprotected, 1 in ERROR");
    cloud.says("status --check", "because: rebuilt would stay on");
    cloud.act(&cloud.admin, &rebuilt, &json!({"os-resetState": {"state": "active"}}));

    a_second_copy_is_stopped_without_the_guard(cloud, &db);

    // Nova's own moves pass.
    cloud.act(&cloud.admin, &db, &migrate_live(Some("host1")));
    cloud.act(&cloud.admin, &migrated, &json!({"migrate": {"host": "host1"}}));
    cloud.settles(&db, "ACTIVE");
    cloud.settles(&migrated, "VERIFY_RESIZE");
    assert_eq!([&db, &migrated].map(|server| cloud.qemus(server)), [[1], [1]]);
    cloud.forecasts(&migrated, "ok");
    cloud.act(&cloud.admin, &migrated, &json!({"confirmResize": null}));
    cloud.is_green();
    [db, rebuilt, migrated].iter().for_each(|server| cloud.delete(server));
}

/// Waits until a guest writes, and returns how often it has booted.
fn boots_when_writing(cloud: &Cloud, server: &Server) -> u8 {
    let printed = cloud.console(server).len();
    eventually(|| cloud.console(server), |console| console.len() != printed && !console.ends_with('E'));
    cloud.boots(server)
}

/// The override lets a start through, as a libvirt without the hook does.
fn a_second_copy_is_stopped_without_the_guard(cloud: &Cloud, server: &Server) {
    let before = cloud.qemus(server);
    let id = &server.id;
    cloud.site.define(1, &cloud.site.sh(before[0], &format!("virsh dumpxml --inactive {id}")));
    cloud.site.sh(1, &format!("{} agent guard allow {id}; virsh start {id}", crate::site::PROGRAM));
    cloud.says("event list", "on host1: a second copy was stopped");
    assert_eq!(cloud.qemus(server), before);
    eventually(|| cloud.site.sh(1, "virsh list --all --uuid"), |listed| !listed.contains(id));
    cloud.says("status --check", "a second copy of db ran on host1");
    cloud.site.run(&format!("finding accept second_copy_ran {id} --reason checked"));
}

fn a_recovery_drill_moves_a_server_and_sees_it_write(cloud: &Cloud) {
    let canary = cloud.create("canary", 2, &Disk::Volume);
    cloud.forecasts(&canary, "ok");
    cloud.site.run("host maintenance on host2 --reason drill");
    has(&cloud.site.run("fence drill host2 --recover canary"), "host host2 passed its recovery drill");
    assert_ne!(cloud.is_recovered(&canary), 2);
    cloud.site.run("host maintenance off host2 --reason drilled");
    cloud.is_green();
    cloud.delete(&canary);
}

fn servers_run_again_after_a_reset(cloud: &Cloud) {
    let db = cloud.create("db", 2, &Disk::Volume);
    let stopped = cloud.create("stopped", 2, &Disk::Volume);
    cloud.act(&cloud.tenant, &stopped, &json!({"os-stop": null}));
    cloud.settles(&stopped, "SHUTOFF");
    cloud.site.host(2).reset().unwrap();
    cloud.says("status", "db is down since host2 failed");
    assert_eq!(cloud.is_recovered(&db), 2);
    cloud.is_green();
    assert_eq!((cloud.qemus(&stopped), cloud.boots(&stopped)), (vec![], 1));
    [db, stopped].iter().for_each(|server| cloud.delete(server));
}

fn servers_run_again_after_an_orderly_reboot(cloud: &Cloud) {
    let db = cloud.create("db", 2, &Disk::Volume);
    let stopped = cloud.create("stopped", 2, &Disk::Volume);
    cloud.act(&cloud.tenant, &stopped, &json!({"os-stop": null}));
    cloud.settles(&stopped, "SHUTOFF");
    let fences = cloud.site.events("host2 fenced");
    cloud.site.reboot_in_order(2, "");
    cloud.says("status", "db is down since host2 shut down or rebooted");
    assert_eq!(cloud.is_recovered(&db), 2);
    cloud.is_green();
    assert_eq!((cloud.qemus(&stopped), cloud.boots(&stopped)), (vec![], 1));
    assert_eq!(cloud.site.events("host2 fenced"), fences);
    [db, stopped].iter().for_each(|server| cloud.delete(server));
}

fn a_crashed_server_is_down_until_it_runs_and_its_next_crash_is_no_duplicate(cloud: &Cloud) {
    let db = cloud.create("db", 2, &Disk::Volume);
    cloud.forecasts(&db, "ok");
    let crash = || cloud.site.sh(2, &format!("kill -KILL $(cat /run/libvirt/qemu/$(virsh domname {}).pid)", db.id));
    crash();
    cloud.says("status", "restart_instances is false");
    eventually(|| cloud.site.attempt("status --check").0, |code| *code == 4);

    cloud.site.run("segment recovery north --restart-instances true --process-all-instances true");
    cloud.settles(&db, "SHUTOFF");
    cloud.act(&cloud.tenant, &db, &json!({"os-start": null}));
    assert_eq!(cloud.is_recovered(&db), 2);
    cloud.is_green();
    crash();
    eventually(|| cloud.boots(&db), |boots| *boots == 3);
    cloud.settles(&db, "ACTIVE");
    cloud.is_green();
    cloud.site.run("segment recovery north --restart-instances false --process-all-instances false");
    cloud.delete(&db);
}

fn a_server_leaves_a_host_that_is_only_blocklisted(cloud: &Cloud) {
    let db = cloud.create("db", 3, &Disk::Volume);
    cloud.site.run(&format!("segment set north --ceph-fencing {}", cloud.ceph.fsid().unwrap()));
    eventually(|| cloud.site.show(&db.id)["forecast"]["dark"].take(), |outlook| outlook["result"] == "ok");
    let host = cloud.site.host(3);
    host.bmc().silence();
    host.drop_packets("7421-7423", true).unwrap();
    eventually(|| cloud.boots(&db), |boots| *boots == 2);
    cloud.settles(&db, "ACTIVE");
    cloud.says("status", "host host3 is blocklisted in Ceph, and is not proven off");
    // The agent reaches no controller, and learns of the fence from Ceph.
    let log = || std::fs::read_to_string(host.command_log()).unwrap();
    eventually(log, |log| log.contains("stopping a guest: Ceph has blocklisted this host"));
    assert_ne!(cloud.is_recovered(&db), 3);

    // The cluster keeps trying to power it off.
    host.bmc().wake();
    cloud.says("event list", "host host3 is powered off");
    cloud.bring_back(&[3]);
    assert!(
        !cloud.ceph.run("ceph", &["osd", "blocklist", "ls"]).unwrap().contains(&format!("{}:0/0 ", host.address()))
    );
    cloud.site.run("segment set north --ceph-fencing off");
    cloud.is_green();
    cloud.delete(&db);
}

fn an_evacuation_is_tried_again_when_its_cause_has_passed(cloud: &Cloud) {
    let db = cloud.create("db", 3, &Disk::Volume);
    let keys = [cloud.store_key(), cloud.store_key()];
    let locked = cloud.create("locked", 3, &Disk::Encrypted(keys[0].clone()));
    let allowed = cloud.create("allowed", 3, &Disk::Encrypted(keys[1].clone()));
    let readers = json!({"read": {"users": [cloud.admin.id], "project-access": true}});
    cloud.tenant.ask("PUT", BARBICAN, &format!("/v1/secrets/{}/acl", keys[1]), &readers);
    cloud.forecasts(&db, "ok");
    cloud.forecasts(&locked, "blocked");
    let mistyped = cloud.plane.directory.join("block-storage.mistyped");
    std::fs::write(&mistyped, "").unwrap();
    cloud.site.kill(3);
    eventually(|| cloud.site.events("its evacuation to this host failed: Unauthorized"), |failed| *failed >= 3);
    let (code, said) = cloud.site.attempt("status --check");
    assert!(
        code != 0 && said.contains("db is down since host3 failed") && said.contains("(Nova: Unauthorized"),
        "{said}"
    );
    has(&cloud.site.run("instance show db"), "(Nova: Unauthorized");

    std::fs::remove_file(mistyped).unwrap();
    cloud.is_recovered(&db);
    eventually(|| cloud.console(&allowed), |printed| printed.ends_with('2'));
    cloud.says("event list", "its evacuation to this host failed: KeyManagerError");
    cloud.says("status --check", "locked is down since host3 failed");
    cloud.bring_back(&[3]);
    // No target has started it, and its own host still has its key.
    eventually(|| cloud.console(&locked), |printed| printed.ends_with('2'));
    assert_eq!(cloud.qemus(&locked), [3]);
    // The controllers cannot know that they may read the other key.
    cloud.says("status --check", "because: allowed would stay on");
    for server in [&allowed, &locked] {
        cloud.site.run(&format!("finding accept server_stays {} --reason known", server.id));
    }
    cloud.is_green();
    [db, locked, allowed].iter().for_each(|server| cloud.delete(server));
}

fn an_evacuation_whose_target_dies_goes_to_the_third_host(cloud: &Cloud) {
    let db = cloud.create("db", 1, &Disk::Volume);
    // While Cinder does not answer, the target cannot finish.
    let stalled = cloud.plane.directory.join("block-storage.stalled");
    std::fs::write(&stalled, "").unwrap();
    cloud.site.kill(1);
    let path = format!("/os-migrations?instance_uuid={}", db.id);
    let evacuation = || cloud.admin.nova("GET", &path, &Value::Null)["migrations"][0].clone();
    eventually(evacuation, |evacuation| evacuation["status"] == "pre-migrating");
    let (target, third) = if evacuation()["dest_compute"] == "host2" { (2, 3) } else { (3, 2) };
    cloud.site.kill(target);
    std::fs::remove_file(stalled).unwrap();
    assert_eq!(cloud.is_recovered(&db), third);
    assert_eq!(cloud.site.events(&format!("on host{target}: its evacuation to this host failed: the host died")), 1);
}
