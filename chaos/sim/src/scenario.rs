//! Scenarios: directories of small text files that an operator can read, and that are tests.
//!
//! ```text
//! README.md      what happens, what the product does and why; its rules and promises in deploy/docs/safety.md
//! cluster.toml   the cluster when the script begins
//! script.txt     what goes wrong and what people do; the last line says how it ends
//! log.expect     what is seen, line by line; compared without times and log indexes
//! deadlines.toml bounds on the time between two lines, where the scenario is about a time
//! ```

mod compare;
pub mod cover;
mod deadline;
mod log;
mod order;
mod panics;
mod prompter;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::fault;
use crate::script::{self, Script};
use crate::verdict::Broken;
use crate::world::sim::scenario::{Told, tell};

pub use crate::cluster::{Error as ClusterError, INSTANCES, Machine, SNAPSHOT_AFTER, Scene, Vm, changed};
pub use crate::script::Ending;
pub use crate::swarm::{Guests, INSTANCE_MEMORY_MIB, MEMORY_MIB, Means};
pub use deadline::Deadline;
pub use prompter::{Cue, Prompter};

#[doc(hidden)]
pub use self::Scenario as Story;

/// The variable that makes a play write `log.expect` anew.
pub const BLESS: &str = "QUORUMFENCE_BLESS";

/// The expected log at the newest cluster version, for a scenario that goes differently there.
const UPGRADED_LOG: &str = "upgraded.expect";

/// Rules in deploy/docs/safety.md.
pub const RULES: u8 = 90;

/// Promises in deploy/docs/safety.md.
const PROMISES: [&str; 17] =
    ["S1", "S2", "S3", "S4", "S5", "S6", "S7", "S8", "S9", "S10", "S11", "L1", "L2", "L3", "L4", "L5", "L6"];

/// A scenario as its directory holds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scenario {
    /// `<topic>/<name>`.
    pub name: String,
    /// Its directory.
    pub place: PathBuf,
    /// Rules in deploy/docs/safety.md that it shows.
    pub rules: BTreeSet<u8>,
    /// Promises that it shows.
    pub promises: BTreeSet<String>,
    /// The cluster.
    pub scene: Scene,
    /// What happens.
    pub script: Script,
    /// How it ends.
    pub ending: Ending,
    /// What is seen; none when nobody has blessed it.
    pub expect: Option<String>,
    /// The file that holds it.
    log_file: &'static str,
    /// What is seen at the newest cluster version, if that differs. Real worlds begin with that version.
    upgraded_expect: Option<String>,
    /// Times that the simulation must keep.
    pub deadlines: Vec<Deadline>,
}

/// A scenario that was played.
#[derive(Debug)]
pub struct Played {
    /// What is seen.
    pub log: String,
    /// The promise that broke, or the deadline that was missed.
    pub broken: Option<Broken>,
    /// The run.
    pub told: Told,
}

/// Why a scenario cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read.
    #[error("{} cannot be read", path.display())]
    Read {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The cluster is wrong.
    #[error("{} is invalid", path.display())]
    Cluster {
        /// Which file.
        path: PathBuf,
        /// Why.
        #[source]
        source: ClusterError,
    },
    /// The script is wrong.
    #[error("{} is invalid", path.display())]
    Script {
        /// Which file.
        path: PathBuf,
        /// Why.
        #[source]
        source: script::Error,
    },
    /// The script does not say how the scenario ends, the page does not say what it shows, or a deadline is malformed.
    #[error("{}: {why}", path.display())]
    Text {
        /// Which file.
        path: PathBuf,
        /// Why.
        why: String,
    },
}

