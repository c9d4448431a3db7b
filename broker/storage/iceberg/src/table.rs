//! A table in one committed state, and the commit that leads to the next.
//!
//! Each snapshot writes one manifest with all small and new files, so that a reader opens few manifests. Large files
//! collect there until they fill a manifest of their own, which later snapshots share.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use levada_model::{Offset, PartitionIndex, TableColumn, TableSchema, Timestamp};
use uuid::Uuid;

use crate::data_file::FileBuilder;
use crate::manifest::{self, Entry, FileStats, Manifest, SnapshotRef, Status, Totals};
use crate::metadata::{KEEPS_COLUMNS, Metadata, Snapshot};
use crate::paths::{FileKind, path_of};
use crate::schema::RECORD_COLUMNS;
use crate::{DataWriter, Files, TableError};

/// A file below this size is small. Ten of them make at most a full file.
const SMALL_FILE_BYTES: u64 = 6 << 20;
/// The number of small files of one size class that are merged into one. The classes are powers of ten, so each row is
/// copied only a few times.
const MERGED_FILES: usize = 10;
/// The large files in a manifest of their own.
const MANIFEST_FILES: usize = 500;

/// A table in one state. It has all metadata of the current snapshot in memory, and clones share them.
#[derive(Clone)]
pub struct Table {
    metadata: Arc<Metadata>,
    /// The manifests of the current snapshot.
    manifests: Vec<Arc<Manifest>>,
    /// False for a new table, a new schema, or a new location.
    is_committed: bool,
    /// Whether its files name each other by URLs of another location.
    has_moved: bool,
}

/// What a commit does.
#[derive(Default)]
pub struct Change {
    /// The time of the commit.
    pub now: Timestamp,
    /// New rows, from [`Table::writer`].
    pub data: Option<DataWriter>,
    /// Whether the new rows take the place of all earlier ones, in one snapshot.
    pub replaces_rows: bool,
    /// The next offsets of the partitions that the rows have moved, for the summary of the snapshot.
    pub offsets: Vec<(PartitionIndex, Offset)>,
    /// Files whose records are all older than this are removed.
    pub expired_before: Option<Timestamp>,
    /// The files of [`Table::files_to_merge`]. If one is absent, there is no merge.
    pub small_files: Files,
    /// The paths of data files that are missing or damaged. They leave the table, and so do all earlier snapshots.
    pub lost_files: Option<Vec<String>>,
}

/// The files of a commit. It takes effect when all are stored and `metadata_path` is published.
pub struct Commit {
    /// The table after the commit.
    pub table: Table,
    /// Paths and contents. The metadata are last.
    pub files: Vec<(String, Bytes)>,
    /// The path of the metadata.
    pub metadata_path: String,
    /// The size of the file with the new rows, or 0.
    pub data_bytes: u64,
    /// Why the small files were not merged. The commit is valid without that.
    pub merge_error: Option<TableError>,
}

/// A commit that is being built.
struct Draft<'a> {
    metadata: Metadata,
    manifests: Vec<Arc<Manifest>>,
    files: Vec<(String, Bytes)>,
    stem: &'a mut dyn FnMut() -> String,
}

impl Table {
    /// A table without a commit. The location has no slash at its end.
    pub fn new(location: &str, uuid: Uuid) -> Self {
        let metadata = Metadata::new(location, uuid).into();
        Self { metadata, manifests: Vec::new(), is_committed: false, has_moved: false }
    }

    /// The table that a metadata file describes, without its `dropped` newest snapshots. If it was written at another
    /// location, it needs a commit.
    ///
    /// # Errors
    /// [`TableError::Missing`] names the files that it needs next: the metadata, the manifest list, and then the
    /// manifests. It also fails if no snapshot would be left.
    pub fn open(location: &str, metadata_path: &str, files: &Files, dropped: usize) -> Result<Self, TableError> {
        let mut metadata = Metadata::read(metadata_path, get(files, metadata_path)?)?;
        metadata.snapshots.truncate(metadata.snapshots.len().saturating_sub(dropped));
        if dropped > 0 && metadata.snapshots.is_empty() {
            return Err(TableError::damaged(metadata_path, "it has no earlier snapshot"));
        }
        let has_moved = std::mem::replace(&mut metadata.location, location.to_owned()) != location;
        let listed = match metadata.snapshots.last().map(|current| path_of(&current.manifest_list)) {
            Some(path) => manifest::read_list(&path, get(files, &path)?)?,
            None => Vec::new(),
        };
        let missing: Vec<_> =
            listed.iter().map(|listed| &listed.path).filter(|path| !files.contains_key(*path)).cloned().collect();
        if !missing.is_empty() {
            return Err(TableError::Missing(missing));
        }
        let mut manifests = Vec::new();
        for listed in listed {
            let entries = manifest::read_manifest(&listed.path, &files[&listed.path])?;
            manifests.push(Arc::new(Manifest { entries, ..listed }));
        }
        Ok(Self { metadata: metadata.into(), manifests, is_committed: !has_moved, has_moved })
    }

