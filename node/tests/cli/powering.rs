//! Operators' orders against a real agent and BMC: fence, cancel, power and removal.

use std::net::TcpListener;
use std::time::Duration;

use quorumfence_machine::{ControllerId, HostStep, LogIndex, Millis, Outcome, Power};
use quorumfence_proto::pb;
use serde_json::{Value, json};

use super::bmc::Bmc;
use super::enrolling::{MACHINE, enrol, lab_with_a_host};
use super::lab::{Lab, write};
use super::operating::{change, each_once, none_again, refused, words};
use super::repeating::{named, operator};

const PROTECTED: &str = "<metadata><vm xmlns='https://quorumfence.dev/xmlns/vm/1' enabled='true'/></metadata>";

/// An armed cluster with one host that is up. Its BMC carries out no order until [`Site::obey`].
pub(crate) struct Site {
    pub(crate) lab: Lab,
    bmc: Bmc,
    pub(crate) agent: u32,
}

impl Site {
    /// `guest` is the metadata of the host's guest, if it has one.
    pub(crate) fn start(guest: Option<&str>) -> Self {
        let mut lab = lab_with_a_host();
        let domain = guest.map(|metadata| {
            format!(
                "<domain type='test'><name>vm1</name><memory>65536</memory>{metadata}<os><type>hvm</type></os></domain>"
            )
        });
        write(&lab.path("libvirt.xml"), &format!("<node>{}</node>", domain.unwrap_or_default()));
        write(&lab.path("uuid"), MACHINE);
        let config = "data_dir = 'a1'\nhost = 'host1'\nhypervisor = 'test:///proc/self/cwd/libvirt.xml'\n\
                      system_uuid_file = 'uuid'\nboot_id_file = 'boot'\n";
        write(&lab.path("agent.toml"), config);
        write(&lab.path("settings.toml"), "late_delivery = '5s'\nattempts_per_level = 1\n");
        change(&lab, "settings apply settings.toml");
        let (bmc, agent) = (Bmc::start(&lab.path("bmc"), MACHINE), boot(&mut lab, 1));
        let enrol = [&enrol(&bmc.address, "admin", "password")[..], &["--wait"]].concat();
        lab.eventually(&enrol, |ran| ran.code == 0);
        lab.must(&words("arm --reason test --despite one-host"));
        Self { lab, bmc, agent }
    }

    pub(crate) fn obey(&self) {
        write(&self.lab.path("bmc/obeys"), &format!("kill -KILL {}\n", self.agent));
    }
}

pub(crate) fn boot(lab: &mut Lab, number: u8) -> u32 {
    write(&lab.path("boot"), &format!("cccccccc-0000-4000-8000-{number:012}"));
    lab.start(&words("agent run --config agent.toml"), "a1")
}

fn wait_for(lab: &Lab, state: &str) {
    lab.eventually(&words("host list --columns state"), |ran| ran.out == format!("STATE\n{state}\n"));
}

/// Returns the host's state, and what its BMC says.
fn seen(lab: &Lab) -> Value {
    json!([lab.items(&words("host show host1"))[0]["state"], lab.items(&words("host power status host1"))[0]["power"]])
}

