//! How a cleaned segment replaces its sources, and how an opening finishes what a crash cut off.
//!
//! The new segment counts from one rename on; its name then has the offsets that it replaces. A source is removed only
//! after the whole new segment was read. Steps and reasons: `broker/docs/internals/formats/log-directory.md`.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use levada_model::Offset;

use crate::partition::epochs::Epochs;
use crate::partition::listing::{Kind, Listing, Swap};
use crate::partition::recovery;
use crate::partition::segment::WALK_WINDOW_BYTES;
use crate::partition::state::State;
use crate::partition::walk::{BatchBoundary, Step, Walk};
use crate::{File, Storage, StorageError};

/// Removes what a pass wrote, if there is something.
pub(super) fn remove_cleaned(state: &State, base: Offset) -> Result<(), StorageError> {
    recovery::remove(&*state.storage, &Kind::Cleaned.path(&state.dir, base))?;
    recovery::remove(&*state.storage, &Kind::CleanedIndex.path(&state.dir, base))
}

/// Commits the swap. From here on, the new segment counts.
pub(in crate::partition) fn commit(storage: &dyn Storage, dir: &Path, swap: Swap) -> Result<(), StorageError> {
    rename(storage, &Kind::Cleaned.path(dir, swap.base), &swap.path(dir))?;
    sync_dir(storage, dir)
}

/// Removes the sources but the first, and gives the new segment that one's name. All of it can be done again.
pub(in crate::partition) fn finish(
    storage: &dyn Storage,
    dir: &Path,
    swap: Swap,
    sources: impl IntoIterator<Item = Offset>,
) -> Result<(), StorageError> {
    for source in sources {
        recovery::remove(storage, &Kind::Index.path(dir, source))?;
        if source != swap.base {
            recovery::remove(storage, &Kind::Log.path(dir, source))?;
        }
    }
    rename_if_there(storage, &Kind::CleanedIndex.path(dir, swap.base), &Kind::SwapIndex.path(dir, swap.base))?;
    // The new segment must meet no old index, and no old segment of the same offsets.
    sync_dir(storage, dir)?;
    rename(storage, &swap.path(dir), &Kind::Log.path(dir, swap.base))?;
    sync_dir(storage, dir)?;
    finish_index(storage, dir, swap.base)
}

/// Gives the new index its name, once the new segment has its own.
fn finish_index(storage: &dyn Storage, dir: &Path, base: Offset) -> Result<(), StorageError> {
    rename_if_there(storage, &Kind::SwapIndex.path(dir, base), &Kind::Index.path(dir, base))
}

/// Finishes the swaps that a crash interrupted, and updates the listing. If a new segment is damaged and has fewer
/// records than its sources, it is removed instead of them.
pub(in crate::partition) fn finish_all(
    storage: &dyn Storage,
    dir: &Path,
    listing: &mut Listing,
    epochs: &Epochs,
) -> Result<(), StorageError> {
    for swap in std::mem::take(&mut listing.swaps) {
        let path = swap.path(dir);
        let is_usable = may_replace(|path| storage.open_existing(path), dir, swap, &listing.segments, epochs);
        if !is_usable.map_err(StorageError::at("read", &path))? {
            tracing::warn!(path = %path.display(), "a compacted segment is damaged: it is removed, its sources stay");
            // First its index, which could otherwise be used for the segment of a finished swap.
            recovery::remove(storage, &Kind::SwapIndex.path(dir, swap.base))?;
            sync_dir(storage, dir)?;
            recovery::remove(storage, &path)?;
            listing.swap_indexes.retain(|base| *base != swap.base);
            continue;
        }
        let listed = listing.segments.iter().chain(&listing.indexes).copied();
        let mut sources: Vec<Offset> = listed.filter(|offset| swap.replaces(*offset)).collect();
        sources.sort_unstable();
        sources.dedup();
        finish(storage, dir, swap, sources)?;
        listing.put(swap);
        listing.swap_indexes.retain(|base| *base != swap.base);
        listing.cleaned_indexes.retain(|base| *base != swap.base);
    }
    for base in std::mem::take(&mut listing.swap_indexes) {
        if listing.segments.binary_search(&base).is_ok() {
            // After a kill, the segment's name may not be durable yet.
            sync_dir(storage, dir)?;
            finish_index(storage, dir, base)?;
        } else {
            recovery::remove(storage, &Kind::SwapIndex.path(dir, base))?;
        }
    }
    for base in std::mem::take(&mut listing.cleaned_indexes) {
        recovery::remove(storage, &Kind::CleanedIndex.path(dir, base))?;
    }
    Ok(())
}

/// Whether the segment of a swap may replace the segments in its range: it is complete, or has lost less than they
/// have.
pub(in crate::partition) fn may_replace(
    open: impl Fn(&Path) -> io::Result<Arc<dyn File>>,
    dir: &Path,
    swap: Swap,
    segments: &[Offset],
    epochs: &Epochs,
) -> io::Result<bool> {
    let lost = count_lost(open(&swap.path(dir))?, swap.base, swap.next, epochs)?;
    if lost == 0 {
        return Ok(true);
    }
    let sources: Vec<Offset> = segments.iter().copied().filter(|base| swap.replaces(*base)).collect();
    let mut lost_without = sources.first().unwrap_or(&swap.next).0 - swap.base.0;
    for (index, base) in sources.iter().enumerate() {
        let end = sources.get(index + 1).copied().unwrap_or(swap.next);
        lost_without += match open(&Kind::Log.path(dir, *base)) {
            // Only its index is there.
            Err(error) if error.kind() == ErrorKind::NotFound => end.0 - base.0,
            file => count_lost(file?, *base, end, epochs)?,
        };
    }
    Ok(lost < lost_without)
}

/// Reads a segment file that begins at `base`, and returns how many offsets below `end` are in no valid batch.
pub(super) fn count_lost(file: Arc<dyn File>, base: Offset, end: Offset, epochs: &Epochs) -> io::Result<u64> {
    let length = file.len()?;
    let start = BatchBoundary { position: 0, offset: base };
    let mut walk = Walk::new(file, start, length, end, WALK_WINDOW_BYTES).with_epochs(epochs.clone());
    let mut lost = 0;
    while let Some(step) = walk.next()? {
        if let Step::Gap(damage) = step {
            lost += damage.to.0 - damage.from.0;
        }
    }
    Ok(lost)
}

fn rename(storage: &dyn Storage, from: &Path, to: &Path) -> Result<(), StorageError> {
    storage.rename(from, to).map_err(StorageError::at("rename", from))
}

fn rename_if_there(storage: &dyn Storage, from: &Path, to: &Path) -> Result<(), StorageError> {
    match storage.rename(from, to) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        other => other.map_err(StorageError::at("rename", from)),
    }
}

fn sync_dir(storage: &dyn Storage, dir: &Path) -> Result<(), StorageError> {
    storage.sync_dir(dir).map_err(StorageError::at("sync", dir))
}
