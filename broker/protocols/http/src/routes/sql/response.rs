//! The lines of statements as a response: NDJSON, one JSON object, or an event stream.
//!
//! The next chunk is taken when the connection has accepted the last one, so a client that reads slowly only slows its
//! query.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures_util::stream;
use levada_api::media::{EVENT_STREAM, JSON, NDJSON};
use levada_api::{ErrorCode, Problem, SqlChunk, SqlLine, SqlLineType};
use levada_model::Warning;
use tokio::time::timeout;

use super::QueryOutput;
use crate::response::{IsEndless, RETRY_MS, streamed, write_problem_event};

/// The id of the last event of a query that must not run again.
pub(super) const END_ID: &str = "end";
/// The line with the id of an event, for a topic with few partitions.
const USUAL_ID_BYTES: usize = 128;

/// How a response separates its lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    Ndjson,
    /// `{"lines":[…]}`, for generated clients.
    Json,
    Events,
}

/// A response that is being written.
struct Writer {
    output: QueryOutput,
    framing: Framing,
    heartbeat: Duration,
    has_begun: bool,
    has_ended: bool,
}

/// The response with all lines. It says that it is still there after each `heartbeat` without one.
pub(super) fn stream(output: QueryOutput, framing: Framing, heartbeat: Duration) -> Response {
    let is_push = output.is_push();
    let writer = Writer { output, framing, heartbeat, has_begun: false, has_ended: false };
    let pieces = stream::unfold(writer, |mut writer| async move {
        if writer.has_ended {
            return None;
        }
        Some((Ok::<_, !>(writer.next_piece().await), writer))
    });
    let media = match framing {
        Framing::Ndjson => NDJSON,
        Framing::Json => JSON,
        Framing::Events => EVENT_STREAM,
    };
    let mut response = streamed(Body::from_stream(pieces), media);
    if is_push {
        response.extensions_mut().insert(IsEndless);
    }
    response
}

impl Writer {
    async fn next_piece(&mut self) -> Vec<u8> {
        let mut piece = match timeout(self.heartbeat, self.output.next()).await {
            Ok(Ok(Some(chunk))) => self.write(chunk),
            Ok(Ok(None)) => {
                self.has_ended = true;
                self.write(SqlChunk::default())
            }
            Ok(Err(problem)) => self.fail(problem),
            Err(_) => self.keep_alive(),
        };
        if self.has_ended && self.framing == Framing::Json {
            piece.extend_from_slice(b"\n]}\n");
        }
        piece
    }

    fn write(&mut self, chunk: SqlChunk) -> Vec<u8> {
        self.has_ended |= chunk.iter().next_back().is_some_and(|(line_type, _)| line_type == SqlLineType::End);
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        match self.framing {
            Framing::Ndjson => chunk.into_bytes(),
            Framing::Json => array_items(&chunk, is_first),
            Framing::Events => events(&chunk, is_first),
        }
    }

    fn write_line(&mut self, line: &SqlLine) -> Vec<u8> {
        let mut chunk = SqlChunk::default();
        chunk.push(line);
        self.write(chunk)
    }

    fn fail(&mut self, problem: Problem) -> Vec<u8> {
        self.has_ended = true;
        if self.framing != Framing::Events {
            return self.write_line(&SqlLine::Problem { problem: Box::new(problem) });
        }
        let mut out = Vec::new();
        write_problem_event(&mut out, &problem);
        if problem.code == ErrorCode::QueryChanged {
            // The browser forgets its cursor, so the rows of the new query replace the old ones.
            end_event(&mut out, Some(""));
            return out;
        }
        // After the end of a login, the page needs its last cursor for a new ticket. The next 401 stops the browser.
        let may_continue = problem.retryable || problem.code == ErrorCode::Unauthenticated;
        end_event(&mut out, (!may_continue).then_some(END_ID));
        out
    }

    /// A query that runs sends `progress`. One that waits for a quota cannot, and would look like a lost connection.
    fn keep_alive(&mut self) -> Vec<u8> {
        match (self.framing, self.output.paused_by()) {
            (Framing::Events, _) => b"event: heartbeat\ndata: {}\n\n".to_vec(),
            (_, Some(exceeded)) => {
                self.write_line(&SqlLine::from(&Warning::advice(format!("the query pauses: {exceeded}"))))
            }
            (_, None) => Vec::new(),
        }
    }
}

/// The first chunk has a line, unless it is the last.
fn array_items(chunk: &SqlChunk, is_first: bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(chunk.as_bytes().len() + chunk.len() + 16);
    if is_first {
        out.extend_from_slice(b"{\"lines\":[");
    }
    for (index, (_, line)) in chunk.iter().enumerate() {
        out.extend_from_slice(if is_first && index == 0 { b"\n" } else { b",\n" });
        out.extend_from_slice(line);
    }
    out
}

fn events(chunk: &SqlChunk, is_first: bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(chunk.as_bytes().len() + 8 * chunk.len() + USUAL_ID_BYTES);
    if is_first {
        out.extend_from_slice(format!("retry: {RETRY_MS}\n").as_bytes());
    }
    for (line_type, line) in chunk.iter() {
        // An event without a name reaches `EventSource.onmessage`.
        out.extend_from_slice(b"data: ");
        out.extend_from_slice(line);
        out.push(b'\n');
        match line_type {
            SqlLineType::End => end_event(&mut out, Some(END_ID)),
            SqlLineType::Progress => end_event(&mut out, cursor_of(line)),
            _ => end_event(&mut out, None),
        }
    }
    out
}

fn end_event(out: &mut Vec<u8>, id: Option<&str>) {
    if let Some(id) = id {
        for part in ["id: ", id, "\n"] {
            out.extend_from_slice(part.as_bytes());
        }
    }
    out.push(b'\n');
}

/// No character of a cursor needs an escape, so the line need not be parsed.
fn cursor_of(progress: &[u8]) -> Option<&str> {
    let (_, rest) = str::from_utf8(progress).ok()?.split_once(r#""cursor":""#)?;
    rest.split('"').next()
}
