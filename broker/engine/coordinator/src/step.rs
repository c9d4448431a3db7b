//! How the steps of the coordinator of groups are built and joined.

use std::collections::BTreeSet;

use crate::Step;

impl<T> Step<T> {
    /// A result without effects.
    pub fn empty(result: T) -> Self {
        Self {
            result,
            records: Vec::new(),
            transactional: None,
            changed: Vec::new(),
            assign: Vec::new(),
            responses: Vec::new(),
            queues: BTreeSet::new(),
        }
    }

    /// Maps the result, and keeps the effects.
    pub fn map<U>(self, map: impl FnOnce(T) -> U) -> Step<U> {
        let Self { result, records, transactional, changed, assign, responses, queues } = self;
        Step { result: map(result), records, transactional, changed, assign, responses, queues }
    }

    /// This step and a later one as one step, so that one batch stores both.
    ///
    /// # Panics
    /// If one of them is part of a transaction.
    pub fn and<U>(mut self, later: Step<U>) -> Step<(T, U)> {
        assert!(self.transactional.is_none() && later.transactional.is_none(), "only plain steps can be joined");
        let second = self.absorb(later);
        self.map(|first| (first, second))
    }

    /// Adds the effects of a later step, and returns its result.
    pub(crate) fn absorb<U>(&mut self, later: Step<U>) -> U {
        self.records.extend(later.records);
        self.changed.extend(later.changed);
        self.assign.extend(later.assign);
        self.responses.extend(later.responses);
        self.queues.extend(later.queues);
        later.result
    }
}
