//! Reports to the metadata how far the processors have read their tables, so that compaction can go on behind them. The
//! controller does it for all processors, because each report is a command of the metadata.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_engine::split_reset_epoch;
use levada_extension::TopicPartition;
use levada_metadata::{Command, Image, ReadPositions};
use levada_model::{GroupName, Offset, TopicId};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};

use super::processors::Processors;
use crate::definition::Definition;
use crate::error::ProcessorError;

const REPORT_INTERVAL: Duration = Duration::from_mins(1);

impl Processors {
    /// Starts the reports when the cluster has its first processor.
    pub(crate) fn follow_read_positions(self: &Arc<Self>) {
        let mut registry = self.registry.lock();
        if let Ok(runtime) = Handle::try_current()
            && !registry.reports_read_positions
            && !self.engine.image().processors.is_empty()
        {
            registry.reports_read_positions = true;
            runtime.spawn(Box::pin(report_regularly(Arc::downgrade(self))));
        }
    }

    async fn report_read_positions(self: &Arc<Self>, image: &Image) -> Result<(), ProcessorError> {
        let mut readers = BTreeMap::<TopicId, Vec<ReadPositions>>::new();
        for (name, processor) in image.processors.iter() {
            let tables = image.tables_read_by(name, &processor.spec).filter_map(|(_, table)| image.topics.get(&table));
            let tables: Vec<_> = tables.filter(|table| table.is_compacted()).collect();
            if tables.is_empty() {
                continue;
            }
            let reset_epoch = Definition::get(image, name)?.reset_epoch();
            let mut committed = self.engine.positions(&GroupName::of_processor(name)).await?;
            committed.retain(|_, position| split_reset_epoch(position).1 == reset_epoch);
            for table in tables {
                let offsets = table.rows().map(|(partition, _)| {
                    committed
                        .get(&TopicPartition { topic: table.id, partition })
                        .map_or(Offset(0), |position| position.offset)
                });
                let positions = ReadPositions { processor: name.clone(), reset_epoch, offsets: offsets.collect() };
                readers.entry(table.id).or_default().push(positions);
            }
        }
        let changed = image.topics.values().filter_map(|topic| {
            let new = readers.remove(&topic.id).unwrap_or_default();
            (new != topic.readers).then_some((topic.id, new))
        });
        let changed: Vec<_> = changed.collect();
        if changed.is_empty() { Ok(()) } else { self.propose(Command::NoteReadPositions(changed)).await }
    }
}

async fn report_regularly(processors: Weak<Processors>) {
    loop {
        sleep_until(Instant::now() + REPORT_INTERVAL).await;
        let Some(processors) = processors.upgrade().filter(|processors| !processors.engine.is_closing()) else {
            return;
        };
        let image = processors.engine.image();
        if processors.engine.is_controller()
            && image.nodes.is_upgraded()
            && let Err(error) = processors.report_read_positions(&image).await
        {
            tracing::debug!(%error, "the positions of processors in their tables were not reported");
        }
    }
}
