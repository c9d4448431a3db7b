//! All limits of the broker, with the unit last in each name.
//!
//! The edge checks a limit and rejects requests that exceed it; inner code asserts it. Operators can change some
//! limits: then the constant is the default, and its comment names the setting.

use std::ops::RangeInclusive;

/// Longest topic name, in bytes (Kafka's rule for topics).
pub const NAME_BYTES_MAX: usize = 249;
/// Longest group name, in characters.
pub const GROUP_NAME_CHARS_MAX: usize = 249;
/// Longest member id of a group, in characters.
pub const MEMBER_ID_CHARS_MAX: usize = 64;
/// Longest instance id of a group member, in characters.
pub const INSTANCE_ID_CHARS_MAX: usize = 255;
/// Most partitions of one topic.
pub const PARTITIONS_MAX: u32 = 10_000;
/// Largest integer in requests and responses: 2^53 - 1, the last one that every JSON reader represents exactly.
pub const JSON_INTEGER_MAX: u64 = (1 << 53) - 1;
/// Deepest nesting of a JSON value in a record, and most names of a JSON pointer.
pub const JSON_DEPTH_MAX: usize = 128;
/// The start of a file of CSV that decides its delimiter, header and decimal mark. The first line must fit into it.
pub const CSV_SAMPLE_BYTES: usize = 256 << 10;
/// Default of `--max-body-bytes`: largest request body, after decompression.
pub const BODY_BYTES_MAX: usize = 16 << 20;
/// Most memory for unfinished input of all clients together: request bodies, long lines of streams, and WebSocket
/// messages. Above it, large ones are rejected.
pub const INCOMING_BYTES_MAX: usize = 256 << 20;
/// Memory that each body, line or message may always use, beside that shared limit.
pub const INCOMING_BYTES_FREE: usize = 64 << 10;
/// Most memory for the records of large bodies, from their parsing until they are stored. Above it, a body waits.
pub const PARSING_BYTES_MAX: usize = 2 << 30;
/// How long a body waits for that memory, before it is rejected with 503.
pub const PARSING_WAIT_MS: u64 = 10_000;
/// Most memory for the decompression of all compressed NDJSON streams together. Above it, a stream that needs much is
/// closed.
pub const WINDOWS_BYTES_MAX: usize = 256 << 20;
/// Lowest average speed of a request body, after the time that every body may take (`--body-timeout-ms`).
pub const INCOMING_BYTES_A_SECOND_MIN: u64 = 32 << 10;
/// Most memory for complete responses that clients have not read yet. Above it, large ones are rejected.
pub const ANSWERS_BYTES_MAX: usize = 128 << 20;
/// Memory that each unread response may always use, beside that shared limit.
pub const ANSWER_BYTES_FREE: usize = 64 << 10;
/// Default of the topic setting `max.message.bytes`: largest record (key, value and headers together).
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Largest value of `max.message.bytes`.
pub const MESSAGE_BYTES_CEILING: usize = 256 << 20;
/// Largest record batch, as stored and decompressed. Also the most that one read takes from a file.
pub const BATCH_BYTES_MAX: usize = 512 << 20;
/// Largest decompressed size of a produced batch: each read of one of its records decompresses all of them. A batch of
/// one record may always contain `max.message.bytes`.
pub const UNPACKED_BYTES_MAX: usize = 64 << 20;
/// Most records of one request whose response is complete (JSON, record batches), since each needs space in it. NDJSON
/// has no such limit. An inlet, and `…/values` with `on_error=dead-letter`, store more values in portions of this size.
pub const REQUEST_RECORDS_MAX: usize = 100_000;
/// Most invalid records that the response to a request with `on_error` lists.
pub const LISTED_INVALID_RECORDS_MAX: usize = 10_000;
/// How many times `--max-body-bytes` the records of a body of `…/values` may have. Each row of CSV repeats the names of
/// the columns, and each record the headers.
pub const GROWTH_FACTOR_MAX: usize = 4;
/// The same for all portions of a body that is stored in portions. A body that grows more becomes one dead letter.
pub const PORTIONS_GROWTH_FACTOR_MAX: usize = 64;
/// Longest time to count the records of a topic by period. It is longer than the wait for a leader, whose error is more
/// exact.
pub const VOLUME_MS_MAX: u64 = 15_000;
/// Most entries in the `errors` of a problem.
pub const PROBLEM_ERRORS_MAX: usize = 100;
/// Most characters that a problem quotes of a name or value in the request.
pub const ECHO_CHARS_MAX: usize = 100;
/// Most characters of a problem's `detail`, and of each `detail` in its `errors`.
pub const DETAIL_CHARS_MAX: usize = 1_000;
/// Most headers of a record that a client or a module sends. A dead letter has those of the broker too.
pub const RECORD_HEADERS_MAX: usize = 1_000;
/// Largest window of a compressed HTTP body (zstd), and of a batch that declares no larger one: 8 MiB.
pub const ZSTD_WINDOW_LOG_MAX: u32 = 23;
/// Largest window of a batch: that of zstd's highest level, and the largest that Kafka's consumers accept.
pub const BATCH_WINDOW_LOG_MAX: u32 = 27;
/// Most bytes of a decompressed stream for each compressed byte, beyond `--max-body-bytes`. Real data stays far below
/// it, and without it a few kilobytes could fill the disk.
pub const COMPRESSION_RATIO_MAX: u64 = 200;
/// Default `max_records` of a read.
pub const READ_RECORDS_DEFAULT: usize = 500;
/// Largest `max_records` of a read; larger values are reduced to it.
pub const READ_RECORDS_MAX: usize = 10_000;
/// Default `max_bytes` of a read.
pub const READ_BYTES_DEFAULT: usize = 1 << 20;
/// Largest `max_bytes` of a read; larger values are reduced to it.
pub const READ_BYTES_MAX: usize = 64 << 20;
/// Most memory for all reads whose clients have not received them yet. Reads of more than [`READ_BYTES_DEFAULT`] share
/// half of it: the more is used, the less each one returns.
pub const READS_BYTES_MAX: usize = 256 << 20;
/// Each read may always use this much.
pub const READ_BYTES_FREE: usize = 64 << 10;
/// Largest `wait_ms` of a read; larger values are reduced to it.
pub const READ_WAIT_MS_MAX: u64 = 60_000;
/// Longest cursor in a URL or in `Last-Event-ID`; URLs have at most 65,534 characters. The cursor of a topic with
/// [`PARTITIONS_MAX`] partitions fits, with up to 2^36 records in each.
pub const CURSOR_CHARS_MAX: usize = 64_000;
/// Most bytes of a topic that a read scans to find the last N records of its partitions (`tail:N`). Before them, each
/// offset counts as a record.
pub const TAIL_READ_BYTES_MAX: u64 = 64 << 20;
/// Default `limit` of a list.
pub const LIST_LIMIT_DEFAULT: usize = 100;
/// Largest `limit` of a list; larger values are reduced to it.
pub const LIST_LIMIT_MAX: usize = 1_000;
/// Batches of each producer whose sequences a partition remembers (five, as in Kafka).
pub const PRODUCER_BATCHES_REMEMBERED: usize = 5;
/// Default of `--producer-id-expiration-ms` (`producer.id.expiration.ms`): how long a partition remembers a producer
/// after its last append.
pub const PRODUCER_EXPIRATION_MS: i64 = 24 * 60 * 60 * 1000;
/// Most producers that one partition remembers; a new one replaces the one with the oldest append.
pub const PRODUCERS_MAX: usize = 100_000;
/// Default of the topic setting `max.idempotency.keys`: most idempotency keys that one partition remembers.
pub const IDEMPOTENCY_KEYS: usize = 100_000;
/// Largest value of `max.idempotency.keys`.
pub const IDEMPOTENCY_KEYS_MAX: usize = 10_000_000;
/// Most memory of all partitions for producers and idempotency keys: two million keys.
pub const PRODUCER_MEMORY_BYTES_MAX: usize = 256 << 20;
/// Longest `Idempotency-Key`, in bytes.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
/// How long a request waits for the leader of a partition, over all its tries. A silent node is replaced within this
/// time.
pub const LEADER_WAIT_MS: u64 = 20_000;
/// Most bytes of batches in one call that forwards appends or returns a read; a single append or batch is always sent.
pub const FORWARD_CALL_BYTES_MAX: usize = 4 << 20;
/// Most bytes of all appends that wait on this node for leaders on other nodes; the next one is rejected with 503.
pub const FORWARD_QUEUE_BYTES_MAX: usize = 256 << 20;
/// Most waiting appends of one partition; the next one is rejected with 503.
pub const PARTITION_QUEUE_APPENDS_MAX: usize = 4_096;
/// Most bytes of waiting appends of one partition; a single append is always accepted.
pub const PARTITION_QUEUE_BYTES_MAX: usize = 64 << 20;
/// Most memory of the broker for recent batches, which readers at the end of a log get without a file.
pub const TAIL_CACHE_BYTES_MAX: usize = 64 << 20;
/// Largest default of `--compaction-memory-bytes`: memory for the keys during a compaction (Kafka's
/// `log.cleaner.dedupe.buffer.size`, which is 128 MiB).
pub const COMPACTION_MEMORY_BYTES: usize = 64 << 20;
/// Default and largest `wait_ms` of a requested compaction; larger values are reduced to it.
pub const COMPACT_WAIT_MS_MAX: u64 = 30_000;
/// Partitions of `__consumer_offsets`.
pub const CONSUMER_OFFSETS_PARTITIONS: u32 = 50;
/// Partitions of `__transaction_state`.
pub const TRANSACTION_STATE_PARTITIONS: u32 = 50;
/// Longest transactional id, in characters.
pub const TRANSACTIONAL_ID_CHARS_MAX: usize = 255;
/// Most transactional ids of one transaction coordinator; more are rejected.
pub const TRANSACTIONAL_IDS_MAX: usize = 100_000;
/// How long an unused transactional id is kept (`transactional.id.expiration.ms`): 7 days.
pub const TRANSACTIONAL_ID_EXPIRATION_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// How long the transactional ids of a deleted processor are kept.
pub const DELETED_PROCESSOR_ID_MS: u64 = 30_000;
/// Allowed transaction time-outs; the largest is the default of `--transaction-max-timeout-ms`.
pub const TRANSACTION_TIMEOUT_MS: RangeInclusive<u64> = 100..=15 * 60 * 1000;
/// Default transaction time-out (Kafka's `transaction.timeout.ms`).
pub const TRANSACTION_TIMEOUT_MS_DEFAULT: u64 = 60_000;
/// Most aborted transactions in the headers of a read of record batches: many clients reject headers of more than 8
/// KiB.
pub const READ_ABORTED_MAX: usize = 64;
/// Most partitions of one transaction.
pub const TRANSACTION_PARTITIONS_MAX: usize = 10_000;
/// Most partitions of each transaction in a list of transactions.
pub const TRANSACTION_PARTITIONS_LISTED_MAX: usize = 100;
/// Most groups whose offsets one transaction commits.
pub const TRANSACTION_GROUPS_MAX: usize = 100;
/// Most open transactions with offsets in one partition of `__consumer_offsets`.
pub const GROUP_TRANSACTIONS_MAX: usize = 10_000;
/// Most offsets of open transactions in one partition of `__consumer_offsets`.
pub const GROUP_PENDING_OFFSETS_MAX: usize = 10 * GROUP_OFFSETS_MAX;
/// Wait before a marker that could not be written is sent again.
pub const MARKER_RETRY_MS: u64 = 500;
/// How long the transaction coordinator waits for the result of a marker; then it sends it again.
pub const MARKER_ANSWER_MS_MAX: u64 = 30_000;
/// Most markers that are being written at once, of all transactions together.
pub const MARKERS_IN_FLIGHT_MAX: usize = 16_384;
/// Time-out of a transaction of one request.
pub const EXECUTE_TIMEOUT_MS: u64 = 60_000;
/// In a cluster, how long such a transaction waits for an earlier one with its id before it aborts that one. The node
/// of the earlier one may be dead.
pub const EXECUTE_TAKEOVER_MS: u64 = 3_000;
/// Most transactions of one request at once; more must wait.
pub const EXECUTE_AT_ONCE_MAX: usize = 1_024;
/// How long the response to a transaction of one request is stored for its `Idempotency-Key`: 24 hours.
pub const EXECUTE_ANSWER_MS: u64 = 24 * 60 * 60 * 1000;
/// Largest response that is stored for the `Idempotency-Key` of a transaction of one request.
pub const EXECUTE_ANSWER_BYTES_MAX: usize = 256 << 10;
/// Most memory for such responses in all transaction coordinators together, with [`EXECUTE_ENTRY_BYTES`] for each
/// response. Each coordinator has an equal part; the oldest responses are removed first.
pub const EXECUTE_ANSWERS_BYTES_MAX: usize = 128 << 20;
/// The measured memory of a stored response besides its bytes.
pub const EXECUTE_ENTRY_BYTES: usize = 1_024;
/// Most members of one group.
pub const GROUP_MEMBERS_MAX: usize = 10_000;
/// Most topics that one member of a group subscribes to.
pub const GROUP_TOPICS_MAX: usize = 1_000;
/// Most offsets in one request.
pub const GROUP_OFFSETS_MAX: usize = 20_000;
/// Largest total size of the subscriptions of one group, as stored: a rebalance may write all of them in one batch.
pub const GROUP_SUBSCRIPTIONS_BYTES_MAX: usize = 16 << 20;
/// Longest name that a member of a group gives itself; longer ones are cut.
pub const CLIENT_BYTES_MAX: usize = 256;
/// Longest name of an assignor: `module:`, the module's name, `@` and a version.
pub const ASSIGNOR_NAME_BYTES_MAX: usize = 267;
/// Longest config of a member for its assignor, as JSON text. Every member's record contains it.
pub const ASSIGNOR_CONFIG_BYTES_MAX: usize = 16 << 10;
/// Member ids of earlier processes that are remembered for each instance id. Older ones get the error for unknown
/// members.
pub const REPLACED_MEMBERS_REMEMBERED: usize = 16;
/// Largest metadata of a member of Kafka's classic group protocol, for all its protocols together, and largest
/// assignment.
pub const CLASSIC_METADATA_BYTES_MAX: usize = 1 << 20;
/// Largest metadata of all classic members of one group together: a rebalance writes it in one batch.
pub const CLASSIC_GROUP_BYTES_MAX: usize = 64 << 20;
/// Most protocols that a classic member supports.
pub const CLASSIC_PROTOCOLS_MAX: usize = 100;
/// Most member ids that one connection has received and not yet used for a join (KIP-394).
pub const CLASSIC_NEW_IDS_MAX: usize = 64;
/// Session time-out of a member with the protocol of KIP-848 (`group.consumer.session.timeout.ms`).
pub const CONSUMER_SESSION_TIMEOUT_MS: u64 = 45_000;
/// Time between two heartbeats of such a member (`group.consumer.heartbeat.interval.ms`).
pub const CONSUMER_HEARTBEAT_INTERVAL_MS: u64 = 3_000;
/// Time between two heartbeats while the member waits for an assignment or for partitions.
pub const CONSUMER_REBALANCE_HEARTBEAT_INTERVAL_MS: u64 = 250;
/// Most partitions that such a member reports as its own.
pub const CONSUMER_PARTITIONS_MAX: usize = 100_000;
/// Longest regular expression for topic names or transactional ids.
pub const PATTERN_BYTES_MAX: usize = 16 << 10;
/// Most classes of very many characters, such as `\p{L}` and `[\s\S]`, in a regular expression that ignores case; also
/// in SQL.
pub const PATTERN_LARGE_CLASSES_MAX: usize = 16;
/// Longest time to match all names with one regular expression.
pub const PATTERN_MATCH_MS_MAX: u64 = 2_000;
/// Longest metadata of a committed offset (`offset.metadata.max.bytes`).
pub const OFFSET_METADATA_BYTES_MAX: usize = 4_096;
/// Time-out of an assignor; then the built-in one decides.
pub const ASSIGN_MS_MAX: u64 = 30_000;
/// Smallest `segment.bytes`. Kafka's is 14 bytes before 4.0 and 1 MiB since; ours is the size of one index interval.
pub const SEGMENT_BYTES_MIN: u64 = 1 << 10;
/// Largest `segment.bytes`: positions within a segment are 32 bits wide.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// Largest module, as uploaded. Modules in JavaScript and Python contain their interpreter: 2 to 20 MiB.
pub const MODULE_BYTES_MAX: usize = 32 << 20;
/// Longest text of a script. Each instance parses it when it starts.
pub const SCRIPT_BYTES_MAX: usize = 1 << 20;
/// CPU time of the compilation of one module. The largest are interpreters, such as CPython.
pub const MODULE_COMPILE_CPU_S_MAX: u64 = 120;
/// Memory of the compilation of one module.
pub const MODULE_COMPILE_MEMORY_BYTES_MAX: u64 = 3 << 30;
/// Largest machine code of one module. CPython has about 80 MiB.
pub const MODULE_CODE_BYTES_MAX: usize = 256 << 20;
/// CPU time of the check of a module's schema, and of each config. The start of a process is included.
pub const MODULE_CONFIG_CHECK_CPU_S_MAX: u64 = 2;
/// Most modules.
pub const MODULES_MAX: usize = 1_000;
/// Most versions of one module.
pub const MODULE_VERSIONS_MAX: usize = 1_000;
/// Most uploads that are being compiled or wait for it; more are rejected.
pub const MODULE_UPLOADS_MAX: usize = 8;
/// Most unused versions that stay loaded; then the one with the oldest last use is unloaded.
pub const MODULES_LOADED_UNUSED_MAX: usize = 32;
/// Wait before a module that could not be loaded is loaded again.
pub const MODULE_LOAD_RETRY_MS: u64 = 10_000;
/// Default memory limit of one instance of a module, with all memories and tables. Interpreters need most of it.
pub const MODULE_MEMORY_BYTES_MAX: usize = 128 << 20;
/// Allowed memory limits of an instance.
pub const MODULE_MEMORY_BYTES: RangeInclusive<usize> = 1 << 20..=1 << 30;
/// Most memory of all instances together.
pub const MODULES_MEMORY_BYTES_MAX: usize = 1 << 30;
/// Most instances of all modules together.
pub const MODULES_INSTANCES_MAX: usize = 256;
/// Largest input of one call of a module.
pub const MODULE_CALL_BYTES_MAX: usize = 16 << 20;
/// Most records in one call of a module.
pub const MODULE_CALL_RECORDS_MAX: usize = 10_000;
/// CPU time after which a job of a module ends and leaves the remaining records to the next job. Other modules run
/// between the two.
pub const MODULE_SLICE_MS: u64 = 30;
/// Most records in the first call of a job. A module that was slow in its last call gets fewer.
pub const MODULE_SLICE_RECORDS_FIRST: usize = 64;
/// Most records of a dry run.
pub const DRY_RUN_RECORDS_MAX: usize = 10_000;
/// Most members in a dry run of an assignor.
pub const DRY_RUN_MEMBERS_MAX: usize = 1_000;
/// Most partitions in a dry run of an assignor, of all topics together.
pub const DRY_RUN_PARTITIONS_MAX: u64 = 100_000;
/// Most bytes of stored records that a dry run reads; the first record of each partition is always read.
pub const DRY_RUN_BYTES_MAX: usize = 16 << 20;
/// Most bytes of records and reasons in the result of a processor's dry run. Above it, the dry run ends and reports
/// this.
pub const DRY_RUN_OUTPUT_BYTES_MAX: usize = 32 << 20;
/// Most dry runs and explanations at once, of modules and processors together; the others wait.
pub const DRY_RUNS_AT_ONCE_MAX: usize = 2;
/// Most of them that wait; more are rejected.
pub const DRY_RUNS_WAITING_MAX: usize = 64;
/// How long one of them waits; then it is rejected.
pub const DRY_RUN_WAIT_MS_MAX: u64 = 30_000;
/// Most records and timers that a stateful module gets in a dry run. Above it, the dry run ends and reports this.
pub const DRY_RUN_EVENTS_MAX: u64 = 100_000;
/// Most memory of the windows of a processor's dry run. Above it, the dry run ends and reports this.
pub const DRY_RUN_STATE_BYTES_MAX: usize = 64 << 20;
/// Most records that the explanation of a window lists.
pub const EXPLAINED_RECORDS_MAX: usize = 1_000;
/// Most waiting jobs of one use of a module; more are rejected.
pub const MODULE_QUEUE_JOBS_MAX: usize = 256;
/// How long a produce request, a read or a group waits for a module: until it is loaded, and until it returns. A read
/// waits as long again for memory.
pub const MODULE_WAIT_MS_MAX: u64 = 30_000;
/// Most reads with the same module as filter at once; the others wait.
pub const FILTERED_READS_AT_ONCE_MAX: usize = 16;
/// Default CPU time of a module for each record, and for each MiB of its input and output.
pub const MODULE_RECORD_MS: u64 = 100;
/// Default of the largest CPU time for a record that a module can get.
pub const MODULE_RECORD_MS_MAX: u64 = 5_000;
/// Default CPU time for the start of an instance, for its config, and for work that it does only once.
pub const MODULE_START_MS: u64 = 1_000;
/// Default of the largest CPU time for a start that a module can get.
pub const MODULE_START_MS_MAX: u64 = 10_000;
/// Allowed time limits of a module, in milliseconds.
pub const MODULE_TIME_LIMIT_MS: RangeInclusive<u64> = 10..=60_000;
/// A call is stopped after the time of one record and of a start. Each of its records adds so many microseconds.
pub const MODULE_CALL_RECORD_US_MAX: u64 = 1_000;
/// Most that all records of a call add.
pub const MODULE_CALL_RECORDS_MS_MAX: u64 = 10_000;
/// CPU time that each MiB of new memory adds.
pub const MODULE_GROWTH_MIB_MS: u64 = 20;
/// A call of an assignor has the CPU time of so many records.
pub const MODULE_ASSIGN_RECORDS: u32 = 5;
/// Instructions for each millisecond of the limit for a record, after which a dry run divides a call with several
/// records.
pub const MODULE_DRY_RUN_CALL_INSTRUCTIONS: u64 = 500_000;
/// Instructions that a call counts as in a dry run if its time limit stops it.
pub const MODULE_STOPPED_INSTRUCTIONS: u64 = 2_000_000_000;
/// Instructions after which a dry run makes no further calls.
pub const DRY_RUN_INSTRUCTIONS_MAX: u64 = 16 * MODULE_STOPPED_INSTRUCTIONS;
/// Instructions that a module's call of the host counts as in a dry run; each byte of its arguments is one more.
pub const MODULE_IMPORT_INSTRUCTIONS: u64 = 200;
/// Most lines of a module's log.
pub const MODULE_LOG_LINES_MAX: usize = 1_000;
/// Most lines that one call may write to the log.
pub const MODULE_LOG_CALL_LINES_MAX: usize = 100;
/// Longest line of the log; longer ones are cut.
pub const MODULE_LOG_LINE_BYTES_MAX: usize = 1 << 10;
/// Most counters of one module.
pub const MODULE_COUNTERS_MAX: usize = 64;
/// Longest name of a counter.
pub const MODULE_COUNTER_NAME_BYTES_MAX: usize = 64;
/// Longest config of a module, as JSON text.
pub const MODULE_CONFIG_BYTES_MAX: usize = 64 << 10;
/// Most bytes of the current rules in a `rules_topic`: their keys and values together. A module gets them besides its
/// config.
pub const MODULE_RULES_BYTES_MAX: usize = 1 << 20;
/// Most memory for the rules while a processor reads a `rules_topic`. Rules that later records delete count until they
/// are deleted.
pub const MODULE_RULES_READ_BYTES_MAX: usize = 16 << 20;
/// Longest schema of a module's config.
pub const MODULE_SCHEMA_BYTES_MAX: usize = 64 << 10;
/// Most records that a transform may emit for one record by default, or a stateful module for one event.
pub const MODULE_EMITTED_RECORDS_MAX: usize = 100;
/// Largest `records_max` of a transform.
pub const MODULE_EMITTED_RECORDS_SETTING_MAX: usize = 10_000;
/// Most memory of all records that one call emits, including what they share with their inputs.
pub const MODULE_OUTPUT_BYTES_MAX: usize = 32 << 20;
/// Largest result of one call of a module.
pub const MODULE_ANSWER_BYTES_MAX: usize = 32 << 20;
/// Longest reason that a module may return.
pub const MODULE_REASON_BYTES_MAX: usize = 1 << 10;
/// Default of the largest accumulator of an aggregator outside SQL, and of the largest state of one key of a stateful
/// module.
pub const MODULE_ACCUMULATOR_BYTES_MAX: usize = 64 << 10;
/// Longest trial of a module's version.
pub const MODULE_TRIAL_MS_MAX: u64 = 24 * 60 * 60 * 1000;
/// Most events or states in one call of a stateful module.
pub const STATEFUL_CALL_EVENTS_MAX: usize = 1_024;
/// Largest accumulator, or state of one key, that the document of a processor can allow.
pub const STATEFUL_STATE_BYTES_MAX: usize = 1 << 20;
/// Most bytes of the states in one page of a stateful processor's keys.
pub const STATEFUL_PAGE_BYTES_MAX: usize = 16 << 20;
/// Most outputs of a processor, besides its sink.
pub const STATEFUL_OUTPUTS_MAX: usize = 8;
/// Timers of one key that may follow each other behind stream time before [`TIMER_STEPS_BEHIND_MAX`] applies.
pub const TIMERS_BEHIND_FREE: u32 = 1_000;
/// Most timers that such a row may still need to reach stream time, at the distance of its last two.
pub const TIMER_STEPS_BEHIND_MAX: i64 = 1_000_000;
/// Longest name of a processor. It is part of the names of its group and of its transactional ids.
pub const PROCESSOR_NAME_CHARS_MAX: usize = 200;
/// Default of `--max-processors`: most processors of a cluster.
pub const PROCESSORS_MAX: usize = 200;
/// Most source topics of one processor.
pub const PROCESSOR_SOURCES_MAX: usize = 16;
/// Most steps of one processor.
pub const PROCESSOR_STEPS_MAX: usize = 16;
/// Most JSON pointers in one list of a processor's document: of a key, or the fields that a step picks or sets.
pub const PROCESSOR_POINTERS_MAX: usize = 64;
/// Largest document of a processor, as JSON text.
pub const PROCESSOR_DOCUMENT_BYTES_MAX: usize = 256 << 10;
/// Allowed attempts for each record of a processor.
pub const PROCESSOR_ATTEMPTS: RangeInclusive<u32> = 1..=100;
/// Default attempts for each record of a processor.
pub const PROCESSOR_ATTEMPTS_DEFAULT: u32 = 3;
/// Default time between two commits of a processor.
pub const PROCESSOR_COMMIT_INTERVAL_MS_DEFAULT: u64 = 100;
/// Longest time between two commits of a processor.
pub const PROCESSOR_COMMIT_INTERVAL_MS_MAX: u64 = 60_000;
/// Time-out of a processor's transactions.
pub const PROCESSOR_TRANSACTION_TIMEOUT_MS: u64 = 5 * 60 * 1000;
/// Most batches that all processors without modules work on at once; the others wait. Those with modules have as many,
/// besides their first batches.
pub const PROCESSOR_BATCHES_AT_ONCE_MAX: usize = 16;
/// Most processors with modules that work on a batch at once without a wait for the batches of others.
pub const PROCESSOR_FIRST_BATCHES_MAX: usize = 64;
/// Most batches that one processor works on at once, so that a processor with many partitions does not block others.
pub const PROCESSOR_BATCHES_EACH_MAX: usize = 8;
/// Most commits that all processors together make at once; the others wait.
pub const PROCESSOR_COMMITS_AT_ONCE_MAX: usize = 64;
/// Most commits of a position alone that they make at once, beside those.
pub const PROCESSOR_POSITION_COMMITS_AT_ONCE_MAX: usize = 2_048;
/// Time between two commits of a task without output or changed state.
pub const PROCESSOR_POSITION_INTERVAL_MS: u64 = 10_000;
/// Syncs a second up to which the processors of a node commit early. Each commit counts as three.
pub const PROCESSOR_SYNCS_PER_SECOND: u32 = 1_000;
/// A task commits at once when its old values and changes exceed this.
pub const PROCESSOR_UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// The size of the segments of a processor's internal topics.
pub const PROCESSOR_SEGMENT_BYTES: u64 = 16 << 20;
/// A processor stops regrouping while one of its operator tasks has more than this to read.
pub const PROCESSOR_REGROUPED_BYTES_MAX: u64 = 1 << 30;
/// Most lines in the log of a processor; newer ones replace the oldest.
pub const PROCESSOR_LOG_LINES_MAX: usize = 1_000;
/// Most hopping or sliding windows that one record may change. For final rows of sliding windows with a built-in
/// aggregate, it is [`WINDOW_PLAN_ROWS_MAX`].
pub const WINDOWS_PER_RECORD_MAX: usize = 10_000;
/// Rows and accumulators at which one plan of the window operator ends. The next plan continues.
pub const WINDOW_PLAN_ROWS_MAX: usize = 100_000;
/// Bytes of stored accumulators at which one plan, or one call of an aggregator, ends.
pub const WINDOW_PLAN_BYTES_MAX: usize = 4 << 20;
/// Longest group key of a processor.
pub const GROUP_KEY_BYTES_MAX: usize = 64 << 10;
/// Largest record of a processor's change log.
pub const STATE_BLOCK_BYTES_MAX: usize = 512 << 10;
/// A task cleans its change log when the log exceeds twice its state by this size, or three times its state by 256 KiB.
pub const STATE_LOG_SLACK_BYTES: usize = 8 << 20;
/// How long the first assignment of an empty group waits for more members (`group.initial.rebalance.delay.ms`).
pub const INITIAL_REBALANCE_DELAY_MS: u64 = 500;
/// Minimum time between two rebalances of a group.
pub const REBALANCE_INTERVAL_MS: u64 = 100;
/// How long committed offsets are kept after their group became empty (`offsets.retention.minutes`): 7 days.
pub const OFFSETS_RETENTION_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// Allowed session time-outs of a member.
pub const SESSION_TIMEOUT_MS: RangeInclusive<u64> = 100..=30 * 60 * 1000;
/// Allowed rebalance time-outs of a member.
pub const REBALANCE_TIMEOUT_MS: RangeInclusive<u64> = 100..=60 * 60 * 1000;
/// Allowed values for the longest time between two fetches of a member.
pub const MAX_POLL_INTERVAL_MS: RangeInclusive<u64> = 100..=24 * 60 * 60 * 1000;
/// Most records in one rejection.
pub const REJECT_RECORDS_MAX: usize = 1_000;
/// Most bytes of the dead letters of one rejection; a single one may be larger.
pub const REJECT_BYTES_MAX: usize = 32 << 20;
/// Most characters of a rejection's reason.
pub const REJECT_REASON_CHARS_MAX: usize = 4_096;
/// Most queues of one coordinator. Names that have only the settings of a queue count too.
pub const QUEUES_MAX: usize = 1_000;
/// Most topics that one queue reads.
pub const QUEUE_TOPICS_MAX: usize = 1_000;
/// Open records of one queue, beyond which each partition may have only its even part of them.
pub const QUEUE_OPEN_RECORDS_MAX: u64 = 100_000;
/// The queues of a node may use this part (1/N) of its memory. Then only partitions without open records open more.
pub const QUEUE_MEMORY_DIVISOR: usize = 16;
/// Most records that such a partition opens at once.
pub const QUEUE_OPEN_RECORDS_FREE: u64 = 100;
/// Most entries of the outline that a queue keeps of one partition: batches, or records if it needs their keys or
/// times.
pub const QUEUE_OUTLINE_ENTRIES_MAX: u64 = 4_096;
/// Most receipts in one request, and largest `max_records` of a receive.
pub const QUEUE_RECEIPTS_MAX: usize = 10_000;
/// Allowed durations of the lock of a received record: up to 12 hours.
pub const QUEUE_LOCK_MS: RangeInclusive<u64> = 100..=12 * 60 * 60 * 1000;
/// Longest delay of a release: 7 days.
pub const QUEUE_DELAY_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1000;
/// Largest value of `share.delivery.count.limit`.
pub const QUEUE_DELIVERIES_MAX: u64 = 1_000;
/// Most bytes of the reason of a reject, times the number of its records. A longer reason is cut.
pub const QUEUE_REASONS_BYTES_MAX: usize = 8 << 20;
/// Most webhooks of a cluster.
pub const WEBHOOKS_MAX: usize = 1_000;
/// Requests that a webhook has open at once, unless it sets `concurrency`.
pub const WEBHOOK_CONCURRENCY_DEFAULT: u32 = 8;
/// Most requests that a webhook has open at once.
pub const WEBHOOK_CONCURRENCY_MAX: u32 = 256;
/// Most requests that all webhooks of a node have open at once.
pub const WEBHOOK_REQUESTS_MAX: usize = 1_024;
/// How long a webhook waits for a response, unless it sets `timeout_ms`.
pub const WEBHOOK_TIMEOUT_MS_DEFAULT: u64 = 15_000;
/// The longest wait of a webhook for a response.
pub const WEBHOOK_TIMEOUT_MS_MAX: u64 = 300_000;
/// Most bytes of the URL of a webhook, and of all its headers together.
pub const WEBHOOK_TEXT_BYTES_MAX: usize = 8 << 10;
/// Largest body of a response that a webhook stores as a reply.
pub const WEBHOOK_RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Most bytes of all replies for one record, if the steps of a webhook make several requests of the record.
pub const WEBHOOK_REPLIES_BYTES_MAX: usize = 16 << 20;

