//! All limits of the broker, with the unit last in each name.
//!
//! The edge checks a limit and rejects requests that exceed it; inner code asserts it. Operators can change some
//! limits: then the constant is the default, and its comment names the setting. Each comment is also a row of
//! `broker/docs/reference/limits.md`, so it must make sense to a user who reads no other row.

use std::ops::RangeInclusive;

/// Maximum length of a topic name, as in Kafka.
pub const NAME_BYTES_MAX: usize = 249;
/// Maximum length of a group name, in characters.
pub const GROUP_NAME_CHARS_MAX: usize = 249;
/// Maximum length of a group member's id, in characters.
pub const MEMBER_ID_CHARS_MAX: usize = 64;
/// Maximum length of a group member's instance id, in characters.
pub const INSTANCE_ID_CHARS_MAX: usize = 255;
/// Maximum number of partitions per topic.
pub const PARTITIONS_MAX: u32 = 10_000;
/// Largest integer in requests and responses. 2^53 - 1 is the largest that every JSON parser represents exactly.
pub const JSON_INTEGER_MAX: u64 = (1 << 53) - 1;
/// Maximum nesting depth of a JSON value in a record, and of a JSON pointer.
pub const JSON_DEPTH_MAX: usize = 128;
/// How much of the start of a CSV file is used to detect its delimiter, header and decimal separator. The first line
/// must fit in this sample.
pub const CSV_SAMPLE_BYTES: usize = 256 << 10;
/// Maximum size of an HTTP request body, after decompression. Configurable with `--max-body-bytes`.
pub const BODY_BYTES_MAX: usize = 16 << 20;
/// Memory budget for incomplete input from all clients: request bodies, long lines of streaming requests, and WebSocket
/// messages. When the budget is exhausted, large inputs are rejected.
pub const INCOMING_BYTES_MAX: usize = 256 << 20;
/// Memory that each request body, line or WebSocket message can always use, outside the budget for incomplete input.
pub const INCOMING_BYTES_FREE: usize = 64 << 10;
/// Memory budget for the records of large request bodies, from parsing until they are stored. When the budget is
/// exhausted, a request waits.
pub const PARSING_BYTES_MAX: usize = 2 << 30;
/// How long a request waits for parsing memory before it is rejected with 503.
pub const PARSING_WAIT_MS: u64 = 10_000;
/// Memory budget for decompressing all compressed NDJSON streams. When the budget is exhausted, a stream that needs a
/// lot of memory is closed.
pub const WINDOWS_BYTES_MAX: usize = 256 << 20;
/// Minimum average upload speed of a request body that takes longer than `--body-timeout-ms`.
pub const INCOMING_BYTES_A_SECOND_MIN: u64 = 32 << 10;
/// Memory budget for complete responses that clients have not read yet. When the budget is exhausted, requests with
/// large responses are rejected.
pub const ANSWERS_BYTES_MAX: usize = 128 << 20;
/// Memory that each unread response can always use, outside the budget for responses.
pub const ANSWER_BYTES_FREE: usize = 64 << 10;
/// Maximum size of a record, including its key and headers. Configurable with the topic setting `max.message.bytes`.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Largest allowed value of `max.message.bytes`.
pub const MESSAGE_BYTES_CEILING: usize = 256 << 20;
/// Maximum size of a record batch, both as stored and decompressed. One read also takes at most this much from a file.
pub const BATCH_BYTES_MAX: usize = 512 << 20;
/// Maximum decompressed size of a produced batch, because reading any one of its records decompresses the whole batch.
/// A batch with a single record can always be as large as `max.message.bytes`.
pub const UNPACKED_BYTES_MAX: usize = 64 << 20;
/// Maximum number of records per HTTP request with JSON or record batches. NDJSON has no such limit. Inlets, and
/// `…/values` with `on_error=dead-letter`, accept more values and store them in chunks of this size.
pub const REQUEST_RECORDS_MAX: usize = 100_000;
/// Maximum number of invalid records listed in the response to a request with `on_error`.
pub const LISTED_INVALID_RECORDS_MAX: usize = 10_000;
/// Maximum total size of the records made from one `…/values` request, as a multiple of `--max-body-bytes`. The records
/// can be larger than the body, because each CSV row repeats the column names and each record repeats the headers.
pub const GROWTH_FACTOR_MAX: usize = 4;
/// Maximum total size of the records made from a request that is stored in chunks, as a multiple of `--max-body-bytes`.
/// A body that expands further becomes a single dead letter.
pub const PORTIONS_GROWTH_FACTOR_MAX: usize = 64;
/// Timeout for counting a topic's records per time bucket (`…/volume`). It is longer than the wait for a leader, which
/// gives a more precise error.
pub const VOLUME_MS_MAX: u64 = 15_000;
/// Maximum number of entries in the `errors` field of an error response.
pub const PROBLEM_ERRORS_MAX: usize = 100;
/// Maximum number of characters that an error response quotes from a name or value in the request.
pub const ECHO_CHARS_MAX: usize = 100;
/// Maximum length of each `detail` field in an error response, in characters.
pub const DETAIL_CHARS_MAX: usize = 1_000;
/// Maximum number of headers per record. The headers that the broker adds to a dead letter do not count.
pub const RECORD_HEADERS_MAX: usize = 1_000;
/// Maximum zstd window size of a compressed HTTP body, and of a batch that does not declare a larger window.
pub const ZSTD_WINDOW_LOG_MAX: u32 = 23;
/// Maximum zstd window size of a batch. The highest zstd level uses this size, and Kafka's consumers accept no larger
/// one.
pub const BATCH_WINDOW_LOG_MAX: u32 = 27;
/// Maximum compression ratio of a streaming request, once it has expanded beyond `--max-body-bytes`. Real data stays
/// far below this ratio. Without the limit, a few kilobytes could fill the disk.
pub const COMPRESSION_RATIO_MAX: u64 = 200;
/// Default `max_records` of a read.
pub const READ_RECORDS_DEFAULT: usize = 500;
/// Maximum number of records per read (`max_records`). Larger values are capped.
pub const READ_RECORDS_MAX: usize = 10_000;
/// Default `max_bytes` of a read.
pub const READ_BYTES_DEFAULT: usize = 1 << 20;
/// Maximum size of a read (`max_bytes`). Larger values are capped.
pub const READ_BYTES_MAX: usize = 64 << 20;
/// Memory budget for all reads whose results clients have not received yet. Reads of more than [`READ_BYTES_DEFAULT`]
/// share half of the budget, and return less data as it fills up.
pub const READS_BYTES_MAX: usize = 256 << 20;
/// Memory that each read can always use, even if the budget for reads is exhausted.
pub const READ_BYTES_FREE: usize = 64 << 10;
/// Maximum time that a read waits for new records (`wait_ms`). Larger values are capped.
pub const READ_WAIT_MS_MAX: u64 = 60_000;
/// Maximum length of a cursor in a URL or in `Last-Event-ID`, in characters. A URL can have 65,534. This is enough for
/// a topic with [`PARTITIONS_MAX`] partitions of up to 2^36 records each.
pub const CURSOR_CHARS_MAX: usize = 64_000;
/// How much of a topic a read scans to find the last N records of each partition (`tail:N`). Further back, the read
/// assumes that every offset holds a record.
pub const TAIL_READ_BYTES_MAX: u64 = 64 << 20;
/// Default page size (`limit`) of a list request.
pub const LIST_LIMIT_DEFAULT: usize = 100;
/// Maximum page size (`limit`) of a list request. Larger values are capped.
pub const LIST_LIMIT_MAX: usize = 1_000;
/// Number of batches per producer whose sequence numbers a partition remembers, as in Kafka.
pub const PRODUCER_BATCHES_REMEMBERED: usize = 5;
/// How long a partition remembers a producer after its last append. Configurable with `--producer-id-expiration-ms`
/// (Kafka's `producer.id.expiration.ms`).
pub const PRODUCER_EXPIRATION_MS: i64 = 24 * 60 * 60 * 1000;
/// Maximum number of producers that a partition remembers. A new producer evicts the one that has been idle longest.
pub const PRODUCERS_MAX: usize = 100_000;
/// Number of idempotency keys that each partition remembers. Configurable with the topic setting
/// `max.idempotency.keys`.
pub const IDEMPOTENCY_KEYS: usize = 100_000;
/// Largest allowed value of `max.idempotency.keys`.
pub const IDEMPOTENCY_KEYS_MAX: usize = 10_000_000;
/// Memory budget for the producer state and idempotency keys of all partitions. It holds two million keys.
pub const PRODUCER_MEMORY_BYTES_MAX: usize = 256 << 20;
/// Maximum length of an `Idempotency-Key`.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
/// How long a request waits for a partition's leader, including all retries. This is long enough for a failover from an
/// unresponsive node.
pub const LEADER_WAIT_MS: u64 = 20_000;
/// Maximum size of the batches in one call between nodes that forwards appends or returns a read. A single larger
/// append or batch is still sent.
pub const FORWARD_CALL_BYTES_MAX: usize = 4 << 20;
/// Maximum total size of the appends that a node has queued for leaders on other nodes. Further appends are rejected
/// with 503.
pub const FORWARD_QUEUE_BYTES_MAX: usize = 256 << 20;
/// Maximum number of queued appends per partition. Further appends are rejected with 503.
pub const PARTITION_QUEUE_APPENDS_MAX: usize = 4_096;
/// Maximum total size of the queued appends per partition. A single append is always accepted.
pub const PARTITION_QUEUE_BYTES_MAX: usize = 64 << 20;
/// Memory budget for the cache of recent batches, which serves readers at the end of a log without reading a file.
pub const TAIL_CACHE_BYTES_MAX: usize = 64 << 20;
/// Upper bound of the default for `--compaction-memory-bytes`, the memory for keys during a compaction. Kafka's
/// equivalent, `log.cleaner.dedupe.buffer.size`, is 128 MiB.
pub const COMPACTION_MEMORY_BYTES: usize = 64 << 20;
/// Default and maximum `wait_ms` of a request to compact a topic. Larger values are capped.
pub const COMPACT_WAIT_MS_MAX: u64 = 30_000;
/// Number of partitions of `__consumer_offsets`.
pub const CONSUMER_OFFSETS_PARTITIONS: u32 = 50;
/// Number of partitions of `__transaction_state`.
pub const TRANSACTION_STATE_PARTITIONS: u32 = 50;
/// Maximum length of a transactional id, in characters.
pub const TRANSACTIONAL_ID_CHARS_MAX: usize = 255;
/// Maximum number of transactional ids per transaction coordinator.
pub const TRANSACTIONAL_IDS_MAX: usize = 100_000;
/// How long an unused transactional id is kept (Kafka's `transactional.id.expiration.ms`).
pub const TRANSACTIONAL_ID_EXPIRATION_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// How long the transactional ids of a deleted processor are kept.
pub const DELETED_PROCESSOR_ID_MS: u64 = 30_000;
/// Allowed range of a transaction's timeout. The upper bound is configurable with `--transaction-max-timeout-ms`.
pub const TRANSACTION_TIMEOUT_MS: RangeInclusive<u64> = 100..=15 * 60 * 1000;
/// Default transaction timeout (Kafka's `transaction.timeout.ms`).
pub const TRANSACTION_TIMEOUT_MS_DEFAULT: u64 = 60_000;
/// Maximum number of aborted transactions listed in the response headers of a read of record batches. Many HTTP clients
/// reject headers larger than 8 KiB.
pub const READ_ABORTED_MAX: usize = 64;
/// Maximum number of partitions per transaction.
pub const TRANSACTION_PARTITIONS_MAX: usize = 10_000;
/// Maximum number of partitions shown for each transaction in a list of transactions.
pub const TRANSACTION_PARTITIONS_LISTED_MAX: usize = 100;
/// Maximum number of groups whose offsets one transaction commits.
pub const TRANSACTION_GROUPS_MAX: usize = 100;
/// Maximum number of open transactions with offsets in one partition of `__consumer_offsets`.
pub const GROUP_TRANSACTIONS_MAX: usize = 10_000;
/// Maximum number of offsets that open transactions can have pending in one partition of `__consumer_offsets`.
pub const GROUP_PENDING_OFFSETS_MAX: usize = 10 * GROUP_OFFSETS_MAX;
/// Delay before the coordinator retries a transaction marker that could not be written.
pub const MARKER_RETRY_MS: u64 = 500;
/// How long the coordinator waits for the result of writing a transaction marker before it retries.
pub const MARKER_ANSWER_MS_MAX: u64 = 30_000;
/// Maximum number of transaction markers in flight, across all transactions.
pub const MARKERS_IN_FLIGHT_MAX: usize = 16_384;
/// Timeout of a single-request transaction.
pub const EXECUTE_TIMEOUT_MS: u64 = 60_000;
/// In a cluster, how long a single-request transaction waits before it aborts an earlier transaction with the same id,
/// whose node may be dead.
pub const EXECUTE_TAKEOVER_MS: u64 = 3_000;
/// Maximum number of concurrent single-request transactions. Further requests wait.
pub const EXECUTE_AT_ONCE_MAX: usize = 1_024;
/// How long the response to a single-request transaction is stored under its `Idempotency-Key`.
pub const EXECUTE_ANSWER_MS: u64 = 24 * 60 * 60 * 1000;
/// Maximum size of a single-request transaction's response that is stored under its `Idempotency-Key`.
pub const EXECUTE_ANSWER_BYTES_MAX: usize = 256 << 10;
/// Memory budget for the stored responses of single-request transactions, including [`EXECUTE_ENTRY_BYTES`] for each.
/// The transaction coordinators get equal shares, and evict their oldest responses first.
pub const EXECUTE_ANSWERS_BYTES_MAX: usize = 128 << 20;
/// Measured memory overhead of each stored response of a single-request transaction.
pub const EXECUTE_ENTRY_BYTES: usize = 1_024;
/// Maximum number of members per consumer group.
pub const GROUP_MEMBERS_MAX: usize = 10_000;
/// Maximum number of topics that a group member can subscribe to.
pub const GROUP_TOPICS_MAX: usize = 1_000;
/// Maximum number of offsets in one request to a group.
pub const GROUP_OFFSETS_MAX: usize = 20_000;
/// Maximum total stored size of a group's subscriptions, because a rebalance may write all of them in one batch.
pub const GROUP_SUBSCRIPTIONS_BYTES_MAX: usize = 16 << 20;
/// Maximum length of the client name that a group member reports. Longer names are truncated.
pub const CLIENT_BYTES_MAX: usize = 256;
/// Maximum length of an assignor's name, including the `module:` prefix and the `@VERSION` suffix.
pub const ASSIGNOR_NAME_BYTES_MAX: usize = 267;
/// Maximum size of a group member's assignor config, as JSON. The config is stored in every member's record.
pub const ASSIGNOR_CONFIG_BYTES_MAX: usize = 16 << 10;
/// Number of replaced member ids that a group remembers for each instance id. A process with an older id gets the error
/// for an unknown member.
pub const REPLACED_MEMBERS_REMEMBERED: usize = 16;
/// In Kafka's classic group protocol, the maximum size of a member's assignment, and of its metadata across all
/// protocols.
pub const CLASSIC_METADATA_BYTES_MAX: usize = 1 << 20;
/// In Kafka's classic group protocol, the maximum total size of the metadata of a group's members, because a rebalance
/// writes it in one batch.
pub const CLASSIC_GROUP_BYTES_MAX: usize = 64 << 20;
/// In Kafka's classic group protocol, the maximum number of protocols that a member can list.
pub const CLASSIC_PROTOCOLS_MAX: usize = 100;
/// Maximum number of member ids that a connection has received but not yet used to join (KIP-394).
pub const CLASSIC_NEW_IDS_MAX: usize = 64;
/// Session timeout of a member that uses the KIP-848 consumer protocol (Kafka's `group.consumer.session.timeout.ms`).
pub const CONSUMER_SESSION_TIMEOUT_MS: u64 = 45_000;
/// Heartbeat interval of a KIP-848 member (Kafka's `group.consumer.heartbeat.interval.ms`).
pub const CONSUMER_HEARTBEAT_INTERVAL_MS: u64 = 3_000;
/// Heartbeat interval of a KIP-848 member while it waits for an assignment or for partitions.
pub const CONSUMER_REBALANCE_HEARTBEAT_INTERVAL_MS: u64 = 250;
/// Maximum number of partitions that a KIP-848 member can report as owned.
pub const CONSUMER_PARTITIONS_MAX: usize = 100_000;
/// Maximum length of a regular expression that matches topic names or transactional ids.
pub const PATTERN_BYTES_MAX: usize = 16 << 10;
/// Maximum number of very large character classes, such as `\p{L}` and `[\s\S]`, in a case-insensitive regular
/// expression. This limit also applies in SQL.
pub const PATTERN_LARGE_CLASSES_MAX: usize = 16;
/// Timeout for matching all names against one regular expression.
pub const PATTERN_MATCH_MS_MAX: u64 = 2_000;
/// Maximum size of a committed offset's metadata (Kafka's `offset.metadata.max.bytes`).
pub const OFFSET_METADATA_BYTES_MAX: usize = 4_096;
/// Timeout of an assignor. After it, the group falls back to the built-in assignor.
pub const ASSIGN_MS_MAX: u64 = 30_000;
/// Smallest allowed value of `segment.bytes`, which is one index interval. Kafka's minimum is 1 MiB since version 4.0,
/// and 14 bytes before.
pub const SEGMENT_BYTES_MIN: u64 = 1 << 10;
/// Largest allowed value of `segment.bytes`, because positions within a segment are 32 bits wide.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// Smallest size to which `retention.bytes` lowers `segment.bytes`. Each segment costs files and fsyncs, so a tiny
/// limit must not give each write a segment.
pub const RETENTION_SEGMENT_BYTES_MIN: u64 = 1 << 20;
/// Maximum size of an uploaded WebAssembly module. `--max-module-bytes` can lower it. Modules built from JavaScript or
/// Python include their interpreter, which takes 2 to 20 MiB.
pub const MODULE_BYTES_MAX: usize = 32 << 20;
/// Maximum size of a JavaScript script. Each instance parses the script when it starts.
pub const SCRIPT_BYTES_MAX: usize = 1 << 20;
/// Maximum CPU time for compiling a module. The largest modules are interpreters, such as CPython.
pub const MODULE_COMPILE_CPU_S_MAX: u64 = 120;
/// Maximum memory for compiling a module.
pub const MODULE_COMPILE_MEMORY_BYTES_MAX: u64 = 3 << 30;
/// Maximum size of a module's compiled machine code. CPython compiles to about 80 MiB.
pub const MODULE_CODE_BYTES_MAX: usize = 256 << 20;
/// Maximum CPU time for checking a module's config schema, or one config against it. This includes starting the process
/// that runs the check.
pub const MODULE_CONFIG_CHECK_CPU_S_MAX: u64 = 2;
/// Maximum number of modules.
pub const MODULES_MAX: usize = 1_000;
/// Maximum number of versions per module.
pub const MODULE_VERSIONS_MAX: usize = 1_000;
/// Maximum number of uploads that are compiling or waiting to compile.
pub const MODULE_UPLOADS_MAX: usize = 8;
/// Maximum number of unused module versions that stay loaded. The least recently used version is unloaded first.
pub const MODULES_LOADED_UNUSED_MAX: usize = 32;
/// Delay before the broker retries a module that failed to load.
pub const MODULE_LOAD_RETRY_MS: u64 = 10_000;
/// Maximum memory per module instance, including all its WebAssembly memories and tables. Configurable with
/// `--module-memory-bytes`. Interpreters need most of the default.
pub const MODULE_MEMORY_BYTES_MAX: usize = 128 << 20;
/// Allowed range of `--module-memory-bytes`.
pub const MODULE_MEMORY_BYTES: RangeInclusive<usize> = 1 << 20..=1 << 30;
/// Memory budget for all module instances. Configurable with `--modules-memory-bytes`.
pub const MODULES_MEMORY_BYTES_MAX: usize = 1 << 30;
/// Maximum number of instances, across all modules.
pub const MODULES_INSTANCES_MAX: usize = 256;
/// Maximum size of the input of one call to a module.
pub const MODULE_CALL_BYTES_MAX: usize = 16 << 20;
/// Maximum number of records in one call to a module.
pub const MODULE_CALL_RECORDS_MAX: usize = 10_000;
/// CPU time slice of a module. After it, other modules can run before the remaining records are processed.
pub const MODULE_SLICE_MS: u64 = 30;
/// Maximum number of records in the first call of a time slice. A module whose previous call was slow gets fewer.
pub const MODULE_SLICE_RECORDS_FIRST: usize = 64;
/// Maximum number of records in a dry run.
pub const DRY_RUN_RECORDS_MAX: usize = 10_000;
/// Maximum number of members in a dry run of an assignor.
pub const DRY_RUN_MEMBERS_MAX: usize = 1_000;
/// Maximum number of partitions in a dry run of an assignor, across all topics.
pub const DRY_RUN_PARTITIONS_MAX: u64 = 100_000;
/// Maximum total size of the stored records that a dry run reads. The first record of each partition is always read.
pub const DRY_RUN_BYTES_MAX: usize = 16 << 20;
/// Maximum total size of the records and reasons in the result of a processor's dry run. A dry run that reaches this
/// limit ends early and says so.
pub const DRY_RUN_OUTPUT_BYTES_MAX: usize = 32 << 20;
/// Maximum number of concurrent dry runs and explain requests, for modules and processors combined. Further requests
/// wait.
pub const DRY_RUNS_AT_ONCE_MAX: usize = 2;
/// Maximum number of waiting dry runs and explain requests.
pub const DRY_RUNS_WAITING_MAX: usize = 64;
/// How long a dry run or an explain request waits to start before it is rejected.
pub const DRY_RUN_WAIT_MS_MAX: u64 = 30_000;
/// Maximum number of records and timers that a stateful module receives in a dry run. A dry run that reaches this limit
/// ends early and says so.
pub const DRY_RUN_EVENTS_MAX: u64 = 100_000;
/// Maximum memory for the windows of a processor's dry run. A dry run that reaches this limit ends early and says so.
pub const DRY_RUN_STATE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of records listed when you ask a processor to explain a window.
pub const EXPLAINED_RECORDS_MAX: usize = 1_000;
/// Maximum number of queued calls for each place where a module is used.
pub const MODULE_QUEUE_JOBS_MAX: usize = 256;
/// How long a produce request, a read or a consumer group waits for a module to load and return. A read can also wait
/// this long for memory.
pub const MODULE_WAIT_MS_MAX: u64 = 30_000;
/// Maximum number of concurrent reads that use the same module as their filter. Further reads wait.
pub const FILTERED_READS_AT_ONCE_MAX: usize = 16;
/// CPU time that a module gets for each record, and for each MiB of its input and output. Configurable with the
/// module's `record_ms`.
pub const MODULE_RECORD_MS: u64 = 100;
/// Largest allowed `record_ms` of a module. Configurable with `--module-record-ms-max`.
pub const MODULE_RECORD_MS_MAX: u64 = 5_000;
/// CPU time that a module gets to start an instance, read its config and do one-time initialisation. Configurable with
/// the module's `start_ms`.
pub const MODULE_START_MS: u64 = 1_000;
/// Largest allowed `start_ms` of a module. Configurable with `--module-start-ms-max`.
pub const MODULE_START_MS_MAX: u64 = 10_000;
/// Allowed range of a module's CPU time limits.
pub const MODULE_TIME_LIMIT_MS: RangeInclusive<u64> = 10..=60_000;
/// Extra CPU time that a call gets for each of its records. The broker stops a call after `record_ms` plus `start_ms`
/// plus this extra time.
pub const MODULE_CALL_RECORD_US_MAX: u64 = 1_000;
/// Maximum extra CPU time that a call gets for all its records.
pub const MODULE_CALL_RECORDS_MS_MAX: u64 = 10_000;
/// Extra CPU time that a call gets for each MiB by which its instance's memory grows.
pub const MODULE_GROWTH_MIB_MS: u64 = 20;
/// CPU time of a call to an assignor, as a multiple of `record_ms`.
pub const MODULE_ASSIGN_RECORDS: u32 = 5;
/// Number of instructions, per millisecond of `record_ms`, after which a dry run splits a call that has several
/// records.
pub const MODULE_DRY_RUN_CALL_INSTRUCTIONS: u64 = 500_000;
/// Number of instructions that a dry run counts for a call that exceeds its time limit.
pub const MODULE_STOPPED_INSTRUCTIONS: u64 = 2_000_000_000;
/// Number of instructions after which a dry run makes no further calls.
pub const DRY_RUN_INSTRUCTIONS_MAX: u64 = 16 * MODULE_STOPPED_INSTRUCTIONS;
/// Number of instructions that a dry run counts for each call from a module to the host, plus one per byte of
/// arguments.
pub const MODULE_IMPORT_INSTRUCTIONS: u64 = 200;
/// Maximum number of lines in a module's log.
pub const MODULE_LOG_LINES_MAX: usize = 1_000;
/// Maximum number of lines that one call can write to a module's log.
pub const MODULE_LOG_CALL_LINES_MAX: usize = 100;
/// Maximum length of a line in a module's log. Longer lines are truncated.
pub const MODULE_LOG_LINE_BYTES_MAX: usize = 1 << 10;
/// Maximum number of counters per module.
pub const MODULE_COUNTERS_MAX: usize = 64;
/// Maximum length of the name of a module's counter.
pub const MODULE_COUNTER_NAME_BYTES_MAX: usize = 64;
/// Maximum size of a module's config, as JSON.
pub const MODULE_CONFIG_BYTES_MAX: usize = 64 << 10;
/// Maximum total size of the current keys and values in a `rules_topic`. A module receives them in addition to its
/// config.
pub const MODULE_RULES_BYTES_MAX: usize = 1 << 20;
/// Maximum memory for rules while a processor reads a `rules_topic`. A deleted rule counts until the processor has read
/// the record that deletes it.
pub const MODULE_RULES_READ_BYTES_MAX: usize = 16 << 20;
/// Maximum size of a module's config schema.
pub const MODULE_SCHEMA_BYTES_MAX: usize = 64 << 10;
/// Maximum number of records that a transform can emit per input record, or a stateful module per event. Configurable
/// for a transform with `records_max`.
pub const MODULE_EMITTED_RECORDS_MAX: usize = 100;
/// Largest allowed `records_max` of a transform.
pub const MODULE_EMITTED_RECORDS_SETTING_MAX: usize = 10_000;
/// Maximum memory for all records that one call emits, including the data that they share with the input records.
pub const MODULE_OUTPUT_BYTES_MAX: usize = 32 << 20;
/// Maximum size of the result of one call to a module.
pub const MODULE_ANSWER_BYTES_MAX: usize = 32 << 20;
/// Maximum length of the reason that a module gives for a failure. Longer reasons are truncated.
pub const MODULE_REASON_BYTES_MAX: usize = 1 << 10;
/// Maximum size of a stateful module's state per key, and of an aggregator's accumulator outside SQL. Configurable with
/// the processor's `state_bytes_max`.
pub const MODULE_ACCUMULATOR_BYTES_MAX: usize = 64 << 10;
/// Maximum duration of a trial (canary release) of a module version.
pub const MODULE_TRIAL_MS_MAX: u64 = 24 * 60 * 60 * 1000;
/// Maximum number of events or states in one call to a stateful module.
pub const STATEFUL_CALL_EVENTS_MAX: usize = 1_024;
/// Largest allowed `state_bytes_max` in a processor's definition.
pub const STATEFUL_STATE_BYTES_MAX: usize = 1 << 20;
/// Maximum total size of the states in one page of results, when you list a stateful processor's keys.
pub const STATEFUL_PAGE_BYTES_MAX: usize = 16 << 20;
/// Maximum number of outputs per processor, in addition to its sink.
pub const STATEFUL_OUTPUTS_MAX: usize = 8;
/// Number of consecutive timers that a key can fire while catching up with stream time, before
/// [`TIMER_STEPS_BEHIND_MAX`] applies.
pub const TIMERS_BEHIND_FREE: u32 = 1_000;
/// Maximum number of further timers that a key may need to catch up with stream time, estimated from the interval
/// between its last two timers. Beyond that, the timer fails.
pub const TIMER_STEPS_BEHIND_MAX: i64 = 1_000_000;
/// Maximum length of a processor name, in characters. The name is part of the processor's group name and transactional
/// ids.
pub const PROCESSOR_NAME_CHARS_MAX: usize = 200;
/// Maximum number of processors per cluster, including the stages of persistent queries. Configurable with
/// `--max-processors`.
pub const PROCESSORS_MAX: usize = 200;
/// Maximum number of source topics per processor.
pub const PROCESSOR_SOURCES_MAX: usize = 16;
/// Maximum number of steps per processor.
pub const PROCESSOR_STEPS_MAX: usize = 16;
/// Maximum number of JSON pointers in one list of a processor's definition, such as the parts of a key or the fields
/// that a step picks or sets.
pub const PROCESSOR_POINTERS_MAX: usize = 64;
/// Maximum size of a processor's definition, as JSON.
pub const PROCESSOR_DOCUMENT_BYTES_MAX: usize = 256 << 10;
/// Allowed range of the number of attempts that a processor makes for each record.
pub const PROCESSOR_ATTEMPTS: RangeInclusive<u32> = 1..=100;
/// Default number of attempts that a processor makes for each record.
pub const PROCESSOR_ATTEMPTS_DEFAULT: u32 = 3;
/// Default commit interval of a processor.
pub const PROCESSOR_COMMIT_INTERVAL_MS_DEFAULT: u64 = 100;
/// Maximum commit interval of a processor.
pub const PROCESSOR_COMMIT_INTERVAL_MS_MAX: u64 = 60_000;
/// Timeout of a processor's transactions.
pub const PROCESSOR_TRANSACTION_TIMEOUT_MS: u64 = 5 * 60 * 1000;
/// Maximum number of batches in progress across all processors without modules. Further batches wait. Processors with
/// modules have a separate pool of the same size, which their first batches do not use.
pub const PROCESSOR_BATCHES_AT_ONCE_MAX: usize = 16;
/// Maximum number of processors with modules that can each have one batch in progress without waiting for other
/// processors.
pub const PROCESSOR_FIRST_BATCHES_MAX: usize = 64;
/// Maximum number of batches in progress per processor, so that a processor with many partitions does not starve the
/// others.
pub const PROCESSOR_BATCHES_EACH_MAX: usize = 8;
/// Maximum number of concurrent commits across all processors. Further commits wait.
pub const PROCESSOR_COMMITS_AT_ONCE_MAX: usize = 64;
/// Maximum number of concurrent commits that store only input offsets, in addition to
/// [`PROCESSOR_COMMITS_AT_ONCE_MAX`].
pub const PROCESSOR_POSITION_COMMITS_AT_ONCE_MAX: usize = 2_048;
/// Commit interval of a task that has no output and no state changes.
pub const PROCESSOR_POSITION_INTERVAL_MS: u64 = 10_000;
/// Budget of fsyncs per second within which a node's processors commit earlier than their commit interval. Each commit
/// counts as three fsyncs.
pub const PROCESSOR_SYNCS_PER_SECOND: u32 = 1_000;
/// Size of a task's uncommitted state changes, including the values that they replace, at which the task commits
/// immediately.
pub const PROCESSOR_UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// Segment size of a processor's internal topics.
pub const PROCESSOR_SEGMENT_BYTES: u64 = 16 << 20;
/// Maximum backlog in one partition of a processor's repartition topic. Above it, the processor pauses repartitioning.
pub const PROCESSOR_REPARTITIONED_BYTES_MAX: u64 = 1 << 30;
/// Maximum number of lines in a processor's log. New lines replace the oldest.
pub const PROCESSOR_LOG_LINES_MAX: usize = 1_000;
/// Maximum number of hopping or sliding windows that one record can update. If a built-in aggregate emits only the
/// final rows of sliding windows, the limit is [`WINDOW_PLAN_ROWS_MAX`] instead.
pub const WINDOWS_PER_RECORD_MAX: usize = 10_000;
/// Default grace period of sliding windows and of inner joins of streams, in event time.
pub const GRACE_MS_DEFAULT: u64 = 24 * 60 * 60 * 1_000;
/// The grace period of a join of streams that 0.4.0 has stored without one.
pub const EARLIER_JOIN_GRACE_MS: u64 = 60_000;
/// Maximum age up to which compaction keeps the tombstones and versions that a persistent query has not read.
pub const COMPACTION_HOLD_MS_MAX: i64 = 14 * 24 * 60 * 60 * 1_000;
/// Maximum number of rows and accumulators that the window operator handles in one round of work. The rest is left for
/// the next round.
pub const WINDOW_PLAN_ROWS_MAX: usize = 100_000;
/// Maximum size of the stored accumulators in one round of the window operator, or in one call to an aggregator. The
/// rest is left for the next round or call.
pub const WINDOW_PLAN_BYTES_MAX: usize = 4 << 20;
/// Maximum length of a processor's group key.
pub const GROUP_KEY_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a record in a processor's changelog.
pub const STATE_BLOCK_BYTES_MAX: usize = 512 << 10;
/// A task cleans up its changelog when the changelog is larger than twice the task's state plus this amount, or three
/// times the state plus 256 KiB.
pub const STATE_LOG_SLACK_BYTES: usize = 8 << 20;
/// How long an empty group waits for more members before its first assignment. Configurable with
/// `--group-initial-rebalance-delay-ms`.
pub const INITIAL_REBALANCE_DELAY_MS: u64 = 500;
/// Minimum time between two rebalances of a group.
pub const REBALANCE_INTERVAL_MS: u64 = 100;
/// How long committed offsets are kept at least, after their group becomes empty. Configurable with
/// `--offsets-retention-ms` (Kafka's `offsets.retention.minutes`).
pub const OFFSETS_RETENTION_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// Allowed range of a group member's session timeout.
pub const SESSION_TIMEOUT_MS: RangeInclusive<u64> = 100..=30 * 60 * 1000;
/// Allowed range of a group member's rebalance timeout.
pub const REBALANCE_TIMEOUT_MS: RangeInclusive<u64> = 100..=60 * 60 * 1000;
/// Allowed range of a group member's maximum poll interval.
pub const MAX_POLL_INTERVAL_MS: RangeInclusive<u64> = 100..=24 * 60 * 60 * 1000;
/// Maximum number of records that one request can reject.
pub const REJECT_RECORDS_MAX: usize = 1_000;
/// Maximum total size of the dead letters from one reject request. A single dead letter can be larger.
pub const REJECT_BYTES_MAX: usize = 32 << 20;
/// Maximum length of the reason in a reject request, in characters.
pub const REJECT_REASON_CHARS_MAX: usize = 4_096;
/// Maximum number of queues per coordinator. A name that has queue settings but no queue also counts.
pub const QUEUES_MAX: usize = 1_000;
/// Maximum number of topics that one queue reads.
pub const QUEUE_TOPICS_MAX: usize = 1_000;
/// Maximum number of locked records per queue. Even above this limit, each partition can use an equal share of it.
pub const QUEUE_LOCKS_MAX: u64 = 100_000;
/// Maximum memory for the cache of each index of a queue's open records. The rest of the index is in a temporary file.
pub const QUEUE_INDEX_CACHE_BYTES_MAX: usize = 4 << 20;
/// How long a queue without `delay.header` keeps a released record from retention after its delay has ended.
pub const QUEUE_RETRY_HOLD_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// The queues on a node can use 1/N of the node's memory. When that memory is full, queues take new records only from
/// partitions that have no open records.
pub const QUEUE_MEMORY_DIVISOR: usize = 16;
/// Maximum number of records that a queue takes from a partition at once while the memory for queues is full.
pub const QUEUE_OPEN_RECORDS_FREE: u64 = 100;
/// Maximum number of entries in a queue's read-ahead index of one partition. An entry is a batch, or a record if the
/// queue needs keys or delivery times.
pub const QUEUE_OUTLINE_ENTRIES_MAX: u64 = 4_096;
/// Maximum number of receipts per request, and maximum `max_records` of a receive request.
pub const QUEUE_RECEIPTS_MAX: usize = 10_000;
/// Allowed range of the lock duration of a record that a worker has received.
pub const QUEUE_LOCK_MS: RangeInclusive<u64> = 100..=12 * 60 * 60 * 1000;
/// Maximum delay before a released record is redelivered.
pub const QUEUE_DELAY_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1000;
/// Largest allowed value of `share.delivery.count.limit`.
pub const QUEUE_DELIVERIES_MAX: u64 = 1_000;
/// Maximum size of a reject request's reason, multiplied by the number of rejected records. A longer reason is
/// truncated.
pub const QUEUE_REASONS_BYTES_MAX: usize = 8 << 20;
/// Maximum number of webhooks per cluster.
pub const WEBHOOKS_MAX: usize = 1_000;
/// Default number of concurrent requests per webhook (`concurrency`).
pub const WEBHOOK_CONCURRENCY_DEFAULT: u32 = 8;
/// Maximum number of concurrent requests per webhook (`concurrency`).
pub const WEBHOOK_CONCURRENCY_MAX: u32 = 256;
/// Maximum number of concurrent requests across all webhooks on a node.
pub const WEBHOOK_REQUESTS_MAX: usize = 1_024;
/// Default time that a webhook waits for a response (`timeout_ms`).
pub const WEBHOOK_TIMEOUT_MS_DEFAULT: u64 = 15_000;
/// Maximum time that a webhook waits for a response (`timeout_ms`).
pub const WEBHOOK_TIMEOUT_MS_MAX: u64 = 300_000;
/// Maximum length of a webhook's URL, and maximum total size of its headers.
pub const WEBHOOK_TEXT_BYTES_MAX: usize = 8 << 10;
/// Maximum size of a response body that a webhook stores as a reply.
pub const WEBHOOK_RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Maximum total size of the replies for one record, if a webhook's steps turn the record into several requests.
pub const WEBHOOK_REPLIES_BYTES_MAX: usize = 16 << 20;

