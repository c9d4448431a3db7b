//! Founds a new cluster from the data directory of a stopped node. Not here: the changes of the metadata
//! (`levada_engine`).

use std::path::Path;

use levada_engine::{Engine, RecoveredCluster, RecoveryLosses};

use crate::directory_lock::DirectoryLock;
use crate::error::StartError;

/// Founds a new cluster from the data directory of a stopped node, after its cluster has lost its quorum for ever. It
/// blocks.
///
/// # Errors
/// When a broker uses the directory, or it is not that of a node.
pub fn recover(data_dir: &Path) -> Result<RecoveredCluster, StartError> {
    let lock = lock_existing(data_dir)?;
    Engine::recover(&lock.storage(data_dir)?, data_dir).map_err(StartError::Recover)
}

/// What [`recover`] would lose. The node stays a member of its cluster. It blocks.
///
/// # Errors
/// As [`recover`].
pub fn dry_run_recovery(data_dir: &Path) -> Result<RecoveryLosses, StartError> {
    let lock = lock_existing(data_dir)?;
    Engine::dry_run_recovery(&lock.storage(data_dir)?, data_dir).map_err(StartError::Recover)
}

fn lock_existing(data_dir: &Path) -> Result<DirectoryLock, StartError> {
    // The lock would create a directory whose name is mistyped.
    data_dir.metadata().map_err(|source| StartError::DataDir { path: data_dir.display().to_string(), source })?;
    DirectoryLock::acquire(data_dir)
}