    /// The location at which a metadata file was written.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn location_in(metadata_path: &str, content: &[u8]) -> Result<String, TableError> {
        Ok(Metadata::read(metadata_path, content)?.location)
    }

    /// The columns that its next writer fills from the values.
    pub fn columns(&self) -> impl Iterator<Item = TableColumn> {
        let fields = self.metadata.schema().fields[RECORD_COLUMNS..].iter();
        fields.map(|field| TableColumn { name: field.name.clone(), kind: field.column_type() })
    }

    /// Sets the columns of later writers and of the next commit. A column with a new type is a new column, unless it
    /// has JSON text. After [`keep_columns`](Self::keep_columns), it only adds those with new names.
    pub fn set_schema(&mut self, schema: &TableSchema) {
        let current = self.metadata.schema();
        let mut last_id = self.metadata.last_column_id;
        let next = match self.metadata.properties.contains_key(KEEPS_COLUMNS) {
            true => current.extended(schema.columns(), &mut last_id),
            false => current.next(schema.columns(), &mut last_id),
        };
        if let Some(next) = next {
            let metadata = Arc::make_mut(&mut self.metadata);
            metadata.schemas.push(next);
            metadata.last_column_id = last_id;
            self.is_committed = false;
        }
    }

    /// Marks the table so that from now on no column leaves it or changes its type.
    pub fn keep_columns(&mut self) {
        if !self.metadata.properties.contains_key(KEEPS_COLUMNS) {
            Arc::make_mut(&mut self.metadata).properties.insert(KEEPS_COLUMNS.to_owned(), "true".to_owned());
            self.is_committed = false;
        }
    }

    /// A writer of a data file with the current columns.
    pub fn writer(&self) -> DataWriter {
        DataWriter::new(self.metadata.schema())
    }

    /// The paths of the small files that the next commit can merge: none, or ten.
    pub fn files_to_merge(&self) -> Vec<String> {
        small_files(&self.manifests).iter().map(|file| file.path.clone()).collect()
    }

    /// Returns the total size of the files to merge.
    pub fn merge_bytes(&self) -> u64 {
        Totals::of(&mut small_files(&self.manifests).iter()).bytes
    }

    /// Whether the table is new, has a new schema or location, or has expired files.
    pub fn needs_commit(&self, expired_before: Option<Timestamp>) -> bool {
        !self.is_committed || live_files(&self.manifests).any(|file| is_expired(file, expired_before))
    }

    /// Builds one commit. Its usual snapshots are `delete` for expired files, `replace` for a merge, and `append`. Each
    /// call of `stem` returns the start of a file name that was never used.
    ///
    /// # Errors
    /// Only if the Parquet library fails.
    pub fn commit(&self, change: Change, stem: &mut dyn FnMut() -> String) -> Result<Commit, TableError> {
        let metadata = (*self.metadata).clone();
        let manifests = self.manifests.clone();
        let mut draft = Draft { metadata, manifests, files: Vec::new(), stem };
        // Engines reject a history whose time goes back, and the clocks of nodes differ.
        draft.metadata.last_updated_ms = change.now.0.max(self.metadata.last_updated_ms);
        if self.has_moved || change.lost_files.is_some() {
            draft.restart_history(&change.lost_files.unwrap_or_default());
        }
        // Expiry is first: in a merged file, expired rows would stay as long as its newest row.
        if live_files(&draft.manifests).any(|file| is_expired(file, change.expired_before)) {
            draft.add_snapshot("delete", &|file| is_expired(file, change.expired_before), None);
        }
        let merge_error = if change.replaces_rows { None } else { draft.merge(&change.small_files).err() };
        let mut data_bytes = 0;
        if let Some(data) = change.data.filter(|data| data.rows() > 0) {
            let content = data.file.finish()?;
            data_bytes = content.len() as u64;
            let operation = if change.replaces_rows { "overwrite" } else { "append" };
            let summary = draft.add_snapshot(operation, &|_| change.replaces_rows, Some((content, data.stats)));
            let offsets: Vec<_> =
                change.offsets.iter().map(|(partition, next)| format!("\"{partition}\":{next}")).collect();
            summary.insert("levada.offsets".to_owned(), format!("{{{}}}", offsets.join(",")));
        } else if change.replaces_rows {
            draft.add_snapshot("delete", &|_| true, None);
        }
        draft.metadata.expire();
        let metadata_path = draft.add_file(FileKind::Metadata, draft.metadata.write());
        let table =
            Self { metadata: draft.metadata.into(), manifests: draft.manifests, is_committed: true, has_moved: false };
        Ok(Commit { table, files: draft.files, metadata_path, data_bytes, merge_error })
    }

    /// The rows of the current snapshot.
    pub fn rows(&self) -> u64 {
        Totals::of(&mut live_files(&self.manifests)).stats.rows
    }

    /// Returns the number of rows of the current snapshot that have a `record_error`.
    pub fn bad_rows(&self) -> u64 {
        Totals::of(&mut live_files(&self.manifests)).stats.bad_rows
    }

    /// The paths of the data files of the current snapshot.
    pub fn data_files(&self) -> Vec<String> {
        live_files(&self.manifests).map(|file| file.path.clone()).collect()
    }
}

