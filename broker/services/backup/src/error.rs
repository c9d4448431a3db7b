//! Why a call about the store, or a restore, failed.

use std::path::PathBuf;

use levada_engine::{GroupError, NewDirectoryError};
use levada_log::StorageError;
use levada_membership::MetadataError;
use levada_metadata::{BadObject, ObjectKind};
use levada_model::{BackupId, ClusterError, Denied, StoreId};
use levada_object_store::StoreError;
use thiserror::Error;

/// Why a call about the store failed.
#[derive(Debug, Error)]
pub enum BackupError {
    /// The principal may not change the cluster.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The store is unavailable, or an object is missing or damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The cluster has never used a store.
    #[error(
        "this cluster uses no object storage; start it with --store-url, or set remote.storage.enable or iceberg.enable on a topic"
    )]
    Unused,
    /// Another cluster uses the store.
    #[error(
        "a restored cluster or a copy of a data directory uses this object store, so this cluster no longer writes to it; if this \
         cluster shall continue, stop the other one and run `levada store take-over`"
    )]
    TakenOver,
    /// The state of the store does not allow it, for this reason.
    #[error("{0}")]
    Conflict(String),
    /// The cluster cannot do it now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A part of this node cannot do it now, for this reason.
    #[error("{0}")]
    Unavailable(String),
}

/// Why a cluster could not become the owner of a store. It has left no claim, unless the store failed.
#[derive(Debug, Error)]
pub enum ClaimError {
    /// The store is unavailable.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A sweep may delete objects that the cluster would need.
    #[error(
        "the object store's owner has begun to delete what is older than the backup {0}; restore that backup or a later one"
    )]
    Swept(BackupId),
    /// An object that the cluster would need is missing or damaged.
    #[error("the object store lacks {0}")]
    Lacks(Box<BadObject>),
    /// Another claim came at the same time.
    #[error("another restore or take-over of this object store runs at the same time; try again when it has ended")]
    Contested,
}

/// The ids of several backups with the requested number.
#[derive(Debug, Error)]
#[error("several backups have this number, because each restore counts from 1 again; select one by its id: {}", .0.join(", "))]
pub struct AmbiguousBackup(pub(crate) Vec<String>);

/// Why a restore failed, or backups could not be listed.
#[derive(Debug, Error)]
pub enum RestoreError {
    /// The store is unavailable, or an object is missing or damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The URL has no store, or not the requested one, or several and none was requested.
    #[error("{}", explain_choice(url, *requested, found))]
    StoreChoice {
        url: String,
        requested: Option<StoreId>,
        /// The stores that the URL has.
        found: Vec<StoreId>,
    },
    /// The store at this URL has no backup.
    #[error("there is no backup at {0}; a cluster makes one with `levada store backup`")]
    NoBackups(String),
    /// The store does not have the requested backup.
    #[error("there is no backup {0}; `levada store backups` lists those that exist")]
    NoSuchBackup(String),
    /// The requested number is that of several backups.
    #[error(transparent)]
    Ambiguous(#[from] AmbiguousBackup),
    /// The backup, or objects that it needs, are missing or damaged.
    #[error("{}", explain_damage(*backup, bad))]
    Incomplete {
        backup: BackupId,
        /// All such objects.
        bad: Vec<BadObject>,
    },
    /// The new cluster cannot become the owner of the store.
    #[error("nothing was restored: {0}")]
    Claim(#[from] ClaimError),
    /// The data directory is in use.
    #[error("{} already has files, such as {name:?}; a restore needs an empty directory", data_dir.display())]
    NotEmpty {
        data_dir: PathBuf,
        /// One of its files.
        name: String,
    },
    /// The data directory cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The data directory cannot be written.
    #[error("nothing was restored, because the data directory could not be written: {0}")]
    Directory(#[from] NewDirectoryError),
}

impl BackupError {
    /// A take-over or a new store came between two steps.
    pub(crate) fn store_changed() -> Self {
        Self::Conflict(
            "another request has changed the object store or its owner at the same time; try again".to_owned(),
        )
    }
}

impl From<MetadataError> for BackupError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Refused(_) => Self::store_changed(),
            MetadataError::Cluster(error) => Self::Cluster(error),
            MetadataError::Fenced { error, .. } => Self::Unavailable(error.to_string()),
        }
    }
}

impl From<GroupError> for BackupError {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Cluster(error) => Self::Cluster(error),
            error => Self::Unavailable(format!("the offsets of the groups cannot be read: {error}")),
        }
    }
}

fn explain_choice(url: &str, requested: Option<StoreId>, found: &[StoreId]) -> String {
    let ids = found.iter().map(StoreId::to_string).collect::<Vec<_>>().join(", ");
    match requested {
        _ if found.is_empty() => {
            format!(
                "there is no object store at {url}; check that it is spelled as for `levada serve`, without the object store's id"
            )
        }
        Some(id) => format!("there is no object store {id} at {url}; it has {ids}"),
        None => format!("there are several object stores at {url}; select one with --store-id: {ids}"),
    }
}

fn explain_damage(backup: BackupId, bad: &[BadObject]) -> String {
    let lines = bad.iter().map(|bad| format!("- {bad}")).collect::<Vec<_>>().join("\n");
    let remedy = if bad.iter().any(|bad| bad.kind == ObjectKind::Backup) {
        "Select an earlier backup with --backup; `levada store backups` lists them."
    } else {
        "Put them back from a copy of the object store, or restore the rest with --skip-damaged. If the old cluster still runs, \
         `levada store verify --repair` uploads again what its disks have."
    };
    format!("the backup {backup} is incomplete, so nothing was restored. These objects are bad:\n{lines}\n{remedy}")
}
