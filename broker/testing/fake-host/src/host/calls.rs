//! What a transform, a partitioner, an aggregator and an assignor do in a call. That depends on the module's document,
//! its config and the text of the records.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use bytes::{Buf, Bytes};
use levada_extension::{
    Aggregator, Assignment, Assignor, AssignorError, AssignorInput, CallBatch, EmittedPart, EmittedRecord, Groups,
    Keys, LogLevel, LogLine, ModuleCallError, NativeAssignor, Partitioner, StopCause, TopicPartition, Transform,
    Verdict, Verdicts, WithExceptions,
};
use levada_model::{PartitionIndex, Timestamp, cancellation_point_now, pause_point};
use serde_json::{Value, json};

use super::{CPU, Configured, THREAD, state_version, stopped};

impl Configured {
    /// Counts a call, which must run on a thread of the host.
    pub(super) fn called(&self, records: usize) {
        assert_eq!(thread::current().name(), Some(THREAD), "modules run only on threads of the host");
        cancellation_point_now();
        self.host.0.calls.lock().push(records);
        // Only with `ms_a_call` does a call take real time.
        for _ in 0..self.document["ms_a_call"].as_u64().unwrap_or(0) {
            thread::park_timeout(Duration::from_millis(1));
            pause_point();
        }
        // The config `us_a_record` sets the time for each record.
        let micros = self.document["us_a_record"].as_u64().unwrap_or(0);
        CPU.set(CPU.get() + Duration::from_micros(micros * records as u64));
        {
            let mut journal = self.journal.lock();
            journal.stats.calls += 1;
            journal.stats.records += records as u64;
            // The config `counter` names an own counter for the records.
            if let Some(name) = self.document["counter"].as_str() {
                *journal.stats.counters.entry(name.to_owned()).or_default() += records as u64;
            }
            // The config `instructions_a_record` sets what a dry run counts.
            let instructions = self.document["instructions_a_record"].as_u64().unwrap_or(10) * records as u64;
            journal.stats.instructions = journal.stats.instructions.map(|count| count + instructions);
            let number = journal.lines.len() as u64;
            let message = format!("called with {records}");
            journal.lines.push(LogLine { number, time: Timestamp(0), level: LogLevel::Info, message });
        }
        if self.document["gated"] == json!(true) {
            self.host.pass_gate();
        }
    }

    pub(super) fn check_deadline(&self, records: usize) -> Result<(), ModuleCallError> {
        if self.document["deadline_above"].as_u64().is_some_and(|max| records as u64 > max) {
            return Err(stopped(StopCause::Deadline, "it took too long"));
        }
        Ok(())
    }

    fn judge(&self, value: &str) -> Result<Verdict, ModuleCallError> {
        if value.contains("trap") {
            return Err(stopped(StopCause::Trap, "it trapped"));
        }
        if self.document["traps_on"].as_str().is_some_and(|text| value.contains(text)) {
            return Err(stopped(StopCause::Trap, &format!("it trapped on {value}")));
        }
        let trips = &self.host.0.trips;
        if value.contains("flaky")
            && trips.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok()
        {
            return Err(stopped(StopCause::Trap, "it trapped this time"));
        }
        if value.contains("deadline") {
            return Err(stopped(StopCause::Deadline, "it took too long"));
        }
        if value.contains("huge") {
            return Err(ModuleCallError::TooLarge { bytes: value.len(), bytes_max: 1 });
        }
        if value.contains("wrong-answer") {
            let fault = levada_extension::PartitionerError::Length { expected: 1, got: 0 };
            return Err(fault.into());
        }
        let drops = self.config["drop"].as_str().unwrap_or("drop");
        Ok(if value.contains("reject") {
            Verdict::Reject(format!("{value} is not for us"))
        } else if value.contains(drops) {
            Verdict::Drop
        } else if let Some(output) = value.strip_prefix("also to ") {
            let named = EmittedRecord { to: Some(output.to_owned()), ..EmittedRecord::default() };
            Verdict::Emit(vec![named, emitted("copy".to_owned())])
        } else if value.contains("twice") {
            Verdict::Emit(vec![emitted(format!("{value}/1")), emitted(format!("{value}/2"))])
        } else if let Some(count) = self.document["emits"].as_u64() {
            Verdict::Emit((0..count).map(|_| emitted(value.to_owned())).collect())
        } else if self.document["upper"] == json!(true) {
            Verdict::Emit(vec![emitted(value.to_uppercase())])
        } else {
            Verdict::Pass
        })
    }
}

fn emitted(value: String) -> EmittedRecord {
    let value = EmittedPart::Given(Some(Bytes::from(value)));
    EmittedRecord { value, ..EmittedRecord::default() }
}

