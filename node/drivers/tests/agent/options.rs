//! Validation of fence agents and their options.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use quorumfence_drivers::order::FenceDevice;
use quorumfence_machine::{Doubt, Outcome, Refusal};
use serde_json::json;

use crate::fake::Fake;
use crate::peers::{Peer, Setup, TIMEOUT, USER, assert_says, fence, order_within};

async fn assert_unsupported(setup: Setup, words: &str) {
    let (outcome, message) = setup.discovery_error().await;
    assert_eq!(outcome, Outcome::Refused(Refusal::Unsupported), "{message}");
    assert_says(&message, words);
}

#[test]
fn an_agent_that_is_not_on_the_allow_list_is_refused() {
    for allowed in [&[][..], &["fence_ipmilan"], &["fence_dummy2"], &["bin/fence_dummy"], &["../fence_dummy"]] {
        let mut setup = Setup::new("agent", "").option("agent", "fence_dummy");
        setup.local.fence_agents = allowed.iter().map(|entry| (*entry).into()).collect();
        assert_says(&setup.config_error(), "fence_dummy is not allowed on this controller");
    }
}

#[test]
fn a_path_is_no_name_of_an_agent_even_if_the_allow_list_has_it() {
    let fake = Fake::new("exit 2");
    for name in [&*fake.path("fence_fake"), "./fence_fake", "fence_fake/../fence_fake", "fence_fake -o on", "true", ""]
    {
        let mut setup = fake.setup().option("agent", name);
        setup.local.fence_agents.push(name.into());
        assert_says(&setup.config_error(), "needs the name of an agent, not a path");
    }
    assert_says(&Setup::new("agent", "").config_error(), "needs the name of an agent");
}

#[tokio::test]
async fn an_agent_that_is_missing_or_not_executable_is_named_and_proves_nothing() {
    let fake = Fake::new("exit 2");
    fs::set_permissions(fake.path("fence_fake"), fs::Permissions::from_mode(0o644)).expect("a file of ours");
    for name in ["fence_fake", "fence_absent"] {
        let setup = Setup::new("agent", "").agent(&fake.path(name));
        assert_says(&setup.discovery_error().await.1, &format!("{name} is not installed on this controller"));
        assert_eq!(fence(&setup.device(), order_within(TIMEOUT)).await, Outcome::Unknown(Doubt::Internal));
    }
}

