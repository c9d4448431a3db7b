//! A queue that serves its keys round robin. The items of one key keep their order.

use std::collections::{BTreeMap, VecDeque};

/// An item waits for at most one item of each other key.
pub(super) struct FairQueue<K, T> {
    /// No list is empty.
    items: BTreeMap<K, VecDeque<T>>,
    /// The keys with items, in the order in which they are served.
    rotation: VecDeque<K>,
}

impl<K, T> Default for FairQueue<K, T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), rotation: VecDeque::new() }
    }
}

impl<K: Copy + Ord, T> FairQueue<K, T> {
    pub(super) fn is_empty(&self) -> bool {
        self.rotation.is_empty()
    }

    pub(super) fn push(&mut self, key: K, item: T) {
        let items = self.items.entry(key).or_default();
        if items.is_empty() {
            self.rotation.push_back(key);
        }
        items.push_back(item);
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let key = self.rotation.pop_front()?;
        let items = self.items.get_mut(&key).expect("a key with a turn has items");
        let item = items.pop_front();
        if items.is_empty() {
            self.items.remove(&key);
        } else {
            self.rotation.push_back(key);
        }
        item
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_alternate_and_the_items_of_each_keep_their_order() {
        let mut queue = FairQueue::default();
        for item in ["a1", "a2", "a3", "a4", "b1", "c1", "b2"] {
            queue.push(&item[..1], item);
        }
        assert!(std::iter::from_fn(|| queue.pop()).eq(["a1", "b1", "c1", "a2", "b2", "a3", "a4"]));
        assert!(queue.is_empty() && queue.items.is_empty());
    }
}
