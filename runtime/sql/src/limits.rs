//! The limits of SQL, with the unit last in each name. Beyond one, a query ends with `sql-too-large`. In a processor,
//! the record fails.

/// Maximum length of the SQL statements in one request.
pub const SQL_TEXT_BYTES_MAX: usize = 256 << 10;
/// Maximum nesting depth of an expression or a type. A chain of `AND` or `OR` counts as one level.
pub const SQL_DEPTH_MAX: usize = 64;
/// Maximum nesting depth of a parameter's value.
pub const SQL_PARAMETER_DEPTH_MAX: usize = 16;
/// Maximum number of joins per `SELECT`.
pub const SQL_JOINS_MAX: usize = 16;
/// Maximum nesting depth of subqueries, including references to `WITH` queries.
pub const SQL_QUERY_DEPTH_MAX: usize = 16;
/// Maximum number of `SELECT`s per statement. A `WITH` query or a view counts each time that it is referenced. A
/// `UNION` of several `SELECT`s counts as one more, and so does each `EXCEPT` and `INTERSECT`.
pub const SQL_SELECTS_MAX: usize = 64;
/// Maximum number of stages per query.
pub const SQL_STAGES_MAX: usize = 96;
/// Maximum number of grouping sets that `ROLLUP`, `CUBE` and `GROUPING SETS` produce in one `GROUP BY`.
pub const SQL_GROUPING_SETS_MAX: usize = 16;
/// Maximum number of distinct calls to an aggregator module in one aggregation.
pub const SQL_MODULE_AGGREGATES_MAX: usize = 16;
/// Maximum N of a top-N in a persistent query or a push query.
pub const SQL_TOP_ROWS_MAX: u64 = 10_000;
/// Maximum number of calls to `REGEXP_` functions per statement.
pub const SQL_PATTERNS_MAX: usize = 64;
/// Maximum grace period of a stream-table join. The join delays reading the stream by its grace period.
pub const SQL_JOIN_DELAY_MS_MAX: u64 = 60_000;
/// Maximum number of streams, tables and views combined, and separately of functions. The limit grows in proportion if
/// you raise `--max-processors`.
pub const SQL_DECLARATIONS_MAX: usize = 1_000;
/// Maximum size of the declaration of a stream, table, view or function, as JSON.
pub const SQL_DECLARATION_BYTES_MAX: usize = 128 << 10;
/// Maximum number of keys in the condition of a `DELETE`. A query or a join that needs more keys scans the table
/// instead of looking them up.
pub const SQL_KEYS_MAX: usize = 10_000;
/// Maximum number of distinct values in a subquery or a joined table through which a ticket's query selects the rows of
/// another source.
pub const SQL_MEMBERSHIP_VALUES_MAX: usize = 100_000;
/// Maximum combined size of these values, as JSON.
pub const SQL_MEMBERSHIP_BYTES_MAX: usize = 8 << 20;
/// Maximum number of rows from `GENERATE_SERIES` in `FROM`, and of elements from `GENERATE_ARRAY`.
pub const SQL_SERIES_VALUES_MAX: usize = 100_000;
/// Maximum combined size of the values in one `INSERT … VALUES` and the records made from them.
pub const SQL_WRITE_BYTES_MAX: usize = 32 << 20;
/// Maximum number of columns in a declaration or a result.
pub const SQL_COLUMNS_MAX: usize = 1_000;
/// Maximum number of values that `TOPK`, `LATEST_BY_OFFSET` and similar aggregates return.
pub const SQL_TOP_VALUES_MAX: usize = 1_000;
/// Maximum size of a group's lists, such as those of `ARRAY_AGG`, `COLLECT_LIST` and `HISTOGRAM`. A longer list is
/// NULL, and fails a one-time query. The rest of a record is for the other columns.
pub const SQL_LIST_BYTES_MAX: usize = 960 << 10;
/// Maximum size of an accumulator, a computed value or a compiled pattern. Except in sliding windows, this excludes the
/// values that `COUNT_DISTINCT` and percentiles keep, and the values that `MIN`, `MAX` and `TOPK` keep over a table.
pub const SQL_VALUE_BYTES_MAX: usize = 1 << 20;
/// Maximum work that expressions can do for one record, and maximum size of the rows made from one record. Each byte
/// computed, or each eight bytes read, counts as one byte of work. Searches, sorts and lambdas count by their steps.
pub const SQL_RECORD_WORK_BYTES_MAX: usize = 64 << 20;
/// Maximum length of a regular expression.
pub const SQL_REGEX_BYTES_MAX: usize = 4 << 10;
/// Maximum length of a date or time format pattern.
pub const SQL_TIME_PATTERN_BYTES_MAX: usize = 256;
/// Maximum size of the accumulators or rows that a query's aggregates return for one batch, and of the rows of a top-N.
/// A processor that exceeds this limit retries with half the batch.
pub const SQL_AGGREGATE_CALL_BYTES_MAX: usize = 16 << 20;
/// Maximum number of running queries per node that scan stored records, or that keep state without filtering their rows
/// with `=` or `IN`. Subscribers that share a run count as one query.
pub const SQL_QUERIES_MAX: usize = 1_000;
/// Maximum number of query subscribers per node. Subscribers that share a run count individually.
pub const SQL_VIEWERS_MAX: usize = 200_000;
/// Maximum number of rows in the result of a live query.
pub const SQL_LIVE_ROWS_MAX: usize = 10_000;
/// Maximum size of the result of a live query, as JSON.
pub const SQL_LIVE_BYTES_MAX: usize = 8 << 20;
/// Maximum number of live queries that a node computes concurrently. Further queries wait.
pub const SQL_LIVE_COMPUTATIONS_MAX: usize = 256;
/// How long a shared run is kept after its last subscriber leaves.
pub const SQL_IDLE_RUN_MS: u64 = 30_000;
/// Maximum number of shared runs without subscribers per node. Beyond that, the oldest run ends.
pub const SQL_IDLE_RUNS_MAX: usize = 1_000;
/// Maximum size of the changes that a shared run buffers for slow subscribers.
pub const SQL_BACKLOG_BYTES_MAX: usize = 8 << 20;
/// Maximum size of the current rows that a run with one subscriber keeps, so that further subscribers can join it.
pub const SQL_LONE_ROWS_BYTES_MAX: usize = 32 << 20;
/// Maximum number of entries in the list of running queries.
pub const SQL_LISTED_QUERIES_MAX: usize = 1_000;
/// Maximum length of a query's text in the list of running queries, in characters.
pub const SQL_LISTED_TEXT_CHARS_MAX: usize = 2_000;
/// Default time that a query waits for the processors that write its sources (`wait_ms`).
pub const SQL_WAIT_MS: u64 = 5_000;
/// Maximum `wait_ms` of a SQL request. Larger values are capped.
pub const SQL_WAIT_MS_MAX: u64 = 60_000;
/// Maximum `interval_ms` of a push query.
pub const SQL_INTERVAL_MS_MAX: u64 = 60 * 60 * 1_000;
/// One query can use 1/N of `--sql-memory-bytes`.
pub const SQL_QUERY_MEMORY_PART: usize = 4;
/// How long a lookup waits for its topic's key index to be built.
pub const SQL_INDEX_WAIT_MS: u64 = 20_000;
/// Number of recent records that SQL samples to find the field names of a topic without declared columns.
pub const SQL_SAMPLE_RECORDS: usize = 100;
/// Maximum number of records that a dry run of a schema reads.
pub const SQL_SCHEMA_DRY_RUN_RECORDS_MAX: u64 = 100_000;
