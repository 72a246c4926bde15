//! Benchmark: a proven power-off by our drivers beside ClusterLabs' fence agents, at the same simulated BMC.
//!
//! `deploy/bench-fencing.sh` runs it. Our time is that of `ensure_off`: identity, order, and Off read in two sessions.
//! An agent's time is that of one run with `action=off`. The two take turns, and each begins with a machine that is on.

#![expect(clippy::print_stdout, reason = "the figures are the result")]

#[path = "../tests/peers/mod.rs"]
mod peers;

use std::io::Write;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use quorumfence_drivers::fencing::sequence::ensure_on;
use quorumfence_machine::Outcome;
use serde_json::json;

use self::peers::{Maker, PASSWORD, Peer, Setup, order_within, prove};

const ROUNDS: usize = 7;
const TIMEOUT: Duration = Duration::from_secs(60);

const IPMILAN: (&str, &str) = ("fence_ipmilan", "lanplus=1\ncipher=3\nprivlvl=operator\n");
const REDFISH: (&str, &str) = ("fence_redfish", "ssl_insecure=1\n");

/// What our median must not exceed.
#[derive(Clone, Copy)]
enum Target {
    ShareOfAgent(f64),
    Seconds(f64),
    /// The machine's own random delay decides.
    None,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let rounds = match arguments.as_slice() {
        [] => Some(ROUNDS),
        [flag, number] if flag == "--rounds" => number.parse().ok().filter(|rounds| (1..=1000).contains(rounds)),
        _ => None,
    };
    let Some(rounds) = rounds else {
        eprintln!("usage: deploy/bench-fencing.sh [--rounds 1..1000]");
        return ExitCode::from(2);
    };
    println!("Seconds to power off: median (least to most) of {rounds} rounds. Load before: {}.\n", load());
    println!("| BMC | ours, with proof | agent | its time | ours / agent | target |");
    println!("| --- | --- | --- | --- | --- | --- |");
    let slow_login = json!({ "login_seconds": 1.2 });
    let cases = [
        ("ipmi_sim", Maker::Openipmi.start().await, "ipmi", Some(IPMILAN), Target::ShareOfAgent(0.5)),
        ("Redfish mock", Peer::redfish_mock(json!({})).await, "redfish", Some(REDFISH), Target::ShareOfAgent(1.0)),
        (
            "sushy-emulator, off at once",
            Peer::sushy("files").await,
            "redfish",
            Some(REDFISH),
            Target::ShareOfAgent(1.0),
        ),
        ("sushy-emulator, off after 1 to 11 s", Peer::sushy("shipped").await, "redfish", Some(REDFISH), Target::None),
        ("pyghmi, login of 1.2 s", Peer::ipmi_with_habits(slow_login).await, "ipmi", None, Target::Seconds(15.0)),
    ];
    let mut all_met = true;
    for (name, bmc, driver, agent, target) in cases {
        let (ours, theirs) = measure(&bmc, driver, agent, rounds).await;
        all_met &= report(name, &ours, agent.map(|(agent, _)| (agent, &*theirs)), target);
    }
    println!("\nLoad after: {}.", load());
    if all_met { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns our times and the agent's, sorted.
async fn measure(bmc: &Peer, driver: &str, agent: Option<(&str, &str)>, rounds: usize) -> (Vec<f64>, Vec<f64>) {
    let setup = Setup::of(driver, bmc).enrol().await;
    // The agent is given what our enrolment has stored, so that neither searches for the System.
    let system = setup.config.options.get("system").map(|path| format!("systems_uri={path}\n")).unwrap_or_default();
    let order = order_within(TIMEOUT);
    let switch_on = async || assert_eq!(ensure_on(&setup.device(), order, true.into()).await, Outcome::Observed(()));
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        switch_on().await;
        let started = Instant::now();
        assert!(prove(&setup.device(), order).await.ordered, "the machine was on");
        ours.push(started.elapsed().as_secs_f64());
        if let Some((agent, options)) = agent {
            switch_on().await;
            theirs.push(run_agent(agent, bmc, &format!("{options}{system}")));
        }
    }
    ours.sort_by(f64::total_cmp);
    theirs.sort_by(f64::total_cmp);
    (ours, theirs)
}

fn run_agent(agent: &str, bmc: &Peer, options: &str) -> f64 {
    let (ip, port) = (bmc.address().ip(), bmc.address().port());
    let input = format!("action=off\nip={ip}\nipport={port}\nusername={}\npassword={PASSWORD}\n{options}", peers::USER);
    let mut command = Command::new("timeout");
    command.arg(TIMEOUT.as_secs().to_string()).arg(format!("/usr/sbin/{agent}"));
    // A proxy in the environment must not get the requests for loopback.
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    let started = Instant::now();
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("timeout");
    child.stdin.take().expect("it was piped").write_all(input.as_bytes()).expect("the agent reads its input");
    let output = child.wait_with_output().expect("a child of ours");
    let took = started.elapsed().as_secs_f64();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("Success: Powered OFF"), "{agent}: {said} {}", String::from_utf8_lossy(&output.stderr));
    took
}

/// Prints one row, and returns whether the target is met.
fn report(name: &str, ours: &[f64], agent: Option<(&str, &[f64])>, target: Target) -> bool {
    let share = agent.map(|(_, theirs)| median(ours) / median(theirs));
    let (limit, is_met) = match target {
        Target::ShareOfAgent(most) => (Some(format!("at most {most}")), share.is_some_and(|share| share <= most)),
        Target::Seconds(most) => (Some(format!("at most {most} s")), median(ours) <= most),
        Target::None => (None, true),
    };
    let verdict = limit.map_or("-".into(), |limit| format!("{limit}: {}", if is_met { "met" } else { "MISSED" }));
    let agent = agent.map_or("- | -".into(), |(agent, theirs)| format!("{agent} | {}", spread(theirs)));
    let share = share.map_or("-".into(), |share| format!("{share:.2}"));
    println!("| {name} | {} | {agent} | {share} | {verdict} |", spread(ours));
    is_met
}

fn median(sorted: &[f64]) -> f64 {
    f64::midpoint(sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2])
}

fn spread(sorted: &[f64]) -> String {
    format!("{:.3} ({:.3} to {:.3})", median(sorted), sorted[0], sorted[sorted.len() - 1])
}

fn load() -> String {
    let averages = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    format!("{} on {cores} cores", averages.split(' ').next().unwrap_or_default())
}
