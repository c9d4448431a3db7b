//! Requests and results of dry runs.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use levada_api::{DryRunFailure, DryRunLateRecord, ExplainedRecord, RulesByTopic};
use levada_extension::{LogLevel, LogLine, ModuleCallError, ModuleWorld, Verdict};
use levada_metadata::{ProcessorSpec, StartPosition};
use levada_model::limits::{
    DRY_RUN_EVENTS_MAX, DRY_RUN_INSTRUCTIONS_MAX, DRY_RUN_OUTPUT_BYTES_MAX, DRY_RUN_STATE_BYTES_MAX,
};
use levada_model::{
    CollectTree, ModuleDigest, ModuleName, Offset, PartitionIndex, ProcessorName, Record, SchemaId, Timestamp,
    TopicName,
};
use levada_streams::StateEntry;

use super::assignor::AssignorGroup;

/// A dry run of a module.
#[derive(Clone, Debug)]
pub struct DryRun {
    pub world: ModuleWorld,
    /// The version; none: the active one.
    pub version: Option<u32>,
    /// A script that is not stored, in place of the active version. The caller must be allowed to upload it.
    pub script: Option<String>,
    /// The module's config as JSON text.
    pub config: String,
    pub input: DryRunInput,
    /// A version to compare with.
    pub compare_with: Option<u32>,
    /// The number of partitions, for a partitioner; none: that of the topic, or 12.
    pub partition_count: Option<u32>,
}

/// The input of a dry run.
#[derive(Clone, Debug)]
pub enum DryRunInput {
    Records(Vec<(Timestamp, Record)>),
    Topic {
        topic: TopicName,
        /// Where to begin in each partition.
        from: StartPosition,
        /// The maximum number of records.
        max_records: usize,
    },
    /// A [group](Self::group), for an assignor.
    Group(AssignorGroup),
}

/// The result of a dry run of a module.
#[derive(Clone, Debug)]
pub struct DryRunReport {
    /// The number of records or members.
    pub inputs: usize,
    /// The records, in the order of the outputs.
    pub records: Vec<DryRunRecord>,
    /// The results of the version.
    pub tried: DryRunSide,
    /// The results of the version that it was compared with.
    pub compared: Option<DryRunSide>,
    /// The indexes of the records or members for which both differ.
    pub differences: Vec<usize>,
}

/// A record of a dry run.
#[derive(Clone, Debug, PartialEq)]
pub struct DryRunRecord {
    /// The record's partition and offset, if it is stored.
    pub position: Option<(PartitionIndex, Offset)>,
    pub timestamp: Timestamp,
    pub record: Record,
}

/// The results of one version.
#[derive(Clone, Debug)]
pub struct DryRunSide {
    pub version: u32,
    /// The results for all records except those in `faults`, or an error if there is no result at all.
    pub output: Result<DryRunOutput, ModuleCallError>,
    /// The indexes of the records on which it fails, ascending, and why.
    pub faults: Vec<(usize, ModuleCallError)>,
    pub logs: Vec<LogLine>,
    /// Instructions; always the same.
    pub instructions: u64,
    /// The peak memory of an instance.
    pub memory_peak_bytes: u64,
    /// The time that it took.
    pub elapsed: Duration,
}

impl DryRunSide {
    /// The indexes of the records on which the module does not fail, in order. Its results are for these. `records` is
    /// the number of all.
    pub fn answered(&self, records: usize) -> impl Iterator<Item = usize> {
        let failed = self.faults.iter().map(|(index, _)| *index).collect_tree::<BTreeSet<_>>();
        (0..records).filter(move |index| !failed.contains(index))
    }
}

/// The results of a module.
#[derive(Clone, Debug, PartialEq)]
pub enum DryRunOutput {
    /// A transform's verdict for each record.
    Verdicts(Vec<Verdict>),
    /// The partitions that an assignor gives to each member.
    Assignment(Vec<Vec<(TopicName, PartitionIndex)>>),
    /// The partitions that a partitioner has chosen.
    Partitions(Vec<PartitionIndex>),
    /// An aggregator's value over all records with the same key, by key.
    Values(Vec<(Option<Bytes>, Option<Bytes>)>),
}

