//! The findings of each processor as its coordinator last reported them. Not here: who asks, and when (`status::omissions`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::ProcessorName;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::definition::Definition;
use crate::steps::findings::Findings;

/// The last answer about each processor.
#[derive(Default)]
pub(crate) struct RecentFindings(pub(crate) Mutex<BTreeMap<ProcessorName, Answer>>);

pub(crate) struct Answer {
    pub(crate) at: Instant,
    pub(crate) definition: Definition,
    /// None if the coordinator has not answered.
    pub(crate) findings: Option<Arc<Findings>>,
}

impl RecentFindings {
    /// Call this after a commit with new findings.
    pub(crate) fn forget(&self, name: &ProcessorName) {
        self.0.lock().remove(name);
    }
}
