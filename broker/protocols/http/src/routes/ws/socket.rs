//! The socket itself: messages in and out, a bounded amount at a time, and the close with its reason.
//!
//! Outgoing messages are cut into frames of [`FRAME_BYTES`], so that a large message fills no buffer, the peer gets
//! pongs meanwhile, and the socket can detect a peer that reads nothing. Not here: what the messages contain.

mod transport;

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, Sink, Stream};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use levada_model::ByteBudget;
use levada_model::limits::INCOMING_BYTES_FREE;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::error::{CapacityError, ProtocolError};
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::frame::{CloseFrame, FrameHeader};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message, Utf8Bytes};

use super::pieces::Pieces;
use crate::request::{InputMemory, running_now};
use crate::routes::read::PIECE_BYTES;
use transport::Transport;

/// Bytes that are read at a time, and kept for an idle socket.
const READ_BUFFER_BYTES: usize = 8 << 10;
/// The read buffer of a socket that has queries and has not produced. A node has many of them, and they send little.
const QUERY_READ_BUFFER_BYTES: usize = 1 << 10;
/// Largest frame that is sent: usually one piece of records, which ends with the record that fills it.
const FRAME_BYTES: usize = PIECE_BYTES + PIECE_BYTES / 4;
/// Messages that are ready are written together, up to about this many bytes.
pub(super) const WRITE_BYTES: usize = 4 * PIECE_BYTES;
/// The limit of unsent bytes, including pongs, above which nothing more is read from the peer.
const PENDING_BYTES_MAX: usize = WRITE_BYTES + 2 * FRAME_BYTES;
/// How long a close waits until the peer closes too, and how many bytes it reads meanwhile: closing a connection with
/// unread bytes would take the reason away from the peer.
const LINGERING: (Duration, usize) = (Duration::from_secs(2), 64 << 20);

const FULL: Close = Close { code: 1013, reason: "the messages of all clients together exceed max_all_messages_bytes" };

#[derive(Clone, Debug)]
pub(super) enum Outgoing {
    /// A text message with JSON.
    Text(Pieces),
    /// A header and record batches.
    Binary(Pieces),
}

impl Outgoing {
    /// Returns the size of the message in bytes.
    pub(super) fn len(&self) -> usize {
        let (Self::Text(bytes) | Self::Binary(bytes)) = self;
        bytes.len()
    }
}

impl From<Vec<u8>> for Outgoing {
    fn from(json: Vec<u8>) -> Self {
        Self::Text(json.into())
    }
}

/// An event of a socket.
pub(super) enum Event {
    /// The peer has accepted all data.
    AllSent,
    Text(Bytes),
    /// Another sign that the peer is there.
    Alive,
    /// The peer has closed the connection, or it broke.
    Gone,
    /// The peer violates the protocol.
    Broken(Close),
}

/// Why the server closes a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Close {
    /// RFC 6455 §7.4.
    pub(super) code: u16,
    /// The close reason, of at most 123 bytes.
    pub(super) reason: &'static str,
}

/// A message that is being sent.
struct Sending {
    rest: Pieces,
    opcode: OpCode,
}

pub(super) struct Socket {
    inner: WebSocketStream<Transport<TokioIo<Upgraded>>>,
    receiving: InputMemory,
    /// The library has at most this many bytes that it has not returned in a message.
    buffered_bytes: usize,
    /// Whether a large message has made the library's buffer grow.
    is_buffer_large: bool,
    /// The size that the library's buffer should have, once a query or a produce has decided it.
    read_buffer_bytes: Option<usize>,
    sending: Option<Sending>,
    /// Whether the peer has sent its close. The response to it is the last frame.
    has_peer_closed: bool,
}

impl Socket {
    pub(super) async fn new(upgraded: Upgraded, message_bytes_max: usize, all: &ByteBudget) -> Self {
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .write_buffer_size(0)
            .max_message_size(Some(message_bytes_max))
            .max_frame_size(Some(message_bytes_max));
        let io = Transport::new(TokioIo::new(upgraded));
        let inner = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;
        Self {
            inner,
            receiving: InputMemory::new(all),
            buffered_bytes: 0,
            is_buffer_large: false,
            read_buffer_bytes: None,
            sending: None,
            has_peer_closed: false,
        }
    }

