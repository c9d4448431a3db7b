//! The types of PostgreSQL that SQL lacks, as a declaration stores them, and how a calculation reads such values. Not
//! here: which column has which of them (`mirrored`), and the warnings (`operations`).

use levada_model::json;
use serde::{Deserialize, Serialize};

use super::{Meaning, Operand};
use crate::plan::expressions::trees;
use crate::syntax::{Expr, ExprKind};
use crate::types::Type;

const INTERVAL: &str = "interval";
pub(super) const REAL_NAME: &str = "float4";

/// An array has that of its elements. A declaration stores it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::plan) enum DatabaseMeaning {
    /// An enum, with the name of its type.
    Enum(String),
    Citext,
    Uuid,
    /// `char(n)`, with its length.
    Padded(usize),
    /// Another type with this name. SQL has its text, as for `interval`, or a `DOUBLE` for `float4`.
    Text(String),
    /// A moment or a time of day, with microseconds.
    FineTime,
    /// A local time with microseconds.
    FineLocalTime,
    /// JSON beside which a text is JSON too.
    Json,
}

impl DatabaseMeaning {
    pub(in crate::plan) fn real() -> Self {
        Self::Text(REAL_NAME.to_owned())
    }

    /// What is left of it after a cast.
    pub(super) fn after_cast(self, to: &Type) -> Option<Meaning> {
        match (&self, to) {
            (Self::Json, Type::Json) | (Self::FineTime | Self::FineLocalTime, Type::Timestamp) => {
                Some(Meaning::Database(self))
            }
            (Self::FineLocalTime, _) => Some(Meaning::LocalTime),
            _ => None,
        }
    }

    pub(in crate::plan) fn is_fine_time(&self) -> bool {
        matches!(self, Self::FineTime | Self::FineLocalTime)
    }
}

/// Reads the string of an `interval` as that interval in a calculation. Otherwise `+` would concatenate two strings.
pub(super) fn read_interval(operand: &mut Operand<'_>) {
    if matches!(&operand.meaning, Some(Meaning::Database(DatabaseMeaning::Text(name))) if name == INTERVAL) {
        *operand.expr = Expr::call("INTERVAL", vec![operand.expr.clone()], operand.expr.span);
        operand.meaning = None;
    }
}

/// Beside JSON of the database, a text such as `'[]'` is the JSON that it spells.
pub(super) fn read_json_texts(operands: &mut [Operand<'_>]) {
    if operands.iter().any(|operand| operand.meaning == Some(Meaning::Database(DatabaseMeaning::Json))) {
        operands.iter_mut().for_each(|operand| read_json_text(operand.expr));
    }
}

/// Replaces a text with an object, an array or a string of JSON by that value, also in a cast to `JSON`. A number or a
/// boolean in a text needs no change.
pub(super) fn read_json_text(value: &mut Expr) {
    let literal = if let ExprKind::Cast { value, to: Type::Json } = &value.kind { &**value } else { &*value };
    if let ExprKind::String(text) = &literal.kind
        && let Ok(spelled) = json::check(text.as_bytes())
        && spelled.starts_with(['{', '[', '"'])
        && let Ok(read) = trees::literal(spelled, literal.span, literal.provenance.inherited())
    {
        *value = read;
    }
}
