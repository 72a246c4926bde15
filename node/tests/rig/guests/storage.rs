//! Storage heartbeats on real hosts, one of which has the directory on a disk that can hang.

use std::time::Duration;

use quorumfence_faulty_disk::{Disk, Trouble};

use crate::site::{Site, guest, until};

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_host_that_writes_is_not_fenced_and_a_hung_mount_blocks_no_agent() {
    // Hosts see the mounts that exist when they boot.
    let [folder, mounted] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let disk = Disk::mount(folder.path(), mounted.path()).unwrap();
    let site = Site::armed();
    let path = site.shared("beats");
    std::fs::create_dir(&path).unwrap();
    let platter = folder.path().join("platter");
    for (host, source) in [(1, mounted.path()), (2, &platter), (3, &platter)] {
        site.sh(host, &format!("mount --bind {} {path}", source.display()));
        site.configure_agent(host, &format!("storage_heartbeat_dirs = ['{path}/']"));
    }
    until(|| std::fs::read_dir(&platter).unwrap().count(), |files| *files == 3);

    disk.set_trouble(Trouble::Stalled);
    site.says("doctor", "its storage does not answer");
    site.says("event list", "host1 is degraded");
    site.start(1, "web", &guest("web", ""));
    disk.set_trouble(Trouble::None);
    site.says("event list", "host1 is no longer degraded");

    site.host(1).isolate().unwrap();
    site.says("explain host host1", "writes to shared storage");
    std::thread::sleep(Duration::from_secs(25));
    assert_eq!(site.events("fence host1 decided"), 0);
    disk.set_trouble(Trouble::Full);
    site.runs_on("web", &[2, 3]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_directory_or_a_process_list_that_is_wrong_is_named_by_doctor() {
    let site = Site::observing();
    let [missing, full, fixed, list] = ["missing", "full", "fixed", "process_list.yaml"].map(|name| site.shared(name));
    std::fs::write(&list, "- process_name: [\n").unwrap();
    site.sh(1, &format!("mkdir {full} {fixed}; mount -t tmpfs -o ro a {fixed}; mount -t tmpfs -o size=4k b {full}; echo >{full}/other"));
    site.configure_agent(
        1,
        &format!("storage_heartbeat_dirs = ['{missing}', '{full}', '{fixed}']\nprocess_list = '{list}'"),
    );
    for words in ["does not exist", "is full", "read-only", "not valid YAML"] {
        site.doctor_says(words);
    }
}
