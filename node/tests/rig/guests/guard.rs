//! Start guard: a guest never runs twice. Also covers hosts without the guard.

use crate::site::{LIBVIRT_GUESTS, PROGRAM, Site, guest, has, until};

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn an_old_definition_and_its_saved_image_are_kept_and_do_not_start() {
    let mut site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.wait_for_table(1, "web");
    site.host(1).freeze_command().unwrap();
    site.sh(1, "virsh managedsave web");
    site.kill(1);
    let second = site.runs_on("web", &[2, 3]);
    site.boot(1);
    site.wait_for_admission(1);

    // It returns to the host that has its stale image, and boots.
    site.run(&format!("host maintenance on host{} --reason test", 5 - second));
    site.kill(second);
    site.runs_on("web", &[1]);
    site.boot(second);
    has(&site.sh(1, "virsh domstate web --reason"), "booted");
    has(&site.sh(1, "ls /var/lib/libvirt/qemu/save"), "web.stale-");
    site.wait_for_admission(second);
    site.refuses(second, "web", "it belongs to host1");

    site.sh(second, &format!("{PROGRAM} agent guard allow web; virsh start web"));
    for command in ["status", "doctor"] {
        site.says(command, &format!("web is running on host1 and host{second}"));
    }
    assert_eq!(site.attempt("doctor").0, 4);
    site.sh(second, "virsh destroy web");

    site.wait_for_table(1, "web");
    site.0.controllers().into_iter().for_each(|id| site.0.kill(id).unwrap());
    site.refuses(second, "web", "it belongs to host1");
    site.sh(1, "virsh destroy web; virsh start web");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_live_migration_passes_and_its_source_stays_closed_also_without_an_agent() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    let migrate = |from, to| {
        let (uri, address) = (site.host(to).libvirt_uri(), site.host(to).address());
        site.sh(from, &format!("virsh migrate --live --persistent web '{uri}' tcp://{address}"));
    };
    migrate(1, 2);
    site.refuses(1, "web", "Quorumfence refuses to start web");
    site.runs_on("web", &[2]);
    site.wait_for_table(2, "web");

    site.host(2).freeze_command().unwrap();
    site.sh(2, "virsh destroy web; virsh start web");
    migrate(2, 1);
    site.refuses(2, "web", "left this host by live migration");
    site.host(2).thaw_command().unwrap();
    site.runs_on("web", &[1]);
    site.sh(1, "virsh destroy web; virsh start web");

    site.sh(1, &format!("virsh migrate --offline --persistent web '{}'", site.host(3).libvirt_uri()));
    site.refuses(3, "web", "it belongs to host1");
}

