//! Mailbox files: one block for each lease, named `HOST@BOOT@EPOCH`, that holds `valid NAME` or `revoked NAME`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use quorumfence_machine::Mailbox;
use rustix::fs::OFlags;

use crate::direct_io;
use crate::order::{MailboxContent, Mailboxes};

/// The file with the directory's random name. The first host writes it.
const IDENTITY: &str = ".quorumfence-mailboxes";
const IDENTITY_BYTES: usize = 16;

/// The mailboxes in this host's mounts.
#[derive(Debug, Clone, Copy)]
pub struct MailboxFiles;

#[async_trait]
impl Mailboxes for MailboxFiles {
    async fn identify(&self, directory: &str) -> Result<String, String> {
        let path = Path::new(directory).join(IDENTITY);
        call(directory, move || identify(&path)).await
    }

    async fn create(&self, mailbox: &Mailbox) -> Result<(), String> {
        let own = mailbox.clone();
        call(&mailbox.directory, move || create_once(&path(&own), &line("valid", &own))).await
    }

    async fn read(&self, mailbox: &Mailbox) -> Result<MailboxContent, String> {
        let own = mailbox.clone();
        call(&mailbox.directory, move || read(&own)).await
    }

    async fn revoke(&self, mailbox: &Mailbox) -> Result<(), String> {
        let other = mailbox.clone();
        call(&mailbox.directory, move || revoke(&other)).await
    }

    async fn remove_others(&self, mailbox: &Mailbox) {
        let own = mailbox.clone();
        if let Err(why) = call(&mailbox.directory, move || remove_others(&own)).await {
            tracing::warn!("old mailboxes stay: {why}");
        }
    }
}

async fn call<T: Send + 'static>(
    directory: &str,
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let result = direct_io::on_own_thread("mailbox", call).await;
    result.map_err(|error| format!("its mailbox directory {directory} fails: {}", direct_io::explain(&error, "feeder")))
}

fn name(mailbox: &Mailbox) -> String {
    format!("{}@{}@{}", mailbox.host, mailbox.boot, mailbox.epoch.0)
}

fn path(mailbox: &Mailbox) -> PathBuf {
    Path::new(&mailbox.directory).join(name(mailbox))
}

fn line(word: &str, mailbox: &Mailbox) -> String {
    format!("{word} {}", name(mailbox))
}

fn random_name() -> String {
    hex::encode(rand::random::<[u8; IDENTITY_BYTES]>())
}

/// Creates a file with its content in one step. A link never replaces a file, however late it arrives.
fn create_once(path: &Path, line: &str) -> io::Result<()> {
    let draft = path.with_file_name(format!(".draft-{}", random_name()));
    let linked = direct_io::write(&draft, line, OFlags::CREATE).and_then(|()| fs::hard_link(&draft, path));
    drop(fs::remove_file(&draft));
    match linked {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

fn identify(path: &Path) -> io::Result<String> {
    let content = match direct_io::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_once(path, &random_name())?;
            direct_io::read(path)?
        }
        content => content?,
    };
    let bytes = hex::decode(content.trim_ascii()).ok().filter(|bytes| bytes.len() == IDENTITY_BYTES);
    bytes.map(hex::encode).ok_or_else(|| io::Error::other(format!("its file {IDENTITY} is damaged; remove that")))
}

fn read(mailbox: &Mailbox) -> io::Result<MailboxContent> {
    let content = match direct_io::read(&path(mailbox)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(MailboxContent::Lost),
        content => content?,
    };
    Ok(if content.trim_ascii() == line("valid", mailbox).as_bytes() {
        MailboxContent::Valid
    } else if content.trim_ascii() == line("revoked", mailbox).as_bytes() {
        MailboxContent::Revoked
    } else {
        MailboxContent::Lost
    })
}

fn revoke(mailbox: &Mailbox) -> io::Result<()> {
    // Without the file this may be another file system, and the host may go on reading its own.
    if read(mailbox)? == MailboxContent::Lost {
        return Err(io::Error::other(format!("the mailbox {} is missing or damaged", name(mailbox))));
    }
    direct_io::write(&path(mailbox), &line("revoked", mailbox), OFlags::empty())?;
    match read(mailbox)? {
        MailboxContent::Revoked => Ok(()),
        MailboxContent::Valid | MailboxContent::Lost => {
            Err(io::Error::other("a mailbox does not keep what is written"))
        }
    }
}

fn remove_others(own: &Mailbox) -> io::Result<()> {
    let prefix = format!("{}@", own.host);
    for entry in fs::read_dir(&own.directory)? {
        let entry = entry?;
        let file = entry.file_name().to_string_lossy().into_owned();
        // The unprivileged agent names the directory, so only what is certainly a mailbox is removed.
        let is_other = file.starts_with(&prefix) && file != name(own);
        if is_other && direct_io::read(&entry.path())?.trim_ascii().ends_with(format!(" {file}").as_bytes()) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{BootId, LogIndex};

    use super::*;

    fn mailbox(directory: &Path, host: &str, epoch: u64) -> Mailbox {
        let directory = directory.display().to_string();
        Mailbox { directory, host: host.parse().unwrap(), boot: BootId([1; 16]), epoch: LogIndex(epoch) }
    }

    #[tokio::test]
    async fn a_revoked_mailbox_stays_revoked_and_a_missing_one_is_never_revoked() {
        let directory = tempfile::tempdir().unwrap();
        let own = mailbox(directory.path(), "a", 5);
        assert!(MailboxFiles.revoke(&own).await.unwrap_err().contains("is missing"));
        assert_eq!(MailboxFiles.read(&own).await, Ok(MailboxContent::Lost));
        MailboxFiles.create(&own).await.unwrap();
        assert_eq!(MailboxFiles.read(&own).await, Ok(MailboxContent::Valid));
        MailboxFiles.revoke(&own).await.unwrap();
        MailboxFiles.create(&own).await.unwrap();
        assert_eq!(MailboxFiles.read(&own).await, Ok(MailboxContent::Revoked));
    }

    #[tokio::test]
    async fn nothing_but_its_own_content_renews_a_lease() {
        let directory = tempfile::tempdir().unwrap();
        let own = mailbox(directory.path(), "a", 5);
        for content in [String::new(), "valid".into(), line("valid", &mailbox(directory.path(), "a", 4))] {
            fs::write(path(&own), content).unwrap();
            assert_eq!(MailboxFiles.read(&own).await, Ok(MailboxContent::Lost));
        }
    }

    #[tokio::test]
    async fn a_host_removes_only_its_own_older_mailboxes() {
        let directory = tempfile::tempdir().unwrap();
        let all = [("a", 4), ("a", 5), ("ab", 4)].map(|(host, epoch)| mailbox(directory.path(), host, epoch));
        for mailbox in &all {
            MailboxFiles.create(mailbox).await.unwrap();
        }
        fs::write(directory.path().join("a@disk"), "data").unwrap();
        MailboxFiles.remove_others(&all[1]).await;
        assert_eq!(all.map(|mailbox| path(&mailbox).exists()), [false, true, true]);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 3);
    }

    #[tokio::test]
    async fn each_directory_has_one_identity_and_a_missing_one_is_named() {
        let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let identify = async |path: &Path| MailboxFiles.identify(path.to_str().unwrap()).await;
        assert_eq!(identify(first.path()).await.unwrap(), identify(first.path()).await.unwrap());
        assert_ne!(identify(first.path()).await.unwrap(), identify(second.path()).await.unwrap());
        assert!(identify(&first.path().join("absent")).await.unwrap_err().contains("it does not exist"));
    }
}
