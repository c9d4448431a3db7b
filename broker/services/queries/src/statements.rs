//! The statements that are no queries, with their permissions. Not here: their syntax and types (`levada_sql`), and how
//! a change of processors takes effect (`levada_processors`).
//!
//! A statement is planned and checked with one image. Its change is applied only while the declarations and the queries
//! that concern it are as in that image. Otherwise the caller plans it again.

mod declarations;
mod dependents;
mod effects;
mod functions;
mod lists;
mod materialized;
mod persistent;
mod placement;
mod project;
mod rebuilds;
mod result_warnings;
mod retention;
mod schemas;
mod texts;
mod views;
mod warnings;
mod write_options;
mod writes;

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_api::{SqlChange, SqlColumn, SqlDone};
use levada_engine::Placed;
use levada_metadata::Image;
use levada_model::limits::PROCESSORS_MAX;
use levada_model::{Denied, Operation, Principal, Resource, ShareUse, Warning, check_share};
use levada_processors::{ProcessorError, StatementChange};
use levada_sql::limits::{SQL_DECLARATION_BYTES_MAX, SQL_DECLARATIONS_MAX};
use levada_sql::plan::{ObjectKind, PersistentQuery, Plan};
use levada_sql::{Span, SqlError};

use self::declarations::DropScope;
use crate::catalog::{Catalog, Planned};
use crate::error::QueryCause;
use crate::service::QueryService;
pub(crate) use lists::{QueryCosts, explain};
pub(crate) use project::apply_files;
pub(crate) use warnings::mirrored_join_warnings;
pub use write_options::SqlWriteOptions;
pub(crate) use write_options::is_change;
pub(crate) use writes::produce_record;

/// The result of a statement.
pub(crate) enum Answer {
    Done(SqlDone),
    /// The statement is done, with warnings about what it has left behind.
    Warned(SqlDone, Vec<Warning>),
    /// `INSERT … VALUES`, with the place of each row.
    Inserted(SqlDone, Vec<Placed>),
    /// Each row is a JSON object.
    Rows {
        columns: Vec<SqlColumn>,
        rows: Vec<String>,
    },
}

/// The result of an attempt; none if the statement must be planned again.
type Attempted = Result<Option<Answer>, QueryCause>;

/// One attempt to run a statement.
#[derive(Clone)]
struct Attempt<'a> {
    service: &'a QueryService,
    who: &'a Principal,
    /// The metadata with which it was planned.
    image: Arc<Image>,
    used_names: BTreeSet<String>,
    text: &'a str,
    span: Span,
    /// Whether the statement belongs to a plan that also changes the queries which depend on it.
    has_planned_dependents: bool,
}

/// Runs a statement that is no query, `EXPLAIN` or `SET`. `text` is what it stores. Returns none, and changes nothing,
/// if the metadata have changed since its plan was made. The warnings come with the answer.
pub(crate) async fn run(
    service: &QueryService,
    who: &Principal,
    planned: Planned,
    text: &str,
    span: Span,
    options: &SqlWriteOptions,
) -> Result<Option<(Answer, Vec<Warning>)>, QueryCause> {
    let attempt = Attempt { used_names: planned.used_names, ..Attempt::new(service, who, planned.image, text, span) };
    attempt.run(planned.plan, options).await
}

/// The warnings of `EXPLAIN` about what the planned statement would do.
pub(crate) async fn preview(
    service: &QueryService,
    who: &Principal,
    planned: Planned,
    text: &str,
    span: Span,
) -> Vec<Warning> {
    let attempt = Attempt { used_names: planned.used_names, ..Attempt::new(service, who, planned.image, text, span) };
    attempt.preview(planned.plan).await.unwrap_or_else(|cause| match cause {
        QueryCause::Processor(ProcessorError::StateConflict { reason, .. }) => {
            vec![Warning::advice(format!("the statement would fail: {reason}"))]
        }
        cause => vec![Warning::advice(format!("the statement would fail: {cause}"))],
    })
}

impl<'a> Attempt<'a> {
    /// Creates the attempt of a statement that comes alone.
    fn new(service: &'a QueryService, who: &'a Principal, image: Arc<Image>, text: &'a str, span: Span) -> Self {
        Self { service, who, image, used_names: BTreeSet::new(), text, span, has_planned_dependents: false }
    }

    async fn run(&self, plan: Plan, options: &SqlWriteOptions) -> Result<Option<(Answer, Vec<Warning>)>, QueryCause> {
        let mut warnings: Vec<_> = self.warnings(&plan).await.into_iter().map(Warning::advice).collect();
        warnings.extend(self.result_warnings(&plan).await);
        warnings.extend(self.view_warning(&plan).map(Warning::advice));
        warnings.extend(self.unreadable_warnings(&plan).into_iter().map(Warning::advice));
        let answer = match plan {
            Plan::Create(plan) => self.create(*plan).await,
            Plan::CreateFunction { declaration, span, if_exists } => {
                self.create_function(&declaration, span, if_exists).await
            }
            Plan::CreateView(plan) => self.create_view(*plan).await,
            Plan::Drop { kind: ObjectKind::View, name, span, exists, .. } => self.drop_view(&name, span, exists).await,
            Plan::Drop { kind: ObjectKind::Function, name, span, .. } => self.drop_function(&name, span).await,
            Plan::Drop { kind, name, span, exists, delete_topic } => {
                let scope = if delete_topic { DropScope::WithTopic } else { DropScope::Declaration };
                self.drop_declaration(kind, &name, span, exists, scope).await
            }
            Plan::InsertQuery { name, topic, query, schemas } => {
                self.insert_query(&name, &topic, query, *schemas).await
            }
            Plan::Write { is_delete, name, topic, records, schemas, .. } => {
                self.write(is_delete, name, &topic, records, *schemas, options).await
            }
            Plan::Control { action, name } => self.control(action, &name).await.map(Some),
            Plan::Rebuild(statement) => self.rebuild(&statement).await,
            Plan::CancelRebuild(name) => self.cancel_rebuild(&name).await,
            Plan::AcceptWarnings(declaration) => self.accept_warnings(&declaration).await,
            Plan::Show(kind) => self.show(kind).await.map(Some),
            Plan::ShowCreate(kind, name) => self.show_create(kind, name).await.map(Some),
            Plan::Describe(declaration) => self.describe(&declaration).await.map(Some),
            Plan::DescribeView(query) => Ok(Some(self.describe_view(&query).await)),
            Plan::Query(_) | Plan::Change(_) | Plan::Explain(_) | Plan::Set { .. } => {
                unreachable!("the service runs these itself")
            }
        };
        Ok(answer?.map(|answer| (answer, warnings)))
    }