#[tokio::test]
async fn an_unknown_option_is_refused_before_the_device_is_asked() {
    let fake = Fake::new("exit 0");
    assert_unsupported(fake.setup().option("plgu", "1"), "fence_fake does not take option plgu").await;
    assert_unsupported(fake.setup().secret("tokne", "planted"), "fence_fake does not take option tokne").await;
    assert_eq!(fake.lines("actions"), ["metadata", "metadata"]);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn options_are_checked_against_the_metadata_of_real_agents() {
    let bmc = Peer::redfish_mock(json!({})).await;
    let (pdu, redfish) =
        (Setup::of("agent", &bmc).agent("fence_apc_snmp"), Setup::of("agent", &bmc).agent("fence_redfish"));
    let (outlet, system) =
        (pdu.clone().option("plug", "1"), redfish.clone().option("systems_uri", "/redfish/v1/Systems/1"));
    for (setup, words) in [
        (pdu.clone(), "fence_apc_snmp needs option plug"),
        (Setup::new("agent", "").agent("fence_apc_snmp").option("plug", "1"), "needs --address"),
        (pdu.option("port", "1"), "has renamed option port; use plug"),
        (outlet.clone().option("snmp_version", "4"), "it wants one of 1, 2c, 3"),
        (outlet.option("power_timeout", "soon"), "it wants a number"),
        (redfish, "fence_redfish needs option systems_uri"),
        (system.option("ssl_insecure", "0"), "write 1 to turn it on, or leave it out"),
    ] {
        assert_unsupported(setup, words).await;
    }
    assert_eq!(bmc.read("requests"), "");
}

#[tokio::test]
async fn agents_that_cannot_prove_the_power_off_are_refused() {
    // Under a name that the table lacks, only the metadata tells.
    let folder = tempfile::tempdir().unwrap();
    let setup = |name| {
        let link = folder.path().join(format!("{name}_renamed"));
        std::os::unix::fs::symlink(format!("/usr/sbin/{name}"), &link).unwrap();
        Setup::new("agent", "").agent(link.to_str().unwrap())
    };
    assert_unsupported(setup("fence_scsi"), "the guests would keep running").await;
    assert_unsupported(setup("fence_mpath"), "the guests would keep running").await;
    assert_unsupported(setup("fence_kdump"), "has no action status").await;
}

#[tokio::test]
async fn an_agent_without_valid_metadata_is_not_enrolled() {
    let fake = Fake::new("exit 0");
    for metadata in ["", "usage: fence_fake", "<html/>", "<resource-agent>"] {
        fake.write("metadata", metadata);
        let (outcome, message) = fake.setup().discovery_error().await;
        assert_eq!(outcome, Outcome::Unknown(Doubt::Garbled), "{metadata}");
        assert_says(&message, "fence_fake printed no valid metadata");
    }
}

#[test]
fn a_line_break_is_refused_in_every_value_and_name() {
    let fake = Fake::new("exit 0");
    for text in ["planted\naction=reboot", "planted\raction=reboot", "planted\n", "planted\0"] {
        for setup in [
            fake.setup().option("plug", text),
            fake.setup().secret("token", text),
            fake.setup().account(text, "password"),
            fake.setup().account(USER, text),
        ] {
            let message = setup.config_error();
            assert_says(&message, "has a line break or another control character");
            assert!(!message.contains("planted"), "{message}");
        }
    }
    for name in ["plug\naction", "action=reboot", " action", "#plug", ""] {
        assert_says(&fake.setup().option(name, "1").config_error(), "is not the name of an option");
    }
}

#[test]
fn the_action_cannot_be_set() {
    let fake = Fake::new("exit 0");
    for name in ["action", "Action", "option", "operation"] {
        assert_says(&fake.setup().option(name, "reboot").config_error(), "the driver chooses the action");
        assert_says(&fake.setup().secret(name, "reboot").config_error(), "the driver chooses the action");
    }
}

#[test]
fn options_that_name_a_program_are_refused() {
    let fake = Fake::new("exit 0");
    for name in
        ["ipmitool_path", "ipmitool-path", "sudo_path", "password_script", "passwd_script", "ssh_options", "exec"]
    {
        for setup in [fake.setup().option(name, "/bin/true"), fake.setup().secret(name, "/bin/true")] {
            assert_says(&setup.config_error(), "it would run a program that is not on the allow-list");
        }
    }
}

#[test]
fn options_that_would_make_off_unreliable_are_refused() {
    let fake = Fake::new("exit 0");
    assert_says(&fake.setup().option("missing_as_off", "1").config_error(), "would report Off");
    assert_says(&fake.setup().option("plug", "1,2").config_error(), "several outlets");
}

#[test]
fn a_secret_is_not_taken_as_an_option_that_every_reader_sees() {
    let fake = Fake::new("exit 0");
    for name in ["community", "snmp_priv_passwd", "hexadecimal_kg", "secret_key", "token"] {
        let message = fake.setup().option(name, "planted").config_error();
        assert_says(&message, &format!("--secret-file {name}=FILE"));
        assert!(!message.contains("planted"), "{message}");
    }
    let device = fake.setup().account(USER, "planted").secret("token", "planted").device();
    assert!(!format!("{device:?} {:?}", device.notes()).contains("planted"), "{device:?}");
}

#[test]
fn what_switches_no_power_is_refused() {
    for name in ["fence_crosslink", "fence_scsi", "fence_kdump", "fence_sbd", "fence_evacuate", "fence_aws_vpc_net"] {
        assert_says(&Setup::new("agent", "").agent(name).config_error(), "use a power switch");
    }
    let azure = Setup::new("agent", "").agent("fence_azure_arm").option("network-fencing", "1");
    assert_says(&azure.config_error(), "a machine that may run");
}
