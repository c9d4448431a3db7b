//! The built-in steps that change records.

use levada_processors::{FieldSource, KeyPointers};
use serde_json::json;

use super::failing::{holding, letters};
use super::*;

/// A step that copies fields; each pair is the new field and its source.
fn copy<T: ToString>(fields: impl IntoIterator<Item = (T, &'static str)>) -> ProcessorStep {
    let set = fields.into_iter().map(|(to, from)| (to.to_string(), FieldSource::Pointer(from.to_owned())));
    ProcessorStep::Map { pick: None, set: set.collect() }
}

#[tokio::test]
async fn each_step_reads_the_value_that_the_step_before_made() {
    let (engine, _host) = holding(&[r#"{"n":1}"#, r#"{"n":2}"#, "{}"]).await;
    let rekey = ProcessorStep::Rekey(KeyPointers::One("/m".to_owned()));
    put(&engine, spec(vec![copy([("/m", "/n")]), rekey, transform("f"), equals("/m", json!(2))])).await;
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, [r#"{"n":2,"m":2}"#]);
    let task = counted(&engine, 3).await;
    assert_eq!((task.steps_out, task.skipped), (vec![3, 3, 3, 1], 0));
}

#[tokio::test]
async fn a_record_that_cannot_be_mapped_is_a_dead_letter_as_it_was_in_the_source() {
    let (engine, _host) = holding(&[r#"{"n": 1}"#, "{}"]).await;
    put(&engine, spec(vec![copy([("/m", "/n")]), copy([("/m/inner", "/n")])])).await;
    caught_up(&engine).await;
    let (values, headers) = letters(&engine, "in.dead-letter").await;
    assert_eq!(values, [r#"{"n": 1}"#]);
    assert!(headers.contains(&("step".to_owned(), "1".to_owned())), "{headers:?}");
    assert_eq!(out(&engine, "out", 0).await, ["{}"]);
}

#[tokio::test]
async fn maps_that_multiply_a_value_fail_that_record_alone() {
    let large = json!({ "a": { "text": "x".repeat(500_000) } }).to_string();
    let (engine, _host) = holding(&[&large, "{}"]).await;
    let eightfold = copy((1..8).map(|number| (format!("/a/{number}"), "/a")));
    put(&engine, failing(Then::Skip, spec(vec![eightfold; 16]))).await;
    caught_up(&engine).await;
    assert_eq!(out(&engine, "out", 0).await, ["{}"]);
    assert_eq!(counted(&engine, 2).await.errors, 1);
}
