//! Host problems as an operator sees them (L4), and the preview of `arm`: real controllers and agents, and `ipmi_sim`.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::bmc::Bmc;
use super::enrolling::MACHINE;
use super::hints::hints;
use super::lab::{Lab, Ran, write};
use super::watching::{Port, watched};

/// `host1` has a BMC and the protected guest `test`. `host2` has neither, stays up, and cannot run that guest.
struct Site {
    lab: Lab,
    controller: String,
    /// The controller's.
    process: u32,
    metrics: Port,
    agent: u32,
    bmc: Option<Bmc>,
}

fn words(command: &str) -> Vec<&str> {
    command.split_whitespace().collect()
}

fn start_agent(lab: &mut Lab, controller: &str, number: u8, hypervisor: &str) -> u32 {
    let (host, token) = (format!("host{number}"), lab.must(&words("token create --role agent")));
    let place = format!("--host {host} --data-dir {host} --hypervisor test://{hypervisor}");
    lab.must(&words(&format!("agent join --token {token} --controller {controller} {place}")));
    let id = format!("{number}1111111-1111-1111-1111-111111111111");
    write(&lab.path(&format!("{host}.boot")), &id);
    write(&lab.path(&format!("{host}.uuid")), if number == 1 { MACHINE } else { &id });
    std::fs::create_dir(lab.path(&format!("{host}/agent.d"))).expect("a folder");
    let files = format!("system_uuid_file = \"{host}.uuid\"\nboot_id_file = \"{host}.boot\"\n");
    write(&lab.path(&format!("{host}/agent.d/machine.toml")), &files);
    let agent = lab.start(&words(&format!("agent run --config {host}/agent.toml")), &host);
    lab.eventually(&["host", "show", &host], |ran| ran.out.contains(" MiB"));
    agent
}

impl Site {
    /// Returns a site that has been armed once, and is disarmed.
    fn start(check_interval: &str) -> Self {
        let mut lab = Lab::empty();
        let controller = lab.found();
        let metrics = watched(&lab, "c1/controller.toml");
        let process = lab.start_controller("c1");
        lab.eventually(&["status"], |ran| ran.code == 0);
        let (bmc, empty) = (Bmc::start(&lab.path("bmc"), MACHINE), lab.path("empty.xml"));
        write(&empty, "<node/>");
        write(&lab.path("password"), "s3cret\n");
        let agent = start_agent(&mut lab, &controller, 1, "/default");
        start_agent(&mut lab, &controller, 2, &empty.display().to_string());
        let login = format!("--bmc {} --user admin --password-file password", bmc.address);
        let site = Self { lab, controller, process, metrics, agent, bmc: Some(bmc) };
        site.must(&format!("segment create rack --check-interval {check_interval}"));
        site.must(&format!("host enrol host1 --segment rack {login} --wait"));
        site.must("host enrol host2 --segment rack --wait");
        site.shows("host show host1", "yes, proven");
        site.must("instance set test --protection on --may-lose disk");
        site.shows("finding list", "no_target");
        site.must("finding accept no_target test --reason lab");
        site.must("arm --reason tested --despite busy");
        site.must("disarm --reason work");
        site
    }

    fn must(&self, command: &str) -> String {
        self.lab.must(&words(command))
    }

    fn shows(&self, command: &str, text: &str) -> Ran {
        self.lab.eventually(&words(command), |ran| ran.out.contains(text))
    }

    /// Waits until every command and the metrics report a problem of `host1`.
    fn reports(&self, problem: &str, text: &str) {
        for command in ["status", "host show host1", "explain host host1", "doctor"] {
            self.shows(command, &format!("host1 has been {text} for "));
        }
        self.shows("host list --columns host,problems", &format!("host1  {} ", problem.replace('_', " ")));
        self.exports(&format!("host_problem{{host=\"host1\",problem=\"{problem}\"}} 1"));
    }

    fn exports(&self, sample: &str) {
        self.metrics.eventually("/metrics", |_, body| body.contains(&format!("\nquorumfence_{sample}\n")));
    }

    /// Runs the hint of a command that contains `part`, exactly as it is printed.
    fn follow_hint(&self, command: &str, part: &str) {
        let hints = hints(&self.shows(command, part).out);
        self.lab.must(&words(hints.iter().find(|hint| hint.contains(part)).expect("a hint"))[1..]);
    }

    fn check(&self) -> i32 {
        self.lab.run(&["status", "--check"]).code
    }

    fn arming_sets_off(&self) -> Value {
        self.lab.items(&words("arm --reason done --dry-run"))[0]["setsOff"].clone()
    }

    fn lose_host1(&mut self) {
        self.lab.signal(self.agent, Signal::STOP);
        self.shows("status", " 1 lost,");
    }
}