/// Most projects that have the same definition.
pub const PROJECTS_PER_DEFINITION_MAX: usize = 16;

/// Most inlets of a cluster.
pub const INLETS_MAX: usize = 1_000;
/// Most bytes of the document of an inlet, with its secret.
pub const INLET_DOCUMENT_BYTES_MAX: usize = 64 << 10;
/// How long a partition remembers the id of a delivery, among its `max.idempotency.keys`.
pub const INLET_ID_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// How long the replaced secret of an inlet stays valid, unless the change sets `old_secret_ms`.
pub const INLET_OLD_SECRET_MS_DEFAULT: u64 = 24 * 60 * 60 * 1000;
/// How far a signed time may be from the broker's, unless the inlet sets `max_age_ms`.
pub const INLET_AGE_MS_DEFAULT: u64 = 300_000;
/// Deliveries that a node lists for an inlet: so many good ones, so many failed ones, and so many without a valid
/// credential.
pub const INLET_DELIVERIES_LISTED_MAX: usize = 20;
/// Most mirrors of a cluster.
pub const MIRRORS_MAX: usize = 100;
/// Most tables of a mirror.
pub const MIRROR_TABLES_MAX: usize = 1_000;
/// Most bytes of the document of a mirror, with its certificates.
pub const MIRROR_DOCUMENT_BYTES_MAX: usize = 256 << 10;
/// Largest row of a mirror. A larger one lacks its largest values, and its readers are warned.
pub const MIRROR_ROW_BYTES_MAX: usize = 8 << 20;
/// A mirror that cannot store drops its slot when that holds so much WAL, and copies later.
pub const MIRROR_HELD_WAL_BYTES_MAX: u64 = 10 << 30;
/// The longest transaction of a mirror, and so its longest copy.
pub const MIRROR_TRANSACTION_TIMEOUT_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// The lowest `min.compaction.lag.ms` of a mirror's tables. A query needs the rows that later commits have replaced.
pub const MIRROR_COMPACTION_LAG_MS: u64 = 60_000;
/// Largest frame of a Kafka Produce request (Kafka's `socket.request.max.bytes`).
pub const KAFKA_PRODUCE_BYTES_MAX: usize = 100 << 20;
/// Largest frame of any other Kafka request.
pub const KAFKA_REQUEST_BYTES_MAX: usize = 16 << 20;
/// Largest frame of the Kafka requests that need no login: a credential, and what surrounds it.
pub const KAFKA_LOGIN_BYTES_MAX: usize = 20 << 10;
/// Most elements in all arrays of one Kafka request: an element of one byte needs much more memory when it is decoded.
pub const KAFKA_ELEMENTS_MAX: usize = 100_000;
/// Most Produce requests of one Kafka connection without a response; then the broker stops reading.
pub const KAFKA_INFLIGHT_PRODUCES_MAX: usize = 256;
/// Most bytes of these requests; a single one is always accepted.
pub const KAFKA_INFLIGHT_BYTES_MAX: usize = 16 << 20;
/// How long a Kafka connection may be idle (`connections.max.idle.ms`). Clients close theirs a little earlier.
pub const KAFKA_IDLE_MS_MAX: u64 = 10 * 60 * 1000;
/// Most share sessions that one Kafka connection has opened.
pub const KAFKA_SHARE_SESSIONS_MAX: usize = 16;
/// Most Kafka listeners of a node.
pub const KAFKA_LISTENERS_MAX: usize = 8;
/// Longest name of a Kafka listener.
pub const KAFKA_LISTENER_NAME_BYTES_MAX: usize = 32;
/// Longest wait of a Kafka request for records or for space in a queue; larger values are reduced to it.
pub const KAFKA_WAIT_MS_MAX: u64 = 5 * 60 * 1000;
/// Most topics of one CreateTopics request: the response has all settings of each.
pub const KAFKA_NEW_TOPICS_MAX: usize = 10_000;
/// Most topics that one Metadata request creates. The client asks again for the others.
pub const KAFKA_AUTO_CREATED_TOPICS_MAX: usize = 100;
/// Longest value of a topic setting that only Kafka has.
pub const KAFKA_SETTING_BYTES_MAX: usize = 4 << 10;
/// Most subscriptions of one WebSocket.
pub const WS_SUBSCRIPTIONS_MAX: usize = 100;
/// Most topics of one subscription of a WebSocket.
pub const WS_SUBSCRIPTION_TOPICS_MAX: usize = 100;
/// Most produce requests of one WebSocket without a response; then the broker stops reading.
pub const WS_INFLIGHT_PRODUCES_MAX: usize = 64;
/// Most bytes of these requests and their responses; a single one is always accepted.
pub const WS_INFLIGHT_BYTES_MAX: usize = 16 << 20;
/// Most bytes of responses that a WebSocket has not read; then the broker stops reading.
pub const WS_ANSWER_BYTES_MAX: usize = 8 << 20;
/// Most memory of a node for the recent records, and their JSON, that event streams, subscriptions and push queries
/// share.
pub const FEED_BYTES_MAX: usize = 32 << 20;
/// Most different columns by which a node routes the records of one topic. A push query with a further one examines all
/// records.
pub const FEED_COLUMNS_MAX: usize = 16;
/// Longest time from the first to the last byte of a WebSocket message.
pub const WS_MESSAGE_TIMEOUT_MS: u64 = 120_000;
/// Most characters of a frame's `id` on a WebSocket.
pub const WS_FRAME_ID_CHARS_MAX: usize = 64;
/// Most rejected frames in a row; then the WebSocket is closed.
pub const WS_ERRORS_IN_A_ROW_MAX: u32 = 100;

