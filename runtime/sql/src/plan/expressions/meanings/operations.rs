//! A query over mirrored tables gives PostgreSQL's rows, or warns. This walk finds the PostgreSQL type of each part of
//! an expression, and warns of each operation that is not known to be right for these types.
//!
//! Not here: the types (`roles`), the lists of what is right (`rules`, `comparisons`), the implicit and the written
//! conversions (`operands`, `casts`), and what the planner writes to get PostgreSQL's result (`corrections`).

use super::comparisons::{Usage, check_keys, check_order, common_type, difference, is_literal, turns_into_strings};
use super::corrections::{COMPOSITE, LOCAL_CLASSES, has_class, is_equality};
use super::operands::Literal;
use super::roles::{
    ANY, BOOLEAN, CANONICAL, DATE, DOCUMENT, DOUBLE, EXACT, INEXACT, JSON, LOCAL, MOMENT, OTHER, PADDED, PRINTED,
    PostgresType, REAL, ROW, Roles, SAME_DIGITS, SERIALIZED, TEXT, TYPES, ZONE, ZONED, narrowest, role_if, with_arrays,
};
use super::rules::{self, Gives};
use super::{DatabaseMeaning, Meaning, of, text_of};
use crate::functions::{Compares, FunctionInfo, Means};
use crate::intervals::is_comparison;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::syntax::{Expr, ExprKind, Name, Operator, Provenance, SubqueryKind};
use crate::types::Type;

/// When the clocks go back, a local time occurs twice. PostgreSQL takes the later moment.
const LATER_MOMENT: &str =
    "CASE WHEN CONVERT_TZ(z + INTERVAL '1 hour', 'UTC', y) = x THEN z + INTERVAL '1 hour' ELSE z END";

/// The functions whose arguments have one type.
pub(super) const CHOICES: [&str; 5] = ["COALESCE", "NULLIF", "GREATEST", "LEAST", "ARRAY_CONCAT"];

/// One walk over a resolved expression, from the inside.
pub(super) struct Check<'a> {
    pub(super) names: &'a Names<'a>,
}

/// An operand that has been walked.
pub(super) struct Value<'e> {
    pub(super) expr: &'e Expr,
    pub(super) known: Known,
}

/// The PostgreSQL type of a value, or `None` for a value of Levada's own: one from another source, from a function that
/// PostgreSQL lacks, or from an operation that already has a warning.
pub(super) type Known = Option<PostgresType>;

/// The type that a resolved expression has in PostgreSQL.
pub(in crate::plan) fn database_type(expr: &Expr, names: &Names<'_>) -> Option<PostgresType> {
    let known = Check::new(names)?.value(expr).known?;
    // Beside another query's column, a literal is neither parsed as JSON nor padded.
    Some(PostgresType { roles: known.roles & !role_if(known.is(TEXT), DOCUMENT | JSON | PADDED), ..known })
}

/// PostgreSQL's query of a table also reads the tables that inherit from it.
pub(in crate::plan) fn check_sources(names: &Names<'_>) {
    for declaration in names.sources.iter().filter_map(|source| Some(&source.stored.as_ref()?.declaration)) {
        if declaration.selected.as_ref().is_some_and(|selected| selected.has_children) {
            names.planner.notes.add_slip(format!(
                "{} lacks the rows of the tables that inherit from it, as with FROM ONLY in PostgreSQL: publish these \
                 tables, and add them with UNION ALL",
                Name::exact(&declaration.name)
            ));
        }
    }
}

