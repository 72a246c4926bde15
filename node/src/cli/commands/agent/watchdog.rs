//! `quorumfence agent watchdog`: prepares a host for self-fencing, and undoes that.

use std::fs;
use std::path::Path;

use quorumfence_drivers::feeder::{is_watchdog_armed, load_watchdog_driver};
use quorumfence_node_client::output::{self, Printed};
use quorumfence_node_client::{Exit, Failure};
use serde::Serialize;

use crate::cli::Globals;
use crate::cli::service;

const FEEDER: &str = "quorumfence-feeder.service";

/// The link with which systemd masks suspending.
const SLEEP_MASK: &str = "/etc/systemd/system/sleep.target";

/// Exists if the setup has made that link. An operator's own mask is not undone.
const OWN_MASK_NOTE: &str = "/etc/systemd/system.conf.d/quorumfence.masked-sleep";

/// A file that the setup writes.
struct DropIn {
    path: &'static str,
    text: &'static str,
    effect: &'static str,
}

const DROP_INS: [DropIn; 2] = [
    DropIn {
        path: "/etc/systemd/system.conf.d/quorumfence.conf",
        text: "# Only Quorumfence's feeder may use the watchdog. 'quorumfence agent watchdog undo' removes this file.\n\
               [Manager]\nRuntimeWatchdogSec=off\nRebootWatchdogSec=off\nKExecWatchdogSec=off\n",
        effect: "keeps systemd away from the watchdog",
    },
    DropIn {
        path: "/etc/systemd/system/quorumfence-feeder.service.d/watchdog.conf",
        text: "# 'quorumfence agent watchdog undo' removes this file.\n\
               [Service]\nExecStartPre=-+/usr/bin/quorumfence agent watchdog load\n",
        effect: "loads the watchdog's driver at every boot",
    },
];

/// Subcommands.
#[derive(Debug, Clone, Copy, clap::Subcommand)]
pub enum Verb {
    /// Load the watchdog's driver, now and at every boot, keep systemd away from the device, and forbid suspending.
    ///
    /// It lists what it changes, and arms nothing. It exits with 1 if the host has no watchdog that can reset it.
    Setup,
    /// Remove what 'setup' has changed. The driver stays loaded until the next boot.
    Undo,
    /// Load the watchdog's driver. The feeder's unit runs this.
    #[command(hide = true)]
    Load,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Changes {
    changes: Vec<String>,
    /// The device that can reset the host.
    watchdog: Option<String>,
}

impl Printed for Changes {
    const KIND: &'static str = "WatchdogSetup";
}

impl Changes {
    fn print(self, globals: &Globals) -> Result<(), Failure> {
        let mut text: String = self.changes.iter().flat_map(|change| [change, "\n"]).collect();
        if text.is_empty() {
            text += "Nothing had to be changed.\n";
        }
        if let Some(watchdog) = &self.watchdog {
            text += &format!("This host has the watchdog {watchdog}. It counts once it has passed a drill.\n");
        }
        output::print(globals.output, &[self], |_| text)
    }
}

impl Verb {
    pub(super) fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Setup => load_driver(configure_systemd()?, globals),
            Self::Load => load_driver(Vec::new(), globals),
            Self::Undo => Changes { changes: undo()?, watchdog: None }.print(globals),
        }
    }
}

/// Prints all changes, also if there turns out to be no watchdog.
fn load_driver(mut changes: Vec<String>, globals: &Globals) -> Result<(), Failure> {
    match load_watchdog_driver() {
        Ok((watchdog, driver)) => {
            changes.extend(driver.map(|driver| format!("Loaded the driver {driver}.")));
            Changes { changes, watchdog: Some(watchdog) }.print(globals)
        }
        Err(why) => {
            Changes { changes, watchdog: None }.print(globals)?;
            Err(Failure::new(Exit::Failed, format!("this host cannot fence itself: {why}")))
        }
    }
}

fn configure_systemd() -> Result<Vec<String>, Failure> {
    service::require(FEEDER, "self-fencing")?;
    let mut changes = Vec::new();
    for DropIn { path, text, effect } in DROP_INS {
        if fs::read_to_string(path).is_ok_and(|known| known == text) {
            continue;
        }
        write(path, text)?;
        changes.push(format!("Wrote {path}, which {effect}."));
    }
    if !Path::new(SLEEP_MASK).is_symlink() {
        write(OWN_MASK_NOTE, "")?;
        systemctl(&["mask", "sleep.target"])?;
        changes.push("Masked sleep.target, because a suspended host stops its watchdog.".into());
    }
    // Files that are already in place may not have been read yet, so systemd always reads them.
    systemctl(&["daemon-reexec"])?;
    Ok(changes)
}

fn undo() -> Result<Vec<String>, Failure> {
    // systemd would feed the device at a shutdown, while the cluster counts on a reset.
    if is_watchdog_armed() {
        let message = "the watchdog is armed, so nothing was changed; put this host in maintenance, or switch \
                       self-fencing off in its segment";
        return Err(Failure::new(Exit::Conflict, message));
    }
    let mut changes = Vec::new();
    for DropIn { path, .. } in DROP_INS {
        if Path::new(path).exists() {
            fs::remove_file(path).map_err(|error| unchanged(path, &error))?;
            changes.push(format!("Removed {path}."));
        }
    }
    if Path::new(OWN_MASK_NOTE).exists() {
        systemctl(&["unmask", "sleep.target"])?;
        fs::remove_file(OWN_MASK_NOTE).map_err(|error| unchanged(OWN_MASK_NOTE, &error))?;
        changes.push("Unmasked sleep.target.".into());
    }
    if !changes.is_empty() {
        systemctl(&["daemon-reexec"])?;
    }
    Ok(changes)
}

fn write(path: &str, text: &str) -> Result<(), Failure> {
    let directory = Path::new(path).parent().unwrap_or(Path::new("/"));
    fs::create_dir_all(directory).and_then(|()| fs::write(path, text)).map_err(|error| unchanged(path, &error))
}

fn unchanged(path: &str, error: &std::io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("{path} cannot be changed; run this as root")).because(Some(error))
}

fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    service::systemctl(arguments).map_err(|why| {
        let message = format!("'systemctl {}' has failed; it is safe to repeat this command", arguments.join(" "));
        Failure { causes: vec![why], ..Failure::new(Exit::Failed, message) }
    })
}
