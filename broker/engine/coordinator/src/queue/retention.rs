//! Which records a queue keeps from retention, so that a delay never costs a job.
//!
//! Not here: how the leaders of the partitions learn of it (the engine).

use levada_extension::TopicPartition;
use levada_model::{Offset, Tick, limits};

use super::Queue;
use crate::timers::after;

impl Queue {
    /// For each partition that the queue holds, the first offset that retention must keep.
    ///
    /// With `delay.header`, each record that the queue has not read yet may be delayed, so all unfinished records stay.
    /// Another queue holds only for its retries, and for a limited time: otherwise a forgotten queue would fill the
    /// disk.
    pub(crate) fn retention_holds(&self, now: Tick) -> impl Iterator<Item = (TopicPartition, Offset)> {
        self.positions.iter().filter(|(_, position)| !position.is_absent).filter_map(move |(partition, position)| {
            if self.config().delay_header.is_some() {
                return Some((*partition, self.oldest(*partition, position)));
            }
            let delays = self.runs.past_delays(*partition)?;
            let oldest = self.oldest(*partition, position);
            let is_held = oldest < delays.end_offset && now < after(delays.end, limits::QUEUE_RETRY_HOLD_MS);
            is_held.then_some((*partition, oldest))
        })
    }
}
