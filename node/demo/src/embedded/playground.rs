//! The held demo's console: carries out its buttons, and boots or stops hosts as their power changes.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{ControllerId, HostId};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::api::web::playground::{Fault, Playground};
use tokio::time::timeout;

use super::Embedded;
use crate::shell::Shell;
use crate::testbed::{ControllerLauncher, Testbed};

/// Loopback only, because it speaks plain HTTP.
const ADDRESS: &str = "127.0.0.1:7422";

/// Time between two looks at the hosts' power.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Serves the console until the demo ends.
pub(super) async fn run(fleet: &mut Embedded, shell: &Shell) -> Result<(), Failure> {
    let first = fleet.backends.values().next().cloned().expect("no lesson kills all controllers");
    let (console, mut faults) = match Playground::serve(ADDRESS, first).await {
        Ok(served) => served,
        Err(error) => {
            fleet.console.print(&format!("\nThe web console is not served.\n{}", Failure::of(Exit::Failed, &error)))?;
            return std::future::pending().await;
        }
    };
    let follow =
        |fleet: &Embedded| fleet.backends.values().rev().for_each(|backend| console.follow(Arc::clone(backend)));
    follow(fleet);
    let link = shell.run_quietly(&["console", "login"]).await?;
    fleet.console.print(&format!(
        "\nThe web console has buttons that break this fleet. Open\n  {}\nThe link works once; 'quorumfence console login' prints another.",
        link.trim()
    ))?;
    loop {
        if let Ok(Some((fault, reply))) = timeout(POLL_INTERVAL, faults.recv()).await {
            let done = apply(fleet, shell, fault).await.map_err(|failure| failure.message);
            follow(fleet);
            drop(reply.send(done));
        }
        for host in fleet.hosts() {
            match (fleet.laboratory.is_on(&host), fleet.hosts[&host].agent.is_some()) {
                (false, true) => fleet.stop_host(&host),
                (true, false) => boot(fleet, &host).await?,
                (true, true) | (false, false) => {}
            }
        }
    }
}

async fn apply(fleet: &mut Embedded, shell: &Shell, fault: Fault) -> Result<String, Failure> {
    let refusal = |why: &str| Failure::new(Exit::Conflict, why);
    Ok(match fault {
        Fault::CutPower(host) | Fault::Isolate(host) if !fleet.hosts.contains_key(&host) => {
            return Err(refusal("the demo does not simulate this host"));
        }
        Fault::CutPower(host) => {
            fleet.cut_power(&host).await?;
            format!("{host} has lost its power; watch its guests come back on other hosts")
        }
        Fault::Isolate(host) => {
            fleet.isolate(&host).await?;
            format!("{host} is cut off, and its guests still run; it is powered off before they start elsewhere")
        }
        Fault::KillGuest(id) => {
            let guest = fleet.guests.iter().find(|guest| guest.instance == id && fleet.guest_answers(guest)).cloned();
            let guest = guest.ok_or_else(|| refusal("this guest does not run"))?;
            fleet.crash_guest(&guest).await?;
            format!("{} was killed; it is restarted on its host", guest.name)
        }
        Fault::KillLeader => {
            let leader = fleet.backends.iter().find(|(id, backend)| backend.context().1 == Some(**id));
            let leader = leader.map(|(id, _)| *id).filter(|_| fleet.backends.len() > 1);
            let leader = leader
                .ok_or_else(|| refusal("no controller leads now; wait for the election, or repair everything"))?;
            fleet.kill_controller(leader).await?;
            let next = if fleet.backends.len() > 1 { "the others elect a new leader" } else { "the quorum is lost" };
            format!("{leader} was killed; {next}")
        }
        Fault::Repair => {
            repair(fleet, shell).await?;
            "everything runs again; a fenced host rejoins once no power-off can still reach it".into()
        }
    })
}

async fn repair(fleet: &mut Embedded, shell: &Shell) -> Result<(), Failure> {
    let dead: Vec<ControllerId> =
        fleet.addresses.keys().filter(|id| !fleet.backends.contains_key(id)).copied().collect();
    for id in dead {
        let config = fleet.directory.join(id.to_string()).join("controller.toml");
        fleet.start_controller(shell, id, &config).await?;
    }
    for host in fleet.hosts() {
        fleet.host(&host).plugged.send_replace(true);
        if !fleet.laboratory.is_on(&host) {
            boot(fleet, &host).await?;
        }
    }
    Ok(())
}

async fn boot(fleet: &mut Embedded, host: &HostId) -> Result<(), Failure> {
    // The agent must report the boot id that the laboratory has, so the boot is begun anew with one that both know.
    fleet.cut_power(host).await?;
    fleet.boot_and_resume(host).await.map(drop)
}