    /// Whether [`send`](Self::send) may be called.
    pub(super) fn can_send(&self) -> bool {
        self.sending.is_none() && !self.has_peer_closed && self.inner.get_ref().queued_bytes() < WRITE_BYTES
    }

    /// Whether so little waits for the peer that further messages should be prepared.
    pub(super) fn needs_more(&self) -> bool {
        self.can_send() && self.inner.get_ref().queued_bytes() < PIECE_BYTES
    }

    /// Whether the peer has accepted all data.
    pub(super) fn is_empty(&self) -> bool {
        self.inner.get_ref().waiting_since().is_none()
    }

    /// How long the peer has accepted nothing although there is data for it.
    pub(super) fn stalled(&self) -> Duration {
        self.inner.get_ref().waiting_since().map_or(Duration::ZERO, |since| running_now() - since)
    }

    /// The age of the message that is being received.
    pub(super) fn receiving_for(&self) -> Duration {
        self.receiving.age(running_now())
    }

    /// Restarts the age of the message that is being received, after the server did not read.
    pub(super) fn restart_receiving(&mut self) {
        self.receiving.restart_time(running_now());
    }

    /// Shrinks the read buffer, unless the peer has produced.
    pub(super) fn note_query(&mut self) {
        self.read_buffer_bytes.get_or_insert(QUERY_READ_BUFFER_BYTES);
        self.renew_buffer();
    }

    /// Gives the socket its full read buffer for good.
    pub(super) fn note_produce(&mut self) {
        self.read_buffer_bytes = Some(READ_BUFFER_BYTES);
        self.renew_buffer();
    }

    /// Sends a message, while [`event`](Self::event) is awaited.
    ///
    /// # Panics
    /// If [`can_send`](Self::can_send) is false.
    pub(super) fn send(&mut self, message: Outgoing) {
        assert!(self.can_send(), "the caller checks it");
        let (rest, data) = match message {
            Outgoing::Text(text) => (text, Data::Text),
            Outgoing::Binary(bytes) => (bytes, Data::Binary),
        };
        self.sending = Some(Sending { rest, opcode: OpCode::Data(data) });
        self.send_frame();
    }

    pub(super) fn ping(&mut self) {
        self.send_control(Message::Ping(Bytes::new()));
    }

    /// Waits for the next event; reads only if `reads`. The future may be dropped, and the function called again, at
    /// any time.
    pub(super) async fn event(&mut self, reads: bool) -> Event {
        poll_fn(|cx| self.poll_event(cx, reads)).await
    }

    /// Sends the reason, and gives the peer `patience` to read it and a moment to close.
    pub(super) async fn close(mut self, close: Close, patience: Duration) {
        self.sending = None;
        let frame = CloseFrame { code: CloseCode::from(close.code), reason: Utf8Bytes::from_static(close.reason) };
        self.send_control(Message::Close(Some(frame)));
        let mut transport = self.inner.get_mut().take();
        // Frees an unfinished message now, so that those of other clients can finish.
        drop(self);
        let flushed = timeout(patience, poll_fn(|cx| transport.poll_send(cx))).await;
        if !matches!(flushed, Ok(Ok(()))) {
            return;
        }
        let (time, bytes) = LINGERING;
        let _ = timeout(time, linger(transport.connection(), bytes)).await;
    }

    /// Sends the next frame of the current message.
    fn send_frame(&mut self) {
        let Some(sending) = &mut self.sending else { return };
        let bytes = sending.rest.len().min(FRAME_BYTES);
        let opcode = std::mem::replace(&mut sending.opcode, OpCode::Data(Data::Continue));
        let header = FrameHeader { is_final: bytes == sending.rest.len(), opcode, ..FrameHeader::default() };
        let queue = self.inner.get_mut().queue();
        header.format(bytes as u64, queue.last_mut()).expect("it is written to memory");
        sending.rest.remove_first(bytes, |piece| queue.push(piece));
        self.sending.take_if(|_| header.is_final);
    }

    fn send_control(&mut self, message: Message) {
        // It fails only after a close.
        let _ = Pin::new(&mut self.inner).start_send(message);
    }

