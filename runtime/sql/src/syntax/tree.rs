//! The trees of expressions, select lists and columns. Each is printed as SQL.

use super::calls::{AggregateClauses, OverCall};
use super::name::Name;
use super::provenance::Provenance;
use super::subqueries::Subquery;
use crate::error::Span;
use crate::types::Type;

#[derive(Clone, Debug)]
pub struct Expr {
    pub kind: ExprKind,
    /// Where it was written.
    pub span: Span,
    pub(crate) provenance: Provenance,
}

#[derive(Clone, Debug)]
pub enum ExprKind {
    /// `NULL`.
    Null,
    /// `TRUE` or `FALSE`.
    Boolean(bool),
    /// A number as it was written, with its minus: `1`, `-1.5`, `.5`, `1e3`.
    Number(String),
    /// `'text'`.
    String(String),
    /// A `?`, with the number of those before it in the whole text.
    Parameter(usize),
    /// `name` or `source.name`. It may also be a lambda's variable.
    Column { source: Option<Name>, name: Name },
    /// `-value`.
    Negate(Box<Expr>),
    /// `NOT value`.
    Not(Box<Expr>),
    /// Two or more conditions with `AND`.
    And(Vec<Expr>),
    /// Two or more conditions with `OR`.
    Or(Vec<Expr>),
    /// `left operator right`.
    Binary { operator: Operator, left: Box<Expr>, right: Box<Expr> },
    /// `value IS [NOT] NULL`.
    IsNull { value: Box<Expr>, is_negated: bool },
    /// `value [NOT] BETWEEN low AND high`.
    Between { value: Box<Expr>, low: Box<Expr>, high: Box<Expr>, is_negated: bool },
    /// `value [NOT] IN (list)`.
    In { value: Box<Expr>, list: Vec<Expr>, is_negated: bool },
    /// `value [NOT] LIKE pattern [ESCAPE 'escape']`.
    Like { value: Box<Expr>, pattern: Box<Expr>, escape: Option<char>, is_negated: bool },
    /// `CASE [operand] WHEN … THEN … [ELSE otherwise] END`.
    Case { operand: Option<Box<Expr>>, branches: Vec<(Expr, Expr)>, otherwise: Option<Box<Expr>> },
    /// `CAST(value AS to)`, and literals such as `DATE '2026-01-31'`.
    Cast { value: Box<Expr>, to: Type },
    /// `value->name`.
    Field { value: Box<Expr>, name: Name },
    /// `value[index]`.
    Index { value: Box<Expr>, index: Box<Expr> },
    /// `ARRAY[…]`.
    Array(Vec<Expr>),
    /// `MAP(key := value, …)`.
    Map(Vec<(Expr, Expr)>),
    /// `STRUCT(name := value, …)`.
    Struct(Vec<(Name, Expr)>),
    /// `(parameters) => body`, only as an argument of a call.
    Lambda { parameters: Vec<Name>, body: Box<Expr> },
    /// `name(arguments)`. `COUNT(*)` has no arguments, `COUNT(DISTINCT x)` is `COUNT_DISTINCT(x)`, and the unit of
    /// `TIMESTAMPADD` and `TIMESTAMPSUB` is a string in the plural.
    Call { name: Name, arguments: Vec<Expr>, clauses: Option<Box<AggregateClauses>> },
    /// `name(arguments) OVER (…)`.
    Over(Box<OverCall>),
    /// `(SELECT …)`, `EXISTS (SELECT …)` or `value IN (SELECT …)`.
    Query(Box<Subquery>),
}

/// An operator between two values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Concat,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    IsDistinctFrom,
    IsNotDistinctFrom,
}

/// How tightly a form holds its operands, from the loosest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Precedence {
    Or,
    And,
    Not,
    Comparison,
    Concat,
    Sum,
    Product,
    Negate,
    Operand,
}

