//! The bytes that a client has sent, and whether it is still there. Not here: what they mean (`frames`).

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use levada_model::{ByteBudget, HeldBytes, limits};
use levada_tls::Stream;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader, ReadBuf, ReadHalf};
use tokio::time::timeout;

/// One read of the socket gets several small requests. Larger ones are read directly into their own memory.
const READ_BUFFER_BYTES: usize = 4 << 10;
/// The size of one read ahead.
const AHEAD_STEP_BYTES: usize = 32 << 10;
/// The wait after which many clients have given up.
const LONG_WAIT: Duration = Duration::from_secs(2);
/// How far the broker reads ahead after a short wait, and how long it waits for each further part. More would let a
/// busy client send more requests, which then wait too.
const AFTER_SHORT_WAIT: (usize, Duration) = (1 << 20, Duration::from_millis(1));
/// How far the broker reads ahead after a long wait, and how long it waits for each further part.
const AFTER_LONG_WAIT: (usize, Duration) = (limits::KAFKA_INFLIGHT_BYTES_MAX, Duration::from_millis(100));

/// The reading half of a connection.
pub(super) struct Input<'a> {
    socket: BufReader<ReadHalf<&'a mut Stream>>,
    /// Bytes that come before those of the socket, with their memory.
    ahead: Option<(BytesMut, HeldBytes)>,
}

impl<'a> Input<'a> {
    pub(super) fn new(socket: ReadHalf<&'a mut Stream>) -> Self {
        Self { socket: BufReader::with_capacity(READ_BUFFER_BYTES, socket), ahead: None }
    }

    /// Waits for the next byte. Returns false at the end of the input.
    pub(super) async fn has_more(&mut self) -> io::Result<bool> {
        Ok(self.ahead.is_some() || !self.socket.fill_buf().await?.is_empty())
    }

    /// Whether the client has closed the connection, which the broker did not read for the time `waited`. The end of
    /// the input comes after all further requests of the client, so this reads them ahead.
    pub(super) async fn has_left(&mut self, waited: Duration, memory: &ByteBudget) -> bool {
        let (bytes_max, patience) = if waited >= LONG_WAIT { AFTER_LONG_WAIT } else { AFTER_SHORT_WAIT };
        let (mut ahead, mut held) = self.ahead.take().unwrap_or_else(|| (BytesMut::new(), memory.join()));
        while ahead.len() < bytes_max && held.set(ahead.len() + AHEAD_STEP_BYTES) {
            ahead.reserve(AHEAD_STEP_BYTES);
            match timeout(patience, self.socket.read_buf(&mut (&mut ahead).limit(AHEAD_STEP_BYTES))).await {
                Ok(Ok(1..)) => (),
                Ok(Ok(0) | Err(_)) => return true,
                Err(_) => break,
            }
        }
        held.give_back(held.bytes() - ahead.len());
        self.ahead = (!ahead.is_empty()).then_some((ahead, held));
        false
    }
}

impl AsyncRead for Input<'_> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Some((ahead, held)) = &mut self.ahead else { return Pin::new(&mut self.socket).poll_read(cx, buffer) };
        let count = ahead.len().min(buffer.remaining());
        buffer.put_slice(&ahead[..count]);
        ahead.advance(count);
        held.give_back(count);
        self.ahead.take_if(|(ahead, _)| ahead.is_empty());
        Poll::Ready(Ok(()))
    }
}
