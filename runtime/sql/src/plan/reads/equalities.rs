//! Lets a bounded or push query test `column = value` on its source first, also if the term stands outside of a view,
//! an inner query or the look-up of a table. The query is then routed and indexed by that term, and an excluded row
//! reaches no other expression.
//!
//! The term also stays in its place. A persistent query keeps its steps, because its documents are stored.

use levada_api::{ProcessorDocument, ProcessorStep, RowKindWord, SelectStep};

use crate::plan::expressions::trees::{condition_text, conjuncts, is_constant, rewrite};
use crate::syntax::{Expr, ExprKind, Name, Operator, SelectItem, parse_expression, parse_select_list};

/// Copies the equalities of a document's steps to the first step that has their columns.
pub(in crate::plan) fn test_equalities_first(document: &mut ProcessorDocument) {
    copy_to_start(&mut document.steps, Vec::new());
    for input in &mut document.inputs {
        copy_to_start(&mut input.steps, Vec::new());
    }
    let Some(join) = &mut document.join else { return };
    let mut of_stream = Vec::new();
    // In a join of two streams, the rows that the term excludes advance stream time. And a table needs its deletions.
    if (join.left.row.kind, join.right.row.kind) == (RowKindWord::Stream, RowKindWord::Table)
        && let (Some(ProcessorStep::Select(first)), Some(ProcessorStep::Select(last))) =
            (document.steps.first(), join.left.steps.last())
    {
        // Only a name in the list of the left side is not one of the right side.
        let items = items_of(last).unwrap_or_default();
        of_stream = equalities(first);
        of_stream.retain_mut(|term| column_mut(term).is_some_and(|name| named_item(&items, name).is_some()));
    }
    copy_to_start(&mut join.left.steps, of_stream);
    copy_to_start(&mut join.right.steps, Vec::new());
}

/// `terms` are on the rows after the last step. Those of outer queries come first.
fn copy_to_start(steps: &mut [ProcessorStep], mut terms: Vec<Expr>) {
    for (index, step) in steps.iter_mut().enumerate().rev() {
        let ProcessorStep::Select(step) = step else {
            terms.clear();
            continue;
        };
        terms.retain_mut(|term| column_mut(term).and_then(|name| rename_to_input(name, step)).is_some());
        if index > 0 {
            terms.extend(equalities(step));
        } else if !terms.is_empty() {
            terms.extend(conditions(step));
            step.condition = condition_text(std::mem::take(&mut terms));
        }
    }
}

/// An expression on the rows after some steps, with the names that its columns have before them. None unless the steps
/// pass these columns unchanged.
pub(in crate::plan) fn before_steps(mut value: Expr, steps: &[ProcessorStep]) -> Option<Expr> {
    for step in steps.iter().rev() {
        let ProcessorStep::Select(step) = step else { return None };
        let mut are_passed = true;
        let renamed = rewrite(&mut value, &mut |expr, is_in_lambda| {
            // A variable of a lambda could hide the new name.
            if let ExprKind::Column { name, .. } = &mut expr.kind {
                are_passed &= !is_in_lambda && rename_to_input(name, step).is_some();
            }
            Ok(false)
        });
        if renamed.is_err() || !are_passed {
            return None;
        }
    }
    Some(value)
}

pub(in crate::plan) fn conditions(step: &SelectStep) -> Vec<Expr> {
    step.condition.iter().flat_map(|text| conjuncts(parse_expression(text).expect("a printed tree parses"))).collect()
}

/// The conditions of the first steps that only select, with the names that their columns have in the source.
pub(in crate::plan) fn source_conditions(steps: &[ProcessorStep]) -> Vec<Expr> {
    let mut terms = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        let ProcessorStep::Select(step) = step else { break };
        terms.extend(conditions(step).into_iter().filter_map(|term| before_steps(term, &steps[..index])));
    }
    terms
}

fn equalities(step: &SelectStep) -> Vec<Expr> {
    let mut terms = conditions(step);
    terms.retain_mut(|term| column_mut(term).is_some());
    terms
}

/// Gives a column the name that it has before a step. None unless the step passes that column unchanged.
fn rename_to_input(name: &mut Name, step: &SelectStep) -> Option<()> {
    *name = input_column(name, step.columns.as_deref())?;
    Some(())
}

/// The column of the input that a select list passes unchanged, with this name. Without a list, all columns pass.
pub(in crate::plan) fn input_column(name: &Name, list: Option<&str>) -> Option<Name> {
    let Some(list) = list else { return Some(name.clone()) };
    let items = parse_select_list(list).ok()?;
    match named_item(&items, name) {
        Some(value) => value.as_column().cloned(),
        None => matches!(items[..], [SelectItem::All { .. }]).then(|| name.clone()),
    }
}

fn items_of(step: &SelectStep) -> Option<Vec<SelectItem>> {
    parse_select_list(step.columns.as_deref()?).ok()
}

/// The expression of the item with this name.
pub(in crate::plan) fn named_item<'a>(items: &'a [SelectItem], name: &Name) -> Option<&'a Expr> {
    let named = items.iter().filter_map(SelectItem::named).map(|(name, value)| (name.text.as_str(), value));
    let (names, values): (Vec<&str>, Vec<&Expr>) = named.unzip();
    // Beside a `*`, a name that differs in case may be that of another column.
    let has_all_names = names.len() == items.len();
    let found = name.find(names.iter().copied()).ok()??;
    (has_all_names || names[found] == name.text).then(|| values[found])
}

/// Whether a term is `column = constant` or `column IN (constants)`.
pub(in crate::plan) fn is_plain_equality(term: &Expr) -> bool {
    column_mut(&mut term.clone()).is_some()
}

/// Rewrites `value = constant` or `value IN (constants)` into the same term on `other`.
pub(in crate::plan) fn moved_equality(term: &Expr, value: &Expr, other: &Expr) -> Option<Expr> {
    let mut moved = term.clone();
    let compared = compared_mut(&mut moved).filter(|compared| compared.to_string() == value.to_string())?;
    **compared = other.clone();
    Some(moved)
}

/// The column of `column = constant` or `column IN (constants)`.
fn column_mut(term: &mut Expr) -> Option<&mut Name> {
    let column = compared_mut(term)?;
    if column.is_plain_read() { read_name(column) } else { None }
}

/// The value of `value = constant` or `value IN (constants)`.
fn compared_mut(term: &mut Expr) -> Option<&mut Box<Expr>> {
    match &mut term.kind {
        ExprKind::Binary { operator: Operator::Equal, left, right } => match (is_constant(left), is_constant(right)) {
            (false, true) => Some(left),
            (true, false) => Some(right),
            _ => None,
        },
        ExprKind::In { value, list, is_negated: false } => list.iter().all(is_constant).then_some(value),
        _ => None,
    }
}

fn read_name(read: &mut Expr) -> Option<&mut Name> {
    match &mut read.kind {
        ExprKind::Column { name, .. } => Some(name),
        ExprKind::Field { value, .. } => read_name(value),
        ExprKind::Call { arguments, .. } => read_name(arguments.first_mut()?),
        _ => None,
    }
}
