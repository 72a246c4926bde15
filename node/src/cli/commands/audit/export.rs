//! `quorumfence audit export`

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, output, rpc};
use quorumfence_proto::pb;
use serde::Serialize;
use tonic::Streaming;

use super::super::super::trail::{self, Chain, ChainError, Exported};
use super::next;
use crate::cli::Globals;

/// Arguments of `audit export`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The file to create or append to [default: standard output].
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ExportView {
    file: PathBuf,
    written: u64,
    /// The last event in the file; absent if there is none.
    last: Option<u64>,
    link: Option<String>,
}

impl Printed for ExportView {
    const KIND: &'static str = "AuditExport";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let Some(path) = args.file else { return print(&mut client).await };
    let (mut file, mut exported) = open(&path)?;
    let written = append_new_events(&mut client, &path, &mut file, &mut exported).await?;
    let (last, link) = exported.chain.head().map(|(event, link)| (event, link.to_string())).unzip();
    output::print(globals.output, &[ExportView { file: path, written, last, link }], |views| {
        views.iter().map(ExportView::line).collect()
    })
}

async fn print(client: &mut Client) -> Result<(), Failure> {
    let mut chain = Chain::default();
    let mut rows = stream_events(client, 0).await?;
    while let Some(event) = next(&mut rows).await? {
        output::write(&trail::line(event.clone()))?;
        chain.push(event).map_err(|chain_error| {
            let message =
                "the controller's audit trail is inconsistent; 'quorumfence audit verify' shows which controllers agree";
            Failure::new(Exit::Failed, message).because(Some(&chain_error))
        })?;
    }
    Ok(())
}

/// Opens and locks the file, and reads its events.
fn open(path: &Path) -> Result<(File, Exported), Failure> {
    let failed = |what: &str, error: &io::Error| {
        Failure::new(Exit::Failed, format!("cannot {what} {}", path.display())).because(Some(error))
    };
    let file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path);
    let file = file.map_err(|error| failed("open", &error))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let message = format!("another export is writing to {}, so nothing was written", path.display());
            return Err(Failure::new(Exit::Conflict, message));
        }
        Err(TryLockError::Error(error)) => return Err(failed("lock", &error)),
    }
    let exported = trail::read(BufReader::new(&file)).map_err(|error| failed("read", &error))?;
    if let Some((line, chain_error)) = &exported.chain_error {
        let path = path.display();
        let message = format!(
            "{path} is not what was exported, from line {line} on, so nothing was written; keep it as evidence, and \
             export to a new file"
        );
        return Err(Failure::new(Exit::Conflict, message).because(Some(chain_error)));
    }
    Ok((file, exported))
}

/// Appends and syncs the new events, once the controllers have confirmed the file's last event.
async fn append_new_events(
    client: &mut Client,
    path: &Path,
    file: &mut File,
    exported: &mut Exported,
) -> Result<u64, Failure> {
    let failed =
        |error: io::Error| Failure::new(Exit::Failed, format!("cannot write {}", path.display())).because(Some(&error));
    let Exported { chain, rest, .. } = exported;
    let head = chain.head();
    let mut rows = stream_events(client, head.map_or(0, |(event, _)| event)).await?;
    let (mut is_known, mut written) = (head.is_none(), 0);
    while let Some(event) = next(&mut rows).await? {
        if head == Some((event.record.sequence, event.link())) {
            is_known = true;
            continue;
        }
        let line = trail::line(event.clone());
        chain.push(event).map_err(|chain_error| refused(path, head.map_or(0, |(last, _)| last), &chain_error))?;
        is_known = true;
        let Some(line) = line.as_bytes().strip_prefix(rest.as_slice()) else { return Err(unknown_tail(path)) };
        file.write_all(line).map_err(failed)?;
        rest.clear();
        written += 1;
    }
    if !is_known || !rest.is_empty() {
        return Err(unknown_tail(path));
    }
    file.sync_all().map_err(failed)?;
    Ok(written)
}

async fn stream_events(client: &mut Client, from: u64) -> Result<Streaming<pb::AuditedEvent>, Failure> {
    rpc!(client.read, audit_list, pb::AuditListRequest { from, local: false })
}

/// Explains why the controllers' events cannot be appended to the file.
fn refused(path: &Path, last: u64, chain_error: &ChainError) -> Failure {
    let ChainError::Removed { last: gone, .. } = chain_error else {
        return unknown_tail(path).because(Some(chain_error));
    };
    let message = format!(
        "{} ends with event {last}, and the controllers keep events from {} on, so nothing was written; keep the \
         file, start a new one, and export more often",
        path.display(),
        gone + 1
    );
    Failure::new(Exit::Conflict, message)
}

fn unknown_tail(path: &Path) -> Failure {
    let path = path.display();
    let message = format!(
        "the controllers do not know the end of {path}, so nothing was written: it was changed, or it is another \
         cluster's, or the cluster was restored from a backup that is older. Keep it, and export to a new file"
    );
    Failure::new(Exit::Conflict, message)
}

impl ExportView {
    fn line(&self) -> String {
        let file = self.file.display();
        match self.last {
            Some(last) => format!("{file} ends with event {last}; added {}\n", self.written),
            None => format!("there are no events yet, so {file} is empty\n"),
        }
    }
}