impl Scenario {
    /// Reads the scenario of a directory.
    ///
    /// # Errors
    /// Names the file and what is wrong in it.
    pub fn read(place: &Path) -> Result<Self, Error> {
        let text = |name: &str| {
            let path = place.join(name);
            fs::read_to_string(&path).map_err(|source| Error::Read { path, source })
        };
        let wrong = |name: &str, why: String| Error::Text { path: place.join(name), why };
        let (rules, promises) = shown(&text("README.md")?).map_err(|why| wrong("README.md", why))?;
        let cluster = |source| Error::Cluster { path: place.join("cluster.toml"), source };
        let scene = Scene::read(&text("cluster.toml")?).map_err(cluster)?;
        let lines = text("script.txt")?;
        let (actions, ending) = ending(&lines).map_err(|why| wrong("script.txt", why))?;
        let script: Script =
            actions.parse().map_err(|source| Error::Script { path: place.join("script.txt"), source })?;
        if script.actions.last().is_some_and(|last| last.at > ending.at()) {
            return Err(wrong("script.txt", "it ends before its last action".into()));
        }
        if let Some(stranger) = scene.cast().stranger(&script) {
            return Err(wrong("script.txt", stranger));
        }
        let names: Vec<&str> = place.iter().rev().take(2).filter_map(|part| part.to_str()).collect();
        let name = names.into_iter().rev().collect::<Vec<_>>().join("/");
        let log_file = "log.expect";
        let (expect, upgraded_expect) = (text(log_file).ok(), text(UPGRADED_LOG).ok());
        let deadlines = if place.join(deadline::FILE).exists() {
            deadline::read(&text(deadline::FILE)?).map_err(|why| wrong(deadline::FILE, why))?
        } else {
            Vec::new()
        };
        Ok(Self {
            name,
            place: place.into(),
            rules,
            promises,
            scene,
            script,
            ending,
            expect,
            log_file,
            upgraded_expect,
            deadlines,
        })
    }

    /// Returns the same scenario at the newest cluster version, if it has a log for that.
    pub fn upgraded(&self) -> Option<Self> {
        Some(Self {
            expect: Some(self.upgraded_expect.clone()?),
            log_file: UPGRADED_LOG,
            name: format!("{} (upgraded)", self.name),
            scene: Scene { upgraded: true, ..self.scene.clone() },
            promises: BTreeSet::new(),
            deadlines: Vec::new(),
            ..self.clone()
        })
    }

    fn expected_of_real_worlds(&self) -> Option<&str> {
        self.upgraded_expect.as_deref().or(self.expect.as_deref())
    }

    /// Plays it.
    ///
    /// # Errors
    /// The cluster could not even be founded.
    pub fn play(&self) -> anyhow::Result<Played> {
        let (told, panic) = panics::caught(|| tell(&self.scene, &self.script, self.ending));
        let told = told?;
        let panic = panic.map(|why| Broken { promise: "panic", at: told.ended, why });
        let broken = told.broken.clone().or(panic);
        let log = log::write(&self.scene, &told, broken.as_ref());
        // A missed deadline counts as a broken promise, so that it cannot be blessed.
        let missed = || self.deadlines.iter().find_map(|deadline| deadline.check(&log).err());
        let broken = broken.or_else(|| missed().map(|why| Broken { promise: "story", at: told.ended, why }));
        Ok(Played { log, broken, told })
    }

    /// Returns the log of what was told of it.
    pub fn log(&self, told: &Told, broken: Option<&Broken>) -> String {
        log::write(&self.scene, told, broken)
    }

    /// Returns where a log tells something else than what is expected, or in another order; `None` where it does not.
    /// Times, and what the RNG decides in a world that is real, are not compared.
    pub fn disorder(&self, log: &str) -> Option<String> {
        self.expected_of_real_worlds().and_then(|expect| order::disorder(expect, log))
    }

    /// Returns whether everything that is expected before the `nth` line of the script, from 0, is in a log.
    pub fn is_ready_for(&self, nth: usize, log: &str) -> bool {
        self.expected_of_real_worlds().is_none_or(|expect| order::is_ready(expect, nth, log))
    }

    /// Returns the scenario for a world that does not see when a BMC takes an order, only what comes of it.
    #[must_use]
    pub fn without_orders(self) -> Self {
        let expect = self.expected_of_real_worlds().map(order::without_orders);
        Self { expect, upgraded_expect: None, ..self }
    }