impl Draft<'_> {
    /// Replaces all snapshots by one with new manifests, so that nothing names an earlier location or a lost file.
    fn restart_history(&mut self, lost: &[String]) {
        let entries: Vec<_> = live_files(&self.manifests).cloned().collect();
        let Some(first) = entries.first() else {
            self.manifests.clear();
            return self.metadata.snapshots.clear();
        };
        let operation = if entries.iter().any(|file| lost.contains(&file.path)) { "delete" } else { "replace" };
        // No snapshot keeps a manifest with added files.
        let added = entries.iter().map(|file| Entry { status: Status::Added, ..file.clone() }).collect();
        self.manifests =
            vec![Manifest { path: String::new(), bytes: 0, snapshot: first.snapshot, entries: added }.into()];
        self.add_snapshot(operation, &|file| lost.contains(&file.path), None);
        self.metadata.snapshots.drain(..self.metadata.snapshots.len() - 1);
    }

    fn merge(&mut self, contents: &Files) -> Result<(), TableError> {
        let small = small_files(&self.manifests);
        if small.is_empty() || small.iter().any(|file| !contents.contains_key(&file.path)) {
            return Ok(());
        }
        let mut merged = FileBuilder::new(self.metadata.schema());
        for file in &small {
            merged.copy(&file.path, contents[&file.path].clone())?;
        }
        let added = (merged.finish()?, Totals::of(&mut small.iter()).stats);
        self.add_snapshot("replace", &|file| small.iter().any(|merged| merged.path == file.path), Some(added));
        Ok(())
    }

    /// Adds a snapshot, and returns its summary.
    fn add_snapshot(
        &mut self,
        operation: &str,
        is_removed: &dyn Fn(&Entry) -> bool,
        added: Option<(Vec<u8>, FileStats)>,
    ) -> &mut BTreeMap<String, String> {
        let parent = self.metadata.snapshots.last();
        let parent_snapshot_id = parent.map(|parent| parent.snapshot_id);
        let sequence = parent.map_or(1, |parent| parent.sequence_number + 1);
        let snapshot = SnapshotRef { id: snapshot_id(&(self.stem)()), sequence };

        let mut open = self.rewrite_manifests(snapshot, is_removed);
        if let Some((content, stats)) = added {
            let bytes = content.len() as u64;
            open.push(Entry {
                status: Status::Added,
                snapshot,
                path: self.add_file(FileKind::Data, content),
                bytes,
                stats,
            });
        }
        let mut summary = BTreeMap::new();
        summary.insert("operation".to_owned(), operation.to_owned());
        for (status, names) in [
            (Status::Added, ["added-data-files", "added-records", "added-files-size"]),
            (Status::Deleted, ["deleted-data-files", "deleted-records", "removed-files-size"]),
        ] {
            summarize(&mut summary, names, Totals::of(&mut open.iter().filter(|entry| entry.status == status)));
        }
        if !open.is_empty() {
            self.add_manifest(snapshot, open);
        }
        let totals = Totals::of(&mut live_files(&self.manifests));
        summarize(&mut summary, ["total-data-files", "total-records", "total-files-size"], totals);
        for name in ["total-delete-files", "total-position-deletes", "total-equality-deletes"] {
            summary.insert(name.to_owned(), "0".to_owned());
        }

        let list = manifest::write_list(&self.metadata.location, snapshot, &self.manifests);
        let list = self.add_file(FileKind::ManifestList, list);
        let new = Snapshot {
            snapshot_id: snapshot.id,
            parent_snapshot_id,
            sequence_number: sequence,
            timestamp_ms: self.metadata.last_updated_ms,
            manifest_list: format!("{}/{list}", self.metadata.location),
            summary,
            schema_id: self.metadata.schema().schema_id,
        };
        &mut self.metadata.snapshots.push_mut(new).summary
    }

    /// Keeps the full manifests that lose no file, and fills new ones. Returns the entries that are left.
    fn rewrite_manifests(&mut self, snapshot: SnapshotRef, is_removed: &dyn Fn(&Entry) -> bool) -> Vec<Entry> {
        let mut open = Vec::new();
        let mut large = Vec::new();
        for manifest in std::mem::take(&mut self.manifests) {
            if manifest.entries.len() >= MANIFEST_FILES
                && manifest.entries.iter().all(|entry| entry.status == Status::Existing && !is_removed(entry))
            {
                self.manifests.push(manifest);
                continue;
            }
            for entry in manifest.entries.iter().filter(|entry| entry.is_live()).cloned() {
                if is_removed(&entry) {
                    let snapshot = SnapshotRef { id: snapshot.id, ..entry.snapshot };
                    open.push(Entry { status: Status::Deleted, snapshot, ..entry });
                } else {
                    let entries = if size_class(&entry).is_some() { &mut open } else { &mut large };
                    entries.push(Entry { status: Status::Existing, ..entry });
                }
            }
        }
        while large.len() >= MANIFEST_FILES {
            self.add_manifest(snapshot, large.drain(..MANIFEST_FILES).collect());
        }
        large.append(&mut open);
        large
    }

    fn add_manifest(&mut self, snapshot: SnapshotRef, entries: Vec<Entry>) {
        let content = manifest::write_manifest(&self.metadata.location, self.metadata.schema(), &entries);
        let bytes = content.len() as u64;
        let path = self.add_file(FileKind::Manifest, content);
        self.manifests.push(Arc::new(Manifest { path, bytes, snapshot, entries }));
    }

    fn add_file(&mut self, kind: FileKind, content: Vec<u8>) -> String {
        let path = kind.path(&(self.stem)(), &content);
        self.files.push((path.clone(), content.into()));
        path
    }
}