/// Time between two metric samples.
pub const SAMPLE_INTERVAL_MS: u64 = 1_000;
/// Most metric samples that are kept: those of 15 minutes.
pub const SAMPLES_MAX: usize = 900;
/// Most bytes of these samples. Only very long names reach it.
pub const SAMPLES_BYTES_MAX: usize = 32 << 20;
/// Most topics, most groups and most processors in one sample.
pub const SAMPLE_ENTRIES_MAX: usize = 100;
/// Most topics, most groups, most processors and most tables with their own series in the `/metrics` of a node.
pub const METRIC_NAMES_MAX: usize = 1_000;
/// Most groups without members whose lag a node checks for one sample, besides those of the last sample. More groups
/// take turns.
pub const IDLE_GROUPS_VISITED_MAX: usize = 200;
/// About the most partitions of idle topics that a node checks in a second, for their size or for uploads. More take
/// turns.
pub const IDLE_PARTITIONS_VISITED_MAX: usize = 500;
/// The rates of a forecast are averages over this time.
pub const RATE_WINDOW_MS: u64 = 60_000;
/// Shortest time over which a rate is measured. After twice this time without a commit or an append, the rate is 0.
pub const RATE_STEP_MS: u64 = 10_000;
/// Longest time between the commits of a reader, or the appends to a partition, at which they still have a rate.
pub const RATE_PAUSE_MS_MAX: u64 = 300_000;
/// Longest time that a forecast reports. What happens later counts as never.
pub const FORECAST_MS_MAX: u64 = 3_650 * 24 * 3_600_000;
/// Buckets of a topic's volume, if the request names no number.
pub const VOLUME_BUCKETS_DEFAULT: u64 = 100;
/// Most buckets of a topic's volume.
pub const VOLUME_BUCKETS_MAX: u64 = 1_000;
/// Most buckets times partitions of a topic's volume: each may need a search in a log.
pub const VOLUME_SEARCHES_MAX: u64 = 20_000;
/// Most readers in a list.
pub const READERS_LISTED_MAX: usize = 10_000;
/// Most characters of the `User-Agent` that is kept for a reader.
pub const READER_NAME_CHARS_MAX: usize = 255;
/// Most dead letters of one redrive request.
pub const REDRIVE_RESULTS_MAX: usize = 1_000;
/// How long a redrive request works, if it names no time.
pub const REDRIVE_WAIT_MS_DEFAULT: u64 = 30_000;
/// How often a record is sent back from the dead letters, if the request names no number.
pub const REDRIVES_DEFAULT: u32 = 3;

