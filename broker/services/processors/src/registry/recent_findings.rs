//! The findings of each processor as its coordinator last reported them, and the faults that the statement of a query
//! shows.
//! Not here: who asks, and when (`status::result_warnings`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_extension::TopicPartition;
use levada_metadata::Image;
use levada_model::{ProcessorName, Warning};
use levada_threads::{CpuWork, run_for};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::definition::Definition;
use crate::state::version_note::VersionNote;
use crate::steps::findings::Findings;
use crate::stored_queries::stored_faults;

/// The last answer about each processor.
#[derive(Default)]
pub(crate) struct RecentFindings(
    pub(crate) Mutex<BTreeMap<ProcessorName, Answer>>,
    Mutex<BTreeMap<ProcessorName, Reviewed>>,
);

/// The faults of a query, for this version of its last stage and of the declarations that it reads and writes.
struct Reviewed {
    definition: Definition,
    declarations: Vec<Arc<String>>,
    faults: Arc<[Warning]>,
}

#[derive(Clone)]
pub(crate) struct Answer {
    pub(crate) at: Instant,
    pub(crate) definition: Definition,
    /// The partitions that have findings. None if the coordinator has not answered.
    pub(crate) findings: Option<Arc<[(TopicPartition, Findings)]>>,
    /// The note on the version of a materialized view. Other processors have none.
    pub(crate) note: Option<Arc<VersionNote>>,
}

impl RecentFindings {
    /// Call this after a commit with new findings.
    pub(crate) fn forget(&self, name: &ProcessorName) {
        self.0.lock().remove(name);
    }

    /// Why the result of a query can be wrong. It is empty unless the processor is the query's last stage.
    pub(crate) async fn earlier_faults(&self, image: &Image, definition: &Definition) -> Arc<[Warning]> {
        let Some(query) = definition.image.spec.sql.query.as_ref().filter(|query| *query.name() == definition.name)
        else {
            return Arc::default();
        };
        // Today's planner plans the text of a view again at each start.
        if definition.image.spec.view().is_some() {
            return Arc::default();
        }
        let names = query.reads.iter().chain([&query.writes]);
        let declarations: Vec<_> = names.filter_map(|name| image.declarations.get(name).cloned()).collect();
        if let Some(known) = self.1.lock().get(&definition.name)
            && known.definition.is_same_except_positions(definition)
            && known.declarations == declarations
        {
            return known.faults.clone();
        }
        let own_image = image.clone();
        let query = query.clone();
        let planned =
            run_for(&definition.image.owner, CpuWork::Parse, usize::MAX, move || stored_faults(&own_image, &query));
        let faults: Arc<[Warning]> = planned.await.into();
        let mut all = self.1.lock();
        all.retain(|name, _| image.processors.contains_key(name));
        all.insert(
            definition.name.clone(),
            Reviewed { definition: definition.clone(), declarations, faults: faults.clone() },
        );
        faults
    }
}
