//! Why a topic was not restored.

use std::collections::BTreeSet;
use std::fmt::Display;

use levada_engine::{CommandError, NewDirectoryError, ProduceError, TopicError};
use levada_metadata::Refusal;
use levada_model::{BackupId, TopicName};
use levada_object_store::StoreError;
use thiserror::Error;

use crate::error::BackupError;

/// The maximum number of backups, topics or objects that a message names.
const NAMES_MAX: usize = 20;

/// Why a topic was not restored.
#[derive(Debug, Error)]
pub enum RestoreTopicError {
    /// An error that any call about object storage can have.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// An error that the creation of any topic can have.
    #[error(transparent)]
    Topic(#[from] TopicError),
    /// A storage quota is reached, or the disk is too small for a compacted topic.
    #[error(transparent)]
    Space(#[from] ProduceError),
    /// The logs of a compacted topic cannot be written.
    #[error("the topic was not restored, because this node cannot write its logs: {0}")]
    Disk(#[from] NewDirectoryError),
    /// The topic belongs to the broker.
    #[error("{0} is the broker's own topic, which only a restore of the whole cluster brings back")]
    Internal(TopicName),
    /// A topic has the new name.
    #[error("topic {0} exists; restore the topic under another name, or first delete {0} and stop its producers")]
    NameTaken(TopicName),
    /// The store does not have the requested backup.
    #[error("there is no such backup; the backups in the object store: {}", list(kept, ", "))]
    NoBackup {
        /// The backups that can be restored, newest first.
        kept: Vec<BackupId>,
    },
    /// No searched backup has the topic.
    #[error("{} the topic {topic}; the topics there: {}", lacking(backup.as_deref()), list(others, ", "))]
    NoTopic {
        topic: TopicName,
        /// The requested backup.
        backup: Option<String>,
        /// The topics of the searched backups.
        others: BTreeSet<TopicName>,
    },
    /// The searched backups have only the settings of the topic.
    #[error(
        "{} records of the topic {topic}, because the topic had no tier (remote.storage.enable); nothing was restored",
        lacking(backup.as_deref())
    )]
    NoTier {
        topic: TopicName,
        /// The requested backup.
        backup: Option<String>,
    },
    /// Objects of the topic are missing or damaged.
    #[error(
        "nothing was restored, because the backup {backup} needs bad objects: {}. Put them back from a copy of the object store, or \
         choose to skip damaged objects",
        list(bad, "; ")
    )]
    Incomplete {
        backup: BackupId,
        /// What is wrong with each.
        bad: Vec<String>,
    },
    /// A sweep has deleted objects during the copy.
    #[error("the backup {0} has expired during the restore; restore a later backup")]
    Expired(BackupId),
}

impl From<StoreError> for RestoreTopicError {
    fn from(error: StoreError) -> Self {
        Self::Backup(error.into())
    }
}

impl From<CommandError> for RestoreTopicError {
    fn from(error: CommandError) -> Self {
        let cause = match error {
            CommandError::Cluster(error) => return TopicError::Cluster(error).into(),
            CommandError::Fenced(error) => return TopicError::Fenced(error).into(),
            CommandError::Closing => return TopicError::Closing.into(),
            CommandError::Refused(Refusal::Exists(name)) => return Self::NameTaken(name),
            CommandError::Refused(Refusal::StoreChanged) => {
                "the backup has expired, the object store has another owner, or this node was cut off".to_owned()
            }
            CommandError::Refused(refusal) => refusal.to_string(),
        };
        BackupError::Conflict(format!("the cluster has changed during the restore: {cause}; try again")).into()
    }
}

fn lacking(backup: Option<&str>) -> String {
    backup.map_or_else(|| "no backup has".to_owned(), |backup| format!("the backup {backup} does not have"))
}

fn list(all: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    let mut all = all.into_iter();
    let named: Vec<_> = all.by_ref().take(NAMES_MAX).map(|name| name.to_string()).collect();
    match all.count() {
        _ if named.is_empty() => "none".to_owned(),
        0 => named.join(separator),
        more => format!("{} and {more} more", named.join(separator)),
    }
}
