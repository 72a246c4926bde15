//! An operator's fence and power-on through `ipmi_sim`, and a planned reboot.

use quorumfence_machine::Power;

use crate::site::{Site, guest, has, until};

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_living_host_is_fenced_only_by_force_and_rejoins_after_power_on() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    has(&site.attempt("host fence host1 --reason test").1, "--force");
    assert_eq!(site.host(1).power().unwrap(), Power::On);

    site.run("host fence host1 --force --reason test");
    let owner = site.runs_on("web", &[2, 3]);
    assert_eq!(site.host(1).power().unwrap(), Power::Off);

    site.run("host power on host1 --timeout 60s");
    assert_eq!(site.host(1).power().unwrap(), Power::On);
    site.wait_for_admission(1);
    site.refuses(1, "web", &format!("it belongs to host{owner}"));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_host_that_reboots_after_its_agent_was_stopped_gets_its_guest_back_without_a_fence() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.wait_for_table(1, "web");
    let host = site.host(1);
    let command = std::fs::read_to_string(host.directory().join("command")).unwrap();
    host.set_command("").unwrap();
    site.sh(1, &format!("kill -TERM $(cat {}/command.pid)", host.directory().display()));
    site.says("host list -o json", "agent_stopped");
    host.isolate().unwrap();
    // Far longer than the demo's segment waits for a silent host.
    until(|| site.items("host list")[0].clone(), |row| row["heartbeatAgeMs"].as_u64() > Some(10_000));

    host.set_command(&command).unwrap();
    host.reset().unwrap();
    host.heal().unwrap();
    site.wait_for_admission(1);
    site.runs_on("web", &[1]);
    let events = site.run("event list");
    assert!(!events.contains("host1 fenced"), "{events}");
    assert_eq!(
        Vec::from_iter(host.power_record().unwrap().iter().map(|fact| fact.boot.is_some())),
        [true, false, true]
    );
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_clone_does_not_inherit_the_autostart_that_the_cluster_took_over() {
    let site = Site::armed();
    site.define(1, &guest("db", ""));
    site.sh(1, "virsh autostart db");
    until(|| site.sh(1, "virsh dumpxml db"), |definition| definition.contains("xmlns/autostart"));
    site.sh(1, "XDG_CACHE_HOME=/run PATH=/usr/sbin:/usr/bin virt-clone --original db --name copy --auto-clone");
    until(|| site.show("copy"), |row| row["state"] == "stopped");

    site.kill(1);
    site.boot(1);
    site.runs_on("db", &[1]);
    assert_eq!((site.sh(1, "virsh domstate copy").trim(), site.events("requested autostart")), ("shut off", 1));
}
