//! Topics that have both a record and the copy that a redrive has stored. Not here: the flaws of the stored results
//! that count both (`changes::flaws`).

use levada_api::ProcessorTask;
use levada_engine::{EngineHandle, Topic};
use levada_metadata::{Image, ProcessorSpec};
use levada_model::{Offset, TopicName, Warning, WarningCode};

use crate::kinds::kind_of;

/// The warning for a query that is not stored, and [adds the records](adds_records) of a topic.
pub fn repeat_warning(engine: &EngineHandle, name: &TopicName) -> Option<Warning> {
    let topic = engine.topic(name)?;
    has_both_copies(&engine.image(), &topic, &[]).then(|| {
        let effect =
            format!("this query may count records twice, because a redrive has stored them in {name} a second time");
        Warning::new(WarningCode::Redriven, format!("to accept that, run levada dlq accept {name}")).about(name, effect)
    })
}

/// Whether a second copy of a record changes an aggregate of the document, as it changes a sum, but no maximum.
pub fn adds_records(spec: &ProcessorSpec) -> bool {
    kind_of(spec).is_some_and(|kind| kind.adds_records())
}

/// Whether a reader that begins at `starts`, or else at the log start, may get both copies.
pub(crate) fn has_both_copies(image: &Image, topic: &Topic, starts: &[ProcessorTask]) -> bool {
    let state = topic.state_full();
    image.repeated_ends(topic.name()).iter().any(|(index, end)| {
        let task = starts.iter().find(|task| task.topic == topic.name().as_str() && task.partition == index.0);
        let first = Offset(task.map_or(0, |task| task.position));
        state.partition(*index).is_some_and(|partition| partition.log_start().max(first) < *end)
    })
}
