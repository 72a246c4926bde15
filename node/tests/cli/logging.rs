//! Machine-readable controller logs.

use serde_json::{Value, json};

use super::lab::{Lab, write};
use super::watching::eventually;

#[test]
fn each_change_is_one_line_of_json_with_its_host_and_token_in_fields() {
    let mut lab = Lab::empty();
    let known = lab.found();
    let controller = lab.start(&["--log", "json", "controller", "run", "--config", "c1/controller.toml"], "c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    lab.must(&["segment", "create", "north", "--minimum-healthy", "0"]);
    let token = lab.must(&["token", "create", "--role", "agent"]);
    let join = ["--controller", &known, "--host", "host1", "--data-dir", "a1", "--hypervisor", "test:///default"];
    lab.must(&[&["agent", "join", "--token", token.trim()][..], &join].concat());
    std::fs::create_dir(lab.path("a1/agent.d")).expect("a directory");
    write(&lab.path("a1/agent.d/boot.toml"), "boot_id_file = \"boot\"\n");
    let boot = |lab: &mut Lab, number: u8| {
        write(&lab.path("boot"), &format!("33221100-5544-7766-8899-aabbccddee0{number}"));
        lab.start(&["agent", "run", "--config", "a1/agent.toml"], "a1")
    };
    let agent = boot(&mut lab, 1);
    lab.eventually(&["host", "enrol", "host1", "--segment", "north"], |ran| ran.code == 0);
    lab.eventually(&["host", "list"], |ran| ran.out.contains(" up "));
    lab.must(&["arm", "--reason", "a \"quote\"\nand a line", "--despite", "no BMC"]);
    // A reboot is a fence that needs no device.
    lab.kill(agent);
    boot(&mut lab, 2);
    lab.eventually(&["event", "list"], |ran| ran.out.contains(", token #"));
    let events = lab.items(&["event", "list"]);
    let events = events.as_array().expect("a list");
    let log = |lab: &Lab| std::fs::read_to_string(lab.path("c1.log")).expect("a log");
    lab.must(&["disarm", "--reason", "the end"]);
    eventually("everything before is told", || log(&lab).contains("disarmed: the end").then_some(()));
    lab.stop(controller);

    let lines: Vec<Value> = log(&lab).lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    for line in &lines {
        assert!(["timestamp", "level", "target", "message"].iter().all(|key| line[key].is_string()), "{line}");
    }
    let changes = lines.iter().filter(|line| line["target"] == "quorumfence_node::controller" && line["at"].is_u64());
    let told: Vec<&Value> = changes.clone().take(events.len()).map(|line| &line["message"]).collect();
    assert_eq!(told, events.iter().map(|event| &event["message"]).collect::<Vec<_>>());
    let decided = changes.clone().find(|line| line["token"].is_string()).expect("a fence was decided");
    assert_eq!([&decided["host"], &decided["token"]], [&json!("host1"), &json!(format!("#{}", decided["at"]))]);
}
