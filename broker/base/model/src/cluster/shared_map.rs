//! A sorted map whose clones share what they have in common. So a new version of a large map is cheap, and so is the
//! list of what differs between two versions.
//!
//! The entries are in sorted chunks. A change copies one chunk and the list of chunks: about 300 pointers for 10,000
//! entries.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::marker::PhantomData;
use std::ops::{Bound, Index, RangeBounds};
use std::sync::Arc;
use std::{fmt, iter};

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum number of entries in a chunk. A larger chunk is split.
const CHUNK_ENTRIES_MAX: usize = 128;

/// A run of entries, sorted and never empty.
type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// A sorted map. Its methods and its serialized form are those of a `BTreeMap`. Keys and values should be cheap to
/// clone.
#[derive(Clone)]
pub struct SharedMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

/// The entries of a [`SharedMap`], in order.
pub struct SharedEntries<'a, K, V> {
    chunks: &'a [Chunk<K, V>],
    /// The next entry of the first chunk.
    index: usize,
}

impl<K, V> SharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no entries.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entries, in order.
    pub fn iter(&self) -> SharedEntries<'_, K, V> {
        SharedEntries { chunks: &self.chunks, index: 0 }
    }

    /// The keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    /// The values, in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, index) = self.find(key).ok()?;
        Some(&self.chunks[chunk][index].1)
    }

    /// Whether it has a key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_ok()
    }

    /// The entries whose keys are within these bounds, in order.
    pub fn range(&self, bounds: impl RangeBounds<K>) -> impl Iterator<Item = (&K, &V)> {
        let (chunk, index) = match bounds.start_bound() {
            Bound::Included(key) | Bound::Excluded(key) => self.find(key).unwrap_or_else(|free| free),
            Bound::Unbounded => (0, 0),
        };
        let mut rest = SharedEntries { chunks: &self.chunks[chunk..], index: 0 };
        rest.advance(index);
        if rest.peek().is_some_and(|(first, _)| bounds.start_bound() == Bound::Excluded(first)) {
            rest.advance(1);
        }
        rest.take_while(move |(key, _)| bounds.contains(key))
    }

    /// The chunk and the index that a key has, or would get.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<(usize, usize), (usize, usize)>
    where
        K: Borrow<Q>,
    {
        let Some((_, later)) = self.chunks.split_first() else { return Err((0, 0)) };
        let chunk = later.partition_point(|chunk| chunk[0].0.borrow() <= key);
        let index = self.chunks[chunk].binary_search_by(|(own, _)| own.borrow().cmp(key));
        index.map(|index| (chunk, index)).map_err(|index| (chunk, index))
    }

    /// The keys of the chunks that the maps do not share, each with its value in `old` and in this map.
    fn unshared<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
        let mut old = old.iter();
        let mut new = self.iter();
        iter::from_fn(move || {
            while let ([first, old_rest @ ..], [same, new_rest @ ..]) = (old.chunks, new.chunks)
                && Arc::ptr_eq(first, same)
                && old.index == new.index
            {
                (old, new) =
                    (SharedEntries { chunks: old_rest, index: 0 }, SharedEntries { chunks: new_rest, index: 0 });
            }
            let order = match (old.peek(), new.peek()) {
                (Some((old, _)), Some((new, _))) => old.cmp(new),
                (Some(_), None) => Ordering::Less,
                (None, _) => Ordering::Greater,
            };
            let old = if order.is_le() { old.next() } else { None };
            let new = if order.is_ge() { new.next() } else { None };
            Some((old.or(new)?.0, old.map(|(_, value)| value), new.map(|(_, value)| value)))
        })
    }
}

impl<K: Ord, V> SharedMap<K, Arc<V>> {
    /// The keys that were inserted, replaced or removed since `old`, in order, each with its old and its new value.
    /// Values are compared by their pointers. It is cheap if one map comes from a clone of the other.
    pub fn changes<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a Arc<V>>, Option<&'a Arc<V>>)> {
        self.unshared(old).filter(|(_, old, new)| old.map(Arc::as_ptr) != new.map(Arc::as_ptr))
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// The value of a key, to change it. Clones of the map keep the old one.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, index) = self.find(key).ok()?;
        Some(&mut self.chunk_mut(chunk)[index].1)
    }

    /// All values, to change them. Afterwards the map shares no chunk with its clones.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        Arc::make_mut(&mut self.chunks).iter_mut().flat_map(Arc::make_mut).map(|(_, value)| value)
    }

    /// Sets the value of a key. Returns the one that it replaces.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (chunk, index) = match self.find(&key) {
            Ok((chunk, index)) => return Some(std::mem::replace(&mut self.chunk_mut(chunk)[index].1, value)),
            Err(free) => free,
        };
        if self.is_empty() {
            self.chunks = Arc::new(vec![Arc::default()]);
        }
        self.len += 1;
        let entries = self.chunk_mut(chunk);
        entries.insert(index, (key, value));
        if entries.len() > CHUNK_ENTRIES_MAX {
            let upper = Arc::new(entries.split_off(CHUNK_ENTRIES_MAX / 2));
            Arc::make_mut(&mut self.chunks).insert(chunk + 1, upper);
        }
        None
    }

    /// Removes a key. Returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk, index) = self.find(key).ok()?;
        let (_, value) = self.chunk_mut(chunk).remove(index);
        self.len -= 1;
        let chunks = Arc::make_mut(&mut self.chunks);
        if chunks[chunk].is_empty() {
            chunks.remove(chunk);
        } else if chunk > 0 && chunks[chunk - 1].len() + chunks[chunk].len() <= CHUNK_ENTRIES_MAX / 2 {
            let small = chunks.remove(chunk);
            Arc::make_mut(&mut chunks[chunk - 1]).extend_from_slice(&small);
        }
        Some(value)
    }

    fn chunk_mut(&mut self, chunk: usize) -> &mut Vec<(K, V)> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk])
    }
}