/// Maximum number of projects that can share one definition, such as a topic.
pub const PROJECTS_PER_DEFINITION_MAX: usize = 16;

/// Maximum number of inlets per cluster.
pub const INLETS_MAX: usize = 1_000;
/// Maximum size of an inlet's definition, including its secret.
pub const INLET_DOCUMENT_BYTES_MAX: usize = 64 << 10;
/// Maximum time for which a partition remembers a delivery id. It forgets the id earlier at `max.idempotency.keys`.
pub const INLET_ID_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// Default time for which an inlet's previous secret stays valid after a rotation (`old_secret_ms`).
pub const INLET_OLD_SECRET_MS_DEFAULT: u64 = 24 * 60 * 60 * 1000;
/// Default tolerance between a delivery's signed timestamp and the broker's clock (`max_age_ms`).
pub const INLET_AGE_MS_DEFAULT: u64 = 300_000;
/// Number of recent deliveries that a node lists for an inlet in each of three categories: successful, failed, and
/// without a valid credential.
pub const INLET_DELIVERIES_LISTED_MAX: usize = 20;
/// Maximum number of mirrors per cluster.
pub const MIRRORS_MAX: usize = 100;
/// Maximum number of tables per mirror.
pub const MIRROR_TABLES_MAX: usize = 1_000;
/// Maximum size of a mirror's definition, including its certificates.
pub const MIRROR_DOCUMENT_BYTES_MAX: usize = 256 << 10;
/// Maximum size of a mirrored row. A larger row is stored without its largest values, and readers get a warning.
pub const MIRROR_ROW_BYTES_MAX: usize = 8 << 20;
/// How much WAL a mirror's replication slot can retain while the mirror cannot store changes. At this size, the mirror
/// drops the slot, and later copies its tables again.
pub const MIRROR_HELD_WAL_BYTES_MAX: u64 = 10 << 30;
/// Timeout of a mirror's transactions, which also limits how long copying its tables can take.
pub const MIRROR_TRANSACTION_TIMEOUT_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// Minimum `min.compaction.lag.ms` of a mirror's tables, because a running query needs the rows that later commits have
/// replaced.
pub const MIRROR_COMPACTION_LAG_MS: u64 = 60_000;
/// Maximum size of a Kafka Produce request (Kafka's `socket.request.max.bytes`).
pub const KAFKA_PRODUCE_BYTES_MAX: usize = 100 << 20;
/// Maximum size of a Kafka request other than Produce.
pub const KAFKA_REQUEST_BYTES_MAX: usize = 16 << 20;
/// Maximum size of the Kafka requests that need no authentication. This is enough for a credential and its framing.
pub const KAFKA_LOGIN_BYTES_MAX: usize = 20 << 10;
/// Maximum number of elements across all arrays of a Kafka request, because a one-byte element takes much more memory
/// once it is decoded.
pub const KAFKA_ELEMENTS_MAX: usize = 100_000;
/// Maximum number of in-flight Produce requests per Kafka connection. At this limit, the broker stops reading from the
/// connection.
pub const KAFKA_INFLIGHT_PRODUCES_MAX: usize = 256;
/// Maximum total size of the in-flight Produce requests per Kafka connection. A single request is always accepted.
pub const KAFKA_INFLIGHT_BYTES_MAX: usize = 16 << 20;
/// Idle timeout of a Kafka connection (Kafka's `connections.max.idle.ms`). Clients close their idle connections
/// slightly earlier.
pub const KAFKA_IDLE_MS_MAX: u64 = 10 * 60 * 1000;
/// Maximum number of share sessions per Kafka connection.
pub const KAFKA_SHARE_SESSIONS_MAX: usize = 16;
/// Maximum number of Kafka listeners per node.
pub const KAFKA_LISTENERS_MAX: usize = 8;
/// Maximum length of the name of a Kafka listener.
pub const KAFKA_LISTENER_NAME_BYTES_MAX: usize = 32;
/// Maximum time that a Kafka request waits for records, or for space in a queue. Larger values are capped.
pub const KAFKA_WAIT_MS_MAX: u64 = 5 * 60 * 1000;
/// Maximum number of topics per CreateTopics request, because the response lists all settings of each topic.
pub const KAFKA_NEW_TOPICS_MAX: usize = 10_000;
/// Maximum number of topics that one Metadata request auto-creates. The client retries for the rest.
pub const KAFKA_AUTO_CREATED_TOPICS_MAX: usize = 100;
/// Maximum length of the value of a topic setting that only Kafka has.
pub const KAFKA_SETTING_BYTES_MAX: usize = 4 << 10;
/// Maximum number of subscriptions per WebSocket.
pub const WS_SUBSCRIPTIONS_MAX: usize = 100;
/// Maximum number of topics per WebSocket subscription.
pub const WS_SUBSCRIPTION_TOPICS_MAX: usize = 100;
/// Maximum number of in-flight produce requests per WebSocket. At this limit, the broker stops reading from the socket.
pub const WS_INFLIGHT_PRODUCES_MAX: usize = 64;
/// Maximum total size of a WebSocket's in-flight produce requests and their responses. A single request is always
/// accepted.
pub const WS_INFLIGHT_BYTES_MAX: usize = 16 << 20;
/// Maximum total size of the responses that a WebSocket client has not read yet. At this limit, the broker stops
/// reading from the socket.
pub const WS_ANSWER_BYTES_MAX: usize = 8 << 20;
/// Memory budget per node for the recent records, and their JSON form, that event streams, subscriptions and push
/// queries share.
pub const FEED_BYTES_MAX: usize = 32 << 20;
/// Maximum number of distinct columns by which a node routes one topic's records to push queries. A query that filters
/// on yet another column examines every record.
pub const FEED_COLUMNS_MAX: usize = 16;
/// Maximum time between the first and the last byte of a WebSocket message.
pub const WS_MESSAGE_TIMEOUT_MS: u64 = 120_000;
/// Maximum length of a WebSocket frame's `id`, in characters.
pub const WS_FRAME_ID_CHARS_MAX: usize = 64;
/// Number of consecutive rejected frames after which the broker closes a WebSocket.
pub const WS_ERRORS_IN_A_ROW_MAX: u32 = 100;

