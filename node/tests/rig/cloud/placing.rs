//! The cases that compare the forecast of places with what Nova's scheduler then does.

use serde_json::{Value, json};

use super::deployment::{Cloud, Disk, Server, eventually};
use crate::site::has;

fn create_group(cloud: &Cloud, policy: &str) -> String {
    let group = json!({"server_group": {"name": policy, "policy": policy}});
    cloud.admin.nova("POST", "/os-server-groups", &group)["server_group"]["id"].as_str().unwrap().into()
}

fn stop(cloud: &Cloud, server: &Server) {
    cloud.act(&cloud.tenant, server, &json!({"os-stop": null}));
    cloud.settles(server, "SHUTOFF");
}

fn set_service(cloud: &Cloud, host: &str, status: &str) {
    let service = cloud.services().into_iter().find(|service| service["host"] == host).unwrap();
    cloud.admin.nova("PUT", &format!("/os-services/{}", service["id"].as_str().unwrap()), &json!({"status": status}));
}

pub(crate) fn the_forecast_names_the_servers_for_which_nova_finds_no_host(cloud: &Cloud) {
    let apart = create_group(cloud, "anti-affinity");
    let together = create_group(cloud, "affinity");
    let stuck = [
        cloud.request("big", 1, &Disk::Volume, "huge", None),
        cloud.request("apart", 1, &Disk::Volume, "small", Some(&apart)),
        cloud.request("together", 1, &Disk::Volume, "small", Some(&together)),
    ];
    let plain = cloud.request("plain", 1, &Disk::Volume, "small", None);
    // Each is stopped, and still holds both its memory and its place in the group.
    let fillers = [2, 3].map(|host| cloud.request("filler", host, &Disk::Volume, "huge", Some(&apart)));
    stuck.iter().chain(&fillers).chain([&plain]).for_each(|server| cloud.boots_up(server));
    fillers.iter().for_each(|server| stop(cloud, server));

    cloud.says("instance show big", "big would find no host if host1 died: host2 has no room for it in Placement");
    cloud.says("instance show apart", "host2 has another member of its anti-affinity group; host3 has another");
    cloud.says("instance show together", "host2 has no member of its affinity group");
    cloud.forecasts(&plain, "ok");
    assert_eq!(cloud.site.attempt("whatif host1 --check").0, 4);
    ["host2", "host3"].iter().for_each(|host| set_service(cloud, host, "disabled"));
    cloud.says("instance show plain", "host2 is disabled in Nova; host3 is disabled in Nova");
    ["host2", "host3"].iter().for_each(|host| set_service(cloud, host, "enabled"));
    cloud.forecasts(&plain, "ok");

    cloud.site.kill(1);
    cloud.is_recovered(&plain);
    for server in &stuck {
        cloud.settles(server, "ERROR");
        has(cloud.show(server)["fault"]["message"].as_str().unwrap(), "No valid host");
    }
    cloud.says("status", "3 of 4 guests are DOWN");

    // No target was ever chosen, so they start on their own host.
    cloud.bring_back(&[1]);
    assert_eq!(stuck.each_ref().map(|server| cloud.is_recovered(server)), [1; 3]);
    stuck.iter().chain(&fillers).chain([&plain]).for_each(|server| cloud.delete(server));
    cloud.is_green();
}

pub(crate) fn a_retry_avoids_the_host_that_cannot_bind_ports(cloud: &Cloud) {
    cloud.site.sh(3, "kill -KILL $(cat /run/compute-host/switch-agent.pid)");
    let web = cloud.create("web", 1, &Disk::Volume);
    let on_shared_disk = cloud.create("shared", 1, &Disk::Image);
    // The scheduler prefers the host with more free memory.
    let filler = cloud.request("filler", 2, &Disk::Volume, "huge", None);
    cloud.boots_up(&filler);
    stop(cloud, &filler);
    cloud.says("status --check", "because: host3 has no Neutron agent that is alive");
    cloud.forecasts(&on_shared_disk, "unknown");
    cloud.forecasts(&web, "ok");
    cloud.delete(&on_shared_disk);
    cloud.is_green();

    cloud.site.kill(1);
    assert_eq!(cloud.is_recovered(&web), 2);
    let path = format!("/os-migrations?instance_uuid={}", web.id);
    let attempts = || {
        let newest_first = cloud.admin.nova("GET", &path, &Value::Null)["migrations"].take();
        Vec::from_iter(newest_first.as_array().unwrap().iter().map(|row| json!([row["dest_compute"], row["status"]])))
    };
    eventually(attempts, |attempts| *attempts == [json!(["host2", "done"]), json!(["host3", "failed"])]);
    cloud.site.sh(3, "setsid --fork sh /run/compute-host/switch-agent");
    cloud.bring_back(&[1]);
    [web, filler].iter().for_each(|server| cloud.delete(server));
}
