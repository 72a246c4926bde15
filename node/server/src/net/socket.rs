//! TCP socket whose receive backlog other threads can inspect.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use quorumfence_node_core::controller::Backlog;
use rustix::io::ioctl_fionread;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A connection. Dropping it closes it, even while backlog handles exist.
#[derive(Debug)]
pub(crate) struct Socket(Arc<Mutex<TcpStream>>);

impl Socket {
    pub(crate) fn new(stream: TcpStream) -> Self {
        Self(Arc::new(Mutex::new(stream)))
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        lock(&self.0).local_addr()
    }

    /// Registers the socket with the caller's runtime instead. Pending reads and writes MUST be polled again.
    pub(crate) fn move_to_current_runtime(&self) -> io::Result<()> {
        let mut stream = lock(&self.0);
        *stream = TcpStream::from_std(stream.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }

    /// Returns a handle that checks for unread bytes.
    ///
    /// It asks the kernel, because an overloaded runtime does not know yet what has arrived.
    pub(crate) fn backlog(&self) -> Backlog {
        let stream = Arc::downgrade(&self.0);
        Backlog::new(move || {
            stream.upgrade().is_some_and(|stream| ioctl_fionread(&*lock(&stream)).is_ok_and(|bytes| bytes > 0))
        })
    }
}

fn lock(stream: &Mutex<TcpStream>) -> MutexGuard<'_, TcpStream> {
    stream.lock().unwrap_or_else(PoisonError::into_inner)
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *lock(&self.0)).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match bufs {
            // `send` goes straight to the socket, while `writev` passes through the VFS.
            [one] => self.poll_write(cx, one),
            _ => Pin::new(&mut *lock(&self.0)).poll_write_vectored(cx, bufs),
        }
    }

    fn is_write_vectored(&self) -> bool {
        lock(&self.0).is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::net::isolated_runtime::IsolatedRuntime;

    async fn connected() -> (Socket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let far = TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
        (Socket::new(listener.accept().await.expect("somebody calls").0), far)
    }

    async fn until(mut holds: impl FnMut() -> bool) {
        let waiting = async {
            while !holds() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(30), waiting).await.expect("loopback delivers");
    }

    #[tokio::test]
    async fn bytes_wait_from_their_arrival_until_the_owner_has_read_them() {
        let (mut socket, mut far) = connected().await;
        let (backlog, mut buffer) = (socket.backlog(), [0; 16]);
        assert!(!backlog.has_unread());
        far.write_all(b"beat").await.expect("it is open");
        until(|| backlog.has_unread()).await;
        assert_eq!(socket.read(&mut buffer).await.expect("it is open"), 4);
        assert!(!backlog.has_unread());
    }

    #[tokio::test]
    async fn a_connection_that_was_moved_needs_its_first_runtime_no_more() {
        let isolated = IsolatedRuntime::start("first").await.expect("a thread starts");
        let (mut socket, _) = {
            let mut task = tokio::task::JoinSet::new();
            let greeted = async {
                let (socket, mut far) = connected().await;
                far.write_all(b"beat").await.expect("it is open");
                (socket, far)
            };
            task.spawn_on(greeted, isolated.runtime());
            task.join_next().await.expect("there is one").expect("it does not panic")
        };
        socket.move_to_current_runtime().expect("a descriptor is free");
        drop(isolated);
        assert_eq!(socket.read(&mut [0; 16]).await.expect("it is watched"), 4);
    }

    #[tokio::test]
    async fn a_backlog_handle_does_not_keep_the_connection_open() {
        let (socket, mut far) = connected().await;
        let backlog = socket.backlog();
        drop(socket);
        assert_eq!((far.read(&mut [0]).await.expect("it is closed in order"), backlog.has_unread()), (0, false));
    }
}
