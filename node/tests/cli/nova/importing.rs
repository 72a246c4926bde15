//! The move from a real Masakari: the import, and the change of the catalog.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use super::entering::openstack;
use super::site::Site;
use crate::lab::free_address;

struct Masakari(Child);

impl Masakari {
    fn start(site: &Site, address: &str) -> Self {
        let python = PathBuf::from(std::env::var("QUORUMFENCE_TEST_MASAKARI").unwrap()).join("bin/python");
        let mut command = Command::new(python);
        command.args(["-W", "ignore", "tests/cli/nova/start_masakari.py"]).arg(site.lab.path("masakari"));
        let mut masakari = Self(command.args([address, &site.cloud.keystone]).stdout(Stdio::piped()).spawn().unwrap());
        assert!(BufReader::new(masakari.0.stdout.take().unwrap()).lines().any(|line| line.unwrap() == "ready"));
        masakari
    }
}

impl Drop for Masakari {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn after_an_import_the_clients_print_the_same_from_both() {
    let site = Site::in_cloud("nova", "credential", &["cmp-1.example.org", "cmp-2", "cmp-3"], &[]);
    for line in [
        "disarm --reason test",
        "host release cmp-1",
        "host release cmp-2",
        "host release cmp-3",
        "segment delete north",
    ] {
        site.lab.must(&words(&format!("{line} --yes")));
    }
    let register = |url: &str| {
        site.lab.must(&words(&format!("openstack register --clouds clouds.yaml --cloud password --url {url}")))
    };
    let client = |arguments: &[&str]| openstack(&site.lab, "password", arguments).unwrap();
    let address = free_address();
    let _masakari = Masakari::start(&site, &address);
    register(&format!("http://{address}/v1/%(tenant_id)s"));
    client(&["segment", "create", "Rack 7", "reserved_host", "COMPUTE", "--description", "the seventh"]);
    client(&words("segment create spare auto compute --is_enabled False"));
    client(&["segment", "host", "create", "cmp-1.example.org", "COMPUTE", "SSH", "Rack 7", "--on_maintenance", "True"]);
    client(&["segment", "host", "create", "cmp-2", "COMPUTE", "SSH", "Rack 7", "--reserved", "True"]);
    client(&words("segment host create cmp-3 kvm ipmi spare"));
    let printed = || {
        [
            client(&words("segment list")),
            client(&["segment", "host", "list", "Rack 7"]),
            client(&words("segment host list spare")),
        ]
    };
    let before = printed();

    let import = |more: &str| {
        site.lab.must(&words(&format!("openstack import-masakari --masakari-conf masakari/masakari.conf {more}")))
    };
    let plan = import("--dry-run");
    assert!(plan.contains("create segment rack-7 for \"Rack 7\"") && plan.contains("[database] connection"), "{plan}");
    assert_eq!(site.lab.items(&words("segment list")), serde_json::json!([]));
    assert!(import("--yes").contains("Done:"));
    assert!(import("--yes").contains("There is nothing to change."));
    assert!(import("--shared-disks --yes").contains("declare the disks of segment spare as shared"));

    // The forms of Kolla-Ansible, and of OpenStack-Ansible and OpenStack-Helm.
    for path in ["", "/v1/%(tenant_id)s"] {
        let url = format!("http://{}{path}", site.cloud.masakari);
        assert!(!register(&url).contains("the same"));
        assert!(register(&url).matches("the same").count() >= 2);
        assert_eq!(printed(), before, "{url}");
    }
    let own = site.lab.run(&words("openstack import-masakari --masakari-conf masakari/masakari.conf --dry-run"));
    assert!(own.code == 1 && own.err.contains("is Quorumfence's own API"), "{own:?}");
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn an_import_moves_enrolled_hosts_with_their_devices_and_no_arming_passes_beside_masakari() {
    let mut site = Site::in_cloud("nova", "password", &["cmp-1", "cmp-2", "cmp-3"], &[]);
    let address = free_address();
    let _masakari = Masakari::start(&site, &address);
    site.lab
        .must(&words(&format!("openstack register --clouds clouds.yaml --cloud password --url http://{address}/v1")));
    // A controller reads the catalog when it logs in.
    site.restart_controller();
    site.lab.eventually(&words("host list"), |ran| ran.code == 0);
    let client = |line: &str| openstack(&site.lab, "password", &words(line)).unwrap();
    client("segment create rack auto compute");
    client("segment host create cmp-1 kvm ipmi rack");

    let devices = || site.lab.must(&words("host device list cmp-1"));
    let before = devices();
    let done = site.lab.must(&words("openstack import-masakari --masakari-conf masakari/masakari.conf --yes"));
    assert!(done.contains("from segment north with its devices"), "{done}");
    assert_eq!(site.lab.items(&words("host show cmp-1"))[0]["segment"], "rack");
    assert_eq!(devices(), before);

    let arm = |more: &str| site.lab.run(&words(&format!("arm --reason test{more}")));
    assert_eq!(arm("").code, 0, "an armed cluster only warns");
    site.lab.must(&words("disarm --reason test"));
    let refused = arm("");
    assert!(refused.code == 4 && refused.err.contains("has an enabled segment with cmp-1"), "{refused:?}");
    assert_eq!(arm(" --despite known").code, 0);
    site.lab.must(&words("disarm --reason test"));
    client("segment update rack --is_enabled False");
    assert_eq!(arm("").code, 0);
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn no_arming_passes_beside_a_masakari_that_hangs_and_one_that_is_stopped_is_no_obstacle() {
    let mut site = Site::in_cloud("nova", "password", &["cmp-1", "cmp-2", "cmp-3"], &[]);
    let address = free_address();
    let hanging = std::net::TcpListener::bind(&address).unwrap();
    site.lab
        .must(&words(&format!("openstack register --clouds clouds.yaml --cloud password --url http://{address}/v1")));
    site.restart_controller();
    site.lab.eventually(&words("host list"), |ran| ran.code == 0);
    site.lab.must(&words("disarm --reason test"));

    let refused = site.lab.run(&words("arm --reason test"));
    assert!(refused.code == 4 && refused.err.contains("not known whether another Masakari"), "{refused:?}");
    drop(hanging);
    site.lab.eventually(&words("arm --reason test"), |ran| ran.code == 0);
}