/// Interval between metric samples.
pub const SAMPLE_INTERVAL_MS: u64 = 1_000;
/// Number of metric samples that are kept, which covers 15 minutes.
pub const SAMPLES_MAX: usize = 900;
/// Maximum total size of the metric samples that are kept. Only very long names reach this limit.
pub const SAMPLES_BYTES_MAX: usize = 32 << 20;
/// Maximum number of topics in a metric sample. The same limit applies separately to groups and to processors.
pub const SAMPLE_ENTRIES_MAX: usize = 100;
/// Maximum number of topics with their own series in a node's `/metrics`. The same limit applies separately to groups,
/// processors and tables.
pub const METRIC_NAMES_MAX: usize = 1_000;
/// Maximum number of empty groups whose lag a node checks for one sample, in addition to the groups in the previous
/// sample. If there are more, the node checks them in rotation.
pub const IDLE_GROUPS_VISITED_MAX: usize = 200;
/// Approximate maximum number of idle topics' partitions that a node checks per second, for their size or for uploads.
/// If there are more, the node checks them in rotation.
pub const IDLE_PARTITIONS_VISITED_MAX: usize = 500;
/// Period over which a lag forecast averages its rates.
pub const RATE_WINDOW_MS: u64 = 60_000;
/// Shortest period over which a rate is measured. After twice this time without a commit or an append, the rate is 0.
pub const RATE_STEP_MS: u64 = 10_000;
/// Longest pause between a reader's commits, or between a partition's appends, for which a rate is still calculated.
pub const RATE_PAUSE_MS_MAX: u64 = 300_000;
/// Horizon of a lag forecast. Anything later is reported as never.
pub const FORECAST_MS_MAX: u64 = 3_650 * 24 * 3_600_000;
/// Default number of time buckets when counting a topic's records (`…/volume`).
pub const VOLUME_BUCKETS_DEFAULT: u64 = 100;
/// Maximum number of time buckets when counting a topic's records (`…/volume`).
pub const VOLUME_BUCKETS_MAX: u64 = 1_000;
/// Maximum number of time buckets multiplied by partitions in a `…/volume` request, because each combination may need a
/// search in the log.
pub const VOLUME_SEARCHES_MAX: u64 = 20_000;
/// Maximum number of entries in the list of readers.
pub const READERS_LISTED_MAX: usize = 10_000;
/// Maximum length of the `User-Agent` that is kept for a reader, in characters.
pub const READER_NAME_CHARS_MAX: usize = 255;
/// Maximum number of dead letters per redrive request.
pub const REDRIVE_RESULTS_MAX: usize = 1_000;
/// Default time for which a redrive request runs.
pub const REDRIVE_WAIT_MS_DEFAULT: u64 = 30_000;
/// Default number of times that the same record can be redriven (`max_redrives`).
pub const REDRIVES_DEFAULT: u32 = 3;

