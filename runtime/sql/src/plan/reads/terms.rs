//! All equalities on a source as one term, so that an index finds only the rows that meet them together. The conditions
//! themselves still apply. Not here: the routing of new records, which uses only the first equality
//! ([`RoutingTerm::of`]).

use levada_api::{ProcessorDocument, ProcessorRow};

use super::equalities::source_conditions;
use super::look_ups::union_of;
use crate::plan::types::{QueryPlan, Stage};
use crate::rows::{RoutingTerm, source_rows};
use crate::syntax::Expr;

/// Gives each source its [term](crate::plan::TopicRead::term).
pub(in crate::plan) fn add_terms(plan: &mut QueryPlan) {
    for Stage { document, reads, .. } in &mut plan.stages {
        for read in reads {
            let has_keys = read.source.is_some_and(|source| plan.sources[source].keys.is_some());
            // A push query has no index of a stream.
            if !has_keys && (read.is_table || !plan.is_push) {
                read.term = combined_term(document, &read.topic);
            }
        }
    }
}

fn combined_term(document: &ProcessorDocument, topic: &str) -> Option<RoutingTerm> {
    let [(row, steps)] = source_rows(document, topic)[..] else { return None };
    let conditions = source_conditions(steps);
    if conditions.len() < 2 {
        return None;
    }
    let first = RoutingTerm::of(document, topic)?;
    Some(first.and_all(conditions.iter().filter_map(|condition| term_of(condition, row)).collect()))
}

/// Returns the term of an equality, an `OR` of equalities on one column, or a flag.
fn term_of(condition: &Expr, row: &ProcessorRow) -> Option<RoutingTerm> {
    match union_of(condition, row) {
        Some(mut union) if union.len() == 1 => union.pop(),
        Some(_) => None,
        None => RoutingTerm::of_flag(condition, row),
    }
}
