//! Feature levels say which commands, peer calls and records a node knows. Each release has one level.
//!
//! A node uses something that older nodes cannot read only when all nodes have the level of the release that added it. Release 1 had no
//! clusters. The numbers between the levels belong to commits that were not released.

/// The level of this version. The first change after a release adds a level, and all changes until the next release share it.
pub const FEATURE_LEVEL: u32 = RELEASE_5_LEVEL;

/// The release `184a6fcc`: a node may ask a leader to become [final](crate::Leader::is_final).
pub const RELEASE_2_LEVEL: u32 = 2;

/// The release `4c4060a5` adds:
///
/// - principals, credentials, quotas, audit entries and certificates of nodes;
/// - held stream time, the reports of unused records, and the reserved participants of a processor's transactions;
/// - declarations of SQL, and documents with rows, expressions, joins and tables;
/// - tiers, Iceberg tables and the rows of an object store;
/// - rebalances, and the nodes' reports of disks, listeners and rates;
/// - settings of groups, skipped assignments (KIP-814), the windows of all zstd levels, and producers whose epoch never changes.
pub const RELEASE_3_LEVEL: u32 = 8;

/// The release `358f7954` adds:
///
/// - in documents: a sink's `timestamp`, `decodes_payload`, inner queries, ranks, `OVER`, `stateful`, and sources that differ;
/// - in change logs and positions: exact sums, the entries of large groups, incomplete merges of sessions, and counts;
/// - stream time that waits for the pending rows of writers;
/// - the health and the repair of the object store, state in backups, and the restore of one topic;
/// - `column_sizes` in the manifests of tables, and `$ref`, `enum` and the like in `iceberg.schema`;
/// - stateful modules, trials of modules, schemas, queues and webhooks.
pub const RELEASE_4_LEVEL: u32 = 14;

/// The next release adds:
///
/// - views, and the SQL that came with them;
/// - the logical types of Kafka Connect in SQL, and columns of dates in tables;
/// - the setting `wire.format`, schemas with all syntax that Confluent accepts, and the configs `normalize` and `validates`;
/// - a module's time limits, and calls for logs and statistics by a module's name;
/// - the owner of a queue, a queue's new records apart from its retries, and a webhook's `Content-Type`;
/// - the owner of a table, and of a search by time at another node;
/// - the epoch from which an unclean election uses offsets again;
/// - tickets with a subject, queries or writes;
/// - in documents: `rules_topic`, and a stateful module's `sorted`, `shared_time` and `state_bytes_max`;
/// - a webhook's `reply_topic`;
/// - logs that roll without a sync.
pub const RELEASE_5_LEVEL: u32 = 15;
