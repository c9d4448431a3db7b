//! The replay: writes the journal's entries to their segments before any log is opened. It can be repeated after a crash.
//!
//! Not here: finding the end of a log, which its recovery does afterwards as after any crash.

use std::collections::HashMap;
use std::io::{ErrorKind, IoSlice};
use std::sync::Arc;

use super::{JournalEntry, JournalHost, try_each};
use crate::partition::checkpoint::{Checkpoint, CheckpointFile};
use crate::partition::identity;
use crate::partition::listing::{Kind, Listing};
use crate::partition::state::State;
use crate::partition::types::PlantedFaults;
use crate::{OpenError, Storage, StorageError};

/// Makes all entries durable in their segments.
pub(super) fn restore_all(
    storage: &Arc<dyn Storage>,
    host: &dyn JournalHost,
    entries: &[JournalEntry],
) -> Result<(), OpenError> {
    // In the order of their first entries, so that a simulation repeats itself.
    let (mut logs, mut places) = (Vec::<Vec<&JournalEntry>>::new(), HashMap::new());
    for entry in entries {
        let place = *places.entry((entry.log.topic, entry.log.partition)).or_insert(logs.len());
        logs.resize_with(places.len(), Vec::new);
        logs[place].push(entry);
    }
    try_each(host, logs.len(), &|index| {
        let log = logs[index][0].log;
        restore(&State::new(storage.clone(), host.log_dir(log), Some(log), PlantedFaults::default()), &logs[index])
    })
}

fn restore(state: &State, entries: &[&JournalEntry]) -> Result<(), OpenError> {
    let (storage, dir) = (&*state.storage, &state.dir);
    let listing = match storage.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Listing::default(),
        names => Listing::of(names.map_err(StorageError::at("list", dir))?),
    };
    if listing.segments.is_empty() && !listing.has_checkpoint {
        // A part of a log would hide from the cluster that this replica is lost.
        tracing::warn!(dir = %dir.display(), "the journal has entries of a log that is gone; they are dropped");
        return Ok(());
    }
    let (mut checkpoint_file, checkpoint) =
        if listing.has_checkpoint { CheckpointFile::open(storage, dir)? } else { (CheckpointFile::new(dir), None) };
    identity::check(state, &listing, checkpoint.as_ref())?;
    // A segment before the newest one was synced by its roll. Retention may have removed it, and compaction replaced it.
    let last = entries.last().expect("only logs with entries are restored");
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
    // All before an entry was durable, so what is missing there is damage: the recovery must report it, and not cut the log.
    if let Some(checkpoint) = checkpoint {
        checkpoint_file.note(storage, &Checkpoint { recovery_point: last.next_offset, clean: false, ..checkpoint })?;
    }
    Ok(())
}
