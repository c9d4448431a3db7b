//! The comparisons that are known to give PostgreSQL's result: in conditions, joins, groups, sets and sorts.

use levada_api::echo;
use levada_model::json;

use super::database::REAL_NAME;
use super::operations::{Check, Value};
use super::roles::{
    ANY, BOOLEAN, BYTES, CANONICAL, DOCUMENT, DOUBLE, ENUM, INTERVAL, JSON, LENGTH, MOMENT, PADDED, PostgresType, REAL,
    Roles, TEXT, TIME, TYPES, UUID, narrowest, role_if, with_arrays,
};
use super::{DatabaseMeaning, text_of};
use crate::functions::uuid_text;
use crate::plan::catalog::Column;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::plan::planner::Planner;
use crate::syntax::{Expr, ExprKind, Name, Operator, SortItem};
use crate::types::Type;

const ORDERED: Roles = with_arrays(TEXT | PADDED | UUID | BOOLEAN | DOUBLE | REAL | MOMENT | TIME | LENGTH | BYTES);
const EQUATABLE: Roles = ORDERED | with_arrays(ENUM | CANONICAL | DOCUMENT);

/// What a query does with some values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    Order,
    Equality,
}

/// Checks the resolved values of a clause such as `GROUP BY`, each of which is compared only with itself.
pub(in crate::plan) fn check_keys<'e>(values: impl IntoIterator<Item = &'e Expr>, names: &Names<'_>) {
    if let Some(check) = Check::new(names) {
        values.into_iter().for_each(|value| check.compare(Usage::Equality, &[check.value(value)]));
    }
}

/// Checks the resolved items of `ORDER BY`. As in PostgreSQL, `DESC` puts NULL first.
pub(in crate::plan) fn check_order(items: &mut [SortItem], names: &Names<'_>) {
    let Some(check) = Check::new(names) else { return };
    for SortItem { value, order } in items {
        let value = check.value(value);
        order.has_nulls_first |= order.has_default_nulls && order.is_descending && value.known.is_some();
        check.compare(Usage::Order, &[value]);
    }
}

/// Checks the resolved columns of `USING`.
pub(in crate::plan) fn check_using(sides: [&Expr; 2], names: &Names<'_>) {
    if let Some(check) = Check::new(names) {
        check.compare_sides(Usage::Equality, &sides.map(|side| check.value(side)));
    }
}

/// Checks the columns of a set operation. All but `UNION ALL` compare their rows.
pub(in crate::plan) fn check_set(columns: &[Column], compares_rows: bool, planner: &Planner<'_>) {
    let needed = if compares_rows { EQUATABLE } else { TYPES };
    for column in columns {
        if compares_rows && column.database_type.as_ref().is_some_and(|known| known.is(DOCUMENT)) {
            planner.notes.uses_whole_json.set(true);
        }
        if let Some(known) = column.database_type.as_ref().filter(|known| known.roles & needed == 0) {
            let shown = Name::exact(&column.name).to_string();
            let warning = difference(&shown, known).unwrap_or_else(|| unknown_comparison(&shown));
            planner.notes.add_slip(warning);
        }
    }
}

