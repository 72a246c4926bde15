//! OpenStack diagnostics: the login's permissions, and the servers that would not be recovered.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use super::cloud::Cloud;
use super::entering::openstack;
use crate::lab::{Lab, Ran, write};

/// Examines one cloud of a file as a controller would reach it.
fn examined(lab: &Lab, clouds: &str, cloud: &str, more: &[&str]) -> Ran {
    let known = std::fs::read_to_string(lab.path("c1/controller.toml")).expect("it was written");
    write(&lab.path("c.toml"), &format!("{known}\n[openstack]\nclouds = \"{clouds}\"\ncloud = \"{cloud}\"\n"));
    lab.run(&[&["doctor", "openstack", "--config", "c.toml"], more].concat())
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn nova_takes_a_credential_for_controllers_on_their_paths_only() {
    let lab = Lab::empty();
    lab.found();
    let cloud = Cloud::start(&lab, &["cmp-1", "cmp-2"]);
    std::fs::set_permissions(lab.path("clouds.yaml"), Permissions::from_mode(0o600)).expect("its owner may");
    cloud.boot("cmp-1", "web");
    let make = |cloud: &str, out: &str| {
        lab.run(&["openstack", "bootstrap-credential", "--clouds", "clouds.yaml", "--cloud", cloud, "--out", out])
    };
    let made = make("password", "fencer.yaml");
    assert!(
        made.code == 0 && made.out.contains("clouds = \"/etc/quorumfence/clouds.yaml\"\ncloud = \"password\"\n"),
        "{made:?}"
    );
    assert_eq!(make("password", "fencer.yaml").code, 7, "it is not written over");
    let twice = make("password", "other.yaml");
    assert!(twice.code == 1 && twice.err.contains("answers 409"), "{twice:?}");
    let by_a_credential = make("credential", "other.yaml");
    assert!(by_a_credential.code == 1 && !lab.path("other.yaml").exists(), "{by_a_credential:?}");

    let seen = examined(&lab, "fencer.yaml", "password", &[]);
    assert_eq!((seen.code, seen.out.matches("  ok\n").count()), (0, 12), "{seen:?}");
    assert!(seen.out.contains("admin@Default is an administrator of the cloud."), "{}", seen.out);
    assert!(seen.out.contains("\nweb    cmp-1  a disk of it is on the dead host"), "{}", seen.out);
    let shared = examined(&lab, "fencer.yaml", "password", &["--shared-disks"]);
    assert!(shared.code == 0 && !shared.out.contains("STAYS"), "{shared:?}");
    assert!(cloud.calls().iter().all(|(_, answer)| *answer == 404), "nothing was evacuated: {:?}", cloud.calls());
    let reader = examined(&lab, "clouds.yaml", "reader", &[]);
    assert!(reader.code == 4 && reader.out.contains("answers 403"), "{reader:?}");

    let flavors = || openstack(&lab, "password", &["flavor", "list"]);
    assert!(flavors().is_ok(), "an administrator may ask for them: {:?}", flavors());
    std::fs::copy(lab.path("fencer.yaml"), lab.path("clouds.yaml")).expect("it can be written over");
    assert!(flavors().is_err(), "no controller asks for flavors: {:?}", flavors());
}
