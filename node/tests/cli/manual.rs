//! Shell completions, manual pages and display of the effective configuration.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::lab::{Lab, failed, write};

#[test]
fn a_shell_completes_what_the_binary_can_do() {
    let lab = Lab::empty();
    let script = lab.path("completions");
    write(&script, &lab.must(&["completions", "bash"]));
    let asked =
        "COMP_WORDS=(quorumfence host con); COMP_CWORD=2; _quorumfence quorumfence con host; echo \"${COMPREPLY[@]}\"";
    let completed = Command::new("bash").arg("-c").arg(format!("source {}; {asked}", script.display())).output();
    let completed = completed.expect("bash is there");
    assert_eq!(String::from_utf8_lossy(&completed.stdout), "confirm-dead\n", "{completed:?}");
}

#[test]
fn each_verb_has_a_page_in_the_manual() {
    let lab = Lab::empty();
    let place = lab.path("man1");
    let written = lab.must(&["manual", "man1"]);
    assert_eq!(written, "The manual's pages are in man1; 'man quorumfence' finds them in a man1 directory.\n");
    let page = std::fs::read_to_string(place.join("quorumfence-host-confirm-dead.1")).expect("a page");
    assert!(page.contains(".SH NAME") && page.contains("confirm\\-dead"), "{page}");
    for verb in
        include_str!("../../../deploy/docs/cli.md").lines().filter_map(|line| line.strip_prefix("## quorumfence "))
    {
        assert!(place.join(format!("quorumfence-{}.1", verb.replace(' ', "-"))).is_file(), "{verb}");
    }
    write(&lab.path("file"), "");
    let refused = lab.run(&["manual", "file"]);
    let expected = "error: cannot write the manual's pages to file; name another directory\n  because: File exists (os error 17)\n";
    assert_eq!(refused, failed(1, expected));
}

#[test]
fn a_configuration_is_looked_for_where_it_is_written_and_where_the_unit_reads_it() {
    let lab = Lab::empty();
    let usual_path = |verb: &str| {
        let help = lab.must(&verb.split(' ').chain(["--help"]).collect::<Vec<_>>());
        let path = help.lines().find_map(|line| line.trim().strip_prefix("[default: /")?.strip_suffix(']'));
        format!("/{}", path.expect("it has a usual path"))
    };
    let check = |node: &str, writer: &str, readers: &[&str]| {
        let written = format!("{}/{node}.toml", usual_path(writer));
        for reader in readers {
            assert_eq!(usual_path(reader), written, "{reader}");
        }
        let unit = format!("../deploy/systemd/quorumfence-{node}.service");
        let unit = std::fs::read_to_string(unit).expect("the unit is there");
        assert!(unit.contains(&format!(" run --config {written}\n")), "{unit}");
    };
    let readers = ["controller run", "config show", "config validate", "operator issue", "doctor openstack"];
    check("controller", "cluster init", &readers);
    check("controller", "controller join", &readers);
    check("agent", "agent join", &["agent run"]);
}

#[test]
fn a_configuration_is_shown_with_where_each_value_comes_from() {
    let lab = Lab::empty();
    lab.found();
    std::fs::create_dir(lab.path("c1/controller.d")).expect("a directory");
    write(&lab.path("c1/controller.d/10-log.toml"), "# kept for longer\nlog_kept = 7\n");
    let good = "c1/controller.toml is a good configuration of a controller\n";
    assert_eq!(lab.must(&["config", "validate", "c1/controller.toml"]), good);
    let shown = lab.must(&["config", "show", "c1/controller.toml"]);
    assert_eq!(lab.must(&["config", "show", "--effective", "c1/controller.toml"]), shown);
    let row =
        |key: &str| shown.lines().find(|line| line.starts_with(key)).map(|line| line.split_whitespace().collect());
    assert_eq!(row("log_kept"), Some(vec!["log_kept", "7", "c1/controller.d/10-log.toml:2"]), "{shown}");
    let absolute = format!("{:?}", lab.path("c1"));
    assert_eq!(row("data_dir"), Some(vec!["data_dir", &absolute, "c1/controller.toml:1"]), "{shown}");

    std::fs::copy(lab.path("c1/controller.toml"), lab.path("alone.toml")).expect("a copy");
    let differences = lab.items(&["config", "diff", "alone.toml", "c1/controller.toml"]);
    assert_eq!(differences, serde_json::json!([{ "key": "log_kept", "from": 1000, "to": 7 }]));

    write(&lab.path("agent.toml"), "data_dir = \"a1\"\nhost = \"host1\"\n");
    let items = lab.items(&["config", "show", "agent.toml"]);
    let hypervisor = items.as_array().and_then(|items| items.iter().find(|item| item["key"] == "hypervisor"));
    let expected = serde_json::json!({ "key": "hypervisor", "value": "qemu:///system", "from": null });
    assert_eq!(hypervisor, Some(&expected));

    write(&lab.path("c1/controller.d/20-slip.toml"), "log_keep = 7\n");
    let refused = lab.run(&["config", "validate", "c1/controller.toml"]);
    assert_eq!(refused.code, 2);
    let beginning = "error: c1/controller.d/20-slip.toml:1: unknown key 'log_keep' (did you mean 'log_kept'?)";
    assert!(refused.err.starts_with(beginning), "{refused:?}");
}

#[test]
fn the_cloud_of_a_controller_is_checked_with_its_configuration() {
    let lab = Lab::empty();
    lab.found();
    let known = std::fs::read_to_string(lab.path("c1/controller.toml")).expect("it was written");
    write(&lab.path("c.toml"), &format!("{known}\n[openstack]\nclouds = \"clouds.yaml\"\ncloud = \"north\"\n"));
    let check = |clouds: &str| {
        write(&lab.path("clouds.yaml"), clouds);
        std::fs::set_permissions(lab.path("clouds.yaml"), Permissions::from_mode(0o600)).expect("its owner may");
        lab.run(&["config", "validate", "c.toml"])
    };
    let auth = "{auth_url: 'http://192.0.2.1:5000', username: fencer, password: s3cret, project_name: service}";
    assert_eq!(check(&format!("clouds: {{north: {{auth: {auth}}}}}")).code, 0);
    let refused = check(&format!("clouds: {{nroth: {{auth: {auth}}}}}"));
    let expected = "error: clouds.yaml does not describe the cloud\n  because: it has no cloud 'north'; \
                    available clouds: nroth\n";
    assert_eq!(refused, failed(2, expected));
}
