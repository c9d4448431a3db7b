//! The tables that decide whether a record of a stream belongs to the bearer: those with a selector, and those on the
//! way to the bearer's own rows. They show their current rows, because an earlier row may have left the customer.

use std::collections::BTreeSet;

use super::Selection;
use crate::once::JoinResult;
use crate::plan::expressions::trees;
use crate::plan::reads::equalities::named_item;
use crate::plan::relations::relation::{Operation, Relation};
use crate::syntax::{Expr, Name};

impl Selection<'_> {
    /// Notes those that this relation shows. `terms` are tested on its rows later.
    pub(super) fn note_selected_tables(&self, rows: &Relation, terms: &[Expr]) {
        if let Operation::Filter(conditions) = &rows.operation {
            let selectors = conditions.iter().filter(|term| self.values.strength_of(term).is_some());
            self.note_origins(rows, columns_of(selectors.filter(|term| self.values.selects(term))));
        }
        if !matches!(rows.operation, Operation::Join(_) | Operation::OnceJoin(_)) {
            return;
        }
        let versions = self.implied_versions(rows);
        for (side, input) in rows.inputs.iter().enumerate() {
            // The selector of a stream does not select a table that it looks up.
            if side == 0 && versions.is_some() {
                continue;
            }
            let other = &rows.inputs[1 - side];
            let is_selected = self.has_own_selector(input)
                || terms.iter().any(|term| input.has_columns_of(term) && self.values.selects(term))
                || compared_values(rows, 1 - side).iter().any(|value| self.values.has_ticket_value(value));
            if !is_selected {
                continue;
            }
            versions.into_iter().for_each(|table| self.planner.note_selected_table(table));
            let of_both = terms.iter().filter(|term| !other.has_columns_of(term));
            self.note_origins(other, columns_of(compared_values(rows, 1 - side).into_iter().chain(of_both)));
        }
    }

    /// The table of a join that gives a stream the rows of its own times, although the text does not ask for them.
    pub(super) fn implied_versions<'r>(&self, rows: &'r Relation) -> Option<&'r Relation> {
        let Operation::Join(join) = &rows.operation else { return None };
        (join.reads_table == [false, true] && !join.has_as_of).then(|| &rows.inputs[1])
    }

    /// Notes the tables from which some columns of these rows come, and the tables that name the rows of those.
    fn note_origins(&self, rows: &Relation, mut columns: BTreeSet<String>) {
        columns.retain(|name| rows.columns.iter().any(|column| column.name == *name));
        if columns.is_empty() {
            return;
        }
        let (items, input) = match &rows.operation {
            Operation::Project(items) => (items, &rows.inputs[0]),
            Operation::Aggregate(aggregate) => match &rows.inputs[0] {
                Relation { operation: Operation::Project(_), inputs, .. } => (&aggregate.items, &inputs[0]),
                input => (&aggregate.items, input),
            },
            _ => return self.note_origins_in_inputs(rows, &columns),
        };
        let earlier = columns.into_iter().flat_map(|name| match named_item(items, &Name::exact(&name)) {
            Some(value) => columns_of([value]),
            None => [name].into(),
        });
        self.note_origins(input, earlier.collect());
    }

    fn note_origins_in_inputs(&self, rows: &Relation, columns: &BTreeSet<String>) {
        let has_column = |input: &Relation| input.columns.iter().any(|column| columns.contains(&column.name));
        if let Some(table) = self.implied_versions(rows).filter(|table| has_column(table)) {
            self.planner.note_selected_table(table);
        }
        for (side, input) in rows.inputs.iter().enumerate() {
            let mut columns = columns.clone();
            if rows.inputs.len() == 2 && has_column(&rows.inputs[1 - side]) {
                columns.extend(columns_of(compared_values(rows, side)));
            }
            self.note_origins(input, columns);
        }
    }
}

/// The values by which a side of a join finds its partners, and the join's other conditions.
fn compared_values(rows: &Relation, side: usize) -> Vec<&Expr> {
    match &rows.operation {
        Operation::Join(join) => join.on[side].iter().flatten().collect(),
        Operation::OnceJoin(join) => {
            let values = if let JoinResult::Exists { values, .. } = &join.result { &values[..] } else { &[] };
            join.keys.iter().chain(values).map(|pair| &pair[side]).chain(&join.conditions).collect()
        }
        _ => Vec::new(),
    }
}

fn columns_of<'e>(values: impl IntoIterator<Item = &'e Expr>) -> BTreeSet<String> {
    values.into_iter().flat_map(trees::columns).map(|name| name.text.clone()).collect()
}