/// One item after `SELECT`.
#[derive(Clone, Debug)]
pub(crate) enum SelectItem {
    /// `*` or `source.*`.
    All { source: Option<Name>, span: Span },
    /// `value->* [AS prefix]`. With a prefix, the columns are named `prefix_field`.
    Fields { value: Expr, prefix: Option<Name> },
    /// `value [AS alias]`.
    Value { value: Expr, alias: Option<Name> },
}

/// A column of a declaration.
#[derive(Clone, Debug)]
pub struct ColumnDefinition {
    pub name: Name,
    pub sql_type: Type,
    /// The part of a record that has it.
    pub role: ColumnRole,
}

/// The part of a record that has a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ColumnRole {
    Value,
    Key,
    PrimaryKey,
    /// `HEADERS`: all of them.
    Headers,
    /// `HEADER('name')`: the last one with this name.
    Header(String),
}

/// The body of `children` and `children_mut`.
macro_rules! children {
    ($kind:expr, $iter:ident, $values:ident $(, $mutable:tt)?) => {
        match $kind {
            ExprKind::Null
            | ExprKind::Boolean(_)
            | ExprKind::Number(_)
            | ExprKind::String(_)
            | ExprKind::Parameter(_)
            | ExprKind::Column { .. } => Vec::new(),
            ExprKind::Negate(value)
            | ExprKind::Not(value)
            | ExprKind::IsNull { value, .. }
            | ExprKind::Cast { value, .. }
            | ExprKind::Field { value, .. }
            | ExprKind::Lambda { body: value, .. } => vec![value],
            ExprKind::Binary { left, right, .. }
            | ExprKind::Like { value: left, pattern: right, .. }
            | ExprKind::Index { value: left, index: right } => vec![left, right],
            ExprKind::Between { value, low, high, .. } => vec![value, low, high],
            ExprKind::And(list) | ExprKind::Or(list) | ExprKind::Array(list) => list.$iter().collect(),
            ExprKind::Call { arguments, clauses, .. } => {
                arguments.$iter().chain(clauses.$iter().flat_map(|clauses| clauses.$values())).collect()
            }
            ExprKind::Over(call) => call.$values().collect(),
            ExprKind::Query(subquery) => subquery.operands.$iter().collect(),
            ExprKind::In { value, list, .. } => std::iter::once(&$($mutable)? **value).chain(list).collect(),
            ExprKind::Case { operand, branches, otherwise } => {
                let branches = branches.$iter().flat_map(|(when, then)| [when, then]);
                let operand = operand.$iter().map(|operand| &$($mutable)? **operand);
                operand.chain(branches).chain(otherwise.$iter().map(|value| &$($mutable)? **value)).collect()
            }
            ExprKind::Map(entries) => entries.$iter().flat_map(|(key, value)| [key, value]).collect(),
            ExprKind::Struct(fields) => fields.$iter().map(|(_, value)| value).collect(),
        }
    };
}

impl Expr {
    pub fn new(kind: ExprKind, span: Span) -> Self {
        Self { kind, span, provenance: Provenance::Plain }
    }

    /// The column that is known to have exactly this name.
    pub fn column(name: &str, span: Span) -> Self {
        Self::new(ExprKind::Column { source: None, name: Name { span, ..Name::exact(name) } }, span)
    }

    /// A call of the built-in function with this name.
    pub fn call(function: &str, arguments: Vec<Self>, span: Span) -> Self {
        Self::new(ExprKind::Call { name: Name { span, ..Name::exact(function) }, arguments, clauses: None }, span)
    }

    /// The name, if it is a column without a source.
    pub fn as_column(&self) -> Option<&Name> {
        match &self.kind {
            ExprKind::Column { source: None, name } => Some(name),
            _ => None,
        }
    }

    /// The operands of an equality, in the first of their two orders that passes the test.
    pub(crate) fn equal_operands(&self, test: impl Fn(&Self, &Self) -> bool) -> Option<[&Self; 2]> {
        let ExprKind::Binary { operator: Operator::Equal, left, right } = &self.kind else { return None };
        [[&**left, &**right], [&**right, &**left]].into_iter().find(|[first, second]| test(first, second))
    }

