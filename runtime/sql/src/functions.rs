//! The table of all built-in functions, and the code of the scalar ones. The manual's page and `SHOW FUNCTIONS` come
//! from the table.
//!
//! Arguments and results are ksqlDB's, unless a description says otherwise. Not here: the code of the aggregates
//! (`aggregates`).

mod aggregates;
mod arrays;
mod conditions;
mod dates;
mod encodings;
mod json;
mod lambdas;
mod numbers;
mod over;
mod patterns;
mod postgres;
mod prepared;
#[cfg(test)]
mod reference;
mod reserved;
mod sets;
mod strings;
mod times;
mod traits;
mod urls;
mod words;

use std::ops::RangeInclusive;

use levada_api::echo;

pub(crate) use aggregates::{Aggregate, Basis, Statistic};
pub(crate) use over::{OverFunction, over_function};
pub(crate) use postgres::{uuid_text, with_texts};
pub(crate) use reserved::is_reserved_function;
pub(crate) use traits::{Compares, Evaluates, Means, Reads, Takes, Traits};

use crate::call::{Arguments, Call, Function};
use crate::error::{Span, SqlError};
use crate::limits::SQL_VALUE_BYTES_MAX;
use crate::syntax::{Expr, ExprKind, Name, NamedType, SelectItem, closest, parse_select_list};
use crate::types::Type;
use crate::value::Failure;

/// The functions, under the headings of the manual.
const SUBJECTS: [(&str, &[FunctionInfo]); 16] = [
    ("Aggregates", aggregates::FUNCTIONS),
    ("Functions with OVER", over::FUNCTIONS),
    ("NULL and comparisons", conditions::FUNCTIONS),
    ("Numbers", numbers::FUNCTIONS),
    ("Strings", strings::FUNCTIONS),
    ("Substrings", words::FUNCTIONS),
    ("Regular expressions", patterns::FUNCTIONS),
    ("Bytes and JSON", encodings::FUNCTIONS),
    ("JSON strings", json::FUNCTIONS),
    ("URLs", urls::FUNCTIONS),
    ("Dates and times", times::FUNCTIONS),
    ("The calendar", dates::FUNCTIONS),
    ("Arrays and maps", arrays::FUNCTIONS),
    ("Sets and series", sets::FUNCTIONS),
    ("Lambdas", lambdas::FUNCTIONS),
    ("From PostgreSQL", postgres::FUNCTIONS),
];
/// Other names of functions, each with the name in the table.
const ALIASES: &[(&str, &str)] = &[
    ("BTRIM", "TRIM"),
    ("CEILING", "CEIL"),
    ("CHARACTER_LENGTH", "LEN"),
    ("CHAR_LENGTH", "LEN"),
    ("CURDATE", "CURRENT_DATE"),
    ("CURRENT_TIMESTAMP", "NOW"),
    ("DATE_DIFF", "DATEDIFF"),
    ("DAYOFMONTH", "DAY"),
    ("GETDATE", "NOW"),
    ("GET_JSON_OBJECT", "EXTRACTJSONFIELD"),
    ("IIF", "IF"),
    ("JSONB_BUILD_ARRAY", "JSON_BUILD_ARRAY"),
    ("JSONB_BUILD_OBJECT", "JSON_BUILD_OBJECT"),
    ("JSON_EXTRACT_STRING", "EXTRACTJSONFIELD"),
    ("JSON_VALID", "IS_JSON_STRING"),
    ("JSON_VALUE", "EXTRACTJSONFIELD"),
    ("NVL", "IFNULL"),
    ("POW", "POWER"),
    ("PROCTIME", "NOW"),
    ("REGEXP_MATCHES", "REGEXP_LIKE"),
    ("ROW_TO_JSON", "TO_JSON"),
    ("STRING_SPLIT", "SPLIT"),
    ("TODAY", "CURRENT_DATE"),
    ("TO_JSONB", "TO_JSON"),
    ("TRUNCATE", "TRUNC"),
    ("WEEKOFYEAR", "WEEK"),
    // Aggregates.
    ("STDDEV", "STDDEV_SAMP"),
    ("VARIANCE", "VAR_SAMP"),
    ("CORRELATION", "CORR"),
    ("QUANTILE_CONT", "PERCENTILE_CONT"),
    ("QUANTILE_DISC", "PERCENTILE_DISC"),
    ("APPROX_QUANTILE", "APPROX_PERCENTILE"),
    ("ARG_MIN", "MIN_BY"),
    ("ARG_MAX", "MAX_BY"),
    ("LISTAGG", "STRING_AGG"),
    ("GROUP_CONCAT", "STRING_AGG"),
    ("JSONB_AGG", "JSON_AGG"),
];
/// Functions of other products, and what to write instead.
const ALTERNATIVES: [(&[&str], &str); 9] = [
    (&["ANY", "SOME", "ALL"], "value = ANY (SELECT …), or value = ANY (array), with one of =, <>, <, <=, > and >="),
    (&["MODE"], "GROUP BY value ORDER BY COUNT(*) DESC LIMIT 1"),
    (
        &[
            "TUMBLE",
            "HOP",
            "SESSION",
            "TUMBLE_START",
            "TUMBLE_END",
            "HOP_START",
            "HOP_END",
            "SESSION_START",
            "SESSION_END",
        ],
        "FROM TUMBLE(source, time, INTERVAL '1' MINUTE), and GROUP BY window_start, window_end",
    ),
    (&["SHA2", "DIGEST"], "SHA256(text) or MD5(text)"),
    (
        &["JSONB_SET", "JSON_SET", "JSONB_INSERT"],
        r#"SET data = data || '{"name": 1}' in UPDATE, or JSONB_CONCAT(data, '{"name": 1}') in a query"#,
    ),
    (&["TO_DATE"], "PARSE_DATE(text, pattern)"),
    (&["STRPTIME"], "PARSE_TIMESTAMP(text, pattern), with a pattern such as 'yyyy-MM-dd HH:mm'"),
    (&["STRFTIME"], "FORMAT_TIMESTAMP(time, pattern)"),
    (&["UNNEST"], "EXPLODE(array) in the columns of SELECT, or CROSS JOIN UNNEST(array)"),
];
/// The end of a range of arguments that has no limit of its own.
const MANY: usize = usize::MAX;