#[test]
#[ignore = "needs ipmi_sim"]
fn an_empty_host_is_powered_off_and_on_and_rejoins() {
    let mut site = Site::start(None);
    site.obey();
    let (lab, off) = (&mut site.lab, "host power off host1 --reason repair --yes");
    change(lab, "host maintenance on host1 --reason repair");
    each_once(lab, &[off]);
    assert_eq!(seen(lab), json!(["fenced", "off"]));
    refused(lab, "fence cancel host1", 7, "is fenced already");
    assert!(change(lab, off).starts_with("host host1 is powered off; "));

    let on = lab.must(&words("host power on host1"));
    assert!(on.starts_with("The power-on waits ") && on.contains("\nhost host1 is powered on; "), "{on}");
    assert_eq!(seen(lab), json!(["fenced", "on"]));
    change(lab, "host maintenance off host1 --reason repaired");
    boot(lab, 2);
    wait_for(lab, "up");
    none_again(lab, &[off]);
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_working_host_is_fenced_only_by_force_while_armed() {
    let site = Site::start(Some(""));
    site.obey();
    let (lab, forced) = (&site.lab, "host fence host1 --reason drill --force");
    refused(lab, "host fence host1 --reason drill --yes", 7, "is sending heartbeats");
    refused(lab, "host power off host1 --reason drill --yes", 4, "it runs 1 guest(s)");
    refused(lab, "host fence host1 --reason= --force --yes", 2, "needs a reason");
    refused(lab, "host fence host1 --reason= --force --dry-run", 2, "needs a reason");
    refused(lab, "fence cancel host1", 7, "has no fence to cancel");
    refused(lab, forced, 2, "needs a person to confirm");
    assert!(lab.must(&words(&format!("{forced} --dry-run"))).contains("forced order: drill"));
    let forced = format!("{forced} --yes");
    for (off, on, why) in [
        ("disarm --reason test", "arm --reason test --despite one-host", "disarmed"),
        ("segment set default --ha off --yes", "segment set default --ha on", "HA is switched off"),
    ] {
        lab.must(&words(off));
        refused(lab, &forced, 4, why);
        lab.must(&words(on));
    }
    assert_eq!(seen(lab), json!(["up", "on"]));
    assert!(change(lab, &forced).starts_with("host host1 fenced, token #"));
    assert_eq!(seen(lab), json!(["fenced", "off"]));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_hung_host_that_answers_probes_is_fenced_without_force() {
    let mut site = Site::start(None);
    let (lab, port) = (&mut site.lab, TcpListener::bind("127.0.0.1:0").expect("a port"));
    let address = port.local_addr().expect("an address");
    change(lab, &format!("host set host1 --health tcp://{address}"));
    // A closed port on loopback would still answer. One whose queue is full drops connections, as a dead host does.
    let (dying, dead) = (lab.path("bmc/dying"), lab.path("bmc/dead"));
    let obeys =
        format!("kill -KILL {}\n: >dying\nfor _ in $(seq 500); do [ -e dead ] || sleep 0.01; done\n", site.agent);
    write(&lab.path("bmc/obeys"), &obeys);
    let kernel = std::thread::spawn(move || {
        (0..6000).take_while(|_| !dying.exists()).for_each(|_| std::thread::park_timeout(Duration::from_millis(10)));
        rustix::net::listen(&port, 0).expect("the queue can be shortened");
        write(&dead, "");
        port
    });
    lab.signal(site.agent, rustix::process::Signal::STOP);
    lab.eventually(&words("host fence host1 --reason hangs --dry-run"), |ran| ran.code == 0);
    refused(lab, "host power off host1 --reason hangs --yes", 4, "its agent cannot list them now");
    change(lab, "host fence host1 --reason hangs --yes");
    assert_eq!(seen(lab), json!(["fenced", "off"]));
    kernel.join().expect("it ends");
}

#[test]
#[ignore = "needs ipmi_sim"]
fn off_is_no_proof_while_the_host_answers_its_probe() {
    let mut site = Site::start(Some(PROTECTED));
    change(&site.lab, "host set host1 --ping 127.0.0.1");
    site.lab.signal(site.agent, rustix::process::Signal::STOP);
    let lab = &site.lab;
    lab.eventually(&words("host fence host1 --reason hangs --dry-run"), |ran| ran.code == 0);
    write(&lab.path("bmc/off"), "");
    refused(lab, "host fence host1 --reason hangs --yes", 4, "no fencing level could prove host host1 off");
    let events = lab.must(&words("event list"));
    assert!(events.contains("level 1 did not prove host1 off") && !events.contains("host1 fenced"), "{events}");
}

#[test]
#[ignore = "needs ipmi_sim"]
fn orders_that_the_bmc_does_not_answer_say_so_and_a_fence_can_be_cancelled() {
    let Site { lab, bmc, .. } = Site::start(None);
    drop(bmc);
    refused(&lab, "host power status host1", 4, "the power of host host1 is unknown");
    refused(&lab, "host power on host1", 1, "could not be powered on");
    refused(&lab, "host fence host1 --reason drill --force --yes", 4, "no fencing level could prove host host1 off");
    refused(&lab, "host power on host1", 7, "is being fenced");
    refused(&lab, "host remove host1 --yes", 7, "may still run guests");
    each_once(&lab, &["fence cancel host1 --reason mistake"]);
    wait_for(&lab, "up");
    assert_eq!(lab.items(&words("fence status")), json!([]));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_host_is_removed_once_it_runs_no_protected_guest() {
    let site = Site::start(Some(PROTECTED));
    let lab = &site.lab;
    refused(lab, "host remove host1 --yes", 7, "the protected guest vm1 may run on host1");
    change(lab, "instance stop vm1 --force --yes");
    assert!(lab.must(&words("host remove host1 --dry-run")).contains("was removed from the cluster"));
    refused(lab, "host remove host1", 2, "needs a person to confirm");
    each_once(lab, &["host remove host1 --reason sold --yes"]);
    assert_eq!([lab.items(&words("host list")), lab.items(&words("instance list"))], [json!([]), json!([])]);
    assert!(lab.must(&words("event list")).contains(": sold"));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn an_operator_ends_the_quarantine_of_a_host_that_flapped() {
    let mut site = Site::start(None);
    let lab = &mut site.lab;
    change(lab, "segment set default --minimum-healthy 0");
    for number in 2..=4 {
        lab.kill(site.agent);
        site.agent = boot(lab, number);
        lab.eventually(&words("event list"), |ran| ran.out.matches(" admitted").count() == usize::from(number));
    }
    assert!(lab.must(&words("host show host1")).contains("quarantined"));
    change(lab, "host set host1 --end-quarantine");
    assert!(!lab.must(&words("host show host1")).contains("quarantined"));
}

#[tokio::test]
#[ignore = "needs ipmi_sim"]
async fn the_leader_itself_refuses_to_power_off_a_host_with_a_guest() {
    let site = Site::start(Some(""));
    let members = site.lab.items(&words("member list"));
    let mut client = operator(&site.lab, 1, members[0]["address"].as_str().expect("an address")).await;
    let step = Some(HostStep::Fence { reason: "test".into(), boot: None, force: true }.into());
    let request = pb::HostActRequest { mutation: Some(named(1)), host: "host1".into(), step, only_if_empty: true };
    let status = client.host_act(request).await.expect_err("it is not empty");
    assert!(status.message().contains("was not powered off"), "{status}");
}

#[tokio::test]
async fn the_api_refuses_the_steps_of_controllers() {
    let (lab, known) = Lab::with_one_controller();
    let mut client = operator(&lab, 1, &known).await;
    for step in [
        HostStep::Withdraw,
        HostStep::PowerPermit { job: LogIndex(1), executor: ControllerId(1), life: Millis(1000) },
        HostStep::PowerResult { permit: LogIndex(1), outcome: Outcome::Observed(()) },
        HostStep::DrillAdvance { after: LogIndex(1) },
        HostStep::DeviceRead { device: "192.0.2.1:623".into(), power: Power::On, as_of: LogIndex(1) },
    ] {
        let request = pb::HostActRequest {
            mutation: Some(named(1)),
            host: "host1".into(),
            step: Some(step.into()),
            only_if_empty: false,
        };
        let status = client.host_act(request).await.expect_err("it is no operator's step");
        assert_eq!(status.message(), "field 'step': only controllers take this step");
    }
}
