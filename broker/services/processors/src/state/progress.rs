//! What tasks report about each partition that they read. They report a commit only when its outputs can be read.

use levada_api::TaskStandby;
use levada_model::{ModuleDigest, Timestamp};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::positions::Position;
use crate::steps::counts::Counts;
use crate::types::ProcessorWaiting;

/// The report of a partition. Later tasks of the partition continue it.
pub(crate) type Progress = Mutex<Report>;

/// What is committed for a partition, and why its task waits.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The position, or `None` while only the processor's group knows it.
    pub(crate) position: Option<Position>,
    /// An operator task restores them from its change log, and other tasks from their committed positions.
    pub(crate) counts: Counts,
    /// Whether stream time is held back, or closed windows still wait for their final rows.
    pub(crate) has_backlog: bool,
    /// Whether processed records have rows that are not written yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) owes_rows: bool,
    /// The earliest time that a row can have which waits for stream time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pending_from: Option<Timestamp>,
    /// How far the partition is behind the others, if it holds stream time back by much.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) behind_ms: Option<i64>,
    /// The version of the module that has written the state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) state_module: Option<ModuleDigest>,
    pub(crate) state_entries: u64,
    pub(crate) state_bytes: u64,
    pub(crate) evicted_bytes: u64,
    #[serde(default)]
    pub(crate) file_bytes: u64,
    #[serde(default)]
    pub(crate) restored_bytes: u64,
    /// Each standby reports itself, and the node that has asked adds it here.
    #[serde(skip)]
    pub(crate) standbys: Vec<TaskStandby>,
    pub(crate) waiting: Option<ProcessorWaiting>,
    /// A materialized view's progress. Only the first partition of its topic has it, once the running task has written
    /// a version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) view: Option<ViewProgress>,
}

/// The last version of a materialized view.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ViewProgress {
    /// The version of the document.
    pub(crate) document: u64,
    /// The end of `REFRESH`, before which no version follows.
    pub(crate) rests_until: Option<Timestamp>,
}

impl Report {
    /// Continues the counts that were committed with the position, if it has any. Without counts of steps, those in
    /// memory stay.
    pub(crate) fn continue_counts(&mut self, committed: Option<Counts>) {
        let Some(mut counts) = committed else { return };
        if counts.steps_out.is_empty() {
            counts.steps_out = std::mem::take(&mut self.counts.steps_out);
        }
        self.counts = counts;
    }
}
