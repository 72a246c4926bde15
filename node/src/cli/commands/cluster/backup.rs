//! `quorumfence cluster backup`

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use quorumfence_drivers::input;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::{Printed, facts};
use quorumfence_node_client::view::{dash, instant};
use quorumfence_node_client::{Exit, Failure, output, rpc};
use quorumfence_node_pki::file;
use quorumfence_node_pki::file::Readers;
use quorumfence_proto::pb;
use quorumfence_raft::{Backup, BackupError, SNAPSHOT_BYTES_MAX};
use serde::Serialize;
use tokio::time::timeout;

use crate::cli::Globals;
use crate::cli::commands::store::view::{describe_rows, rows};

/// Largest backup: the largest snapshot, and its members.
const BACKUP_BYTES_MAX: u64 = SNAPSHOT_BYTES_MAX + (1 << 20);

/// Enough of a file to hold the magic bytes of a backup.
const HEAD_BYTES: u64 = 64;

/// Arguments of `cluster backup`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The backup file.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Overwrite FILE if it exists.
    #[arg(long)]
    force: bool,
    /// Check the existing backup in FILE and summarize it. Needs no controller.
    #[arg(long, conflicts_with = "force")]
    verify: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct BackupView {
    file: PathBuf,
    bytes: usize,
    cluster: Option<String>,
    cluster_id: Option<String>,
    taken: String,
    by: String,
    log_index: u64,
    term: u64,
    members: Vec<String>,
    rows: BTreeMap<&'static str, u64>,
    digest: String,
    /// The fingerprint of the cluster key that a restore needs; null if that key was never replaced.
    key: Option<String>,
    /// The invariants that the state violates.
    flaws: Vec<String>,
}

impl Printed for BackupView {
    const KIND: &'static str = "Backup";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if args.verify {
        let bytes = read(&args.file)?;
        return show(globals, &args.file, &bytes);
    }
    check_destination(&args)?;
    let bytes = fetch(&mut globals.client()?).await?;
    // Decode it first, so that an unreadable backup is never saved.
    decode(&args.file, &bytes)?;
    let written = if args.force {
        file::replace(&args.file, &bytes, Readers::Owner)
    } else {
        file::create(&args.file, &bytes, Readers::Owner)
    };
    written.map_err(|error| Failure::of(Exit::Failed, &error))?;
    show(globals, &args.file, &bytes)
}

/// Reads a backup from its file.
pub(super) fn open(path: &Path) -> Result<Backup, Failure> {
    decode(path, &read(path)?)
}

fn check_destination(args: &Args) -> Result<(), Failure> {
    let place = args.file.display();
    if args.file.file_name().is_none() || args.file.is_dir() {
        return Err(Failure::new(Exit::Usage, format!("{place} is a directory; name a file in it")));
    }
    if !args.force && args.file.symlink_metadata().is_ok() {
        let message = format!("{place} exists already, so no backup was taken; name another file, or give --force");
        return Err(Failure::new(Exit::Conflict, message));
    }
    Ok(())
}

async fn fetch(client: &mut Client) -> Result<Vec<u8>, Failure> {
    let mut parts = rpc!(client.read, backup, pb::BackupRequest {})?;
    let mut bytes = Vec::new();
    let all = async {
        while let Some(part) = parts.message().await? {
            bytes.extend_from_slice(&part.data);
            if bytes.len() as u64 > BACKUP_BYTES_MAX {
                return Err(too_large("the controller's reply"));
            }
        }
        Ok(())
    };
    let Ok(received) = timeout(client.limit(), all).await else {
        let message = "the backup did not arrive in time, so nothing was written; give it longer with --timeout";
        return Err(Failure::new(Exit::TimedOut, message));
    };
    received?;
    Ok(bytes)
}

/// Refuses a wrong file by its size or its first bytes, before reading up to a gigabyte of it.
fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let unreadable =
        |error: io::Error| Failure::new(Exit::Failed, format!("cannot read {}", path.display())).because(Some(&error));
    let file = File::open(path).map_err(unreadable)?;
    if file.metadata().map_err(unreadable)?.len() > BACKUP_BYTES_MAX {
        return Err(too_large(&path.display().to_string()));
    }
    let head = input::bytes((&file).take(HEAD_BYTES), HEAD_BYTES).map_err(unreadable)?;
    if let Err(error @ BackupError::Foreign) = Backup::read(&head) {
        return Err(invalid(path, &error));
    }
    input::bytes(head.as_slice().chain(file), BACKUP_BYTES_MAX).map_err(unreadable)
}

fn too_large(what: &str) -> Failure {
    Failure::new(
        Exit::Failed,
        format!("{what} has more than {BACKUP_BYTES_MAX} bytes, which is the limit for a backup"),
    )
}

fn decode(path: &Path, bytes: &[u8]) -> Result<Backup, Failure> {
    Backup::read(bytes).map_err(|error| invalid(path, &error))
}

fn invalid(path: &Path, error: &BackupError) -> Failure {
    let message = format!("{} is not a valid backup; take a new one if the cluster is still running", path.display());
    Failure::new(Exit::Failed, message).because(Some(error))
}

fn show(globals: &Globals, path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let backup = decode(path, bytes)?;
    let cluster = backup.state.cluster();
    let view = BackupView {
        file: path.into(),
        bytes: bytes.len(),
        cluster: cluster.map(|cluster| cluster.name.clone()),
        cluster_id: cluster.map(|cluster| cluster.id.to_string()),
        taken: instant(backup.taken),
        by: backup.by.to_string(),
        log_index: backup.at.0,
        term: backup.term.0,
        members: backup.members.peers.iter().map(ToString::to_string).collect(),
        rows: rows(&backup.state),
        digest: backup.state.digest().to_string(),
        key: backup.state.key_rotation().and_then(|rotation| rotation.key).map(|key| key.to_string()),
        flaws: backup.state.check().iter().map(ToString::to_string).collect(),
    };
    let flaws = view.flaws.clone();
    output::print(globals.output, &[view], |backups| backups.iter().map(text).collect())?;
    if flaws.is_empty() {
        return Ok(());
    }
    let message = "the backup is intact, but the state in it is inconsistent; keep it, and report this as a bug";
    Err(Failure { causes: flaws, ..Failure::new(Exit::Failed, message) })
}

fn text(backup: &BackupView) -> String {
    facts(&[
        ("backup", format!("{}, {} bytes, intact", backup.file.display(), backup.bytes)),
        ("cluster", format!("{} ({})", dash(backup.cluster.as_ref()), dash(backup.cluster_id.as_ref()))),
        ("taken", format!("{} by {}", backup.taken, backup.by)),
        ("holds", format!("everything up to #{}, term {}", backup.log_index, backup.term)),
        ("members", backup.members.join(", ")),
        ("state", describe_rows(&backup.rows)),
        ("digest", backup.digest.clone()),
        ("key", backup.key.clone().unwrap_or_else(|| "the cluster's first".into())),
    ])
}
