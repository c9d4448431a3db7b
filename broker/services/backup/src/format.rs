//! The object of a backup, and the listing of `backups/`. Format: `broker/docs/internals/formats/backup.md`.
//!
//! Not here: how a backup is made (`backup`).

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::sync::Arc;

use levada_coordinator::SavedGroup;
use levada_engine::EngineHandle;
use levada_log::Removal;
use levada_metadata::{FinishedBackup, Image, TierRow};
use levada_model::{
    BackupId, Offset, PartitionIndex, ProcessorName, Timestamp, TopicId, cancellation_point, in_background,
};
use levada_object_store::names::{self, BackupKind, Name};
use levada_object_store::{Store, StoreError};
use levada_threads::{join_all, run_blocking};
use serde::{Deserialize, Serialize};
use zstd::stream::{Decoder, Encoder};

const FORMAT: u32 = 1;
/// The frame of the header is never larger, nor is its text.
const HEADER_BYTES_MAX: u64 = 1 << 10;
/// The largest text of a backup, so that a damaged one cannot take all memory.
const TEXT_BYTES_MAX: u64 = 1 << 30;
/// The maximum number of calls that one listing, check or sweep makes at the same time.
pub(crate) const CALLS_MAX: usize = 16;

#[derive(Clone)]
pub(crate) struct Backup {
    pub(crate) id: BackupId,
    /// The backup has all records of tiered topics committed before this time, except in partitions that are behind.
    pub(crate) time: Timestamp,
    pub(crate) positions: Positions,
    /// The metadata image, without secrets.
    pub(crate) image: Image,
}

/// How far the partitions and groups were.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Positions {
    /// The saved ranges, sorted by topic id and partition.
    #[serde(rename = "marks")]
    pub(crate) saved_ranges: Vec<SavedRange>,
    /// The tiered partitions whose rows may lack records from before the backup's time.
    pub(crate) behind: Vec<(TopicId, PartitionIndex)>,
    pub(crate) groups: Vec<SavedGroup>,
    /// The cut; `None` without processors, and below the feature level for cuts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cut: Option<Cut>,
    /// The partitions from which compaction had removed records after the uploads. None below the feature level for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) removals: Option<Vec<(TopicId, PartitionIndex, Removal)>>,
}

/// The processors and partitions whose positions and saved ranges are of one moment.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Cut {
    /// The processors that had no uncommitted work, and have not changed since.
    pub(crate) held: BTreeSet<ProcessorName>,
    /// The partitions that a restore ends with their saved ranges.
    pub(crate) ends: BTreeSet<(TopicId, PartitionIndex)>,
    /// Rows that only this backup has. They reach the ends of their saved ranges, beyond an open transaction.
    pub(crate) tails: Vec<(TopicId, PartitionIndex, TierRow)>,
}

/// The offsets of a partition just after the backup's time.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct SavedRange {
    pub(crate) topic: TopicId,
    pub(crate) partition: PartitionIndex,
    pub(crate) log_start: Offset,
    pub(crate) high_watermark: Offset,
    /// Whether a leader has answered. Otherwise the offsets are the last that the backup's node knew.
    pub(crate) is_confirmed: bool,
}

/// An object in `backups/`.
#[derive(Clone, Copy)]
pub(crate) struct BackupObject {
    pub(crate) id: BackupId,
    pub(crate) kind: BackupKind,
    pub(crate) size_bytes: u64,
}

#[derive(Serialize, Deserialize)]
struct Header {
    format: u32,
    id: BackupId,
    time: Timestamp,
}

impl Backup {
    pub(crate) async fn put(self, store: &Store) -> Result<FinishedBackup, StoreError> {
        let id = self.id;
        let time = self.time;
        let key = names::backup(self.id, BackupKind::Backup);
        let encoded = run_blocking(move || in_background(|| self.encode())).await;
        let bytes =
            encoded.map_err(|error| StoreError::Unavailable { url: store.url_of(&key), cause: error.to_string() })?;
        let size_bytes = bytes.len() as u64;
        store.put(&key, bytes.into()).await?;
        Ok(FinishedBackup { id, time, size_bytes })
    }

    /// The backup with the rows that a restore uses.
    pub(crate) async fn get(store: &Store, id: BackupId) -> Result<Self, StoreError> {
        Self::get_without_tails(store, id).await.map(Self::with_tails)
    }

    /// Replaces the rows that have a tail.
    pub(crate) fn with_tails(mut self) -> Self {
        for (topic, partition, tail) in self.positions.cut.iter().flat_map(|cut| &cut.tails) {
            let rows = self.image.stored.get_mut(topic).map(|stored| &mut Arc::make_mut(stored).tiers);
            if let Some(row) = rows.and_then(|rows| rows.get_mut(partition.0 as usize)) {
                *row = Arc::new(tail.clone());
            }
        }
        self
    }

