//! Cold reads by offset, and prefetching for readers that read in order.

use std::sync::Arc;

use levada_log::{Batch, BatchHeader, Damage, ReadChunk};
use levada_model::Offset;
use levada_threads::boxed;

use super::{MANIFEST_BYTES, Object, Tier, cache_key, downcast};
use crate::cache::{Cache, FileSection, Key, Wanted};
use crate::error::StoreError;
use crate::manifest::{Entry, Manifest, ending_above};
use crate::object::{BLOCK_BYTES, Footer};

/// The number of blocks that are loaded ahead of a reader. With 30 ms for a GET, that allows about 270 MB/s.
const AHEAD_BLOCKS: usize = 8;
/// Footers and pages are loaded for this many further blocks, because the GET of a block needs them.
const FOOTER_AHEAD_BLOCKS: usize = 2 * AHEAD_BLOCKS;

/// The block with an offset, and the blocks of its object that follow it and were cached. Its reads do no I/O, and
/// their batches share the bytes of the cache.
pub struct ColdBatches {
    from: Offset,
    footer: Arc<Footer>,
    blocks: Vec<(Key, Arc<Vec<Batch>>)>,
    cache: Arc<Cache>,
}

impl Tier {
    /// Loads the block with the offset `from`. It is ready at the first poll if all is cached. If it is dropped, the
    /// GETs that it has started continue. A GET that has failed is not repeated for a second.
    ///
    /// # Errors
    /// Also [`StoreError::Damaged`] if the manifest does not have the offset.
    #[boxed]
    pub async fn load(&self, manifest: &str, from: Offset) -> Result<ColdBatches, StoreError> {
        let loaded = self.load_manifest(manifest).await?;
        let entry = self.first_object(&loaded, from, &|entry| entry.base <= from).await?;
        let entry = entry.ok_or_else(|| self.damaged(manifest, &format!("it does not have the offset {from}")))?;
        let object = self.load_object(entry).await?;
        let cache = self.store.cache();
        let block = object.footer.block_at(from);
        cache.note_read(cache_key(&object.entry, FileSection::Footer));
        let key = object.block_key(block);
        let bytes = object.block_bytes(block);
        cache.start(Wanted { key, bytes, get: &|| self.block_get(&object, block) });
        // No state is kept for a reader. It reads in order if it begins an object, or if the block before this one was
        // read.
        if from == object.entry.base || block > 0 && cache.peek(object.block_key(block - 1)).is_some() {
            self.prefetch(&loaded, &object, block);
        }
        let mut blocks = vec![(key, self.load_block(&object, block).await?)];
        let following = (block + 1..object.footer.blocks.len()).take(AHEAD_BLOCKS).map(|next| object.block_key(next));
        blocks.extend(following.map_while(|key| Some((key, downcast(cache.peek(key)?)))));
        Ok(ColdBatches { from, footer: object.footer, blocks, cache: cache.clone() })
    }

    /// Starts the GETs for what follows a block, as far as the cache allows. Returns none where it stops early.
    fn prefetch(&self, manifest: &Manifest, object: &Object, block: usize) -> Option<()> {
        let cache = self.store.cache();
        let mut passed = self.prefetch_blocks(object, block + 1, 0)?;
        for page in ending_above(&manifest.pages, object.entry.end) {
            if passed >= AHEAD_BLOCKS + FOOTER_AHEAD_BLOCKS {
                return None;
            }
            let key = cache_key(page, FileSection::Manifest);
            cache.start(Wanted { key, bytes: MANIFEST_BYTES, get: &|| self.manifest_get(&page.name) });
            let page: Arc<Manifest> = downcast(cache.peek(key)?);
            passed = self.prefetch_objects(ending_above(&page.objects, object.entry.end), passed)?;
        }
        self.prefetch_objects(ending_above(&manifest.objects, object.entry.end), passed).map(drop)
    }

    /// `passed` is the number of blocks between the reader and the objects. Returns that number for what follows them.
    fn prefetch_objects(&self, entries: &[Entry], mut passed: usize) -> Option<usize> {
        let cache = self.store.cache();
        for entry in entries {
            let key = cache_key(entry, FileSection::Footer);
            let bytes = entry.footer_bytes as usize;
            if passed >= AHEAD_BLOCKS + FOOTER_AHEAD_BLOCKS
                || !cache.prefetch(Wanted { key, bytes, get: &|| self.footer_get(entry) })
            {
                return None;
            }
            passed = match cache.peek(key) {
                Some(footer) if passed < AHEAD_BLOCKS => {
                    self.prefetch_blocks(&Object { entry: entry.clone(), footer: downcast(footer) }, 0, passed)?
                }
                _ => passed + entry.bytes.div_ceil(BLOCK_BYTES) as usize,
            };
        }
        Some(passed)
    }

    /// Like [`prefetch_objects`](Self::prefetch_objects), for the blocks of one object from `first` on.
    fn prefetch_blocks(&self, object: &Object, first: usize, passed: usize) -> Option<usize> {
        let blocks = first..object.footer.blocks.len();
        for block in blocks.clone().take(AHEAD_BLOCKS.saturating_sub(passed)) {
            let key = object.block_key(block);
            let bytes = object.block_bytes(block);
            self.store.cache().prefetch(Wanted { key, bytes, get: &|| self.block_get(object, block) }).then_some(())?;
        }
        Some(passed + blocks.len())
    }
}

impl ColdBatches {
    /// Like [`LogReader::read`](levada_log::LogReader::read), returns whole batches below `bound`: at least one, and
    /// otherwise at most `max_bytes`. If all loaded batches are without records, the chunk has none, and only advances.
    pub fn read(&self, max_bytes: usize, bound: Offset) -> ReadChunk {
        self.gather(max_bytes, bound, |header| header.record_count > 0)
    }

    /// Like [`read`](Self::read), with the aborted transactions of what was read.
    pub fn read_committed(&self, max_bytes: usize, bound: Offset) -> ReadChunk {
        let mut chunk = self.read(max_bytes, bound);
        if chunk.batches.iter().any(|batch| batch.header().is_transactional()) {
            chunk.aborted = self.footer.aborted_in(self.from..chunk.next_offset);
        }
        chunk
    }

    /// Like [`read`](Self::read), but includes the batches that have no records or stand for lost ones.
    pub fn read_stored(&self, max_bytes: usize, bound: Offset) -> ReadChunk {
        self.gather(max_bytes, bound, |_| true)
    }

    fn gather(&self, max_bytes: usize, bound: Offset, is_wanted: fn(&BatchHeader) -> bool) -> ReadChunk {
        let mut chunk = ReadChunk::empty_at(self.from);
        let mut bytes = 0;
        for (key, batches) in &self.blocks {
            let first = batches.partition_point(|batch| batch.header().next_offset() <= self.from);
            for batch in &batches[first..] {
                let header = batch.header();
                let mut next = header.next_offset();
                if chunk.next_offset >= bound {
                    return chunk;
                } else if is_wanted(header) {
                    bytes += header.size_bytes;
                    if bytes > max_bytes && !chunk.batches.is_empty() {
                        return chunk;
                    }
                    chunk.batches.push(batch.clone());
                } else if header.is_lost() {
                    next = next.min(bound);
                    chunk.gaps.push(Damage { from: chunk.next_offset, to: next });
                }
                chunk.next_offset = next;
            }
            self.cache.note_read(*key);
        }
        chunk
    }
}
