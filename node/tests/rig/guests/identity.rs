//! A name is one machine: copies of a host, hosts that a backup lacks, and ping addresses of other machines.

use crate::site::{PROGRAM, Site, has, until};
use crate::writer::{file_disk, sh};

/// Runs a copy of host2's agent at host3's address, in a boot of its own. Returns the id of its process.
fn start_copy_of_host2(site: &Site) -> String {
    let (copy, original) = (site.shared("copy"), site.host(2).directory().join("agent"));
    sh(&format!(
        "cp -a {} {copy}; mkdir -p {copy}/agent.d; cat /proc/sys/kernel/random/uuid >{copy}/boot",
        original.display()
    ));
    let config = format!("data_dir = '{copy}'\nboot_id_file = '{copy}/boot'\nhypervisor = 'test:///default'\n");
    std::fs::write(format!("{copy}/agent.d/zz-copy.toml"), config).unwrap();
    site.sh(3, &format!("{PROGRAM} agent run --config {copy}/agent.toml </dev/null >{copy}/log 2>&1 & echo $!"))
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_copy_of_a_living_host_is_one_alarm_and_is_never_taken_for_its_reboot() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    site.turns_green();
    let copy = start_copy_of_host2(&site);
    let (first, second) = (site.host(2).address(), site.host(3).address());
    site.says(
        "finding list",
        &format!("two machines have the name host2: the first at {first}, and a second at {second}"),
    );
    assert_eq!(site.attempt("status --check").0, 4);

    site.host(2).freeze_command().unwrap();
    site.says("host list -o json", "degraded");
    site.host(2).thaw_command().unwrap();
    assert_eq!(
        (site.events("fence host2"), site.output(1, "db"), site.output(3, "db")),
        (0, String::new(), String::new())
    );

    site.kill(2);
    let host = site.runs_on("db", &[1, 3]);
    site.writes(host, "db", '2');
    site.boot(2);
    site.wait_for_admission(2);
    site.sh(3, &format!("kill -KILL {copy}"));
    site.turns_green();
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn an_off_proves_nothing_if_the_second_machine_falls_silent_with_the_host() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    site.turns_green();
    let copy = start_copy_of_host2(&site);
    site.says("finding list", "two machines have the name host2");

    site.host(2).freeze_command().unwrap();
    site.sh(3, &format!("kill -KILL {copy}"));
    site.host(2).power_off().unwrap();
    site.says("finding list", "its fencing device may switch the wrong one");
    site.says("host show host2", "no fencing level proved it off");
    assert_eq!([site.output(1, "db"), site.output(3, "db")], ["", ""]);

    site.run("host confirm-dead host2 --reason checked");
    let host = site.runs_on("db", &[1, 3]);
    site.writes(host, "db", '2');
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_ping_address_of_another_machine_is_an_alarm_before_any_failure_and_is_named_when_it_blocks_a_fence() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    site.turns_green();
    let gateway = site.0.rig().bridge_address();
    site.run(&format!("host set host2 --ping {gateway}"));
    until(|| site.attempt("status --check"), |(code, said)| *code == 4 && said.contains("but none would be recovered"));
    has(&site.run("finding list"), "ping_misdirected");
    has(&site.attempt("whatif host2").1, &format!("pinged at {gateway}"));

    site.host(2).power_off().unwrap();
    site.doctor_says(&format!("{gateway} answers pings, but the host's agent did not have that address"));
    site.run(&format!("host set host2 --remove-ping {gateway}"));
    let host = site.runs_on("db", &[1, 3]);
    site.writes(host, "db", '2');
}
