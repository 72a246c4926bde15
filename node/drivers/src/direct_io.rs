//! Files of one block on shared storage. Direct I/O keeps the page cache from hiding a write or a stall.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use tokio::sync::oneshot;

const BLOCK_BYTES: usize = 4096;

/// A buffer that is aligned for direct I/O.
#[repr(align(4096))]
struct Block([u8; BLOCK_BYTES]);

/// Other hosts can write to the directory, so links are not followed and a named pipe does not block.
fn open(path: &Path, access: OFlags) -> io::Result<File> {
    let open = |flags| {
        rustix::fs::open(path, flags | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK, Mode::RUSR | Mode::WUSR)
    };
    match open(access | OFlags::DIRECT) {
        Err(Errno::INVAL) => Ok(open(access)?.into()),
        opened => Ok(opened?.into()),
    }
}

/// Writes a line that is padded with spaces, and syncs it. `creation` has the flags that let it create the file.
pub(crate) fn write(path: &Path, line: &str, creation: OFlags) -> io::Result<()> {
    let mut block = Block([b' '; BLOCK_BYTES]);
    block.0[..line.len()].copy_from_slice(line.as_bytes());
    let file = open(path, OFlags::WRONLY | creation)?;
    // The writer's user may have another id on its peers.
    let readable = Mode::RUSR | Mode::WUSR | Mode::RGRP | Mode::ROTH;
    if !Mode::from_raw_mode(rustix::fs::fstat(&file)?.st_mode).contains(readable) {
        rustix::fs::fchmod(&file, readable)?;
    }
    file.write_all_at(&block.0, 0)?;
    file.sync_data()
}

/// Reads the first block of a file.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut block = Block([0; BLOCK_BYTES]);
    let length = open(path, OFlags::RDONLY)?.read_at(&mut block.0, 0)?;
    Ok(block.0[..length].into())
}

/// Makes a call on a thread of its own, which is abandoned if the mount hangs: the runtime would wait for one of its
/// blocking threads at shutdown.
pub(crate) async fn on_own_thread<T: Send + 'static>(
    name: &str,
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, receiver) = oneshot::channel();
    thread::Builder::new().name(name.into()).spawn(move || drop(sender.send(call())))?;
    receiver.await.map_err(io::Error::other)?
}

/// Says what an error means for a directory. `writer` is the service that writes there.
pub(crate) fn explain(error: &io::Error, writer: &str) -> String {
    match Errno::from_io_error(error) {
        Some(Errno::NOENT | Errno::NOTDIR) => "it does not exist; mount its storage, or create it".into(),
        Some(Errno::ROFS) => {
            format!("it is read-only; check its mount, and add it to ReadWritePaths of the {writer}'s unit")
        }
        Some(Errno::NOSPC | Errno::DQUOT) => "its file system is full; free some space".into(),
        Some(Errno::ACCESS | Errno::PERM) => {
            format!("permission denied; let the {writer}'s user write to it, and check which users the server squashes")
        }
        Some(_) | None => error.to_string(),
    }
}
