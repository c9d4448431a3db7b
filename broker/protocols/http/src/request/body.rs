//! Request bodies: decompressed, counted and timed while they come. No memory is allocated for a declared size.
//!
//! The size of a compressed body is measured before the body is decompressed, so that a bomb uses no more memory than
//! its compressed bytes.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequest, Request};
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use http::{HeaderMap, HeaderValue, header};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use levada_api::media::{JAVASCRIPT, OCTET_STREAM, WASM};
use levada_api::{ErrorCode, Problem};
use levada_input_formats::{Door, decode_document};
use levada_model::limits::COMPRESSION_RATIO_MAX;
use levada_model::limits::INCOMING_BYTES_A_SECOND_MIN;
use levada_model::{ByteBudget, HeldBytes, Principal};
use levada_threads::{CpuWork, run_for};

use super::decompression::{Damaged, Decompressor, Encoding};
use super::input::{InputMemory, running_now, within_running_time};
use super::media::{content_type, unsupported_media_type};
use crate::response::ProblemResponse;
use crate::state::{AppState, BodyLimits};

/// How much of a declared size is reserved, as a multiple of what has come.
const AHEAD_FACTOR: usize = 4;
/// The maximum number of bytes of one piece of a decompressed stream.
const PIECE_BYTES: usize = 64 << 10;

/// A whole body, decompressed: at most `--max-body-bytes`. Keep its share of the memory for all bodies as long as the
/// bytes are used.
pub(crate) struct BodyBytes(pub(crate) Bytes, pub(crate) HeldBytes);

/// A whole module, decompressed: at most `--max-module-bytes`. Its memory counts like that of a body.
pub(crate) enum ModuleBody {
    Wasm(Bytes, HeldBytes),
    Script(String, HeldBytes),
}

impl FromRequest<AppState> for BodyBytes {
    type Rejection = ProblemResponse;

    async fn from_request(request: Request, state: &AppState) -> Result<Self, ProblemResponse> {
        whole(request, state.limits(), state.incoming()).await.map(|(bytes, held)| Self(bytes, held))
    }
}

impl FromRequest<AppState> for ModuleBody {
    type Rejection = ProblemResponse;

    async fn from_request(request: Request, state: &AppState) -> Result<Self, ProblemResponse> {
        let is_script = match content_type(request.headers()).as_deref() {
            // Some generated clients can send bytes of no other type.
            Some(WASM | OCTET_STREAM) => false,
            // Many tools still use the names from before RFC 9239.
            Some(JAVASCRIPT | "application/javascript" | "application/x-javascript") => true,
            _ => return Err(unsupported_media_type(request.headers(), &[WASM, OCTET_STREAM, JAVASCRIPT]).into()),
        };
        let (bytes, held) = whole(request, state.module_limits, state.incoming()).await?;
        if !is_script {
            return Ok(Self::Wasm(bytes, held));
        }
        let text = run_for(held.budget().owner(), CpuWork::Parse, bytes.len(), move || {
            decode_document(&bytes).map(String::from)
        })
        .await;
        let text = text.map_err(|error| Problem::new(ErrorCode::InvalidModule, error.message(Door::Query)))?;
        Ok(Self::Script(text, held))
    }
}

/// Reads a body in two steps, between which its signature is checked.
impl BodyBytes {
    pub(crate) async fn as_sent(body: Body, sender: &Principal, state: &AppState) -> Result<Self, Problem> {
        let (bytes, held) = as_sent(body, state.limits(), &state.incoming().of(sender)).await?;
        Ok(Self(bytes, held))
    }

