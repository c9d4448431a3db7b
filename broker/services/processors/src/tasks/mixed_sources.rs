//! Which sources are *mixed*: their writers put records out of order, although the writers' input is sorted by time.
//! The metadata say so. Not here: how stream time waits for these writers (`levada_streams`).

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use levada_api::{JoinKindWord, RowKindWord};
use levada_metadata::{Image, OperatorKind, ProcessorSpec, StateLayout};
use levada_model::{ProcessorName, TopicName};
use levada_sql::plan::{groups_by_key, keeps_keys};

use crate::catalog::CatalogEntry;
use crate::definition::Definition;
use crate::document::{is_table, reads_of};
use crate::kinds::join::join_of;
use crate::kinds::properties_of;
use crate::parts::from_text;

/// Finds out for a running task when one of its sources becomes mixed. It is quick while the metadata do not change.
pub(super) struct MixingWatch {
    /// [`has_mixed_source`] or [`may_reorder_groups`].
    question: fn(&Image, &ProcessorSpec) -> bool,
    /// The last image that was checked.
    checked: Weak<Image>,
    is_mixed: bool,
}

impl MixingWatch {
    pub(super) fn new(question: fn(&Image, &ProcessorSpec) -> bool) -> Self {
        Self { question, checked: Weak::new(), is_mixed: false }
    }

    pub(super) fn is_mixed(&mut self, image: &Arc<Image>, reader: &Definition) -> bool {
        if self.checked.as_ptr() != Arc::as_ptr(image) {
            let of_shadow = image.as_seen_by_shadow(&reader.name);
            self.is_mixed = (self.question)(of_shadow.as_ref().unwrap_or(image), &reader.image.spec);
            self.checked = Arc::downgrade(image);
        }
        self.is_mixed
    }
}

/// Whether a document has stream time, and reads a stream that is mixed.
pub(crate) fn has_mixed_source(image: &Image, spec: &ProcessorSpec) -> bool {
    properties_of(spec).is_some_and(|properties| properties.stream_time.acts_at_once() || properties.has_rounds)
        && reads_mixed_stream(image, spec)
}

/// Whether the writers of a stream can reorder the records of one group of the SQL aggregate that reads it.
pub fn may_reorder_groups(image: &Image, spec: &ProcessorSpec) -> bool {
    reads_mixed_stream(image, spec) && !has_one_task_for_each_group(image, spec)
}

/// Whether each group has the records of one key, and that key has passed through one task of each earlier query.
fn has_one_task_for_each_group(image: &Image, spec: &ProcessorSpec) -> bool {
    let Some(OperatorKind::Sql { text, .. }) = spec.operator.as_ref().map(|operator| &operator.kind) else {
        return false;
    };
    let [source] = &spec.sources[..] else { return false };
    let [(row, steps)] = &reads_of(spec, &source.topic)[..] else { return false };
    if steps.len() != spec.steps.len() || !from_text(text).is_some_and(|sql| groups_by_key(row, steps, &sql)) {
        return false;
    }
    // Processors form no cycle.
    let mut topic = &source.topic;
    while !had_query(image, topic) {
        let writers: Vec<_> = image.writers_of(topic).map(|writer| &image.processors[writer].spec).collect();
        let [writer] = writers[..] else { return writers.is_empty() };
        let [source] = &writer.sources[..] else { return false };
        // A key moves when its topic gets more partitions, and only the version shows that this has not happened.
        let has_fixed_keys =
            image.topics.get(&source.topic).is_some_and(|read| read.version == 1 || read.partitions.len() == 1);
        if writer.has_state() || !has_fixed_keys || !from_text(&writer.document).is_some_and(|stage| keeps_keys(&stage))
        {
            return false;
        }
        topic = &source.topic;
    }
    false
}

fn reads_mixed_stream(image: &Image, spec: &ProcessorSpec) -> bool {
    let mut readers = vec![spec];
    let mut seen = BTreeSet::new();
    while let Some(reader) = readers.pop() {
        for topic in reader.sources.iter().map(|source| &source.topic) {
            if had_query(image, topic) && !is_table(reader, topic) {
                return true;
            }
            let mut writers = image.writers_of(topic);
            let Some(writer) = writers.next() else { continue };
            if is_table(reader, topic) {
                continue;
            }
            if writers.next().is_some() || !keeps_order(image, writer) {
                return true;
            }
            if seen.insert(writer) {
                readers.push(&image.processors[writer].spec);
            }
        }
    }
    false
}

/// Whether a query wrote a stream on this topic, and was terminated. Only its name is left, which begins with that of
/// the stream.
fn had_query(image: &Image, topic: &TopicName) -> bool {
    let deleted = image.resets.keys().filter(|name| !image.processors.contains_key(name)).map(ProcessorName::as_str);
    let streams = deleted.map(|name| name.rsplit_once(".insert-").map_or(name, |(stream, _)| stream));
    streams.filter_map(|stream| TopicName::new(stream).ok()).any(|stream| match CatalogEntry::find(image, &stream) {
        Some(CatalogEntry::Declaration(declared)) => declared.topic == topic.as_str(),
        // Most streams have the name of their topic.
        Some(CatalogEntry::Unreadable) => stream == *topic,
        Some(CatalogEntry::View(_) | CatalogEntry::Function(_)) | None => false,
    })
}

/// Whether each partition of a processor's sink has the rows of one task, in the order of their times if the sources
/// are sorted.
fn keeps_order(image: &Image, name: &ProcessorName) -> bool {
    let spec = &image.processors[name].spec;
    // `INSERT INTO` adds its rows to other records.
    if spec.sql.query.as_ref().is_some_and(|query| query.name() == name && query.writes.as_str() != name.as_str()) {
        return false;
    }
    let Some(state) = image.states.get(name) else {
        let topics = spec.sources.iter().filter_map(|source| image.topics.get(&source.topic));
        return topics.map(|topic| topic.partitions.len()).sum::<usize>() <= 1;
    };
    // A window gives its final row when it closes, and so do a timer and a record of an outer join of streams. A row
    // that keeps its own time may have waited for its partner.
    let join = join_of(spec).filter(|join| !join.keeps_left_time);
    let is_prompt =
        join.is_some_and(|join| join.kind == JoinKindWord::Inner || join.right.row.kind == RowKindWord::Table);
    is_prompt && (state.layout.task_count == 1 || StateLayout::is_rows(&spec.sink))
}
