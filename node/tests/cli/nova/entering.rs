//! Keystone login and catalog discovery for clients of the Masakari API.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use super::cloud::Cloud;
use crate::lab::{Lab, write};

/// Runs the `openstack` command line as somebody, and returns what it said.
pub(crate) fn openstack(lab: &Lab, login: &str, arguments: &[&str]) -> Result<String, String> {
    let place = std::env::var("QUORUMFENCE_TEST_OPENSTACK").map(PathBuf::from).unwrap_or_default();
    let mut command = Command::new(place.join("openstack"));
    command.args(["--os-cloud", login]).args(arguments).current_dir(lab.path(""));
    let output = command.output().expect(
        "node/tests/cli/masakari/install-clients.sh DIR installs the clients, and QUORUMFENCE_TEST_OPENSTACK=DIR/bin names them",
    );
    let said = [output.stdout, output.stderr].map(|text| String::from_utf8(text).expect("text")).concat();
    if output.status.success() { Ok(said) } else { Err(said) }
}

/// Has an administrator visit Horizon, and returns what its pages showed.
pub(crate) fn horizon(lab: &Lab, cloud: &Cloud, notification: &str) -> String {
    script(lab, "visit_horizon.py", &[&cloud.keystone, notification])
}

/// Has an administrator ask openstacksdk for the vmoves of a notification, and returns what it found.
pub(crate) fn sdk_vmoves(lab: &Lab, notification: &str) -> String {
    script(lab, "ask_for_vmoves.py", &["password", notification])
}

fn script(lab: &Lab, name: &str, arguments: &[&str]) -> String {
    let place = std::env::var("QUORUMFENCE_TEST_OPENSTACK").map(PathBuf::from).unwrap_or_default();
    let mut command = Command::new(place.join("python3"));
    command.arg(std::env::current_dir().expect("tests run in their package").join("tests/cli/nova").join(name));
    let output = command.args(arguments).current_dir(lab.path("")).output().expect("Python starts");
    let [shown, complaints] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).expect("text"));
    assert!(output.status.success(), "{shown}{complaints}");
    shown
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn administrators_of_the_cloud_are_let_in_by_its_keystone_and_others_are_not() {
    let mut lab = Lab::empty();
    lab.found();
    let cloud = Cloud::start(&lab, &["cmp-1"]);
    std::fs::set_permissions(lab.path("clouds.yaml"), Permissions::from_mode(0o600)).expect("its owner may");
    let config = lab.path("c1/controller.toml");
    let text = std::fs::read_to_string(&config).expect("it was written");
    let openstack_part = "[openstack]\nclouds = \"clouds.yaml\"\ncloud = \"credential\"\n";
    write(
        &config,
        &format!("masakari_listen = \"{}\"\nmasakari_keystone = true\n{text}\n{openstack_part}", cloud.masakari),
    );
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);

    let made = openstack(&lab, "password", &["segment", "create", "rack-7", "auto", "COMPUTE"]);
    assert!(made.as_ref().is_ok_and(|said| said.contains("rack-7")), "{made:?}");
    let events = lab.must(&["event", "list", "-o", "wide"]);
    assert!(events.contains("masakari/admin@Default"), "who did it stands in the history: {events}");
    let refused = openstack(&lab, "reader", &["segment", "list"]).expect_err("it only reads");
    assert!(refused.contains("'admin@Default' has no role 'admin' in this project"), "{refused}");
    let anybody = ["--os-auth-type", "admin_token", "--os-token", "0123456789abcdef0123456789abcdef", "--os-endpoint"];
    let endpoint = format!("http://{}/v1", cloud.masakari);
    let refused = openstack(&lab, "", &[&anybody[..], &[&endpoint, "segment", "list"]].concat());
    assert!(refused.as_ref().is_err_and(|said| said.contains("requires authentication")), "{refused:?}");
}