fn on_host1(action: &str) -> Value {
    json!([{"host": "host1", "action": action, "why": "", "guests": ["test"]}])
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_silent_host_is_shown_long_before_it_is_lost_and_a_planned_stop_needs_no_person() {
    let mut site = Site::start("30s");
    site.shows("host show host1", "lost after 90 s; fenced within 5 min 45 s");
    site.shows("status", "host host2 has no fencing device");
    site.lab.signal(site.agent, Signal::STOP);
    site.reports("silent", "silent");
    assert_eq!((site.check(), &site.lab.items(&["host", "list"])[0]["state"]), (0, &json!("up")));
    site.lab.signal(site.agent, Signal::CONT);
    site.shows("host list --columns host,problems", "host1  -");
    site.lab.stop(site.agent);
    site.reports("agent_stopped", "without an agent (planned stop)");
    assert_eq!((site.check(), site.lab.run(&["doctor"]).code), (0, 0));
    assert!(!site.metrics.scrape().samples.keys().any(|name| name.starts_with("quorumfence_host_needs_person")));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_host_that_only_answers_probes_comes_to_need_a_person_also_when_a_follower_is_asked() {
    let mut site = Site::start("1s");
    for number in ["2", "3"] {
        super::members::join(&mut site.lab, &site.controller, number);
    }
    site.must("leader transfer 2");
    let probes = ["livez", "readyz"].map(|path| format!("http://{}/{path}", site.metrics.0));
    for probe in &probes {
        site.must(&format!("host set host1 --health {probe}"));
    }
    site.lab.eventually(&["doctor"], |ran| ran.code == 0);
    site.lab.kill(site.agent);
    site.reports("degraded", "degraded (running, but the agent does not report)");
    for probe in &probes {
        site.shows("host show host1", &format!("{probe} answers\n"));
    }
    site.lab.eventually(&["status", "--check"], |ran| ran.code == 4 && ran.err.contains("host1 has been degraded"));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn arm_names_the_host_that_it_powers_off_and_does_not_prompt_at_a_terminal() {
    let mut site = Site::start("1s");
    assert_eq!(site.arming_sets_off(), json!([]));
    site.lose_host1();
    assert_eq!((site.check(), site.lab.run(&["status"]).code), (4, 0));
    site.exports("host_needs_person{host=\"host1\",problem=\"silent\"} 1");
    assert_eq!(site.arming_sets_off(), on_host1("power_off"));

    let armed = site.lab.run(&words("arm --reason done"));
    assert_eq!((armed.code, armed.out.lines().count()), (0, 1), "{armed:?}");
    let preview = "will:\n  POWER OFF 1 host(s): host1\n  start 1 guest(s), where there is room: test\n";
    assert!(armed.err.starts_with("The doctor objects: host host1 has been silent for "), "{armed:?}");
    assert!(armed.err.ends_with(preview), "{armed:?}");

    // The BMC accepts the order and stays on, so the fence stays open.
    site.lab.eventually(&words("fence status -o json"), |ran| ran.out.contains("executor"));
    assert!(site.must("disarm --reason mistake").contains("those that are decided are paused"));
    for command in ["status", "fence status", "host show host1", "explain host host1"] {
        site.shows(command, "to be withdrawn: the cluster is disarmed");
    }
    site.exports("fences_paused 1");
    assert_eq!(site.arming_sets_off(), on_host1("power_off"));

    let (script, _keyboard) = site.lab.start_on_a_terminal(&words("arm --reason done"), "screen");
    assert_eq!((site.lab.ended(script), &site.lab.items(&["status"])[0]["armed"]), (Some(0), &json!(true)));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_host_that_reads_off_is_recovered_once_the_hints_are_followed() {
    let mut site = Site::start("1s");
    site.follow_hint("doctor", "--check-interval 30s");
    assert!(!site.lab.run(&["doctor"]).out.contains("--check-interval"));
    site.must("segment set rack --ha off --yes");
    site.exports("segment_enabled{segment=\"rack\"} 0");
    site.shows("doctor", "HA is OFF for segment rack");
    site.lab.kill(site.agent);
    write(&site.lab.path("bmc/off"), "");
    site.reports("off", "off and not recovered");
    let held = json!([{"host": "host1", "action": "held", "why": "HA is switched off for its segment", "guests": []}]);
    assert_eq!(site.arming_sets_off(), held);
    site.follow_hint("status", "--ha on");
    assert_eq!(site.arming_sets_off(), on_host1("recover"));
    site.must("arm --reason done");
    site.reports("fenced", "fenced");
    site.shows("status", "'quorumfence host power on host1'");
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_host_that_was_wrongly_confirmed_dead_is_shown_and_arming_would_power_it_off() {
    let mut site = Site::start("1s");
    site.lose_host1();
    site.must("host confirm-dead host1 --reason mistake --yes");
    site.lab.signal(site.agent, Signal::CONT);
    site.reports("fenced_but_alive", "running although declared fenced");
    site.shows("fence status", "proven, but HEARD AGAIN");
    assert_eq!((site.check(), &site.arming_sets_off()[0]["action"]), (4, &json!("power_off")));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn arm_names_the_guests_that_wait_on_a_host_that_rebooted_meanwhile() {
    let mut site = Site::start("30s");
    let shut_off = "<test:runstate xmlns:test='http://libvirt.org/schemas/domain/test/1.0'>5</test:runstate></domain>";
    let guest = site.must("instance export test").replace("</domain>", shut_off);
    site.lab.kill(site.agent);
    let node = site.lab.path("rebooted.xml");
    write(&node, &format!("<node>{guest}</node>"));
    write(&site.lab.path("host1/agent.d/rebooted.toml"), &format!("hypervisor = \"test://{}\"\n", node.display()));
    write(&site.lab.path("host1.boot"), "31111111-1111-1111-1111-111111111111");
    site.lab.start(&words("agent run --config host1/agent.toml"), "rebooted");
    site.shows("status", "test is down: it ended when host1 shut down or rebooted");
    site.shows("status", "The cluster is disarmed, so it restarts nothing. Run 'quorumfence arm --reason outage'");
    assert_eq!((site.check(), site.arming_sets_off()), (4, on_host1("restart")));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_host_whose_bmc_stops_answering_is_shown_as_unfenceable() {
    let mut site = Site::start("30s");
    site.bmc = None;
    // Devices are read once a minute, and when a controller starts.
    site.lab.stop(site.process);
    site.lab.start_controller("c1");
    site.shows("host show host1", "host1 has been unfenceable (no usable fencing level answers) for ");
    for command in ["status", "doctor"] {
        site.shows(command, "host host1 cannot be fenced");
    }
    site.exports("host_needs_person{host=\"host1\",problem=\"unfenceable\"} 1");
    assert_eq!(site.check(), 4);
}
