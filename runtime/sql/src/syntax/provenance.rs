//! Why the parser or the planner has written a node, where later code must know that. The printed SQL does not show it,
//! so an expression that is parsed from a document has none.

use super::tree::{Expr, ExprKind};

/// What a node stands for. Its span only says where to report an error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Provenance {
    /// The node means only what its kind says.
    #[default]
    Plain,
    /// The value of the `?` with this index, a part of that value, or a node that stands for it.
    Parameter(u32),
    /// The cast to `JSON` that is the literal of an array or an object in the value of the `?` with this index.
    NestedParameter(u32),
    /// The `AND` or the `OR` that gives `IN` with an empty list its result. Its first term is that `IN`.
    EmptyList,
    /// The `COALESCE` of `CURRENT_DATE` or `CURRENT_TIMESTAMP`: the fields with that name, and then the clock.
    ClockAfterFields,
    /// The `'UTC'` that `AT TIME ZONE` adds to its call of `CONVERT_TZ`.
    ImpliedZone,
    /// The `UNIX_TIMESTAMP` of the time from which `TUMBLE` or `HOP` computes its bounds.
    WindowTime,
    /// The result of a cast to `uuid` or to an enum. The planner's notes have the type under this index.
    DatabaseCast(u32),
    /// The selector of a ticket that follows from another term.
    ImpliedSelector,
    /// The division with this number, in a copy of an expression whose types are being checked.
    Quotient(u32),
    /// A cast whose type says more in PostgreSQL than in the tree.
    Cast(WrittenType),
    /// The part of `EXTRACT`. In PostgreSQL, `DATE_PART` has another result type.
    ExtractedPart,
    /// A number in brackets. After `->`, the parser has converted a position from 0.
    Subscript,
    /// A string literal after a unary plus. PostgreSQL reads that literal as a number.
    SignedString,
    /// An operation without parentheses that PostgreSQL groups in another way, such as `a = b IN (c)`.
    OtherPrecedence,
    /// A part of a query over mirrored tables. The planner's notes have its PostgreSQL type under this index.
    Checked(u32),
    /// A part of a value that a statement stores as JSON: in a declared column, or else in a field.
    AssignedJson { is_column: bool },
}

/// What the type of a [`Provenance::Cast`] means in PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WrittenType {
    /// `NUMERIC` without a precision.
    AnyDigits,
    /// A type that shortens its values there, such as `CHAR(3)` or `TIMESTAMP(0)`.
    Narrower,
    /// `REAL`, which has fewer digits than a `DOUBLE`.
    Real,
    /// `VARCHAR` with this length.
    Varchar(u32),
    /// `TIMESTAMP` without a time zone.
    LocalTime,
    /// `BYTEA`. Unlike `BYTES`, it takes the bytes of a string there, and not base64.
    Bytea,
    /// A string. Unlike `->>`, the cast keeps the quotes of a JSON string there.
    Text,
    /// `JSON` or its array, in a statement that is not stored. In a comparison, the cast parses a string there.
    ComparedJson,
}

impl Provenance {
    /// The provenance of a node that wraps or replaces one with this provenance. Only the `?` passes to it.
    pub(crate) fn inherited(self) -> Self {
        match self {
            Self::Parameter(index) | Self::NestedParameter(index) => Self::Parameter(index),
            Self::Plain
            | Self::EmptyList
            | Self::ClockAfterFields
            | Self::ImpliedZone
            | Self::WindowTime
            | Self::DatabaseCast(_)
            | Self::ImpliedSelector
            | Self::AssignedJson { .. }
            | Self::Cast(_)
            | Self::ExtractedPart
            | Self::Subscript
            | Self::SignedString
            | Self::OtherPrecedence
            | Self::Checked(_)
            | Self::Quotient(_) => Self::Plain,
        }
    }
}

impl Expr {
    pub(crate) fn with(self, provenance: Provenance) -> Self {
        Self { provenance, ..self }
    }

    /// The index of the `?` whose value this node of a resolved expression is.
    pub(crate) fn parameter(&self) -> Option<usize> {
        if let Provenance::Parameter(index) = self.provenance.inherited() { Some(index as usize) } else { None }
    }

    /// A node that takes the place of this one. The checks of a ticket still find its `?`.
    pub(crate) fn replaced_by(&self, kind: ExprKind) -> Self {
        Self::new(kind, self.span).with(self.provenance.inherited())
    }

    /// A node that takes the place of this one, and has it as a child.
    pub(crate) fn wrapped_in(self, wrap: impl FnOnce(Self) -> ExprKind) -> Self {
        let Self { span, provenance, .. } = self;
        Self::new(wrap(self), span).with(provenance.inherited())
    }
}