    fn catalog(&self) -> Catalog<'_> {
        Catalog::new(&self.service.engine, self.who, &self.image)
    }

    fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.service.engine.access().authorize(self.who, operation, resource)
    }

    /// Whether the principal has the right. Unlike `authorize`, this is no attempt to use it.
    fn has_access(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.service.engine.check_access(self.who, operation, resource).is_ok()
    }

    /// Checks the limits for a declaration as JSON text, and returns the form in which it is stored: with its owner as
    /// the first member. `all` has the stored ones of its kind, which `what` names.
    fn to_stored<'s>(
        &self,
        declaration: serde_json::Result<String>,
        (all, what): (impl Iterator<Item = &'s Arc<String>>, &'static str),
        replaces: bool,
        span: Span,
    ) -> Result<Arc<String>, SqlError> {
        let declaration = declaration.expect("plain data has a JSON form");
        let start = format!(r#"{{"owner":{},"#, serde_json::Value::from(self.who.as_str()));
        let mut counts = ShareUse { all: 0, own: 0, new: usize::from(!replaces) };
        for stored in all {
            counts.all += 1;
            counts.own += usize::from(stored.starts_with(&start));
        }
        // Each persistent query declares its result, so the two limits keep the ratio of their defaults.
        let of_processors =
            self.service.processors.processors_max().saturating_mul(SQL_DECLARATIONS_MAX / PROCESSORS_MAX);
        let limit = SQL_DECLARATIONS_MAX.max(of_processors);
        let detail = if counts.all + counts.new > limit {
            format!(
                "there are at most {limit} streams and tables, with the views, and as many functions: DROP one first"
            )
        } else if let Err(used) = check_share(self.who, what, limit, counts) {
            format!("{used}: DROP one of its own first")
        } else if declaration.len() > SQL_DECLARATION_BYTES_MAX {
            format!(
                "a declaration has at most {SQL_DECLARATION_BYTES_MAX} bytes: use fewer columns, or a shorter statement"
            )
        } else {
            return Ok(Arc::new(start + &declaration[1..]));
        };
        Err(SqlError::too_large(span, detail))
    }

    /// Like [`to_stored`](Self::to_stored), for the declaration of a stream, a table or a view.
    fn to_stored_source(
        &self,
        declaration: serde_json::Result<String>,
        replaces: bool,
        span: Span,
    ) -> Result<Arc<String>, SqlError> {
        self.to_stored(declaration, (self.image.declarations.values(), "streams and tables"), replaces, span)
    }

    /// Makes the change, and answers with `done`.
    async fn apply(&self, mut change: StatementChange, done: SqlDone) -> Attempted {
        change.used_names.extend(self.used_names.iter().cloned());
        let done = SqlDone { change: self.kind_of(&change), ..done };
        let mut warnings = self.add_result_updates(&mut change).await;
        let stages: Vec<_> = change.stages.iter().map(|(name, _)| name.clone()).collect();
        match self.service.processors.apply_statement(self.who, self.image.clone(), change).await {
            Ok(is_applied) => {
                let after = self.service.engine.image();
                let outdated = stages.iter().filter_map(|stage| after.outdated_aggregate(stage));
                warnings.extend(outdated.map(|aggregate| Warning::advice(aggregate.to_string())));
                Ok(is_applied.then_some(Answer::Warned(done, warnings)))
            }
            Err(error) => Err(match stages.last() {
                Some(query) => persistent::in_clauses(error, query, self.span),
                None => error.into(),
            }),
        }
    }
}

/// The answer of a statement about a name.
fn done(statement: &str, name: &str) -> SqlDone {
    SqlDone { statement: statement.to_owned(), name: Some(name.to_owned()), ..SqlDone::default() }
}

/// The answer of `IF NOT EXISTS` for a name that exists. `is_same` says whether the statement has the stored
/// definition.
fn kept(done: SqlDone, is_same: bool) -> Answer {
    let done = SqlDone { change: Some(SqlChange::Unchanged), ..done };
    if is_same {
        return Answer::Done(done);
    }
    let warning = "the stored definition differs, and stays: write OR REPLACE in place of IF NOT EXISTS to change it";
    Answer::Warned(done, vec![Warning::advice(warning)])
}

/// An invalid name, as an error in the text.
fn checked_name<T>(name: Result<T, impl ToString>, span: Span) -> Result<T, SqlError> {
    name.map_err(|error| SqlError::invalid(span, error.to_string()))
}

/// The query of a `CREATE` or an `INSERT`.
pub(crate) fn query_of(plan: &Plan) -> Option<&PersistentQuery> {
    match plan {
        Plan::Create(plan) => plan.query.as_ref(),
        Plan::InsertQuery { query, .. } => Some(query),
        _ => None,
    }
}
