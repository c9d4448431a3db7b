//! An ordered map whose entries need not fit into memory. It is a B-tree of two levels: the directory stays in memory,
//! and the pages go to the [host](super::host) when the cache is full.
//!
//! A lookup loads the page that it needs, and only a change evicts pages. So lookups can return plain references.
//!
//! Not here: the bytes of the entries (`entry`).

mod entry;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::{Arc, Mutex, OnceLock};

use super::host::{PageLimits, QueueResources, StoredPage};
use crate::records::wire::Reader;
pub(super) use entry::PageEntry;

/// A page with large entries is split when it uses more memory.
const PAGE_BYTES_MAX: usize = 32 << 10;
/// The approximate memory of a page that is not cached: its entry in the directory, and its location.
const DIRECTORY_ENTRY_BYTES: usize = 192;
/// The cache of each index while the queues of the node use more than half of their memory.
const CACHE_BYTES_MIN: usize = 64 << 10;
/// One index caches at most 1/N of the memory of all queues.
const CACHE_DIVISOR: usize = 32;
const POISONED: &str = "a coordinator is dropped after a panic";

/// The lowest key that a page can have. `None` for the first page.
type PageStart<K> = Option<K>;

#[derive(Debug)]
pub(super) struct PagedMap<K, V> {
    /// No page is empty, unless it is the only one.
    pages: BTreeMap<PageStart<K>, Page<K, V>>,
    cache: Mutex<Cache<K>>,
    len: usize,
    limits: PageLimits,
    resources: QueueResources,
}

/// At least one of `entries` and `stored` is set. If both are, they are equal.
#[derive(Clone, Debug)]
struct Page<K, V> {
    entries: OnceLock<VecDeque<(K, V)>>,
    stored: Option<Arc<dyn StoredPage>>,
    len: usize,
    /// The memory of the entries while they are cached.
    size_bytes: usize,
}

/// The pages whose entries are in memory. They are evicted in turn.
#[derive(Clone, Debug)]
struct Cache<K> {
    pages: BTreeSet<PageStart<K>>,
    size_bytes: usize,
    last_evicted: PageStart<K>,
}

impl<K: Clone, V: Clone> Clone for PagedMap<K, V> {
    fn clone(&self) -> Self {
        let cache = Mutex::new(self.cache.lock().expect(POISONED).clone());
        Self { pages: self.pages.clone(), cache, len: self.len, limits: self.limits, resources: self.resources.clone() }
    }
}

/// Lookups.
impl<K: PageEntry + Ord + Copy, V: PageEntry> PagedMap<K, V> {
    pub(super) fn new(resources: &QueueResources) -> Self {
        let mut limits = resources.host.page_limits();
        limits.cache_bytes_max = limits.cache_bytes_max.min(resources.memory.bytes_max() / CACHE_DIVISOR);
        let cache = Mutex::new(Cache { pages: BTreeSet::new(), size_bytes: 0, last_evicted: None });
        Self { pages: BTreeMap::new(), cache, len: 0, limits, resources: resources.clone() }
    }

    pub(super) fn resources(&self) -> &QueueResources {
        &self.resources
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: K) -> Option<&V> {
        let (start, page) = self.pages.range(..=Some(key)).next_back()?;
        let entries = self.entries(*start, page);
        search(entries, key).ok().map(|index| &entries[index].1)
    }

    pub(super) fn first(&self) -> Option<&(K, V)> {
        self.iter().next()
    }

    pub(super) fn last(&self) -> Option<&(K, V)> {
        let (start, page) = self.pages.last_key_value()?;
        self.entries(*start, page).back()
    }

    /// The entry with the highest key that is not above `key`.
    pub(super) fn last_up_to(&self, key: K) -> Option<&(K, V)> {
        self.pages.range(..=Some(key)).rev().find_map(|(start, page)| {
            let entries = self.entries(*start, page);
            entries.get(entries.partition_point(|(other, _)| *other <= key).checked_sub(1)?)
        })
    }