    /// Writes what is seen, as what is expected from here on.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn bless(&self, played: &Played) -> std::io::Result<()> {
        fs::write(self.place.join(self.log_file), &played.log)
    }

    /// Returns where two logs part, with a few lines around it; `None` where they differ only in times, log indexes
    /// or the order of simultaneous lines.
    pub fn difference(&self, played: &Played) -> Option<String> {
        let Some(expect) = &self.expect else {
            return Some(format!("it has no log.expect; {BLESS}=1 writes one; review it before committing\n"));
        };
        compare::difference(expect, &played.log)
    }
}

/// Returns every scenario below a directory of topics, sorted.
///
/// # Errors
/// Names the first that cannot be read.
pub fn all(topics: &Path) -> Result<Vec<Scenario>, Error> {
    let mut scenarios = Vec::new();
    for topic in folders(topics)? {
        for place in folders(&topic)? {
            scenarios.push(Scenario::read(&place)?);
        }
    }
    Ok(scenarios)
}

fn folders(place: &Path) -> Result<Vec<PathBuf>, Error> {
    let read = |source| Error::Read { path: place.into(), source };
    let mut folders = Vec::new();
    for entry in fs::read_dir(place).map_err(read)? {
        let path = entry.map_err(read)?.path();
        if path.is_dir() {
            folders.push(path);
        }
    }
    folders.sort();
    Ok(folders)
}

/// Returns the rules and promises that a page names.
fn shown(page: &str) -> Result<(BTreeSet<u8>, BTreeSet<String>), String> {
    let named = |key: &str| -> Vec<&str> {
        let line = page.lines().find_map(|line| line.strip_prefix(key));
        line.into_iter().flat_map(|line| line.trim_end_matches('.').split(',')).map(str::trim).collect()
    };
    let mut rules = BTreeSet::new();
    for word in named("Rules: ") {
        let rule = word.parse().ok().filter(|rule| (1..=RULES).contains(rule));
        rules.insert(rule.ok_or_else(|| format!("'{word}' is not a rule from 1 to {RULES}"))?);
    }
    let promises: BTreeSet<String> = named("Promises: ").into_iter().map(String::from).collect();
    if let Some(word) = promises.iter().find(|word| !PROMISES.contains(&word.as_str())) {
        return Err(format!("'{word}' is not a promise"));
    }
    if rules.is_empty() && promises.is_empty() {
        return Err(
            "it names no rule ('Rules: 12, 38') and no promise ('Promises: S2, L1') that the scenario shows".into()
        );
    }
    Ok((rules, promises))
}

/// Parts a script from its last line.
fn ending(lines: &str) -> Result<(String, Ending), String> {
    let says_something = |line: &&str| !line.trim().is_empty() && !line.trim().starts_with('#');
    let last = lines.lines().rfind(says_something).unwrap_or_default();
    let ending = match last.trim().split_once(' ').map(|(time, word)| (fault::duration(time), word)) {
        Some((Some(at), "heal")) => Ending::Heal(at),
        Some((Some(at), "end")) => Ending::End(at),
        Some(_) | None => return Err(format!("its last line is '{last}', but must be 'TIME heal' or 'TIME end'")),
    };
    let end = lines.rfind(last).unwrap_or(lines.len());
    Ok((lines[..end].into(), ending))
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::Millis;

    use super::*;

    #[test]
    fn a_script_says_how_it_ends() {
        let script = "1s heal\n# why\n60s end\n\n";
        assert_eq!(ending(script), Ok(("1s heal\n# why\n".into(), Ending::End(Millis(60_000)))));
        assert_eq!(ending("1s heal"), Ok((String::new(), Ending::Heal(Millis(1000)))));
        for wrong in ["", "1s host host2 power-cut", "end", "soon end"] {
            assert!(ending(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_page_names_what_the_scenario_shows() {
        let page = "It shows.\n\nRules: 12, 38\nPromises: S2, L1\n";
        let (rules, promises) = shown(page).unwrap();
        assert_eq!((rules, promises), ([12, 38].into(), ["S2".to_string(), "L1".into()].into()));
        assert!(shown("Promises: L3").is_ok());
        for wrong in ["", "Rules: 99", "Rules: twelve", "Promises: S0"] {
            assert!(shown(wrong).is_err(), "{wrong}");
        }
    }
}
