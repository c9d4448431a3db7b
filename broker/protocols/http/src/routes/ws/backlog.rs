//! The records that a subscription has read and not sent yet, and how they become frames.

use std::collections::VecDeque;

use bytes::BufMut;
use levada_api::{FrameId, Gap, GapCause, Rendering, ServerFrame, SkipCause, StreamForm, StreamGap, ValueForm};
use levada_engine::Fetched;
use levada_log::{Batch, RecordsError};
use levada_model::{Offset, PartitionIndex, TopicName};
use serde::Serialize;

use super::credit::CreditBalance;
use super::pieces::Pieces;
use super::socket::Outgoing;
use crate::record_texts::TextRead;
use crate::routes::read::{NextItem, PIECE_BYTES, PartitionRead, gaps, new_piece};

/// The result of a read of one partition. `topic` is the topic's number.
pub(super) struct Read {
    pub(super) topic: usize,
    pub(super) fetched: Fetched,
    /// The serialized records, if other subscriptions share them.
    pub(super) text: Option<TextRead>,
}

impl Read {
    /// The first offset: of a record, or of a gap before it.
    pub(super) fn begin(&self) -> Offset {
        begin(&self.fetched)
    }
}

/// The positions of a subscription's client.
pub(super) trait ClientPositions {
    /// Sets the position of one partition.
    fn set(&mut self, topic: usize, partition: PartitionIndex, next: Offset);

    /// The cursor of all positions.
    fn cursor(&self) -> String;
}

/// Results of reads that are not sent yet.
pub(super) struct Backlog {
    id: FrameId,
    topics: Vec<TopicName>,
    parts: VecDeque<(usize, Rest)>,
    form: StreamForm,
    /// The number of records that the filter has dropped; none without a filter.
    dropped: Option<u64>,
}

/// The rest of a read.
enum Rest {
    /// The gap before the records of a read.
    Gap(Gap),
    Records(Box<PartitionRead>),
    Text(TextRead),
    Batches(Batches),
}

impl Rest {
    fn partition(&self) -> PartitionIndex {
        match self {
            Self::Gap(gap) => PartitionIndex(gap.partition),
            Self::Records(part) => part.partition,
            Self::Text(text) => text.partition,
            Self::Batches(batches) => batches.partition,
        }
    }
}

/// A frame without its cursor and lag.
enum Frame {
    Gap(StreamGap),
    Records(Pieces),
    Batches { topic: usize, partition: PartitionIndex, next_offset: Offset, batches: Vec<Batch> },
}

impl Backlog {
    pub(super) fn new(id: FrameId, form: StreamForm) -> Self {
        Self { id, topics: Vec::new(), parts: VecDeque::new(), form, dropped: None }
    }

    /// Sets the number of dropped records for the next frames. Returns whether it has grown.
    pub(super) fn set_dropped(&mut self, dropped: u64) -> bool {
        self.dropped.replace(dropped).unwrap_or(0) < dropped
    }

    /// Gives a topic the next number.
    pub(super) fn add_topic(&mut self, topic: TopicName) {
        self.topics.push(topic);
    }

    pub(super) fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Keeps only the records of partitions for which `keep` returns true.
    pub(super) fn retain(&mut self, keep: impl Fn(&TopicName, PartitionIndex) -> bool) {
        let topics = &self.topics;
        self.parts.retain(|(topic, left)| keep(&topics[*topic], left.partition()));
    }

    /// Adds the results of reads, one for each partition. Their first gaps are sent first, because gaps need no credit.
    pub(super) fn push(&mut self, mut reads: Vec<Read>) {
        for Read { topic, fetched, .. } in &mut reads {
            if let Some(gap) = take_first_gap(fetched) {
                self.parts.push_back((*topic, Rest::Gap(gap)));
            }
        }
        self.parts.extend(reads.into_iter().map(|Read { topic, fetched, text }| match text {
            Some(text) => (topic, Rest::Text(text)),
            None if self.form == StreamForm::Batches => (topic, Rest::Batches(Batches::new(fetched))),
            None => (topic, Rest::Records(Box::new(PartitionRead::new(fetched)))),
        }));
    }