/// Maximum size of a request or response between nodes. Memory is allocated as the bytes arrive.
pub const PEER_BODY_BYTES_MAX: usize = 1 << 30;
/// Maximum number of connections from other nodes that do not count towards `--max-connections`.
pub const PEER_CONNECTIONS_MAX: u32 = 4_096;

/// Maximum number of nodes per cluster.
pub const NODES_MAX: usize = 100;
/// Default `replication.factor`, if the cluster has at least this many nodes.
pub const REPLICATION_FACTOR_DEFAULT: u32 = 3;
/// Number of each node's past registrations that the cluster metadata remembers. A data directory from an older
/// registration is treated as stale.
pub const REGISTRATIONS_KEPT: usize = 16;
/// Maximum number of partitions that the controller changes at once.
pub const CONTROLLER_CHANGES_MAX: usize = 1_000;
/// Maximum number of leaderships that move back to their preferred replicas at once.
pub const PREFERRED_ELECTIONS_MAX: usize = 100;
/// Maximum number of partitions that one cluster rebalance changes. Another rebalance continues with the rest.
pub const REBALANCE_MOVES_MAX: usize = 20_000;
/// Maximum number of candidate moves that a cluster rebalance evaluates, separately for replicas and for leaders.
/// Another rebalance continues with the rest.
pub const REBALANCE_CHECKS_MAX: u64 = 200_000_000;
/// Percentage by which a node's stored bytes can differ from the cluster's mean and still count as balanced.
pub const REBALANCE_TOLERANCE_PERCENT: u64 = 10;
/// Amount by which a node's stored bytes can always differ from the cluster's mean and still count as balanced.
pub const REBALANCE_TOLERANCE_BYTES: u64 = 64 << 20;
/// Default limit on how much a node copies per second during a cluster rebalance.
pub const REBALANCE_BYTES_PER_SECOND_DEFAULT: u64 = 100 << 20;
/// Maximum number of moves listed in the description or plan of a cluster rebalance.
pub const REBALANCE_MOVES_LISTED_MAX: usize = 1_000;

