//! The directories of topics and partitions: they are created, removed, or kept aside for a day. All changes are
//! durable.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use levada_log::StorageError;
use levada_metadata::{Image, Stage, TopicImage};
use levada_model::{CollectTree, NodeId, PartitionIndex, TopicId};
use levada_partition::LogDirectory;
use uuid::Uuid;

use crate::start::{create_dir, sync_dir};

/// How long an operator can still get a copy back that was moved aside.
const ASIDE_MS: i64 = 24 * 60 * 60 * 1_000;

/// Removes the copies that have been aside for a day.
pub(crate) fn remove_old_aside(directory: &LogDirectory) -> Result<(), StorageError> {
    let aside = directory.aside_dir();
    let now = directory.deletion_range().earliest;
    for name in names_in(directory, &aside)? {
        let moved_at = name.split('_').next().and_then(|time| time.parse::<i64>().ok());
        if moved_at.is_some_and(|moved_at| now.0.saturating_sub(moved_at) >= ASIDE_MS) {
            remove(directory, &aside.join(name))?;
        }
    }
    Ok(())
}

/// The folder for the logs of topics that are being restored. Each start removes it.
pub(crate) fn restoring_dir(directory: &LogDirectory) -> PathBuf {
    directory.logs_dir().with_file_name("restoring")
}

/// Creates missing directories of a topic and these partitions, with one sync for all. Returns those that were missing.
pub(super) fn create(
    directory: &LogDirectory,
    topic: TopicId,
    partitions: impl Iterator<Item = PartitionIndex>,
) -> Result<BTreeSet<PartitionIndex>, StorageError> {
    let storage = &**directory.storage();
    let path = directory.topic_dir(topic);
    let names = names_in(directory, &path)?;
    if names.is_empty() {
        create_dir(storage, &path)?;
    }
    let missing: BTreeSet<_> = partitions.filter(|index| !names.contains(&index.to_string())).collect_tree();
    for index in &missing {
        let path = directory.partition_dir(topic, *index);
        storage.create_dir(&path).map_err(StorageError::at("create", &path))?;
    }
    if !missing.is_empty() {
        sync_dir(storage, &path)?;
    }
    Ok(missing)
}

/// Removes a directory and all in it, if it exists.
pub(crate) fn remove(directory: &LogDirectory, path: &Path) -> Result<(), StorageError> {
    match directory.storage().remove_dir_all(path) {
        Ok(()) => sync_parent(directory, path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(StorageError::at("remove", path)(error)),
    }
}

/// Moves the directory of a topic or partition to `aside/TIME_TOPIC[_PARTITION]`, and returns that path.
pub(super) fn move_aside(directory: &LogDirectory, path: &Path) -> Result<PathBuf, StorageError> {
    let storage = &**directory.storage();
    let aside = directory.aside_dir();
    let parts = path.strip_prefix(directory.logs_dir()).expect("it has logs").iter().map(|part| part.to_string_lossy());
    let target = aside.join(format!("{}_{}", directory.time_range().latest.0, parts.collect::<Vec<_>>().join("_")));
    create_dir(storage, &aside)?;
    remove(directory, &target)?;
    storage.rename(path, &target).map_err(StorageError::at("rename", path))?;
    sync_dir(storage, &aside)?;
    sync_parent(directory, path)?;
    Ok(target)
}

/// Removes or moves aside the copies that the image does not give to this node. It may have missed a deletion or a
/// reassignment.
pub(super) fn clear_unknown(directory: &LogDirectory, image: &Image, node: NodeId) -> Result<(), StorageError> {
    let known: BTreeSet<_> = image.topics.values().map(|topic| topic.id.to_string()).collect_tree();
    for unknown in names_in(directory, &directory.logs_dir())?.difference(&known) {
        // A single node misses nothing, so only a person can decide what the directory is.
        if image.nodes.members().count() > 1 && Uuid::try_parse(unknown).is_ok() {
            keep_unknown_aside(directory, &directory.logs_dir().join(unknown));
        } else {
            tracing::warn!(directory = %unknown, "no topic of this id is known; the directory is left alone");
        }
    }
    image.topics.values().try_for_each(|topic| clear_partitions(directory, topic, node))
}

fn clear_partitions(directory: &LogDirectory, topic: &TopicImage, node: NodeId) -> Result<(), StorageError> {
    let rows = (0..).map(PartitionIndex).zip(&topic.partitions);
    let mut foreign = rows.filter(|(_, row)| row.stage == Stage::Dropped || !row.replicas.contains(&node)).peekable();
    if foreign.peek().is_none() {
        return Ok(());
    }
    let names = names_in(directory, &directory.topic_dir(topic.id))?;
    for (index, row) in foreign.filter(|(index, _)| names.contains(&index.to_string())) {
        let path = directory.partition_dir(topic.id, index);
        match row.stage {
            Stage::Dropped => remove(directory, &path)?,
            Stage::Active | Stage::Retiring => keep_unknown_aside(directory, &path),
        }
    }
    Ok(())
}

/// A failure does not stop the start: the disk may be full.
fn keep_unknown_aside(directory: &LogDirectory, path: &Path) {
    match move_aside(directory, path) {
        Ok(kept) => {
            tracing::warn!(kept = %kept.display(), "a copy that this node does not need any more is kept for a day")
        }
        Err(error) => tracing::warn!(%error, "a copy that this node does not need any more stays until the next start"),
    }
}

/// The names in a directory; none if it does not exist.
fn names_in(directory: &LogDirectory, path: &Path) -> Result<BTreeSet<String>, StorageError> {
    match directory.storage().list(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        names => Ok(names.map_err(StorageError::at("list", path))?.into_iter().collect_tree()),
    }
}

fn sync_parent(directory: &LogDirectory, path: &Path) -> Result<(), StorageError> {
    sync_dir(&**directory.storage(), path.parent().expect("a directory of ours has a parent"))
}
