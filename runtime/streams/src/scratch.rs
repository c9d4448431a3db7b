//! The place for groups that do not fit into memory. Not here: which groups go there (`store`), and the file (the engine).

use levada_extension::{ModuleBusy, ModuleCallError};
use thiserror::Error;

/// Values by number, for one operator. Calls may block. Nothing must be durable, and the operator checks all that it reads.
pub trait Scratch: Send + Sync {
    /// Adds or replaces values.
    ///
    /// # Errors
    /// If not all of them are stored.
    fn write(&mut self, values: &[(u64, Vec<u8>)]) -> Result<(), ScratchError>;

    /// The values with these numbers, in the same order.
    ///
    /// # Errors
    /// If one cannot be read.
    fn read(&self, numbers: &[u64]) -> Result<Vec<Vec<u8>>, ScratchError>;
}

/// Why groups cannot be evicted or read. The change log still has them.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the scratch file for state above the memory limit failed: {0}")]
pub struct ScratchError(pub String);

/// As with a busy host, no record is the cause, and a later call may succeed.
impl From<ScratchError> for ModuleCallError {
    fn from(error: ScratchError) -> Self {
        Self::Busy(ModuleBusy { reason: error.to_string() })
    }
}