    pub(super) fn clear(&mut self) {
        self.parts.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// How many offsets are not sent yet.
    pub(super) fn left(&self) -> u64 {
        let counts = self.parts.iter().map(|(_, part)| match part {
            Rest::Gap(gap) => gap.to - gap.from,
            Rest::Records(part) => part.left(),
            Rest::Text(text) => text.left(),
            Rest::Batches(batches) => batches.left(),
        });
        counts.sum()
    }

    /// Whether the next item needs no credit: a gap, or a batch that cannot be decoded.
    pub(super) fn begins_with_gap_or_error(&mut self) -> bool {
        match self.parts.front_mut() {
            Some((_, Rest::Gap(_))) => true,
            Some((_, Rest::Records(part))) => part.is_broken() || matches!(part.peek(), Ok(NextItem::Gap(_))),
            Some((_, Rest::Batches(batches))) => batches.gap().is_some(),
            Some((_, Rest::Text(_))) | None => false,
        }
    }

    /// Whether the next records have a text that other subscriptions share.
    pub(super) fn begins_with_shared_text(&self) -> bool {
        matches!(self.parts.front(), Some((_, Rest::Text(_))))
    }

    /// The next frame: a gap, or as many records as fit and as the credit allows. It is none if nothing is left, or if
    /// the credit does not suffice. `lag` is the number of offsets after everything that was read.
    ///
    /// # Errors
    /// When a stored batch cannot be decoded.
    pub(super) fn next(
        &mut self,
        credit: &mut CreditBalance,
        positions: &mut impl ClientPositions,
        lag: u64,
    ) -> Result<Option<Outgoing>, RecordsError> {
        let frame = loop {
            if let Some(gap) = self.next_gap(positions) {
                break Frame::Gap(gap);
            }
            let frame = match self.form {
                StreamForm::Json | StreamForm::Text | StreamForm::Base64 => self.next_records(credit, positions)?,
                StreamForm::Batches => self.next_batches(credit, positions),
            };
            match frame {
                Some(frame) => break frame,
                // Only offsets without records were left before the gap.
                None if matches!(self.parts.front(), Some((_, Rest::Gap(_)))) => {}
                None => return Ok(None),
            }
        };
        let lag = lag + self.left();
        Ok(Some(match frame {
            Frame::Gap(gap) => ServerFrame::Gap(gap).to_json().into(),
            Frame::Records(mut pieces) => {
                let out = pieces.last_mut();
                out.extend_from_slice(b"],\"cursor\":\"");
                out.extend_from_slice(positions.cursor().as_bytes());
                out.extend_from_slice(format!("\",\"lag\":{lag}").as_bytes());
                if let Some(dropped) = self.dropped {
                    out.extend_from_slice(format!(",\"dropped\":{dropped}").as_bytes());
                }
                out.push(b'}');
                // The socket counts only the length, and the frame may wait long there.
                out.shrink_to_fit();
                Outgoing::Text(pieces)
            }
            Frame::Batches { topic, partition, next_offset, batches } => {
                let header = BatchesHeader {
                    kind: "records",
                    id: &self.id,
                    topic: self.topics[topic].as_str(),
                    partition: partition.0,
                    next_offset: next_offset.0,
                    cursor: positions.cursor(),
                    lag,
                };
                Outgoing::Binary(header.before(&batches).into())
            }
        }))
    }

    /// The gap before the records of a read, if it is the next item.
    fn next_gap(&mut self, positions: &mut impl ClientPositions) -> Option<StreamGap> {
        let (topic, Rest::Gap(gap)) = self.parts.front()? else { return None };
        let topic = *topic;
        let gap = stream_gap(&self.id, &self.topics[topic], gap);
        self.parts.pop_front();
        positions.set(topic, PartitionIndex(gap.partition), Offset(gap.to));
        Some(gap)
    }

    fn next_records(
        &mut self,
        credit: &mut CreditBalance,
        positions: &mut impl ClientPositions,
    ) -> Result<Option<Frame>, RecordsError> {
        let rendering = Rendering { form: value_form(self.form), one_line: false };
        let mut frame = RecordsFrame::default();
        while let Some((topic, rest)) = self.parts.front_mut() {
            let topic = *topic;
            let partition = rest.partition();
            let part = match rest {
                Rest::Records(part) => part,
                Rest::Text(text) => {
                    let has_ended = frame.add_text(&self.id, text, credit);
                    positions.set(topic, partition, text.position());
                    if !has_ended {
                        break;
                    }
                    self.parts.pop_front();
                    continue;
                }
                Rest::Gap(_) | Rest::Batches(_) => break,
            };
            if !frame.is_empty() && part.is_broken() {
                // The records before the broken batch are sent first.
                break;
            }
            match part.peek()? {
                NextItem::End => {
                    positions.set(topic, partition, part.pass());
                    self.parts.pop_front();
                }
                NextItem::Gap(_) if !frame.is_empty() => break,
                NextItem::Gap(gap) => {
                    let gap = stream_gap(&self.id, &self.topics[topic], gap);
                    positions.set(topic, partition, part.pass());
                    return Ok(Some(Frame::Gap(gap)));
                }
                NextItem::Record if !credit.has_credit() => break,
                NextItem::Record => {
                    if frame.is_empty() {
                        frame.out = new_piece().into();
                    }
                    let start = frame.begin(&self.id);
                    part.write_record(frame.out.last_mut(), Some(&self.topics[topic]), rendering);
                    if !credit.spend(1, (frame.out.last_mut().len() - start) as u64, frame.count == 0) {
                        frame.remove_last(start);
                        break;
                    }
                    frame.count += 1;
                    positions.set(topic, partition, part.pass());
                    // After the last record of a read only its end may follow, which needs no space.
                    let is_full = frame.out.len() >= PIECE_BYTES;
                    if is_full && (part.is_broken() || !matches!(part.peek()?, NextItem::End)) {
                        break;
                    }
                }
            }
        }
        Ok(if frame.is_empty() { None } else { Some(Frame::Records(frame.out)) })
    }

    fn next_batches(&mut self, credit: &mut CreditBalance, positions: &mut impl ClientPositions) -> Option<Frame> {
        let mut sent = Vec::new();
        let mut sent_bytes = 0;
        loop {
            let (topic, Rest::Batches(left)) = self.parts.front_mut()? else { return None };
            let topic = *topic;
            let partition = left.partition;
            if sent.is_empty()
                && let Some(gap) = left.gap()
            {
                let gap = stream_gap(&self.id, &self.topics[topic], gap);
                left.gaps.pop_front();
                left.at = Offset(gap.to);
                positions.set(topic, partition, left.at);
                return Some(Frame::Gap(gap));
            }
            if left.gap().is_none()
                && sent_bytes < PIECE_BYTES
                && let Some(batch) = left.batches.front()
                && credit.spend(u64::from(batch.header().record_count), batch.bytes().len() as u64, sent.is_empty())
            {
                sent_bytes += batch.bytes().len();
                left.at = batch.header().next_offset();
                sent.extend(left.batches.pop_front());
                continue;
            }
            let is_over = left.gap().is_none() && left.batches.is_empty();
            let next_offset = if is_over { left.at.max(left.next_offset) } else { left.at };
            positions.set(topic, partition, next_offset);
            if is_over {
                self.parts.pop_front();
            }
            match (sent.is_empty(), is_over) {
                (false, _) => return Some(Frame::Batches { topic, partition, next_offset, batches: sent }),
                (true, true) => {}
                (true, false) => return None,
            }
        }
    }
}

/// A `records` frame that is being written.
#[derive(Default)]
struct RecordsFrame {
    out: Pieces,
    count: usize,
}

impl RecordsFrame {
    fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Writes the text before the next record, and returns where the record begins in the last piece.
    fn begin(&mut self, id: &FrameId) -> usize {
        let out = self.out.last_mut();
        if self.count == 0 {
            out.extend_from_slice(b"{\"type\":\"records\",\"id\":");
            serde_json::to_writer(&mut *out, id).expect("an id is plain data");
            out.extend_from_slice(b",\"records\":[");
        } else {
            out.push(b',');
        }
        out.len()
    }

