//! The cases in which no host fails: what operators see of servers, and a drain.

use serde_json::{Value, json};

use super::deployment::{Cloud, Disk, eventually};
use crate::http::Http;
use crate::site::has;

const HOSTILE: &str = "<b>db</b> $(id) 'x'";

pub(crate) fn servers_are_shown_with_their_protection(cloud: &Cloud) {
    let db = cloud.create(HOSTILE, 1, &Disk::Volume);
    let encrypted = cloud.create("enc", 1, &Disk::Encrypted(cloud.store_key()));
    let scratch = cloud.create("scratch", 2, &Disk::Image);
    let opt_out = json!({"metadata": {"quorumfence:policy": "ignore"}});
    cloud.tenant.nova("POST", &format!("/servers/{}/metadata", scratch.id), &opt_out);
    cloud.says("status", "3 in Nova, 2 unprotected, 0 in ERROR");

    let listed = || {
        let mut rows = cloud.site.items("instance list").as_array().unwrap().clone();
        rows.sort_by_key(|row| row["name"].to_string());
        let seen = |row: &Value| {
            json!([row["name"], row["owner"], row["state"], row["haEnabled"], row["server"]["stays"].is_null()])
        };
        Vec::from_iter(rows.iter().map(seen))
    };
    let expected = [
        json!([HOSTILE, "host1", "running", true, true]),
        json!(["enc", "host1", "running", true, false]),
        json!(["scratch", "host2", "running", false, false]),
    ];
    eventually(listed, |rows| *rows == expected);
    has(&cloud.site.run("instance show enc"), "NOT recovered: enc would stay on host1: it has an encrypted volume");
    has(&cloud.site.attempt("instance stop enc").1, "enc is a server of Nova");
    let (code, said) = cloud.site.attempt("whatif host1 --check");
    assert!(code == 4 && said.contains("Nova would be asked to place 1 of its 2 server(s)"), "{said}");
    cloud.site.run("whatif host2 --check");

    let console = Http::log_in(&cloud.site.run("console login"), None);
    for path in
        ["/instances".into(), format!("/instances/{}", db.id), "/hosts/host1".into(), "/whatif?hosts=host1".into()]
    {
        let page = console.until(&path, "$(id)").text;
        assert!(!page.contains("<b>db"), "{path}: {page}");
    }
    console.until("/", "it has an encrypted volume");
    let metrics = Http::new(&cloud.metrics, ("accept", "*/*".into()), None);
    metrics.until("/metrics", "quorumfence_cloud_servers{state=\"running\"} 3\n");
    metrics.until("/metrics", "quorumfence_cloud_servers_unprotected 2\n");

    // Nova does not count an attached volume as a change of the server.
    let volume = cloud.create_volume(&Disk::Encrypted(cloud.store_key()));
    let attachment = json!({"volumeAttachment": {"volumeId": volume}});
    cloud.tenant.nova("POST", &format!("/servers/{}/os-volume_attachments", db.id), &attachment);
    cloud.says(&format!("instance show {}", db.id), "it has an encrypted volume");

    [db, encrypted, scratch].iter().for_each(|server| cloud.delete(server));
    cloud.says("status", "0 in Nova");
}

pub(crate) fn a_host_is_drained_through_nova(cloud: &Cloud) {
    let running = [cloud.create("db", 1, &Disk::Volume), cloud.create("web", 1, &Disk::Image)];
    let stopped = cloud.create("stopped", 1, &Disk::Volume);
    cloud.act(&cloud.tenant, &stopped, &json!({"os-stop": null}));
    cloud.settles(&stopped, "SHUTOFF");
    let service = |host: &str| cloud.services().into_iter().find(|service| service["host"] == host).unwrap();
    let switch = |host: &str, status: &str| {
        let path = format!("/os-services/{}", service(host)["id"].as_str().unwrap());
        cloud.admin.nova("PUT", &path, &json!({"status": status}));
    };
    has(&cloud.site.run("host drain host1 --dry-run"), "db would be live-migrated by Nova");
    has(&cloud.site.attempt("host drain host1 --tls").1, "Nova migrates by its own configuration");

    switch("host2", "disabled");
    let (code, said) = cloud.site.attempt("host drain host1 --to host2");
    assert!(code == 1 && said.contains("db cannot move: Nova's live migration failed: No valid host"), "{said}");
    assert_eq!(service("host1")["status"], "enabled");

    let said = cloud.site.run("host drain host1");
    for words in ["db is running on host3", "web is running on host3", "stopped stays: it is not running"] {
        has(&said, words);
    }
    assert!(running.iter().all(|server| cloud.qemus(server) == [3] && cloud.boots(server) == 1));
    assert_eq!(service("host1")["disabled_reason"], "quorumfence: host1 is drained and in maintenance");
    eventually(|| cloud.site.attempt("host power off host1 --reason test --dry-run"), |(code, _)| *code == 0);

    switch("host2", "enabled");
    cloud.site.run("host maintenance off host1");
    eventually(|| service("host1"), |service| service["status"] == "enabled");
    running.iter().chain([&stopped]).for_each(|server| cloud.delete(server));
}

pub(crate) fn a_server_whose_qemu_hangs_is_down_and_with_the_switch_restarted(cloud: &Cloud) {
    let db = cloud.create("db", 2, &Disk::Volume);
    cloud.forecasts(&db, "ok");
    let boots = cloud.boots(&db);
    cloud.site.sh(2, &format!("kill -STOP $(cat /run/libvirt/qemu/$(virsh domname {}).pid)", db.id));
    cloud.says("status --check", "db is stalled on host2: its QEMU does not answer");

    let rules =
        |on: bool| format!("--restart-instances {on} --process-all-instances {on} --restart-stalled-instances {on}");
    cloud.site.run(&format!("segment recovery north {}", rules(true)));
    eventually(|| cloud.boots(&db), |now| *now == boots + 1);
    assert_eq!(cloud.qemus(&db), [2]);
    cloud.is_green();
    cloud.site.run(&format!("segment recovery north {}", rules(false)));
    cloud.delete(&db);
}
