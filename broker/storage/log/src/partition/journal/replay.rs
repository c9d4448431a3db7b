//! The replay: writes the journal's entries to their segments before any log is opened. It can be repeated after a
//! crash.
//!
//! Not here: finding the end of a log, which its recovery does afterwards as after any crash.

use std::collections::HashMap;
use std::io::{ErrorKind, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{JournalEntry, JournalHost, try_each};
use crate::partition::checkpoint::{Checkpoint, CheckpointFile};
use crate::partition::identity;
use crate::partition::listing::{Kind, Listing};
use crate::partition::state::State;
use crate::partition::types::PlantedFaults;
use crate::{LogIdentity, OpenError, Storage, StorageError};

/// Makes the entries durable in their segments. Returns those of each log that cannot be opened or found.
pub(super) fn restore_all<'a>(
    storage: &Arc<dyn Storage>,
    host: &dyn JournalHost,
    entries: &'a [JournalEntry],
) -> Result<Vec<Vec<&'a JournalEntry>>, OpenError> {
    // In the order of their first entries, so that a simulation repeats itself.
    let mut logs = Vec::<Vec<&JournalEntry>>::new();
    let mut indexes = HashMap::new();
    for entry in entries {
        let index = *indexes.entry((entry.log.topic, entry.log.partition)).or_insert(logs.len());
        logs.resize_with(indexes.len(), Vec::new);
        logs[index].push(entry);
    }
    let is_restored: Vec<_> = logs.iter().map(|_| AtomicBool::new(false)).collect();
    try_each(host, logs.len(), &|index| {
        match restore_if_found(storage, host, &logs[index]) {
            Ok(is_found) => is_restored[index].store(is_found, Ordering::Relaxed),
            Err(error) if concerns_one_log(&error) => (),
            Err(error) => return Err(error),
        }
        Ok(())
    })?;
    Ok(logs.into_iter().zip(is_restored).filter_map(|(log, done)| (!done.into_inner()).then_some(log)).collect())
}

/// Whether an error says nothing about the disk or other logs. The open of that log reports it.
pub(super) fn concerns_one_log(error: &OpenError) -> bool {
    match error {
        OpenError::Storage(cause) => cause.is_inaccessible(),
        OpenError::Inconsistent { .. } | OpenError::Misplaced { .. } => true,
    }
}

/// The files in a log's directory, if it has a log. A replay creates none: a part of a log would hide from the cluster
/// that this replica is lost.
pub(super) fn find_log(
    storage: &Arc<dyn Storage>,
    host: &dyn JournalHost,
    log: LogIdentity,
) -> Result<Option<(State, Listing)>, StorageError> {
    let dir = host.log_dir(log);
    let listing = match storage.list(&dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Listing::default(),
        names => Listing::of(names.map_err(StorageError::at("list", &dir))?),
    };
    let has_log = !listing.segments.is_empty() || listing.has_checkpoint;
    Ok(has_log.then(|| (State::new(storage.clone(), dir, Some(log), PlantedFaults::default()), listing)))
}

/// Makes the entries of one log durable in its newest segment.
pub(super) fn restore(state: &State, listing: &Listing, entries: &[&JournalEntry]) -> Result<(), OpenError> {
    let storage = &*state.storage;
    let dir = &state.dir;
    let (mut checkpoint_file, checkpoint) = CheckpointFile::open(state, listing.has_checkpoint)?;
    identity::check(state, listing, checkpoint.as_ref())?;
    // A segment before the newest one was synced by its roll. Retention may have removed it, and compaction replaced
    // it.
    let Some(last) = entries.last() else { return Ok(()) };
    let recovery_point = checkpoint.as_ref().map(|checkpoint| checkpoint.recovery_point).unwrap_or_default();
    if listing.segments.last().is_some_and(|newest| *newest > last.base_offset) || last.next_offset <= recovery_point {
        return Ok(());
    }
    let path = Kind::Log.path(dir, last.base_offset);
    let file = storage.open(&path).map_err(StorageError::at("open", &path))?;
    for entry in entries.iter().filter(|entry| entry.base_offset == last.base_offset) {
        file.write_at(&[IoSlice::new(&entry.bytes)], entry.position).map_err(StorageError::at("recover", &path))?;
    }
    file.sync_data().map_err(StorageError::at("sync", &path))?;
    if listing.segments.last() != Some(&last.base_offset) {
        storage.sync_dir(dir).map_err(StorageError::at("sync", dir))?;
    }
    // All before an entry was durable, so what is missing there is damage: the recovery must report it, and not cut the
    // log.
    if let Some(checkpoint) = checkpoint {
        checkpoint_file.note(storage, &Checkpoint { recovery_point: last.next_offset, clean: false, ..checkpoint })?;
    }
    Ok(())
}

/// Returns whether the log of these entries was found.
fn restore_if_found(
    storage: &Arc<dyn Storage>,
    host: &dyn JournalHost,
    entries: &[&JournalEntry],
) -> Result<bool, OpenError> {
    let Some((state, listing)) = find_log(storage, host, entries[0].log)? else { return Ok(false) };
    restore(&state, &listing, entries).map(|()| true)
}
