//! What the planner writes in a query over mirrored tables to get PostgreSQL's result.
//!
//! A correction never changes the type of a stored result, because its readers depend on that type. Where the right
//! value needs another type, the query gets a warning that names the cast. Not here: the corrections of numbers
//! (`digits`) and of JSON (`json`).

use super::operations::Check;
use super::{Walk, text_of};
use crate::error::Span;
use crate::limits::SQL_DEPTH_MAX;
use crate::plan::expressions::{ratios, trees};
use crate::syntax::{Expr, ExprKind, Operator, parse_expression};
use crate::types::Type;

/// A template repeats its operands, so nested ones would grow exponentially.
const OPERAND_PARTS_MAX: usize = 256;

pub(super) const COMPOSITE: &str = "WARN_IF(x, x LIKE '(,%' OR x LIKE '(%,)' OR x LIKE '(%,,%' OR x = '()', \
    'a row with a NULL field, which IS NULL tests only in PostgreSQL')";
/// Which of these characters are spaces, digits or parts of a word depends on the locale of the database.
pub(super) const LOCAL_CLASSES: &str = "WARN_IF(x, \
    REGEXP_LIKE(y, '[[\\s\\p{N}\\p{M}\\p{Pc}]&&[^[:ascii:]]]'), \
    'of a string with a space, a digit or an accent outside ASCII, which PostgreSQL can put into another class')";

impl Check<'_> {
    /// Where only the data show whether a result differs, the query checks its values as it runs. In the template, `x`
    /// is the value, and `y` and `z` are its operands.
    pub(super) fn watch(&self, value: &mut Expr, template: &str) {
        let operands: Vec<_> = value.children().into_iter().take(2).cloned().collect();
        self.watch_with(value, template, &operands);
    }

    /// Watches a value like [`watch`](Self::watch), with other expressions as `y` and `z`.
    pub(super) fn watch_with(&self, value: &mut Expr, template: &str, others: &[Expr]) {
        if self.names.planner.can_advise() {
            match self.fill(template, &[&*value].into_iter().chain(others).collect::<Vec<_>>()) {
                Some(watched) => *value = watched,
                None => self.warn_of_result(value, None),
            }
        }
    }

    /// Whether the result is neither stored nor live. Only then may a correction change its type, and may a check of
    /// the values replace a warning about the text.
    pub(super) fn runs_once(&self) -> bool {
        self.names.planner.can_advise() && !self.names.planner.settings.is_live
    }

    /// Trims the `char(n)` operands with these indexes, and applies the template of a rule. False if it cannot.
    pub(super) fn correct(&self, expr: &mut Expr, padded: &[usize], template: Option<&str>) -> bool {
        for (_, operand) in expr.children_mut().into_iter().enumerate().filter(|(index, _)| padded.contains(index)) {
            let Some(trimmed) = self.fill("RTRIM(x, ' ')", &[&*operand]) else { return false };
            *operand = trimmed;
        }
        let Some(template) = template else { return true };
        let Some(corrected) = self.fill(template, &expr.children()) else { return false };
        match &mut expr.kind {
            ExprKind::Cast { value, .. } => **value = corrected,
            _ => *expr = corrected,
        }
        true
    }

    /// PostgreSQL's `LIKE` has this escape character by default.
    pub(super) fn escape_with_backslash(expr: &mut Expr) {
        if let ExprKind::Like { pattern, escape: escape @ None, .. } = &mut expr.kind
            && text_of(pattern).is_none_or(|text| text.contains('\\'))
        {
            *escape = Some('\\');
        }
    }

    /// Writes out `(a, b) > (x, y)`, because a NULL in a `STRUCT` would count as the largest value. The first term can
    /// still use an index.
    pub(super) fn compare_rows_by_fields(&self, expr: &mut Expr) {
        let ExprKind::Binary { operator, left, right } = &expr.kind else { return };
        let template = match operator {
            Operator::Greater | Operator::GreaterOrEqual => "x >= y AND (x > y OR z)",
            Operator::Less | Operator::LessOrEqual => "x <= y AND (x < y OR z)",
            _ => return,
        };
        let (ExprKind::Struct(own), ExprKind::Struct(others)) = (&left.kind, &right.kind) else { return };
        let mut pairs = own.iter().zip(others).map(|(own, other)| (&own.1, &other.1)).rev();
        let last = if own.len() == others.len() { pairs.next() } else { None };
        let Some((own, other)) = last else { return };
        let last = trees::binary(*operator, own.clone(), other.clone());
        match pairs.try_fold(last, |rest, (own, other)| self.fill(template, &[own, other, &rest])) {
            Some(written) => *expr = written,
            None => self.warn_of_result(expr, Some("NULL counts as the largest value in a row")),
        }
    }

    /// The type of an expression after the planner's later steps.
    pub(super) fn final_type(&self, expr: &Expr) -> Option<Type> {
        let mut settled = expr.clone();
        Walk { names: self.names, variables: Vec::new(), carried: &[] }.visit(&mut settled, false);
        ratios::widen(&mut settled, self.names).ok()?;
        self.names.result_type(&settled).ok()
    }

    /// Notes that the query has a correction, unless it must be planned without any.
    pub(super) fn may_correct(&self) -> bool {
        let notes = &self.names.planner.notes;
        notes.is_corrected.set(!notes.forbids_corrections);
        !notes.forbids_corrections
    }

    /// The expression of a template with these operands. None if it would be too large.
    pub(super) fn fill(&self, template: &str, operands: &[&Expr]) -> Option<Expr> {
        let is_small = operands
            .iter()
            .all(|operand| operand.parts().len() <= OPERAND_PARTS_MAX && trees::depth(operand) <= SQL_DEPTH_MAX / 2);
        if !is_small || !self.may_correct() {
            return None;
        }
        let mut filled = parse_expression(template).ok()?;
        substitute(&mut filled, operands, operands.first()?.span);
        Some(filled)
    }
}

/// Whether a literal in the pattern has a class such as `\s`.
pub(super) fn has_class(pattern: &Expr) -> bool {
    let classes = [r"\s", r"\S", r"\d", r"\D", r"\w", r"\W", "[:"];
    pattern.parts().into_iter().filter_map(text_of).any(|text| classes.iter().any(|class| text.contains(class)))
}

pub(super) fn is_equality(expr: &Expr) -> bool {
    use Operator::{Equal, IsDistinctFrom, IsNotDistinctFrom, NotEqual};
    matches!(
        expr.kind,
        ExprKind::In { .. } | ExprKind::Binary { operator: Equal | NotEqual | IsDistinctFrom | IsNotDistinctFrom, .. }
    )
}

fn substitute(template: &mut Expr, operands: &[&Expr], span: Span) {
    let name = template.as_column().map(|name| name.text.as_str());
    if let Some((_, operand)) = ["x", "y", "z"].into_iter().zip(operands).find(|(own, _)| name == Some(*own)) {
        *template = (*operand).clone();
        return;
    }
    if let ExprKind::Call { name, arguments, .. } = &mut template.kind {
        *template = Expr::call(&name.text, std::mem::take(arguments), span);
    }
    template.span = span;
    template.children_mut().into_iter().for_each(|child| substitute(child, operands, span));
}
