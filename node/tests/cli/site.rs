//! Site files against a real controller, with `ipmi_sim` as BMCs and `fence_dummy` as outlets.

use serde_json::Value;

use super::bmc::Bmc;
use super::enrolling::{MACHINE, lab_with_a_host, lab_with_an_agent};
use super::lab::{Lab, free_address, write};

const OTHER: &str = "aabbccdd-0011-2233-4455-66778899aabb";

const DEFAULTS: &str =
    "secrets_file: secrets.yaml\ndefaults: {segment: default, bmc: {user: admin, password: {secret: bmc}}}\n";

fn lab() -> (Lab, [Bmc; 2]) {
    let lab = lab_with_a_host();
    write(&lab.path("secrets.yaml"), "bmc: s3cret\nspare: an0ther\nkey: 0123456789012345678901234567890123\n");
    let bmcs = [("bmc1", MACHINE), ("bmc2", OTHER)].map(|(name, machine)| Bmc::start(&lab.path(name), machine));
    (lab, bmcs)
}

/// Applies a file, and returns the exit code and a line for each item.
fn apply(lab: &Lab, text: &str, flags: &[&str]) -> (i32, Vec<String>) {
    write(&lab.path("site.yaml"), text);
    let ran = lab.run(&[&["-o", "jsonl", "--yes", "site", "apply", "site.yaml"], flags].concat());
    assert!(!format!("{ran:?}").contains("s3cret") && !format!("{ran:?}").contains("an0ther"), "{ran:?}");
    eprintln!("{}", ran.err);
    let line = |line: &str| {
        let item: Value = serde_json::from_str(line).expect("a document");
        let words = ["action", "kind", "name"].map(|key| item[key].as_str().expect("a text")).join(" ");
        words + if item["error"].is_null() { "" } else { " failed" }
    };
    (ran.code, ran.out.lines().map(line).collect())
}

fn must_apply(lab: &Lab, text: &str, flags: &[&str]) -> Vec<String> {
    let (code, items) = apply(lab, text, flags);
    assert_eq!(code, 0, "{items:?}");
    items
}

/// The events of operators' changes. Others, such as a device's readings, may come at any time.
fn changes(lab: &Lab) -> usize {
    lab.items(&["event", "list"])
        .as_array()
        .expect("a list")
        .iter()
        .filter(|event| event["by"].to_string().contains("admin"))
        .count()
}

fn levels(lab: &Lab, host: &str) -> Vec<usize> {
    let shown = lab.items(&["host", "show", host]);
    shown[0]["levels"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|level| level["devices"].as_array().expect("a list").len())
        .collect()
}

fn outlet(lab: &Lab, name: &str) -> String {
    write(&lab.path(name), "on");
    format!("{{level: 2, agent: fence_dummy, options: {{status_file: '{}'}}}}", lab.path(name).display())
}

fn chats(count: u32) -> String {
    (1..=count).map(|number| format!("{{name: c{number}, protocol: slack, url: 'http://127.0.0.1:9/'}},")).collect()
}

#[test]
fn targets_that_stay_count_towards_the_limit_in_a_dry_run_too() {
    let (lab, _) = Lab::with_one_controller();
    lab.must(&["notify", "set", "old", "--protocol", "slack", "--url", "http://127.0.0.1:9/"]);
    write(&lab.path("site.yaml"), &format!("notifications: [{}]", chats(16)));
    let exit = |flags: &[&str]| lab.run(&[&["--yes", "site", "apply", "site.yaml"], flags].concat()).code;
    assert_eq!([exit(&["--dry-run"]), exit(&[]), exit(&["--prune"])], [2, 2, 0]);
}