    /// Decompresses the body, and charges its memory to `owner` from now on. A body that cannot be decompressed is
    /// returned unchanged, with its problem.
    pub(crate) async fn decompressed(
        self,
        headers: &HeaderMap,
        owner: &Principal,
        state: &AppState,
    ) -> Result<(Self, Option<Problem>), Problem> {
        let Self(bytes, of_sender) = self;
        drop(of_sender);
        let mut held = state.incoming().of(owner).join();
        if !held.set(bytes.len()) {
            return Err(memory_full());
        }
        let encoding = match encoding(headers) {
            Ok(Some(encoding)) => encoding,
            other => return Ok((Self(bytes, held), other.err())),
        };
        let mut as_sent = held.join();
        match decompressed(bytes.clone(), encoding, state.limits(), held).await {
            Ok((bytes, held)) => Ok((Self(bytes, held), None)),
            Err(problem) if problem.code != ErrorCode::InvalidBody => Err(problem),
            Err(problem) if as_sent.set(bytes.len()) => Ok((Self(bytes, as_sent), Some(problem))),
            Err(_) => Err(memory_full()),
        }
    }
}

/// A budget, for the principal of a request.
fn of_caller(all: &ByteBudget, parts: &http::request::Parts) -> ByteBudget {
    parts.extensions.get().map_or_else(|| all.of(&Principal::anonymous()), |who| all.of(who))
}

pub(super) async fn whole(
    request: Request,
    limits: BodyLimits,
    all: &ByteBudget,
) -> Result<(Bytes, HeldBytes), ProblemResponse> {
    let (parts, body) = request.into_parts();
    let encoding = encoding(&parts.headers)?;
    let (bytes, held) = as_sent(body, limits, &of_caller(all, &parts)).await?;
    let Some(encoding) = encoding else { return Ok((bytes, held)) };
    Ok(Box::pin(decompressed(bytes, encoding, limits, held)).await?)
}

async fn as_sent(mut body: Body, limits: BodyLimits, budget: &ByteBudget) -> Result<(Bytes, HeldBytes), Problem> {
    // The declared length is used only to reject the body, before hyper sends `100 Continue`.
    if body.size_hint().lower() > limits.bytes_max as u64 {
        return Err(too_large(limits));
    }
    let arrived = match body.frame().now_or_never() {
        Some(Some(frame)) => data_of(frame)?,
        Some(None) => return Ok((Bytes::new(), budget.join())),
        None => Bytes::new(),
    };
    // A small body usually comes with its head, and then needs no clock.
    if body.is_end_stream() && arrived.len() <= limits.bytes_max {
        let mut held = budget.join();
        return if held.set(arrived.len()) { Ok((arrived, held)) } else { Err(memory_full()) };
    }
    let mut input = InputMemory::new(budget);
    let bytes = Box::pin(collect(arrived, body, limits, &mut input)).await?;
    Ok((bytes, input.into_held()))
}

async fn decompressed(
    bytes: Bytes,
    encoding: Encoding,
    limits: BodyLimits,
    mut held: HeldBytes,
) -> Result<(Bytes, HeldBytes), Problem> {
    // A few bytes may decompress to as many as are allowed, which is not known before.
    let who = held.budget().owner().clone();
    let decompressed = run_for(&who, CpuWork::Check, limits.bytes_max, move || {
        let body = decompress_whole(&bytes, encoding, limits, &mut held)?.freeze();
        Ok::<_, Problem>((body, held))
    });
    decompressed.await
}

/// Joins the pieces, without unused capacity; a body that comes in one piece is not copied.
async fn collect(
    mut first: Bytes,
    mut body: Body,
    limits: BodyLimits,
    input: &mut InputMemory,
) -> Result<Bytes, Problem> {
    let declared = first.len().saturating_add(usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX));
    if first.is_empty() {
        first = next_piece(&mut body, limits, input).await?.unwrap_or_default();
    } else if !input.add(first.len(), running_now()) {
        return Err(memory_full());
    }
    let mut whole = Vec::new();
    let mut size = first.len();
    if size > limits.bytes_max {
        return Err(too_large(limits));
    }
    while !body.is_end_stream() {
        let Some(piece) = next_piece(&mut body, limits, input).await? else { break };
        if piece.len() > limits.bytes_max - size {
            return Err(too_large(limits));
        }
        size += piece.len();
        if whole.capacity() < size && size <= declared {
            whole.reserve_exact(declared.min(AHEAD_FACTOR * size) - whole.len());
        }
        whole.extend_from_slice(&std::mem::take(&mut first));
        whole.extend_from_slice(&piece);
    }
    Ok(if whole.is_empty() { first } else { whole.into_boxed_slice().into() })
}

