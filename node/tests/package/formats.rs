//! The other formats of a release: the RPM, the OCI image with its Helm chart, and the JSON Schema of site files.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::ansible::{must, tool};
use crate::{Machine, package};

fn program() -> String {
    std::env::var("QUORUMFENCE_TEST_INSTALLED").expect("'./deploy/test.sh deploy' installs a program and names it")
}

/// Debian's rpm installs it here, without its dependencies, which dpkg has.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_rpm_has_the_debian_packages_files_and_runs_a_controller_through_an_upgrade() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let rpm = must(Command::new("../deploy/package/build-rpm.sh").arg(built.path()).arg(program()));
    let names = |listing: String| -> BTreeSet<String> {
        let files = listing.lines().filter(|line| line.starts_with(['-', 'l']));
        let paths = files.filter_map(|line| line.split(" -> ").next()?.split(' ').next_back());
        paths
            .filter_map(|path| path.rsplit('/').next())
            .filter(|name| !["changelog.gz", "quorumfence.pp"].contains(name))
            .map(String::from)
            .collect()
    };
    assert_eq!(
        names(must(Command::new("rpm").args(["--query", "--list", "--verbose", "--noghost", "--package", rpm.trim()]))),
        names(must(Command::new("dpkg-deb").args(["--contents", &package(built.path())])))
    );
    assert!(
        must(Command::new("rpm").args(["--query", "--requires", "--package", rpm.trim()])).contains("libvirt.so.0")
    );

    let machine = Machine::boot(rpm.trim());
    machine.must("mv /quorumfence.deb /quorumfence.rpm && rpm --install --nodeps /quorumfence.rpm");
    assert_eq!(machine.run("systemctl is-enabled quorumfence-controller.service").stdout, b"disabled\n");
    let policy =
        machine.must("semodule_unpackage /usr/share/selinux/packages/quorumfence.pp /rules /labels && cat /labels");
    assert_eq!(policy.matches("quorumfence_hook_exec_t").count(), 2, "{policy}");
    machine.must("echo 'log_kept = 77' >/etc/quorumfence/controller.d/10-log.toml");
    machine.must("quorumfence cluster init --enable --advertise 127.0.0.1:7420");
    assert!(
        machine.must("quorumfence config show /var/lib/quorumfence/controller.toml | grep log_kept").contains("77")
    );
    let running = "systemctl show --property MainPID quorumfence-controller.service && stat --format '%U %a' /var/lib/quorumfence";
    let before = machine.must(running);
    assert!(before.ends_with("quorumfence 700\n"), "{before}");
    machine.must("rpm --upgrade --force --nodeps /quorumfence.rpm && quorumfence segment create default");
    assert_eq!(machine.must(running), before);
    machine.must("rpm --erase quorumfence && ! systemctl is-active quorumfence-controller.service && test -s /var/lib/quorumfence/cluster.key");
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_chart_is_accepted_by_an_api_server_and_its_pods_form_a_cluster_from_the_image() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let image = must(Command::new("../deploy/container/build.sh").arg(built.path()).arg(package(built.path())));
    let etcd = tool("../etcd/usr/bin");
    let path = format!(
        "{}:{}:{}",
        tool("kubernetes/bin").display(),
        etcd.display(),
        std::env::var("PATH").expect("it is set")
    );
    let mut test = Command::new("unshare");
    test.args([
        "--net",
        "--mount",
        "--pid",
        "--mount-proc",
        "--fork",
        "--kill-child",
        "python3",
        "tests/package/kubernetes.py",
    ]);
    must(test.arg(image.trim()).arg(built.path()).env("PATH", path));
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_schema_accepts_the_examples_and_refuses_a_password_in_the_file() {
    let mut check = Command::new(tool("bin/python"));
    must(check.arg("tests/package/schema.py").arg(must(Command::new(program()).args(["site", "schema"]))));
}

/// Returns the dynamic symbols of a program or library as `name@version`: those that it needs, or those that it has.
fn symbols(file: &Path, which: &str) -> BTreeSet<String> {
    let listed = must(Command::new("nm").args(["--dynamic", "--just-symbols", which]).arg(file));
    listed.lines().map(|symbol| symbol.replace("@@", "@")).collect()
}

/// Ubuntu 22.04 has libvirt 8.0.0, and RHEL 9 a newer one.
fn is_in_libvirt_8(symbol: &str) -> bool {
    let Some((_, version)) = symbol.split_once("@LIBVIRT_") else {
        return false;
    };
    let numbers: Vec<u32> =
        version.trim_start_matches("QEMU_").split('.').map_while(|part| part.parse().ok()).collect();
    !numbers.is_empty() && numbers <= vec![8, 0, 0]
}

#[test]
#[ignore = "needs the packaging tools"]
fn the_program_needs_no_more_than_rhel_9_and_ubuntu_22_04_have() {
    const LIBRARIES: [&str; 5] = [
        "x86_64-conda-linux-gnu/sysroot/lib64/ld-linux-x86-64.so.2",
        "x86_64-conda-linux-gnu/sysroot/lib64/libc.so.6",
        "x86_64-conda-linux-gnu/sysroot/lib64/libm.so.6",
        "lib/libgcc_s.so.1",
        "lib/libstdc++.so.6",
    ];
    let mut offered = BTreeSet::new();
    for library in LIBRARIES {
        offered.extend(symbols(&tool("oldest-libraries").join(library), "--defined-only"));
    }
    let mut needed = symbols(Path::new(&program()), "--undefined-only");
    assert!(needed.iter().any(|symbol| symbol.contains("@GLIBCXX_")), "RocksDB is not linked in: {needed:?}");
    // The symbols without a version are weak, and the loader may leave them out.
    needed.retain(|symbol| symbol.contains('@') && !offered.contains(symbol) && !is_in_libvirt_8(symbol));
    assert_eq!(needed, BTreeSet::new(), "build on Debian 12, with a RocksDB that deploy/rocksdb.sh has compiled anew");
}
