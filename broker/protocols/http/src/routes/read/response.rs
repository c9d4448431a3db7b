//! Responses that consist of records, written piece by piece: for a reader that stalls, one piece waits and not the
//! whole response.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use http_body::{Frame, SizeHint};
use levada_api::media::{JSON, NDJSON, RECORD_BATCH};
use levada_api::{Aborted, Gap, GapCause, GroupGap, Problem, RefusedReceipt, Rendering, ValueForm};
use levada_engine::{Fetched, FetchedRecords, GroupPart, ReceivedPart};
use levada_log::{Batch, RecordsError};
use levada_model::limits::READ_ABORTED_MAX;
use levada_model::{Offset, QueueReceipt, TopicName};
use serde::Serialize;

use crate::problems::fetch;
use crate::record_writer::RecordWriter;
use crate::response::{CountedPiece, IsCounted};

/// Bytes after which a piece of a response is full. A response that fits into one piece has a Content-Length.
pub(crate) const PIECE_BYTES: usize = 32 << 10;
/// Capacity for the record that fills the piece; a larger one makes the piece grow.
const PIECE_SLACK_BYTES: usize = 8 << 10;

/// The header with the aborted transactions of a read.
const ABORTED: HeaderName = HeaderName::from_static("levada-aborted-transactions");

/// A buffer for a piece, which does not grow (and so does not double) for records of common sizes.
pub(crate) fn new_piece() -> Vec<u8> {
    Vec::with_capacity(PIECE_BYTES + PIECE_SLACK_BYTES)
}

/// A piece that may wait long for its reader, without unused capacity.
pub(super) fn finished(piece: Vec<u8>) -> Bytes {
    Bytes::from(piece.into_boxed_slice())
}

/// A response with one record in each line.
pub(super) fn ndjson(mut fetched: Fetched, form: ValueForm) -> Result<Response, Problem> {
    let offsets = offset_headers(&fetched, fetched.next_offset);
    let reads = VecDeque::from([RecordsToWrite::new(None, &mut fetched)]);
    let lines = PieceWriter { separator: Separator::LineBreaks, reads, form, count: 0 };
    let mut response = body_of(lines, Vec::new(), Vec::new())?;
    response.headers_mut().extend(offsets);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(NDJSON));
    Ok(response)
}

/// A JSON object with the list `records`, and `rest` as its other fields (`"name":value,…`).
pub(super) fn json(mut reads: Vec<Fetched>, form: ValueForm, rest: &str) -> Result<Response, Problem> {
    let gaps: Vec<Gap> = reads.iter().flat_map(gaps).collect();
    list(reads.iter_mut().map(|read| RecordsToWrite::new(None, read)).collect(), &gaps, form, rest)
}

/// Like [`json`], for records of several topics: each record names its topic.
pub(crate) fn group_json(mut parts: Vec<GroupPart>, form: ValueForm, rest: &str) -> Result<Response, Problem> {
    let gaps: Vec<GroupGap> = parts
        .iter()
        .flat_map(|GroupPart { topic, fetched, .. }| {
            gaps(fetched).map(|Gap { partition, from, to, cause }| GroupGap {
                topic: topic.to_string(),
                partition,
                from,
                to,
                cause,
            })
        })
        .collect();
    let reads = parts.iter_mut().map(|part| RecordsToWrite::new(Some(part.topic.clone()), &mut part.fetched)).collect();
    list(reads, &gaps, form, rest)
}

/// The response to a worker of a queue.
pub(crate) fn received_json(records: PieceWriter, refused: &[RefusedReceipt]) -> Result<Response, Problem> {
    let refused = serde_json::to_string(refused).expect("receipts are plain data");
    object_of(records, &format!("\"refused\":{refused}"))
}

fn list(
    reads: VecDeque<RecordsToWrite>,
    gaps: &[impl Serialize],
    form: ValueForm,
    rest: &str,
) -> Result<Response, Problem> {
    let gaps = if gaps.is_empty() {
        String::new()
    } else {
        format!("\"gaps\":{},", serde_json::to_string(&gaps).expect("gaps are plain data"))
    };
    object_of(PieceWriter { separator: Separator::Commas, reads, form, count: 0 }, &format!("{gaps}{rest}"))
}

