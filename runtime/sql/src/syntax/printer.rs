//! Prints trees and types as SQL, with only the parentheses that they need.
//!
//! Stored documents have this text, and `OR REPLACE` compares it. So the form of an expression must not change between
//! releases.

use std::fmt::{Display, Formatter, Result};

use super::calls::print_call;
use super::name::Name;
use super::string_literal;
use super::tree::{ColumnDefinition, ColumnRole, Expr, ExprKind, Operator, Precedence, SelectItem};
use crate::types::Type;

/// Items with commas between them.
pub(crate) struct List<'a, T>(pub(crate) &'a [T]);

/// An expression where one of this precedence is expected.
struct Operand<'a>(&'a Expr, Precedence);

/// A name after `.` or `->`, where no word is reserved.
struct Member<'a>(&'a Name);

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match &self.kind {
            ExprKind::Null => f.write_str("NULL"),
            ExprKind::Boolean(value) => f.write_str(if *value { "TRUE" } else { "FALSE" }),
            ExprKind::Number(digits) => f.write_str(digits),
            ExprKind::String(text) => f.write_str(&string_literal(text)),
            ExprKind::Parameter(_) => f.write_str("?"),
            ExprKind::Column { source: None, name } => name.fmt(f),
            ExprKind::Column { source: Some(source), name } => write!(f, "{source}.{}", Member(name)),
            ExprKind::Negate(value) if matches!(value.kind, ExprKind::Column { .. }) => write!(f, "-{value}"),
            // Otherwise the minus could become part of a number, or of a comment.
            ExprKind::Negate(value) => write!(f, "-({value})"),
            ExprKind::Not(value) => write!(f, "NOT {}", Operand(value, Precedence::Not)),
            ExprKind::And(list) => separated(f, list, " AND ", &|f, one| Operand(one, Precedence::Not).fmt(f)),
            ExprKind::Or(list) => separated(f, list, " OR ", &|f, one| Operand(one, Precedence::And).fmt(f)),
            ExprKind::Binary { operator, left, right } => {
                let precedence = operator.precedence();
                write!(f, "{} {operator} {}", Operand(left, precedence), Operand(right, precedence.tighter()))
            }
            ExprKind::IsNull { value, is_negated } => write!(f, "{} IS {}NULL", compared(value), not(*is_negated)),
            ExprKind::Between { value, low, high, is_negated } => {
                write!(f, "{} {}BETWEEN {} AND {}", compared(value), not(*is_negated), compared(low), compared(high))
            }
            ExprKind::In { value, list, is_negated } => {
                write!(f, "{} {}IN ({})", compared(value), not(*is_negated), List(list))
            }
            ExprKind::Like { value, pattern, escape, is_negated } => {
                write!(f, "{} {}LIKE {}", compared(value), not(*is_negated), compared(pattern))?;
                escape.map_or(Ok(()), |escape| write!(f, " ESCAPE {}", string_literal(&escape.to_string())))
            }
            ExprKind::Case { operand, branches, otherwise } => {
                case(f, operand.as_deref(), branches, otherwise.as_deref())
            }
            ExprKind::Cast { value, to } => write!(f, "CAST({value} AS {to})"),
            ExprKind::Field { value, name } => write!(f, "{}->{}", Operand(value, Precedence::Operand), Member(name)),
            ExprKind::Index { value, index } => write!(f, "{}[{index}]", Operand(value, Precedence::Operand)),
            ExprKind::Array(list) => write!(f, "ARRAY[{}]", List(list)),
            ExprKind::Map(entries) => assignments(f, "MAP", entries),
            ExprKind::Struct(fields) => assignments(f, "STRUCT", fields),
            ExprKind::Lambda { parameters, body } => match &parameters[..] {
                [parameter] => write!(f, "{parameter} => {body}"),
                _ => write!(f, "({}) => {body}", List(parameters)),
            },
            ExprKind::Call { name, arguments, clauses } => print_call(f, name, arguments, clauses.as_deref()),
            ExprKind::Over(call) => call.fmt(f),
            ExprKind::Query(subquery) => subquery.fmt(f),
        }
    }
}

impl Display for Operator {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str(self.text())
    }
}

