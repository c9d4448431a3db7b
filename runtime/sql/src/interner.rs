//! Keeps one copy of the equal parts of many plans. The queries of a product's customers differ in a few
//! values, and have the same columns, aggregates and later stages.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The number of different values that can be found. Older values stay valid, but no new plan shares them.
const VALUES_MAX: usize = 256;

/// The values that plans have last asked for, each with its source. It keeps none of them alive.
pub(crate) struct Interner<S, V>(Mutex<VecDeque<(S, Weak<V>)>>);

impl<S: PartialEq, V> Interner<S, V> {
    pub(crate) const fn empty() -> Self {
        Self(Mutex::new(VecDeque::new()))
    }

    /// Returns an earlier value with an equal source, or else `value`. The source must be everything that the value was
    /// made from, because the queries of all principals share the result.
    pub(crate) fn intern(&self, source: S, value: Arc<V>) -> Arc<V> {
        let mut values = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let position = values.iter().position(|(known, _)| *known == source);
        let value = position.and_then(|position| values.remove(position)?.1.upgrade()).unwrap_or(value);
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
        let interner = Interner::empty();
        let first = interner.intern("a", Arc::new(1));
        assert_eq!([*interner.intern("a", Arc::new(2)), *interner.intern("b", Arc::new(3))], [1, 3]);
        drop(first);
        assert_eq!(*interner.intern("a", Arc::new(4)), 4);
    }
}