pub struct FunctionInfo {
    /// The name in upper case.
    pub name: &'static str,
    /// The signatures, such as `LEN(STRING) -> INT`. `T` is any type, and brackets mark optional arguments.
    pub signatures: &'static [&'static str],
    /// What it returns.
    pub summary: &'static str,
    /// An example call.
    pub example: &'static str,
    /// The value of the example, as JSON.
    pub result: &'static str,
    pub(crate) arguments: RangeInclusive<usize>,
    pub(crate) traits: Traits,
    code: Code,
}

/// How many rows a function takes and gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionKind {
    /// One value for each row.
    Scalar,
    /// One value for the rows of a group.
    Aggregate,
    /// One value for each row, from the other rows of its partition.
    Over,
    /// Several rows for one.
    Table,
}

enum Code {
    /// Checks the arguments, and returns the code for their types.
    Scalar(fn(&mut Call<'_>) -> Result<Function, SqlError>),
    Aggregate(Aggregate),
    Over(OverFunction),
    Explode,
}

impl FunctionInfo {
    pub fn kind(&self) -> FunctionKind {
        match self.code {
            Code::Scalar(_) => FunctionKind::Scalar,
            Code::Aggregate(_) => FunctionKind::Aggregate,
            Code::Over(_) => FunctionKind::Over,
            Code::Explode => FunctionKind::Table,
        }
    }

    /// The other names that it has.
    pub fn aliases(&self) -> impl Iterator<Item = &'static str> {
        ALIASES.iter().filter(|(_, name)| *name == self.name).map(|(alias, _)| *alias)
    }

    fn check_count(&self, count: usize, span: Span) -> Result<(), SqlError> {
        if self.arguments.contains(&count) {
            return Ok(());
        }
        let expected = self.signatures.join(" or ");
        Err(SqlError::invalid(span, format!("wrong number of arguments for {}: expected {expected}", self.name)))
    }
}

impl FunctionKind {
    /// Returns the kind's name in `SHOW FUNCTIONS`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Scalar => "SCALAR",
            Self::Aggregate => "AGGREGATE",
            Self::Over => "OVER",
            Self::Table => "TABLE",
        }
    }
}

impl Expr {
    /// Whether it calls a function that returns the current time.
    pub(crate) fn reads_clock(&self) -> bool {
        matches!(&self.kind, ExprKind::Call { name, arguments, .. } if reads_clock(name, arguments.len()))
            || self.children().into_iter().any(Self::reads_clock)
    }
}

/// All built-in functions, by subject.
pub fn functions() -> impl Iterator<Item = &'static FunctionInfo> + Clone {
    SUBJECTS.iter().flat_map(|(_, functions)| *functions)
}

/// Whether a built-in function has this name, in any case.
pub(crate) fn is_built_in(name: &str) -> bool {
    find(name).is_some()
}

