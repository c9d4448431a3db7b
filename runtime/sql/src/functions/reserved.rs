//! The names of built-in functions that a declared function cannot have.
//!
//! The list never grows. A declared function takes precedence over any other built-in one, so a new built-in function
//! does not take over the calls of stored queries.

#[rustfmt::skip]
const NAMES: [&str; 77] = [
    "ABS", "ARRAY_CONCAT", "ARRAY_CONTAINS", "ARRAY_DISTINCT", "ARRAY_JOIN", "ARRAY_LENGTH", "ARRAY_REMOVE",
    "ARRAY_SORT", "AS_VALUE", "AVG", "CEIL", "COALESCE", "COLLECT_LIST", "COLLECT_SET", "CONCAT", "CONCAT_WS",
    "COUNT", "COUNT_DISTINCT", "EARLIEST_BY_OFFSET", "EXP", "EXPLODE", "EXTRACTJSONFIELD", "FILTER", "FLOOR",
    "FORMAT_DATE", "FORMAT_TIMESTAMP", "FROM_BYTES", "FROM_UNIXTIME", "GEO_DISTANCE", "GREATEST", "HISTOGRAM",
    "IFNULL", "INSTR", "LATEST_BY_OFFSET", "LCASE", "LEAST", "LEN", "LENGTH", "LN", "LOG", "LOWER", "LPAD",
    "MAP_KEYS", "MAP_VALUES", "MAX", "MIN", "NOW", "NULLIF", "PARSE_DATE", "PARSE_TIMESTAMP", "POWER", "REDUCE",
    "REGEXP_EXTRACT", "REGEXP_EXTRACT_ALL", "REGEXP_REPLACE", "REPLACE", "ROUND", "RPAD", "SIGN", "SLICE", "SPLIT",
    "SQRT", "STDDEV_SAMP", "SUBSTRING", "SUM", "TIMESTAMPADD", "TIMESTAMPSUB", "TOPK", "TOPKDISTINCT", "TO_BYTES",
    "TO_JSON_STRING", "TRANSFORM", "TRIM", "TRUNC", "UCASE", "UNIX_TIMESTAMP", "UPPER",
];

/// Whether this name, in any case, always means the built-in function.
pub(crate) fn is_reserved_function(name: &str) -> bool {
    NAMES.iter().any(|reserved| reserved.eq_ignore_ascii_case(name))
}
