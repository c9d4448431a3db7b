//! A simulated disk, random changes, and the map that a file is compared with.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use levada_log::{SimStorage, Storage};
use levada_model::{ManualClock, Timestamp};
use levada_state_file::PagedFile;
use levada_streams::{FileError, StateFile};

pub(crate) const PATH: &str = "/state/task";
pub(crate) const PAGE_BYTES: usize = 4096;
/// A cache so small that redb writes pages before a commit, and reads them again.
pub(crate) const CACHE_BYTES: usize = 64 << 10;

pub(crate) type Content = BTreeMap<Vec<u8>, Vec<u8>>;
pub(crate) type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Numbers from a seed.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }

    /// A few values are longer than a page, and a fifth of the changes remove their key.
    pub(crate) fn changes(&mut self, count: usize, keys: u64) -> Changes {
        let mut changes = Changes::new();
        for _ in 0..count {
            let len = if self.below(100) == 0 { self.below(20_000) } else { self.below(300) };
            let value = vec![self.below(256) as u8; len as usize];
            changes.insert(key(self.below(keys)), if self.below(5) == 0 { None } else { Some(value) });
        }
        changes
    }
}

pub(crate) fn key(number: u64) -> Vec<u8> {
    number.to_string().into_bytes()
}

pub(crate) fn disk() -> SimStorage {
    let disk = SimStorage::new(Arc::new(ManualClock::at(Timestamp(0))));
    disk.create_dir(Path::new("/state")).expect("a folder");
    disk.sync_dir(Path::new("/")).expect("a sync");
    disk
}

pub(crate) fn create(disk: &SimStorage) -> Result<PagedFile, FileError> {
    PagedFile::create(Arc::new(disk.clone()), Path::new(PATH), CACHE_BYTES)
}

pub(crate) fn open(disk: &SimStorage) -> Result<PagedFile, FileError> {
    Ok(PagedFile::open(Arc::new(disk.clone()), Path::new(PATH), CACHE_BYTES)?.expect("the file exists"))
}

pub(crate) fn write(file: &PagedFile, changes: &Changes) -> Result<(), FileError> {
    file.write(&mut |writer| changes.iter().try_for_each(|(key, value)| writer.set(key, value.as_deref()).map(drop)))
}

pub(crate) fn changed(content: &Content, changes: &Changes) -> Content {
    let mut content = content.clone();
    for (key, value) in changes {
        match value {
            Some(value) => content.insert(key.clone(), value.clone()),
            None => content.remove(key),
        };
    }
    content
}

pub(crate) fn get(file: &PagedFile, key: &[u8]) -> Result<Option<Vec<u8>>, FileError> {
    let mut found = None;
    file.get(key, &mut |value| found = Some(value.to_vec()))?;
    Ok(found)
}

pub(crate) fn content_of(file: &PagedFile) -> Result<Content, FileError> {
    let mut content = Content::new();
    file.scan(&[], &mut |key, value| {
        content.insert(key.to_vec(), value.to_vec());
        ControlFlow::Continue(())
    })?;
    Ok(content)
}

/// A disk with a closed file after some writes, and its content.
pub(crate) fn filled(random: &mut Random, writes: usize, count: usize) -> (SimStorage, Content) {
    let disk = disk();
    let file = create(&disk).expect("a file");
    let mut content = Content::new();
    for _ in 0..writes {
        let changes = random.changes(count, 2 * count as u64);
        write(&file, &changes).expect("a write");
        content = changed(&content, &changes);
    }
    (disk, content)
}