impl Value<'_> {
    /// Whether they have a value of Levada's own, and otherwise only constants.
    pub(super) fn are_own(values: &[Self]) -> bool {
        values.iter().any(|value| value.known.is_none())
            && values.iter().all(|value| value.known.is_none() || trees::is_constant(value.expr))
    }

    pub(super) fn is_fine_time(&self) -> bool {
        self.known.as_ref().and_then(|known| known.origin.as_ref()).is_some_and(DatabaseMeaning::is_fine_time)
    }

    /// Whether it has one of these roles, and is neither NULL nor a string literal.
    pub(super) fn is(&self, roles: Roles) -> bool {
        self.known.as_ref().is_some_and(|known| known.is(roles)) && !is_literal(self.expr)
    }

    /// Whether it is a `double precision`, and not only a number that converts to one.
    pub(super) fn is_double(&self) -> bool {
        self.is(DOUBLE) && !self.is(INEXACT)
    }

    fn roles(&self) -> Roles {
        self.known.as_ref().map_or(ANY, |known| known.roles)
    }

    fn with(self, change: fn(PostgresType) -> PostgresType) -> Self {
        Self { known: self.known.map(change), ..self }
    }
}

impl<'a> Check<'a> {
    /// Returns `None` if the `SELECT` reads no mirrored column.
    pub(super) fn new(names: &'a Names<'a>) -> Option<Self> {
        names.reads_database().then_some(Self { names })
    }

    /// Finds an expression's type. With `is_rounded`, no reader sees its digit count, so a correction may add digits.
    pub(super) fn visit(&self, expr: &mut Expr, is_rounded: bool) -> Known {
        let notes = &self.names.planner.notes;
        match &expr.kind {
            _ if let Provenance::Checked(index) = expr.provenance => return notes.checked_type(index),
            ExprKind::Column { name, .. } => return self.names.database_type_of(name),
            ExprKind::Null => return Some(PostgresType::new(ANY)),
            ExprKind::Boolean(_) => return Some(PostgresType::new(BOOLEAN)),
            ExprKind::Number(digits) => return Some(PostgresType::of_number(digits)),
            ExprKind::String(_) if let Some(origin) = notes.cast_type(expr) => {
                return Some(PostgresType::of_sql(&Type::String, Some(&Meaning::Database(origin))));
            }
            ExprKind::String(_) if expr.provenance == Provenance::SignedString => {
                self.warn_of_result(expr, Some("a plus sign does not convert a string, so cast it to a number"));
                return None;
            }
            ExprKind::String(text) => return Some(PostgresType::of_literal(text)),
            ExprKind::Parameter(_) | ExprKind::Lambda { .. } | ExprKind::Map(_) => return None,
            // The literal of a `?` with an array or an object.
            ExprKind::Cast { value, to: Type::Json }
                if matches!(value.kind, ExprKind::Array(_) | ExprKind::Struct(_)) =>
            {
                return None;
            }
            _ => (),
        }
        let rounded_type = self.rounded_type(expr);
        let is_rounded = is_rounded || rounded_type.is_some() || is_comparison(expr);
        let types = self.visit_operands(expr, rounded_type.as_ref(), is_rounded);
        if expr.provenance == Provenance::OtherPrecedence {
            self.check_precedence(expr, &values(expr, &types));
        }
        let operand = types.first().cloned().flatten();
        let has_same_digits = types.iter().flatten().all(PostgresType::has_same_digits);
        let mut known = match notes.cast_type(expr) {
            Some(origin) => self.of_meaning(expr, Some(Meaning::Database(origin))),
            None => self.operation(expr, types, is_rounded),
        };
        if let Some(sql_type) = rounded_type {
            known = self.finish_rounding(expr, known, operand.as_ref(), &sql_type);
        }
        if !has_same_digits && let Some(known) = &mut known {
            known.roles &= !with_arrays(SAME_DIGITS);
        }
        // A literal that has passed through a function is a `text`, so a `char(n)` beside it loses its padding.
        if let Some(known) = &mut known
            && known.is(TEXT)
            && !is_literal(expr)
        {
            known.roles &= !PADDED;
        }
        self.watch_whole_double(expr, known.as_ref());
        if matches!(expr.provenance, Provenance::Plain | Provenance::OtherPrecedence | Provenance::Cast(_)) {
            expr.provenance = Provenance::Checked(notes.add_checked_type(known.as_ref()));
        }
        known
    }