    /// The backup with the rows that its cluster had, from which all later rows come.
    pub(crate) async fn get_without_tails(store: &Store, id: BackupId) -> Result<Self, StoreError> {
        let key = names::backup(id, BackupKind::Backup);
        let bytes = store.get(&key).await?;
        let decoded = run_blocking(move || Self::decode(&bytes, id)).await;
        decoded.map_err(|error| store.damaged(&key, error))
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let mut header = serde_json::to_vec(&Header { format: FORMAT, id: self.id, time: self.time })?;
        header.push(b'\n');
        let mut text = serde_json::to_vec(&self.positions)?;
        text.push(b'\n');
        serde_json::to_writer(&mut text, &self.image)?;
        if text.len() as u64 > TEXT_BYTES_MAX {
            return Err(io::Error::other("the metadata and offsets exceed 1 GiB; delete groups that are not used"));
        }
        add_frame(add_frame(Vec::new(), &header)?, &text)
    }

    fn decode(bytes: &[u8], id: BackupId) -> io::Result<Self> {
        let (header, rest) = read_header(bytes, id)?;
        let (text, _) = read_frame(rest, TEXT_BYTES_MAX)?;
        let (positions, image) = text.split_at(text.iter().position(|byte| *byte == b'\n').unwrap_or(0));
        Ok(Self {
            id,
            time: header.time,
            positions: serde_json::from_slice(positions)?,
            image: serde_json::from_slice(image)?,
        })
    }
}

impl Positions {
    /// Returns a partition's saved range, or `None` if the partition was added after the backup's time.
    pub(crate) fn saved_range(&self, topic: TopicId, partition: PartitionIndex) -> Option<SavedRange> {
        let found = self.saved_ranges.binary_search_by_key(&(topic, partition), |range| (range.topic, range.partition));
        found.ok().map(|index| self.saved_ranges[index])
    }

    /// What compaction had removed from a partition. The objects may still have some of these records.
    pub(crate) fn removal(&self, topic: TopicId, partition: PartitionIndex, now: Timestamp) -> Removal {
        let Some(removals) = &self.removals else { return Removal::unknown(now) };
        let found = removals.iter().find(|(id, index, _)| (*id, *index) == (topic, partition));
        found.map(|(.., removal)| *removal).unwrap_or_default()
    }

    pub(crate) fn set_saved_range(&mut self, range: SavedRange) {
        match self
            .saved_ranges
            .binary_search_by_key(&(range.topic, range.partition), |saved| (saved.topic, saved.partition))
        {
            Ok(index) => self.saved_ranges[index] = range,
            Err(index) => self.saved_ranges.insert(index, range),
        }
    }
}

impl SavedRange {
    /// Asks the leader of a partition.
    pub(crate) async fn read(engine: &EngineHandle, topic: TopicId, partition: PartitionIndex) -> Self {
        let handle = engine.topic_by_id(topic).and_then(|topic| topic.state().partition(partition).cloned());
        let mut range = Self { topic, partition, log_start: Offset(0), high_watermark: Offset(0), is_confirmed: false };
        if let Some(handle) = handle {
            range.is_confirmed = handle.refresh().await.is_ok() && handle.is_available();
            (range.log_start, range.high_watermark) = (handle.log_start(), handle.high_watermark());
            // The transaction of a copy can be open for hours, and the mirror copies again after a restore.
            let image = engine.image();
            if image.topics.by_id(topic).is_some_and(|(name, _)| image.mirror_of(name).is_some()) {
                range.high_watermark = handle.last_stable_offset();
            }
        }
        range
    }
}

impl BackupObject {
    /// The backups, floors and claims of a store, oldest first.
    pub(crate) async fn list(store: &Store) -> Result<Vec<Self>, StoreError> {
        let listed =
            store.list(names::BACKUPS).await?.into_iter().filter_map(|listed| match names::parse(&listed.key)? {
                Name::Backup { id, kind } => Some(Self { id, kind, size_bytes: listed.bytes }),
                _ => None,
            });
        Ok(listed.collect())
    }

    pub(crate) fn key(&self) -> String {
        names::backup(self.id, self.kind)
    }