    /// Splits a comparison or `BETWEEN` into inequalities: the smaller value, the larger one, and whether it is strict.
    pub(crate) fn orders(&self) -> Vec<(&Self, &Self, bool)> {
        match &self.kind {
            ExprKind::Binary { operator: Operator::Less, left, right } => vec![(left, right, true)],
            ExprKind::Binary { operator: Operator::LessOrEqual, left, right } => vec![(left, right, false)],
            ExprKind::Binary { operator: Operator::Greater, left, right } => vec![(right, left, true)],
            ExprKind::Binary { operator: Operator::GreaterOrEqual, left, right } => vec![(right, left, false)],
            ExprKind::Between { value, low, high, is_negated: false } => {
                vec![(low, value, false), (value, high, false)]
            }
            _ => Vec::new(),
        }
    }

    /// The expressions directly in it, in the order of the text.
    pub fn children(&self) -> Vec<&Self> {
        children!(&self.kind, iter, values)
    }

    /// Returns the [children](Self::children) as mutable references.
    pub(crate) fn children_mut(&mut self) -> Vec<&mut Self> {
        children!(&mut self.kind, iter_mut, values_mut, mut)
    }

    /// This expression and all expressions in it, from the outside.
    pub(crate) fn parts(&self) -> Vec<&Self> {
        std::iter::once(self).chain(self.children().into_iter().flat_map(Self::parts)).collect()
    }
}

impl SelectItem {
    /// The expression of the item. A `*` has none.
    pub(crate) fn value(&self) -> Option<&Expr> {
        match self {
            Self::Value { value, .. } | Self::Fields { value, .. } => Some(value),
            Self::All { .. } => None,
        }
    }

    /// The name and the expression of an item that has an alias, or is a column.
    pub(crate) fn named(&self) -> Option<(&Name, &Expr)> {
        let Self::Value { value, alias } = self else { return None };
        Some((alias.as_ref().or(value.as_column())?, value))
    }
}

impl Operator {
    /// How it is written.
    pub fn text(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Remainder => "%",
            Self::Concat => "||",
            Self::Equal => "=",
            Self::NotEqual => "<>",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::IsDistinctFrom => "IS DISTINCT FROM",
            Self::IsNotDistinctFrom => "IS NOT DISTINCT FROM",
        }
    }

    /// Whether it is `<`, `<=`, `>` or `>=`.
    pub(crate) fn is_order(self) -> bool {
        matches!(self, Self::Less | Self::LessOrEqual | Self::Greater | Self::GreaterOrEqual)
    }

    /// The comparison that is false where this one is true. None for the other operators.
    pub(crate) fn opposite(self) -> Option<Self> {
        Some(match self {
            Self::Equal => Self::NotEqual,
            Self::NotEqual => Self::Equal,
            Self::Less => Self::GreaterOrEqual,
            Self::LessOrEqual => Self::Greater,
            Self::Greater => Self::LessOrEqual,
            Self::GreaterOrEqual => Self::Less,
            _ => return None,
        })
    }

    pub(super) fn precedence(self) -> Precedence {
        match self {
            Self::Add | Self::Subtract => Precedence::Sum,
            Self::Multiply | Self::Divide | Self::Remainder => Precedence::Product,
            Self::Concat => Precedence::Concat,
            _ => Precedence::Comparison,
        }
    }
}

impl Precedence {
    /// Returns the precedence of an operator's right operand. Operators are left-associative.
    pub(super) fn tighter(self) -> Self {
        match self {
            Self::Or => Self::And,
            Self::And => Self::Not,
            Self::Not => Self::Comparison,
            Self::Comparison => Self::Concat,
            Self::Concat => Self::Sum,
            Self::Sum => Self::Product,
            Self::Product => Self::Negate,
            Self::Negate | Self::Operand => Self::Operand,
        }
    }
}

impl ColumnRole {
    /// Whether it is `KEY` or `PRIMARY KEY`.
    pub fn is_key(&self) -> bool {
        matches!(self, Self::Key | Self::PrimaryKey)
    }
}
