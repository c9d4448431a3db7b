//! Records that a member cannot process, which are copied to a dead-letter topic.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::GroupPlace;
use crate::strict::{Whole, objects};

/// Records to reject. Each record is copied to the dead-letter topic of its topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"records": [{"topic": "orders", "partition": 0, "offset": 10}], "reason": "no such customer", "attempts": 3}))]
pub struct RejectRecords {
    /// The records. The member must own their partitions.
    #[serde(deserialize_with = "objects")]
    #[schema(schema_with = crate::openapi::groups::records)]
    pub records: Vec<GroupPlace>,
    /// The reason, stored in the header `error` of the dead letters.
    #[schema(schema_with = crate::openapi::groups::reason)]
    pub reason: String,
    /// The number of processing attempts, which is stored in the `attempts` header of the dead letters.
    #[serde(default, deserialize_with = "count", skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u32>,
}

/// The positions of the dead letters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeadLetters {
    /// One position per record, in request order.
    pub dead_letters: Vec<GroupPlace>,
}

/// An integer or null.
fn count<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    Ok(Option::<Whole<u32>>::deserialize(deserializer)?.map(|Whole(count)| count))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strict::from_json;

    #[test]
    fn attempts_may_be_absent_or_null() {
        for (field, attempts) in [("", None), (r#","attempts":null"#, None), (r#","attempts":3"#, Some(3))] {
            let body = format!(r#"{{"records":[],"reason":"r"{field}}}"#);
            assert_eq!(from_json::<RejectRecords>(body.as_bytes()).expect("valid").attempts, attempts);
        }
        let body = br#"{"records":[],"reason":"r","attempts":-1}"#;
        assert_eq!(from_json::<RejectRecords>(body).expect_err("below 0").errors[0].pointer, "/attempts");
    }
}