    /// Pairs an expression that has been walked with its type.
    pub(super) fn value<'e>(&self, expr: &'e Expr) -> Value<'e> {
        let known = match expr.provenance {
            Provenance::Checked(index) => self.names.planner.notes.checked_type(index),
            _ => self.visit(&mut expr.clone(), false),
        };
        Value { expr, known }
    }

    pub(super) fn warn(&self, warning: String) {
        self.names.planner.notes.add_slip(warning);
    }

    pub(super) fn warn_of_result(&self, expr: &Expr, remedy: Option<&str>) {
        let remedy = remedy.map(|remedy| format!(": {remedy}")).unwrap_or_default();
        self.warn(format!("{} is not known to give PostgreSQL's result{remedy}", self.names.shown(expr)));
    }

    /// Checks an expression whose children have these types.
    fn operation(&self, expr: &mut Expr, mut types: Vec<Known>, is_rounded: bool) -> Known {
        let boolean = Some(PostgresType::new(BOOLEAN));
        let all: Vec<_> = (0..types.len()).collect();
        self.watch_json_nulls(expr, &mut types);
        self.convert_operands(expr, &mut types);
        if compares_literals(expr, &types) {
            self.warn_of_result(expr, Some("PostgreSQL compares two literals as strings, so cast the first one"));
            return boolean;
        }
        let tests_json = is_equality(expr) || matches!(expr.kind, ExprKind::IsNull { .. });
        if tests_json && self.compare_json(expr, &mut types, &all) {
            return boolean;
        }
        match &expr.kind {
            _ if is_equality(expr) || is_comparison(expr) => {
                let usage = if is_equality(expr) { Usage::Equality } else { Usage::Order };
                self.read_literals(expr, &mut types, &all);
                self.read_compared_intervals(expr, &mut types);
                self.round_to_doubles(expr, &mut types, &all);
                self.compare(usage, &values(expr, &types));
                self.compare_rows_by_fields(expr);
                boolean
            }
            ExprKind::Binary { operator: Operator::Concat, .. }
                if types.iter().flatten().any(PostgresType::is_array) =>
            {
                if values(expr, &types).iter().any(|value| self.is_computed_null(value)) {
                    self.warn_of_result(expr, Some("PostgreSQL adds a computed NULL as an element, so cast that NULL"));
                    return None;
                }
                if self.runs_once() {
                    self.read_array_operands(expr, &mut types);
                }
                let elements = values(expr, &types).into_iter().map(|value| value.with(PostgresType::into_element));
                self.unite(&elements.collect::<Vec<_>>()).map(PostgresType::into_array)
            }
            // A type such as `tsvector` can have its own `||`.
            ExprKind::Binary { operator: Operator::Concat, .. }
                if values(expr, &types).iter().any(|value| value.is(CANONICAL | OTHER))
                    && !values(expr, &types).iter().any(|value| value.is(TEXT)) =>
            {
                self.warn_of_values(Usage::Equality, &values(expr, &types));
                None
            }
            // With a string literal, only `jsonb` would be merged. A declaration does not tell it from `json`.
            // A literal that has passed through a function, as in `MIN('1')`, is `text`.
            ExprKind::Binary { operator: Operator::Concat, left, right }
                if self.runs_once()
                    && values(expr, &types)
                        .iter()
                        .all(|value| value.is(JSON) && (is_literal(value.expr) || !value.is(TEXT))) =>
            {
                *expr = Expr::call("JSONB_CONCAT", vec![(**left).clone(), (**right).clone()], expr.span);
                self.call(expr, types, is_rounded)
            }
            ExprKind::Binary { operator: Operator::Subtract, .. } if has_misread_time(&values(expr, &types)) => {
                self.warn_of_values(Usage::Order, &values(expr, &types));
                None
            }
            &ExprKind::Binary { operator, .. } => {
                self.read_terms(operator, expr, &mut types);
                let known = self.apply(operator.text(), expr, &types)?;
                self.check_arithmetic(expr, known, &types, is_rounded)
            }
            ExprKind::Negate(_) if narrowest(values(expr, &types)[0].roles()) == REAL => types.pop()?,
            ExprKind::Negate(_) => self.apply("-", expr, &types),
            ExprKind::IsNull { .. } => {
                if values(expr, &types)[0].is(OTHER) {
                    self.watch(expr.children_mut().pop()?, COMPOSITE);
                }
                self.apply("IS_NULL", expr, &types)
            }
            ExprKind::Like { .. } => {
                let known = self.apply("LIKE", expr, &types)?;
                Self::escape_with_backslash(expr);
                Some(known)
            }
            ExprKind::Case { operand, branches, .. } => {
                let first = usize::from(operand.is_some());
                let end = first + 2 * branches.len();
                let is_test = |index: usize| index < first || (index < end && (index - first).is_multiple_of(2));
                let (tests, results): (Vec<_>, Vec<_>) = (0..types.len()).partition(|index| is_test(*index));
                if operand.is_none() {
                    self.read_literals_as(&Literal::Boolean, expr, &mut types, &tests);
                } else if !self.compare_json(expr, &mut types, &tests) {
                    self.read_literals(expr, &mut types, &tests);
                    self.round_to_doubles(expr, &mut types, &tests);
                    self.compare(Usage::Equality, &values_at(expr, &types, &tests));
                }
                self.choose(expr, &mut types, &results)
            }
            ExprKind::Cast { .. } => self.cast(expr, types.pop()??, is_rounded),
            // Without quotes, the name is Levada's syntax.
            ExprKind::Field { name, .. } if !name.is_quoted => None,
            ExprKind::Field { .. } | ExprKind::Index { .. } if values(expr, &types)[0].is(JSON) => {
                self.read_json_part(expr)
            }
            ExprKind::Field { .. } => None,
            ExprKind::Index { .. } if types[0].is_none() => None,
            ExprKind::Index { .. } => self.apply("[]", expr, &types),
            ExprKind::Array(_) if types.iter().flatten().any(PostgresType::is_array) => {
                self.warn_of_result(expr, Some("it keeps the inner arrays that are empty or NULL"));
                None
            }
            ExprKind::Array(_) => self.choose(expr, &mut types, &all).map(PostgresType::into_array),
            ExprKind::Struct(_) => {
                let is_serialized = types.iter().flatten().all(|field| field.roles & with_arrays(SERIALIZED) != 0);
                Some(PostgresType::new(ROW | role_if(is_serialized, SERIALIZED)))
            }
            ExprKind::Call { .. } | ExprKind::Over(_) => self.call(expr, types, is_rounded),
            ExprKind::Query(subquery) => {
                let columns = self.names.subquery_columns(subquery);
                let usage = match subquery.kind {
                    SubqueryKind::Value => return columns.first()?.database_type.clone(),
                    SubqueryKind::Any(operator) if operator.is_order() => Usage::Order,
                    SubqueryKind::Exists | SubqueryKind::In | SubqueryKind::Any(_) => Usage::Equality,
                };
                for (tested, column) in values(expr, &types).into_iter().zip(columns) {
                    self.compare_sides(usage, &[tested, Value { expr, known: column.database_type.clone() }]);
                }
                boolean
            }
            // The walk has returned before for all but `NOT`, `AND` and `OR`.
            _ => {
                self.read_literals_as(&Literal::Boolean, expr, &mut types, &all);
                boolean
            }
        }
    }

    fn call(&self, expr: &mut Expr, mut types: Vec<Known>, is_rounded: bool) -> Known {
        let (name, arguments, clauses) = match &mut expr.kind {
            ExprKind::Call { name, arguments, clauses } => (&*name, &*arguments, clauses),
            ExprKind::Over(call) => {
                check_keys(&call.window.partition_by, self.names);
                check_order(&mut call.window.order_by, self.names);
                (&call.name, &call.arguments, &mut call.clauses)
            }
            _ => return None,
        };
        let function = self.names.built_in(name)?;
        if !function.arguments.contains(&arguments.len()) {
            // The last argument can name a variant that only PostgreSQL has. Otherwise the binder reports the error.
            let variant = format!("{}:{}", function.name, text_of(arguments.last()?)?);
            return if rules::is_shared(&variant) { self.apply(&variant, expr, &types) } else { None };
        }
        let gives_rows = name.is("REGEXP_MATCHES");
        let mut count = arguments.len();
        if let Some(clauses) = clauses {
            check_order(&mut clauses.order_by, self.names);
            check_keys(arguments.iter().take(usize::from(clauses.is_distinct)), self.names);
            if function.traits.means == Means::Percentile {
                count += clauses.order_by.len();
            }
        }
        types.truncate(count);
        let all: Vec<_> = (0..count).collect();
        if CHOICES.contains(&function.name) || function.name == "JSONB_CONCAT" {
            self.read_literals(expr, &mut types, &all);
        }
        if function.name == "NULLIF" {
            self.round_to_doubles(expr, &mut types, &all);
        }
        self.compare_arguments(function, values(expr, &types));
        match function.name {
            _ if gives_rows => {
                self.warn_of_result(expr, Some("it gives a BOOLEAN instead of rows, so write REGEXP_LIKE"));
                None
            }
            // PostgreSQL compares different types of times without converting them, so the first keeps its type.
            "NULLIF" if values(expr, &types).iter().all(|value| value.is(MOMENT)) => {
                if matches!(&values(expr, &types)[..], [day, other] if day.is(DATE) && !other.is(DATE)) {
                    self.warn_of_result(expr, Some("it gives a TIMESTAMP instead of a DATE, so cast the result"));
                    return None;
                }
                types.swap_remove(0)
            }
            name if CHOICES.contains(&name) => {
                if values(expr, &types)[0].is(JSON) && !values(expr, &types)[0].is(DOCUMENT) {
                    self.warn_of_result(expr, Some("JSON's null counts as NULL"));
                }
                self.unite(&values(expr, &types))
            }
            "LAG" | "LEAD" => self.choose(expr, &mut types, if count == 3 { &[0, 2] } else { &[0] }),
            "CONVERT_TZ" => self.convert_zone(expr, &types),
            "REGEXP_LIKE" => {
                let flags = expr.children()[1].children().first().and_then(|flags| text_of(flags));
                let name = match flags {
                    Some("(?s)") => "~",
                    Some("(?is)") => "~*",
                    _ => function.name,
                };
                self.apply(name, expr, &types)
            }
            "TO_CHAR" if shows_missing_zone(&values(expr, &types)) => {
                self.warn_of_result(expr, Some("TZ gives UTC, also for a time without a zone"));
                None
            }
            "DATE_PART" => {
                let part = expr.children()[0];
                let is_extracted = part.provenance == Provenance::ExtractedPart;
                let name = text_of(part)?.to_ascii_lowercase();
                let known = self.apply(name.trim_end_matches('s'), expr, &types)?;
                Some(if is_extracted { known } else { PostgresType::new(DOUBLE | (known.roles & (PRINTED | EXACT))) })
            }
            name if rules::is_shared(name) => {
                let known = self.apply(name, expr, &types)?;
                self.watch_call(name, expr, &known, &types, is_rounded);
                Some(known)
            }
            _ => self.of_meaning(expr, of(expr, self.names)),
        }
    }

    /// A function compares the elements of its arrays.
    fn compare_arguments(&self, function: &FunctionInfo, mut arguments: Vec<Value<'_>>) {
        let usage = match function.traits.compares {
            Compares::Nothing | Compares::ByPattern => return,
            Compares::Equality if function.name == "CONTAINS_ALL" && arguments.iter().any(|value| value.is(JSON)) => {
                return;
            }
            Compares::Equality => Usage::Equality,
            Compares::ByOperator => match text_of(arguments.remove(1).expr) {
                Some("=" | "<>") => Usage::Equality,
                _ => Usage::Order,
            },
            Compares::Order | Compares::OrderOfSecond => {
                let skipped = usize::from(function.traits.compares == Compares::OrderOfSecond);
                return arguments.into_iter().skip(skipped).for_each(|value| self.compare(Usage::Order, &[value]));
            }
        };
        let elements = arguments.into_iter().map(|value| value.with(PostgresType::into_element));
        self.compare(usage, &elements.collect::<Vec<_>>());
    }

    /// `AT TIME ZONE` must convert in the direction that the PostgreSQL type asks for.
    fn convert_zone(&self, expr: &mut Expr, types: &[Known]) -> Known {
        let arguments = values(expr, types);
        let implied = arguments.iter().position(|argument| argument.expr.provenance == Provenance::ImpliedZone)?;
        let time = arguments[0].known.as_ref()?;
        let reads_local = implied == 2 || of(arguments[0].expr, self.names).is_some_and(|meaning| meaning.is_local());
        let zone = &arguments[if implied == 1 { 2 } else { 1 }];
        let (from, to) = if reads_local { (LOCAL, ZONED) } else { (MOMENT, LOCAL) };
        if narrowest(time.roles) == from && zone.roles() & ZONE != 0 {
            if reads_local && text_of(zone.expr) != Some("UTC") {
                match self.fill(LATER_MOMENT, &[arguments[0].expr, zone.expr, expr]) {
                    Some(corrected) => *expr = corrected,
                    None => self.warn_of_result(expr, Some("a time in the repeated hour of autumn is the earlier one")),
                }
            }
            return Some(PostgresType::new(to));
        }
        self.warn(format!(
            "AT TIME ZONE is not known to convert {} as PostgreSQL does: write CONVERT_TZ(time, from, to), with zones \
             such as 'UTC' and 'Europe/Lisbon'",
            self.names.shown(arguments[0].expr)
        ));
        None
    }

    /// Applies the rule for the operation with this name, or warns that there is none.
    pub(super) fn apply(&self, name: &str, expr: &mut Expr, types: &[Known]) -> Known {
        let operands = values(expr, types);
        if Value::are_own(&operands) {
            return None;
        }
        let roles: Vec<_> = operands.iter().map(Value::roles).collect();
        // Without its padding, a `char(n)` is a `text`.
        let text = PostgresType::new(TEXT).roles;
        let converted: Vec<_> = operands.iter().map(|value| value.roles() | role_if(value.is(PADDED), text)).collect();
        let Some(rule) = rules::find(name, &converted, self.runs_once()) else {
            let mut typed = operands.iter().filter(|operand| !is_literal(operand.expr) && !operand.is(PADDED));
            match typed.find_map(|operand| difference(&self.names.shown(operand.expr), operand.known.as_ref()?)) {
                Some(warning) => self.warn(warning),
                None => self.warn_of_result(expr, rules::remedy(name)),
            }
            return None;
        };
        let types: Vec<_> = types.iter().cloned().collect::<Option<_>>()?;
        if let Some(cause) = rule.difference_for_inner_arrays()
            && types.first()?.is_array_of_arrays()
        {
            self.warn_of_result(expr, Some(cause));
            return None;
        }
        let padded: Vec<_> = (0..roles.len()).filter(|index| !rule.accepts(*index, roles[*index])).collect();
        let matched = (rule.takes_pattern() && has_class(operands[1].expr)).then(|| operands[0].expr.clone());
        if !self.correct(expr, &padded, rule.template) {
            self.warn_of_result(expr, None);
            return None;
        }
        if let Some(matched) = matched {
            self.watch_with(expr, LOCAL_CLASSES, &[matched]);
        }
        let common = PostgresType { roles: roles.iter().fold(ANY, |all, roles| all & roles), origin: None };
        Some(match rule.gives {
            Gives::Roles(roles) => PostgresType::new(roles),
            Gives::Common => common,
            Gives::First => types.first()?.clone(),
            Gives::Last => types.last()?.clone(),
            Gives::Array => PostgresType { roles: common.roles, ..types.first()?.clone() }.into_array(),
            Gives::Widened => types.first()?.clone().into_element().merged(types.last()?).into_array(),
            Gives::Element => types.first()?.clone().into_element(),
        })
    }

    /// The type of a value that is one of the children with these indexes.
    fn choose(&self, expr: &mut Expr, types: &mut [Known], indexes: &[usize]) -> Known {
        self.read_literals(expr, types, indexes);
        self.unite(&values_at(expr, types, indexes))
    }

    fn unite(&self, choices: &[Value<'_>]) -> Known {
        let mut common = common_type(choices)?;
        // A choice among literals is a `text`.
        common.roles &= !role_if(common.is(TEXT), DOCUMENT | JSON);
        if common.roles & TYPES == 0 || turns_into_strings(choices) {
            self.warn_of_values(Usage::Equality, choices);
            return None;
        }
        choices.iter().all(|choice| choice.known.is_some()).then_some(common)
    }

    /// A type that SQL lacks also passes through Levada's own functions, such as `MAX_BY`.
    fn of_meaning(&self, expr: &Expr, meaning: Option<Meaning>) -> Known {
        let meaning = meaning.filter(Meaning::is_of_database)?;
        Some(PostgresType::of_sql(&self.names.result_type(expr).ok()?, Some(&meaning)))
    }
}