impl Transform for Configured {
    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
        self.called(batch.record_count());
        if let Some(max) = self.document["records_max"].as_u64()
            && batch.record_count() as u64 > max
        {
            return Err(ModuleCallError::TooLarge { bytes: batch.record_count(), bytes_max: 1 });
        }
        self.check_deadline(batch.record_count())?;
        let mut verdicts = Vec::new();
        for record in batch.records() {
            let record = record?;
            let position = format!("{}/{}/{}", record.topic, record.partition, record.offset);
            verdicts.push(match record.value {
                Some(b"seed") => Verdict::Emit(vec![emitted(batch.moment.seed.to_string())]),
                Some(b"where") => Verdict::Emit(vec![emitted(position)]),
                value => self.judge(&String::from_utf8_lossy(value.unwrap_or_default()))?,
            });
        }
        let is_filter = verdicts.iter().all(|verdict| matches!(verdict, Verdict::Pass | Verdict::Drop));
        if !is_filter {
            return Ok(Verdicts::Each(verdicts));
        }
        let kept = (0..).zip(&verdicts).filter(|(_, verdict)| **verdict == Verdict::Pass).map(|(index, _)| index);
        Ok(Verdicts::Keep(kept.collect()))
    }
}

impl Partitioner for Configured {
    fn partition(&self, _: &[Option<&[u8]>], _: u32) -> Vec<PartitionIndex> {
        panic!("the engine calls a module with all declared fields");
    }

    fn place_each(
        &self,
        keys: &Keys<'_>,
        partition_count: u32,
    ) -> Result<WithExceptions<Vec<PartitionIndex>>, ModuleCallError> {
        self.called(keys.records.len());
        self.check_deadline(keys.records.len())?;
        if keys.records.iter().any(|record| record.key == Some(b"trap")) {
            return Err(stopped(StopCause::Trap, "it trapped"));
        }
        let partitions = keys.records.iter().map(|record| {
            let key_length = record.key.unwrap_or_default().len() as u64;
            let named = self.config["to"].as_u64().or(self.document["to"].as_u64());
            let partition = named.unwrap_or(key_length % u64::from(partition_count));
            PartitionIndex(u32::try_from(partition).expect("small"))
        });
        Ok(WithExceptions::none(partitions.collect()))
    }
}

/// Counts records. It traps on the values `trap` and `"trap"`, on a value `at TOPIC PARTITION OFFSET` in another place,
/// and on the result for the key `bad`. Its document may have `state_version`, `no_merge`, `no_remove` and
/// `migrate_fails`. A migration adds 100 to a count for each version, so that tests see it.
pub(super) struct Counting(pub(super) Arc<dyn Aggregator>, pub(super) Arc<Value>);

impl Aggregator for Counting {
    fn state_version(&self) -> u32 {
        state_version(&self.1)
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        for record in batch.records() {
            let record = record?;
            let position = format!("{} {} {}", record.topic, record.partition, record.offset);
            let named = record.value.and_then(|value| value.strip_prefix(b"at "));
            if matches!(record.value, Some(b"trap" | b"\"trap\""))
                || named.is_some_and(|named| named != position.as_bytes())
            {
                return Err(stopped(StopCause::Trap, "it trapped"));
            }
        }
        self.0.fold(groups, batch, each_record)
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        if groups.groups.iter().any(|group| group.key == "bad") {
            return Err(stopped(StopCause::Trap, "it trapped"));
        }
        self.0.result(groups)
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        if self.1["no_merge"] == json!(true) { Err(ModuleCallError::Unsupported) } else { self.0.merge(groups) }
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        if self.1["no_remove"] == json!(true) && !groups.groups.is_empty() {
            return Err(ModuleCallError::Unsupported);
        }
        self.0.subtract(groups, batch)
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        if self.1["migrate_fails"] == json!(true) {
            return Err(stopped(StopCause::Trap, "it trapped"));
        }
        let added = 100 * (i64::from(self.state_version()) - i64::from(from_version));
        let counts = groups.groups.iter().map(|group| group.accumulators[0].clone().get_u64_le());
        Ok(counts.map(|count| Bytes::copy_from_slice(&count.saturating_add_signed(added).to_le_bytes())).collect())
    }
}

impl Assignor for Configured {
    fn name(&self) -> &str {
        "module"
    }

    fn assign(&self, input: &AssignorInput) -> Result<Assignment, AssignorError> {
        self.called(input.members.len());
        if self.document["traps"] == json!(true) {
            return Err(AssignorError { reason: "it trapped".to_owned() });
        }
        // The instance `only` gets all partitions.
        if let Some(only) = self.config["only"].as_str() {
            let all = input.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|at| TopicPartition { topic: topic.topic, partition: at.partition })
            });
            let all: Vec<_> = all.collect();
            let instances = input.members.iter().map(|member| member.instance_id.as_ref());
            let is_chosen = instances.map(|instance| instance.is_some_and(|id| id.as_str() == only));
            return Ok(is_chosen.map(|is_chosen| if is_chosen { all.clone() } else { Vec::new() }).collect());
        }
        NativeAssignor::Range.assign(input)
    }
}