    /// Adds as many records as fit and as the credit allows. Returns whether the read has ended.
    fn add_text(&mut self, id: &FrameId, read: &mut TextRead, credit: &mut CreditBalance) -> bool {
        while let Some(first) = read.next_bytes() {
            if self.out.len() >= PIECE_BYTES || !credit.spend(1, first as u64, self.is_empty()) {
                return false;
            }
            self.begin(id);
            let (count, text) =
                read.take(PIECE_BYTES.saturating_sub(self.out.len()), |bytes| credit.spend(1, bytes as u64, false));
            self.count += count;
            self.out.push_owned(text);
        }
        true
    }

    /// Removes the record that begins at `start`, and the comma before it.
    fn remove_last(&mut self, start: usize) {
        self.out.last_mut().truncate(start - usize::from(self.count > 0));
    }
}

/// The header of a binary frame.
#[derive(Serialize)]
struct BatchesHeader<'b> {
    #[serde(rename = "type")]
    kind: &'static str,
    id: &'b FrameId,
    topic: &'b str,
    partition: u32,
    next_offset: u64,
    cursor: String,
    lag: u64,
}

impl BatchesHeader<'_> {
    /// The whole frame: the header's length (32 bits, big-endian), the header, the batches.
    fn before(&self, batches: &[Batch]) -> Vec<u8> {
        let header = serde_json::to_vec(self).expect("a header is plain data");
        let mut out =
            Vec::with_capacity(4 + header.len() + batches.iter().map(|batch| batch.bytes().len()).sum::<usize>());
        out.put_u32(u32::try_from(header.len()).expect("a header is short"));
        out.put_slice(&header);
        batches.iter().for_each(|batch| out.put_slice(batch.bytes()));
        out
    }
}