/// A mount namespace stands in for the container. It hides the host's program, and a library that only that needs.
#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_libvirt_in_a_container_is_guarded_only_while_it_sees_the_hooks_the_program_and_the_agent() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.define(2, &site.sh(1, "virsh dumpxml --inactive web"));
    let [data, bundle] = ["agent", "bundle"].map(|name| site.host(2).directory().join(name).display().to_string());
    let install = format!("{PROGRAM} agent guard install --data-dir {data} --container {bundle} --output json");
    has(&site.sh(2, &install), r#""changed": true"#);
    has(&site.sh(2, &install), r#""changed": false"#);
    let recreate_container = |without: &str| {
        site.stop_libvirtd(2);
        let hide_program = format!("mount --bind /dev/null {PROGRAM}");
        let hide_libraries = format!(
            "for file in $(ldd {PROGRAM} | grep -o '/[^ ]*librocksdb[^ ]*'); do mount --bind /dev/null $file; done"
        );
        let script = format!("{hide_libraries}; {hide_program}; mount -t tmpfs none {without}; libvirtd --daemon");
        std::fs::write(site.shared("container.sh"), script).unwrap();
        site.sh(2, &format!("unshare --mount sh -e {} >/dev/null 2>&1; virsh list", site.shared("container.sh")));
    };
    let lacks_guard = || site.attempt("status --check").1.contains("host2 has no start guard");
    for without in [data.as_str(), &bundle, "/etc/libvirt/hooks"] {
        recreate_container(without);
        until(lacks_guard, |lacks| *lacks);
        site.define(2, &guest("other", "").replace("enabled='true'", "enabled='false'"));
        site.sh(2, "virsh start other; virsh destroy other; virsh undefine other");

        recreate_container("/mnt");
        until(lacks_guard, |lacks| !lacks);
        site.refuses(2, "web", "it belongs to host1");
    }
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_broken_guard_kills_no_guest_and_holds_back_only_tagged_ones() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.sh(1, "sed -i 's|^program=.*|program=/bin/false|' /etc/libvirt/hooks/qemu.d/quorumfence");
    site.stop_libvirtd(1);
    site.start_libvirtd(1);
    site.sh(1, "virsh suspend web; virsh resume web; virsh destroy web");
    site.refuses(1, "web", "chmod -x");
    site.start(1, "plain", &guest("plain", "").replace("quorumfence.dev", "other.example"));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn without_the_guard_a_copy_whose_start_hung_is_stopped_before_its_host_is_admitted() {
    let site = Site::armed();
    let file = "/var/lib/libvirt/firmware-file";
    (1..=3).for_each(|host| drop(site.sh(host, &format!("echo data >{file}"))));
    let reads_it = format!("<sysinfo type='fwcfg'><entry name='opt/test' file='{file}'/></sysinfo><os>");
    site.start(1, "web", &guest("web", "").replace("<os>", &reads_it));
    site.sh(1, &format!("rm -r /etc/libvirt/hooks {file}; mkfifo {file}"));
    site.says("doctor", "has not loaded the start guard on host1");
    site.kill(1);
    let owner = site.runs_on("web", &[2, 3]);

    site.host(1).isolate().unwrap();
    site.boot(1);
    site.sh(1, "virsh start web >/dev/null 2>&1 &");
    until(|| site.sh(1, "virsh domstate web --reason"), |state| state.contains("starting up"));
    site.host(1).heal().unwrap();
    site.says("explain host host1", "1 of its instances");
    site.sh(1, &format!("timeout 30 sh -c 'echo data >{file}'"));
    site.wait_for_admission(1);
    has(&site.sh(1, "virsh domstate web"), "shut off");
    site.runs_on("web", &[owner]);
    site.says("doctor", "host1 has no start guard, and has definitions of other hosts' guests: web");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn guests_come_back_after_a_reboot_before_and_after_the_first_arm() {
    let site = Site::observing();
    let reboot = || {
        site.host(1).power_off().unwrap();
        site.boot(1);
    };
    site.start(1, "auto", &guest("auto", ""));
    site.start(1, "saved", &guest("saved", ""));
    site.sh(1, "virsh autostart auto");
    site.run("disarm --reason test");
    let configuration = || site.sh(1, "cat /etc/libvirt/qemu/*.xml; ls /etc/libvirt/qemu/autostart");
    let before = configuration();
    reboot();
    site.wait_for_admission(1);
    site.runs_on("auto", &[1]);
    assert_eq!((site.show("saved")["state"].as_str(), configuration()), (Some("stopped"), before));

    site.sh(1, "virsh start saved");
    site.arm();
    site.says("instance show auto", "by the cluster");
    until(|| site.sh(1, "ls /etc/libvirt/qemu/autostart"), String::is_empty);
    site.host(1).resume_guests_at_boot().unwrap();
    site.sh(1, &format!("virsh destroy auto; {LIBVIRT_GUESTS} stop"));
    until(|| site.show("saved"), |row| row["state"] == "stopped");
    site.run("disarm --reason test");
    site.host(1).isolate().unwrap();
    reboot();
    has(&site.sh(1, &format!("{LIBVIRT_GUESTS} start || true")), "once this host is admitted");
    site.host(1).heal().unwrap();
    site.runs_on("auto", &[1]);
    site.runs_on("saved", &[1]);
    has(&site.sh(1, "virsh domstate saved --reason"), "restored");

    site.run("instance set auto --protection off");
    until(|| site.sh(1, "ls /etc/libvirt/qemu/autostart"), |links| links == "auto.xml\n");
}