/// The row of a built-in function, which may have been called by an alias.
pub(crate) fn built_in(name: &Name) -> Option<&'static FunctionInfo> {
    find(&name.text)
}

pub(crate) fn is_aggregate(name: &Name) -> bool {
    find(&name.text).is_some_and(|function| function.kind() == FunctionKind::Aggregate)
}

/// Returns the aggregate with this name, if a call with `count` arguments fits it.
pub(crate) fn aggregate(name: &Name, count: usize, span: Span) -> Result<Option<Aggregate>, SqlError> {
    let Some(function @ FunctionInfo { code: Code::Aggregate(aggregate), .. }) = find(&name.text) else {
        return Ok(None);
    };
    function.check_count(count, span)?;
    Ok(Some(*aggregate))
}

/// Whether a call with `count` arguments returns the current time.
pub(crate) fn reads_clock(name: &Name, count: usize) -> bool {
    count == 0 && find(&name.text).is_some_and(|function| function.traits.reads == Reads::Clock)
}

/// Whether a record that arrives twice changes the result of a document's aggregate with these `calls`.
pub fn counts_repeated_rows(calls: &str) -> bool {
    parse_select_list(calls).unwrap_or_default().into_iter().any(|item| match item {
        SelectItem::Value { value: Expr { kind: ExprKind::Call { name, clauses, .. }, .. }, .. } => {
            built_in(&name).is_some_and(|function| function.traits.reads == Reads::RowCounts)
                && clauses.is_none_or(|clauses| !clauses.is_distinct)
        }
        _ => false,
    })
}

/// The type of `EXPLODE` of a value.
pub(crate) fn exploded_type(array: &Type, span: Span) -> Result<Type, SqlError> {
    match array {
        Type::Array(element) => Ok((**element).clone()),
        Type::Json | Type::Null => Ok(array.clone()),
        _ => {
            Err(SqlError::invalid(span, format!("EXPLODE needs an array, not {array}: SPLIT and MAP_VALUES make one")))
        }
    }
}

/// The error for a name that is not built in, and none of the `declared` functions.
pub(crate) fn unknown_function(name: &Name, declared: &[String]) -> SqlError {
    if let Some(named) = NamedType::of(name) {
        return named.unknown();
    }
    if let Some((_, instead)) = ALTERNATIVES.iter().find(|(names, _)| names.iter().any(|other| name.is(other))) {
        return SqlError::invalid(name.span, format!("no function {name}: write {instead}"));
    }
    let names: Vec<_> = declared.iter().map(String::as_str).chain(functions().map(|function| function.name)).collect();
    match closest(&name.text, &names) {
        Some(_) => name.unknown("function", names),
        None => SqlError::invalid(name.span, format!("no function {}: SHOW FUNCTIONS lists all", echo(&name.text))),
    }
}

/// Checks a call that the scope has not resolved.
pub(crate) fn bind_scalar(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let function = find(call.name()).ok_or_else(|| unknown_function(call.name, &[]).at(call.span))?;
    function.check_count(call.len(), call.span)?;
    let detail = match function.code {
        Code::Scalar(bind) => return bind(call),
        Code::Aggregate(_) => "use it in the columns of SELECT or in HAVING, and not inside another aggregate",
        Code::Over(_) => "write OVER (…) after it, in the columns of SELECT or in QUALIFY",
        Code::Explode => "use it in the columns of SELECT, outside of aggregates and lambdas",
    };
    Err(call.error(None, format!("{} is not allowed here: {detail}", function.name)))
}

fn find(name: &str) -> Option<&'static FunctionInfo> {
    let name = ALIASES.iter().find(|(alias, _)| alias.eq_ignore_ascii_case(name)).map_or(name, |(_, listed)| listed);
    functions().find(|function| function.name.eq_ignore_ascii_case(name))
}

/// Converts the arguments that the call has, from the one with the index `first`, to these types.
fn expect_types(call: &mut Call<'_>, first: usize, types: &[Type]) -> Result<(), SqlError> {
    (first..call.len()).zip(types).try_for_each(|(index, ty)| call.expect(index, ty))
}

/// Charges the record for a search through `bytes` bytes, which is much faster than operations on each byte.
fn spend_search(args: &mut Arguments<'_, '_>, bytes: usize) -> Result<(), Failure> {
    args.spend(bytes / 256)
}

/// Fails before a value of this size is made, if it is too large.
fn check_bytes(bytes: usize) -> Result<(), Failure> {
    if bytes > SQL_VALUE_BYTES_MAX { Err(Failure::TooLarge) } else { Ok(()) }
}
