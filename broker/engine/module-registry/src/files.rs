//! The bytes of modules on the disk: one file for each digest, `modules/<64 hex digits>.wasm` in the data directory.
//!
//! A file gets its name when all its bytes are durable, and before the metadata name it. Files that the metadata do not
//! name are removed at the start and after changes. Files with other names are not touched. In a cluster they are a
//! cache.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use levada_extension::ModuleDigest;
use levada_log::{Storage, StorageError};

const SUFFIX: &str = ".wasm";
/// The suffix of a file until all its bytes are durable.
const NEW_SUFFIX: &str = ".wasm-new";

/// The directory of the modules' bytes.
pub struct ModuleFiles<'a> {
    pub storage: &'a dyn Storage,
    /// The data directory of the node.
    pub data_dir: &'a Path,
}

impl ModuleFiles<'_> {
    /// Stores a module's bytes durably. Replaces an existing file.
    pub fn store(&self, digest: ModuleDigest, wasm: &[u8]) -> Result<(), StorageError> {
        let dir = self.dir();
        self.storage.create_dir(&dir).map_err(StorageError::at("create", &dir))?;
        self.storage.sync_dir(self.data_dir).map_err(StorageError::at("sync", self.data_dir))?;
        let new = self.path(digest, NEW_SUFFIX);
        if let Err(error) = self.write(&new, wasm) {
            // The disk may be full.
            drop(self.storage.remove_file(&new));
            return Err(StorageError::at("write", &new)(error));
        }
        let path = self.path(digest, SUFFIX);
        self.storage.rename(&new, &path).map_err(StorageError::at("rename", &new))?;
        self.storage.sync_dir(&dir).map_err(StorageError::at("sync", &dir))
    }

    /// Reads a module's bytes, and checks them against the digest.
    pub(crate) fn read(&self, digest: ModuleDigest) -> Result<Bytes, StorageError> {
        let path = self.path(digest, SUFFIX);
        self.read_whole(&path, digest).map_err(StorageError::at("read", &path))
    }

    /// Removes the bytes of all other modules, and of incomplete uploads. Returns the digests of the removed modules.
    pub(crate) fn remove_unknown(&self, known: &BTreeSet<ModuleDigest>) -> Result<Vec<ModuleDigest>, StorageError> {
        let dir = self.dir();
        let names = match self.storage.list(&dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            names => names.map_err(StorageError::at("list", &dir))?,
        };
        let mut removed = Vec::new();
        for name in names {
            let unknown = digest_in(&name, SUFFIX).filter(|digest| !known.contains(digest));
            if unknown.is_some() || digest_in(&name, NEW_SUFFIX).is_some() {
                let path = dir.join(&name);
                self.storage.remove_file(&path).map_err(StorageError::at("remove", &path))?;
                removed.extend(unknown);
            }
        }
        Ok(removed)
    }

    /// The folder of the files. It may not exist yet.
    pub fn dir(&self) -> PathBuf {
        self.data_dir.join("modules")
    }

    fn path(&self, digest: ModuleDigest, suffix: &str) -> PathBuf {
        self.dir().join(digest.hex() + suffix)
    }

    fn write(&self, path: &Path, wasm: &[u8]) -> io::Result<()> {
        let file = self.storage.open(path)?;
        file.set_len(0)?;
        file.write_at(&[IoSlice::new(wasm)], 0)?;
        file.sync_data()
    }

    fn read_whole(&self, path: &Path, digest: ModuleDigest) -> io::Result<Bytes> {
        let file = self.storage.open_existing(path)?;
        let mut wasm = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        let read = file.read_at(&mut wasm, 0)?;
        wasm.truncate(read);
        match ModuleDigest::of(&wasm) == digest {
            true => Ok(wasm.into()),
            false => Err(io::Error::new(ErrorKind::InvalidData, "the bytes are not those of the upload")),
        }
    }
}

fn digest_in(name: &str, suffix: &str) -> Option<ModuleDigest> {
    format!("sha256:{}", name.strip_suffix(suffix)?).parse().ok()
}
