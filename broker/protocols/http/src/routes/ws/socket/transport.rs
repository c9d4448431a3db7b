//! The connection below the WebSocket library.
//!
//! It counts the bytes that are read: the library joins the frames of a message itself, and does not report a message
//! that has not ended. And it has the queue of all bytes to send. The library would copy each frame, so it adds only
//! control frames.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use crate::request::running_now;
use crate::routes::ws::pieces::Pieces;

/// The maximum number of pieces of one write.
const WRITE_PIECES_MAX: usize = 128;
const TAKEN: &str = "a transport is not used after `take`";

/// A connection whose writes only add to a queue. Its owner limits that queue, and sends it.
#[derive(Debug)]
pub(super) struct Transport<T> {
    /// The connection; `None` after [`take`](Self::take).
    inner: Option<T>,
    read_bytes: usize,
    queue: Pieces,
    /// The time since which the peer has accepted no bytes; `None` if it has accepted all.
    waiting_since: Option<Instant>,
}

impl<T> Transport<T> {
    pub(super) fn connection(&mut self) -> &mut T {
        self.inner.as_mut().expect(TAKEN)
    }

    /// Moves everything to a new transport. This one can only be dropped then.
    pub(super) fn take(&mut self) -> Self {
        Self { inner: self.inner.take(), queue: std::mem::take(&mut self.queue), ..*self }
    }
}

impl<T: AsyncWrite + Unpin> Transport<T> {
    pub(super) fn new(inner: T) -> Self {
        Self { inner: Some(inner), read_bytes: 0, queue: Pieces::default(), waiting_since: None }
    }

    /// The number of bytes that were read since the last call.
    pub(super) fn take_read(&mut self) -> usize {
        std::mem::take(&mut self.read_bytes)
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn waiting_since(&self) -> Option<Instant> {
        self.waiting_since
    }

    /// The queue, to add whole frames.
    pub(super) fn queue(&mut self) -> &mut Pieces {
        self.waiting_since.get_or_insert_with(running_now);
        &mut self.queue
    }

    /// Is ready when the peer has accepted the whole queue.
    pub(super) fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.queue.is_empty() {
            let slices: Vec<_> = self.queue.slices().take(WRITE_PIECES_MAX).collect();
            match ready!(Pin::new(self.inner.as_mut().expect(TAKEN)).poll_write_vectored(cx, &slices))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.queue.remove_first(bytes, drop),
            }
            self.waiting_since = Some(running_now());
        }
        ready!(Pin::new(self.connection()).poll_flush(cx))?;
        self.waiting_since = None;
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Transport<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(self.connection()).poll_read(cx, buf);
        self.read_bytes += buf.filled().len() - before;
        read
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Transport<T> {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.queue().last_mut().extend_from_slice(buf);
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.connection()).poll_shutdown(cx)
    }
}