/// Whether `BETWEEN` or `IN` compares a literal with another literal, and also with a value that is no `text`.
fn compares_literals(expr: &Expr, types: &[Known]) -> bool {
    let operands = values(expr, types);
    matches!(expr.kind, ExprKind::Between { .. } | ExprKind::In { .. })
        && was_string(operands[0].expr)
        && operands[1..].iter().any(|other| was_string(other.expr))
        && operands[1..].iter().any(|other| !was_string(other.expr) && other.roles() & TEXT == 0)
}

/// Whether it can have been written as a string literal. By now, one beside an array is the cast of its elements.
fn was_string(expr: &Expr) -> bool {
    text_of(expr).is_some() || matches!(&expr.kind, ExprKind::Cast { value, to: Type::Array(_) } if is_literal(value))
}

/// PostgreSQL reads a literal as the type of the time beside it, and so can drop its offset or its time of day.
fn has_misread_time(operands: &[Value<'_>]) -> bool {
    operands.iter().any(|operand| is_literal(operand.expr))
        && operands.iter().any(|operand| operand.is(MOMENT))
        && common_type(operands).is_some_and(|common| common.roles == 0)
}

/// Whether `TO_CHAR` with these arguments asks for the zone of a local time.
fn shows_missing_zone(arguments: &[Value<'_>]) -> bool {
    narrowest(arguments[0].roles()) == LOCAL
        && text_of(arguments[1].expr).is_some_and(|pattern| pattern.to_ascii_uppercase().contains("TZ"))
}

/// The first children, as far as they have types.
pub(super) fn values<'e>(expr: &'e Expr, types: &[Known]) -> Vec<Value<'e>> {
    expr.children().into_iter().zip(types).map(|(expr, known)| Value { expr, known: known.clone() }).collect()
}

pub(super) fn values_at<'e>(expr: &'e Expr, types: &[Known], indexes: &[usize]) -> Vec<Value<'e>> {
    let children = expr.children();
    indexes.iter().map(|index| Value { expr: children[*index], known: types[*index].clone() }).collect()
}
