//! The processors whose join can give other rows than the same query that is run once. The stored documents show that,
//! whichever release has planned them.

use levada_api::{JoinKindWord, RowKindWord};
use levada_metadata::{Flaw, Image, ProcessorSpec};
use levada_model::{TopicName, Warning, WarningCode};

use crate::kinds::join::{join_of, stream_table_of};
use crate::kinds::properties::ResultMeaning;
use crate::kinds::properties_of;

/// The warning about its join. The processor, or its query, writes `result`.
pub(super) fn join_doubt(image: &Image, spec: &ProcessorSpec, result: &TopicName) -> Option<Warning> {
    let cause = doubt_about_stages(image, spec)
        .or_else(|| doubt_about_mirror(image, spec, result))
        .or_else(|| doubt_about_refresh(image, spec))?;
    Some(Warning::new(WarningCode::DoubtfulQuery, cause))
}

/// The tasks of 0.4.0 do not wait for a mirror. After the upgrade, [`Flaw::MirrorLookUps`] continues the warning.
fn doubt_about_mirror(image: &Image, spec: &ProcessorSpec, result: &TopicName) -> Option<&'static str> {
    if image.nodes.is_upgraded() || image.flaws_of(result).any(|flaw| *flaw == Flaw::MirrorLookUps) {
        return None;
    }
    image.looks_up(spec, &|topic| image.mirror_of(topic).is_some()).then_some(Flaw::MIRROR_ADVICE)
}

/// A join waits for the writers of its table, but not for the `REFRESH` of a materialized view.
fn doubt_about_refresh(image: &Image, spec: &ProcessorSpec) -> Option<&'static str> {
    let has_refresh = |topic: &TopicName| {
        image
            .writers_of(topic)
            .any(|writer| image.processors[writer].spec.view().is_some_and(|view| view.refresh_ms.is_some()))
    };
    image.looks_up(spec, &has_refresh).then_some(
        "a stream looks up rows of a materialized view with REFRESH, so a record that came before the next version has the older row or \
         none: remove REFRESH, or create the result again with CREATE MATERIALIZED VIEW",
    )
}

fn doubt_about_stages(image: &Image, spec: &ProcessorSpec) -> Option<&'static str> {
    if spec.sql.query.is_none() || !spec.sources.iter().any(|source| source.topic.is_internal()) {
        return None;
    }
    let join = stream_table_of(spec)?;
    if join.left.topics().any(|topic| has_computed_rows(image, spec, topic)) {
        return Some(
            "it joins the rows of an aggregate, a rank or DISTINCT as a stream, so each gets the row that the table had at its time, \
             and not the current row: create the result again with CREATE TABLE",
        );
    }
    has_outer_join(image, spec, &join.right.topic).then_some(
        "a stream looks up an outer join of tables, so an early record gets NULL for a row that was loaded later: name the stream \
         first, join the tables one by one, and create the result again",
    )
}

/// Whether any rows that a stage reads from a topic are no records of a stream.
fn has_computed_rows(image: &Image, reader: &ProcessorSpec, topic: &str) -> bool {
    let Some(stage) = earlier_stage(image, reader, topic) else { return false };
    match (properties_of(stage).map(|properties| properties.results), join_of(stage)) {
        (Some(ResultMeaning::Aggregates | ResultMeaning::Ranks), _) => true,
        (_, Some(join)) if join.right.row.kind == RowKindWord::Table => {
            join.left.topics().any(|topic| has_computed_rows(image, stage, topic))
        }
        _ => stage.sources.iter().any(|source| has_computed_rows(image, stage, source.topic.as_str())),
    }
}

fn has_outer_join(image: &Image, reader: &ProcessorSpec, topic: &str) -> bool {
    earlier_stage(image, reader, topic).is_some_and(|stage| {
        join_of(stage).is_some_and(|join| join.kind != JoinKindWord::Inner)
            || stage.sources.iter().any(|source| has_outer_join(image, stage, source.topic.as_str()))
    })
}

/// The stage of the same query that writes a source.
fn earlier_stage<'a>(image: &'a Image, reader: &ProcessorSpec, topic: &str) -> Option<&'a ProcessorSpec> {
    let stages = reader.sql.query.as_ref()?.stages.iter().filter_map(|name| image.processors.get(name));
    stages.map(|stage| &*stage.spec).find(|stage| stage.sink.as_str() == topic)
}
