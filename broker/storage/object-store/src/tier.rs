//! The objects of one partition: how their files are loaded, with and without the cache.
//!
//! Not here: writing (`writing`), reads by offset (`reading`), searches (`searching`), and repairs (`repairing`).

mod reading;
mod repairing;
mod searching;
mod writing;

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use levada_log::{Batch, ReadChunk};
use levada_model::{Offset, PartitionIndex, Principal, TopicId};
use levada_threads::{CpuWork, boxed, run_for};

use crate::cache::{FileSection, Get, Key, Value, Wanted};
use crate::error::StoreError;
use crate::manifest::{Entry, Manifest, ending_above};
use crate::names::{self, FileName, MANIFEST};
use crate::object::Footer;
use crate::store::Store;

pub use reading::ColdBatches;
pub use repairing::ManifestFacts;

/// The assumed size of a manifest before it is loaded.
const MANIFEST_BYTES: usize = 128 << 10;

/// The objects of one partition. A `manifest` is the name of a file, as the partition's row has it. Every call fails
/// with a [`StoreError`] if the store is unavailable, or if a file that it needs is missing or damaged.
#[derive(Clone, Debug)]
pub struct Tier {
    store: Store,
    owner: (TopicId, PartitionIndex),
}

/// What a manifest reaches, as far as it can be read.
pub struct Contents {
    /// The size of the manifest's file.
    pub bytes: u64,
    /// The manifest's pages, each with its error if it is missing or damaged.
    pub pages: Vec<(Entry, Option<StoreError>)>,
    /// The objects of the manifest and of its readable pages, oldest first.
    pub objects: Vec<Entry>,
}

/// An object whose footer is loaded.
#[derive(Clone)]
struct Object {
    entry: Entry,
    footer: Arc<Footer>,
}

/// A predicate that selects entries.
type Filter<'a> = &'a (dyn Fn(&Entry) -> bool + Sync);

impl Store {
    /// The objects of a partition.
    pub fn tier(&self, topic: TopicId, partition: PartitionIndex) -> Tier {
        Tier { store: self.clone(), owner: (topic, partition) }
    }
}

impl Tier {
    /// The newest object of a manifest.
    #[boxed]
    pub async fn last_object(&self, manifest: &str) -> Result<Entry, StoreError> {
        Ok(self.load_manifest(manifest).await?.last().clone())
    }

    /// The oldest object that ends above `from` and is wanted. `is_found` gets the objects in order.
    #[boxed]
    pub async fn find_object(
        &self,
        manifest: &str,
        from: Offset,
        is_found: &mut (dyn FnMut(&Entry) -> bool + Send),
    ) -> Result<Option<Entry>, StoreError> {
        self.find_in_pages(&*self.load_manifest(manifest).await?, from, &|_| true, is_found).await
    }

    /// The names and sizes of all files that a manifest reaches: itself, its pages and its objects. It does not use the
    /// cache. Only for tests.
    #[cfg(feature = "sim")]
    #[boxed]
    pub async fn reach(&self, manifest: &str) -> Result<Vec<(String, u64)>, StoreError> {
        let all = self.contents(manifest, Offset(0)).await?.whole()?;
        let mut files = vec![(self.key_of(manifest), all.bytes)];
        files.extend(all.pages.iter().map(|(page, _)| (self.key_of(&page.name), page.footer_bytes)));
        files.extend(all.objects.iter().map(|object| (self.key_of(&object.name), object.file_bytes())));
        Ok(files)
    }

    /// All objects of a manifest, oldest first. It does not use the cache.
    #[boxed]
    pub async fn objects(&self, manifest: &str) -> Result<Vec<Entry>, StoreError> {
        Ok(self.contents(manifest, Offset(0)).await?.whole()?.objects)
    }

    /// Reads a manifest and its pages that end above `from`, and continues after a bad page. It does not use the cache.
    #[boxed]
    pub async fn contents(&self, name: &str, from: Offset) -> Result<Contents, StoreError> {
        self.manifest_key(name)?;
        let (manifest, bytes) = self.get_manifest(name).await?;
        let mut all = Contents { bytes, pages: Vec::new(), objects: Vec::new() };
        for entry in manifest.pages.into_iter().filter(|page| page.end > from) {
            match self.get_page(&entry).await {
                Ok(page) => {
                    all.objects.extend(page.objects);
                    all.pages.push((entry, None));
                }
                Err(error) if error.is_damage() => all.pages.push((entry, Some(error))),
                Err(error) => return Err(error),
            }
        }
        all.objects.extend(manifest.objects);
        Ok(all)
    }

