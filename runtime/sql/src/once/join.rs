//! A join on any conditions in a bounded query. A query in an expression is such a join too: each left row gets one
//! value from its partners.
//!
//! A join does not know the sizes of its sides, so it alternates until the smaller one has ended. What it has
//! kept until then decides the next side, so the same rows always give the same results in the same order.

mod index;
mod kept_rows;
mod pairs;
mod partners;
mod subquery;

use levada_api::JoinKindWord;

use super::Operator;
use crate::error::{Span, SqlError};
use crate::syntax::Expr;
use crate::types::Type;

/// The indexes of the sides, which are also those of the inputs.
const LEFT: usize = 0;
const RIGHT: usize = 1;
/// A right side of this size is kept without a look at the left side.
const SMALL_SIDE_BYTES: usize = 64 << 10;

/// The plan of a join. The names of all columns differ.
#[derive(Clone, Debug)]
pub(crate) struct OnceJoin {
    /// The columns of the left and of the right side.
    pub(crate) columns: [Vec<(String, Type)>; 2],
    /// The left and the right value of each equality.
    pub(crate) keys: Vec<[Expr; 2]>,
    /// What else two rows must meet to be partners.
    pub(crate) conditions: Vec<Expr>,
    pub(crate) result: JoinResult,
}

/// What a join makes of the partners of a left row.
#[derive(Clone, Debug)]
pub(crate) enum JoinResult {
    /// A row for each.
    Pairs(PairRules),
    /// A column that says whether there is one. With `values`, it says whether the left values are `IN` the right ones.
    /// With `is_required`, a later condition drops each row for which it is not true.
    Exists { column: String, values: Vec<[Expr; 2]>, is_required: bool },
    /// A column for each aggregate. With `single`, a second partner is an error at that place.
    Aggregates { calls: Vec<(String, Expr)>, single: Option<Span> },
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PairRules {
    pub(crate) kind: JoinKindWord,
    pub(crate) time: JoinTime,
    pub(crate) key: JoinKey,
    /// How much earlier and later the right row may be.
    pub(crate) within_ms: Option<(u64, u64)>,
}

/// The time of a pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinTime {
    Left,
    Right,
    Later,
}

/// The key of a pair's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinKey {
    Left,
    Right,
    /// The text of the values that the equalities compare.
    Compared,
}

pub(super) fn start(plan: &OnceJoin) -> Result<Box<dyn Operator>, SqlError> {
    Ok(match &plan.result {
        JoinResult::Pairs(rules) => Box::new(pairs::Pairs::new(plan, *rules)?),
        JoinResult::Exists { column, values, .. } => Box::new(subquery::Subquery::exists(plan, column, values)?),
        JoinResult::Aggregates { calls, single } => Box::new(subquery::Subquery::aggregates(plan, calls, *single)?),
    })
}

/// Chooses the side to read while neither has ended. Most queries name the smaller side last.
fn side_to_read([left_bytes, right_bytes]: [usize; 2]) -> usize {
    if right_bytes <= 2 * left_bytes + SMALL_SIDE_BYTES { RIGHT } else { LEFT }
}
