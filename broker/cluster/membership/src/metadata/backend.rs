//! redb on a file of the broker's storage, so that the simulated disk carries the metadata too.

use std::fmt;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;

use levada_log::{File, is_out_of_space};
use redb::{BackendError, StorageBackend};

/// redb makes its file a multiple of this size.
const PAGE_BYTES: u64 = 4096;

/// A file as a storage backend of redb.
pub struct FileBackend(pub Arc<dyn File>);

impl fmt::Debug for FileBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileBackend")
    }
}

impl StorageBackend for FileBackend {
    fn len(&self) -> Result<u64, BackendError> {
        // A power cut during a resize can leave a part of a page, which no commit uses. redb would reject the whole
        // file.
        let len = self.0.len()?;
        Ok(if len > PAGE_BYTES { len - len % PAGE_BYTES } else { len })
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        if self.0.read_at(out, offset)? < out.len() {
            return Err(io::Error::from(ErrorKind::UnexpectedEof).into());
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.sync_data().map_err(|error| match is_out_of_space(&error) {
            // It is not known what a failed sync lost, so it must not look like a write that found no space.
            true => io::Error::other(format!("the sync failed: {error}")).into(),
            false => error.into(),
        })
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write_at(&[IoSlice::new(data)], offset)?)
    }
}
