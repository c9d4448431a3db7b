//! `INSERT … ON CONFLICT`: the records of an `INSERT`, and an `UPDATE` for those of their keys that have a row. The
//! query of that `UPDATE` joins the table with `excluded`, which is the same table with only the proposed records.
//!
//! Not here: which keys have a row (`levada_queries`).

use std::collections::HashSet;

use levada_api::JoinKindWord;

use super::{Inserter, update};
use crate::error::{Span, SqlError};
use crate::plan::catalog::{Catalog, Declaration};
use crate::plan::expressions::trees;
use crate::plan::types::{NewRecord, Plan, Settings, WrittenSchemas};
use crate::syntax::{
    Expr, ExprKind, Join, JoinCondition, List, Name, Query, SelectItem, Source, Statement, StatementKind,
};

const EXCLUDED: &str = "excluded";

/// The rows after `VALUES`.
#[derive(Clone, Debug)]
pub struct ProposedRows {
    /// The records in the order of the statement, each with a different key.
    pub records: Vec<NewRecord>,
    /// What their JSON is encoded with.
    pub schemas: WrittenSchemas,
    /// The index of `excluded` among the sources of the query. None for `DO NOTHING`.
    pub excluded: Option<usize>,
}

pub(in crate::plan) fn upsert(
    statement: &Statement,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<Plan, SqlError> {
    let StatementKind::Upsert { name, columns, rows, key, assigned, query } = &statement.kind else {
        unreachable!("the caller has checked the kind")
    };
    let inserter = Inserter::new(name, columns, catalog)?;
    let key = conflict_key(name, key, &inserter.target)?;
    let (all, mut warnings) = inserter.records(rows, catalog, settings)?;
    let mut keys = HashSet::new();
    let mut records = Vec::new();
    for (record, (_, span)) in all.into_iter().zip(rows) {
        if keys.insert(record.key.clone()) {
            records.push(record);
        } else if !assigned.is_empty() {
            let detail =
                "an earlier row has the same key, and DO UPDATE changes each row only once: remove one of them";
            return Err(SqlError::invalid(*span, detail));
        }
    }
    let mut query = Query::clone(query);
    let table = query.from.as_ref().and_then(|source| source.alias.clone()).unwrap_or_else(|| name.clone());
    let mut excluded = None;
    if !assigned.is_empty() {
        query.joins.push(join_excluded(name, &table, &key));
        // The queries in expressions come after the sources of `FROM`.
        excluded = Some(1);
    }
    let assignments = assigned.iter().cloned().zip(std::mem::take(&mut query.items));
    let (assigned, items): (Vec<_>, Vec<_>) =
        assignments.filter(|(column, item)| !keeps_key(column, item, &table, &key)).unzip();
    query.items = items;
    let Plan::Change(mut plan) = update(statement, (name, &assigned, &query), catalog, settings)? else {
        unreachable!("an UPDATE reads its rows")
    };
    plan.query.warnings.append(&mut warnings);
    plan.proposed = Some(ProposedRows { records, schemas: inserter.schemas, excluded });
    Ok(Plan::Change(plan))
}

/// The key columns of the table. Fails if the statement has `named` other ones, because only the key is unique.
fn conflict_key(name: &Name, named: &[Name], target: &Declaration) -> Result<Vec<Name>, SqlError> {
    if !target.is_table() {
        let detail = format!(
            "{name} is a stream, whose rows never conflict: remove ON CONFLICT, and send an Idempotency-Key to store a \
             row only once"
        );
        return Err(SqlError::invalid(name.span, detail));
    }
    let columns = target.columns()?;
    let mut key: Vec<_> =
        columns.iter().filter(|column| column.is_key).map(|column| Name::exact(&column.name)).collect();
    if key.is_empty() {
        key.push(Name::exact("ROWKEY"));
    }
    let (Some(first), Some(last)) = (named.first(), named.last()) else { return Ok(key) };
    let found = named.iter().map(|column| column.find(key.iter().map(|part| part.text.as_str())));
    let found = found.collect::<Result<HashSet<_>, _>>()?;
    if found.contains(&None) || found.len() < key.len() {
        let detail = format!("only the key of {name} is unique: write ON CONFLICT ({})", List(&key));
        return Err(SqlError::invalid(first.span.to(last.span), detail));
    }
    Ok(key)
}

/// Whether an assignment is `id = excluded.id` or `id = table.id` for a key column. That changes nothing, and is the
/// usual way to make `RETURNING` give an existing row.
fn keeps_key(column: &Name, item: &SelectItem, table: &Name, key: &[Name]) -> bool {
    let SelectItem::Value { value, .. } = item else { return false };
    let ExprKind::Column { source: Some(source), name } = &value.kind else { return false };
    let [assigned, read] =
        [column, name].map(|name| name.find(key.iter().map(|part| part.text.as_str())).ok().flatten());
    assigned.is_some() && assigned == read && matches!(source.find([EXCLUDED, table.text.as_str()]), Ok(Some(_)))
}

/// `JOIN name AS excluded FOR CURRENT ROWS ON` the key. `table` is the alias of the first source.
fn join_excluded(name: &Name, table: &Name, key: &[Name]) -> Join {
    let span = name.span;
    let excluded = Name { span, ..Name::exact(EXCLUDED) };
    let equalities =
        key.iter().map(|part| trees::equal(column_of(table, part, span), column_of(&excluded, part, span)));
    let condition = JoinCondition::On(trees::all(equalities.collect()).expect("a table has a key"));
    let source = Source { alias: Some(excluded), current_rows: Some(span), ..Source::stored(name.clone()) };
    Join { span, kind: JoinKindWord::Inner, source, within_ms: None, grace_ms: None, condition }
}

fn column_of(source: &Name, column: &Name, span: Span) -> Expr {
    Expr::new(ExprKind::Column { source: Some(source.clone()), name: Name { span, ..column.clone() } }, span)
}