impl Display for SelectItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let alias = match self {
            Self::All { source: None, .. } => return f.write_str("*"),
            Self::All { source: Some(source), .. } => return write!(f, "{source}.*"),
            Self::Fields { value, prefix } => {
                write!(f, "{}->*", Operand(value, Precedence::Operand)).and(Ok(prefix))?
            }
            Self::Value { value, alias } => value.fmt(f).and(Ok(alias))?,
        };
        alias.iter().try_for_each(|alias| write!(f, " AS {alias}"))
    }
}

impl Display for ColumnDefinition {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "{} {}", self.name, self.sql_type)?;
        match &self.role {
            ColumnRole::Value => Ok(()),
            ColumnRole::Key => f.write_str(" KEY"),
            ColumnRole::PrimaryKey => f.write_str(" PRIMARY KEY"),
            ColumnRole::Headers => f.write_str(" HEADERS"),
            ColumnRole::Header(name) => write!(f, " HEADER({})", string_literal(name)),
        }
    }
}

impl Display for Type {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let last = match self {
            Self::Boolean => "BOOLEAN",
            Self::Int => "INT",
            Self::BigInt => "BIGINT",
            Self::Double => "DOUBLE",
            Self::String => "STRING",
            Self::Bytes => "BYTES",
            Self::Date => "DATE",
            Self::Time => "TIME",
            Self::Timestamp => "TIMESTAMP",
            // A column needs a type that can be declared, and JSON also fits wherever a value is expected.
            Self::Json | Self::Null => "JSON",
            Self::Decimal { precision, scale } => return write!(f, "DECIMAL({precision},{scale})"),
            Self::Array(element) => return write!(f, "ARRAY<{element}>"),
            Self::Map(value) => return write!(f, "MAP<STRING,{value}>"),
            Self::Struct(fields) => {
                f.write_str("STRUCT<")?;
                separated(f, fields, ", ", &|f, (name, field)| write!(f, "{} {field}", Name::exact(name)))?;
                ">"
            }
        };
        f.write_str(last)
    }
}

impl<T: Display> Display for List<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        separated(f, self.0, ", ", &|f, item| item.fmt(f))
    }
}

impl Display for Operand<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let Self(expr, expected) = *self;
        let precedence = match &expr.kind {
            ExprKind::Or(_) => Precedence::Or,
            ExprKind::And(_) => Precedence::And,
            ExprKind::Not(_) => Precedence::Not,
            ExprKind::IsNull { .. } | ExprKind::Between { .. } | ExprKind::In { .. } | ExprKind::Like { .. } => {
                Precedence::Comparison
            }
            ExprKind::Binary { operator, .. } => operator.precedence(),
            ExprKind::Negate(_) => Precedence::Negate,
            _ => Precedence::Operand,
        };
        if precedence < expected { write!(f, "({expr})") } else { expr.fmt(f) }
    }
}

impl Display for Member<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        if self.0.is_quoted { self.0.fmt(f) } else { f.write_str(&self.0.text) }
    }
}

fn compared(value: &Expr) -> Operand<'_> {
    Operand(value, Precedence::Comparison.tighter())
}

fn not(is_negated: bool) -> &'static str {
    if is_negated { "NOT " } else { "" }
}

fn case(f: &mut Formatter<'_>, operand: Option<&Expr>, branches: &[(Expr, Expr)], otherwise: Option<&Expr>) -> Result {
    f.write_str("CASE")?;
    operand.iter().try_for_each(|operand| write!(f, " {operand}"))?;
    branches.iter().try_for_each(|(when, then)| write!(f, " WHEN {when} THEN {then}"))?;
    otherwise.iter().try_for_each(|value| write!(f, " ELSE {value}"))?;
    f.write_str(" END")
}

fn assignments<K: Display>(f: &mut Formatter<'_>, word: &str, entries: &[(K, Expr)]) -> Result {
    write!(f, "{word}(")?;
    separated(f, entries, ", ", &|f, (key, value)| write!(f, "{key} := {value}"))?;
    f.write_str(")")
}

fn separated<T>(
    f: &mut Formatter<'_>,
    items: &[T],
    separator: &str,
    print: &dyn Fn(&mut Formatter<'_>, &T) -> Result,
) -> Result {
    for (index, item) in items.iter().enumerate() {
        f.write_str(if index == 0 { "" } else { separator })?;
        print(f, item)?;
    }
    Ok(())
}
