//! The keys of a join's sides, and the joined row. Not here: which rows match (`levada_streams`).
//!
//! The operator compares keys as text. So both sides convert each part of the key to one type, in which equal values
//! have one text.

use levada_api::{JoinKindWord, JoinSide, ProcessorJoin, RowKindWord, WindowBoundWord};

use super::calls::follow_steps;
use super::chain::{Columns, RowChain};
use super::program::{GroupEnd, KeyEnd, NullKey, RowProgram};
use crate::binder::{Scope, bind};
use crate::coercion::{Operand, comparison_type};
use crate::conversion::Conversion;
use crate::error::SqlError;
use crate::expression::{Bound, Node};
use crate::formats::{KeyLayout, invalid};
use crate::intervals::INTERVAL;
use crate::mixed_kinds::ValueUse;
use crate::syntax::{Expr, Name, parse_expressions};
use crate::types::Type;

pub struct RowJoin {
    /// The key expressions of the left and the right side. `None` means a table's own key.
    on: [Option<Vec<Expr>>; 2],
    window_keys: [Vec<WindowBoundWord>; 2],
    null_keys: [NullKey; 2],
    key_types: Vec<Type>,
    columns: Columns,
}

impl RowJoin {
    /// Checks both sides.
    ///
    /// # Errors
    /// If a side is invalid, if the keys cannot be compared, or if both sides have a column of the same name.
    pub fn new(join: &ProcessorJoin) -> Result<Self, SqlError> {
        let (left_on, left_types, left) = check_side(&join.left)?;
        let (right_on, right_types, right) = check_side(&join.right)?;
        if left_types.len() != right_types.len() || left_types.is_empty() {
            let left = left_types.len();
            let right = right_types.len();
            return Err(invalid(format!(
                "the keys of the join have {left} and {right} parts: both need the same, one or more"
            )));
        }
        let key_types = left_types.iter().zip(&right_types).map(|(left, right)| {
            comparison_type(left, right)
                .ok_or_else(|| invalid(format!("the join compares {left} with {right}: write CAST")))
        });
        let key_types = key_types.collect::<Result<_, _>>()?;
        if let Some((name, _)) = right.named.iter().find(|right| left.named.iter().any(|left| left.0 == right.0)) {
            return Err(invalid(format!("both sides of the join have the column {}: rename one", Name::exact(name))));
        }
        let named = [left.named, right.named].concat();
        let is_table = left.is_table && right.is_table;
        let key = if join.is_foreign_key() { left.key } else { None };
        let null_keys = match join.kind {
            _ if left_on.is_some() => [NullKey::Dropped; 2],
            JoinKindWord::Inner => [NullKey::Dropped; 2],
            JoinKindWord::Left => [NullKey::Kept, NullKey::Dropped],
            JoinKindWord::Right => [NullKey::Dropped, NullKey::Kept],
            JoinKindWord::Full => [NullKey::Kept, NullKey::Marked],
        };
        Ok(Self {
            null_keys,
            on: [left_on, right_on],
            window_keys: [join.left.window_key.clone(), join.right.window_key.clone()],
            key_types,
            columns: Columns { named, is_open: false, is_table, key, has_gaps: true },
        })
    }

    /// Ends the last chain of a side with JSON rows, whose group is the key of the join.
    ///
    /// # Errors
    /// If the chain is not that of the side.
    pub fn end_side(&self, is_right: bool, mut chain: RowChain) -> Result<RowProgram, SqlError> {
        let Some(on) = &self.on[usize::from(is_right)] else {
            let key = chain.key.clone().ok_or_else(|| invalid("the side of the join has no key"))?;
            let bounds = self.window_keys[usize::from(is_right)].clone();
            let types =
                own_key_types(&key, &bounds).zip(&self.key_types).map(|(from, to)| needed_type(from, to).cloned());
            let group = GroupEnd::Key(types.collect(), bounds, self.null_keys[usize::from(is_right)]);
            chain.reader.key = Some(key);
            return Ok(chain.into_objects(KeyEnd::Unchanged, group));
        };
        let parts = on.iter().zip(&self.key_types).enumerate();
        let keys = parts.map(|(index, (expr, to))| bind_checked_key(expr, to, (index, on.len()), &mut chain));
        let keys = keys.collect::<Result<_, _>>()?;
        let slots = chain.compute(keys);
        Ok(chain.into_objects(KeyEnd::Unchanged, GroupEnd::Slots(slots)))
    }

