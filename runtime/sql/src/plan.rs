//! The planner: it checks a statement against a [`Catalog`], and says what to do. A query becomes a tree of relations
//! (`clauses`), which is cut into stages (`relations`). Most stages are the documents of processors.
//!
//! [`plan`] calls `statements`, which gives each query to `planner`. The file beside each folder says what it is for.
//!
//! Not here: permissions, and conflicts between declarations. The caller checks both when it carries out the plan.

mod catalog;
mod clauses;
mod definitions;
mod documents;
mod expressions;
mod planner;
mod reads;
mod relations;
mod statements;
mod tickets;
mod types;
mod warnings;

pub use catalog::{
    Catalog, Column, Declaration, FunctionDeclaration, FunctionScript, NamedSchema, NamedSchemas, SchemaFacts,
    Selected, TopicFacts,
};
pub use definitions::lineage::{groups_by_key, keeps_keys, term_at_source};
pub use definitions::mirrored::{DatabaseType, MirroredColumn};
pub use definitions::review::clock_warning;
pub use definitions::texts::with_values;
pub use definitions::used_columns::{copied_path, keeps_columns, lost_columns, normalize_columns};
pub use documents::{depends_on_order, reads_clock};
pub use expressions::meanings::ColumnMeanings;
pub use reads::bounds::EarliestTime;
pub use reads::clock_uses::{ClockUse, ComparedColumn, GroupEffect, LivePlan};
pub use reads::look_ups::{Driver, LookUp};
pub use reads::orders::{ReadOrder, SortLimit};
pub use reads::ranges::TimeRange;
pub use statements::writes::{ChangePlan, ProposedRows, RowEdit};
pub use types::{
    CreatePlan, MaterializedPlan, NewRecord, NewSchema, NewTopic, OpenFields, PersistentQuery, Plan, QueryPlan,
    QuerySource, Settings, Stage, TopicRead, ViewPlan, WrittenSchema, WrittenSchemas,
};
pub use warnings::advice::table_for_parameters;
pub use warnings::expectations::FieldPath;
pub use warnings::sample::Sample;

use std::sync::Arc;

use levada_api::EmitWord;

use self::expressions::names;
use self::planner::{Mode, Planner, Wish};
use self::reads::{equalities, look_ups, orders, ranges};
use self::statements::views::Expansion;
use self::statements::{declarations, materialized, queries, views, writes};
use self::tickets::memberships;
use self::warnings::advice;
use crate::error::SqlError;
pub use crate::syntax::{ControlAction, IfExists, ObjectKind, ShowKind};
use crate::syntax::{Query, Statement, StatementKind};

/// Plans one statement. It sees the effect of an earlier one only if the catalog has it.
pub fn plan(statement: &Statement, catalog: &dyn Catalog, settings: &Settings<'_>) -> Result<Plan, SqlError> {
    writes::check_returning(statement, catalog)?;
    let mut expansion = Expansion::new(catalog);
    let plan = expansion.statement(statement).and_then(|expanded| plan_expanded(&expanded, catalog, settings));
    plan.map_err(|error| expansion.locate(error))
}

/// The topics without declared columns in which a statement could mean a field or something else by one name. The
/// planner needs the fields of their last records in [`Settings::sampled_fields`].
pub fn topics_to_sample(statement: &Statement, catalog: &dyn Catalog) -> Vec<String> {
    let expanded = Expansion::new(catalog).statement(statement);
    expanded.map(|expanded| names::topics_to_sample(&expanded, catalog)).unwrap_or_default()
}