/// Maximum size of the batches in the response to a follower's fetch. The last batch can exceed it.
pub const REPLICA_FETCH_BYTES_MAX: usize = 8 << 20;
/// Maximum number of out-of-sync replicas on a node that write batches concurrently. This leaves the other log threads
/// free for appends.
pub const CATCH_UP_PARTITIONS_MAX: usize = 8;

/// Maximum length of the name of a principal or of a group of principals, in characters.
pub const PRINCIPAL_NAME_CHARS_MAX: usize = 255;
/// Maximum number of principals and groups of principals, combined.
pub const PRINCIPALS_MAX: usize = 1_000_000;
/// Maximum number of groups per principal, and per JWT.
pub const PRINCIPAL_GROUPS_MAX: usize = 200;
/// Maximum number of grants per principal or group.
pub const GRANTS_MAX: usize = 1_000;
/// Maximum number of changes to principals, grants and quotas in one request.
pub const ACCESS_CHANGES_MAX: usize = 1_000;
/// Maximum number of tokens per principal, and separately of sessions. At the limit, a new token replaces an expired
/// token, and a new session ends the oldest session.
pub const TOKENS_MAX: usize = 100;
/// Maximum length of the description of a token, in characters.
pub const TOKEN_DESCRIPTION_CHARS_MAX: usize = 200;
/// Default lifetime of a token.
pub const TOKEN_LIFETIME_MS: u64 = 365 * 24 * 60 * 60 * 1000;
/// Default time for which a token stays valid after it is rotated.
pub const ROTATION_GRACE_MS: u64 = 60 * 60 * 1000;
/// Lifetime of a dashboard session.
pub const SESSION_LIFETIME_MS: u64 = 12 * 60 * 60 * 1000;
/// Lifetime of a one-time sign-in link for the dashboard.
pub const LOGIN_CODE_LIFETIME_MS: u64 = 60 * 60 * 1000;
/// Maximum number of unused sign-in links per principal and node. A new link invalidates the oldest.
pub const LOGIN_CODES_MAX: usize = 10;
/// Lifetime of an invitation to join the cluster.
pub const INVITATION_LIFETIME_MS: u64 = 60 * 60 * 1000;
/// Default lifetime of a ticket.
pub const TICKET_LIFETIME_MS: u64 = 10 * 60 * 1000;
/// Maximum lifetime of a ticket (a scoped token for a web page).
pub const TICKET_LIFETIME_MS_MAX: u64 = 24 * 60 * 60 * 1000;
/// Maximum number of topics per ticket.
pub const TICKET_TOPICS_MAX: usize = 20;
/// Maximum number of queries per ticket.
pub const TICKET_QUERIES_MAX: usize = 100;
/// Maximum number of topics that a ticket can write to.
pub const TICKET_WRITES_MAX: usize = 20;
/// Maximum size of the keys of omitted records that a persistent query remembers per partition. Beyond that, the
/// query's warning reaches all ticket bearers, whatever keys they read.
pub const OMITTED_KEYS_BYTES_MAX: usize = 4 << 10;
/// Maximum number of source partitions for which a persistent aggregation remembers the keys of omitted records.
pub const OMITTED_KEYS_PARTITIONS_MAX: usize = 64;
/// Maximum length of the name of a query in a ticket.
pub const TICKET_QUERY_NAME_BYTES_MAX: usize = 64;
/// Maximum length of the subject of a ticket.
pub const TICKET_SUBJECT_BYTES_MAX: usize = 128;
/// Maximum length of a ticket that has a subject, queries or writes. A URL with such a ticket fits in the 8 KiB that
/// nginx allows.
pub const TICKET_BYTES_MAX: usize = 8_000;
/// Maximum size of a ticket's queries and writes, as JSON before compression.
pub const TICKET_RIGHTS_BYTES_MAX: usize = 48 << 10;
/// Maximum length of a token, JWT or ticket that a client sends.
pub const CREDENTIAL_BYTES_MAX: usize = 16 << 10;
/// How long before its credential expires a WebSocket client is notified.
pub const LOGIN_NOTICE_MS: u64 = 30_000;
/// Allowed clock skew for a JWT's `nbf` claim. The `exp` claim has no leeway, because clients renew their JWTs before
/// they expire.
pub const JWT_CLOCK_LEEWAY_MS: i64 = 60_000;
/// How long a user has to complete single sign-on (SSO) at the identity provider.
pub const OIDC_LOGIN_MS_MAX: u64 = 10 * 60 * 1000;
/// Timeout of a request to the identity provider.
pub const OIDC_PROVIDER_TIMEOUT_MS: u64 = 10_000;
/// Maximum size of a response from the identity provider.
pub const OIDC_RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Allowed range of the iteration count of a SCRAM password, as in Kafka.
pub const SCRAM_PASSWORD_ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
/// Allowed range of the salt size of a SCRAM password.
pub const SCRAM_SALT_BYTES: RangeInclusive<usize> = 1..=256;
/// Maximum size of a certificate or key file. A bundle of all public certificate authorities is about a quarter of this
/// size.
pub const PEM_FILE_BYTES_MAX: u64 = 1 << 20;
/// Interval at which the broker reloads its TLS files and its file of JWT keys.
pub const KEY_RELOAD_INTERVAL_MS: u64 = 10_000;
/// Interval at which the broker fetches the URL in `--jwt-keys`.
pub const KEY_FETCH_INTERVAL_MS: u64 = 60_000;
/// Minimum interval between fetches of the `--jwt-keys` URL that are triggered by JWTs with unknown keys.
pub const KEY_FETCH_PAUSE_MS: u64 = 5_000;
/// Maximum number of storage quotas.
pub const STORAGE_QUOTAS_MAX: usize = 1_000;
/// Maximum time for which a quota pauses a stream or a Kafka connection before the broker checks again, so that a
/// changed quota takes effect.
pub const QUOTA_PAUSE_MS_MAX: u64 = 250;
/// Initial `retention.ms` of the audit topic.
pub const AUDIT_RETENTION_MS: u64 = 90 * 24 * 60 * 60 * 1000;
/// Period over which a node combines identical authentications and rejections into one audit entry.
pub const AUDIT_SUM_PERIOD_MS: u64 = 60_000;
/// Maximum number of combined audit entries per kind, node and period. Further events are only counted, in one
/// additional entry.
pub const AUDIT_SUMS_MAX: usize = 500;
/// Maximum number of audit entries that are buffered while the audit topic cannot be written. New entries replace the
/// oldest.
pub const AUDIT_PENDING_MAX: usize = 10_000;
/// Maximum size of the batches in one tiered storage object, unless `segment.bytes` is lower. A larger batch gets an
/// object of its own.
pub const TIER_OBJECT_BYTES_MAX: usize = 64 << 20;
/// Memory budget per node for uploads to tiered storage.
pub const TIER_UPLOAD_MEMORY_BYTES: usize = 128 << 20;
/// Maximum number of objects that one upload of a partition publishes, unless the topic is compacted.
pub const TIER_UPLOAD_OBJECTS_MAX: usize = 16;
/// Memory budget per node for writing and merging the files of Iceberg tables. A table uses none of this memory between
/// commits.
pub const TABLES_MEMORY_BYTES: usize = 256 << 20;
/// Maximum size of `iceberg.schema`, as JSON.
pub const TABLE_SCHEMA_BYTES_MAX: usize = 64 << 10;
/// Maximum number of properties in `iceberg.schema`.
pub const TABLE_COLUMNS_MAX: usize = 1_000;
/// Maximum nesting depth of a topic setting's value.
pub const SETTING_DEPTH_MAX: usize = 100;
/// Maximum size of a schema in the schema registry.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Maximum nesting depth of the types in a schema.
pub const SCHEMA_DEPTH_MAX: usize = 64;
/// Maximum number of references per schema, including indirect references.
pub const SCHEMA_REFERENCES_MAX: usize = 100;
/// Maximum length of the name of a schema reference.
pub const REFERENCE_NAME_BYTES_MAX: usize = 2_048;
/// Maximum number of steps for comparing two schemas, or for choosing the union branches of one value.
pub const SCHEMA_STEPS_MAX: usize = 1_000_000;
/// Maximum length of a subject's name.
pub const SUBJECT_NAME_BYTES_MAX: usize = 255;
/// Maximum number of versions per subject, including soft-deleted versions.
pub const SUBJECT_VERSIONS_MAX: usize = 1_000;
/// Maximum total size of a subject's schemas.
pub const SUBJECT_BYTES_MAX: usize = 8 << 20;
/// Maximum total size of all schemas and subjects.
pub const REGISTRY_BYTES_MAX: usize = 64 << 20;
/// Memory budget per node for compiled schemas. The least recently used schemas are evicted first.
pub const COMPILED_SCHEMAS_BYTES_MAX: usize = 64 << 20;
/// Maximum size of a decoded key or value, as JSON.
pub const DECODED_BYTES_MAX: usize = 8 << 20;
/// Maximum number of bytes that the broker decodes or encodes with schemas for one produce request.
pub const CONVERTED_BYTES_MAX: usize = 128 << 20;
/// Number of schema ids that are skipped after a restore or a recovery, because clients may have cached ids that were
/// lost.
pub const SCHEMA_IDS_SKIPPED: u32 = 100_000;
