//! The temporary file of sorted runs. Blocks are only appended, and read by their places, so it needs no tree and no
//! cache. Not here: the content of the blocks (`sorted_runs`).

use std::io::IoSlice;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use levada_log::{File, Storage, crc32c};
use levada_state_file::{file_error, remove_file};
use levada_streams::FileError;

/// All its methods block, and so does dropping it, which removes the file.
pub(super) struct RunFile {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    file: Arc<dyn File>,
    len: u64,
}

/// Where the bytes of one append are.
#[derive(Clone, Copy)]
pub(super) struct BlockPlace {
    position: u64,
    len: u32,
    checksum: u32,
}

impl RunFile {
    pub(super) fn create(storage: Arc<dyn Storage>, path: PathBuf) -> Result<Self, FileError> {
        let file = storage.open(&path).map_err(file_error)?;
        Ok(Self { storage, path, file, len: 0 })
    }

    pub(super) fn append(&mut self, block: &[u8]) -> Result<BlockPlace, FileError> {
        let len = u32::try_from(block.len()).expect("a record is smaller than a batch");
        let location = BlockPlace { position: self.len, len, checksum: crc32c(block) };
        self.file.write_at(&[IoSlice::new(block)], location.position).map_err(file_error)?;
        self.len += u64::from(len);
        Ok(location)
    }

    /// Replaces the content of `block`.
    pub(super) fn read(&self, location: BlockPlace, block: &mut Vec<u8>) -> Result<(), FileError> {
        block.resize(location.len as usize, 0);
        let len = self.file.read_at(block, location.position).map_err(file_error)?;
        if len != block.len() || crc32c(block) != location.checksum {
            return Err(FileError::Failed(format!("the block at byte {} is damaged", location.position)));
        }
        Ok(())
    }
}

impl Drop for RunFile {
    fn drop(&mut self) {
        remove_file(&*self.storage, &self.path);
    }
}

impl BlockPlace {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u64(self.position);
        bytes.put_u32(self.len);
        bytes.put_u32(self.checksum);
        bytes
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Self {
        Self { position: bytes.get_u64(), len: bytes.get_u32(), checksum: bytes.get_u32() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_or_cut_block_is_an_error_and_the_file_ends_with_its_owner() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("runs");
        let mut file = RunFile::create(Arc::new(levada_log::DiskStorage), path.clone()).unwrap();
        let [changed, whole, cut] = [b"first", b"other", b"third"].map(|block| file.append(block).unwrap());
        file.file.write_at(&[IoSlice::new(b"F")], 0).unwrap();
        file.file.set_len(14).unwrap();

        let mut block = Vec::new();
        file.read(BlockPlace::decode(&whole.encode()), &mut block).unwrap();
        assert_eq!(block, b"other");
        assert!(file.read(changed, &mut block).is_err());
        assert!(file.read(cut, &mut b"third".to_vec()).is_err());
        drop(file);
        assert!(!path.exists());
    }
}
