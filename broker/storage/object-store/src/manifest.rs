//! The list of a partition's objects. Format: `broker/docs/internals/formats/store.md`.
//!
//! Not here: reading and writing the files (`tier`).

use bytes::Bytes;
use levada_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use serde::{Deserialize, Serialize};

use crate::names::{BATCHES, FileName, MANIFEST};
use crate::trailer;

/// The number of objects that a page gets when a manifest has twice as many. This bounds the entries that an upload
/// writes.
pub(crate) const PAGE_ENTRIES: usize = 512;
/// More than any object or page has, and small enough for sums.
const BYTES_MAX: u64 = 1 << 48;

/// One object. Within a manifest, an entry also describes all objects of a page together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The name of the file in the partition's directory.
    pub name: String,
    /// The first offset.
    pub base: Offset,
    /// The offset after the last.
    pub end: Offset,
    /// The bytes of the batches.
    pub bytes: u64,
    /// The bytes of the file's JSON and trailer.
    pub footer_bytes: u64,
    /// The largest timestamp of a record; `i64::MIN` if there is none.
    pub largest_timestamp: Timestamp,
    /// The time of the first append, by the broker's clock.
    pub first_append: Timestamp,
    /// The time of the last append, by the broker's clock.
    pub last_append: Timestamp,
    /// The leader epoch of the last batch.
    pub last_epoch: LeaderEpoch,
}

/// The pages and then the objects, without gap or overlap. It is not empty. A page is a manifest without pages.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Manifest {
    format: u32,
    topic: TopicId,
    partition: PartitionIndex,
    pub(crate) pages: Vec<Entry>,
    pub(crate) objects: Vec<Entry>,
}

impl Entry {
    /// When the newest record was appended, by its own time or the broker's, whichever is later. A timestamp in the
    /// future does not count. Retention judges segments by the same rule.
    pub fn newest(&self, now: Timestamp) -> Timestamp {
        if self.largest_timestamp <= now { self.largest_timestamp.max(self.last_append) } else { self.last_append }
    }

    /// The size of an object's file.
    pub fn file_bytes(&self) -> u64 {
        self.bytes + self.footer_bytes
    }

    fn is_valid(&self, extension: &str) -> bool {
        FileName::parse(&self.name).is_some_and(|name| name.extension == extension)
            && self.base < self.end
            && (1..BYTES_MAX).contains(&self.bytes)
            && (1..BYTES_MAX).contains(&self.footer_bytes)
    }
}

impl Manifest {
    pub(crate) fn new((topic, partition): (TopicId, PartitionIndex), objects: Vec<Entry>) -> Self {
        Self { format: trailer::FORMAT, topic, partition, pages: Vec::new(), objects }
    }

    pub(crate) fn decode(bytes: &[u8], owner: (TopicId, PartitionIndex)) -> Result<Self, String> {
        let manifest: Self = serde_json::from_slice(trailer::open(bytes)?).map_err(trailer::unknown_json)?;
        trailer::check_head(manifest.format, (manifest.topic, manifest.partition), owner)?;
        manifest.check().map(|()| manifest)
    }

    pub(crate) fn encode(&self) -> Bytes {
        trailer::seal(serde_json::to_vec(self).expect("plain fields"))
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        let is_valid = !self.objects.is_empty()
            && self.pages.iter().all(|page| page.is_valid(MANIFEST))
            && self.objects.iter().all(|object| object.is_valid(BATCHES));
        if !is_valid {
            return Err("it lists no object, or an impossible one".to_owned());
        }
        match self.entries().zip(self.entries().skip(1)).find(|(entry, next)| entry.end != next.base) {
            Some((entry, next)) => Err(format!("an entry ends at {}, and the next begins at {}", entry.end, next.base)),
            None => Ok(()),
        }
    }

    /// Checks that this is the page that an entry describes.
    pub(crate) fn check_page(&self, entry: &Entry) -> Result<(), String> {
        let is_page = self.pages.is_empty() && self.summary(entry.name.clone(), entry.footer_bytes) == *entry;
        if is_page { Ok(()) } else { Err("it is not the page that the manifest describes".to_owned()) }
    }

    pub(crate) fn last(&self) -> &Entry {
        self.objects.last().expect("a manifest has an object")
    }

    /// The entry that describes all objects together, for a file with this name and size.
    pub(crate) fn summary(&self, name: String, footer_bytes: u64) -> Entry {
        let first = self.pages.first().unwrap_or(&self.objects[0]);
        let mut all =
            Entry { name, base: first.base, first_append: first.first_append, bytes: 0, footer_bytes, ..*self.last() };
        for entry in self.entries() {
            all.bytes = all.bytes.saturating_add(entry.bytes);
            all.largest_timestamp = all.largest_timestamp.max(entry.largest_timestamp);
            all.last_append = all.last_append.max(entry.last_append);
        }
        all
    }

    /// Returns the approximate memory that the manifest uses.
    pub(crate) fn memory_bytes(&self) -> usize {
        (self.pages.capacity() + self.objects.capacity()) * size_of::<Entry>()
            + self.entries().map(|entry| entry.name.len()).sum::<usize>()
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.pages.iter().chain(&self.objects)
    }
}

/// The entries that end above an offset.
pub(crate) fn ending_above(entries: &[Entry], offset: Offset) -> &[Entry] {
    &entries[entries.partition_point(|entry| entry.end <= offset)..]
}