/// Largest request or response between nodes. Its memory grows with the bytes that arrive.
pub const PEER_BODY_BYTES_MAX: usize = 1 << 30;
/// Most connections from other nodes that do not count towards `--max-connections`.
pub const PEER_CONNECTIONS_MAX: u32 = 4_096;

/// Most nodes of a cluster.
pub const NODES_MAX: usize = 100;
/// The replicas of a partition without `replication.factor`, if there are as many nodes.
pub const REPLICATION_FACTOR_DEFAULT: u32 = 3;
/// How many registrations of a node the metadata remember. An older one counts as an old copy of its directory.
pub const REGISTRATIONS_KEPT: usize = 16;
/// Most partitions that the controller changes at once.
pub const CONTROLLER_CHANGES_MAX: usize = 1_000;
/// Most leaderships that return to their preferred replicas at once.
pub const PREFERRED_ELECTIONS_MAX: usize = 100;
/// Most partitions that one rebalance changes. A further rebalance continues.
pub const REBALANCE_MOVES_MAX: usize = 20_000;
/// Most candidates that the plan of a rebalance checks, for replicas and again for leaders. A further rebalance
/// continues.
pub const REBALANCE_CHECKS_MAX: u64 = 200_000_000;
/// A rebalance accepts that the bytes of a node differ from the mean by so many percent.
pub const REBALANCE_TOLERANCE_PERCENT: u64 = 10;
/// A rebalance also accepts that the bytes of a node differ from the mean by so much.
pub const REBALANCE_TOLERANCE_BYTES: u64 = 64 << 20;
/// What a node copies in a second for a rebalance, if the request names no limit.
pub const REBALANCE_BYTES_PER_SECOND_DEFAULT: u64 = 100 << 20;
/// Most moves in the description or the plan of a rebalance.
pub const REBALANCE_MOVES_LISTED_MAX: usize = 1_000;

