//! What the log needs of a file system, as a trait: the disk, and (feature `sim`) a simulated one for tests.

mod disk;
mod held;
#[cfg(feature = "sim")]
mod sim;

use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use levada_model::Timestamp;
use rustix::io::Errno;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thiserror::Error;

pub use disk::DiskStorage;
pub(crate) use disk::open_for_reading;
pub use held::HeldStorage;
#[cfg(feature = "sim")]
pub use sim::{CrashPlan, Fate, Pending, SimStorage};

/// A failed call of the file system, with what was attempted on which file.
#[derive(Debug, Error)]
#[error("{operation} {path}: {source}")]
pub struct StorageError {
    pub operation: &'static str,
    pub path: String,
    /// The error of the operating system.
    pub source: io::Error,
}

impl StorageError {
    /// Names the operation and the path of a failed call, for `map_err`.
    pub fn at(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self { operation, path: path.display().to_string(), source }
    }

    /// Whether no file descriptor was free (EMFILE, ENFILE): nothing is wrong with the disk, and it may pass.
    pub fn is_out_of_files(&self) -> bool {
        let code = self.source.raw_os_error();
        [Errno::MFILE, Errno::NFILE].iter().any(|errno| code == Some(errno.raw_os_error()))
    }

    /// Whether the path leads to nothing that the broker may open. That says nothing about the disk, or about other
    /// files.
    pub fn is_inaccessible(&self) -> bool {
        use ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};
        matches!(self.source.kind(), PermissionDenied | NotFound | IsADirectory | NotADirectory)
            || self.source.raw_os_error() == Some(Errno::LOOP.raw_os_error())
    }

    /// Whether a write found no space, by [`is_out_of_space`]. A failed sync does not count: it is not known what it
    /// lost.
    pub fn is_out_of_space(&self) -> bool {
        self.operation != "sync" && is_out_of_space(&self.source)
    }
}

/// Between nodes the error travels as text, so that the receiver never takes it for a failure of its own disk.
impl Serialize for StorageError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (format!("{} {}", self.operation, self.path), self.source.to_string()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for StorageError {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (path, source) = <(String, String)>::deserialize(deserializer)?;
        Ok(Self { operation: "on another node:", path, source: io::Error::other(source) })
    }
}

/// Whether space is missing: on the disk (ENOSPC), for this user (EDQUOT) or in this file (EFBIG). The disk works, and
/// a retry may succeed later.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge)
}

/// The size of a file system, and what is left of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// The free space, without the part that is reserved for the system's administrator. A quota is not counted.
    pub free_bytes: u64,
    /// 0 if the file system reports no size.
    pub total_bytes: u64,
}

/// A directory tree of files.
///
/// Duties of an implementation: a created, renamed or removed name is durable only after [`sync_dir`](Self::sync_dir)
/// of its directory; written bytes and a changed length only after [`File::sync_data`]. A rename replaces atomically.
pub trait Storage: Send + Sync + 'static {
    /// Creates a directory; one that exists is fine. Its parent must exist.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Opens the file, which is created if it does not exist, for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Opens a file that exists, for reading and writing.
    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Names in a directory, in no order.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// When the file was last written.
    fn modified(&self, path: &Path) -> io::Result<Timestamp>;
    /// The space of the file system that has this directory.
    fn space(&self, dir: &Path) -> io::Result<DiskSpace>;
    /// Renames a file within its file system, replacing the target.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and all in it.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
}

/// Replaces `path` by a file with these bytes, durably and as a whole: after a crash it is as before, or it has all
/// bytes. They are first written to `unfinished`, a path in the same directory, which a crash may leave there.
///
/// # Errors
/// When the file system fails. `path` is then as before, unless only the last sync has failed. If space is missing,
/// `unfinished` is removed, and [`StorageError::is_out_of_space`] is true.
pub fn replace_file(storage: &dyn Storage, path: &Path, unfinished: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    replace_file_with(storage, path, unfinished, |file| file.write_at(&[IoSlice::new(bytes)], 0))
}