/// A limit at which a dry run ends early. Its text has the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DryRunLimit {
    #[error("the output exceeds a dry run's limit of {} bytes; try fewer records", DRY_RUN_OUTPUT_BYTES_MAX)]
    Output,
    #[error("the state exceeds a dry run's limit of {} bytes; try fewer records", DRY_RUN_STATE_BYTES_MAX)]
    State,
    #[error(
        "the records and timers exceed a dry run's limit of {}; try fewer records, or an earlier until",
        DRY_RUN_EVENTS_MAX
    )]
    Events,
    #[error(
        "the module's calls together exceed a dry run's limit of {} instructions, which applies only to dry runs; \
         try fewer records",
        DRY_RUN_INSTRUCTIONS_MAX
    )]
    Instructions,
}

/// The result of a dry run of a processor.
#[derive(Clone, Debug, Default)]
pub struct ProcessorDryRun {
    /// The records that the sink and the outputs would get. In a comparison, only those that differ.
    pub rows: Vec<DryRunRow>,
    /// Records and timers that failed.
    pub failed: Vec<DryRunFailure>,
    /// Records that were read.
    pub records_in: u64,
    /// How often a record was late for a window.
    pub dropped_late: u64,
    /// The records that were late for a window.
    pub late: Vec<DryRunLateRecord>,
    /// The highest stream time of all tasks at the end.
    pub stream_time: Option<Timestamp>,
    /// Records without a valid time or a group key.
    pub skipped: u64,
    /// Why records are not used, as a running processor would report it.
    pub warning: Option<String>,
    /// The rows that differ in a comparison, paired with those of the other definition. A window's last row counts.
    pub differences: Option<Vec<(Option<DryRunRow>, Option<DryRunRow>)>>,
    /// Whether the dry run ended at a limit.
    pub truncated: bool,
    /// The keys of a stateful module at the end; none in a comparison, and after a limit.
    pub state: Option<Vec<StateEntry>>,
    /// The last lines of each module.
    pub logs: Vec<(ModuleName, LogLevel, String)>,
    /// The outputs that a stateful module has named, and that the document lacks.
    pub missing_outputs: BTreeSet<String>,
}

/// A record that a processor would write.
#[derive(Clone, Debug, PartialEq)]
pub struct DryRunRow {
    /// The sink, or an output.
    pub topic: TopicName,
    /// The topic of its input.
    pub source: TopicName,
    /// The partition of the input that caused the row. A timer and a closed window use the last input that was read.
    pub partition: PartitionIndex,
    /// The offset of that input.
    pub offset: Offset,
    /// The row's own time.
    pub timestamp: Timestamp,
    /// The record, with the bytes that its topic would store.
    pub record: Record,
    /// The decoded key and value, if they would be stored with a schema.
    pub decoded: [Option<Box<DecodedText>>; 2],
}

/// What a key or a value with a schema decodes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedText {
    /// JSON, or the bare string of a key.
    pub text: Bytes,
    pub id: SchemaId,
    /// The full name of the Protobuf message.
    pub message: Option<String>,
}

impl DryRunRow {
    /// The size of its record, with the decoded text.
    pub fn size_bytes(&self) -> usize {
        self.record.size_bytes() + self.decoded.iter().flatten().map(|part| part.text.len()).sum::<usize>()
    }
}

/// The other document in a dry run of a processor.
#[derive(Clone, Debug)]
pub enum CompareWith {
    /// The current definition of this processor.
    Active(ProcessorName),
    Document(Box<ProcessorSpec>),
    /// The tried definition with the current rules. The dry run itself applies these changes to the rules.
    RulesBefore(RulesByTopic),
}

/// The records and modules that made the value of a window.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// The committed window.
    pub entry: StateEntry,
    /// The value that the records give now, as JSON text.
    pub recomputed: Option<Bytes>,
    /// Whether both values are equal; none if not all records were read.
    pub matches: Option<bool>,
    /// The window's records, in the order in which they were processed.
    pub records: Vec<ExplainedRecord>,
    /// The oldest first.
    pub modules: Vec<(ModuleName, ModuleDigest)>,
    /// Whether a limit cut the list of records.
    pub truncated: bool,
    /// Whether some of the records are deleted.
    pub expired: bool,
}
