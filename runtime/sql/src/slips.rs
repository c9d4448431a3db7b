//! Expressions that are valid, but almost never mean what their author wants: mostly habits from other dialects. They
//! show in the text alone. Not here: what only the records show (`faults`).

use levada_model::TimeDoubt;

use crate::faults::excerpt;
use crate::functions::{Evaluates, FunctionKind, Takes, built_in};
use crate::syntax::{Expr, ExprKind, Name, Operator, Query, Statement, StatementKind};
use crate::time_pattern::{PostgresPattern, TimePattern};
use crate::types::Type;

/// The maximum number of slips that are reported for one statement.
pub(crate) const SLIPS_MAX: usize = 8;
const NO_COLUMN: &str = "because it is a value and no column: name the column, or choose one with CASE ? WHEN 'a' THEN a WHEN 'b' THEN b END";

impl Statement {
    /// A warning with the remedy for each expression that is probably a slip.
    pub fn slips(&self) -> Vec<String> {
        let slips =
            self.parts().into_iter().filter_map(|part| slip(part).map(|words| format!("{} {words}", excerpt(part))));
        let mut warnings = Vec::new();
        for warning in slips.chain(self.constant_keys()).take(SLIPS_MAX) {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        warnings.extend(self.slip_in_properties());
        warnings
    }

    /// A `?` or a text is a value, and never the name of a column. Only to group by a text is a usual way to get one
    /// group.
    fn constant_keys(&self) -> Vec<String> {
        let mut sorted = Vec::new();
        let mut grouped = Vec::new();
        let mut windows = Vec::new();
        for query in self.query().into_iter().flat_map(Query::all_queries) {
            sorted.extend(&query.order_by);
            grouped.extend(query.group_by.values.iter().chain(&query.distinct_on));
            windows.extend(query.named_windows.iter().map(|(_, window)| window));
        }
        for part in self.parts() {
            match &part.kind {
                ExprKind::Over(call) => windows.push(&call.window),
                ExprKind::Call { clauses: Some(clauses), .. } => sorted.extend(&clauses.order_by),
                _ => (),
            }
        }
        sorted.extend(windows.iter().flat_map(|window| &window.order_by));
        grouped.extend(windows.iter().flat_map(|window| &window.partition_by));
        sorted.retain(|item| matches!(item.value.kind, ExprKind::Parameter(_) | ExprKind::String(_)));
        let mut slips: Vec<_> =
            sorted.iter().map(|item| format!("ORDER BY {} does not sort, {NO_COLUMN}", excerpt(&item.value))).collect();
        if grouped.iter().any(|value| matches!(value.kind, ExprKind::Parameter(_))) {
            slips.push(format!("? does not divide the rows into groups, {NO_COLUMN}"));
        }
        slips
    }

    fn slip_in_properties(&self) -> Option<String> {
        let StatementKind::Create(create) = &self.kind else { return None };
        let pattern = create.properties.iter().find(|property| property.name.is("TIMESTAMP_FORMAT"))?;
        Some(format!("TIMESTAMP_FORMAT {}", TimePattern::new(&pattern.value).ok()?.slip()?))
    }
}

/// The words that follow the text of a built-in call or of `LIKE`, for a slip in a constant. The planner asks, because
/// it has the values of `?`.
pub(crate) fn slip_in_constant(expr: &Expr) -> Option<&'static str> {
    let (name, arguments) = match &expr.kind {
        ExprKind::Call { name, arguments, .. } => (name, arguments),
        ExprKind::Like { pattern, escape: None, .. } => {
            let ExprKind::String(pattern) = &pattern.kind else { return None };
            return [r"\_", r"\%", r"\\"].iter().any(|escaped| pattern.contains(escaped)).then_some(
                r"reads \ as a plain character: add ESCAPE '\' to let it quote the next one, or ESCAPE '!' if it is plain",
            );
        }
        _ => return None,
    };
    match (&arguments.get(1)?.kind, arguments.len()) {
        (ExprKind::String(pattern), _)
            if built_in(name).is_some_and(|function| function.traits.takes == Takes::TimePattern) =>
        {
            TimePattern::new(pattern).ok()?.slip()
        }
        (ExprKind::String(pattern), _) if name.is("TO_CHAR") => PostgresPattern::new(pattern).ok()?.slip(),
        (ExprKind::String(old), _) if name.is("REPLACE") && old.is_empty() => {
            Some("finds the empty string between all characters: give a string to replace")
        }
        (ExprKind::Number(start), 3) if name.is("SUBSTRING") && start == "0" => {
            Some("begins at the first character, and not before it as in PostgreSQL: write 1, or use SUBSTR")
        }
        (ExprKind::Number(digits), _) if ["ROUND", "TRUNC", "TRUNCATE"].iter().any(|function| name.is(function)) => {
            (scale_of_cast(&arguments[0])? < digits.parse().ok()?).then_some(
                "asks for more digits than its cast keeps, and NUMERIC alone keeps 3: leave the cast out, or write \
                 more digits, as in DECIMAL(28, 10)",
            )
        }
        _ => None,
    }
}

/// The digits after the point that a cast to `DECIMAL` keeps, if the value is such a cast or a function of one.
fn scale_of_cast(value: &Expr) -> Option<u8> {
    match &value.kind {
        ExprKind::Cast { to: Type::Decimal { scale, .. }, .. } => Some(*scale),
        ExprKind::Negate(value) => scale_of_cast(value),
        ExprKind::Call { name, arguments, .. }
            if ["ABS", "MAX", "MIN", "SUM"].iter().any(|function| name.is(function)) =>
        {
            scale_of_cast(arguments.first()?)
        }
        _ => None,
    }
}