    /// Checks with one small GET that an object exists, is not cut off, and has its footer. It does not use the cache.
    #[boxed]
    pub async fn check_footer(&self, object: &Entry) -> Result<(), StoreError> {
        self.footer_get(object).await.map(drop)
    }

    /// The key of one of its files.
    pub fn key_of(&self, name: &str) -> String {
        format!("{}/{name}", names::tier_directory(self.owner.0, self.owner.1))
    }

    /// All batches of an object as they are stored, with its aborted transactions. It does not use the cache.
    #[boxed]
    pub async fn download(&self, object: &Entry) -> Result<ReadChunk, StoreError> {
        let bytes = self.get_exactly(&object.name, 0..object.file_bytes()).await?;
        let owner = self.owner;
        let entry = object.clone();
        let chunk =
            run_for(&Principal::broker(), CpuWork::Check, bytes.len(), move || decode_object(&bytes, owner, &entry))
                .await;
        chunk.map_err(|cause| self.damaged(&object.name, &cause))
    }

    /// Like [`find_object`](Self::find_object), but skips the pages for which `is_in_page` is false.
    #[boxed]
    async fn find_in_pages(
        &self,
        manifest: &Manifest,
        from: Offset,
        is_in_page: Filter<'_>,
        is_found: &mut (dyn FnMut(&Entry) -> bool + Send),
    ) -> Result<Option<Entry>, StoreError> {
        for page in ending_above(&manifest.pages, from) {
            if is_in_page(page)
                && let Some(found) = find(&self.load_page(page).await?.objects, from, is_found)
            {
                return Ok(Some(found));
            }
        }
        Ok(find(&manifest.objects, from, is_found))
    }

    /// The oldest object that ends above `from` and passes a filter. A page must pass the filter if one of its objects
    /// does.
    async fn first_object(
        &self,
        manifest: &Manifest,
        from: Offset,
        filter: Filter<'_>,
    ) -> Result<Option<Entry>, StoreError> {
        self.find_in_pages(manifest, from, filter, &mut |object| filter(object)).await
    }

    async fn load_manifest(&self, name: &str) -> Result<Arc<Manifest>, StoreError> {
        let key = self.manifest_key(name)?;
        let wanted = Wanted { key, bytes: MANIFEST_BYTES, get: &|| self.manifest_get(name) };
        self.store.cache().load(wanted).await.map(downcast)
    }

    async fn load_page(&self, entry: &Entry) -> Result<Arc<Manifest>, StoreError> {
        let page = self.load_manifest(&entry.name).await?;
        page.check_page(entry).map_err(|cause| self.damaged(&entry.name, &cause))?;
        Ok(page)
    }

    async fn load_object(&self, entry: Entry) -> Result<Object, StoreError> {
        let key = cache_key(&entry, FileSection::Footer);
        let bytes = entry.footer_bytes as usize;
        let footer = self.store.cache().load(Wanted { key, bytes, get: &|| self.footer_get(&entry) }).await?;
        Ok(Object { entry, footer: downcast(footer) })
    }

    async fn load_block(&self, object: &Object, block: usize) -> Result<Arc<Vec<Batch>>, StoreError> {
        let key = object.block_key(block);
        let bytes = object.block_bytes(block);
        self.store.cache().load(Wanted { key, bytes, get: &|| self.block_get(object, block) }).await.map(downcast)
    }

    fn manifest_get(&self, name: &str) -> Get {
        let tier = self.clone();
        let name = name.to_owned();
        Box::pin(async move {
            let (manifest, _) = tier.get_manifest(&name).await?;
            let bytes = manifest.memory_bytes();
            Ok((Arc::new(manifest) as Value, bytes))
        })
    }

    fn footer_get(&self, entry: &Entry) -> Get {
        let tier = self.clone();
        let entry = entry.clone();
        Box::pin(async move {
            let bytes = tier.get_exactly(&entry.name, entry.bytes..entry.file_bytes()).await?;
            let owner = tier.owner;
            let name = entry.name.clone();
            let size = bytes.len();
            let footer =
                run_for(&Principal::broker(), CpuWork::Unpack, size, move || Footer::decode(&bytes, owner, &entry))
                    .await;
            Ok((Arc::new(footer.map_err(|cause| tier.damaged(&name, &cause))?) as Value, size))
        })
    }

