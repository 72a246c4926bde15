//! Agent protocol codec: a four-byte big-endian length, then protobuf of that length (`agent.proto`).
//!
//! A controller has one connection per host, so an idle connection keeps only a tiny buffer.

use std::io;

use prost::Message;
use quorumfence_proto::CONTROL_MESSAGE_BYTES_MAX;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const LENGTH_BYTES: usize = 4;

/// Buffer capacity of an idle connection: enough for a heartbeat or its acknowledgement.
const IDLE_BUFFER_BYTES: usize = 128;

/// A framed stream, or one half of it.
#[derive(Debug)]
pub struct Frames<S> {
    stream: S,
    /// Bytes received but not decoded yet.
    buffer: Vec<u8>,
}

impl<S> Frames<S> {
    /// Wraps an unused stream.
    pub fn new(stream: S) -> Self {
        Self { stream, buffer: Vec::new() }
    }
}

impl<S: AsyncRead + Unpin> Frames<S> {
    /// Returns the next message. Cancel safe. The connection is unusable after an error.
    pub async fn receive<M: Message + Default>(&mut self) -> io::Result<M> {
        loop {
            let length = self.buffer.first_chunk().map(|length| check_length(u32::from_be_bytes(*length) as usize));
            let end = LENGTH_BYTES + length.transpose()?.unwrap_or(0);
            if let Some(bytes) = self.buffer.get(LENGTH_BYTES..end) {
                let message = M::decode(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
                self.buffer.drain(..end);
                self.buffer.shrink_to(IDLE_BUFFER_BYTES);
                return Ok(message);
            }
            // The buffer grows with the bytes received, never with the announced length.
            if self.buffer.len() == self.buffer.capacity() {
                self.buffer.reserve(IDLE_BUFFER_BYTES);
            }
            // Read-ahead is small, so few messages remain to be handled once a revocation closes the stream.
            let wanted = end.max(IDLE_BUFFER_BYTES) - self.buffer.len();
            if (&mut self.stream).take(wanted as u64).read_buf(&mut self.buffer).await? == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the peer closed the connection"));
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> Frames<S> {
    /// Sends a message. The connection is unusable after an error or a cancellation.
    pub async fn send<M: Message>(&mut self, message: M) -> io::Result<()> {
        let length = check_length(message.encoded_len())?;
        let mut frame = Vec::with_capacity(LENGTH_BYTES + length);
        frame.extend(u32::try_from(length).expect("the limit is far below").to_be_bytes());
        message.encode(&mut frame).expect("a vector has room for everything");
        self.stream.write_all(&frame).await?;
        self.stream.flush().await
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Frames<S> {
    /// Shuts down writing and waits for the peer to close: a reset could overtake the last message.
    pub async fn close(&mut self) -> io::Result<()> {
        self.stream.shutdown().await?;
        tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await.map(drop)
    }
}

fn check_length(length: usize) -> io::Result<usize> {
    if length > CONTROL_MESSAGE_BYTES_MAX {
        let why =
            format!("a message has {length} bytes, and the agent protocol allows at most {CONTROL_MESSAGE_BYTES_MAX}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use quorumfence_proto::pb;

    use super::*;

    fn refusal(words: &str) -> pb::ControllerFrame {
        pb::ControllerFrame { kind: Some(pb::controller_frame::Kind::Refusal(words.into())) }
    }

    async fn sent(messages: &[pb::ControllerFrame]) -> Vec<u8> {
        let mut frames = Frames::new(Vec::new());
        for message in messages {
            frames.send(message.clone()).await.expect("it fits");
        }
        frames.stream
    }

    #[tokio::test]
    async fn the_bytes_of_a_frame_are_frozen() {
        assert_eq!(sent(&[refusal("no"), pb::ControllerFrame::default()]).await, b"\0\0\0\x04\x1a\x02no\0\0\0\0");
    }

    #[tokio::test]
    async fn messages_come_whole_however_they_are_cut_and_however_often_the_wait_is_given_up() {
        let messages = [refusal("a"), refusal(&"b".repeat(700)), refusal(""), refusal("d")];
        let bytes = sent(&messages).await;
        for piece in [1, 3, 129, bytes.len()] {
            let (mut far, near) = tokio::io::duplex(bytes.len());
            let (mut frames, mut received) = (Frames::new(near), Vec::<pb::ControllerFrame>::new());
            for piece in bytes.chunks(piece) {
                far.write_all(piece).await.expect("there is room");
                while let Some(message) = tokio::task::unconstrained(frames.receive()).now_or_never() {
                    received.push(message.expect("it is well made"));
                }
            }
            assert_eq!(received, messages, "in pieces of {piece}");
            assert_eq!(frames.buffer.capacity(), IDLE_BUFFER_BYTES, "the room of the long one was given back");
        }
    }

    #[tokio::test]
    async fn what_follows_a_long_message_stays_in_the_stream() {
        let (long, short) = (sent(&[refusal(&"a".repeat(70_000))]).await, sent(&vec![refusal("b"); 1000]).await);
        let bytes = [long, short.clone()].concat();
        let mut frames = Frames::new(bytes.as_slice());
        for left in [short.len(), short.len() - IDLE_BUFFER_BYTES] {
            frames.receive::<pb::ControllerFrame>().await.expect("it is well made");
            assert_eq!(frames.stream.len(), left);
        }
    }

    #[tokio::test]
    async fn what_is_too_long_cut_short_or_no_message_ends_the_line_and_takes_no_room() {
        let announced = |length: usize| u32::try_from(length).expect("it is small").to_be_bytes().to_vec();
        for (bytes, expect) in [
            (announced(CONTROL_MESSAGE_BYTES_MAX + 1), io::ErrorKind::InvalidData),
            (announced(CONTROL_MESSAGE_BYTES_MAX), io::ErrorKind::UnexpectedEof),
            (vec![0, 0], io::ErrorKind::UnexpectedEof),
            (vec![0, 0, 0, 1, 0xff], io::ErrorKind::InvalidData),
        ] {
            let mut frames = Frames::new(bytes.as_slice());
            let error = frames.receive::<pb::AgentFrame>().await.expect_err("it is no frame");
            assert_eq!((error.kind(), frames.buffer.capacity()), (expect, IDLE_BUFFER_BYTES), "{bytes:?}");
        }
        let mut frames = Frames::new(Vec::new());
        assert!(frames.send(refusal(&"a".repeat(CONTROL_MESSAGE_BYTES_MAX))).await.is_err());
        assert_eq!(frames.stream, b"");
    }
}
