//! Transactions: beginning one, adding offsets, listing the open ones, and single-request transactions.
//!
//! Not here: the records of a single-request transaction (`record_in` parses them), and the format of a transaction's
//! id, which only the broker reads.

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::groups::{GroupPartition, GroupPlace};
use crate::queues::TransactionAccept;
use crate::record_in::RecordIn;
use crate::strict::{objects, whole, whole_within};
use crate::word::words;

/// A request to begin a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"producer_id": 7, "producer_epoch": 0}))]
pub struct BeginTransaction {
    /// The producer id from `POST /v1/producers`, or from the response that ended the previous transaction.
    #[serde(deserialize_with = "whole")]
    #[schema(minimum = 0)]
    pub producer_id: i64,
    /// The producer epoch from the same response as `producer_id`. Each transaction has its own epoch.
    #[serde(deserialize_with = "epoch")]
    #[schema(minimum = 0, maximum = 32767)]
    pub producer_epoch: i16,
}

/// A transaction that has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BegunTransaction {
    /// The transaction's id, for use in the `Transaction` header and in paths.
    pub transaction: String,
}

/// Consumer group offsets to commit as part of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"group": "billing", "member_id": null, "offsets": [{"topic": "orders", "partition": 0, "offset": 10}]}))]
pub struct TransactionOffsets {
    /// The group.
    pub group: String,
    /// The member that read the records. Null is only allowed if the group has no members.
    #[serde(default)]
    pub member_id: Option<String>,
    /// The offset to read next, for each partition.
    #[serde(deserialize_with = "objects")]
    pub offsets: Vec<GroupPlace>,
}

/// Offsets that will be committed with a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PendingOffsets {
    /// The offsets from the request. They take effect when the transaction commits.
    pub pending: Vec<GroupPlace>,
}

/// A page of transactions that are open or ending, ordered by transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TransactionList {
    /// The transactions.
    pub transactions: Vec<OpenTransaction>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    /// Number of coordinators that could not be read. Their transactions are missing. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unread_coordinators: Option<u64>,
}

/// A transaction that is open or ending.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpenTransaction {
    /// The transactional id. Ids that begin with `__` belong to single-request transactions.
    pub transactional_id: String,
    /// The transaction's id.
    pub transaction: String,
    /// The id of its producer.
    pub producer_id: i64,
    /// The epoch of its producer.
    pub producer_epoch: i16,
    /// The transaction's state.
    pub state: TransactionState,
    /// When the transaction began, in milliseconds since 1970.
    pub started_at: i64,
    /// The transaction is aborted after this many milliseconds.
    pub timeout_ms: u64,
    /// The partitions that the transaction may have written to, excluding deleted topics; at most 100.
    pub partitions: Vec<GroupPartition>,
    /// The total number of partitions, if `partitions` is truncated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_count: Option<u64>,
    /// The groups whose offsets the transaction will commit.
    pub groups: Vec<String>,
    /// Number of the transaction's partitions and groups in which its commit or abort has not been written yet, if
    /// known; null while the transaction is open.
    #[schema(required = true)]
    pub unfinished: Option<u64>,
}

words! {
    /// The state of a transaction that has not ended.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum TransactionState {
        /// The transaction is open.
        Ongoing = "ongoing",
        /// The transaction is being committed.
        Committing = "committing",
        /// The transaction is being aborted.
        Aborting = "aborting",
    }
}

/// A single-request transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecuteIn {
    /// Records, each with the name of its topic.
    pub records: Vec<(String, RecordIn)>,
    /// Offsets to commit with the records.
    pub group_offsets: Option<TransactionOffsets>,
    /// Records of a queue to accept with the records.
    pub accept: Option<TransactionAccept>,
}

/// The response to a single-request transaction, which has been committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExecutedTransaction {
    /// The positions of the records, in the order of the request.
    pub records: Vec<ExecutedRecord>,
}