/// The next bytes of a whole body, which has to arrive fast enough; none at the end.
async fn next_piece(body: &mut Body, limits: BodyLimits, input: &mut InputMemory) -> Result<Option<Bytes>, Problem> {
    let time_left = input.time_max(limits.timeout).saturating_sub(input.age(running_now()));
    let piece = match next_bytes(body, limits.timeout.min(time_left)).await {
        Err(problem) if problem.code == ErrorCode::RequestTimeout && time_left < limits.timeout => {
            let detail =
                format!("the body arrives too slowly: expected at least {INCOMING_BYTES_A_SECOND_MIN} bytes a second");
            return Err(Problem::new(ErrorCode::RequestTimeout, detail));
        }
        piece => piece?,
    };
    if !input.add(piece.as_ref().map_or(0, Bytes::len), running_now()) {
        return Err(memory_full());
    }
    Ok(piece)
}

/// The next bytes of the connection; none at the end.
async fn next_bytes(body: &mut Body, wait: Duration) -> Result<Option<Bytes>, Problem> {
    loop {
        let frame = within_running_time(wait, body.frame()).await.ok_or_else(|| {
            let detail = format!("no further bytes of the body came within {} ms", wait.as_millis());
            Problem::new(ErrorCode::RequestTimeout, detail)
        })?;
        match frame.map(data_of).transpose()? {
            Some(data) if data.is_empty() => {}
            data => return Ok(data),
        }
    }
}

/// Trailers are not part of the body, and give no bytes.
fn data_of(frame: Result<Frame<Bytes>, axum::Error>) -> Result<Bytes, Problem> {
    let frame =
        frame.map_err(|error| Problem::new(ErrorCode::InvalidBody, format!("the body ended early: {error}")))?;
    Ok(frame.into_data().unwrap_or_default())
}

fn decompress_whole(
    input: &[u8],
    encoding: Encoding,
    limits: BodyLimits,
    held: &mut HeldBytes,
) -> Result<BytesMut, Problem> {
    let size = decompress_pieces(input, encoding, limits, |_| ())?;
    if !held.set(input.len() + size) {
        return Err(memory_full());
    }
    let mut whole = BytesMut::with_capacity(size);
    decompress_pieces(input, encoding, limits, |piece| whole.extend_from_slice(piece))?;
    Ok(whole)
}

/// Decompresses `input` piece by piece. Calls `handle` with each piece; returns the size.
fn decompress_pieces(
    mut input: &[u8],
    encoding: Encoding,
    limits: BodyLimits,
    mut handle: impl FnMut(&[u8]),
) -> Result<usize, Problem> {
    let mut decompressor = Decompressor::new(encoding);
    let mut piece = BytesMut::new();
    let mut size = 0;
    loop {
        let more = decompressor.step(&mut input, &mut piece, PIECE_BYTES).map_err(damaged)?;
        size += piece.len();
        if size > limits.bytes_max {
            return Err(too_large(limits));
        }
        handle(&piece);
        piece.clear();
        if input.is_empty() && !more {
            break;
        }
    }
    decompressor.finish().map_err(damaged)?;
    Ok(size)
}

/// A body as it comes, decompressed, of any length. Each piece has at most some 100 KiB or what came in one read.
pub(crate) struct BodyStream {
    body: Body,
    limits: BodyLimits,
    decompressor: Option<Decompressor>,
    /// Compressed bytes that are not decompressed yet.
    input: Bytes,
    /// Whether more output follows than fitted into the last piece.
    more: bool,
    /// How many more decompressed bytes the compressed ones so far allow.
    allowed_bytes: u64,
    /// The current line, if it has not ended.
    line: InputMemory,
    /// The memory of the decompressor.
    window: HeldBytes,
}

impl FromRequest<AppState> for BodyStream {
    type Rejection = ProblemResponse;

