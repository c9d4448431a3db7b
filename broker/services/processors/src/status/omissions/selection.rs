//! Finds the processors whose omitted records cannot belong to the rows that a reader selects.

use std::sync::Arc;

use levada_api::ProcessorDocument;
use levada_metadata::{Image, ProcessorSpec};
use levada_model::TopicName;
use levada_sql::RoutingTerm;
use levada_sql::plan::{Declaration, term_at_source};

use crate::definition::Definition;
use crate::parts::from_text;
use crate::steps::findings::Findings;

/// Empties the findings about records that `term`, a condition on `topic`, excludes. `all` are the processors that lead to the topic,
/// each before its own writers, and `answers` has their findings.
pub(super) fn drop_unselected(
    image: &Image,
    (topic, term): (&TopicName, &RoutingTerm),
    all: &[Definition],
    answers: &mut [Option<Arc<Findings>>],
) {
    if answers.iter().flatten().all(|findings| findings.omitted_keys().is_none()) {
        return;
    }
    // Each read of a topic on the way to the result, with the term that it has.
    let mut reads = vec![(topic, Some(term.clone()))];
    for (definition, answer) in all.iter().zip(answers) {
        let spec = &definition.image.spec;
        let of_sink: Vec<_> = reads.iter().filter(|(topic, _)| spec.has_sink(topic)).collect();
        let at_source = match of_sink[..] {
            [(_, Some(term))] => follow_term(image, spec, term),
            _ => None,
        };
        if let Some(term) = &at_source
            && let Some(keys) = answer.as_ref().and_then(|findings| findings.omitted_keys())
            && term.excludes_keys(&spec.sources[0].topic, keys)
        {
            *answer = Some(Arc::default());
        }
        reads.extend(spec.sources.iter().map(|source| (&source.topic, at_source.clone())));
    }
}

fn follow_term(image: &Image, spec: &ProcessorSpec, term: &RoutingTerm) -> Option<RoutingTerm> {
    let query = spec.sql.query.as_ref()?;
    if !spec.sink.is_internal() {
        // Another declaration of the same topic can give the name to another part of the records.
        let written = from_text::<Declaration>(image.declarations.get(&query.writes)?)?.row;
        let read = term.column.row();
        if (written.kind, &written.columns, written.format) != (read.kind, &read.columns, read.format) {
            return None;
        }
    }
    term_at_source(term, &from_text::<ProcessorDocument>(&spec.document)?)
}