    fn poll_event(&mut self, cx: &mut Context<'_>, reads: bool) -> Poll<Event> {
        while !self.is_empty() {
            match self.inner.get_mut().poll_send(cx) {
                Poll::Ready(Ok(())) if self.sending.is_some() => self.send_frame(),
                Poll::Ready(Ok(())) if !self.has_peer_closed => return Poll::Ready(Event::AllSent),
                Poll::Ready(_) => return Poll::Ready(Event::Gone),
                Poll::Pending => break,
            }
        }
        // A peer that sends pings and reads no pongs is a reader that does not read.
        if !reads || self.has_peer_closed || self.inner.get_ref().queued_bytes() > PENDING_BYTES_MAX {
            return Poll::Pending;
        }
        let next = Pin::new(&mut self.inner).poll_next(cx);
        let read_bytes = self.inner.get_mut().take_read();
        self.buffered_bytes += read_bytes;
        if let Poll::Ready(Some(Ok(message))) = &next
            && !message.is_close()
        {
            self.buffered_bytes -= frame_bytes_min(message.len());
        }
        if !self.receiving.add(read_bytes, running_now()) && next.is_pending() {
            return Poll::Ready(Event::Broken(FULL));
        }
        Poll::Ready(match ready!(next) {
            Some(Ok(Message::Text(text))) => {
                self.receiving.end();
                self.is_buffer_large |= text.len() > INCOMING_BYTES_FREE;
                self.renew_buffer();
                Event::Text(text.into())
            }
            Some(Ok(Message::Binary(_))) => Event::Broken(Close { code: 1003, reason: "frames of a client are text" }),
            Some(Ok(Message::Ping(payload))) => {
                self.receiving.remove_control_frame(payload.len());
                self.queue_response(cx);
                Event::Alive
            }
            Some(Ok(Message::Pong(payload))) => {
                self.receiving.remove_control_frame(payload.len());
                Event::Alive
            }
            Some(Ok(Message::Frame(_))) => Event::Alive,
            Some(Ok(Message::Close(_))) => {
                (self.has_peer_closed, self.sending) = (true, None);
                self.queue_response(cx);
                return self.poll_event(cx, false);
            }
            Some(Err(error)) => broken(&error).map_or(Event::Gone, Event::Broken),
            None => Event::Gone,
        })
    }

    /// The library keeps a buffer for its largest frame for ever, and cannot change its size. So a new instance
    /// replaces it, when it has no unread bytes.
    fn renew_buffer(&mut self) {
        let old = self.inner.get_config();
        let bytes = self.read_buffer_bytes.unwrap_or(READ_BUFFER_BYTES);
        if (self.is_buffer_large || bytes != old.read_buffer_size) && self.buffered_bytes == 0 {
            let config = old.read_buffer_size(bytes);
            let renewed = WebSocketStream::from_raw_socket(self.inner.get_mut().take(), Role::Server, Some(config));
            self.inner = renewed.now_or_never().expect("without a handshake, it does not wait");
            self.is_buffer_large = false;
        }
    }

    /// Lets the library add its response to a ping or a close to the queue.
    fn queue_response(&mut self, cx: &mut Context<'_>) {
        // The transport accepts all at once.
        let _ = Pin::new(&mut self.inner).poll_flush(cx);
    }
}

/// The size of a client's message in one frame. Two frames with the same payload are never smaller.
fn frame_bytes_min(payload_bytes: usize) -> usize {
    FrameHeader { mask: Some([0; 4]), ..FrameHeader::default() }.len(payload_bytes as u64) + payload_bytes
}

/// The close for an error of the protocol; none if the connection is closed.
fn broken(error: &Error) -> Option<Close> {
    match error {
        Error::Capacity(CapacityError::MessageTooLong { .. }) => {
            Some(Close { code: 1009, reason: "the message is larger than --max-body-bytes" })
        }
        Error::Utf8(_) => Some(Close { code: 1007, reason: "a text message is not UTF-8" }),
        Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => None,
        Error::Protocol(_) => Some(Close { code: 1002, reason: "that is not the WebSocket protocol" }),
        _ => None,
    }
}

/// Sends the end of the data, and reads until the peer does the same.
async fn linger(io: &mut TokioIo<Upgraded>, mut bytes_max: usize) {
    let mut buffer = [0; 4 << 10];
    let _ = poll_fn(|cx| Pin::new(&mut *io).poll_shutdown(cx)).await;
    loop {
        let mut read = ReadBuf::new(&mut buffer);
        let done = poll_fn(|cx| Pin::new(&mut *io).poll_read(cx, &mut read)).await;
        let count = read.filled().len();
        if done.is_err() || count == 0 || count > bytes_max {
            return;
        }
        bytes_max -= count;
    }
}