    async fn from_request(request: Request, state: &AppState) -> Result<Self, ProblemResponse> {
        let (parts, body) = request.into_parts();
        let decompressor = encoding(&parts.headers)?.map(Decompressor::new);
        let line = InputMemory::new(&of_caller(state.incoming(), &parts));
        let window = of_caller(&state.windows, &parts).join();
        let limits = state.limits();
        let input = Bytes::new();
        let allowed_bytes = limits.bytes_max as u64;
        Ok(Self { body, limits, decompressor, input, more: false, allowed_bytes, line, window })
    }
}

impl BodyStream {
    /// Counts the bytes of a line that has not ended. A long one has to arrive as fast as a whole body.
    ///
    /// # Errors
    /// 503 if they do not fit.
    pub(crate) fn keep_line(&mut self, bytes: usize) -> Result<(), Problem> {
        if self.line.set(bytes, running_now()) { Ok(()) } else { Err(memory_full()) }
    }

    /// How long to wait for the next bytes.
    fn patience(&self) -> Duration {
        let wait = self.limits.timeout;
        if !self.line.is_large() {
            return wait;
        }
        wait.min(self.line.time_max(wait).saturating_sub(self.line.age(running_now())))
    }

    /// The next bytes; none at the end.
    ///
    /// # Errors
    /// 408 if nothing arrives in time, 400 if the body ends early or is damaged, 413 if it is compressed too much, 503
    /// if there is no memory to decompress it. Do not call it again after an error.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        let patience = self.patience();
        let Some(decompressor) = &mut self.decompressor else {
            return next_bytes(&mut self.body, patience).await;
        };
        loop {
            while !self.input.is_empty() || self.more {
                let mut piece = BytesMut::new();
                let mut rest = &self.input[..];
                self.more = decompressor.step(&mut rest, &mut piece, PIECE_BYTES).map_err(damaged)?;
                self.input = self.input.slice(self.input.len() - rest.len()..);
                if !self.window.set(decompressor.window_bytes()) {
                    return Err(memory_full());
                }
                self.allowed_bytes =
                    self.allowed_bytes.checked_sub(piece.len() as u64).ok_or_else(compressed_too_much)?;
                if !piece.is_empty() {
                    return Ok(Some(piece.freeze()));
                }
            }
            match next_bytes(&mut self.body, patience).await? {
                Some(input) => {
                    self.allowed_bytes = self.allowed_bytes.saturating_add(COMPRESSION_RATIO_MAX * input.len() as u64);
                    self.input = input;
                }
                None => {
                    decompressor.finish().map_err(damaged)?;
                    self.decompressor = None;
                    return Ok(None);
                }
            }
        }
    }
}

/// The encoding of the body; none if it is not compressed.
fn encoding(headers: &HeaderMap) -> Result<Option<Encoding>, Problem> {
    let mut found = None;
    for value in headers.get_all(header::CONTENT_ENCODING) {
        for name in value.to_str().unwrap_or("?").split(',').map(str::trim) {
            let next = match name.to_ascii_lowercase().as_str() {
                "" | "identity" => continue,
                "gzip" | "x-gzip" => Encoding::Gzip,
                "zstd" => Encoding::Zstd,
                _ => return Err(unsupported(value)),
            };
            if found.replace(next).is_some() {
                return Err(unsupported(value));
            }
        }
    }
    Ok(found)
}

fn unsupported(got: &HeaderValue) -> Problem {
    let detail = format!("unsupported Content-Encoding {got:?}: expected gzip or zstd, and only one of them");
    Problem::new(ErrorCode::UnsupportedEncoding, detail).with(|m| m.accepted = vec!["gzip".into(), "zstd".into()])
}

fn too_large(BodyLimits { bytes_max, setting, .. }: BodyLimits) -> Problem {
    let kind = if setting.starts_with("--") { "setting " } else { "" };
    let detail = format!("the body has more than {bytes_max} bytes after decompression ({kind}{setting})");
    Problem::new(ErrorCode::BodyTooLarge, detail).limited(setting, bytes_max as u64)
}

fn compressed_too_much() -> Problem {
    let detail = format!(
        "the body is larger than --max-body-bytes, and decompresses to more than {COMPRESSION_RATIO_MAX} times its size; send \
        it without compression"
    );
    Problem::new(ErrorCode::BodyTooLarge, detail).limited("compression ratio", COMPRESSION_RATIO_MAX)
}

