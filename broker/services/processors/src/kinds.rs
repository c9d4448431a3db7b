//! The kinds of operators. Each kind has one file, with all that the steps, the tasks, the runs in memory and the
//! checks must know about it. Only this file lists the kinds. Not here: what an operator does with its records
//! (`levada_streams`).

pub(crate) mod aggregate;
pub(crate) mod join;
mod over;
pub(crate) mod plan;
pub(crate) mod properties;
mod rank;
mod sql_aggregate;
mod stateful;
mod table;
mod value_aggregate;

use levada_api::ProcessorDocument;
use levada_metadata::{OperatorKind, ProcessorSpec};

use plan::{Kind, KindField};
use properties::OperatorProperties;

/// The error for a document with two operators.
pub(crate) const ONE_KIND_RULE: &str =
    "a definition has at most one of aggregate, join, table, rank, over and stateful";
/// The error for `after` without a kind that [allows](plan::Companions::after) it.
pub(crate) const AFTER_RULE: &str = "it needs join, table, rank, over or aggregate.sql: without them, use steps";

/// The fields of a public document that name an operator, after their JSON pointers. A valid document has at most one.
pub(crate) fn fields_of(document: &ProcessorDocument) -> Vec<(&'static str, &dyn KindField)> {
    let fields = [
        ("/stateful", field(document.stateful.as_deref())),
        ("/aggregate", field(document.aggregate.as_ref())),
        ("/join", field(document.join.as_deref())),
        ("/table", field(document.table.as_ref())),
        ("/rank", field(document.rank.as_ref())),
        ("/over", field(document.over.as_ref())),
    ];
    fields.into_iter().filter_map(|(pointer, field)| Some((pointer, field?))).collect()
}

/// The operator of a stored document; none for a document without state.
pub(crate) fn kind_of(spec: &ProcessorSpec) -> Option<Box<dyn Kind + '_>> {
    use OperatorKind::{Avg, Count, Join, Max, Min, Module, Over, Rank, Sql, Stateful, Sum, Table};
    let operator = spec.operator.as_ref()?;
    Some(match &operator.kind {
        Count | Sum(_) | Min(_) | Max(_) | Avg(_) | Module { .. } => {
            Box::new(value_aggregate::ValueAggregate { operator })
        }
        Sql { text, .. } => Box::new(sql_aggregate::SqlAggregate { spec, operator, text }),
        Join { text, .. } => Box::new(join::Join { spec, operator, text }),
        Table(text) => Box::new(table::Table { spec, text }),
        Rank(text) => Box::new(rank::Rank { text }),
        Over(text) => Box::new(over::Over { operator, text }),
        Stateful(stateful) => Box::new(stateful::Stateful { spec, operator, stateful }),
    })
}

/// The properties of a document's operator; none for a document without state.
pub(crate) fn properties_of(spec: &ProcessorSpec) -> Option<OperatorProperties> {
    Some(kind_of(spec)?.properties().with_options(spec.operator.as_ref()?))
}

fn field(part: Option<&impl KindField>) -> Option<&dyn KindField> {
    part.map(|part| part as &dyn KindField)
}
