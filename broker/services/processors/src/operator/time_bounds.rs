//! How far a record advances stream time. One fast clock must not make the records of other senders late, so a record
//! advances stream time no further than to its arrival.
//!
//! A new record has arrived at about the present. For a record of a *replay*, the log has only its timestamp. With
//! `LogAppendTime`, that is the arrival. Any other timestamp may be a producer's own, and far too old, so it bounds
//! stream time only until the replay ends.

use levada_engine::EngineHandle;
use levada_metadata::ProcessorSpec;
use levada_model::{Offset, Timestamp, TimestampType};

use crate::steps::outcome::Output;

/// The bounds for the records of one partition.
#[derive(Clone, Copy)]
pub(crate) struct TimeBounds {
    pub(crate) present: Timestamp,
    pub(crate) has_append_times: bool,
    /// The records before this offset are a replay.
    pub(crate) replay_end: Offset,
}

impl TimeBounds {
    /// Each record advances stream time to its event time.
    pub(crate) const NONE: Self = Self { present: Timestamp(i64::MAX), has_append_times: false, replay_end: Offset(0) };

    /// The time to which an output advances stream time at once.
    pub(crate) fn advances_to(self, output: &Output) -> Timestamp {
        self.arrival_before_time(output).unwrap_or(output.timestamp).min(self.present)
    }

    /// The time to which an output has advanced stream time when the replay has ended.
    pub(crate) fn reaches(self, output: &Output) -> Timestamp {
        if self.has_append_times { self.advances_to(output) } else { output.timestamp.min(self.present) }
    }

    /// The timestamp that stands for an output's arrival, if its event time is later. For a repartitioned record, the
    /// repartition task has decided that.
    pub(crate) fn arrival_before_time(self, output: &Output) -> Option<Timestamp> {
        if output.origin.is_some() {
            return output.noted_arrival();
        }
        self.arrival_before(output.timestamp, output.offset, output.stored_at)
    }

    /// Like [`advances_to`](Self::advances_to), for a record of a source that has no output.
    pub(crate) fn limit(self, time: Timestamp, offset: Offset, stored_at: Timestamp) -> Timestamp {
        self.arrival_before(time, offset, stored_at).unwrap_or(time).min(self.present)
    }

    fn arrival_before(self, time: Timestamp, offset: Offset, stored_at: Timestamp) -> Option<Timestamp> {
        let is_arrival = self.has_append_times || offset < self.replay_end;
        // A record of a Kafka producer can have no timestamp, which is -1.
        (is_arrival && (Timestamp(0)..time).contains(&stored_at)).then_some(stored_at)
    }
}

/// Whether the broker gives the timestamps of all sources.
pub(crate) fn has_append_times(engine: &EngineHandle, spec: &ProcessorSpec) -> bool {
    spec.sources.iter().all(|source| {
        let topic = engine.topic(&source.topic);
        topic.is_some_and(|topic| topic.state().config.timestamp_type == TimestampType::LogAppendTime)
    })
}

#[cfg(test)]
mod tests {
    use levada_model::Record;

    use super::*;

    #[test]
    fn a_timestamp_bounds_stream_time_for_good_only_if_the_broker_gave_it() {
        for (stored_at, has_append_times, replay_end, expected) in [
            (100, true, 0, [100, 100]),
            (100, false, 1, [100, 400]),
            (100, false, 0, [400, 400]),
            (-1, false, 1, [400, 400]),
        ] {
            let output = Output::new(Offset(0), Timestamp(500), Record::default());
            let output = Output { stored_at: Timestamp(stored_at), ..output };
            let bounds = TimeBounds { present: Timestamp(400), has_append_times, replay_end: Offset(replay_end) };
            assert_eq!([bounds.advances_to(&output).0, bounds.reaches(&output).0], expected);
        }
    }
}
