//! What a processor reports from all its nodes: its description, warnings and windows. Nothing here changes a
//! processor.

pub(crate) mod description;
pub(crate) mod double_counts;
pub(crate) mod repeated_records;
pub(crate) mod result_warnings;
pub(crate) mod stalls;
pub(crate) mod state_reads;
pub(crate) mod writers;