impl Check<'_> {
    /// Warns unless these values are known to be compared with each other correctly.
    pub(super) fn compare(&self, usage: Usage, values: &[Value<'_>]) {
        if values.iter().all(|value| matches!(value.expr.kind, ExprKind::Struct(_))) {
            let rows: Vec<_> = values.iter().map(|row| row.expr.children()).collect();
            for index in 0..rows.first().map_or(0, Vec::len) {
                let fields = rows.iter().filter_map(|row| row.get(index)).map(|field| self.value(field));
                self.compare(usage, &fields.collect::<Vec<_>>());
            }
            return;
        }
        self.note_whole_json(values);
        let Some(common) = common_type(values) else { return };
        // An operator measures an interval. A sort or a group would compare its months first.
        let intervals = if values.len() > 1 { INTERVAL } else { 0 };
        let needed = intervals | if usage == Usage::Order { ORDERED } else { EQUATABLE };
        if common.roles & needed == 0 {
            self.warn_of_values(usage, values);
        } else if common.roles & EQUATABLE == 0 && usage == Usage::Equality && self.is_like_join(usage, values) {
            self.warn(format!(
                "{} is an interval, and in a join a month does not equal 30 days: write a >= b AND a <= b for a = b",
                self.names.shown(values[0].expr)
            ));
        } else if values.iter().any(Value::is_double) && values.iter().any(|value| self.is_longer_than_double(value)) {
            self.warn(unknown_comparison(&self.names.shown(values[0].expr)));
        } else if let Some(time) = values.iter().find(|value| value.is_fine_time())
            && self.is_like_join(usage, values)
        {
            if self.runs_once() && self.reads_only_mirrors() {
                return self.names.planner.notes.compares_fine_times.set(true);
            }
            self.warn(format!(
                "{} has microseconds, but is compared in milliseconds, so times that differ can be equal: join on a \
                 key, or write DATE_TRUNC('millisecond', …) around each side",
                self.names.shown(time.expr)
            ));
        }
    }

    /// Checks the comparison of the two sides of a join or of `IN` with a query, where the JSON `1` would equal `"1"`.
    pub(super) fn compare_sides(&self, usage: Usage, sides: &[Value<'_>; 2]) {
        if sides.iter().any(|side| side.is(JSON)) && common_type(sides).is_some() {
            self.warn_of_values(usage, sides);
        } else {
            self.compare(usage, sides);
        }
    }

    /// Warns of an operation that PostgreSQL groups in another way, unless PostgreSQL then rejects it.
    pub(super) fn check_precedence(&self, expr: &Expr, operands: &[Value<'_>]) {
        let ExprKind::Binary { operator: Operator::Concat, left, .. } = &expr.kind else {
            return self.warn_of_result(expr, Some("comparisons apply from left to right here, so write parentheses"));
        };
        if operands[0].is(JSON) || text_of(left).is_some_and(|text| json::check(text.as_bytes()).is_ok()) {
            self.warn_of_result(expr, Some("-> binds tighter than || here, so write JSONB_CONCAT or CONCAT"));
        }
    }

    /// Warns about values that have no common type, or one that does not support this usage.
    pub(super) fn warn_of_values(&self, usage: Usage, values: &[Value<'_>]) {
        let literals = values.iter().filter(|value| is_literal(value.expr));
        let texts: Vec<_> = literals.flat_map(|literal| literal.expr.parts()).filter_map(text_of).collect();
        // Each further value of a long list would cost as much, for the same advice.
        let mut typed = values.iter().filter(|value| !is_literal(value.expr));
        let specific = typed.find_map(|value| {
            let known = value.known.as_ref()?;
            let shown = self.names.shown(value.expr);
            match &known.origin {
                Some(DatabaseMeaning::Enum(name)) if usage == Usage::Order => Some(format!(
                    "{shown} has the enum {}, but is ordered by its text, and not by the order of its labels: write \
                     CASE {shown} WHEN 'first' THEN 1 … END, or {shown}::TEXT to order it as a string",
                    echo(name)
                )),
                Some(DatabaseMeaning::Uuid) => {
                    let text = texts.iter().find(|text| uuid_text(text).is_ok_and(|usual| usual != **text))?;
                    let text = echo(text);
                    Some(format!(
                        "{shown} is a uuid, but is compared as a lowercase string with hyphens: write '{text}'::uuid"
                    ))
                }
                _ if known.is(MOMENT | TIME) && !texts.is_empty() => Some(unknown_time(&shown)),
                _ => difference(&shown, known),
            }
        });
        let first = values.iter().find(|value| value.known.is_some() && !is_literal(value.expr));
        let shown = self.names.shown(first.unwrap_or(&values[0]).expr);
        self.warn(specific.unwrap_or_else(|| unknown_comparison(&shown)));
    }

    /// Returns whether all sources are mirrored tables. Only their records still have the microseconds.
    fn reads_only_mirrors(&self) -> bool {
        let planner = self.names.planner;
        let sources = planner.sources.borrow();
        sources.iter().all(|source| planner.catalog.declaration(&source.name).is_some_and(|table| table.is_mirrored()))
    }

    /// Whether two values of rows are tested for equality, or times of two sources for their order.
    fn is_like_join(&self, usage: Usage, values: &[Value<'_>]) -> bool {
        if usage == Usage::Equality {
            let of_rows =
                values.iter().filter(|value| !trees::columns(value.expr).is_empty() || trees::has_subquery(value.expr));
            return of_rows.count() > 1;
        }
        let columns = values.iter().filter(|value| value.is_fine_time()).flat_map(|time| trees::columns(time.expr));
        let mut sources = columns.map(|name| self.names.origin(name)?.source);
        values.len() > 1 && sources.next().is_some_and(|first| sources.any(|other| other != first))
    }
}

/// The type to which PostgreSQL converts all these values. It has no roles if Levada would read one in another way.
/// None if there is nothing to check: no value is from a mirror, or PostgreSQL would reject the combination.
pub(super) fn common_type(values: &[Value<'_>]) -> Option<PostgresType> {
    if Value::are_own(values) {
        return None;
    }
    let typed = values.iter().filter(|value| !is_literal(value.expr) && !is_plain_constant(value.expr));
    let leader = typed.filter_map(|value| value.known.as_ref()).fold(PostgresType::new(ANY), PostgresType::merged);
    let mut common = leader.clone();
    for Value { expr, known } in values {
        let Some(known) = known else { continue };
        if leader.roles != ANY && is_literal(expr) {
            let mut texts = expr.parts().into_iter().filter_map(text_of);
            let has_other_length = matches!(leader.origin, Some(DatabaseMeaning::Padded(length))
                if texts.any(|text| text.chars().count() != length));
            // Where the planner parses JSON, the literal is gone by now.
            let unread = role_if(expr.parameter().is_none(), with_arrays(DOCUMENT | JSON));
            if known.roles & !unread & narrowest(leader.roles) == 0 || has_other_length {
                common.roles = 0;
            }
        } else if is_plain_constant(expr) && leader.is(TYPES) && !leader.is(DOUBLE | REAL | BOOLEAN) {
            return None;
        } else {
            common = common.merged(known);
        }
    }
    Some(common)
}

/// Whether it is a string literal or an array of those. A cast to a string does not count, because the casts to `uuid`
/// and to enums have that form too.
pub(super) fn is_literal(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::String(_) => true,
        ExprKind::Cast { value, to } => to.contains(|part| *part == Type::String) && is_literal(value),
        ExprKind::Array(elements) => {
            elements.iter().all(|element| is_literal(element) || matches!(element.kind, ExprKind::Null))
        }
        _ => false,
    }
}

/// Whether a string literal comes first among constants of other types. The binder then makes strings of them all.
pub(super) fn turns_into_strings(choices: &[Value<'_>]) -> bool {
    let first = choices.iter().find(|choice| !matches!(choice.expr.kind, ExprKind::Null));
    first.is_some_and(|first| text_of(first.expr).is_some())
        && choices.iter().any(|choice| {
            choice.is(DOUBLE | REAL | BOOLEAN) && !choice.is(TEXT) && trees::columns(choice.expr).is_empty()
        })
}

/// Why most operations on a value of this type are not known to be right, and the remedy.
pub(super) fn difference(shown: &str, known: &PostgresType) -> Option<String> {
    let (name, cause) = match &known.origin {
        _ if known.is(JSON) => {
            return Some(format!(
                "{shown} is JSON, whose null, order and text differ from PostgreSQL's: write JSONB_CONCAT to merge \
                 objects, or ->> and a cast for the value of a field"
            ));
        }
        Some(DatabaseMeaning::Citext) => (
            "citext".to_owned(),
            format!("is compared with its case: write LOWER(…) around each side, or {shown}::TEXT if the case counts"),
        ),
        Some(DatabaseMeaning::Padded(length)) => {
            (format!("char({length})"), format!("is compared with the spaces at its end: write RTRIM({shown})"))
        }
        Some(DatabaseMeaning::Text(name)) => {
            let cause = match name.as_str() {
                REAL_NAME => "is read as a DOUBLE, so its digits after the sixth can differ".to_owned(),
                "interval" => format!("is treated as a string: write {shown}::INTERVAL for its length"),
                "inet" => format!("is treated as a string: write CONCAT({shown}) for its text"),
                _ => format!("is treated as a string: write {shown}::TEXT for its text"),
            };
            (echo(name).into_owned(), cause)
        }
        _ => return None,
    };
    Some(format!("{shown} has the type {name}, but {cause}"))
}

pub(super) fn unknown_time(shown: &str) -> String {
    format!(
        "{shown} can differ from PostgreSQL, because times are read in milliseconds, and in UTC: write a literal such \
         as '2026-01-31' for a date or '2026-01-31 12:00:00.123' for a time, and page by the time and the key"
    )
}

fn unknown_comparison(shown: &str) -> String {
    format!("{shown} is not known to be compared as in PostgreSQL: cast all values to one number type, or to TEXT")
}

fn is_plain_constant(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Number(_) | ExprKind::Boolean(_))
}
