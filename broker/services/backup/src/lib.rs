//! Backups of a cluster in the object store. This crate also checks that the store is whole, deletes what no backup
//! needs, and builds a new cluster from a backup.
//!
//! [`BackupService`] stands above the engine and has the calls of clients; [`restore`] and [`list_backups`] need no
//! engine.
//! Not here: uploads and cold reads (the engine), the store's client (`levada_object_store`), and the tasks of tables
//! (`levada_tables`).

// What is in the store.
mod check;
mod error;
mod fit;
mod format;
mod reach;

// Who may change it, and the changes.
mod backup;
mod coverage;
mod cut;
mod health;
mod owner;
mod repair;
mod restore;
mod sweep;

// The service as a whole, and its calls.
mod calls;
mod restore_topic;
mod schedule;
mod service;

pub use backup::BackupMade;
pub use calls::{BACKUP_WAIT_MAX, StoreDescription};
pub use error::{AmbiguousBackup, BackupError, ClaimError, RestoreError};
pub use levada_metadata::FinishedBackup as BackupSummary;
pub use levada_metadata::{BadObject, ObjectKind, StoreHealth};
pub use repair::{Verified, VerifyOptions};
pub use restore::{
    BehindPartition, OpenTrial, RestoreOptions, RestoreProgress, RestoreReport, RestoreStep, UnfitProcessor,
    list_backups, restore,
};
pub use restore_topic::{KEEP_EXPIRED_ADVICE, RestoreTopic, RestoreTopicError};
pub use schedule::BackupOptions;
pub use service::BackupService;
