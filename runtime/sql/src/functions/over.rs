//! The descriptions of the functions that need `OVER`. Their examples are for four rows, in which `x` is 3, 1, NULL and
//! 3, and give the values of the rows in the order of `x`. Not here: their code (`over`).

use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, find};
use crate::error::{Span, SqlError};
use crate::syntax::Name;

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "ROW_NUMBER",
        signatures: &["ROW_NUMBER() OVER (...) -> BIGINT"],
        summary: "The number of the row within its partition, counting from 1.",
        example: "ROW_NUMBER() OVER (ORDER BY x)",
        result: "[1,2,3,4]",
        arguments: 0..=0,
        traits: traits(Reads::RowOrder, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Over(OverFunction::Rank),
    },
    FunctionInfo {
        name: "RANK",
        signatures: &["RANK() OVER (...) -> BIGINT"],
        summary: "The rank of the row, with gaps: the row number of the first row that ties with it.",
        example: "RANK() OVER (ORDER BY x)",
        result: "[1,2,2,4]",
        arguments: 0..=0,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Over(OverFunction::Rank),
    },
    FunctionInfo {
        name: "DENSE_RANK",
        signatures: &["DENSE_RANK() OVER (...) -> BIGINT"],
        summary: "The rank of the row, without gaps after ties.",
        example: "DENSE_RANK() OVER (ORDER BY x)",
        result: "[1,2,2,3]",
        arguments: 0..=0,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Over(OverFunction::Rank),
    },
    FunctionInfo {
        name: "PERCENT_RANK",
        signatures: &["PERCENT_RANK() OVER (...) -> DOUBLE"],
        summary: "The relative rank: the fraction of the other rows that precede the row. Only in a one-time query.",
        example: "PERCENT_RANK() OVER (ORDER BY x IS NULL)",
        result: "[0.0,0.0,0.0,1.0]",
        arguments: 0..=0,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Over(OverFunction::PercentRank),
    },
    FunctionInfo {
        name: "CUME_DIST",
        signatures: &["CUME_DIST() OVER (...) -> DOUBLE"],
        summary: "The cumulative distribution: the fraction of rows that precede the row or tie with it. Only in a one-time query.",
        example: "CUME_DIST() OVER (ORDER BY x)",
        result: "[0.25,0.75,0.75,1.0]",
        arguments: 0..=0,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Over(OverFunction::CumeDist),
    },
    FunctionInfo {
        name: "NTILE",
        signatures: &["NTILE(n) OVER (...) -> BIGINT"],
        summary: "The number of the row's bucket when the partition is divided into n equal buckets. Only in a one-time query.",
        example: "NTILE(3) OVER (ORDER BY x)",
        result: "[1,1,2,3]",
        arguments: 1..=1,
        traits: traits(Reads::RowOrder, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Over(OverFunction::Ntile),
    },
    FunctionInfo {
        name: "LAG",
        signatures: &["LAG(T [, n [, default]]) OVER (...) -> T"],
        summary: "The value from the previous row, or from n rows earlier. If there is no such row, the default or NULL.",
        example: "LAG(x) OVER (ORDER BY x)",
        result: "[null,1,3,3]",
        arguments: 1..=3,
        traits: traits(Reads::RowOrder, Evaluates::All, Takes::Values, Compares::Nothing, Means::FirstOrDefault),
        code: Code::Over(OverFunction::Lag),
    },
    FunctionInfo {
        name: "LEAD",
        signatures: &["LEAD(T [, n [, default]]) OVER (...) -> T"],
        summary: "The value from the next row, or from n rows later. If there is no such row, the default or NULL. Only in a one-time query.",
        example: "LEAD(x, 2, 0) OVER (ORDER BY x)",
        result: "[3,null,0,0]",
        arguments: 1..=3,
        traits: traits(Reads::RowOrder, Evaluates::All, Takes::Values, Compares::Nothing, Means::FirstOrDefault),
        code: Code::Over(OverFunction::Lead),
    },
    FunctionInfo {
        name: "FIRST_VALUE",
        signatures: &["FIRST_VALUE(T) OVER (...) -> T"],
        summary: "The value of the first row of the frame.",
        example: "FIRST_VALUE(x) OVER (ORDER BY x ROWS 1 PRECEDING)",
        result: "[1,1,3,3]",
        arguments: 1..=1,
        traits: traits(Reads::RowOrder, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Over(OverFunction::FirstValue),
    },
    FunctionInfo {
        name: "LAST_VALUE",
        signatures: &["LAST_VALUE(T) OVER (...) -> T"],
        summary: "The value of the last row of the frame.",
        example: "LAST_VALUE(x) OVER (ORDER BY x)",
        result: "[1,3,3,null]",
        arguments: 1..=1,
        traits: traits(Reads::RowOrder, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Over(OverFunction::LastValue),
    },
    FunctionInfo {
        name: "NTH_VALUE",
        signatures: &["NTH_VALUE(T, n) OVER (...) -> T"],
        summary: "The value of the row at position n of the frame.",
        example: "NTH_VALUE(x, 2) OVER (ORDER BY x)",
        result: "[null,3,3,3]",
        arguments: 2..=2,
        traits: traits(Reads::RowOrder, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Over(OverFunction::NthValue),
    },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OverFunction {
    Rank,
    PercentRank,
    CumeDist,
    Ntile,
    Lag,
    Lead,
    FirstValue,
    LastValue,
    NthValue,
}

/// Returns the function with this name, if it needs `OVER` and a call with `count` arguments fits it.
pub(crate) fn over_function(name: &Name, count: usize, span: Span) -> Result<Option<OverFunction>, SqlError> {
    let Some(info @ FunctionInfo { code: Code::Over(function), .. }) = find(&name.text) else { return Ok(None) };
    info.check_count(count, span)?;
    Ok(Some(*function))
}
