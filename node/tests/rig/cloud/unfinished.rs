//! The cases in which Nova has left something unfinished: an order, a resize, a rescue or a migration.

use serde_json::{Value, json};

use super::deployment::{Cloud, Disk, Server, eventually};

fn migrations(cloud: &Cloud, server: &Server) -> Vec<Value> {
    let listed = cloud.admin.nova("GET", &format!("/os-migrations?instance_uuid={}", server.id), &Value::Null);
    listed["migrations"].as_array().unwrap().clone()
}

fn last_migration(cloud: &Cloud, server: &Server) -> Value {
    migrations(cloud, server).first().cloned().unwrap_or_default()
}

/// Returns how often the controllers have held an order back.
fn waits_for_scheduler(cloud: &Cloud) -> usize {
    let log_of = |id| std::fs::read_to_string(cloud.site.0.context().with_file_name(format!("{id}.log"))).unwrap();
    let logs = String::from_iter(cloud.site.0.controllers().into_iter().map(log_of));
    logs.matches("waiting for Nova's scheduler").count()
}

pub(crate) fn an_order_that_failed_in_the_conductor_is_repeated(cloud: &Cloud) {
    let web = cloud.create("web", 2, &Disk::Volume);
    let by_hand = cloud.create("by-hand", 2, &Disk::Volume);
    cloud.forecasts(&web, "ok");
    cloud.plane.order("stop scheduler");
    cloud.site.kill(2);
    eventually(|| last_migration(cloud, &by_hand)["status"].take(), |status| status == "accepted");
    cloud.says("status --check", "no nova-scheduler is up");
    for server in [&web, &by_hand] {
        let path = format!("/servers/{}/os-instance-actions", server.id);
        let last_action = || cloud.admin.nova("GET", &path, &Value::Null)["instanceActions"][0].clone();
        eventually(last_action, |action| action["action"] == "evacuate" && action["message"] == "Error");
    }

    // Without a scheduler, another order would only leave another record behind.
    eventually(|| waits_for_scheduler(cloud), |retries| *retries >= 2);
    assert_eq!([&web, &by_hand].map(|server| migrations(cloud, server).len()), [1, 1]);

    // This holds the retries back, so that an operator is quicker.
    cloud.site.run("segment set north --evacuation off");
    cloud.plane.order("start scheduler");
    eventually(|| cloud.site.attempt("status").1, |said| !said.contains("no nova-scheduler is up"));
    cloud.act(&cloud.admin, &by_hand, &json!({"evacuate": {"host": "host3"}}));
    assert_eq!(cloud.is_recovered(&by_hand), 3);
    cloud.site.run("segment set north --evacuation on");
    cloud.is_recovered(&web);
    cloud.says("event list", "recovery of host2 finished");

    // The host's boot cleans up one of each server's two records, and Nova keeps the host down for the other.
    cloud.site.host(2).power_on().unwrap();
    cloud.says("status", "host2 is back, and still down in Nova");
    cloud.site.run("host maintenance off host2 --reason repaired");
    let is_completed = |record: &Value| record["status"] == "completed";
    eventually(|| migrations(cloud, &web), |records| records.iter().any(is_completed));
    cloud.says("status", "Restart nova-compute on host2");
    let service = "/run/compute-host/nova-compute";
    cloud.site.sh(2, &format!("kill -KILL -$(cat {service}.pid); setsid --fork sh {service}"));
    cloud.is_in_service();
    cloud.is_green();
    assert_eq!([&web, &by_hand].map(|server| (cloud.qemus(server).len(), cloud.boots(server))), [(1, 2); 2]);
    [web, by_hand].iter().for_each(|server| cloud.delete(server));
}

pub(crate) fn servers_in_rescue_in_a_resize_or_with_a_task_are_recovered_or_named(cloud: &Cloud) {
    let rescued = cloud.create("rescued", 3, &Disk::Image);
    let resized = cloud.create("resized", 1, &Disk::Volume);
    let stopping = cloud.create("stopping", 3, &Disk::Volume);
    cloud.act(&cloud.tenant, &rescued, &json!({"rescue": {}}));
    cloud.act(&cloud.admin, &resized, &json!({"migrate": {"host": "host3"}}));
    cloud.settles(&rescued, "RESCUE");
    cloud.settles(&resized, "VERIFY_RESIZE");
    eventually(|| cloud.boots(&resized), |boots| *boots == 2);
    cloud.says("status", "3 in Nova, 0 unprotected, 0 in ERROR, 1 paused, in rescue or busy");
    cloud.forecasts(&resized, "ok");
    cloud.is_green();

    cloud.site.host(3).isolate().unwrap();
    cloud.act(&cloud.tenant, &stopping, &json!({"os-stop": null}));
    eventually(|| cloud.boots(&resized), |boots| *boots == 3);
    assert_ne!(cloud.is_recovered(&resized), 3);
    cloud.is_recovered(&stopping);
    cloud.says("status --check", "rescued is down since host3 failed: it was paused, suspended or in rescue");

    // The old host carries the stop out, and so sets a server to SHUTOFF that runs elsewhere.
    cloud.bring_back(&[3]);
    cloud.settles(&stopping, "SHUTOFF");
    cloud.says("instance show stopping", "but Nova has it as stopped");
    cloud.says("status --check", "rescued is down since host3 failed");
    assert_eq!((cloud.qemus(&rescued), cloud.boots(&rescued)), (vec![], 1));
    cloud.site.run("instance forget rescued");
    [rescued, resized, stopping].iter().for_each(|server| cloud.delete(server));
    cloud.is_green();
}

pub(crate) fn a_server_whose_live_migration_was_cut_off_is_recovered(cloud: &Cloud) {
    let db = cloud.create("db", 2, &Disk::Volume);
    // While Cinder does not answer, the migration does not get beyond its preparation.
    let stalled = cloud.plane.directory.join("block-storage.stalled");
    std::fs::write(&stalled, "").unwrap();
    cloud.act(&cloud.admin, &db, &json!({"os-migrateLive": {"host": "host1", "block_migration": "auto"}}));
    eventually(|| last_migration(cloud, &db)["status"].take(), |status| status == "preparing");
    cloud.site.kill(2);
    std::fs::remove_file(stalled).unwrap();
    assert_ne!(cloud.is_recovered(&db), 2);
    cloud.bring_back(&[2]);
    cloud.is_green();
    assert_eq!((cloud.qemus(&db).len(), cloud.boots(&db)), (1, 2));
    cloud.delete(&db);
}