fn object_of(list: PieceWriter, rest: &str) -> Result<Response, Problem> {
    let mut response = body_of(list, b"{\"records\":[".to_vec(), format!("],{rest}}}\n").into_bytes())?;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(JSON));
    Ok(response)
}

/// Stored batches without a copy. All of their records count, so the next offset is after the last record.
pub(super) fn batches(fetched: Fetched) -> Response {
    let last_end = fetched.batches.last().map(|batch| batch.header().next_offset());
    let next_offset = last_end.map_or(fetched.next_offset, |last_end| last_end.max(fetched.next_offset));
    let offsets = offset_headers(&fetched, next_offset);
    let pieces = fetched.mapped.iter().map(|mapped| mapped.bytes.clone()).chain(Batch::pieces(&fetched.batches));
    let frames: VecDeque<Bytes> =
        pieces.map(|bytes| Bytes::from_owner(CountedPiece { bytes, _held: fetched.held.clone() })).collect();
    let left = frames.iter().map(|frame| frame.len() as u64).sum();
    let mut response = Body::new(Frames { frames, left }).into_response();
    response.extensions_mut().insert(IsCounted);
    response.headers_mut().extend(offsets);
    response.headers_mut().extend(aborted(&fetched).map(|list| (ABORTED, list)));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(RECORD_BATCH));
    response
}

/// The aborted transactions in what was read, as many as a header may contain; none if there are none.
fn aborted(fetched: &Fetched) -> Option<HeaderValue> {
    let list: Vec<_> = fetched
        .aborted
        .iter()
        .take(READ_ABORTED_MAX)
        .map(|aborted| Aborted {
            producer_id: aborted.producer_id.0,
            first_offset: aborted.first_offset.0,
            last_offset: aborted.last_offset.0,
        })
        .collect();
    let text = serde_json::to_string(&list).expect("numbers are plain data");
    (!list.is_empty()).then(|| HeaderValue::try_from(text).expect("JSON of numbers is ASCII"))
}

/// The offsets of a read that cannot be read any more.
pub(crate) fn gaps(fetched: &Fetched) -> impl Iterator<Item = Gap> + '_ {
    fetched.gaps.iter().map(|lost| {
        let cause = if lost.to <= fetched.log_start_offset { GapCause::Removed } else { GapCause::Damaged };
        Gap { partition: fetched.partition.0, from: lost.from.0, to: lost.to.0, cause }
    })
}

/// The offsets of a read as headers, for responses whose body cannot contain them.
fn offset_headers(fetched: &Fetched, next_offset: Offset) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, offset) in [
        ("levada-next-offset", next_offset),
        ("levada-high-watermark", fetched.high_watermark),
        ("levada-last-stable-offset", fetched.last_stable_offset),
        ("levada-log-start-offset", fetched.log_start_offset),
    ] {
        headers.insert(HeaderName::from_static(name), HeaderValue::from(offset.0));
    }
    let gaps: Vec<Gap> = gaps(fetched).collect();
    if !gaps.is_empty() {
        let text = serde_json::to_string(&gaps).expect("gaps are plain data");
        headers.insert("levada-gaps", HeaderValue::try_from(text).expect("JSON of numbers and words is ASCII"));
    }
    headers
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Separator {
    /// A line break after each record.
    LineBreaks,
    /// A comma between two records.
    Commas,
}

/// Records of one partition that are not written yet.
struct RecordsToWrite {
    /// The topic of the records, if the response has records of several topics.
    topic: Option<TopicName>,
    writer: RecordWriter,
    records: FetchedRecords,
    /// One for each record if they come from a queue, else none.
    receipts: VecDeque<QueueReceipt>,
}

impl RecordsToWrite {
    fn new(topic: Option<TopicName>, fetched: &mut Fetched) -> Self {
        Self { topic, writer: RecordWriter::new(fetched), records: fetched.take_records(), receipts: VecDeque::new() }
    }
}

/// Writes records as text, a piece at a time.
pub(crate) struct PieceWriter {
    separator: Separator,
    reads: VecDeque<RecordsToWrite>,
    form: ValueForm,
    /// The number of records in the list so far.
    count: u64,
}

