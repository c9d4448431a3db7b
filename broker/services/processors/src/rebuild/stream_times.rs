//! Brings a shadow to the stream time of the processor that it replaces. Idle time may have closed windows there that
//! no record closes, and the rebuild would delete their rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_metadata::Image;
use levada_model::{CollectTree, PartitionIndex, ProcessorName, Timestamp};

use crate::definition::Definition;
use crate::error::ProcessorError;
use crate::kinds::properties::StreamTime;
use crate::kinds::properties_of;
use crate::registry::processors::Processors;
use crate::registry::runner_notices::{Notice, NotifyRunner};
use crate::state::progress::Report;

/// The stream times of an old processor at one moment, for its shadow.
pub(super) struct OldTimes {
    shadow: Definition,
    is_shared: bool,
    times: BTreeMap<PartitionIndex, Timestamp>,
}

impl OldTimes {
    /// Returns `None` unless both processors have rows that wait for stream time.
    pub(super) async fn read(
        processors: &Processors,
        image: &Image,
        [old, shadow]: [&ProcessorName; 2],
    ) -> Result<Option<Self>, ProcessorError> {
        let [old, shadow] = [old, shadow].map(|name| {
            let definition = Definition::find(image, name)?;
            let stream_time = properties_of(&definition.image.spec)?.stream_time;
            stream_time.gives_rows().then_some((definition, stream_time))
        });
        let Some(((old, _), (shadow, stream_time))) = old.zip(shadow) else { return Ok(None) };
        let now = processors.engine.now();
        let reports = operator_reports(processors, &old).await?;
        let times = reports.iter().filter_map(|(task, report)| Some((*task, report.position?.stream_time?.min(now))));
        Ok(Some(Self { shadow, is_shared: stream_time == StreamTime::Shared, times: times.collect_tree() }))
    }

    /// The tasks of the shadow that have waiting rows and are behind, each with the time that it must reach.
    pub(super) async fn missing(
        &self,
        processors: &Processors,
    ) -> Result<Vec<(PartitionIndex, Timestamp)>, ProcessorError> {
        let reports = operator_reports(processors, &self.shadow).await?;
        let behind = reports.into_iter().filter_map(|(task, report)| {
            let time = if self.is_shared { self.times.values().max() } else { self.times.get(&task) };
            (report.pending_from.is_some() && report.position?.stream_time < time.copied()).then_some((task, *time?))
        });
        Ok(behind.collect())
    }

    /// Tells the tasks their times. They must have read all that the old processor had read.
    pub(super) async fn send(
        &self,
        processors: &Arc<Processors>,
        times: Vec<(PartitionIndex, Timestamp)>,
    ) -> Result<(), ProcessorError> {
        let call = NotifyRunner { name: self.shadow.name.clone(), notice: Notice::ReachTimes(times) };
        call.deliver(&processors.engine).await?;
        Ok(processors.serve_notice(call).await?)
    }
}

async fn operator_reports(
    processors: &Processors,
    definition: &Definition,
) -> Result<Vec<(PartitionIndex, Report)>, ProcessorError> {
    let input = definition.state.as_ref().map(|state| state.layout.input());
    let reports = processors.committed_reports(definition, processors.gather(definition).await.reports).await?;
    let of_operators = reports.into_iter().filter(|(topic, ..)| Some(topic.id()) == input);
    Ok(of_operators.map(|(_, partition, report)| (partition.index(), report)).collect())
}
