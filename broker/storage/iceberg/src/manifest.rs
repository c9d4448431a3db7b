//! Manifests, which list data files, and manifest lists, which list the manifests of a snapshot.
//!
//! The code has the fields in the order of `manifest/entry.avsc` and `manifest/list.avsc`. Not here: which files go
//! into which manifest (`table`).

use std::sync::Arc;

use crate::TableError;
use crate::avro::{Decoder, Encoder, Layout};
use crate::paths::{FileKind, path_of};
use crate::schema::{ERROR_ID, OFFSET_ID, PARTITION_ID, Schema, TIMESTAMP_ID};

/// The fields whose bounds let engines skip files, and the bytes of their types.
const BOUNDED: [(i32, usize); 3] = [(PARTITION_ID, 4), (OFFSET_ID, 8), (TIMESTAMP_ID, 8)];
/// The `content` of data files and of their manifests, and the id of the partition spec.
const ZERO: i64 = 0;

/// What a manifest says about the rows of a file.
#[derive(Clone, Copy)]
pub(crate) struct FileStats {
    pub(crate) rows: u64,
    /// The number of rows with a `record_error`.
    pub(crate) bad_rows: u64,
    /// Partition, offset and timestamp in microseconds.
    pub(crate) lower: [i64; 3],
    pub(crate) upper: [i64; 3],
}

#[derive(Clone, Copy)]
pub(crate) struct SnapshotRef {
    pub(crate) id: i64,
    pub(crate) sequence: i64,
}

/// What the snapshot that wrote a manifest did to a file, with Iceberg's numbers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Existing = 0,
    Added = 1,
    Deleted = 2,
}

/// A data file in a manifest.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) status: Status,
    /// The snapshot that added the file. A deleted file has the id of the one that deleted it.
    pub(crate) snapshot: SnapshotRef,
    pub(crate) path: String,
    pub(crate) bytes: u64,
    pub(crate) stats: FileStats,
}

pub(crate) struct Manifest {
    pub(crate) path: String,
    pub(crate) bytes: u64,
    /// The snapshot that wrote the manifest.
    pub(crate) snapshot: SnapshotRef,
    pub(crate) entries: Vec<Entry>,
}

impl FileStats {
    pub(crate) const EMPTY: Self = Self { rows: 0, bad_rows: 0, lower: [i64::MAX; 3], upper: [i64::MIN; 3] };

    pub(crate) fn add(&mut self, other: &Self) {
        self.rows += other.rows;
        self.bad_rows += other.bad_rows;
        for index in 0..BOUNDED.len() {
            self.lower[index] = self.lower[index].min(other.lower[index]);
            self.upper[index] = self.upper[index].max(other.upper[index]);
        }
    }

    pub(crate) fn newest_us(&self) -> i64 {
        let [_, _, timestamp] = self.upper;
        timestamp
    }
}

impl Entry {
    pub(crate) fn is_live(&self) -> bool {
        self.status != Status::Deleted
    }

    fn write(&self, location: &str, out: &mut Encoder) {
        let FileStats { rows, bad_rows, lower, upper } = self.stats;
        out.long(self.status as i64).some().long(self.snapshot.id);
        out.some().long(self.snapshot.sequence).some().long(self.snapshot.sequence);
        out.long(ZERO)
            .bytes(format!("{location}/{}", self.path).as_bytes())
            .bytes(b"PARQUET")
            .count(rows)
            .count(self.bytes);
        // A map is its length, its keys and values, and a zero.
        out.some().long(0);
        for count in [rows, rows - bad_rows] {
            out.some().count(1).long(ERROR_ID.into()).count(count).long(0);
        }
        for bounds in [lower, upper] {
            out.some().count(BOUNDED.len() as u64);
            for ((id, bytes), bound) in BOUNDED.into_iter().zip(bounds) {
                out.long(id.into()).bytes(&bound.to_le_bytes()[..bytes]);
            }
            out.long(0);
        }
    }

    fn read(input: &mut Decoder<'_>, layout: Layout) -> Option<Self> {
        let status = *[Status::Existing, Status::Added, Status::Deleted].get(usize::try_from(input.long()?).ok()?)?;
        let snapshot = SnapshotRef { id: input.skip(1)?.long()?, sequence: input.skip(1)?.long()? };
        let path = path_of(input.skip(3)?.text()?);
        input.text()?;
        let rows = input.count()?;
        let bytes = input.count()?;
        if layout == Layout::WithColumnSizes {
            input.skip(2)?;
        }
        let bad_rows = read_count(input)?.checked_sub(read_count(input)?)?;
        let stats = FileStats { rows, bad_rows, lower: read_bounds(input)?, upper: read_bounds(input)? };
        Some(Self { status, snapshot, path, bytes, stats })
    }
}