    /// All entries, in order. The pages that the iterator has reached stay in memory until the next change.
    pub(super) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.pages.iter().flat_map(|(start, page)| self.entries(*start, page))
    }

    /// Works like [`iter`](Self::iter), without the keys below `first`.
    pub(super) fn iter_from(&self, first: K) -> impl Iterator<Item = &(K, V)> {
        let page = self.pages.range(..=Some(first)).next_back().map(|(start, page)| {
            let entries = self.entries(*start, page);
            entries.range(entries.partition_point(|(key, _)| *key < first)..)
        });
        let later = self.pages.range((Excluded(Some(first)), Unbounded));
        page.into_iter().flatten().chain(later.flat_map(|(start, page)| self.entries(*start, page)))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.pages.len() * DIRECTORY_ENTRY_BYTES + self.cache.lock().expect(POISONED).size_bytes
    }

    fn entries<'a>(&self, start: PageStart<K>, page: &'a Page<K, V>) -> &'a VecDeque<(K, V)> {
        page.entries.get_or_init(|| {
            let entries = page.read();
            self.cache.lock().expect(POISONED).add(start, page.size_bytes);
            entries
        })
    }
}

/// Changes.
impl<K: PageEntry + Ord + Copy, V: PageEntry> PagedMap<K, V> {
    /// Returns the value that the key had before.
    pub(super) fn insert(&mut self, key: K, value: V) -> Option<V> {
        if self.pages.is_empty() {
            self.add_page(None, VecDeque::new());
        }
        let (&start, page) = self.pages.range_mut(..=Some(key)).next_back().expect("the first page has no lower bound");
        let cache = self.cache.get_mut().expect(POISONED);
        let added_bytes = size_of_entry::<K, V>(&value);
        let entries = page.edit(start, cache);
        let (index, replaced) = match search(entries, key) {
            Ok(index) => (index, Some(std::mem::replace(&mut entries[index].1, value))),
            Err(index) => {
                entries.insert(index, (key, value));
                (index, None)
            }
        };
        page.resize(cache, added_bytes, replaced.as_ref().map_or(0, size_of_entry::<K, V>));
        self.len += usize::from(replaced.is_none());
        if page.len > self.limits.entries_max || (page.len > 1 && page.size_bytes > PAGE_BYTES_MAX) {
            // Ascending keys leave full pages behind.
            let kept = if index + 1 == page.len { index } else { page.len / 2 };
            let mut entries = self.take_page(start);
            let later = entries.split_off(kept);
            entries.shrink_to_fit();
            self.add_page(Some(later[0].0), later);
            self.add_page(start, entries);
        }
        self.evict();
        replaced
    }

    pub(super) fn remove(&mut self, key: K) -> Option<V> {
        let removed = self.remove_entry(key);
        self.evict();
        removed
    }

    /// Changes a value in place. The change must keep its [`heap_bytes`](PageEntry::heap_bytes).
    pub(super) fn update<T>(&mut self, key: K, change: impl FnOnce(&mut V) -> T) -> Option<T> {
        let (&start, page) = self.pages.range_mut(..=Some(key)).next_back()?;
        let entries = page.edit(start, self.cache.get_mut().expect(POISONED));
        let result = search(entries, key).ok().map(|index| change(&mut entries[index].1));
        self.evict();
        result
    }

    pub(super) fn pop_first(&mut self) -> Option<(K, V)> {
        let key = self.first()?.0;
        Some((key, self.remove(key)?))
    }

    /// Evicts pages until the cache is within its limit, or the host has no room.
    pub(super) fn evict(&mut self) {
        let cache = self.cache.get_mut().expect(POISONED);
        let mut bytes_max = self.limits.cache_bytes_max;
        let memory = &self.resources.memory;
        if cache.size_bytes > CACHE_BYTES_MIN && memory.used_bytes() > memory.bytes_max() / 2 {
            bytes_max = bytes_max.min(CACHE_BYTES_MIN);
        }
        while cache.size_bytes > bytes_max && cache.pages.len() > 1 {
            let next = cache.pages.range((Excluded(cache.last_evicted), Unbounded)).next();
            let start = *next.or(cache.pages.first()).expect("it has pages");
            let page = self.pages.get_mut(&start).expect("the cache has only pages of the directory");
            if page.stored.is_none() {
                page.stored = self.resources.host.store_page(&page.encode());
            }
            if page.stored.is_none() {
                return;
            }
            page.entries.take();
            cache.remove(start, page.size_bytes);
            cache.last_evicted = start;
        }
    }

