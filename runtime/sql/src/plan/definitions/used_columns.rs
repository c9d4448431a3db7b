//! Which columns of its sources a document uses. It has a copy of all that were declared when its query was planned,
//! and keeps that copy when a declaration is replaced.

use std::collections::HashSet;

use levada_api::{ProcessorDocument, ProcessorRow, ProcessorStep, RowKindWord, SelectStep, ValueFormatWord};

use crate::plan::catalog::Declaration;
use crate::plan::types::Stage;
use crate::syntax::{ColumnDefinition, Expr, ExprKind, List, SelectItem, names_in, parse_columns, parse_select_list};

/// A place where a document reads a topic.
struct SourceRead<'a> {
    topic: &'a str,
    row: &'a mut ProcessorRow,
    steps: &'a [ProcessorStep],
}

/// Removes the columns that no step uses, and sorts those whose order no reader needs. The result is only for
/// comparisons.
pub fn normalize_columns(document: &mut ProcessorDocument) {
    for read in reads_of(document) {
        let used = read.used_columns();
        read.row.columns = Some(List(&used).to_string());
    }
    if document.sink.row.as_ref().is_some_and(|row| row.format.value == ValueFormatWord::Delimited) {
        return;
    }
    let of_aggregate = document.aggregate.iter_mut().filter_map(|aggregate| aggregate.sql.as_mut()?.columns.as_mut());
    let of_steps = document.steps.iter_mut().filter_map(|step| match step {
        ProcessorStep::Select(select) => select.columns.as_mut(),
        _ => None,
    });
    for list in of_steps.chain(of_aggregate) {
        if let Ok(mut items) = parse_select_list(list) {
            items.sort_by_cached_key(ToString::to_string);
            *list = List(&items).to_string();
        }
    }
}

/// The columns that a document uses, and that a source now lacks, or has with another type or in another place.
pub fn lost_columns(mut document: ProcessorDocument, source: &Declaration) -> Vec<ColumnDefinition> {
    let declared = columns_of(&source.row);
    let mut lost = Vec::new();
    for read in reads_of(&mut document).iter().filter(|read| read.topic == source.topic && !declared.is_empty()) {
        let known = columns_of(read.row);
        let changed = read.used_columns().into_iter().filter(|column| !survives(column, &known, &declared, source));
        lost.extend(changed);
    }
    lost
}

/// Whether no reader of `old` has [lost columns](lost_columns) with `new`.
pub fn keeps_columns(old: &Declaration, new: &Declaration) -> bool {
    let known = columns_of(&old.row);
    let declared = columns_of(&new.row);
    known.iter().all(|column| survives(column, &known, &declared, new))
}

/// The column of a source that a column of the result only copies, and then the names of the fields within it.
pub fn copied_path(stages: &[Stage], column: &str) -> Option<Vec<String>> {
    let mut path = vec![column.to_owned()];
    for Stage { document, .. } in stages.iter().rev() {
        let sides: Vec<_> = document.join.iter().flat_map(|join| [&join.left, &join.right]).collect();
        // The operands of a union can have different types.
        if document.aggregate.is_some()
            || !document.inputs.is_empty()
            || sides.iter().any(|side| !side.inputs.is_empty())
        {
            return None;
        }
        let after = document.after.iter().flat_map(|after| &after.steps);
        for step in sides.iter().flat_map(|side| &side.steps).chain(&document.steps).chain(after).rev() {
            let ProcessorStep::Select(SelectStep { columns: Some(list), .. }) = step else { continue };
            let renamed = parse_select_list(list).ok()?.into_iter().find_map(|item| match item {
                SelectItem::Value { value, alias: Some(alias) } if alias.text == path[0] => Some(value),
                _ => None,
            });
            if let Some(value) = renamed {
                path.splice(..1, path_of(value)?);
            }
        }
    }
    Some(path)
}

/// Whether one of the `known` columns is the same among the `declared` columns of `source`.
fn survives(
    column: &ColumnDefinition,
    known: &[ColumnDefinition],
    declared: &[ColumnDefinition],
    source: &Declaration,
) -> bool {
    let is_key = column.role.is_key();
    let is_by_position = is_key || source.row.format.value == ValueFormatWord::Delimited;
    let name = &column.name.text;
    let [old, new] = [known, declared].map(|all| {
        let alike = all.iter().filter(|other| other.role.is_key() == is_key);
        // A further key column changes the form of every key.
        let key_columns = is_key.then(|| alike.clone().count());
        // In PostgreSQL, the names of two columns can differ only by case.
        let (position, found) = alike.enumerate().find(|(_, other)| {
            other.name.text == *name || (!source.is_mirrored() && other.name.text.eq_ignore_ascii_case(name))
        })?;
        Some((&found.sql_type, is_by_position.then_some(position), key_columns))
    });
    old == new
}

fn path_of(value: Expr) -> Option<Vec<String>> {
    match value.kind {
        ExprKind::Column { name, .. } => Some(vec![name.text]),
        ExprKind::Field { value, name } => Some([path_of(*value)?, vec![name.text]].concat()),
        _ => None,
    }
}

impl SourceRead<'_> {
    fn used_columns(&self) -> Vec<ColumnDefinition> {
        let mut columns = columns_of(self.row);
        let mut names: HashSet<String> = self.row.timestamp.iter().cloned().collect();
        for step in self.steps {
            match step {
                ProcessorStep::Call(call) => names.extend(names_in(&call.arguments)),
                ProcessorStep::Select(select) => {
                    names.extend(select.condition.iter().chain(&select.columns).flat_map(|text| names_in(text)));
                    // Later steps see only the columns of this one.
                    if select.columns.as_ref().is_some_and(|list| !list.starts_with('*')) {
                        let is_table = self.row.kind == RowKindWord::Table;
                        columns
                            .retain(|column| names.contains(&column.name.text) || (is_table && column.role.is_key()));
                        break;
                    }
                }
                _ => (),
            }
        }
        columns
    }
}

fn reads_of(document: &mut ProcessorDocument) -> Vec<SourceRead<'_>> {
    let mut reads = Vec::new();
    let mut inputs: Vec<_> = document.inputs.iter_mut().collect();
    if inputs.is_empty()
        && let Some(source) = document.sources.first()
        && let Some(row) = &mut document.row
    {
        reads.push(SourceRead { topic: &source.topic, row, steps: &document.steps });
    }
    for side in document.join.iter_mut().flat_map(|join| [&mut join.left, &mut join.right]) {
        if side.inputs.is_empty() {
            reads.push(SourceRead { topic: &side.topic, row: &mut side.row, steps: &side.steps });
        }
        inputs.extend(&mut side.inputs);
    }
    for input in inputs {
        reads.push(SourceRead { topic: &input.topic, row: &mut input.row, steps: &input.steps });
    }
    reads
}

fn columns_of(row: &ProcessorRow) -> Vec<ColumnDefinition> {
    parse_columns(row.columns.as_deref().unwrap_or_default()).unwrap_or_default()
}
