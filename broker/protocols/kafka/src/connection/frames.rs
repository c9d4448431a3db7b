//! Reads and writes frames: a length of 32 bits, and so many bytes. Both have limits of time and memory.

use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use levada_model::{Backoff, HeldBytes, Principal, limits};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Shared;
use crate::api::{APIS, is_open};
use crate::codec::{API_VERSIONS_KEY, Api, ApiRequest};
use crate::failure::ConnectionError;
use crate::messages::{produce, sasl_authenticate};

const LENGTH_BYTES: usize = 4;
/// Key, version, correlation id and the length of the client id.
const HEADER_BYTES_MIN: usize = 10;
/// The least and the most memory that a frame gets before its bytes have arrived.
const FIRST_BYTES_MIN: usize = 4 << 10;
const FIRST_BYTES_MAX: usize = 2 << 20;
/// The waits of a large frame while the memory for requests is full. They are limited, because unfinished frames may
/// wait for each other.
const MEMORY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(5);

/// The first bytes of a request in a version that the broker serves, or in any version of ApiVersions. They decide
/// whether and when the broker reads the rest.
pub(super) struct FrameStart {
    pub(super) api: &'static Api,
    pub(super) length: usize,
    /// The API's key and version. None for a message of SASL without a header.
    head: Option<[u8; 4]>,
}

/// A whole request.
pub(super) struct Frame {
    pub(super) api: &'static Api,
    /// Whether it is a message of SASL without a header.
    pub(super) is_raw: bool,
    /// The frame without its length. It has its own allocation, because the tail cache keeps produced batches.
    pub(super) bytes: BytesMut,
    pub(super) memory: HeldBytes,
}

/// Reads the start of the next frame, which takes no memory.
pub(super) async fn read_start(
    shared: &Shared,
    input: &mut (impl AsyncRead + Unpin),
    is_raw: bool,
) -> Result<FrameStart, ConnectionError> {
    let mut start = [0; 8];
    let wanted = if is_raw { &mut start[..LENGTH_BYTES] } else { &mut start[..] };
    Transfer::of_request(shared).step(0, input.read_exact(wanted)).await?;
    let [a, b, c, d, head @ ..] = start;
    if is_raw {
        let length = check_length(i32::from_be_bytes([a, b, c, d]), 0, limits::KAFKA_LOGIN_BYTES_MAX)?;
        return Ok(FrameStart { api: sasl_authenticate::Request::API, length, head: None });
    }
    let (api, length) = check_start(start)?;
    Ok(FrameStart { api, length, head: Some(head) })
}

/// Reads the rest of a frame. Its memory grows with the bytes that the client has really sent: in this frame, or in the
/// largest earlier one. So the frames of a steady producer are never moved.
pub(super) async fn read_frame(
    shared: &Shared,
    input: &mut (impl AsyncRead + Unpin),
    FrameStart { api, length, head }: FrameStart,
    who: &Principal,
    largest_bytes: usize,
) -> Result<Frame, ConnectionError> {
    let transfer = Transfer::of_request(shared);
    let budget = if api.key == produce::Request::API.key { &shared.produces } else { &shared.other_requests };
    let mut bytes = head.map(Vec::from).unwrap_or_default();
    let mut memory = budget.of(who).join();
    while bytes.len() < length {
        let received = bytes.len();
        if received >= memory.bytes() {
            let first = (2 * largest_bytes).clamp(FIRST_BYTES_MIN, FIRST_BYTES_MAX);
            reserve(&mut memory, length.min(first.max(2 * received))).await?;
            bytes.reserve_exact(memory.bytes() - received);
        }
        transfer.step(received, input.read_buf(&mut (&mut bytes).limit(memory.bytes() - received))).await?;
    }
    shared.metrics.received_bytes.inc_by((LENGTH_BYTES + length) as u64);
    // Neither conversion copies the bytes.
    Ok(Frame { api, is_raw: head.is_none(), bytes: Bytes::from(bytes).into(), memory })
}