impl Manifest {
    fn write(&self, location: &str, out: &mut Encoder) {
        let live = self.entries.iter().filter(|entry| entry.is_live());
        let oldest = live.map(|entry| entry.snapshot.sequence).min().unwrap_or(self.snapshot.sequence);
        out.bytes(format!("{location}/{}", self.path).as_bytes()).count(self.bytes).long(ZERO).long(ZERO);
        out.long(self.snapshot.sequence).long(oldest).long(self.snapshot.id);
        let totals = [Status::Added, Status::Existing, Status::Deleted]
            .map(|status| Totals::of(&mut self.entries.iter().filter(|entry| entry.status == status)));
        for count in [totals.map(|total| total.files), totals.map(|total| total.stats.rows)].as_flattened() {
            out.count(*count);
        }
    }

    fn read(input: &mut Decoder<'_>, _: Layout) -> Option<Self> {
        let path = path_of(input.text()?);
        let bytes = input.count()?;
        let sequence = input.skip(2)?.long()?;
        let snapshot = SnapshotRef { id: input.skip(1)?.long()?, sequence };
        input.skip(6)?;
        Some(Self { path, bytes, snapshot, entries: Vec::new() })
    }
}

/// The sums of some data files.
#[derive(Clone, Copy)]
pub(crate) struct Totals {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
    pub(crate) stats: FileStats,
}

impl Totals {
    pub(crate) fn of(entries: &mut dyn Iterator<Item = &Entry>) -> Self {
        let mut totals = Self { files: 0, bytes: 0, stats: FileStats::EMPTY };
        for entry in entries {
            totals.files += 1;
            totals.bytes += entry.bytes;
            totals.stats.add(&entry.stats);
        }
        totals
    }
}

pub(crate) fn write_manifest(location: &str, schema: &Schema, entries: &[Entry]) -> Vec<u8> {
    let mut out = Encoder::default();
    entries.iter().for_each(|entry| entry.write(location, &mut out));
    let header = [
        ("schema", &*serde_json::to_string(schema).expect("a schema has a JSON form")),
        ("schema-id", &schema.schema_id.to_string()),
        ("partition-spec", "[]"),
        ("partition-spec-id", "0"),
        ("format-version", "2"),
        ("content", "data"),
    ];
    out.into_file(entries.len(), Layout::WithColumnSizes, include_str!("manifest/entry.avsc"), &header)
}

pub(crate) fn read_manifest(path: &str, content: &[u8]) -> Result<Vec<Entry>, TableError> {
    FileKind::Manifest.check(path, content)?;
    Decoder::read_file(content, Entry::read).ok_or_else(|| unknown_layout(path))
}

pub(crate) fn write_list(location: &str, snapshot: SnapshotRef, manifests: &[Arc<Manifest>]) -> Vec<u8> {
    let mut out = Encoder::default();
    manifests.iter().for_each(|manifest| manifest.write(location, &mut out));
    let header = [
        ("snapshot-id", &*snapshot.id.to_string()),
        ("sequence-number", &snapshot.sequence.to_string()),
        ("format-version", "2"),
    ];
    out.into_file(manifests.len(), Layout::WithoutColumnSizes, include_str!("manifest/list.avsc"), &header)
}

/// The manifests, without their entries.
pub(crate) fn read_list(path: &str, content: &[u8]) -> Result<Vec<Manifest>, TableError> {
    FileKind::ManifestList.check(path, content)?;
    Decoder::read_file(content, Manifest::read).ok_or_else(|| unknown_layout(path))
}

/// The value of a map with one key.
fn read_count(input: &mut Decoder<'_>) -> Option<u64> {
    let count = input.skip(3)?.count()?;
    input.skip(1).map(|_| count)
}

fn read_bounds(input: &mut Decoder<'_>) -> Option<[i64; 3]> {
    let partition = i32::from_le_bytes(input.skip(3)?.bytes()?.try_into().ok()?);
    let offset = i64::from_le_bytes(input.skip(1)?.bytes()?.try_into().ok()?);
    let timestamp = i64::from_le_bytes(input.skip(1)?.bytes()?.try_into().ok()?);
    input.skip(1).map(|_| [partition.into(), offset, timestamp])
}

fn unknown_layout(path: &str) -> TableError {
    TableError::damaged(path, "this release of Levada has not written it")
}