/// Batches of one partition, and the gaps between them.
struct Batches {
    partition: PartitionIndex,
    batches: VecDeque<Batch>,
    gaps: VecDeque<Gap>,
    at: Offset,
    next_offset: Offset,
}

impl Batches {
    fn new(fetched: Fetched) -> Self {
        let partition = fetched.partition;
        let at = begin(&fetched);
        let gaps = gaps(&fetched).collect();
        // The last batch is sent whole, even if the read ends within it.
        let batches_end = fetched.batches.last().map_or(Offset(0), |batch| batch.header().next_offset());
        let next_offset = fetched.next_offset.max(batches_end);
        Self { partition, batches: fetched.batches.into(), gaps, at, next_offset }
    }

    /// The gap, if it is the next item.
    fn gap(&self) -> Option<&Gap> {
        let until = self.batches.front().map_or(self.next_offset, |batch| batch.header().base_offset);
        self.gaps.front().filter(|gap| gap.to <= until.0.max(self.at.0))
    }

    fn left(&self) -> u64 {
        self.next_offset.0.saturating_sub(self.at.0)
    }
}

/// How values are written in text frames.
pub(super) fn value_form(form: StreamForm) -> ValueForm {
    match form {
        StreamForm::Text => ValueForm::Text,
        StreamForm::Base64 => ValueForm::Base64,
        StreamForm::Json | StreamForm::Batches => ValueForm::Auto,
    }
}

/// Removes the gap that a read begins with, and returns it.
fn take_first_gap(fetched: &mut Fetched) -> Option<Gap> {
    let gap = gaps(fetched).next().filter(|gap| gap.from <= fetched.from.0)?;
    fetched.gaps.remove(0);
    fetched.from = fetched.from.max(Offset(gap.to));
    Some(gap)
}

fn begin(fetched: &Fetched) -> Offset {
    fetched.gaps.first().map_or(fetched.from, |gap| fetched.from.min(gap.from))
}

fn stream_gap(id: &FrameId, topic: &TopicName, gap: &Gap) -> StreamGap {
    let cause = match gap.cause {
        GapCause::Removed => SkipCause::Removed,
        GapCause::Damaged => SkipCause::Damaged,
    };
    let topic = topic.as_str().to_owned();
    StreamGap { id: id.clone(), topic, partition: gap.partition, from: Some(gap.from), to: gap.to, cause }
}

#[cfg(test)]
mod tests;