/// The words that follow the text of the expression.
fn slip(expr: &Expr) -> Option<&'static str> {
    match &expr.kind {
        _ if conditional_operands(expr).into_iter().flat_map(Expr::parts).any(gives_rows) => Some(
            "does not guard EXPLODE, which runs for each row, so a row without elements is dropped, and a row with several \
             is repeated: choose the array instead, with EXPLODE(CASE … END), and write a single value as ARRAY[value]",
        ),
        ExprKind::Binary { operator, left, right } if is_null(left) || is_null(right) => match operator {
            Operator::Equal => Some("is never true, because nothing equals NULL: write IS NULL"),
            _ if *operator == Operator::NotEqual || operator.is_order() => {
                Some("is never true, because a comparison with NULL is NULL: write IS NOT NULL")
            }
            _ => None,
        },
        ExprKind::Binary { operator, .. } if operator.is_order() || *operator == Operator::Equal => {
            slip_with_unit(expr)
        }
        ExprKind::Between { .. } => slip_with_unit(expr),
        ExprKind::In { list, is_negated: false, .. } if list.iter().any(is_null) => {
            Some("does not find NULL, because nothing equals NULL: add OR … IS NULL")
        }
        ExprKind::In { list, .. } if list.iter().any(is_null) => {
            Some("is never true, because a comparison with NULL is NULL: remove NULL from the list")
        }
        ExprKind::Case { operand: Some(_), branches, .. } if branches.iter().any(|branch| is_null(&branch.0)) => {
            Some("never chooses WHEN NULL, because nothing equals NULL: write CASE WHEN … IS NULL")
        }
        ExprKind::Call { name, arguments, .. } => slip_with_pattern(name, arguments),
        _ => None,
    }
}

/// The operands that an expression needs only for some rows. It always needs its first one.
fn conditional_operands(expr: &Expr) -> Vec<&Expr> {
    let is_conditional = match &expr.kind {
        ExprKind::Case { .. } | ExprKind::And(_) | ExprKind::Or(_) => true,
        ExprKind::Call { name, .. } => {
            built_in(name).is_some_and(|function| function.traits.evaluates != Evaluates::All)
        }
        _ => false,
    };
    if is_conditional { expr.children().into_iter().skip(1).collect() } else { Vec::new() }
}

fn gives_rows(expr: &Expr) -> bool {
    let ExprKind::Call { name, .. } = &expr.kind else { return false };
    built_in(name).is_some_and(|function| function.kind() == FunctionKind::Table)
}

/// The columns of every row that are times have the type `BIGINT`, so no conversion checks a number beside them.
fn slip_with_unit(comparison: &Expr) -> Option<&'static str> {
    let operands = comparison.children();
    let has_time = operands.iter().any(|operand| match &operand.kind {
        ExprKind::Column { name, .. } => name.is("ROWTIME") || name.is("WINDOWSTART") || name.is("WINDOWEND"),
        _ => false,
    });
    let has_doubt = operands.iter().any(|operand| match &operand.kind {
        ExprKind::Number(digits) => TimeDoubt::of(digits, None).is_some(),
        _ => false,
    });
    (has_time && has_doubt).then_some(
        "has a time that is read as milliseconds, but looks like seconds or another unit: write it like '2026-01-31 12:00'",
    )
}

fn slip_with_pattern(function: &Name, arguments: &[Expr]) -> Option<&'static str> {
    let is_extract = function.is("REGEXP_EXTRACT") || function.is("REGEXP_EXTRACT_ALL");
    match arguments {
        [pattern, text, ..] if is_extract && are_swapped(pattern, text) => {
            Some("takes the pattern first, and the text second: swap them")
        }
        [text, pattern, _] if function.is("REGEXP_REPLACE") && are_swapped(pattern, text) => {
            Some("takes the text first, and the pattern second: swap them")
        }
        [_, _, Expr { kind: ExprKind::String(new), .. }] if function.is("REGEXP_REPLACE") && has_quoted_group(new) => {
            Some(r"inserts no group, because \ only quotes the next character: write $1 for the first group")
        }
        _ => None,
    }
}

/// Whether the text is fixed and the pattern is not, or only the text has the signs of a pattern.
fn are_swapped(pattern: &Expr, text: &Expr) -> bool {
    const SIGNS: [char; 7] = ['\\', '[', '(', '+', '*', '^', '$'];
    match (&pattern.kind, &text.kind) {
        (ExprKind::String(pattern), ExprKind::String(text)) => text.contains(SIGNS) && !pattern.contains(SIGNS),
        (_, ExprKind::String(_) | ExprKind::Parameter(_)) => {
            pattern.parts().iter().any(|part| matches!(part.kind, ExprKind::Column { .. }))
        }
        _ => false,
    }
}

/// Whether a replacement has `\1`, as PostgreSQL names a group, or Python's `\g<name>`.
fn has_quoted_group(replacement: &str) -> bool {
    let mut quoted = replacement.split(r"\\").flat_map(|part| part.split('\\').skip(1));
    quoted.any(|rest| rest.starts_with(|first: char| first.is_ascii_digit()) || rest.starts_with("g<"))
}

fn is_null(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Null)
}
