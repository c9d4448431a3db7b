//! The lag of processors with its forecast. Both come from the positions in a processor's group, as those of any other
//! group do.

use levada_engine::{Forecast, Lag, Reading};
use levada_metadata::Image;
use levada_model::{GroupName, ProcessorName, Rate, TopicId};

use crate::registry::processors::Processors;
use crate::types::{ProcessorInfo, ProcessorState};

impl Processors {
    pub(crate) async fn forecast(&self, info: &ProcessorInfo) -> Forecast {
        if info.tasks.is_empty() {
            return Forecast::UNAVAILABLE;
        }
        if info.tasks.iter().all(|task| task.lag == 0) {
            return Forecast::KEEPS_UP;
        }
        let inputs = inputs(&self.engine.image(), &info.name);
        let is_running = info.state == ProcessorState::Running;
        let group = GroupName::of_processor(&info.name);
        let forecast = self.engine.forecast(&group, &|reading| select(reading, &inputs, is_running)).await;
        // After a reset or a restore, the group gets the new positions only when the processor runs.
        if is_running { forecast } else { Forecast { catch_up_ms: None, ..forecast } }
    }

    /// The processors whose group this node coordinates.
    pub(crate) async fn lags_here(&self) -> Vec<(ProcessorName, Lag)> {
        let image = self.engine.image();
        let mut names = Vec::new();
        let mut readers = Vec::new();
        for (name, processor) in &image.processors {
            if let Some(mut readings) = self.engine.readings_here(&GroupName::of_processor(name)) {
                let inputs = inputs(&image, name);
                readings.retain_mut(|reading| select(reading, &inputs, !processor.paused));
                names.push(name.clone());
                readers.push(readings);
            }
        }
        names.into_iter().zip(self.engine.lags(&readers).await).collect()
    }
}

/// The sources of a processor, and the topic of its regrouped records.
fn inputs(image: &Image, name: &ProcessorName) -> Vec<TopicId> {
    let sources = image.processors.get(name).into_iter().flat_map(|processor| &processor.spec.sources);
    let regrouped = image.states.get(name).and_then(|state| state.layout.groups);
    sources.filter_map(|source| Some(image.topics.get(&source.topic)?.id)).chain(regrouped).collect()
}

/// The group also has the positions in earlier sources. A stop that is known needs no measuring.
fn select(reading: &mut Reading, inputs: &[TopicId], is_running: bool) -> bool {
    if !is_running {
        reading.rate = Some(Rate::STOPPED);
    }
    inputs.contains(&reading.at.topic)
}
