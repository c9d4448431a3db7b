//! Converts the accumulators of an operator for a new version of its aggregator.

use std::iter;
use std::ops::ControlFlow::{self, Break, Continue};

use bytes::Bytes;
use levada_extension::{Aggregator, ModuleCallError};
use levada_model::limits::WINDOW_PLAN_BYTES_MAX;

use super::Operator;
use crate::calls::{Caller, with_key};
use crate::inline::GroupKey;
use crate::store::{Bounds, GroupPart, KeyQueue, Leave, ScanPlace, Selection, Values};
use crate::types::{Calls, ProcessError};

/// Accumulators that a migration converts together.
const MIGRATION_PARTS: usize = 1_000;

/// How far a migration is.
#[derive(Default)]
pub struct MigrationCursor {
    /// The last key that the queue has given.
    after: Option<GroupKey>,
    /// The first part of that key that is not converted, if there is one.
    inside: Option<Bounds>,
    /// The following groups. It is computed again when it is missing.
    queue: Option<KeyQueue>,
}

/// Copies of the parts that are converted together, each with the key of its group.
#[derive(Default)]
struct Portion {
    parts: Vec<(GroupKey, GroupPart)>,
    bytes: usize,
}

impl Operator {
    /// The version of the accumulators; none before the first batch, and in a join or a table.
    pub fn state_version(&self) -> Option<u32> {
        self.progress.state_version
    }

    /// Converts all accumulators for a new aggregator and back for the `old` one, and stores nothing. The old one may
    /// not support the newer version: its author could not know it.
    ///
    /// # Errors
    /// The first call that fails.
    pub fn test_migration(&self, new: Calls<'_>, old: &dyn Aggregator) -> Result<(), ModuleCallError> {
        let version = new.aggregator.state_version();
        let Some(from_version) = self.state_version().filter(|from| *from != version) else { return Ok(()) };
        let mut cursor = ScanPlace::START;
        while !matches!(cursor, ScanPlace::End) {
            let mut portion = Portion::default();
            cursor = self.store.scan(&cursor, "", Values::Current, &mut |key, part| portion.add(key, part));
            self.store.check_file()?;
            portion.convert(new, from_version)?;
            match portion.convert(Calls { aggregator: old, ..new }, version) {
                Ok(()) | Err(ModuleCallError::Unsupported) => (),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Converts accumulators for a new aggregator, until the uncommitted changes reach `bytes_max`. Returns whether all
    /// are converted. Until the next commit, queries need the old aggregator.
    ///
    /// Between two calls, the task may only commit, write checkpoints and evict. These commits must be in one
    /// transaction with the last one. Until it has succeeded, the state has both versions: it answers no queries, and
    /// an abort needs a restore.
    ///
    /// # Errors
    /// The first call that fails. The state is then as before this call.
    pub fn migrate(
        &mut self,
        new: Calls<'_>,
        cursor: &mut MigrationCursor,
        bytes_max: usize,
    ) -> Result<bool, ModuleCallError> {
        let version = new.aggregator.state_version();
        let Some(from_version) = self.state_version().filter(|from| *from != version) else { return Ok(true) };
        self.begin_run();
        let queue = cursor.queue.take();
        let mut queue =
            queue.unwrap_or_else(|| KeyQueue::new(&mut self.store, Selection::All, cursor.after.as_deref()));
        let mut inside = cursor.inside;
        loop {
            self.migrate_next(new, from_version, &mut queue, &mut inside).inspect_err(|_| self.undo())?;
            if queue.is_empty() && inside.is_none() {
                self.progress.state_version = Some(version);
                return Ok(true);
            }
            if self.uncommitted_bytes() >= bytes_max {
                *cursor = MigrationCursor { after: queue.after().cloned(), inside, queue: Some(queue) };
                return Ok(false);
            }
        }
    }

    /// Converts the next parts.
    fn migrate_next(
        &mut self,
        new: Calls<'_>,
        from_version: u32,
        queue: &mut KeyQueue,
        inside: &mut Option<Bounds>,
    ) -> Result<(), ModuleCallError> {
        let mut portion = Portion::default();
        while !portion.is_full() {
            let (from, slot) = match inside.zip(queue.after().cloned()) {
                Some((from, key)) => (from, self.store.open(&key, iter::empty())),
                None if let Some(next) = queue.pop(&mut self.store) => next,
                None => break,
            };
            let page = self.store.load_page(slot, from..Bounds::MAX);
            let key = self.store.key(slot);
            let left_out = self.store.parts(slot, page.clone()).find(|part| portion.add(key, part).is_break());
            *inside = Some(left_out.map_or(page.end, |part| part.bounds)).filter(|next| *next < Bounds::MAX);
        }
        self.store.check_file()?;
        portion.convert(new, from_version)?;
        for (key, part) in portion.parts {
            self.store.insert(self.store.find(&key).expect("the queue has loaded it"), part);
        }
        Ok(())
    }
}

impl Portion {
    fn is_full(&self) -> bool {
        self.parts.len() >= MIGRATION_PARTS || self.bytes >= WINDOW_PLAN_BYTES_MAX
    }

    /// Takes a part if it has room.
    fn add(&mut self, key: &GroupKey, part: &GroupPart) -> ControlFlow<Leave> {
        if self.is_full() {
            return Break(Leave::Scan);
        }
        if part.accumulator.is_some() && !part.bounds.is_waiting_record() {
            self.parts.push((key.clone(), part.clone()));
            self.bytes += part.size();
        }
        Continue(())
    }

    fn convert(&mut self, calls: Calls<'_>, from_version: u32) -> Result<(), ModuleCallError> {
        let converted = convert_parts(&self.parts, calls, from_version)?;
        for ((_, part), bytes) in self.parts.iter_mut().zip(converted) {
            part.accumulator = Some(bytes[..].into());
        }
        Ok(())
    }
}

/// Repeats a call that fails or is too slow for each half. An error names the first part that fails alone.
fn convert_parts(
    parts: &[(GroupKey, GroupPart)],
    calls: Calls<'_>,
    from_version: u32,
) -> Result<Vec<Bytes>, ModuleCallError> {
    let answers = Caller::new(calls.moment).call(
        parts,
        0,
        |(key, part), group| {
            group.key.push_str(key);
            group.accumulators.extend(part.accumulator.as_deref().map(Bytes::copy_from_slice));
        },
        |groups| calls.aggregator.migrate(from_version, groups),
    );
    match (answers.map_err(ProcessError::from), parts) {
        (Ok(answers), _) => Ok(answers.items),
        (Err(ProcessError::Record(error @ ModuleCallError::Unsupported) | ProcessError::Unavailable(error)), _) => {
            Err(error)
        }
        (Err(ProcessError::Record(error)), [(key, _)]) => Err(with_key(key, &error)),
        (Err(ProcessError::Record(_)), _) => {
            let (front, back) = parts.split_at(parts.len() / 2);
            let mut converted = convert_parts(front, calls, from_version)?;
            converted.extend(convert_parts(back, calls, from_version)?);
            Ok(converted)
        }
    }
}