/// The problem of input that does not fit into the memory of all clients.
pub(crate) fn memory_full() -> Problem {
    Problem::new(ErrorCode::Overloaded, "the memory for the requests of all clients is full; try again")
}

fn damaged(Damaged(detail): Damaged) -> Problem {
    Problem::new(ErrorCode::InvalidBody, format!("the body cannot be decompressed: {detail}"))
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::io::Write;

    use futures_util::{FutureExt, StreamExt, stream};
    use levada_model::limits::INCOMING_BYTES_FREE;
    use tokio::time::timeout;

    use super::*;

    const LIMITS: BodyLimits =
        BodyLimits { bytes_max: 16 << 20, setting: "--max-body-bytes", timeout: Duration::from_secs(30) };

    /// A request whose client sends this many bytes and then stops.
    fn unfinished(bytes: usize) -> Request {
        let come = stream::iter([Ok::<_, !>(Bytes::from(vec![b' '; bytes]))]);
        Request::new(Body::from_stream(come.chain(stream::pending())))
    }

    fn code(read: Option<Result<(Bytes, HeldBytes), ProblemResponse>>) -> Option<ErrorCode> {
        read.map(|read| read.expect_err("it is rejected").0.code)
    }

    #[tokio::test]
    async fn all_bodies_together_use_no_more_than_their_memory_and_small_ones_always_pass() {
        let all = ByteBudget::new(4 * INCOMING_BYTES_FREE, INCOMING_BYTES_FREE);
        let mut slow = [
            Box::pin(whole(unfinished(INCOMING_BYTES_FREE * 2), LIMITS, &all)),
            Box::pin(whole(unfinished(INCOMING_BYTES_FREE * 2), LIMITS, &all)),
        ];
        assert!(slow.iter_mut().all(|slow| slow.now_or_never().is_none()), "they wait for more");
        assert_eq!(
            code(whole(unfinished(INCOMING_BYTES_FREE + 1), LIMITS, &all).now_or_never()),
            Some(ErrorCode::Overloaded)
        );
        let small = Request::new(Body::from(vec![b' '; INCOMING_BYTES_FREE]));
        assert!(whole(small, LIMITS, &all).await.is_ok());
        drop(slow);
        assert_eq!(all.used_bytes(), 0);
    }

    /// A request whose body decompresses to this many spaces.
    fn gzip_request(bytes: usize) -> Request {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&vec![b' '; bytes]).expect("in memory");
        let body = Body::from(encoder.finish().expect("in memory"));
        Request::builder().header(header::CONTENT_ENCODING, "gzip").body(body).expect("a request")
    }

    #[tokio::test]
    async fn the_decompressed_size_counts_as_long_as_the_body_is_used() {
        let all = ByteBudget::new(4 * INCOMING_BYTES_FREE, 0);
        let (body, held) = whole(gzip_request(3 * INCOMING_BYTES_FREE), LIMITS, &all).await.expect("it fits");
        assert!(held.bytes() >= body.len());
        let second = whole(gzip_request(3 * INCOMING_BYTES_FREE), LIMITS, &all).await;
        assert_eq!(code(Some(second)), Some(ErrorCode::Overloaded));
        drop(held);
        assert_eq!(all.used_bytes(), 0);
    }

    #[tokio::test]
    async fn a_body_that_comes_byte_by_byte_is_rejected_though_something_always_comes() {
        let all = ByteBudget::new(1 << 20, INCOMING_BYTES_FREE);
        let limits = BodyLimits { timeout: Duration::from_millis(40), ..LIMITS };
        let bytes = stream::iter(0..50).then(|_| async {
            // Less than the wait for the next piece.
            let _ = timeout(Duration::from_millis(30), pending::<()>()).await;
            Ok::<_, !>(Bytes::from_static(b" "))
        });
        let read = whole(Request::new(Body::from_stream(bytes)), limits, &all).await;
        assert_eq!(code(Some(read)), Some(ErrorCode::RequestTimeout));
    }
}
