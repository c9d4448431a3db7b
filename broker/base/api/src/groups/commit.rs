//! Offset commits by a group member.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use utoipa::ToSchema;

use super::GroupPlace;
use crate::strict::Object;

/// An offset commit by a group member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, try_from = "CommitFields")]
pub enum CommitGroup {
    /// Commits all records that were delivered up to a cursor. Committed offsets never move backwards.
    Cursor {
        /// The cursor of a fetch.
        cursor: String,
    },
    /// Commits explicit offsets. Committed offsets may move backwards.
    Offsets {
        /// The offset to read next, for each partition.
        offsets: Vec<GroupPlace>,
    },
}

/// An offset commit by a group member. Set exactly one of `cursor` and `offsets`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"offsets": [{"topic": "orders", "partition": 0, "offset": 10}]}))]
pub(crate) struct CommitFields {
    /// The cursor from a fetch response. All records delivered up to the cursor are committed. Committed offsets never
    /// move backwards.
    #[serde(default)]
    cursor: Option<String>,
    /// The next offset to read in each partition. Committed offsets may move backwards.
    #[serde(default)]
    #[schema(value_type = Option<Vec<GroupPlace>>)]
    offsets: Option<Vec<Object<GroupPlace>>>,
}

#[derive(Debug, Error)]
#[error("expected exactly one of cursor and offsets")]
pub(crate) struct NotOne;

impl TryFrom<CommitFields> for CommitGroup {
    type Error = NotOne;

    fn try_from(fields: CommitFields) -> Result<Self, NotOne> {
        match (fields.cursor, fields.offsets) {
            // Java clients send an empty list for an absent one.
            (Some(cursor), offsets) if offsets.as_ref().is_none_or(Vec::is_empty) => Ok(Self::Cursor { cursor }),
            (None, Some(offsets)) => {
                Ok(Self::Offsets { offsets: offsets.into_iter().map(|Object(offset)| offset).collect() })
            }
            _ => Err(NotOne),
        }
    }
}

/// The result of a commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CommittedGroup {
    /// The committed offsets of all accepted partitions.
    pub committed: Vec<GroupPlace>,
    /// The partitions whose commit was rejected.
    pub refused: Vec<RefusedCommit>,
}

/// A partition whose commit was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedCommit {
    /// The topic, or its id if it was deleted.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// Why the commit was rejected.
    pub reason: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strict::from_json;

    #[test]
    fn a_commit_is_a_cursor_or_offsets_and_is_written_as_it_is_read() {
        for text in [r#"{"cursor":"abc"}"#, r#"{"offsets":[{"topic":"t","partition":0,"offset":10}]}"#] {
            let commit: CommitGroup = from_json(text.as_bytes()).expect(text);
            assert_eq!(serde_json::to_string(&commit).expect("plain"), text);
        }
    }

    #[test]
    fn an_empty_list_beside_a_cursor_counts_as_absent() {
        let commit: CommitGroup = from_json(br#"{"cursor":"abc","offsets":[]}"#).expect("valid");
        assert_eq!(commit, CommitGroup::Cursor { cursor: "abc".to_owned() });
    }

    #[test]
    fn what_is_wrong_is_refused_with_its_place() {
        for (body, pointer, words) in [
            ("{}", "", "exactly one of cursor and offsets"),
            (r#"{"cursor":null}"#, "", "exactly one"),
            (r#"{"cursor":"","offsets":[{"topic":"t","partition":0,"offset":1}]}"#, "", "exactly one"),
            (r#"{"cursor":7}"#, "/cursor", "a string"),
            (r#"{"offsets":[{"topic":"t","partition":0}]}"#, "/offsets/0", "offset"),
            (r#"{"offsets":[["t",0,1]]}"#, "/offsets/0", "an object"),
            (r#"{"offsets":[{"topic":"t","partition":0,"offset":-1}]}"#, "/offsets/0/offset", "an integer from 0"),
            (r#"{"offsets":[],"position":1}"#, "/position", "position"),
        ] {
            let problem = from_json::<CommitGroup>(body.as_bytes()).expect_err(body);
            assert_eq!((problem.status, problem.errors[0].pointer.as_str()), (422, pointer), "{problem:?}");
            assert!(problem.errors[0].detail.contains(words), "{problem:?}");
        }
    }
}