fn plan_expanded(statement: &Statement, catalog: &dyn Catalog, settings: &Settings<'_>) -> Result<Plan, SqlError> {
    Ok(match &statement.kind {
        StatementKind::Select(query) => {
            let plan = memberships::plan(query, catalog, settings);
            let mut plan = plan.map_err(|error| suggest_live(error, query, catalog, settings))?;
            // The query of a ticket has its terms in order already, and no value of the page may come first.
            if settings.page_params.is_none() {
                for stage in &mut plan.stages {
                    equalities::test_equalities_first(Arc::make_mut(&mut stage.document));
                }
            }
            narrow_reads(&mut plan);
            Plan::Query(plan.into())
        }
        StatementKind::Create(create) if let Some(key) = &create.view_key => {
            Plan::Create(materialized::create(create, key, catalog, settings)?.into())
        }
        StatementKind::Create(create) => {
            let plan = declarations::create(create, catalog, settings);
            Plan::Create(plan.map_err(|error| suggest_view(error, create.query.as_ref(), catalog, settings))?.into())
        }
        StatementKind::CreateFunction(create) => Plan::CreateFunction {
            declaration: declarations::function(create)?,
            span: create.name.span,
            if_exists: create.if_exists,
        },
        StatementKind::CreateView(view) => views::create(view, catalog, settings)?,
        StatementKind::InsertQuery { name, properties, query } => {
            views::reject_as_target(name, catalog)?;
            let plan = queries::insert(name, properties, query, catalog, settings);
            plan.map_err(|error| suggest_view(error, Some(&**query), catalog, settings))?
        }
        StatementKind::InsertValues { name, columns, rows, .. } => {
            writes::insert(name, columns, rows, catalog, settings)?
        }
        StatementKind::Upsert { .. } => writes::upsert(statement, catalog, settings)?,
        StatementKind::Update { name, columns, query } => {
            writes::update(statement, (name, columns, query), catalog, settings)?
        }
        StatementKind::Delete { name, query } => writes::delete(statement, (name, query), catalog, settings)?,
        &StatementKind::Drop { kind, ref name, may_be_missing, delete_topic } => {
            let found = declarations::dropped(kind, name, may_be_missing, catalog)?;
            let exists = found.is_some();
            Plan::Drop { kind, name: found.unwrap_or_else(|| name.text.clone()), span: name.span, exists, delete_topic }
        }
        StatementKind::Show(kind) => Plan::Show(*kind),
        StatementKind::ShowCreate(kind, name) => Plan::ShowCreate(*kind, name.clone()),
        StatementKind::Describe(name) => Plan::Describe(catalog::source(name, catalog)?.0),
        StatementKind::DescribeView(query) => Plan::DescribeView(queries::transient(query, catalog, settings)?.into()),
        StatementKind::Explain(inner) => Plan::Explain(explain(inner, catalog, settings)?),
        StatementKind::Control { action, name } => Plan::Control { action: *action, name: name.clone() },
        StatementKind::Rebuild(rebuild) => Plan::Rebuild(rebuild.clone()),
        StatementKind::CancelRebuild(name) => Plan::CancelRebuild(name.clone()),
        StatementKind::AcceptWarnings(name) => Plan::AcceptWarnings(catalog::source(name, catalog)?.0),
        StatementKind::Set { start } => Plan::Set { start: start.clone() },
    })
}

/// Adds `LIVE` as a remedy to the error of a push query, if the query can run once.
fn suggest_live(mut error: SqlError, query: &Query, catalog: &dyn Catalog, settings: &Settings<'_>) -> SqlError {
    let emits_changes = matches!(query.emit, Some((EmitWord::Changes, _)));
    if emits_changes && memberships::plan(&Query { emit: None, ..query.clone() }, catalog, settings).is_ok() {
        error.detail.push_str(advice::OR_LIVE);
    }
    error
}

/// Adds a view as a remedy to the error of a persistent query, if the error is that it cannot run continuously.
fn suggest_view(
    mut error: SqlError,
    query: Option<&Query>,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> SqlError {
    if let Some(query) = query
        && Planner::new(catalog, settings, Mode::Persistent).tree(query, Wish::Any, None).is_err()
        && memberships::plan(&Query { emit: None, ..query.clone() }, catalog, settings).is_ok()
    {
        error.detail.push_str(". Or write CREATE MATERIALIZED VIEW, which stores any query that runs once");
    }
    error
}

/// Lets a query and its memberships read only the times and the keys that they need.
fn narrow_reads(plan: &mut QueryPlan) {
    ranges::add_ranges(plan);
    orders::add_orders(plan);
    plan.look_ups = look_ups::find_look_ups(plan);
    look_ups::add_terms(plan);
    orders::add_column_ranges(plan);
    plan.memberships.iter_mut().for_each(narrow_reads);
}

fn explain(statement: &Statement, catalog: &dyn Catalog, settings: &Settings<'_>) -> Result<Vec<Stage>, SqlError> {
    let stages = match plan_expanded(statement, catalog, settings)? {
        Plan::Query(query) => Some(query.stages),
        Plan::CreateView(view) => Some(view.query.stages),
        Plan::Create(create) => create.query.map(|query| query.stages),
        Plan::InsertQuery { query, .. } => Some(query.stages),
        Plan::Change(change) => Some(change.query.stages),
        _ => None,
    };
    stages.ok_or_else(|| {
        SqlError::invalid(statement.span, "there is no query to explain: expected a statement with SELECT")
    })
}
