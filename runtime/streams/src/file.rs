//! The file for a state that is larger than memory. Not here: what it contains (`store`), and the disk
//! (`levada_state_file`).

use levada_extension::{ModuleBusy, ModuleCallError, VisitEntry};
use thiserror::Error;

/// Values by key, in the order of the keys' bytes. Calls may block.
///
/// A read returns what the last successful [`write`](Self::write) has left, or fails. So damage must never look like a
/// missing key or an older value. Reads are also made during a write, and by the visitor of a scan.
pub trait StateFile: Send + Sync {
    /// Calls `found` with the value of a key, if there is one.
    ///
    /// # Errors
    /// If the file cannot be read.
    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<(), FileError>;

    /// Visits the keys from one on, in order.
    ///
    /// # Errors
    /// If the file cannot be read.
    fn scan(&self, from: &[u8], visit: VisitEntry<'_>) -> Result<(), FileError>;

    /// Stores the changes that `fill` makes. After a crash or an error, the file has all of them or none.
    ///
    /// # Errors
    /// If `fill` fails, or the file cannot be written.
    fn write(&self, fill: &mut dyn FnMut(&mut dyn FileWriter) -> Result<(), FileError>) -> Result<(), FileError>;
}

/// The changes of one [`StateFile::write`]. They come in a few runs of ascending keys.
pub trait FileWriter {
    /// Sets or removes a value, and returns the one that it replaces.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Vec<u8>>, FileError>;
}

/// Why a state file cannot be used. The changelog still has the state.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FileError {
    /// A write has failed. The file can be opened again, with its earlier content.
    #[error("the disk has no room for the state file")]
    Full,
    /// The file is damaged, or the disk fails.
    #[error("the state file failed: {0}")]
    Failed(String),
}

/// A file error is reported like a busy host, because no record is the cause.
impl From<FileError> for ModuleCallError {
    fn from(error: FileError) -> Self {
        Self::Busy(ModuleBusy { reason: error.to_string() })
    }
}
