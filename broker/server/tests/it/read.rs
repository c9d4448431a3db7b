//! Reads: of a partition, of a topic, as events, of one record, and with damaged records.

mod cursors;
mod feed;
mod gaps;
mod partition;
mod record;
mod topic;
mod volume;
