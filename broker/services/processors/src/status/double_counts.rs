//! Warnings about results that count a record more than once, as far as the metadata show it: an aggregate over the
//! updates of another one, and a processor whose state an election has taken.

use std::collections::BTreeSet;

use levada_metadata::{EmitSpec, Image, OperatorKind, OperatorSpec, ProcessorSpec, StateLayout};
use levada_model::{ProcessorName, TopicName, Warning, WarningCode};

use crate::definition::Definition;
use crate::kinds::properties::ResultMeaning;
use crate::kinds::{kind_of, properties_of};

/// The warning for an aggregate that takes each update of an earlier aggregate for a new record.
pub(crate) fn updates_warning(image: &Image, spec: &ProcessorSpec) -> Option<Warning> {
    let own = &spec.operator.as_ref()?.kind;
    let mut sources = spec.sources.iter().map(|source| &source.topic).filter(|topic| !topic.is_internal());
    sources.find_map(|topic| {
        let (writer, earlier) = earlier_aggregates(image, topic)
            .into_iter()
            .find(|(_, earlier)| earlier.emit == EmitSpec::Changes && !keeps_last_update(own, &earlier.kind))?;
        // This parses the aggregates, so it comes last.
        if !kind_of(spec)?.adds_records() {
            return None;
        }
        let remedy = match (earlier.window, &writer.sql.query) {
            (Some(_), Some(_)) => "use EMIT FINAL in the query that computes them",
            (Some(_), None) => r#"set "emit":"final" in the processor that computes them"#,
            (None, _) => "a running aggregate has no final rows, so read them as a table in SQL",
        };
        let cause =
            format!("the records of {topic} are updates of an aggregate, and each update counts again here: {remedy}");
        Some(Warning::new(WarningCode::UpdatesCounted, cause))
    })
}

/// The warning after an unclean election in an internal topic of a processor. No task can find out what it has lost.
pub(super) fn unclean_warning(image: &Image, Definition { name, .. }: &Definition) -> Option<Warning> {
    [StateLayout::groups_name(name), StateLayout::change_log_name(name)].iter().find_map(|topic| {
        let (partition, _) = image.topics.get(topic)?.rows().find(|(_, row)| row.unclean.is_some())?;
        let cause = format!(
            "{topic} partition {partition} had an unclean election, so windows may lack records or count them twice: \
             reset the processor to compute them again"
        );
        Some(Warning::new(WarningCode::UncleanElection, cause))
    })
}

/// A number that grows with each such election.
pub(super) fn unclean_elections(image: &Image, name: &ProcessorName) -> u64 {
    let names = [StateLayout::groups_name(name), StateLayout::change_log_name(name)];
    let rows = names.iter().filter_map(|topic| image.topics.get(topic)).flat_map(|topic| topic.rows());
    rows.filter_map(|(_, row)| row.unclean).map(|epoch| i64::from(epoch.0).unsigned_abs()).sum()
}

/// Whether the updates of the earlier aggregate only move in the direction that the later one selects.
fn keeps_last_update(later: &OperatorKind, earlier: &OperatorKind) -> bool {
    use OperatorKind::{Count, Max, Min};
    matches!((later, earlier), (Max(_), Max(_) | Count) | (Min(_), Min(_)))
}

/// The aggregates whose rows reach a topic, directly or through processors without state.
fn earlier_aggregates<'a>(image: &'a Image, topic: &'a TopicName) -> Vec<(&'a ProcessorSpec, &'a OperatorSpec)> {
    let mut topics = vec![topic];
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    while let Some(topic) = topics.pop() {
        for writer in image.writers_of(topic).filter(|writer| seen.insert(*writer)) {
            let spec = &*image.processors[writer].spec;
            match &spec.operator {
                _ if spec.sql.after.as_ref().is_some_and(|after| !after.is_table) => (),
                None => topics.extend(spec.sources.iter().map(|source| &source.topic)),
                Some(operator)
                    if properties_of(spec)
                        .is_some_and(|properties| properties.results == ResultMeaning::Aggregates) =>
                {
                    found.push((spec, operator));
                }
                Some(_) => (),
            }
        }
    }
    found
}
