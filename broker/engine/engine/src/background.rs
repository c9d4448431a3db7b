//! The tasks that work on logs without a call: uploads to the tier, compaction, the audit topic, and maintenance such
//! as retention.
//!
//! Not here: the tasks that control the cluster (`cluster`).

pub(crate) mod audit_topic;
pub(crate) mod compaction;
pub(crate) mod maintenance;
pub(crate) mod tier;