    fn remove_entry(&mut self, key: K) -> Option<V> {
        let (&start, page) = self.pages.range_mut(..=Some(key)).next_back()?;
        let cache = self.cache.get_mut().expect(POISONED);
        let index = search(page.load(start, cache), key).ok()?;
        let (_, value) = page.edit(start, cache).remove(index)?;
        page.resize(cache, 0, size_of_entry::<K, V>(&value));
        self.len -= 1;
        if page.len <= self.limits.entries_max / 4 && self.pages.len() > 1 {
            self.merge_page(start);
        }
        Some(value)
    }

    /// Removes an empty page, or joins a small page with a small neighbour. Otherwise the directory could keep a page
    /// for each entry.
    fn merge_page(&mut self, start: PageStart<K>) {
        let page = &self.pages[&start];
        if page.len == 0 {
            self.take_page(start);
            if start.is_none()
                && let Some(&second) = self.pages.keys().next()
            {
                let entries = self.take_page(second);
                self.add_page(None, entries);
            }
            return;
        }
        let neighbours = self.pages.range(..start).next_back().into_iter();
        let mut neighbours = neighbours.chain(self.pages.range((Excluded(start), Unbounded)).next());
        if let Some((&other, _)) = neighbours.find(|(_, other)| {
            page.len + other.len <= self.limits.entries_max / 2 && page.size_bytes + other.size_bytes <= PAGE_BYTES_MAX
        }) {
            let mut entries = self.take_page(start.min(other));
            entries.append(&mut self.take_page(start.max(other)));
            self.add_page(start.min(other), entries);
        }
    }

    fn add_page(&mut self, start: PageStart<K>, entries: VecDeque<(K, V)>) {
        let size_bytes = entries.iter().map(|(_, value)| size_of_entry::<K, V>(value)).sum();
        self.cache.get_mut().expect(POISONED).add(start, size_bytes);
        self.pages.insert(start, Page { len: entries.len(), entries: entries.into(), stored: None, size_bytes });
    }

    fn take_page(&mut self, start: PageStart<K>) -> VecDeque<(K, V)> {
        let mut page = self.pages.remove(&start).expect("the caller has found it");
        let cache = self.cache.get_mut().expect(POISONED);
        let entries = std::mem::take(page.load(start, cache));
        cache.remove(start, page.size_bytes);
        entries
    }
}

impl<K: PageEntry + Ord + Copy> PagedMap<K, ()> {
    /// Moves keys into the set. It loads each page only once for all of them.
    pub(super) fn insert_all(&mut self, keys: &mut Vec<K>) {
        keys.sort_unstable();
        for key in keys.drain(..) {
            self.insert(key, ());
        }
    }
}

impl<K: PageEntry + Ord + Copy, V: PageEntry> Page<K, V> {
    fn load(&mut self, start: PageStart<K>, cache: &mut Cache<K>) -> &mut VecDeque<(K, V)> {
        if self.entries.get().is_none() {
            self.entries = self.read().into();
            cache.add(start, self.size_bytes);
        }
        self.entries.get_mut().expect("they were loaded")
    }

    /// Loads the entries for a change, which makes their stored copy outdated.
    fn edit(&mut self, start: PageStart<K>, cache: &mut Cache<K>) -> &mut VecDeque<(K, V)> {
        self.load(start, cache);
        self.stored = None;
        self.entries.get_mut().expect("they were loaded")
    }

