//! Compares the documents of a stored query with newly planned ones. The names of the stages and the statement's text
//! do not count.

use std::sync::Arc;

use levada_api::{GuaranteeWord, JoinKindWord, ProcessorDocument, ProcessorWindow};
use levada_metadata::{Image, ProcessorSpec, StateLayout};
use levada_model::ProcessorName;
use levada_model::limits::EARLIER_JOIN_GRACE_MS;
use levada_sql::plan::normalize_columns;
use levada_sql::syntax::have_same_body;

use crate::kinds::join::is_of_streams;
use crate::parts::to_text;

/// The stages of a query, in order.
pub(crate) type Stages = [(ProcessorName, Arc<ProcessorSpec>)];

/// Whether a stored query has these documents.
pub fn is_same_plan(image: &Image, query: &ProcessorName, planned: &Stages) -> bool {
    let stored = stored_stages(image, query);
    documents(&stored).eq(documents(planned)) && have_same_view(&stored, planned)
}

/// Whether a plan makes the same rows from the same records, wherever it begins and whatever it does after an error.
pub fn gives_same_rows(image: &Image, query: &ProcessorName, planned: &Stages) -> bool {
    let stored = stored_stages(image, query);
    stored.len() == planned.len()
        && documents(&stored).zip(documents(planned)).all(|(old, new)| decide_alike(&old, &new))
        && have_same_view(&stored, planned)
}

/// The document of a materialized view has only its topics, so its statement decides.
fn have_same_view(stored: &Stages, planned: &Stages) -> bool {
    match [stored, planned].map(|stages| stages.last().and_then(|(_, last)| last.view().zip(last.sql.query.as_ref()))) {
        [Some((old_view, old)), Some((new_view, new))] => {
            old_view == new_view && old.reads == new.reads && have_same_body(&old.statement, &new.statement)
        }
        [old, new] => old.is_none() && new.is_none(),
    }
}

/// Returns the stages of a query, including those of which only the state was kept.
pub(super) fn stored_stages(image: &Image, query: &ProcessorName) -> Vec<(ProcessorName, Arc<ProcessorSpec>)> {
    let stages = image.stages(query).into_iter().filter_map(|stage| {
        let running = image.processors.get(&stage).map(|processor| &processor.spec);
        let spec = running.or_else(|| image.states.get(&stage).map(|state| &state.spec))?.clone();
        Some((stage, spec))
    });
    stages.collect()
}

/// Returns the definition of each stage, with numbers for the topics between the stages.
fn documents(stages: &Stages) -> impl Iterator<Item = String> {
    stages.iter().map(move |(_, spec)| {
        stages.iter().enumerate().fold(spec.document.clone(), |text, (index, (stage, _))| {
            text.replace(StateLayout::rows_name(stage).as_str(), &format!("__{index}"))
        })
    })
}

/// The default grace period is a way to count all records, so no earlier one makes its rows wrong.
fn decide_alike(old: &str, new: &str) -> bool {
    let (Ok(mut old), Ok(new)) = (old.parse::<ProcessorDocument>(), new.parse::<ProcessorDocument>()) else {
        return old == new;
    };
    if new.window.as_ref().is_some_and(|window| window.grace_ms().is_none()) {
        old.window.iter_mut().for_each(ProcessorWindow::clear_grace);
    }
    deciding_parts(old) == deciding_parts(new)
}

fn deciding_parts(mut document: ProcessorDocument) -> String {
    // Only a definition of 0.4.0 lacks these.
    if let Some(over) = &mut document.over {
        over.grace_ms.get_or_insert(0);
    }
    if let Some(join) = document.join.as_mut().filter(|join| is_of_streams(join) && join.kind != JoinKindWord::Inner) {
        join.grace_ms.get_or_insert(EARLIER_JOIN_GRACE_MS);
    }
    normalize_columns(&mut document);
    for source in &mut document.sources {
        source.start.clear();
    }
    if let Some(row) = &mut document.sink.row {
        (row.key_schema, row.value_schema) = (None, None);
    }
    let document = ProcessorDocument {
        on_error: None,
        late: None,
        idle_ms: None,
        guarantee: GuaranteeWord::default(),
        commit_interval_ms: None,
        ..document
    };
    to_text(&document)
}
