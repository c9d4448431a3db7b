//! A partition whose directory has the log of another partition, or a file that cannot be opened. It is not read or
//! written, and its files are not changed. All other partitions work.

use std::path::Path;
use std::sync::Arc;

use levada_log::{LogIdentity, OpenError};
use levada_model::{PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::Partition;

/// The partition cannot be used until an operator has moved files. Nothing was stored or changed.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("partition {partition} is unavailable: {reason}")]
pub struct PartitionUnavailable {
    pub partition: PartitionIndex,
    /// What is wrong, and the remedy.
    pub reason: Arc<str>,
}

/// Another partition's log in the directory of this one, or a log that cannot be opened.
#[derive(Debug)]
pub(crate) struct MisplacedLog {
    error: PartitionUnavailable,
    /// Whose log it is, if that is known.
    found: Option<LogIdentity>,
}

impl MisplacedLog {
    /// Converts an error that concerns only this partition, and returns any other one. Files that contradict each other
    /// count if there are other replicas: then the node must start, so that it can copy the log again.
    pub(crate) fn of(partition: PartitionIndex, error: OpenError, has_others: bool) -> Result<Self, OpenError> {
        let (reason, found) = match &error {
            OpenError::Misplaced { found, .. } => {
                tracing::error!(%partition, %error, "a partition is not served: its directory holds another partition's log");
                (error.to_string(), *found)
            }
            OpenError::Inconsistent { .. } if has_others => {
                tracing::error!(%partition, %error, "a replica is not served: its log cannot be opened");
                (error.to_string(), None)
            }
            OpenError::Storage(cause) if cause.is_inaccessible() => {
                tracing::error!(%partition, %error, "a partition is not served: a file of its log cannot be opened");
                (format!("{error}; repair the file or its permissions, and start the broker again"), None)
            }
            OpenError::Inconsistent { .. } | OpenError::Storage(_) => return Err(error),
        };
        Ok(Self { error: PartitionUnavailable { partition, reason: reason.into() }, found })
    }
}

impl Partition {
    /// Checks that the partition has its own log.
    ///
    /// # Errors
    /// When another partition's log is in its directory, or its log is in another directory.
    pub fn check_available(&self) -> Result<(), PartitionUnavailable> {
        self.misplaced.as_ref().map_or(Ok(()), |misplaced| Err(misplaced.error.clone()))
    }

    /// Whether the partition has its own log.
    pub fn is_available(&self) -> bool {
        self.misplaced.is_none()
    }

    /// The other partition whose log is in this one's directory.
    pub fn found_log(&self) -> Option<LogIdentity> {
        self.misplaced.as_ref().and_then(|misplaced| misplaced.found)
    }

    /// Stops serving this partition, because its log is in another partition's directory, at `path`. This partition
    /// looks new: its log is empty. If it is not empty, nothing changes.
    pub fn log_found_at(&mut self, path: &Path) {
        let end = self.log_end();
        let stored_end = self.tier().stored_end();
        // The new log of a leader begins where the store ends.
        let is_new = end <= self.start_at || (end == self.local_start() && Some(end) == stored_end);
        if !is_new || self.log.get_mut().take().is_none() {
            return;
        }
        let path = path.display();
        tracing::error!(partition = %self.index, %path, "a partition is not served: its log is in another partition's directory");
        let reason = format!("its log is in {path}: stop the broker and move the files back to their places").into();
        let found = Some(LogIdentity { topic: self.topic, partition: self.index });
        self.misplaced = Some(MisplacedLog { error: PartitionUnavailable { partition: self.index, reason }, found });
    }

    /// Whether its directory may be deleted with its topic.
    ///
    /// # Errors
    /// When it has, or may have, the log of another topic.
    pub fn check_removable(&self, topic: TopicId) -> Result<(), PartitionUnavailable> {
        match &self.misplaced {
            Some(misplaced) if misplaced.found.is_none_or(|found| found.topic != topic) => Err(misplaced.error.clone()),
            _ => Ok(()),
        }
    }
}