    /// Reads the time from the first bytes of a backup. None if they are damaged, or if a sweep has deleted it.
    pub(crate) async fn summary(&self, store: &Store) -> Result<Option<FinishedBackup>, StoreError> {
        let bytes = store.get_range(&self.key(), 0..HEADER_BYTES_MAX).await;
        match bytes
            .and_then(|bytes| Ok(read_header(&bytes, self.id).map_err(|error| store.damaged(&self.key(), error))?.0))
        {
            Ok(Header { id, time, .. }) => Ok(Some(FinishedBackup { id, time, size_bytes: self.size_bytes })),
            Err(StoreError::Missing { .. }) => Ok(None),
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, "a backup cannot be read");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

/// The readable backups of a store, newest first.
pub(crate) async fn summaries(store: &Store) -> Result<Vec<FinishedBackup>, StoreError> {
    let mut objects = BackupObject::list(store).await?;
    let mut summaries = Vec::new();
    objects.retain(|object| object.kind == BackupKind::Backup && object.size_bytes > 0);
    for objects in objects.chunks(CALLS_MAX) {
        for summary in join_all(objects.iter().map(|object| object.summary(store))).await {
            summaries.extend(summary?);
        }
    }
    summaries.reverse();
    Ok(summaries)
}

fn add_frame(bytes: Vec<u8>, text: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = Encoder::new(bytes, zstd::DEFAULT_COMPRESSION_LEVEL)?;
    encoder.include_checksum(true)?;
    for part in text.chunks(1 << 10) {
        encoder.write_all(part)?;
        cancellation_point();
    }
    encoder.finish()
}

/// The text of the first frame, and the bytes after it.
fn read_frame(bytes: &[u8], bytes_max: u64) -> io::Result<(Vec<u8>, &[u8])> {
    let mut decoder = Decoder::with_buffer(bytes)?.single_frame();
    let mut text = Vec::new();
    if decoder.by_ref().take(bytes_max + 1).read_to_end(&mut text)? as u64 > bytes_max {
        return Err(io::Error::other(format!("its text has more than {bytes_max} bytes")));
    }
    Ok((text, decoder.finish()))
}

fn read_header(bytes: &[u8], id: BackupId) -> io::Result<(Header, &[u8])> {
    let (text, rest) = read_frame(bytes, HEADER_BYTES_MAX)?;
    match serde_json::from_slice(&text)? {
        Header { format, .. } if format != FORMAT => {
            Err(io::Error::other(format!("it has the format {format}, which only a newer version of Levada reads")))
        }
        header if header.id != id => Err(io::Error::other(format!("it is the backup {}, and was renamed", header.id))),
        header => Ok((header, rest)),
    }
}

#[cfg(test)]
mod tests {
    use levada_model::ClusterId;
    use uuid::Uuid;

    use super::*;

    const ID: BackupId = BackupId { generation: 1, number: 2, random: 3 };

    fn encoded() -> Vec<u8> {
        let positions =
            Positions { saved_ranges: Vec::new(), behind: Vec::new(), groups: Vec::new(), cut: None, removals: None };
        Backup { id: ID, time: Timestamp(7), positions, image: Image::new(ClusterId(Uuid::nil())) }
            .encode()
            .expect("small")
    }

    #[test]
    fn the_text_matches_the_format_document() {
        let text = String::from_utf8(zstd::decode_all(&encoded()[..]).expect("frames")).expect("text");
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[0], r#"{"format":1,"id":"0000000001-0000000002-0000000000000003","time":7}"#);
        assert_eq!(lines[1], r#"{"marks":[],"behind":[],"groups":[]}"#);
        assert!(lines[2].starts_with(r#"{"cluster_id":"#) && lines.len() == 3);
    }

    #[test]
    fn a_cut_or_changed_backup_is_rejected_or_reads_the_same() {
        let bytes = encoded();
        for position in 0..bytes.len() {
            assert!(Backup::decode(&bytes[..position], ID).is_err(), "cut at {position}");
            let mut changed = bytes.clone();
            changed[position] ^= 4;
            // Some bits only say how much memory the reader needs.
            assert!(Backup::decode(&changed, ID).ok().is_none_or(|read| read.encode().expect("small") == bytes));
        }
    }

    #[test]
    fn a_newer_renamed_or_endless_header_is_named() {
        let cases = [
            (format!(r#"{{"format":2,"id":"{ID}","time":7,"more":1}}"#), "a newer version"),
            (format!(r#"{{"format":1,"id":"{}","time":7}}"#, BackupId { number: 9, ..ID }), "was renamed"),
            (" ".repeat(1 << 20), "more than 1024 bytes"),
        ];
        for (text, cause) in cases {
            let bytes = add_frame(Vec::new(), text.as_bytes()).expect("a frame");
            let error = Backup::decode(&bytes, ID).err().expect("it is rejected").to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