#[test]
fn a_ping_address_in_brackets_is_read_without_them() {
    let (lab, _) = Lab::with_one_controller();
    write(&lab.path("site.yaml"), "segments: [{name: s}]\nhosts: [{name: a, segment: s, ping: '[::1]'}]");
    let planned = lab.run(&["site", "apply", "site.yaml", "--dry-run"]);
    assert!(planned.code == 0 && planned.out.contains("::1"), "{planned:?}");
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_file_with_a_mistake_changes_nothing_and_names_the_line() {
    let (lab, [first, _]) = lab();
    let good = format!(
        "{DEFAULTS}settings: {{storm_fences_max: 5}}\nhosts:\n- {{name: a, fencing: [{{address: '{}'}}]}}\n",
        first.address
    );
    let before = changes(&lab);
    for (more, cause) in [
        ("- {name: A}".into(), "line 6: host a: it is also on line 5"),
        (format!("- {{name: b, fencing: [{{address: '{}'}}]}}", first.address), "and so has host a (line 5)"),
        ("- {name: b, segment: rack9}".into(), "line 6: segment rack9: it is not declared"),
        (
            "- {name: b, fencing: [{address: b, password: {env: UNSET}}]}".into(),
            "line 6: host b: the variable UNSET is not set",
        ),
        (
            "- {name: b, fencing: [{address: b, password: {stored: true}}]}".into(),
            "line 6: host b: the cluster has no password",
        ),
        (
            "- {name: b, fencing: [{address: b, options: {colour: red}}]}".into(),
            "line 6: host b: the driver has no option colour",
        ),
        ("- {name: b, fencing: [{agent: fence_apc}]}".into(), "line 6: host b: fence_apc is not allowed"),
        ("- {name: b, health: ftp://b, fencing: []}".into(), "line 6: host b: health endpoint"),
        ("segments: [{name: c, minimum_healthy: 200}]".into(), "segment c: "),
        (
            "notifications: [{name: n, protocol: webhook, url: 'https://hook.example'}]".into(),
            "line 6: notification n: a webhook needs",
        ),
        ("segments: [{name: c, shared_storage: '/srv/a,/srv/b'}]".into(), "write [/srv/a,/srv/b]"),
        (format!("notifications: [{}]", chats(17)), "would have 17 targets, and the limit is 16"),
        ("cluster: production".into(), "it is for cluster production, and this is lab"),
        (format!("#{}", "x".repeat(8 << 20)), "larger than the limit of 8388608 bytes"),
    ] {
        write(&lab.path("site.yaml"), &format!("{good}{more}\n"));
        let ran = lab.run(&["--yes", "site", "apply", "site.yaml"]);
        assert!(ran.code == 2 && ran.err.contains(cause), "{cause}: {ran:?}");
    }
    assert_eq!(changes(&lab), before);
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_merge_that_would_keep_an_old_feed_in_a_vouched_level_changes_nothing() {
    let (lab, _bmcs) = lab();
    let file = |feeds: [&str; 2]| {
        let outlets = feeds.map(|feed| outlet(&lab, feed).replace("level: 2", "level: 1")).join(", ");
        let names = feeds.map(|feed| format!("'status_file={}'", lab.path(feed).display())).join(", ");
        format!(
            "{DEFAULTS}hosts:\n- name: host1\n  fencing: [{outlets}]\n  vouch: [{{devices: [{names}], reason: traced}}]\n"
        )
    };
    must_apply(&lab, &file(["a", "b"]), &[]);

    assert_eq!(apply(&lab, &file(["a", "c"]), &["--merge"]).0, 2);

    assert_eq!(levels(&lab, "host1"), [2]);
    assert_eq!(lab.items(&["host", "device", "list"])[0]["wiring"], "vouched");
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_file_is_applied_once_and_its_export_changes_nothing() {
        let (lab, [first, second]) = lab();
        let site = format!(
            "{DEFAULTS}cluster: lab\nsettings: {{storm_fences_max: 9}}\nlocations: [{{name: dc1, failure_threshold: 4}}]\n\
             segments:\n- {{name: default, check_interval: 10s, overcommit: 1.5, shared_storage: [/srv/b/, /srv/a], method: rh_priority}}\n\
             - {{name: north, instances: nova, location: dc1, evacuation: false, rules: {{restart_instances: true}}}}\n\
             notifications: [{{name: pager, protocol: webhook, url: 'http://{}/hook', secret: {{secret: key}}, topics: host.down}}]\n\
             hosts:\n- {{name: host1, reserved: true, fencing: [{{address: '{}', off_timeout: 90s}}, {}, {}]}}\n\
             - {{name: later, ping: 127.0.0.1, fencing: [{{address: '{}', options: {{cipher_suite: 3}}}}]}}\n",
            free_address(),
            first.address,
            outlet(&lab, "a"),
            outlet(&lab, "b"),
            second.address,
        );
        let plan = [
            "change settings lab",
            "add location dc1",
            "change segment default",
            "add segment north",
            "add notification pager",
            "add host host1",
            "add host later",
        ];
        let before = changes(&lab);
        assert_eq!(must_apply(&lab, &site, &["--dry-run"]), plan);
        assert_eq!(lab.run(&["site", "apply", "site.yaml"]).code, 2, "nobody confirmed it");
        assert_eq!(changes(&lab), before);
        assert_eq!(must_apply(&lab, &site, &[]), plan);
        assert_eq!((levels(&lab, "host1"), levels(&lab, "later")), (vec![1, 2], vec![1]));
        lab.must(&["fence", "test", "later"]);

        let (applied, exported) = (changes(&lab), lab.must(&["site", "export"]));
        assert!(applied > before && !exported.contains("s3cret") && !exported.contains("0123456789"), "{exported}");
        drop((first, second));
        for text in [&site, &exported, &lab.must(&["site", "export", "-o", "json"])] {
            assert_eq!(must_apply(&lab, text, &["--prune"]), [""; 0], "no BMC is needed to see that");
        }
        assert_eq!(changes(&lab), applied);
        write(&lab.path("secrets.yaml"), "bmc: s3cret\nkey: 9876543210987654321098765432109876\n");
        assert_eq!(must_apply(&lab, &site, &[]), ["change notification pager"]);
        assert_eq!(must_apply(&lab, &exported.replace("host.down", "host.up"), &[]), ["change notification pager"]);
        assert_eq!(must_apply(&lab, &site.replace("host.down", "host.up"), &[]), [""; 0], "the stored key stayed");
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn only_prune_removes_hosts_and_a_power_feed_never_ends_up_alone_by_merging() {
        let (lab, [first, second]) = lab();
        let (bmc, a, b) = (format!("{{address: '{}'}}", first.address), outlet(&lab, "a"), outlet(&lab, "b"));
        let whole = format!(
            "{DEFAULTS}segments: [{{name: default}}, {{name: spare}}]\nhosts:\n- {{name: host1, fencing: [{bmc}, {a}, {b}]}}\n\
             - {{name: host2, segment: spare, fencing: [{{address: '{}'}}]}}\n",
            second.address
        );
        must_apply(&lab, &whole, &[]);
        assert_eq!(must_apply(&lab, "settings: {storm_fences_max: 7}", &["--prune"]), ["change settings lab"]);
        assert_eq!(must_apply(&lab, "hosts: [{name: host1}, {name: host2}]", &["--prune"]), [""; 0]);

        let less =
            format!("{DEFAULTS}segments: [{{name: default}}]\nhosts: [{{name: host1, fencing: [{bmc}, {a}]}}]\n");
        assert_eq!(must_apply(&lab, &less, &["--merge"]), ["keep host host2", "keep host host1", "keep segment spare"]);
        let other_account = less.replace("admin, password: {secret: bmc}", "spare, password: {secret: spare}");
        assert_eq!(
            must_apply(&lab, &other_account, &["--merge"]),
            ["keep host host2", "change host host1", "keep segment spare"]
        );
        assert_eq!(levels(&lab, "host1"), [1, 2]);
        assert_eq!(
            must_apply(&lab, &less, &["--prune"]),
            ["remove host host2", "change host host1", "remove segment spare"]
        );
        assert_eq!((levels(&lab, "host1"), lab.must(&["-o", "name", "host", "list"])), (vec![1, 1], "host1\n".into()));
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_bmc_that_does_not_answer_fails_its_host_alone_and_the_next_run_adds_it() {
        let (lab, [first, second]) = lab();
        let address = second.address.clone();
        drop(second);
        let site = format!(
            "{DEFAULTS}hosts:\n- {{name: host2, fencing: [{{address: '{address}', login_timeout: 2s}}]}}\n\
             - {{name: host1, fencing: [{{address: '{}'}}]}}\n",
            first.address
        );
        assert_eq!(apply(&lab, &site, &[]), (1, vec!["add host host2 failed".into(), "add host host1".into()]));
        assert_eq!(lab.must(&["-o", "name", "host", "list"]), "host1\n");
        let _second = Bmc::start_at(&address, &lab.path("bmc2"), OTHER);
        assert_eq!(must_apply(&lab, &site, &[]), ["add host host2"]);

        write(&lab.path("secrets.yaml"), "bmc: wrong\n");
        assert_eq!(
            apply(&lab, &site, &[]),
            (1, vec!["change host host2 failed".into(), "change host host1 failed".into()])
        );
        lab.must(&["fence", "test", "host1"]);
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_host_joins_after_its_enrolment_and_another_reports_its_bmc() {
        let (mut lab, [first, _]) = lab();
        lab.must(&["--yes", "host", "remove", "host1"]);
        must_apply(
            &lab,
            &format!("{DEFAULTS}hosts: [{{name: early, fencing: [{{address: '{}'}}]}}]", first.address),
            &["--prune"],
        );
        let site = format!("{DEFAULTS}hosts: [{{name: early}}, {{name: late}}]");
        assert_eq!(must_apply(&lab, &site, &[]), ["wait host late"]);
        assert!(lab.run(&["doctor"]).out.contains("the agent of host early has not joined"));
        assert!(!lab.must(&["cert", "list"]).contains("early"));

        let controller = lab.items(&["member", "list"])[0]["address"].as_str().expect("an address").to_owned();
        write(&lab.path("token"), &lab.must(&["token", "create", "--role", "agent", "--uses", "2"]));
        write(&lab.path("empty.xml"), "<node/>");
        // An agent reports no port, so this BMC has the standard one, at a loopback address of this process's own.
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let reported = format!("127.{}.{middle}.{low}", 128 + high);
        let _bmc = Bmc::start_at(&format!("{reported}:623"), &lab.path("bmc3"), OTHER);
        for (host, machine) in [("early", MACHINE), ("late", OTHER)] {
            let hypervisor = format!("test://{}", lab.path("empty.xml").display());
            let join =
                ["agent", "join", "--token-file", "token", "--controller", &controller, "--hypervisor", &hypervisor];
            lab.must(&[&join[..], &["--host", host, "--data-dir", host]].concat());
            std::fs::create_dir(lab.path(&format!("{host}/agent.d"))).expect("a folder");
            write(&lab.path(&format!("{host}.uuid")), machine);
            write(
                &lab.path(&format!("{host}/agent.d/files.toml")),
                &format!("system_uuid_file = '{host}.uuid'\nbmc_address_file = 'reported'"),
            );
            lab.start(&["agent", "run", "--config", &format!("{host}/agent.toml")], host);
            lab.eventually(&["-o", "json", "host", "show", host], |ran| ran.out.contains(machine));
        }
        lab.eventually(&["-o", "json", "host", "show", "early"], |ran| ran.out.contains("\"state\": \"up\""));
        assert_eq!(apply(&lab, &site, &[]), (1, vec!["wait host late failed".into()]));

        write(&lab.path("reported"), &format!("{reported}\n"));
        for host in ["early", "late"] {
            lab.eventually(&["-o", "json", "host", "show", host], |ran| ran.out.contains("reportedBmc"));
        }
        let within = |network: &str| site.replace("user: admin", &format!("network: {network}, user: admin"));
        assert_eq!(apply(&lab, &within("192.0.2.0/24"), &[]), (1, vec!["wait host late failed".into()]));
        assert_eq!(must_apply(&lab, &within("127.0.0.0/8"), &[]), ["add host late"], "an enrolled address stays");
        assert!(lab.must(&["fence", "test", "late"]).contains(&reported));
        // Its BMC was enrolled before the agent said in which byte order the machine has its UUID.
        assert_eq!(
            must_apply(&lab, &site.replace("name: early", "name: early, ping: 127.0.0.1"), &["--skip-probe-check"]),
            ["change host early"]
        );
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn an_imported_spreadsheet_is_applied_as_it_is_written() {
        let (lab, [first, second]) = lab();
        let rows = format!(
            "\u{feff}Rack 1;;\r\nHost;BMC;Owner\r\nHOST1;{};anna\r\n;;\r\nhost2;{};\r\n",
            first.address, second.address
        );
        write(&lab.path("hosts.csv"), &rows);
        write(&lab.path("passwords.csv"), "host,user,password\n*,admin,s3cret\nhost2,spare,an0ther\n");
        let import = ["site", "import", "hosts.csv", "--from", "csv", "--passwords", "passwords.csv"];
        assert!(lab.must(&import).contains("column 3 (\"Owner\"): not a known heading"));
        assert_eq!(lab.run(&import).code, 7, "nothing is overwritten");
        let mode =
            std::os::unix::fs::MetadataExt::mode(&lab.path("site.secrets.yaml").metadata().expect("it was written"));
        let site = std::fs::read_to_string(lab.path("site.yaml")).expect("it was written");
        assert!(mode & 0o777 == 0o600 && !site.contains("s3cret"), "{mode:o} {site}");
        assert_eq!(must_apply(&lab, &site, &[]), ["add host host1", "add host host2"]);
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn an_imported_node_without_its_agents_name_is_matched_by_the_uuid_of_its_bmc() {
        let lab = lab_with_an_agent(MACHINE);
        let own = Bmc::start(&lab.path("own"), MACHINE);
        let other = Bmc::start(&lab.path("other"), OTHER);
        let node = |bmc: &Bmc, password: &str| {
            let (address, port) = bmc.address.split_once(':').expect("a port");
            serde_json::json!({"pm_addr": address, "pm_port": port, "pm_user": "admin", "pm_password": password})
        };
        let import = |nodes: &[Value], to: &str| {
            write(&lab.path("nodes.json"), &serde_json::json!({"nodes": nodes}).to_string());
            lab.run(&["site", "import", "nodes.json", "--from", "instackenv", "--match-agents", "--to", to])
        };
        let refused = import(&[node(&own, "wrong")], "refused.yaml");
        assert!(refused.code == 2 && refused.err.contains("refused user admin"), "{refused:?}");

        let imported = import(&[node(&other, "s3cret"), node(&own, "s3cret")], "matched.yaml").out;
        assert!(imported.contains("node 2 (127.0.0.1): is host host1, by the UUID of its BMC"), "{imported}");
        assert!(imported.contains("suits a host; no agent reports the UUID of its BMC"), "{imported}");
        lab.must(&["--yes", "site", "apply", "matched.yaml"]);
        assert!(lab.must(&["fence", "test", "host1"]).contains(&own.address));
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_bmc_that_another_host_has_is_refused_under_any_name() {
        let (lab, [first, _]) = lab();
        let site = |host: &str, address: &str| {
            format!("{DEFAULTS}hosts: [{{name: {host}, fencing: [{{address: '{address}'}}]}}]")
        };
        must_apply(&lab, &site("host1", &first.address), &[]);
        assert_eq!(apply(&lab, &site("twin", &first.address), &["--dry-run"]), (2, Vec::new()));
        let alias = site("twin", &first.address.replace("127.0.0.1", "localhost"));
        assert_eq!(apply(&lab, &alias, &[]), (1, vec!["keep host host1".into(), "add host twin failed".into()]));
        assert!(lab.run(&["--yes", "site", "apply", "site.yaml"]).err.contains("reports the same UUID"));
        assert_eq!(lab.must(&["-o", "name", "host", "list"]), "host1\n");
        assert_eq!(must_apply(&lab, &alias, &["--prune"]), ["remove host host1", "add host twin"]);
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_host_that_moves_loses_its_old_outlet_its_old_address_and_the_word_for_them() {
        let (lab, [bmc, _]) = lab();
        let file = |ping: &str, feed: &str, vouched: &str| {
            format!(
                "{DEFAULTS}hosts:\n- name: host1\n  ping: {ping}\n  fencing: [{{address: '{}'}}, {}]\n  \
                 vouch: [{{devices: 'status_file={}', reason: traced}}]\n",
                bmc.address,
                outlet(&lab, feed),
                lab.path(vouched).display()
            )
        };
        let flags = ["--skip-probe-check"];
        must_apply(&lab, &file("127.0.0.8", "old", "old"), &flags);
        assert_eq!(must_apply(&lab, &file("127.0.0.8", "old", "old"), &flags), [""; 0]);
        assert_eq!(apply(&lab, &file("127.0.0.9", "new", "old"), &flags).0, 2);
        assert_eq!(apply(&lab, &file("127.0.0.9", "new", "new").replace("traced", &"a".repeat(3000)), &flags).0, 2);

        write(&lab.path("site.yaml"), &file("127.0.0.9", "new", "new"));
        let plan = lab.must(&["site", "apply", "site.yaml", "--yes", flags[0]]);
        assert!(plan.contains("127.0.0.8 is removed") && plan.contains("/old is removed"), "{plan}");
        assert!(!lab.must(&["site", "export"]).contains("127.0.0.8"));
        assert_eq!(lab.items(&["host", "device", "list"])[1]["wiring"], "vouched");
        must_apply(&lab, &format!("{DEFAULTS}hosts: [{{name: host1}}]"), &[]);
        assert_eq!(levels(&lab, "host1"), [1, 1], "the default BMC is no list");

        must_apply(&lab, &file("127.0.0.9", "third", "third"), &["--merge"]);
        let devices = lab.items(&["host", "device", "list"]);
        assert_eq!([&devices[1]["wiring"], &devices[2]["wiring"]], ["vouched", "unconfirmed"]);
    }
}
