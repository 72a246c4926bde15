//! The forecast against real hosts (L5).
//!
//! A seed gives the hosts random differences, and the guests of one host random devices. The run reads the forecast, cuts
//! that host's power, and sees which guests write and answer elsewhere. It then orders the start of those that were
//! red, which overrules the targets' answers and shows whether they were right.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{anyhow, ensure};
use quorumfence_node_demo::cluster::{Cluster, missing};
use quorumfence_node_demo::hosts::fleet::{FEATURES, Feature, Fleet, Guest};
use quorumfence_node_server::config::Profile;
use quorumfence_raft::{Clock, SystemClock};
use serde::Serialize;
use serde_json::Value;

use crate::rng::Rng;

const HOSTS: [u8; 3] = [1, 2, 3];
const GUESTS: u8 = 5;
const MACHINES: [&str; 5] = ["pc", "pc-i440fx-7.2", "pc-i440fx-7.2", "pc-q35-7.2", "pc-q35-7.2"];

/// Longest wait for something that must happen.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Time for a guest that was red to work after all.
const RED_TIMEOUT: Duration = Duration::from_secs(12);

/// How a run ended.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Ended {
    /// What is special about each host.
    pub hosts: Vec<String>,
    /// The guests of the host that failed.
    pub guests: Vec<Judged>,
    /// Where the files of a run with a false green are.
    pub kept: Option<PathBuf>,
}

/// One guest's forecast, and what became of it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Judged {
    /// Its name, machine type and features.
    pub guest: String,
    /// Why it would not be recovered; `None` if it was green.
    pub red: Option<String>,
    /// Whether it wrote and answered on another host.
    pub works: bool,
}

impl Ended {
    /// Counts the guests that were green, and stayed down.
    pub fn false_greens(&self) -> usize {
        self.guests.iter().filter(|guest| guest.red.is_none() && !guest.works).count()
    }

    /// Counts the guests that were red, and could run.
    pub fn false_reds(&self) -> usize {
        self.guests.iter().filter(|guest| guest.red.is_some() && guest.works).count()
    }
}

/// What a seed has chosen.
struct Site {
    victim: u8,
    /// The hosts with Debian 13.
    newer: Vec<u8>,
    guests: Vec<Guest>,
    /// Each feature in use, with the hosts that are unfit for it.
    features: Vec<(&'static Feature, Vec<u8>)>,
}

impl Site {
    fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed, "fleet");
        let victim = *rng.pick(&HOSTS).expect("there are hosts");
        let newer = HOSTS.into_iter().filter(|_| rng.percent(35)).collect();
        let mut guests = Vec::new();
        for number in 0..GUESTS {
            let machine = rng.pick(&MACHINES).expect("there are machine types");
            guests.push(Guest { name: format!("vm{number}"), number, machine, features: Vec::new() });
        }
        let mut features = Vec::new();
        for feature in FEATURES {
            let number = rng.pick(&guests).expect("there are guests").number;
            let guest = &mut guests[usize::from(number)];
            if rng.percent(70) && !guest.features.iter().any(|other| other.excludes(feature)) {
                guest.features.push(feature);
                let may_lack = HOSTS.into_iter().filter(|host| *host != victim && !feature.reason.is_empty());
                features.push((feature, may_lack.filter(|_| rng.percent(45)).collect()));
            }
        }
        Self { victim, newer, guests, features }
    }

    fn describe(&self, host: u8) -> String {
        let mut words = vec![format!("host{host}: Debian {}", if self.newer.contains(&host) { 13 } else { 12 })];
        let lacking = self.features.iter().filter(|(_, unfit)| unfit.contains(&host));
        words.extend(lacking.map(|(feature, _)| format!("unfit for {}", feature.name)));
        if host == self.victim {
            words.push("loses its power".into());
        }
        words.join(", ")
    }
}