/// Like [`replace_file`], with the bytes that `write` puts into an empty file.
pub(crate) fn replace_file_with(
    storage: &dyn Storage,
    path: &Path,
    unfinished: &Path,
    write: impl FnOnce(&dyn File) -> io::Result<()>,
) -> Result<(), StorageError> {
    let file = write_unfinished(storage, unfinished, write)?;
    // Some file systems report a full disk only now. Nothing that was there before is lost by it.
    let synced = file.sync_data().map_err(StorageError::at("allocate", unfinished));
    drop(file);
    remove_if_full(storage, unfinished, synced)?;
    storage.rename(unfinished, path).map_err(StorageError::at("rename", unfinished))?;
    let dir = path.parent().unwrap_or(Path::new("."));
    storage.sync_dir(dir).map_err(StorageError::at("sync", dir))
}

/// Opens a file; none if it does not exist.
pub(crate) fn open_if_exists(storage: &dyn Storage, path: &Path) -> Result<Option<Arc<dyn File>>, StorageError> {
    match storage.open_existing(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some).map_err(StorageError::at("open", path)),
    }
}

/// Reads the first `length` bytes of a file, or all that it has.
pub(crate) fn read_start(file: &dyn File, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
    let have = file.read_at(&mut bytes, 0)?;
    bytes.truncate(have);
    Ok(bytes)
}

/// Writes zeros that appends of about `append_bytes` will overwrite. It writes them in pieces of that size, but at
/// least a page. Linux caches a large write as one large folio. Each later write and sync of a few bytes then walks
/// that folio, and counts all of it as dirty.
pub(crate) fn write_zeros(file: &dyn File, positions: Range<u64>, append_bytes: u64) -> io::Result<()> {
    const PAGE_BYTES: u64 = 4 << 10;
    static ZEROS: [u8; 64 << 10] = [0; _];
    let piece_bytes = append_bytes.next_power_of_two().clamp(PAGE_BYTES, ZEROS.len() as u64);
    let piece = &ZEROS[..usize::try_from(piece_bytes).expect("it is small")];
    positions.clone().step_by(piece.len()).try_for_each(|position| {
        let bytes = usize::try_from(positions.end - position).map_or(piece.len(), |left| left.min(piece.len()));
        file.write_at(&[IoSlice::new(&piece[..bytes])], position)
    })
}

/// The first step of [`replace_file_with`]: the file has its bytes, and neither a sync nor its name.
pub(crate) fn write_unfinished(
    storage: &dyn Storage,
    path: &Path,
    write: impl FnOnce(&dyn File) -> io::Result<()>,
) -> Result<Arc<dyn File>, StorageError> {
    let written = storage.open(path).map_err(StorageError::at("create", path)).and_then(|file| {
        file.set_len(0).map_err(StorageError::at("cut", path))?;
        write(&*file).map_err(StorageError::at("write", path))?;
        Ok(file)
    });
    remove_if_full(storage, path, written)
}

fn remove_if_full<T>(storage: &dyn Storage, path: &Path, result: Result<T, StorageError>) -> Result<T, StorageError> {
    if result.as_ref().is_err_and(StorageError::is_out_of_space) {
        storage.remove_file(path).map_err(StorageError::at("remove", path))?;
    }
    result
}

/// An open file; shared by a writer and many readers. All calls take a position, none moves a cursor.
#[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
pub trait File: Send + Sync + 'static {
    /// Fills `buf` from `position` on; fewer bytes only where the file ends.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Fills all of `buf` from `position` on, if that needs no wait for the disk. Returns whether it has.
    fn read_cached_at(&self, _buf: &mut [u8], _position: u64) -> bool {
        false
    }

    /// The file for calls of the system that only read it. None if it is not a file of the system.
    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    /// Writes all of `parts` one after another from `position` on.
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()>;
    /// Bytes in the file.
    fn len(&self) -> io::Result<u64>;
    /// Cuts or extends (with zeros) the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Lets the disk begin to write these bytes. It makes nothing durable, and the next sync reports a failure.
    fn start_write_back(&self, _positions: Range<u64>) {}

    /// Makes all written bytes and the length durable (fdatasync).
    fn sync_data(&self) -> io::Result<()>;
}
