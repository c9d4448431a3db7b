//! Keeps one copy of the equal compiled parts of many plans. The queries of a product's customers differ in a few
//! values, and have the same columns and aggregates.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The number of different values that can be found. Older values stay valid, but no new plan shares them.
const VALUES_MAX: usize = 256;

/// The newest values that are in use, each with its source.
pub(crate) struct Interner<S, V>(Mutex<VecDeque<(S, Weak<V>)>>);

impl<S: PartialEq, V> Interner<S, V> {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(VecDeque::new()))
    }

    /// Returns an earlier value with an equal source, or else `value`. The source must be everything that the value was
    /// compiled from, because the queries of all principals share the result.
    pub(crate) fn intern(&self, source: S, value: Arc<V>) -> Arc<V> {
        let mut values = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(earlier) = values.iter().find(|(known, _)| *known == source).and_then(|(_, weak)| weak.upgrade()) {
            return earlier;
        }
        values.retain(|(_, weak)| weak.strong_count() > 0);
        values.truncate(VALUES_MAX - 1);
        values.push_front((source, Arc::downgrade(&value)));
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_sources_share_a_value_and_only_while_it_is_in_use() {
        let interner = Interner::new();
        let first = interner.intern("a", Arc::new(1));
        assert_eq!([*interner.intern("a", Arc::new(2)), *interner.intern("b", Arc::new(3))], [1, 3]);
        drop(first);
        assert_eq!(*interner.intern("a", Arc::new(4)), 4);
    }
}
