//! The warning about a continuous join of a stream with a mirror's table. Such a join waits for the processors that
//! write its table, but not for a mirror. A wait would not make it right: the mirror's records have the times of their
//! appends, so a changed row counts only for later records. Not here: the warnings about a mirror's state (`mirrors`).

use std::collections::BTreeSet;

use levada_metadata::Image;
use levada_model::TopicName;
use levada_sql::plan::{Plan, Stage};

use super::query_of;

const LATE_ROWS: &str = "so a record that arrives before the mirror has its row is joined with the older row or with \
    none, and stays so: for the current rows, use LIVE or CREATE MATERIALIZED VIEW, or CREATE TABLE with FOR \
    CURRENT ROWS after the joined table";

/// Warns of each table that a stream looks up, if it is mirrored, or if processors make it from a mirrored one.
pub(crate) fn mirrored_join_warnings(
    plan: &Plan,
    image: &Image,
    is_mirrored: &dyn Fn(&TopicName) -> bool,
) -> Vec<String> {
    let tables = looked_up_topics(continuous_stages(plan)).into_iter().filter_map(|topic| TopicName::new(topic).ok());
    tables
        .filter(|table| !image.mirrored_origins(table, is_mirrored).is_empty())
        .map(|table| format!("the rows of {table} come from a mirror, {LATE_ROWS}"))
        .collect()
}

/// Returns the stages of a push query or a persistent query, but not of a materialized view, which is recomputed.
fn continuous_stages(plan: &Plan) -> &[Stage] {
    match plan {
        Plan::Query(query) if query.is_push => &query.stages,
        _ if let Some(query) = query_of(plan)
            && query.view.is_none() =>
        {
            &query.stages
        }
        _ => &[],
    }
}

/// The stored topics that streams look up, directly or through earlier stages.
fn looked_up_topics(stages: &[Stage]) -> BTreeSet<&str> {
    let topics = Stage::history_topics(stages).into_iter().map(String::as_str);
    topics.filter(|topic| stages.iter().all(|stage| stage.document.sink.topic != *topic)).collect()
}
