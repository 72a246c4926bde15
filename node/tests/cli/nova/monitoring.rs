//! Failures that agents find on Nova's hosts, without Masakari's monitors.

use quorumfence_drivers::secret::Secret;
use quorumfence_node_demo::hosts::{Options, Rig};

use super::entering::openstack;
use super::site::Site;

fn wait_for(site: &Site, command: &str, wanted: &str) {
    let words: Vec<&str> = command.split(' ').collect();
    let mut answers = (0..30).map(|_| openstack(&site.lab, "password", &words));
    assert!(
        answers.any(|said| said.is_ok_and(|said| said.trim() == wanted)),
        "{:?}",
        openstack(&site.lab, "password", &words)
    );
}

/// Nova's own hypervisor is simulated here, so a real QEMU stands in for the server on the agent's side.
#[test]
#[ignore = "needs Nova and Keystone"]
fn a_server_whose_qemu_dies_is_rebooted_once() {
    let mut site = Site::open("nova-shared-disks", "credential");
    site.lab.must(&["segment", "recovery", "north", "--restart-instances", "true"]);
    let web = site.cloud.boot("cmp-1", "web");
    site.cloud.ask::<()>(&format!("tag/{web}/HA_Enabled/True"));
    let options = Options { hosts: 1, bmc_user: "fence".into(), bmc_password: Secret::new("secret".to_string()) };
    let directory = tempfile::tempdir().expect("a directory");
    let rig = Rig::create(directory.path(), &options).expect("a rig");
    let host = rig.host(1);
    host.power_on().and_then(|()| host.wait_for_libvirt()).expect("it boots");
    let inside = |script: &str| {
        assert!(host.inside("sh").expect("it runs").args(["-ec", script]).status().expect("sh").success())
    };
    let domain = format!(
        "<domain type='qemu'><name>web</name><uuid>{web}</uuid><memory unit='MiB'>24</memory><os><type>hvm</type></os></domain>"
    );
    inside(&format!("echo \"{domain}\" >/run/web.xml; virsh define /run/web.xml; virsh start web"));
    site.configure_agent(0, &format!("hypervisor = '{}'", host.libvirt_uri()));
    // The agent reports only the crashes of guests that it has seen running.
    std::thread::park_timeout(std::time::Duration::from_secs(10));

    site.cloud.ask::<()>(&format!("crash/{web}"));
    inside("kill -KILL $(cat /run/libvirt/qemu/web.pid)");
    site.wait_for_event(&format!("{web} runs again"));
    wait_for(&site, "notification list -fvalue -ctype -cstatus", "finished VM");
    assert_eq!(site.cloud.calls(), [(web, 202)]);
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn a_host_that_alone_has_lost_its_storage_is_disabled_until_it_is_back() {
    let mut site = Site::open("nova-shared-disks", "credential");
    let beats = site.lab.path("beats");
    std::fs::create_dir(&beats).expect("a directory");
    (0..3).for_each(|nth| site.configure_agent(nth, &format!("storage_heartbeat_dirs = ['{}']", beats.display())));
    let own = beats.join("cmp-2");
    site.lab.eventually(&["status"], |_| own.exists());
    site.lab.eventually(&["status"], |_| std::fs::remove_file(&own).and_then(|()| std::fs::create_dir(&own)).is_ok());
    let status = "compute service list --host cmp-2 -fvalue -cStatus";
    site.wait_for_event("cmp-2 is degraded");
    wait_for(&site, status, "disabled");
    wait_for(&site, "notification list -fvalue -ctype -cstatus", "finished PROCESS");
    std::fs::remove_dir(&own).expect("it was made above");
    site.wait_for_event("cmp-2 is no longer degraded");
    wait_for(&site, status, "enabled");
}