    fn block_get(&self, object: &Object, block: usize) -> Get {
        let tier = self.clone();
        let Object { entry, footer } = object.clone();
        Box::pin(async move {
            let bytes = tier.get_exactly(&entry.name, footer.positions_of(block)).await?;
            let size = bytes.len();
            let batches =
                run_for(&Principal::broker(), CpuWork::Check, size, move || footer.decode_block(block, bytes)).await;
            let batches = batches.map_err(|cause| tier.damaged(&entry.name, &cause))?;
            let size = size + batches.capacity() * size_of::<Batch>();
            Ok((Arc::new(batches) as Value, size))
        })
    }

    /// A manifest or page, and the size of its file.
    #[boxed]
    async fn get_manifest(&self, name: &str) -> Result<(Manifest, u64), StoreError> {
        let bytes = self.store.get(&self.key_of(name)).await?;
        let owner = self.owner;
        let size = bytes.len();
        let manifest =
            run_for(&Principal::broker(), CpuWork::Unpack, size, move || Manifest::decode(&bytes, owner)).await;
        Ok((manifest.map_err(|cause| self.damaged(name, &cause))?, size as u64))
    }

    async fn get_page(&self, entry: &Entry) -> Result<Manifest, StoreError> {
        let (page, _) = self.get_manifest(&entry.name).await?;
        page.check_page(entry).map_err(|cause| self.damaged(&entry.name, &cause))?;
        Ok(page)
    }

    async fn get_exactly(&self, name: &str, positions: Range<u64>) -> Result<Bytes, StoreError> {
        let bytes = self.store.get_range(&self.key_of(name), positions.clone()).await?;
        if bytes.len() as u64 != positions.end - positions.start {
            return Err(self.damaged(name, &format!("it is cut off before byte {}", positions.end)));
        }
        Ok(bytes)
    }

    fn manifest_key(&self, name: &str) -> Result<Key, StoreError> {
        let parsed = FileName::parse(name).filter(|parsed| parsed.extension == MANIFEST);
        let key = parsed.map(|parsed| Key { file: parsed.random, part: FileSection::Manifest });
        key.ok_or_else(|| self.damaged(name, "this is not the name of a manifest"))
    }

    fn damaged(&self, name: &str, cause: &str) -> StoreError {
        self.store.damaged(&self.key_of(name), cause)
    }
}

impl Contents {
    /// Fails with the error of the first bad page.
    fn whole(self) -> Result<Self, StoreError> {
        match self.pages.iter().find_map(|(_, error)| error.clone()) {
            Some(error) => Err(error),
            None => Ok(self),
        }
    }
}

impl Object {
    fn block_key(&self, block: usize) -> Key {
        cache_key(&self.entry, FileSection::Block(block))
    }

    fn block_bytes(&self, block: usize) -> usize {
        let positions = self.footer.positions_of(block);
        (positions.end - positions.start) as usize
    }
}

fn find(objects: &[Entry], from: Offset, is_found: &mut (dyn FnMut(&Entry) -> bool + Send)) -> Option<Entry> {
    ending_above(objects, from).iter().find(|object| is_found(object)).cloned()
}

fn cache_key(entry: &Entry, part: FileSection) -> Key {
    Key { file: FileName::parse(&entry.name).expect("the names of a manifest are checked").random, part }
}

fn downcast<T: Any + Send + Sync>(value: Value) -> Arc<T> {
    value.downcast().expect("each part has one type")
}

fn decode_object(bytes: &Bytes, owner: (TopicId, PartitionIndex), entry: &Entry) -> Result<ReadChunk, String> {
    let footer = Footer::decode(&bytes[entry.bytes as usize..], owner, entry)?;
    let mut batches = Vec::new();
    for block in 0..footer.blocks.len() {
        let Range { start, end } = footer.positions_of(block);
        batches.extend(footer.decode_block(block, bytes.slice(start as usize..end as usize))?);
    }
    Ok(ReadChunk { batches, gaps: Vec::new(), next_offset: entry.end, aborted: footer.aborted })
}
