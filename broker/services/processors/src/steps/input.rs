//! The records of a read, in the form for the steps: without control records.

use std::ops::Range;
use std::sync::Arc;

use levada_engine::{EngineHandle, FetchError, Fetched, PartitionHandle, Sections, Topic};
use levada_extension::{CallBatch, CallRecord, Moment};
use levada_model::{Offset, Principal, TopicName, limits};
use levada_threads::{CpuWork, run_for};

/// Records of one partition.
pub(crate) struct Input {
    /// The records. The batch may have no section.
    pub(crate) batch: CallBatch,
    /// The next offset after them.
    pub(crate) next: Offset,
    /// Offsets before `next` that are lost to damage.
    pub(crate) gaps: Vec<Range<Offset>>,
    /// The offsets of a stored batch at `next` that cannot be read.
    pub(crate) broken: Option<Range<Offset>>,
}

impl Input {
    /// Reads a batch of a task. The seed for its modules depends only on its partition.
    pub(crate) async fn read(
        engine: &EngineHandle,
        who: &Principal,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
        from: Offset,
        until: Option<Offset>,
        max_bytes: usize,
    ) -> Result<Self, FetchError> {
        let fetched = engine.read(topic, partition, from, limits::MODULE_CALL_RECORDS_MAX, max_bytes).await?;
        let location = format!("{} {}", topic.id().0, partition.index());
        Ok(Self::new(who, topic.name(), fetched, until, engine.moment(Some(location.as_bytes()))).await)
    }

    /// The records of a read, up to an offset.
    pub(crate) async fn new(
        who: &Principal,
        topic: &TopicName,
        fetched: Fetched,
        until: Option<Offset>,
        moment: Moment,
    ) -> Self {
        let bytes = fetched.unpacking_bytes();
        let topic = topic.clone();
        run_for(who, CpuWork::Unpack, bytes, move || Self::unpack(&topic, &fetched, until, moment)).await
    }

    /// Like [`new`](Self::new), but decompresses the records on the calling thread.
    pub(crate) fn unpack(topic: &TopicName, fetched: &Fetched, until: Option<Offset>, moment: Moment) -> Self {
        let mut input = Self {
            batch: CallBatch { moment, sections: Vec::new() },
            next: until.map_or(fetched.next_offset, |until| until.min(fetched.next_offset)),
            gaps: fetched.gaps.iter().map(|gap| gap.from..gap.to).collect(),
            broken: None,
        };
        input.add_batches(topic, fetched);
        input
    }

    /// The records of the batch.
    pub(crate) fn records(&self) -> impl Iterator<Item = CallRecord<'_>> {
        self.batch.records().filter_map(Result::ok)
    }

    /// The offset of the first record, and of the one in the middle if there are several; none if a record is
    /// malformed.
    pub(crate) fn first_and_middle(&self) -> Option<(Offset, Option<Offset>)> {
        let offsets: Vec<_> = self.records().map(|record| record.offset).collect();
        let first = *offsets.first()?;
        let middle = offsets[offsets.len() / 2];
        (offsets.len() == self.batch.record_count()).then(|| (first, Some(middle).filter(|middle| *middle > first)))
    }

    /// Keeps the first `records`, and ends before the next one.
    pub(crate) fn keep_first(&mut self, records: usize) {
        if records >= self.batch.record_count() {
            return;
        }
        // The steps fail on a malformed record, and then all records are kept.
        let Ok((front, back)) = self.batch.split_at(records) else { return };
        if let Some(Ok(next)) = back.records().next() {
            self.next = next.offset;
            self.batch = front;
        }
    }

    fn add_batches(&mut self, topic: &TopicName, fetched: &Fetched) {
        let offsets = fetched.from..self.next;
        let mut sections = Sections::default();
        for batch in fetched.batches.iter().filter(|batch| !batch.header().is_control()) {
            let header = batch.header();
            if header.base_offset >= offsets.end {
                break;
            }
            let Some(section) = sections.next(topic, fetched.partition, batch, offsets.clone()) else {
                self.next = header.base_offset.max(fetched.from);
                self.broken = Some(self.next..header.next_offset());
                break;
            };
            if section.record_count > 0 {
                self.batch.sections.push(section);
            }
            if let Some(rest) = sections.rest {
                self.next = rest;
                break;
            }
        }
    }
}