    /// The types in which the parts of the key are compared.
    pub(crate) fn key_types(&self) -> &[Type] {
        &self.key_types
    }

    /// The columns of the joined rows.
    pub fn columns(&self) -> Columns {
        self.columns.clone()
    }

    /// Writes the joined row for the JSON rows of the sides. It omits the columns of a side that is absent.
    pub fn write(left: Option<&[u8]>, right: Option<&[u8]>, out: &mut Vec<u8>) {
        let [left, right] = [left, right]
            .map(|row| row.and_then(|row| row.trim_ascii().strip_circumfix(b"{", b"}")).unwrap_or_default());
        out.push(b'{');
        out.extend_from_slice(left);
        if !left.is_empty() && !right.is_empty() {
            out.push(b',');
        }
        out.extend_from_slice(right);
        out.push(b'}');
    }
}

/// Binds one part of a join key, which is compared in this type.
pub(crate) fn bind_key(value: &Expr, to: &Type, scope: &mut dyn Scope) -> Result<Bound, SqlError> {
    Ok(convert_key(Operand { bound: bind(value, scope)?, span: value.span }, to))
}

/// Binds one part of a key. It warns of values that mean the same, but are not partners.
pub(crate) fn bind_checked_key(
    value: &Expr,
    to: &Type,
    (index, count): (usize, usize),
    scope: &mut dyn Scope,
) -> Result<Bound, SqlError> {
    let mut bound = bind(value, scope)?;
    if matches!((bound.ty(), to), (_, Type::Json) | (Type::Json, Type::String)) || *to == *INTERVAL {
        let value_use = if count > 1 && *to == Type::Json { ValueUse::JoinKeyPart } else { ValueUse::JoinKey };
        let ty = bound.ty().clone();
        let label = bound.label().to_owned();
        bound = Bound::new(ty, Node::JoinKey(bound.into(), index, value_use), label);
    }
    Ok(convert_key(Operand { bound, span: value.span }, to))
}

fn convert_key(mut operand: Operand, to: &Type) -> Bound {
    if let Some(to) = needed_type(operand.ty(), to) {
        operand.convert(Conversion::Implicit(to.clone()), to);
    }
    operand.bound
}

fn own_key_types<'a>(key: &'a KeyLayout, bounds: &'a [WindowBoundWord]) -> impl Iterator<Item = &'a Type> {
    // Windows without groups have no key besides their bounds.
    let columns: &[(String, Type)] = if key.is_declared || bounds.is_empty() { &key.columns } else { &[] };
    columns.iter().map(|column| &column.1).chain(bounds.iter().map(|_| &Type::BigInt))
}

/// The expressions of a side's key, their types, and the side's columns.
type CheckedSide = (Option<Vec<Expr>>, Vec<Type>, Columns);

fn check_side(side: &JoinSide) -> Result<CheckedSide, SqlError> {
    let mut chain = follow_steps(RowChain::of_source(&side.row)?, &side.steps)?;
    let on = side.on.as_deref().map(parse_expressions).transpose()?;
    let columns = chain.columns();
    if columns.is_open {
        return Err(invalid(format!(
            "the side {} of the join has no columns: end its steps with a select",
            side.topic
        )));
    }
    if !side.window_key.is_empty() && (on.is_some() || !side.row.windowed) {
        return Err(invalid(format!(
            "the side {} of the join has no window in its join key: remove window_key",
            side.topic
        )));
    }
    let types = match (&on, &columns.key) {
        (Some(on), _) => {
            on.iter().map(|expr| Ok(bind(expr, &mut chain)?.ty().clone())).collect::<Result<_, SqlError>>()?
        }
        (None, Some(key)) if side.row.kind == RowKindWord::Table => {
            own_key_types(key, &side.window_key).cloned().collect()
        }
        (None, _) => return Err(invalid(format!("the side {} of the join is a stream: give it `on`", side.topic))),
    };
    Ok((on, types, columns))
}

/// The type to which a part of the key is converted; none if it has the right text already.
fn needed_type<'a>(from: &Type, to: &'a Type) -> Option<&'a Type> {
    (from != to && !matches!((from, to), (Type::Int | Type::BigInt, Type::BigInt | Type::Json))).then_some(to)
}