impl<'a, K, V> SharedEntries<'a, K, V> {
    fn peek(&self) -> Option<(&'a K, &'a V)> {
        let (key, value) = &self.chunks.first()?[self.index];
        Some((key, value))
    }

    /// Skips entries of the first chunk.
    fn advance(&mut self, count: usize) {
        self.index += count;
        if let [first, rest @ ..] = self.chunks
            && self.index == first.len()
        {
            (self.chunks, self.index) = (rest, 0);
        }
    }
}

impl<'a, K, V> Iterator for SharedEntries<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        self.peek().inspect(|_| self.advance(1))
    }
}

impl<K, V> Clone for SharedEntries<'_, K, V> {
    fn clone(&self) -> Self {
        Self { chunks: self.chunks, index: self.index }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0 }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.unshared(other).all(|(_, old, new)| old == new)
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Ord, V> Index<&K> for SharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the map has the key")
    }
}

impl<'a, K, V> IntoIterator for &'a SharedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = SharedEntries<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord + Clone, V: Clone> Extend<(K, V)> for SharedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        map.extend(entries);
        map
    }
}

impl<K: Serialize, V: Serialize> Serialize for SharedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

impl<'de, K: Deserialize<'de> + Ord + Clone, V: Deserialize<'de> + Clone> Deserialize<'de> for SharedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(MapVisitor(PhantomData))
    }
}

struct MapVisitor<K, V>(PhantomData<(K, V)>);

impl<'de, K: Deserialize<'de> + Ord + Clone, V: Deserialize<'de> + Clone> Visitor<'de> for MapVisitor<K, V> {
    type Value = SharedMap<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        iter::from_fn(|| entries.next_entry().transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    type Map = SharedMap<u32, Arc<u32>>;
    type Model = BTreeMap<u32, Arc<u32>>;

    const KEYS: u32 = 700;

    /// Each value is used once, so values differ if their pointers do.
    fn check(map: &Map, model: &Model, (old, old_model): &(Map, Model), key: u32) {
        assert!(map.iter().eq(model) && old.iter().eq(old_model));
        assert_eq!((map.len(), map == old), (model.len(), model == old_model));
        for start in [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded] {
            let bounds = (start, Bound::Included(key + 150));
            assert!(map.range(bounds).eq(model.range(bounds)), "{bounds:?}");
        }
        let keys: BTreeSet<_> = model.keys().chain(old_model.keys()).collect();
        let changes = keys.into_iter().map(|key| (key, old_model.get(key), model.get(key)));
        assert!(map.changes(old).eq(changes.filter(|(_, old, new)| old != new)));
    }

    #[test]
    fn a_map_and_its_earlier_clones_behave_as_b_trees_while_it_grows_and_shrinks() {
        let mut map = Map::default();
        let mut model = Model::new();
        let mut old = Default::default();
        let mut random = 1u32;
        for step in 0..12_000 {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let key = (random >> 8) % KEYS;
            let value = Arc::new(step);
            let is_growing = step % 6_000 < 1_500;
            match random >> 29 {
                0 => assert_eq!(
                    map.get_mut(&key).map(|own| std::mem::replace(own, value.clone())),
                    model.get_mut(&key).map(|own| std::mem::replace(own, value))
                ),
                2.. if is_growing => assert_eq!(map.insert(key, value.clone()), model.insert(key, value)),
                _ => assert_eq!(map.remove(&key), model.remove(&key)),
            }
            assert_eq!(map.get(&key), model.get(&key));
            if step % 47 == 0 {
                check(&map, &model, &old, key);
                old = (map.clone(), model.clone());
            }
        }
    }

    #[test]
    fn a_change_of_a_large_map_leaves_all_chunks_but_one_shared() {
        let old: Map = (0..10_000).map(|key| (key * 2, Arc::new(key))).collect();
        let mut new = old.clone();
        new.insert(5_001, Arc::new(0));
        new.remove(&12_000);
        assert!(new.unshared(&old).count() <= 2 * CHUNK_ENTRIES_MAX);
        assert!(new.changes(&old).map(|(key, ..)| *key).eq([5_001, 12_000]));
    }

    #[test]
    fn a_map_that_was_large_has_few_chunks() {
        let mut map: Map = (0..10_000).map(|key| (key, Arc::new(key))).collect();
        (0..10_000).filter(|key| key % 100 != 0).for_each(|key| drop(map.remove(&key)));
        assert!(map.chunks.len() <= 4, "{} chunks", map.chunks.len());
    }

    #[test]
    fn the_serialized_form_is_that_of_a_b_tree() {
        let model: BTreeMap<_, _> = (0..300).map(|key| (key, key + 1)).collect();
        let text = serde_json::to_string(&model).expect("plain data");
        let map: SharedMap<u32, u32> = serde_json::from_str(&text).expect("a map");
        assert_eq!(serde_json::to_string(&map).expect("plain data"), text);
    }
}