/// Writes a frame whose pieces have `bytes` together.
pub(super) async fn write_frame(
    shared: &Shared,
    output: &mut (impl AsyncWrite + Unpin),
    pieces: &[Bytes],
    bytes: usize,
) -> Result<(), ConnectionError> {
    let transfer = Transfer { begun: Instant::now(), pause_max: shared.options.write_timeout, subject: "response" };
    let length = i32::try_from(bytes).map_err(|_| ConnectionError::OutOfMemory { bytes })?.to_be_bytes();
    let mut slices = Vec::with_capacity(1 + pieces.len());
    slices.push(IoSlice::new(&length));
    slices.extend(pieces.iter().map(|piece| IoSlice::new(piece)));
    let mut rest = &mut slices[..];
    let mut sent = 0;
    while !rest.is_empty() {
        let count = transfer.step(sent, output.write_vectored(rest)).await?;
        IoSlice::advance_slices(&mut rest, count);
        sent += count;
    }
    // TLS may still have the last bytes in its buffer.
    transfer.step(sent, async { output.flush().await.map(|()| sent) }).await?;
    shared.metrics.sent_bytes.inc_by(sent as u64);
    Ok(())
}

/// The API and the length of the frame that begins with these bytes.
fn check_start(start: [u8; 8]) -> Result<(&'static Api, usize), ConnectionError> {
    let [a, b, c, d, e, f, g, h] = start;
    // Both are far above the largest length. A web page can send them to a port on loopback.
    match [a, b, c] {
        [0x16, 0x03, _] => return Err(ConnectionError::Tls),
        method if method.iter().all(u8::is_ascii_uppercase) => return Err(ConnectionError::Http),
        _ => {}
    }
    let length = i32::from_be_bytes([a, b, c, d]);
    let key = i16::from_be_bytes([e, f]);
    let version = i16::from_be_bytes([g, h]);
    let api = APIS.iter().copied().find(|api| api.key == key);
    let max = match api {
        Some(api) if is_open(api) => limits::KAFKA_LOGIN_BYTES_MAX,
        _ if key == produce::Request::API.key => limits::KAFKA_PRODUCE_BYTES_MAX,
        _ => limits::KAFKA_REQUEST_BYTES_MAX,
    };
    let bytes = check_length(length, HEADER_BYTES_MIN, max)?;
    let api = api.ok_or(ConnectionError::UnknownApi(key))?;
    if !api.versions.contains(&version) && key != API_VERSIONS_KEY {
        return Err(ConnectionError::Version { api, version });
    }
    Ok((api, bytes))
}

fn check_length(length: i32, min: usize, max: usize) -> Result<usize, ConnectionError> {
    let bytes = usize::try_from(length).ok().filter(|bytes| (min..=max).contains(bytes));
    bytes.ok_or(ConnectionError::Length { length, min, max })
}

async fn reserve(memory: &mut HeldBytes, bytes: usize) -> Result<(), ConnectionError> {
    let more = bytes - memory.bytes();
    let mut backoff = MEMORY_BACKOFF;
    let mut waited = Duration::ZERO;
    while !memory.set(bytes) {
        memory.give_back(more);
        let wait = backoff.next_wait();
        waited += wait;
        if waited > MEMORY_WAIT_MAX {
            return Err(ConnectionError::OutOfMemory { bytes });
        }
        sleep_until(Instant::now() + wait).await;
    }
    Ok(())
}

/// The time limits of one frame: a longest pause, and a lowest average speed. So a slow client cannot keep memory for
/// long.
struct Transfer {
    begun: Instant,
    pause_max: Duration,
    subject: &'static str,
}

impl Transfer {
    fn of_request(shared: &Shared) -> Self {
        Self { begun: Instant::now(), pause_max: shared.options.read_timeout, subject: "request" }
    }

    /// Runs one read or write, after `bytes` of the frame. Returns how many it has moved, at least one.
    async fn step(&self, bytes: usize, io: impl Future<Output = io::Result<usize>>) -> Result<usize, ConnectionError> {
        let earned = Duration::from_secs(bytes as u64 / limits::INCOMING_BYTES_A_SECOND_MIN);
        match timeout_at(Instant::now().min(self.begun + earned) + self.pause_max, io).await {
            Err(_) => Err(ConnectionError::TooSlow { subject: self.subject, bytes }),
            Ok(Ok(0)) => Err(ConnectionError::HalfFrame),
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Err(ConnectionError::HalfFrame),
            Ok(moved) => Ok(moved?),
        }
    }
}