/// Plays one seed.
///
/// # Errors
///
/// The site could not be built, so nothing was judged.
pub fn play(seed: u64, program: &Path) -> anyhow::Result<Ended> {
    ensure!(missing().is_empty(), "real hosts cannot run here: {}", missing().join("; "));
    let site = Site::draw(seed);
    let mut cluster = Cluster::open_unarmed(program, Profile::Default).map_err(|failure| anyhow!(failure.message))?;
    let guests = match build(&cluster, &site).and_then(|fleet| judge(&cluster, fleet, &site)) {
        Ok(guests) => guests,
        Err(error) => return Err(error.context(format!("the files of the run are in {}", cluster.keep().display()))),
    };
    let mut ended = Ended { hosts: HOSTS.map(|host| site.describe(host)).into(), guests, kept: None };
    if ended.false_greens() > 0 {
        ended.kept = Some(cluster.keep().into());
    }
    Ok(ended)
}

fn build<'a>(cluster: &'a Cluster, site: &Site) -> anyhow::Result<Fleet<'a>> {
    let fleet = Fleet::prepare(cluster.rig(), &site.newer)?;
    for (feature, unfit) in &site.features {
        for host in HOSTS {
            fleet.run(host, if unfit.contains(&host) { feature.withhold } else { feature.provide })?;
        }
    }
    ensure!(
        within(TIMEOUT, || cluster.operate(&["arm", "--yes", "--reason", "test"], TIMEOUT).is_ok()),
        "arming fails"
    );
    for guest in &site.guests {
        fleet.start(site.victim, guest)?;
    }
    for guest in &site.guests {
        ensure!(within(TIMEOUT, || fleet.works(site.victim, guest)), "{} does not work on its own host", guest.name);
    }
    Ok(fleet)
}

fn judge(cluster: &Cluster, fleet: Fleet<'_>, site: &Site) -> anyhow::Result<Vec<Judged>> {
    let show = |guest: &Guest| {
        let printed = cluster.operate(&["instance", "show", &guest.name, "-o", "json"], TIMEOUT).unwrap_or_default();
        serde_json::from_str::<Value>(&printed).unwrap_or_default()["items"][0].take()
    };
    let mut judged = Vec::new();
    for guest in &site.guests {
        let mut outlook = Value::Null;
        // A forecast that stays unknown counts as red.
        within(TIMEOUT / 4, || {
            outlook = show(guest)["forecast"]["powerLoss"].clone();
            outlook["result"] == "ok" || outlook["code"] == "no_target"
        });
        ensure!(!outlook.is_null(), "{} has no forecast", guest.name);
        let features = [guest.machine].into_iter().chain(guest.features.iter().map(|feature| feature.name));
        let guest = format!("{} ({})", guest.name, Vec::from_iter(features).join(", "));
        judged.push(Judged { guest, red: outlook["why"].as_str().map(String::from), works: false });
    }

    cluster.rig().host(site.victim).power_off()?;
    let works = |guest| HOSTS.into_iter().any(|host| host != site.victim && fleet.works(host, guest));
    for (guest, judged) in site.guests.iter().zip(&mut judged).filter(|(_, judged)| judged.red.is_none()) {
        judged.works = within(TIMEOUT, || works(guest));
    }
    let mut red = Vec::from_iter(site.guests.iter().zip(&mut judged).filter(|(_, judged)| judged.red.is_some()));
    for (guest, _) in &red {
        within(TIMEOUT, || show(guest)["recovery"]["stage"] == "parked" || works(guest));
        // The request is committed at once, and only the guest can tell whether it has helped.
        drop(cluster.operate(&["instance", "start", &guest.name, "--timeout", "2s"], TIMEOUT));
    }
    within(RED_TIMEOUT, || {
        for (guest, judged) in &mut red {
            judged.works |= works(guest);
        }
        red.iter().all(|(_, judged)| judged.works)
    });
    Ok(judged)
}

fn within(limit: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let began = SystemClock.now();
    while !holds() {
        if Duration::from(SystemClock.now() - began) > limit {
            return false;
        }
        std::thread::sleep(Duration::from_millis(500));
    }
    true
}
