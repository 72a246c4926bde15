//! `quorumfence config validate`

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_server::config::{Controller, check_peer_address, family_mismatch};
use quorumfence_node_server::daemon::controller::check_files;
use rustix::thread::{Gid, Uid, set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use serde::Serialize;

use super::accepted;
use crate::cli::{Globals, paths};

/// Arguments of `config validate`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The configuration of a controller or an agent.
    #[arg(value_name = "FILE", default_value = paths::CONTROLLER_CONFIG)]
    file: PathBuf,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Validated {
    file: PathBuf,
    node: &'static str,
}

impl Printed for Validated {
    const KIND: &'static str = "ConfigurationCheck";
}

pub(super) fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    let accepted = accepted(&args.file)?;
    if let Some(config) = &accepted.controller {
        check_peer_address("advertise", &config.advertise).map_err(|why| Failure::new(Exit::Usage, why))?;
        check_as_its_user(config, &args.file)?;
        if let Some(mismatch) = family_mismatch(&config.listen, &config.advertise) {
            tracing::warn!("{mismatch}");
        }
    }
    let validated = Validated { file: args.file.clone(), node: accepted.node };
    output::print(globals.output, &[validated], |files| {
        files
            .iter()
            .map(|file| {
                format!("{} is a good configuration of {} {}\n", file.file.display(), article(file.node), file.node)
            })
            .collect()
    })
}

/// Root can read files that the controller cannot. The controller's user is the owner of its directory.
fn check_as_its_user(config: &Controller, file: &Path) -> Result<(), Failure> {
    let check = || check_files(config).map_err(|error| Failure::of(Exit::Usage, &*error));
    let directory = match config.data_dir.metadata() {
        Ok(directory) if rustix::process::geteuid().is_root() && directory.uid() != 0 => directory,
        Ok(_) | Err(_) => return check(),
    };
    // A file in another place may be a draft, which the controller will never read there.
    let is_installed = paths::anchored(file).starts_with(&config.data_dir);
    let groups = groups_of(directory.uid()).unwrap_or_else(|| vec![Gid::from_raw(directory.gid())]);
    let as_user = || {
        become_user(&directory, &groups).map_err(|error| Failure::of(Exit::Failed, &error))?;
        if is_installed {
            accepted(file)?;
        }
        check()
    };
    // On Linux each thread has its own user, so the rest of this process stays root.
    let checked = std::thread::scope(|scope| scope.spawn(as_user).join()).expect("the check does not panic");
    checked.map_err(|mut failure| {
        let owner = format!("the owner of {}", config.data_dir.display());
        failure.causes.push(format!("the files were read as the controller's user, who is {owner}"));
        failure
    })
}

fn become_user(directory: &Metadata, groups: &[Gid]) -> std::io::Result<()> {
    let user = Uid::from_raw(directory.uid());
    let group = Gid::from_raw(directory.gid());
    set_thread_groups(groups)?;
    set_thread_res_gid(group, group, group)?;
    Ok(set_thread_res_uid(user, user, user)?)
}

/// Returns the groups that systemd gives a service of this user.
fn groups_of(user: u32) -> Option<Vec<Gid>> {
    let listed = Command::new("id").args(["-G", &user.to_string()]).output().ok()?;
    if !listed.status.success() {
        return None;
    }
    String::from_utf8_lossy(&listed.stdout).split_whitespace().map(|id| id.parse().ok().map(Gid::from_raw)).collect()
}

fn article(node: &str) -> &'static str {
    if node.starts_with('a') { "an" } else { "a" }
}