/// The position of a record that a single-request transaction stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExecutedRecord {
    /// The record's topic.
    pub topic: String,
    /// The record's partition.
    pub partition: u32,
    /// The record's offset.
    pub offset: u64,
    /// The record's stored timestamp, in milliseconds since 1970.
    pub timestamp: i64,
}

fn epoch<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i16, D::Error> {
    let epoch = whole_within(deserializer, 0..=u64::from(i16::MAX.unsigned_abs()))?;
    Ok(i16::try_from(epoch).expect("it is within the bounds of an epoch"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strict::from_json;

    #[test]
    fn a_producer_is_an_id_and_an_epoch() {
        let begin: BeginTransaction = from_json(br#"{"producer_id":7,"producer_epoch":32767}"#).expect("valid");
        assert_eq!((begin.producer_id, begin.producer_epoch), (7, i16::MAX));
        for (body, pointer, words) in [
            ("{}", "", "producer_id"),
            (r#"{"producer_id":7}"#, "", "producer_epoch"),
            (r#"{"producer_id":"7","producer_epoch":0}"#, "/producer_id", "an integer from 0"),
            (r#"{"producer_id":-1,"producer_epoch":0}"#, "/producer_id", "an integer from 0"),
            (r#"{"producer_id":null,"producer_epoch":0}"#, "/producer_id", "an integer from 0"),
            (r#"{"producer_id":9007199254740992,"producer_epoch":0}"#, "/producer_id", "an integer from 0"),
            (r#"{"producer_id":7,"producer_epoch":32768}"#, "/producer_epoch", "an integer from 0 to 32767"),
            (r#"{"producer_id":7,"producer_epoch":0.5}"#, "/producer_epoch", "an integer from 0 to 32767"),
            (r#"{"producer_id":7,"producer_epoch":0,"epoch":1}"#, "/epoch", "epoch"),
            (r#"{"producer_id":7,"producer_id":7,"producer_epoch":0}"#, "/producer_id", "duplicate"),
        ] {
            let problem = from_json::<BeginTransaction>(body.as_bytes()).expect_err(body);
            assert_eq!((problem.status, problem.errors[0].pointer.as_str()), (422, pointer), "{problem:?}");
            assert!(problem.errors[0].detail.contains(words), "{problem:?}");
        }
    }

    #[test]
    fn offsets_name_a_group_and_may_name_a_member() {
        for (member, read) in [("", None), (r#""member_id":null,"#, None), (r#""member_id":"m","#, Some("m"))] {
            let body = format!(r#"{{"group":"g",{member}"offsets":[{{"topic":"t","partition":0,"offset":1}}]}}"#);
            let offsets: TransactionOffsets = from_json(body.as_bytes()).expect(&body);
            assert_eq!((offsets.member_id.as_deref(), offsets.offsets[0].offset), (read, 1));
        }
        for (body, pointer) in [
            (r#"{"offsets":[]}"#, ""),
            (r#"{"group":"g"}"#, ""),
            (r#"{"group":7,"offsets":[]}"#, "/group"),
            (r#"{"group":"g","member_id":7,"offsets":[]}"#, "/member_id"),
            (r#"{"group":"g","offsets":{}}"#, "/offsets"),
            (r#"{"group":"g","offsets":[["t",0,1]]}"#, "/offsets/0"),
            (r#"{"group":"g","offsets":[{"topic":"t","partition":0}]}"#, "/offsets/0"),
            (r#"{"group":"g","offsets":[{"topic":"t","partition":0,"offset":-1}]}"#, "/offsets/0/offset"),
            (r#"{"group":"g","offsets":[],"generation":1}"#, "/generation"),
        ] {
            let problem = from_json::<TransactionOffsets>(body.as_bytes()).expect_err(body);
            assert_eq!((problem.status, problem.errors[0].pointer.as_str()), (422, pointer), "{problem:?}");
        }
    }

    #[test]
    fn states_are_the_words_that_serde_writes() {
        for state in [TransactionState::Ongoing, TransactionState::Committing, TransactionState::Aborting] {
            assert_eq!(serde_json::to_value(state).expect("a word"), state.as_str());
        }
    }
}
