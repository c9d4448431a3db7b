//! The limits of SQL, with the unit last in each name. Beyond one, a query ends with `sql-too-large`. In a processor,
//! the record fails.

/// Longest text of one request's statements.
pub const SQL_TEXT_BYTES_MAX: usize = 256 << 10;
/// Deepest nesting of an expression or a type. A list of `AND` or `OR` is one level.
pub const SQL_DEPTH_MAX: usize = 64;
/// Deepest nesting of the value of a parameter.
pub const SQL_PARAMETER_DEPTH_MAX: usize = 16;
/// Most joins of one `SELECT`.
pub const SQL_JOINS_MAX: usize = 16;
/// Deepest nesting of queries, also through the names of `WITH`.
pub const SQL_QUERY_DEPTH_MAX: usize = 16;
/// Most `SELECT`s of one statement. A query of `WITH` or a view counts for each use of its name. A `UNION` of several
/// `SELECT`s counts as one more, and so does each `EXCEPT` and `INTERSECT`.
pub const SQL_SELECTS_MAX: usize = 64;
/// Most stages of one query.
pub const SQL_STAGES_MAX: usize = 96;
/// Most sets of `ROLLUP`, `CUBE` and `GROUPING SETS` in one `GROUP BY`.
pub const SQL_GROUPING_SETS_MAX: usize = 16;
/// Most different calls of an aggregator module in one aggregation.
pub const SQL_MODULE_AGGREGATES_MAX: usize = 16;
/// Largest rank that a persistent or push query keeps.
pub const SQL_TOP_ROWS_MAX: u64 = 10_000;
/// Most calls of the `REGEXP_` functions in one statement.
pub const SQL_PATTERNS_MAX: usize = 64;
/// Longest grace period of a join of a stream and a table: the stream is read that much later.
pub const SQL_JOIN_DELAY_MS_MAX: u64 = 60_000;
/// Most streams, tables and views, and most functions.
pub const SQL_DECLARATIONS_MAX: usize = 1_000;
/// Largest declaration of a stream, a table, a view or a function, as JSON text.
pub const SQL_DECLARATION_BYTES_MAX: usize = 128 << 10;
/// Most keys that the condition of a `DELETE` names. A query that names more, or a join that needs more, scans its
/// table.
pub const SQL_KEYS_MAX: usize = 10_000;
/// Most different values of an inner query that selects the customers of a ticket.
pub const SQL_MEMBERSHIP_VALUES_MAX: usize = 1_000;
/// Most rows of `GENERATE_SERIES` in `FROM`, and most elements of `GENERATE_ARRAY`.
pub const SQL_SERIES_VALUES_MAX: usize = 100_000;
/// Most bytes of the values and the records of one `INSERT … VALUES`, together.
pub const SQL_WRITE_BYTES_MAX: usize = 32 << 20;
/// Most columns of a declaration or a result.
pub const SQL_COLUMNS_MAX: usize = 1_000;
/// Most values that `COLLECT_LIST`, `COLLECT_SET`, `TOPK` and `HISTOGRAM` keep.
pub const SQL_COLLECTED_VALUES_MAX: usize = 1_000;
/// Largest accumulator, computed value or compiled pattern. The values of `COUNT_DISTINCT` and of percentiles, and
/// those that `MIN`, `MAX` and `TOPK` keep for a table, are outside the accumulator, except in sliding windows.
pub const SQL_VALUE_BYTES_MAX: usize = 1 << 20;
/// Most work of the expressions for one record, and most bytes of the rows for one record. A computed byte is one byte
/// of work, and so are eight bytes that are read. Searches, sorts and lambdas count by their steps.
pub const SQL_RECORD_WORK_BYTES_MAX: usize = 64 << 20;
/// Longest regular expression.
pub const SQL_REGEX_BYTES_MAX: usize = 4 << 10;
/// Longest pattern for a time.
pub const SQL_TIME_PATTERN_BYTES_MAX: usize = 256;
/// Most bytes of the accumulators or rows that one call of a query's aggregates returns, and of the top of a rank. A
/// processor then halves the batch.
pub const SQL_AGGREGATE_CALL_BYTES_MAX: usize = 16 << 20;
/// Most runs of queries on a node that scan stored records, or keep a state without selecting their rows by `=` or
/// `IN`. The viewers of a shared run count once.
pub const SQL_QUERIES_MAX: usize = 1_000;
/// Most clients that get the rows of a query on a node. Each viewer of a shared run counts.
pub const SQL_VIEWERS_MAX: usize = 200_000;
/// Most rows of the result of a live query.
pub const SQL_LIVE_ROWS_MAX: usize = 10_000;
/// Most bytes of these rows, as JSON text.
pub const SQL_LIVE_BYTES_MAX: usize = 8 << 20;
/// Most live queries of a node that compute at the same time. Further ones wait.
pub const SQL_LIVE_COMPUTATIONS_MAX: usize = 256;
/// How long a shared run stays after its last viewer.
pub const SQL_IDLE_RUN_MS: u64 = 30_000;
/// Most shared runs without a viewer on a node. Beyond that, the oldest one ends.
pub const SQL_IDLE_RUNS_MAX: usize = 1_000;
/// Most bytes of changes that a shared run keeps for its slow viewers.
pub const SQL_BACKLOG_BYTES_MAX: usize = 8 << 20;
/// Most bytes of current rows that a run with one viewer keeps for further viewers.
pub const SQL_LONE_ROWS_BYTES_MAX: usize = 32 << 20;
/// Most entries in the list of running queries.
pub const SQL_LISTED_QUERIES_MAX: usize = 1_000;
/// Longest text of a query in that list.
pub const SQL_LISTED_TEXT_CHARS_MAX: usize = 2_000;
/// How long a query waits for the processors that write its sources, unless the request sets that.
pub const SQL_WAIT_MS: u64 = 5_000;
/// Largest `wait_ms` of a request; larger values are reduced to it.
pub const SQL_WAIT_MS_MAX: u64 = 60_000;
/// Longest `interval_ms` of a push query.
pub const SQL_INTERVAL_MS_MAX: u64 = 60 * 60 * 1_000;
/// One query may use this part (1/N) of `--sql-memory-bytes`.
pub const SQL_QUERY_MEMORY_PART: usize = 4;
/// How long a look-up waits until the key index of its topic is built.
pub const SQL_INDEX_WAIT_MS: u64 = 20_000;
/// So many of a topic's last records give the names of its fields, unless it has declared columns.
pub const SQL_SAMPLE_RECORDS: usize = 100;
/// Most records that the dry run of a schema reads.
pub const SQL_SCHEMA_DRY_RUN_RECORDS_MAX: u64 = 100_000;
