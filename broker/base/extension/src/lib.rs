//! The extension points of the broker as traits. Each has a native implementation, and checks for all results. This
//! crate also has the layouts of the calls to modules.
//!
//! Not here: I/O and WebAssembly (the module host), and the conformance suites (`levada_fake_host`).

mod aggregator;
mod assignor;
mod call;
mod digits;
mod exception;
mod layout;
mod module;
mod partitioner;
mod seed;
mod stateful;
mod transform;

pub use aggregator::{
    Aggregator, BorrowedCalls, BorrowedGroup, Entries, EntryAggregator, EntrySet, FoldStep, Group, GroupWindow, Groups,
    NativeAggregator, OrderedCall, OrderedRows, OrderedState, RangeFold, RowChange, VisitEntry, merge_into_ranges,
};
pub use assignor::{
    Assignment, AssignmentError, Assignor, AssignorError, AssignorInput, AssignorMember, AssignorPartition,
    AssignorTopic, NATIVE_ASSIGNORS, NativeAssignor, TopicPartition, check_assignment, native_assignor,
    read_assignment,
};
pub use call::{
    CallBatch, CallHeader, CallRecord, CallRecords, CallSection, Fields, MalformedRecord, ModuleCallError, Moment,
    SectionWriter, StopCause,
};
pub use digits::{NumberTypes, Restoration, has_large_number};
pub use exception::{Exception, WithExceptions};
pub use layout::{
    JsonFormError, KeyRecord, Keys, LAYOUT_VERSION, ModuleResultError, ModuleResultLimits, check_verdicts,
    decode_accumulators, decode_json_verdicts, decode_reactions, decode_states, decode_values, decode_verdicts,
    encode_events, encode_json, encode_states,
};
pub use levada_model::json::{JsonPointer, JsonPointerError, JsonPointers};
pub use module::{
    HostUsage, LogLevel, LogLine, LogPage, ModuleBusy, ModuleCaller, ModuleConfigError, ModuleDescription,
    ModuleDigest, ModuleDigestError, ModuleHost, ModuleJob, ModuleLoadError, ModuleStats, ModuleTimeLimits,
    ModuleVersion, ModuleWork, ModuleWorld, Script,
};
pub use partitioner::{Murmur2, Partitioner, PartitionerError, check_partitions, murmur2, partition_of_key};
pub use seed::Seed;
pub use stateful::{
    Event, EventRecord, Events, Reaction, Stateful, StatefulAggregator, TopicAliases, Update, check_reactions,
};
pub use transform::{
    EmittedPart, EmittedRecord, JsonFilter, JsonMap, JsonMapError, JsonTest, MappedValue, OutputRoom, Transform,
    Verdict, Verdicts, check_outputs, is_json_number,
};
