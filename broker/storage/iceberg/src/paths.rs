//! The paths of a table's files: `FOLDER/STEM.CRC.ENDING`.
//!
//! The three formats have no checksum of their own, so the name has the CRC-32 of the content. Otherwise a merge would
//! copy a flipped bit, and the sweep would delete a file whose name a damaged manifest misspells.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::TableError;

/// The path of the file that names the current metadata, for readers without a catalog. It has no CRC, and is
/// overwritten.
pub const VERSION_HINT: &str = "metadata/version-hint.text";

/// The contents of files by their paths.
pub type Files = BTreeMap<String, Bytes>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    Data,
    ManifestList,
    Manifest,
    Metadata,
}

impl FileKind {
    pub(crate) fn of(path: &str) -> Option<Self> {
        let all = [Self::Data, Self::ManifestList, Self::Manifest, Self::Metadata];
        all.into_iter().find(|kind| path.ends_with(kind.ending()))
    }

    pub(crate) fn path(self, stem: &str, content: &[u8]) -> String {
        let folder = if self == Self::Data { "data" } else { "metadata" };
        format!("{folder}/{stem}.{:08x}{}", crc32fast::hash(content), self.ending())
    }

    /// Checks that the content is that of the path.
    pub(crate) fn check(self, path: &str, content: &[u8]) -> Result<(), TableError> {
        let crc = format!(".{:08x}", crc32fast::hash(content));
        if path.strip_suffix(self.ending()).is_some_and(|start| start.ends_with(&crc)) {
            Ok(())
        } else {
            Err(TableError::damaged(path, "its checksum is wrong"))
        }
    }

    fn ending(self) -> &'static str {
        [".parquet", ".list.avro", ".avro", ".metadata.json"][self as usize]
    }
}

/// Whether the file names other files. Data files do not.
pub fn has_references(path: &str) -> bool {
    FileKind::of(path) != Some(FileKind::Data)
}

/// The content of [`VERSION_HINT`] for a metadata file.
pub fn version_hint(metadata_path: &str) -> &str {
    metadata_path.trim_start_matches("metadata/").trim_end_matches(FileKind::Metadata.ending())
}

/// The path in the URL of a file, whatever the location.
pub(crate) fn path_of(url: &str) -> String {
    url.rmatch_indices('/').nth(1).map_or(url, |(slash, _)| &url[slash + 1..]).to_owned()
}
