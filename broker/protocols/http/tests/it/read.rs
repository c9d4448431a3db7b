//! Reads: of a partition, of a topic, as events, of one record, with damaged records, and as a principal with a login
//! and quotas.

mod cursors;
mod feed;
mod gaps;
mod logins;
mod max_bytes;
mod partition;
mod quotas;
mod record;
mod topic;
pub(crate) mod users;
mod viewers;
mod volume;
