//! What a record does to sessions.
//!
//! A record between two sessions joins them. If both have entries, those of the smaller one must be added to the larger
//! one, and there may be millions. So that merge is a backlog. Until its last step, the two sessions stay as they are,
//! and the merged one gives no row.

use std::iter;

use bytes::Bytes;
use levada_extension::{GroupWindow, ModuleCallError};

use super::{Input, Planner};
use crate::calls::EntryCalls;
use crate::state::SessionMerge;
use crate::store::{Bounds, GroupPart, Origin, Slot};
use crate::types::Emit;

impl Planner<'_> {
    /// `may_end_plan` is false if the next record has the same offset.
    pub(super) fn add_to_session(&mut self, input: Input, gap: i64, may_end_plan: bool) -> Vec<GroupWindow> {
        let Input { slot, time, .. } = input;
        // Open sessions are more than a gap apart, so a record joins at most two of them.
        let later = Bounds::ending_in((time - gap).max(self.progress.open_from)..i64::MAX);
        let loaded = self.store.load_first(slot, later, 2);
        let key = self.store.key(slot);
        let open = self.store.parts(slot, loaded);
        let joined: Vec<&GroupPart> = open.take_while(|session| session.bounds.start <= time + gap).collect();
        let bounds = Bounds {
            start: joined.first().map_or(time, |first| first.bounds.start.min(time)),
            end: joined.last().map_or(time, |last| last.bounds.end.max(time)),
        };
        if bounds.end < self.progress.open_from {
            return bounds.window().into_iter().collect();
        }
        if joined.iter().any(|session| session.bounds != bounds) {
            let sessions: Vec<_> = joined.iter().map(|session| session.bounds).collect();
            let in_steps = may_end_plan && joined.iter().filter(|session| session.entries.is_some()).count() == 2;
            let handles = joined.iter().filter_map(|session| session.handle(&mut self.plan)).collect();
            let planned = self.plan.merge_sessions(key, handles, in_steps);
            let origin = joined.iter().fold(Origin::NONE, |origin, session| origin.union(session.origin));
            let mut merged = GroupPart { origin, planned, is_window: !in_steps, ..GroupPart::empty(bounds) };
            if in_steps {
                let group = String::from(&**key);
                self.progress.merge = Some(Box::new(SessionMerge { group, sessions, bounds, next_key: Bytes::new() }));
            } else {
                merged.entries = joined.iter().find_map(|session| session.entries);
                self.remove_sessions(slot, &sessions);
            }
            self.store.insert(slot, merged);
        }
        self.fold(input, bounds);
        Vec::new()
    }

    /// Adds the next entries of a merge. It is the first step of its plan, so the sessions have no planned
    /// accumulators.
    pub(super) fn continue_merge(&mut self, merge: SessionMerge) -> Result<(), ModuleCallError> {
        let slot = self.store.open(&merge.group, iter::empty());
        let merged = self.store.load_part(slot, merge.bounds).cloned();
        let Some((mut merged, aggregator)) = merged.zip(self.entry_aggregator) else {
            return Err(ModuleCallError::Failed { reason: "two sessions cannot be merged any more".to_owned() });
        };
        let mut sets = merge.sessions.iter().filter_map(|bounds| self.store.load_part(slot, *bounds)?.entries);
        if let Some(source) = sets.find(|set| Some(*set) != merged.entries) {
            let mut calls = EntryCalls { aggregator, entries: &mut self.store.entries(&mut self.progress.sequence) };
            let before = merged.accumulator.as_deref().unwrap_or_default();
            let (after, next_key) = calls.add_page(before, source, &merge.next_key, self.rows_max)?;
            merged.accumulator = Some(after[..].into());
            if let Some(next_key) = next_key {
                self.store.insert(slot, merged);
                self.progress.merge = Some(Box::new(SessionMerge { next_key, ..merge }));
                return Ok(());
            }
        }
        self.remove_sessions(slot, &merge.sessions);
        self.store.insert(slot, GroupPart { is_window: true, ..merged });
        if self.options.emit == Emit::Changes {
            self.add_row(slot, merge.bounds);
            // The windows that have closed during the merge must give no final rows.
            self.progress.finish_before(self.progress.open_from, &self.options);
        }
        Ok(())
    }

    /// Removes sessions that are merged, and plans their tombstones.
    fn remove_sessions(&mut self, slot: Slot, sessions: &[Bounds]) {
        for bounds in sessions {
            self.store.load(slot, bounds.alone());
            if self.options.emit == Emit::Changes
                && let Some(old) = self.store.part(slot, *bounds)
            {
                self.plan.add_row(self.store.key(slot), bounds.window(), bounds.end, None);
                self.sink.iter_mut().for_each(|sink| sink.add_row(slot, old));
            }
            self.store.remove(slot, *bounds);
        }
    }
}