    /// Updates the sizes after a change of the entries.
    fn resize(&mut self, cache: &mut Cache<K>, added_bytes: usize, removed_bytes: usize) {
        let entries = self.entries.get_mut().expect("a changed page is in memory");
        self.len = entries.len();
        if entries.capacity() > 4 * self.len.max(4) {
            entries.shrink_to(2 * self.len.max(4));
        }
        self.size_bytes = self.size_bytes + added_bytes - removed_bytes;
        cache.size_bytes = cache.size_bytes + added_bytes - removed_bytes;
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.size_bytes / 2);
        for (key, value) in self.entries.get().expect("a changed page is in memory") {
            key.write(&mut bytes);
            value.write(&mut bytes);
        }
        bytes
    }

    fn read(&self) -> VecDeque<(K, V)> {
        let bytes = self.stored.as_ref().expect("a page leaves memory only when it is stored").read();
        let mut reader = Reader::new(&bytes);
        let mut entries = VecDeque::with_capacity(self.len + 1);
        for _ in 0..self.len {
            entries.push_back(PageEntry::read(&mut reader).expect("the host returns the bytes that it got"));
        }
        entries
    }
}

impl<K: Ord> Cache<K> {
    fn add(&mut self, start: PageStart<K>, size_bytes: usize) {
        self.pages.insert(start);
        self.size_bytes += size_bytes;
    }

    fn remove(&mut self, start: PageStart<K>, size_bytes: usize) {
        self.pages.remove(&start);
        self.size_bytes -= size_bytes;
    }
}

fn search<K: Ord + Copy, V>(entries: &VecDeque<(K, V)>, key: K) -> Result<usize, usize> {
    entries.binary_search_by(|(other, _)| other.cmp(&key))
}

/// The memory of a cached entry, with the spare capacity of its page.
fn size_of_entry<K, V: PageEntry>(value: &V) -> usize {
    2 * size_of::<(K, V)>() + value.heap_bytes()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::proptest;

    use super::*;
    use crate::QueueHost;

    #[derive(Debug)]
    struct SmallPages;

    impl QueueHost for SmallPages {
        fn is_upgraded(&self) -> bool {
            true
        }

        fn store_page(&self, bytes: &[u8]) -> Option<Arc<dyn StoredPage>> {
            Some(Arc::new(bytes.to_vec()))
        }

        fn page_limits(&self) -> PageLimits {
            PageLimits { entries_max: 8, cache_bytes_max: 200 }
        }
    }

    impl StoredPage for Vec<u8> {
        fn read(&self) -> Vec<u8> {
            self.clone()
        }
    }

    proptest! {
        #[test]
        fn a_paged_map_matches_a_map_in_memory_and_its_cache_stays_within_the_limit(
            changes in proptest::collection::vec((0..8_u32, 0..120_u32), 0..600),
        ) {
            let resources = QueueResources { host: Arc::new(SmallPages), ..QueueResources::default() };
            let mut paged = PagedMap::new(&resources);
            let mut expected = BTreeMap::new();
            for (value, (kind, key)) in (0_u32..).zip(changes) {
                // The map grows at first, and then shrinks.
                match kind + value / 120 {
                    0..=6 => assert_eq!(paged.insert(key, value), expected.insert(key, value)),
                    7 => assert_eq!(paged.update(key, |old| *old = value), expected.get_mut(&key).map(|old| *old = value)),
                    8 => assert_eq!(paged.pop_first(), expected.pop_first()),
                    _ => assert_eq!(paged.remove(key), expected.remove(&key)),
                }
                paged.evict();
                assert!(paged.memory_bytes() <= paged.pages.len() * DIRECTORY_ENTRY_BYTES + 200);
                assert_eq!((paged.len(), paged.get(key)), (expected.len(), expected.get(&key)));
                assert_eq!(paged.last_up_to(key).map(|(key, _)| key), expected.range(..=key).next_back().map(|(key, _)| key));
                assert!(paged.iter_from(key).take(3).map(|(key, value)| (key, value)).eq(expected.range(key..).take(3)));
            }
            assert_eq!(paged.last().map(|(key, _)| key), expected.keys().next_back());
            assert!(paged.iter().copied().eq(expected));
        }
    }
}