/// Checks a file, and returns the paths of the files that it needs, with their sizes if it has them. A table consists
/// of all that its metadata file reaches in this way.
///
/// # Errors
/// If the file is damaged.
pub fn references(path: &str, content: &[u8]) -> Result<Vec<(String, Option<u64>)>, TableError> {
    Ok(match FileKind::of(path) {
        Some(FileKind::Data) => FileKind::Data.check(path, content).map(|()| Vec::new())?,
        Some(FileKind::Manifest) => {
            let files = manifest::read_manifest(path, content)?.into_iter().filter(Entry::is_live);
            files.map(|file| (file.path, Some(file.bytes))).collect()
        }
        Some(FileKind::ManifestList) => {
            manifest::read_list(path, content)?.into_iter().map(|listed| (listed.path, Some(listed.bytes))).collect()
        }
        Some(FileKind::Metadata) | None => {
            let snapshots = Metadata::read(path, content)?.snapshots;
            snapshots.iter().map(|snapshot| (path_of(&snapshot.manifest_list), None)).collect()
        }
    })
}

fn get<'a>(files: &'a Files, path: &str) -> Result<&'a Bytes, TableError> {
    files.get(path).ok_or_else(|| TableError::Missing(vec![path.to_owned()]))
}

fn live_files(manifests: &[Arc<Manifest>]) -> impl Iterator<Item = &Entry> {
    manifests.iter().flat_map(|manifest| &manifest.entries).filter(|entry| entry.is_live())
}

fn is_expired(file: &Entry, before: Option<Timestamp>) -> bool {
    before.is_some_and(|before| file.stats.newest_us() < before.0.saturating_mul(1_000))
}

/// 0 for the largest small files. None for a large file.
fn size_class(file: &Entry) -> Option<u32> {
    ((SMALL_FILE_BYTES - 1) / file.bytes.max(1)).checked_ilog10()
}

/// The oldest files of the class that has filled first.
fn small_files(manifests: &[Arc<Manifest>]) -> Vec<Entry> {
    let mut classes = vec![Vec::new(); SMALL_FILE_BYTES.ilog10() as usize + 1];
    for (file, class) in live_files(manifests).filter_map(|file| Some((file, size_class(file)?))) {
        let files = &mut classes[class as usize];
        files.push(file.clone());
        if files.len() == MERGED_FILES {
            return std::mem::take(files);
        }
    }
    Vec::new()
}

/// Derives a snapshot id that is as random as the stem, because a counter would repeat after a restore. It has 53 bits,
/// which every JSON reader keeps.
fn snapshot_id(stem: &str) -> i64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(stem.as_bytes());
    (hasher.finish() >> 11).cast_signed()
}

fn summarize(summary: &mut BTreeMap<String, String>, names: [&str; 3], totals: Totals) {
    for (name, total) in names.into_iter().zip([totals.files, totals.stats.rows, totals.bytes]) {
        summary.insert(name.to_owned(), total.to_string());
    }
}

#[cfg(test)]
mod tests;
