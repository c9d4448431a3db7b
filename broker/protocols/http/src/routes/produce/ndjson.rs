//! `application/x-ndjson`: one record in each line, a stream of any length, with a result for each line while it comes.
//!
//! One loop does both directions: it collects the lines that have arrived, stores them, writes their results, and only
//! then reads the next lines. So the disk and the client's own reading slow a sender down, and a stream costs one
//! unfinished line, one batch and its results, however long it is. If the client disconnects, the lines that the engine
//! has accepted are stored.
//!
//! The response to a body of a known length begins only when a line is stored, so that its status can say that none
//! was.
//! Not here: how the lines arrive (`intake`).

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::header;
use levada_api::media::NDJSON;
use levada_api::{InvalidRecords, LineAnswer, Problem, RecordIn, ResultsWord, parse_record};
use levada_engine::{Encoding, Placed, ProduceRequest};
use levada_model::PartitionIndex;
use tokio::time::timeout;

use super::intake::Intake;
use super::lines::{Boundary, Line};
use super::options::{self, Endpoint, WriteOptions};
use super::refusal::Refusal;
use super::skipping::{self, OnError};
use super::stored::{Outcome, StoreReport};
use super::{Target, encoding};
use crate::problems::produce::line;
use crate::rejections::Causes;
use crate::request::{Params, memory_full, with_cause};
use crate::response::{CountedPiece, ProblemResponse, streamed};
use crate::state::AppState;

/// The response begins anyway after this many refused lines, since their results wait in memory.
const LEADING_REFUSED_LINES_MAX: u64 = 10_000;
/// The response begins anyway if the first line takes so long: the client may wait for it before it sends.
const FIRST_LINE_WAIT: Duration = Duration::from_secs(2);

pub(super) async fn produce(
    target: Target,
    state: &AppState,
    mut params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    let acks = options::acks(&mut params)?;
    let results = params.value("results", ResultsWord::read)?.unwrap_or_default();
    let encoding = encoding::read(&mut params)?;
    options::finish_without_partition(params)?;
    let headers = request.headers();
    let options = WriteOptions::read(Endpoint::Ndjson, headers, acks)?;
    let has_length = headers.contains_key(header::CONTENT_LENGTH);
    let mut upload = Upload {
        intake: Intake::open(&target, state, request, Boundary::LineBreak).await?,
        target,
        options,
        results,
        encoding,
        app: state.clone(),
        keyless_to: None,
        accepted: 0,
        refused: 0,
        causes: Causes::default(),
        refusal: has_length.then(Refusal::default),
    };
    let first = if has_length { Some(Ok(upload.until_stored().await?)) } else { None };
    let lines = stream::unfold(upload, |mut upload| async move {
        let lines = upload.step().await?;
        Some((Ok::<_, !>(lines), upload))
    });
    Ok(streamed(Body::from_stream(stream::iter(first).chain(lines)), NDJSON))
}

/// A line as it was sent, or why it cannot be stored.
struct Sent {
    line: u64,
    record: Result<RecordIn, Problem>,
}

impl Sent {
    /// Whether it is a record with neither a key nor a partition.
    fn is_keyless(&self) -> bool {
        self.record.as_ref().is_ok_and(|sent| sent.record.key.is_none() && sent.partition.is_none())
    }
}

struct Upload {
    target: Target,
    intake: Intake,
    options: WriteOptions,
    results: ResultsWord,
    encoding: Encoding,
    app: AppState,
    /// The partition of the first record without a key; the others of the request go there too.
    keyless_to: Option<PartitionIndex>,
    accepted: u64,
    refused: u64,
    /// Why no line is stored so far, while the response has not begun.
    refusal: Option<Refusal>,
    /// The causes that are not reported yet.
    causes: Causes,
}

impl Upload {
    /// Stores lines until one is stored or the body ends, and returns their results.
    ///
    /// # Errors
    /// If the body has lines, and none is stored.
    async fn until_stored(&mut self) -> Result<Bytes, Problem> {
        let mut results = Vec::new();
        let mut held = self.app.incoming().of(&self.target.who).join();
        while self.accepted == 0 && self.refused < LEADING_REFUSED_LINES_MAX {
            let sent = if self.refused == 0 {
                timeout(FIRST_LINE_WAIT, self.collect_lines()).await.unwrap_or_default()
            } else {
                self.collect_lines().await
            };
            if sent.is_empty() {
                break;
            }
            results.extend(self.store(sent).await);
            if !held.set(results.len()) && self.accepted == 0 {
                self.intake.stop(memory_full());
                break;
            }
        }
        let may_store_more = self.refused >= LEADING_REFUSED_LINES_MAX && self.intake.is_reading();
        if let Some(refusal) = self.refusal.take()
            && self.accepted == 0
            && !may_store_more
            && let Some(problem) = refusal.problem(self.intake.problem().cloned())
        {
            return Err(problem);
        }
        self.report_causes();
        Ok(Bytes::from_owner(CountedPiece::new(results, held)))
    }