/// Most bytes of batches in the response to a follower's fetch. The last batch may exceed it.
pub const REPLICA_FETCH_BYTES_MAX: usize = 8 << 20;
/// Most partitions of a node that are not in sync and store batches at the same time. The other log threads stay free
/// for appends.
pub const CATCH_UP_PARTITIONS_MAX: usize = 8;

/// Longest name of a principal or of a group of principals, in characters.
pub const PRINCIPAL_NAME_CHARS_MAX: usize = 255;
/// Most principals and groups of principals together.
pub const PRINCIPALS_MAX: usize = 1_000_000;
/// Most groups of one principal, and of one JWT.
pub const PRINCIPAL_GROUPS_MAX: usize = 200;
/// Most grants of one principal or group.
pub const GRANTS_MAX: usize = 1_000;
/// Most changes of principals, grants and quotas in one request.
pub const ACCESS_CHANGES_MAX: usize = 1_000;
/// Most tokens of one principal; a further one replaces an expired one. It can have as many sessions; a further one
/// ends the oldest.
pub const TOKENS_MAX: usize = 100;
/// Longest description of a token, in characters.
pub const TOKEN_DESCRIPTION_CHARS_MAX: usize = 200;
/// How long a token is valid, unless its creator sets that.
pub const TOKEN_LIFETIME_MS: u64 = 365 * 24 * 60 * 60 * 1000;
/// How long a token works after its rotation, unless the request sets that.
pub const ROTATION_GRACE_MS: u64 = 60 * 60 * 1000;
/// How long a session of the dashboard is valid.
pub const SESSION_LIFETIME_MS: u64 = 12 * 60 * 60 * 1000;
/// How long the code of a one-time link to the dashboard is valid.
pub const LOGIN_CODE_LIFETIME_MS: u64 = 60 * 60 * 1000;
/// Most unused login codes of one principal at one node. A further one ends the oldest.
pub const LOGIN_CODES_MAX: usize = 10;
/// How long an invitation for a node is valid.
pub const INVITATION_LIFETIME_MS: u64 = 60 * 60 * 1000;
/// How long a ticket is valid, unless its creator sets that.
pub const TICKET_LIFETIME_MS: u64 = 10 * 60 * 1000;
/// Longest lifetime of a ticket.
pub const TICKET_LIFETIME_MS_MAX: u64 = 24 * 60 * 60 * 1000;
/// Most topics of one ticket.
pub const TICKET_TOPICS_MAX: usize = 20;
/// Most queries of one ticket.
pub const TICKET_QUERIES_MAX: usize = 100;
/// Most topics that one ticket writes.
pub const TICKET_WRITES_MAX: usize = 20;
/// The keys of omitted records that a persistent query remembers for one partition. With more, all holders of tickets
/// get its warning.
pub const OMITTED_KEYS_BYTES_MAX: usize = 4 << 10;
/// The source partitions of a persistent aggregate that remembers the keys of omitted records.
pub const OMITTED_KEYS_PARTITIONS_MAX: usize = 64;
/// Longest name of a query in a ticket.
pub const TICKET_QUERY_NAME_BYTES_MAX: usize = 64;
/// Longest subject of a ticket.
pub const TICKET_SUBJECT_BYTES_MAX: usize = 128;
/// Longest ticket with a subject, queries or writes. A URL with it fits the 8 KiB that nginx allows.
pub const TICKET_BYTES_MAX: usize = 8_000;
/// Largest JSON of the queries and writes of one ticket, before they are compressed.
pub const TICKET_RIGHTS_BYTES_MAX: usize = 48 << 10;
/// Longest token, JWT or ticket that a client may send.
pub const CREDENTIAL_BYTES_MAX: usize = 16 << 10;
/// How long before the end of its login a WebSocket is notified.
pub const LOGIN_NOTICE_MS: u64 = 30_000;
/// How far the clock of a JWT's issuer may be ahead (`nbf`). `exp` has no leeway: clients renew before it.
pub const JWT_CLOCK_LEEWAY_MS: i64 = 60_000;
/// How long a user has for the pages of the provider of a company login.
pub const OIDC_LOGIN_MS_MAX: u64 = 10 * 60 * 1000;
/// Time-out of a request to that provider.
pub const OIDC_PROVIDER_TIMEOUT_MS: u64 = 10_000;
/// Largest response of that provider.
pub const OIDC_RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Allowed iterations of a password for SCRAM, as in Kafka.
pub const SCRAM_PASSWORD_ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
/// Allowed sizes of its salt.
pub const SCRAM_SALT_BYTES: RangeInclusive<usize> = 1..=256;
/// Largest file of certificates or keys. A bundle of all public authorities has a quarter of this.
pub const PEM_FILE_BYTES_MAX: u64 = 1 << 20;
/// Time between two reads of the files of TLS, and of the keys of JWTs.
pub const KEY_RELOAD_INTERVAL_MS: u64 = 10_000;
/// Time between two requests for the URL of `--jwt-keys`.
pub const KEY_FETCH_INTERVAL_MS: u64 = 60_000;
/// Least time between two such requests for JWTs with unknown keys.
pub const KEY_FETCH_PAUSE_MS: u64 = 5_000;
/// Most storage quotas.
pub const STORAGE_QUOTAS_MAX: usize = 1_000;
/// Longest pause of a stream or a Kafka connection at a quota. Then it repeats its checks, and so notices a changed
/// quota.
pub const QUOTA_PAUSE_MS_MAX: u64 = 250;
/// `retention.ms` with which the audit topic is created.
pub const AUDIT_RETENTION_MS: u64 = 90 * 24 * 60 * 60 * 1000;
/// For how long a node sums equal logins and rejections in one audit entry.
pub const AUDIT_SUM_PERIOD_MS: u64 = 60_000;
/// Most such entries of one kind, node and period. Further events are only counted, in one more entry.
pub const AUDIT_SUMS_MAX: usize = 500;
/// Most audit entries that wait while the audit topic cannot be written. Further ones replace the oldest.
pub const AUDIT_PENDING_MAX: usize = 10_000;
/// Most bytes of batches in one object of a tier, unless `segment.bytes` is lower. A larger batch is an object alone.
pub const TIER_OBJECT_BYTES_MAX: usize = 64 << 20;
/// Most memory for the uploads of all tiers of a node.
pub const TIER_UPLOAD_MEMORY_BYTES: usize = 128 << 20;
/// Most objects that one upload of a partition publishes, unless the topic is compacted.
pub const TIER_UPLOAD_OBJECTS_MAX: usize = 16;
/// Most memory for the files that all Iceberg tables of a node write and merge. A table needs none of it between two
/// commits.
pub const TABLES_MEMORY_BYTES: usize = 256 << 20;
/// Largest `iceberg.schema`, as JSON text.
pub const TABLE_SCHEMA_BYTES_MAX: usize = 64 << 10;
/// Most properties of `iceberg.schema`.
pub const TABLE_COLUMNS_MAX: usize = 1_000;
/// Deepest nesting of the value of a topic setting.
pub const SETTING_DEPTH_MAX: usize = 100;
/// Largest text of a schema.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Deepest nesting of the types in a schema.
pub const SCHEMA_DEPTH_MAX: usize = 64;
/// Most references of a schema, with those of the schemas that it refers to.
pub const SCHEMA_REFERENCES_MAX: usize = 100;
/// Longest name of a reference to a schema.
pub const REFERENCE_NAME_BYTES_MAX: usize = 2_048;
/// Most steps of one comparison of two schemas, and of choosing the branches of unions for one value.
pub const SCHEMA_STEPS_MAX: usize = 1_000_000;
/// Most nodes of a JSON Schema, with its references expanded, whose rules are applied to records.
pub const JSON_SCHEMA_NODES_MAX: usize = 10_000;
/// Longest name of a subject.
pub const SUBJECT_NAME_BYTES_MAX: usize = 255;
/// Most versions of a subject, with those that are deleted softly.
pub const SUBJECT_VERSIONS_MAX: usize = 1_000;
/// Most bytes of the schemas of one subject.
pub const SUBJECT_BYTES_MAX: usize = 8 << 20;
/// Most bytes of all schemas and subjects.
pub const REGISTRY_BYTES_MAX: usize = 64 << 20;
/// Most memory for compiled schemas at a node. The least recently used ones are dropped first.
pub const COMPILED_SCHEMAS_BYTES_MAX: usize = 64 << 20;
/// Largest JSON text of a decoded key or value.
pub const DECODED_BYTES_MAX: usize = 8 << 20;
/// Most bytes that the broker decodes or encodes for the records of one produce.
pub const CONVERTED_BYTES_MAX: usize = 128 << 20;
/// Schema ids that a restore or a recovery skips, because clients may have cached ids that were lost.
pub const SCHEMA_IDS_SKIPPED: u32 = 100_000;