impl PieceWriter {
    /// A writer of a list of locked records, each with its receipt.
    pub(crate) fn of_received(parts: Vec<ReceivedPart>, form: ValueForm) -> Self {
        let reads = parts.into_iter().map(|mut part| RecordsToWrite {
            receipts: part.receipts.into(),
            ..RecordsToWrite::new(Some(part.topic), &mut part.fetched)
        });
        Self { separator: Separator::Commas, reads: reads.collect(), form, count: 0 }
    }

    /// Returns the number of records in the list. The next record begins a new list.
    pub(crate) fn end_list(&mut self) -> u64 {
        std::mem::take(&mut self.count)
    }

    /// Writes until the piece is full; returns false at the end.
    pub(crate) fn fill(&mut self, out: &mut Vec<u8>) -> Result<bool, RecordsError> {
        let rendering = Rendering { form: self.form, one_line: self.separator == Separator::LineBreaks };
        while let Some(RecordsToWrite { topic, writer, records, receipts }) = self.reads.front_mut() {
            for record in records {
                if self.separator == Separator::Commas && self.count > 0 {
                    out.push(b',');
                }
                self.count += 1;
                let record = record?;
                writer.write(out, topic.as_ref(), &record, rendering);
                if let Some(receipt @ QueueReceipt { offset, delivery_count, .. }) = receipts.pop_front() {
                    assert_eq!(offset, record.offset, "a receipt must name its own record");
                    // The fields replace the brace that closes the record. A receipt needs no escapes.
                    out.pop();
                    out.extend_from_slice(br#","receipt":""#);
                    receipt.write_text(out);
                    out.extend_from_slice(br#"","delivery_count":"#);
                    serde_json::to_writer(&mut *out, &delivery_count).expect("it is in memory");
                    out.push(b'}');
                }
                if self.separator == Separator::LineBreaks {
                    out.push(b'\n');
                }
                if out.len() >= PIECE_BYTES {
                    return Ok(true);
                }
            }
            self.reads.pop_front();
        }
        Ok(false)
    }
}

/// The first piece is written before the response begins, so that an error there still becomes a problem.
fn body_of(mut pieces: PieceWriter, mut first: Vec<u8>, end: Vec<u8>) -> Result<Response, Problem> {
    if !pieces.fill(&mut first).map_err(|error| fetch::undecodable(&error))? {
        first.extend_from_slice(&end);
        return Ok(Body::from(first).into_response());
    }
    let rest = stream::unfold(Some((pieces, first, end)), |left| async move {
        let (mut pieces, piece, end) = left?;
        // The last written piece is sent; the next one is written after that.
        if !piece.is_empty() {
            return Some((Ok(finished(piece)), Some((pieces, Vec::new(), end))));
        }
        let mut piece = new_piece();
        match pieces.fill(&mut piece) {
            Ok(true) => Some((Ok(finished(piece)), Some((pieces, Vec::new(), end)))),
            Ok(false) => {
                piece.extend_from_slice(&end);
                Some((Ok(finished(piece)), None))
            }
            // Closing the connection is the only way left to show that the response is not complete.
            Err(error) => Some((Err(error), None)),
        }
    });
    Ok(Body::from_stream(rest).into_response())
}

/// A body of shared bytes whose length is known.
struct Frames {
    frames: VecDeque<Bytes>,
    left: u64,
}

impl http_body::Body for Frames {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        let next = self.frames.pop_front();
        self.left -= next.as_ref().map_or(0, |frame| frame.len() as u64);
        Poll::Ready(next.map(|frame| Ok(Frame::data(frame))))
    }

    fn is_end_stream(&self) -> bool {
        self.frames.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use levada_log::BatchBuf;
    use levada_model::{ByteBudget, LeaderEpoch, Timestamp};

    use super::*;
    use crate::record_texts::tests::read_of;

    #[tokio::test]
    async fn batches_count_as_memory_for_reads_until_their_last_piece_is_dropped() {
        let reads = ByteBudget::default();
        let read = read_of(vec![BatchBuf::gap(0, Timestamp(1)).stamp(Offset(0), LeaderEpoch(0))]);
        let mut body = batches(Fetched { held: Some(Arc::new(reads.share(99, 99))), ..read }).into_body();
        let piece = body.frame().await.expect("a piece");
        drop(body);
        assert_eq!(reads.used_bytes(), 99);
        drop(piece);
        assert_eq!(reads.used_bytes(), 0);
    }
}
