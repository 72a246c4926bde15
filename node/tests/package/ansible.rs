//! The Ansible collection, installed by ansible-galaxy and run by ansible-core over SSH against machines that boot.

pub(crate) mod control;
mod excuses;
mod imported;
mod manual;
mod slow_nova;
mod upgrade;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use self::control::{Control, serve_ssh};
use crate::fleet::{Fleet, PASSWORD};
use crate::package;

pub(crate) fn tool(name: &str) -> PathBuf {
    let tools = std::env::var_os("QUORUMFENCE_TEST_DEPLOY")
        .expect("'./deploy/test.sh deploy' installs the tools and names them");
    Path::new(&tools).join(name)
}

/// Runs a program, which must succeed, and returns its standard output.
pub(crate) fn must(command: &mut Command) -> String {
    let ran = command.stdin(std::process::Stdio::null()).output().expect("it is installed");
    let out = String::from_utf8_lossy(&ran.stdout).into_owned();
    assert!(ran.status.success(), "{command:?}\n{out}{}", String::from_utf8_lossy(&ran.stderr));
    out
}

fn absolute(path: &str) -> PathBuf {
    std::path::absolute(path).expect("tests run in their package")
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn ansible_lint_finds_nothing() {
    let control = Control::new();
    must(Command::new("cp").arg("-r").arg(absolute("../deploy/ansible")).arg(control.path().join("source")));
    must(control.command("ansible-lint").current_dir(control.path().join("source")).args([
        "--offline",
        "--strict",
        "--profile",
        "production",
    ]));
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn one_switch_deploys_a_cluster_that_recovers_a_guest_and_one_play_removes_it() {
    let (control, built) = (Control::new(), tempfile::tempdir().expect("a temporary directory"));
    let package = package(built.path());
    let mut fleet = Fleet::boot(&package);
    serve_ssh(&control, &fleet.machines);
    fleet.wire_in_band(2);
    control.describe(&package, "host1");
    assert_eq!(control.play(&fleet.machines, "deploy", &["-e", "enable_instance_ha=false"]), [""; 0]);
    for machine in &fleet.machines {
        assert!(!machine.must("journalctl --unit sshd-test").contains("Accepted"), "it connected to no machine");
    }
    control
        .try_play(&fleet.machines, "deploy", &["-e", "{quorumfence_bmc_password: 0123}"])
        .failed_with("put quotes around it");
    fleet.host(3).must("! test -e /usr/bin/quorumfence");

    assert_eq!(control.play(&fleet.machines, "deploy", &[]), ["host1", "host2", "host3"]);
    assert_eq!(control.play(&fleet.machines, "deploy", &[]), [""; 0]);
    assert_eq!(fleet.host(2).must("quorumfence member list").matches(" voter ").count(), 3);
    fleet.start_guest();

    let wrong_key = ["-e", "{quorumfence_controller_config: {colour: red}}"];
    control.try_play(&fleet.machines, "deploy", &wrong_key).failed_with("unknown key 'colour'");
    for machine in &fleet.machines {
        machine.must("quorumfence config validate /var/lib/quorumfence/controller.toml");
    }

    // A new host, and new configuration for the running nodes.
    control.describe(&package, "host1\nhost2");
    control.write(
        "host_vars/host1.yml",
        "quorumfence_agent_config: {metrics_listen: '127.0.0.1:7431'}\nquorumfence_controller_config: {log_kept: 77}",
    );
    control.play(&fleet.machines, "deploy", &[]);
    assert!(fleet.host(1).must("ss --tcp --listening --numeric").contains("127.0.0.1:7431"));
    assert!(fleet.host(3).must("quorumfence host device list host2").contains("192.0.2.102:623"));
    fleet.crash("host2");

    fleet.repair();
    serve_ssh(&control, &fleet.machines);
    fleet.host(3).must("quorumfence disarm --reason 'switch upgrade'");
    assert_eq!(control.play(&fleet.machines, "deploy", &[]), [""; 0], "it does not arm again");
    fleet.host(3).must("quorumfence arm --reason done");
    control.try_play(&fleet.machines, "remove", &[]).failed_with("give --extra-vars quorumfence_remove=true");
    control.play(&fleet.machines, "remove", &["-e", "quorumfence_remove=true"]);
    let autostarts =
        [1, 2].map(|number| fleet.host(number).must("virsh list --all --autostart --name").trim().to_owned());
    assert_eq!(autostarts, ["", "web"], "only where the guest now belongs");
    assert_eq!(
        (fleet.host(2).must("virsh domstate web").trim(), fleet.orders().as_str()),
        ("running", "/bmc1/orders:off\n")
    );
    for machine in &fleet.machines {
        machine.must("! test -e /usr/bin/quorumfence && ! systemctl is-active quorumfence-controller && test -e /var/lib/quorumfence/cluster.key");
    }
}

/// The kernel here loads no module, so `modprobe` knows no alias, and only records what it should load.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn machines_are_prepared_for_the_means_against_dark_and_hung_hosts() {
    let control = Control::new();
    let built = tempfile::tempdir().expect("a temporary directory");
    let package = package(built.path());
    let fleet = Fleet::boot(&package);
    serve_ssh(&control, &fleet.machines);
    let host = fleet.host(1);
    host.must("cd /usr/sbin && rm modprobe && printf '#!/bin/sh\\n[ $1 = --resolve-alias ] || echo $1 >>/loaded\\n' >modprobe && chmod +x modprobe");
    control.describe(&package, "host1");
    control.write("keyring", "[client.quorumfence]\n");
    control.write("ceph.conf", "[global]\nmon_host = 192.0.2.3\n");
    let means = "ceph_fencing: 0a1b2c3d-0000-4000-8000-00000000abcd, watchdog_fencing: /shared, bmc_heartbeat: true";
    let variables = format!(
        "quorumfence_arm: false\nquorumfence_segments: {{default: {{{means}}}}}\n\
         quorumfence_ceph_keyring: keyring\nquorumfence_ceph_config: ceph.conf\n"
    );
    control.write("means.yml", &variables);
    control.play(&fleet.machines, "deploy", &["-e", "@means.yml"]);

    assert_eq!(host.must("systemctl show --property RebootWatchdogUSec --value"), "0\n");
    assert_eq!(host.must("systemctl show --property LoadState --value sleep.target"), "masked\n");
    assert_eq!(host.must("cat /loaded /etc/modules-load.d/quorumfence.conf"), "ipmi_devintf\nipmi_devintf\n");
    host.must("systemctl is-active quorumfence-feeder && test -s /shared/.quorumfence-mailboxes");
    for machine in &fleet.machines {
        machine.must("runuser --user quorumfence -- cat /etc/ceph/ceph.conf /etc/ceph/ceph.client.quorumfence.keyring");
        machine.must("! runuser --user nobody -- cat /etc/ceph/ceph.client.quorumfence.keyring");
    }
}

/// Keystone and Nova are real. Kolla's containers are not: two units have their names, and libvirt is Debian's.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_kolla_example_registers_in_keystone_once() {
    let (control, built) = (Control::new(), tempfile::tempdir().expect("a temporary directory"));
    let package = package(built.path());
    let mut fleet = Fleet::boot(&package);
    serve_ssh(&control, &fleet.machines);
    let (nova, scripts) = (std::env::var("QUORUMFENCE_TEST_NOVA").expect("it names Nova"), absolute("tests/cli/nova"));
    let python = format!("{nova}/bin/python -W ignore {}", scripts.display());
    fleet.host(3).must(&format!(
        "cp -r {nova}/keystone /keystone && systemd-run --unit keystone {python}/start_keystone.py /keystone 192.0.2.3:5000 192.0.2.3:8774 192.0.2.9:15868 && \
         systemd-run --unit nova {python}/start_nova.py 192.0.2.3:8774 192.0.2.3:5000 host1.example host2.example"
    ));
    fleet.host(3).must(&format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=keystone \
         -addext subjectAltName=IP:192.0.2.3 -keyout /tls.key -out /tls.pem && \
         systemd-run python3 {} 192.0.2.3 5443 5000 /tls.pem /tls.key",
        absolute("tests/package/tls_proxy.py").display()
    ));
    control.write("keystone-ca.pem", &fleet.host(3).must("cat /tls.pem"));
    fleet.machines[2].until_prints("ss --tcp --listening --numeric | grep -cE ':5000|:5443|:8774'", "3");
    // Their first answers can take longer than an enrolment waits.
    let login = r#"{"auth": {"identity": {"methods": ["password"], "password": {"user": {"name": "admin",
        "domain": {"id": "default"}, "password": "adm1n-secret"}}},
        "scope": {"project": {"name": "admin", "domain": {"id": "default"}}}}}"#;
    let list_services = format!(
        "token=$(curl --silent --output /dev/null --write-out '%header{{x-subject-token}}' --json '{login}' \
         http://192.0.2.3:5000/v3/auth/tokens) && \
         curl --silent --header \"X-Auth-Token: $token\" http://192.0.2.3:8774/v2.1/os-services"
    );
    fleet.machines[2].until_prints(&list_services, "host2.example");
    for number in [1, 2] {
        fleet
            .host(number)
            .must("for name in compute libvirt; do systemd-run --unit kolla-nova_$name-container sleep 3600; done");
    }
    control.write("hosts", "[control]\nhost3 ansible_host=192.0.2.3\n[compute]\nhost1 ansible_host=192.0.2.1 quorumfence_bmc_address=192.0.2.101\n\
                            host2 ansible_host=192.0.2.2 quorumfence_bmc_address=192.0.2.102\n");
    control.write("clouds.yaml", "clouds:\n  kolla-admin-internal:\n    cacert: keystone-ca.pem\n    \
                                  auth: {auth_url: 'https://192.0.2.3:5443/v3', username: admin, \
                                  password: adm1n-secret, project_name: admin, user_domain_id: default, project_domain_id: default}\n");
    control.write(
        "globals.yml",
        &format!(
            "kolla_internal_vip_address: 192.0.2.3\nvault_bmc_password: {PASSWORD}\nquorumfence_bmc_user: admin\n\
         quorumfence_package_file: {package}\nquorumfence_openstack_clouds: clouds.yaml\ninstance_disks_are_shared: false\n"
        ),
    );
    let example = absolute("../deploy/ansible/examples/kolla").display().to_string();
    let arguments =
        ["-i", &format!("{example}/groups.ini"), "-e", &format!("@{example}/quorumfence.yml"), "-e", "@globals.yml"];
    assert_eq!(control.play(&fleet.machines, "deploy", &arguments), ["host1", "host2", "host3"]);
    assert_eq!(control.play(&fleet.machines, "deploy", &arguments), [""; 0]);
    assert_eq!(control.play(&fleet.machines, "deploy", &[&arguments[..], &["--check"]].concat()), [""; 0]);

    let controller = fleet.host(3);
    let site = controller.must("quorumfence site export");
    assert!(site.contains("instances: nova\n") && site.contains("compute_name: host1.example\n"), "{site}");
    assert!(site.contains("restart_instances: true"), "{site}");
    assert!(controller.must("quorumfence segment recovery default").contains("stay_in_segment"));
    assert!(controller.must("quorumfence status --output json").contains("\"armed\": true"));
    controller.must("! grep -rs adm1n-secret /etc/quorumfence /tmp /var/tmp");
    let clouds = fs::read_to_string(control.path().join("clouds.yaml")).expect("it was written");
    let clouds = clouds.replace("keystone-ca.pem", "/etc/quorumfence/openstack-ca.pem");
    controller.must(&format!("umask 077 && cat >/admin.yaml <<'END'\n{clouds}END"));
    let catalog =
        controller.must("quorumfence openstack register --dry-run --clouds /admin.yaml --url http://192.0.2.3:15868");
    assert!(catalog.contains("the same") && !catalog.contains("192.0.2.9"), "{catalog}");
    controller.must("curl --fail --silent http://192.0.2.3:15868/");

    let no_frontend = ["-e", "quorumfence_masakari_url=http://192.0.2.3:15869"];
    let run = control.try_play(&fleet.machines, "deploy", &[&arguments[..], &no_frontend].concat()).succeeded();
    run.says("the Masakari API does not answer at http://192.0.2.3:15869");
}
