//! Finds the processors and views whose omitted or misread records cannot belong to the rows that a reader selects.

use std::sync::Arc;

use levada_api::ProcessorDocument;
use levada_metadata::{Image, ProcessorSpec};
use levada_model::TopicName;
use levada_sql::RoutingTerm;
use levada_sql::plan::{Declaration, term_at_source};

use crate::catalog::stored_declaration;
use crate::definition::Definition;
use crate::parts::from_text;
use crate::state::version_note::VersionNote;
use crate::steps::findings::Findings;

/// Empties the findings about records that `term`, a condition on `topic`, excludes. `all` are the processors that lead
/// to the topic, each before its own writers. `answers` has their findings, and `notes` those of the views among them.
pub(super) fn drop_unselected(
    image: &Image,
    (topic, term): (&TopicName, &RoutingTerm),
    all: &[Definition],
    answers: &mut [Option<Findings>],
    notes: &mut [Option<Arc<VersionNote>>],
) {
    if answers.iter().flatten().all(|findings| findings.omitted_keys().is_none())
        && notes.iter().flatten().all(|note| note.warnings.is_empty())
    {
        return;
    }
    // Each read of a topic on the way to the result, with the term that it has.
    let mut reads = vec![(topic, Some(term.clone()))];
    for ((definition, answer), note) in all.iter().zip(answers).zip(notes) {
        let spec = &definition.image.spec;
        let of_sink: Vec<_> = reads.iter().filter(|(topic, _)| spec.has_sink(topic)).collect();
        let at_sink = match of_sink[..] {
            [(_, Some(term))] if describes_result(image, spec, term) => Some(term),
            _ => None,
        };
        if let Some((note, term)) = note.as_mut().zip(at_sink)
            && note.flawed_values.are_excluded_by(term)
        {
            Arc::make_mut(note).warnings.clear();
        }
        let at_source = at_sink.and_then(|term| follow_term(spec, term));
        if let Some(term) = &at_source
            && let Some(keys) = answer.as_ref().and_then(|findings| findings.omitted_keys())
            && term.excludes_keys(&spec.sources[0].topic, keys)
        {
            *answer = Some(Findings::default());
        }
        reads.extend(spec.sources.iter().map(|source| (&source.topic, at_source.clone())));
    }
}

/// Another declaration of the same topic can give the term's name to another part of the records.
fn describes_result(image: &Image, spec: &ProcessorSpec, term: &RoutingTerm) -> bool {
    let Some(query) = &spec.sql.query else { return false };
    if spec.sink.is_internal() {
        return true;
    }
    let written = stored_declaration(image, &query.writes);
    let read = term.column.row();
    written.is_some_and(|Declaration { row, .. }| {
        (row.kind, &row.columns, row.format) == (read.kind, &read.columns, read.format)
    })
}

fn follow_term(spec: &ProcessorSpec, term: &RoutingTerm) -> Option<RoutingTerm> {
    // The document of a view does not have its query.
    if spec.view().is_some() {
        return None;
    }
    term_at_source(term, &from_text::<ProcessorDocument>(&spec.document)?)
}
