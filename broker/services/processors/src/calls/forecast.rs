//! The lag of processors with its forecast. Both come from the positions in a processor's group, as those of any other
//! group do.

use std::collections::BTreeSet;

use levada_engine::{Forecast, Lag, Reading, ReadingOrigin};
use levada_extension::TopicPartition;
use levada_metadata::{Image, StartPosition};
use levada_model::{CollectTree, GroupName, Offset, ProcessorName, Rate, TopicId};
use levada_threads::boxed;

use crate::service::ProcessorService;
use crate::types::{ProcessorInfo, ProcessorState};

impl ProcessorService {
    /// What becomes of the lag in a description. It asks other nodes only if there is a lag, and waits for two seconds
    /// at most.
    #[boxed]
    pub async fn processor_forecast(&self, info: &ProcessorInfo) -> Forecast {
        if info.tasks.is_empty() {
            return Forecast::UNAVAILABLE;
        }
        if info.tasks.iter().all(|task| task.lag == 0) {
            return Forecast::KEEPS_UP;
        }
        let image = self.engine.image();
        let is_running = info.state == ProcessorState::Running;
        let group = GroupName::of_processor(&info.name);
        let groups = self.engine.groups();
        let forecast =
            groups.forecast(&group, &|readings| self.complete_readings(&image, &info.name, is_running, readings)).await;
        // After a reset or a restore, the group gets the new positions only when the processor runs.
        if is_running { forecast } else { Forecast { catch_up_ms: None, ..forecast } }
    }

    /// The lags of the processors whose group this node coordinates, for metrics. It asks each leader once, and waits
    /// for a second at most.
    #[boxed]
    pub async fn processor_lags(&self) -> Vec<(ProcessorName, Lag)> {
        let image = self.engine.image();
        let mut names = Vec::new();
        let mut readers = Vec::new();
        for (name, processor) in &image.processors {
            if let Some(mut readings) = self.engine.groups().readings_here(&GroupName::of_processor(name)) {
                self.complete_readings(&image, name, !processor.paused, &mut readings);
                names.push(name.clone());
                readers.push(readings);
            }
        }
        names.into_iter().zip(self.engine.groups().lags(&readers).await).collect()
    }

    /// Turns the readings of a processor's group into those of its inputs. The group also has the positions in earlier
    /// sources, and lacks those in partitions that no task has begun yet.
    fn complete_readings(&self, image: &Image, name: &ProcessorName, is_running: bool, readings: &mut Vec<Reading>) {
        let inputs = inputs(image, name);
        readings.retain(|reading| inputs.contains(&reading.at.topic));
        // A stop that is known needs no measuring.
        if !is_running {
            readings.iter_mut().for_each(|reading| reading.rate = Some(Rate::STOPPED));
        }
        let committed: BTreeSet<_> = readings.iter().map(|reading| reading.at).collect_tree();
        for source in image.processors.get(name).into_iter().flat_map(|processor| &processor.spec.sources) {
            let Some(topic) = self.engine.topic(&source.topic) else { continue };
            // A partition that is added later is read from its start.
            let has_begun = committed.iter().any(|at| at.topic == topic.id());
            let is_known = has_begun || source.start == StartPosition::Earliest;
            let origin = if is_known { ReadingOrigin::Start } else { ReadingOrigin::UnknownStart };
            for partition in topic.state_full().partitions() {
                let at = TopicPartition { topic: topic.id(), partition: partition.index() };
                if !committed.contains(&at) {
                    readings.push(Reading { at, next: Offset(0), rate: Some(Rate::STOPPED), origin });
                }
            }
        }
    }
}

/// The sources of a processor, and the topic of its repartitioned records.
fn inputs(image: &Image, name: &ProcessorName) -> Vec<TopicId> {
    let sources = image.processors.get(name).into_iter().flat_map(|processor| &processor.spec.sources);
    let repartitioned = image.states.get(name).and_then(|state| state.layout.groups);
    sources.filter_map(|source| Some(image.topics.get(&source.topic)?.id)).chain(repartitioned).collect()
}