    /// The next lines of the response; none after the last.
    async fn step(&mut self) -> Option<Bytes> {
        loop {
            let sent = self.collect_lines().await;
            if sent.is_empty() {
                return self.last_line();
            }
            let results = self.store(sent).await;
            self.report_causes();
            if !results.is_empty() {
                return Some(results.into());
            }
        }
    }

    /// The lines that have arrived: at least one, unless the body is at its end.
    async fn collect_lines(&mut self) -> Vec<Sent> {
        let lines = self.intake.collect_lines().await;
        lines.into_iter().map(|line| self.read(line)).collect()
    }

    fn read(&self, sent: Line) -> Sent {
        let record = match &sent.text {
            Some(text) => parse_record(text).map_err(|error| {
                if error.is_unknown_field() {
                    line(error).hint(&self.target.values_hint())
                } else if matches!(error, InvalidRecords::Malformed { .. })
                    && memchr::memmem::find(text, b"}{").is_some()
                {
                    line(error)
                        .hint("each record needs its own line: curl -d removes line breaks, so use --data-binary @FILE")
                } else {
                    with_cause(line(error), text)
                }
            }),
            None => Err(self.intake.too_long()),
        };
        Sent { line: sent.number, record }
    }

    /// Stores the valid lines and writes the results, in order.
    async fn store(&mut self, sent: Vec<Sent>) -> Vec<u8> {
        let lines: Vec<_> = sent.iter().map(|sent| sent.line).collect();
        let keyless: Vec<_> = sent.iter().map(Sent::is_keyless).collect();
        let (records, unreadable) = skipping::separate(sent.into_iter().map(|sent| sent.record));
        let (records, encoding) = encoding::convert_all(records, self.encoding.clone());
        let request = self.options.clone().into_request(records, encoding);
        let request = ProduceRequest { keyless_to: self.keyless_to, ..request };
        let stored = StoreReport::of_request(&self.target, request, unreadable, OnError::Skip).await;
        let outcomes: Vec<_> = stored.outcomes.into_iter().map(Outcome::into_result).collect();
        let mut of_keyless = outcomes.iter().zip(keyless).filter(|(_, is_keyless)| *is_keyless);
        if let Some(placed) = of_keyless.find_map(|(outcome, _)| outcome.as_ref().ok()) {
            self.keyless_to = Some(placed.partition);
        }
        self.write_results(lines.into_iter().zip(outcomes))
    }

    fn write_results(&mut self, outcomes: impl Iterator<Item = (u64, Result<Placed, Problem>)>) -> Vec<u8> {
        let mut out = Vec::new();
        for (line, outcome) in outcomes {
            let result = match outcome {
                Ok(placed) => {
                    self.accepted += 1;
                    let offset = placed.offset.map(|offset| offset.0);
                    LineAnswer::Stored { line, partition: placed.partition.0, offset }
                }
                Err(problem) => {
                    self.refused += 1;
                    self.causes.add(&problem);
                    if let Some(refusal) = &mut self.refusal {
                        refusal.add(line, &problem);
                    }
                    self.intake.note_refusal(&problem);
                    LineAnswer::Refused { line, problem: Box::new(problem) }
                }
            };
            let is_written = match self.results {
                ResultsWord::All => true,
                ResultsWord::Refused => matches!(result, LineAnswer::Refused { .. }),
                ResultsWord::None => false,
            };
            if is_written {
                write_line(&mut out, &result);
            }
        }
        out
    }

    fn report_causes(&mut self) {
        self.app.note_rejections(&self.target.topic, std::mem::take(&mut self.causes));
    }

    fn last_line(&mut self) -> Option<Bytes> {
        let problem = self.intake.finish()?;
        self.app.note_rejections(&self.target.topic, problem.as_deref().into_iter().collect());
        let accepted = self.accepted;
        let refused = self.refused;
        let mut out = Vec::new();
        write_line(&mut out, &LineAnswer::Done { done: problem.is_none(), accepted, refused, problem });
        Some(out.into())
    }
}

fn write_line(out: &mut Vec<u8>, result: &LineAnswer) {
    serde_json::to_writer(&mut *out, result).expect("a result is plain data");
    out.push(b'\n');
}
