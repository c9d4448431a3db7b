//! The list of all error codes, each with its status, its title and whether a retry may succeed.
//!
//! Not here: the body of an error (`problem`), and the codes for errors of the engine (`problems` in the server).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Whether the failed request changed anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// The request changed nothing.
    None,
    /// The request may have been executed; check before a retry.
    Possible,
    /// Part of the request was executed.
    Partial,
}

/// The properties of a code.
struct Rule {
    text: &'static str,
    status: u16,
    retryable: bool,
    effect: Effect,
    title: &'static str,
}

macro_rules! codes {
    ($($name:ident = $text:literal, $status:literal, $retry:ident, $title:literal;)+) => {
        /// The error code. It determines the status, the title, `retryable` and the usual `effect`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
        #[serde(rename_all = "kebab-case")]
        pub enum ErrorCode {
            $(
                #[doc = $title]
                $name,
            )+
        }

        impl ErrorCode {
            /// All codes, ordered by status.
            pub const ALL: &'static [Self] = &[$(Self::$name),+];

            fn rule(self) -> Rule {
                match self {
                    $(Self::$name => Rule {
                        text: $text,
                        status: $status,
                        retryable: codes!(@retryable $retry),
                        effect: codes!(@effect $retry),
                        title: $title,
                    },)+
                }
            }
        }
    };
    (@retryable final) => { false };
    (@retryable retry) => { true };
    (@retryable soon) => { true };
    (@retryable broken) => { false };
    (@effect final) => { Effect::None };
    (@effect retry) => { Effect::None };
    (@effect soon) => { Effect::None };
    (@effect broken) => { Effect::Possible };
}

codes! {
    InvalidJson = "invalid-json", 400, final, "The body is not valid JSON.";
    InvalidBody = "invalid-body", 400, final, "The body is incomplete or cannot be decompressed.";
    InvalidRequest = "invalid-request", 400, final, "The request line or a header is malformed.";
    InvalidParameter = "invalid-parameter", 400, final, "A query parameter, path segment or header is invalid or repeated.";
    UnknownParameter = "unknown-parameter", 400, final, "The query parameter does not exist.";
    InvalidTopicName = "invalid-topic-name", 400, final, "The topic name is invalid.";
    InvalidGroupName = "invalid-group-name", 400, final, "The group or queue name is invalid.";
    InvalidModuleName = "invalid-module-name", 400, final, "The module name is invalid.";
    InvalidProcessorName = "invalid-processor-name", 400, final, "The processor name is invalid.";
    InvalidPrincipalName = "invalid-principal-name", 400, final, "The name of the principal or principal group is invalid.";
    InvalidCursor = "invalid-cursor", 400, final, "The cursor is invalid.";
    SqlSyntax = "sql-syntax", 400, final, "The SQL has a syntax error.";
    Unauthenticated = "unauthenticated", 401, final, "The request's credential is missing, invalid, expired or revoked.";
    Denied = "denied", 403, final, "The request is not allowed.";
    CrossSite = "cross-site", 403, final, "Cross-site writes from web pages are not allowed.";
    InternalTopic = "internal-topic", 403, final, "Only the broker may change this topic.";
    InternalGroup = "internal-group", 403, final, "The group belongs to a processor, and only the broker may change it.";
    ProducerFenced = "producer-fenced", 403, final, "A newer epoch of the producer exists.";
    NotFound = "not-found", 404, final, "The path does not exist.";
    TopicNotFound = "topic-not-found", 404, final, "The topic does not exist.";
    PartitionNotFound = "partition-not-found", 404, final, "The partition does not exist.";
    GroupNotFound = "group-not-found", 404, final, "The group does not exist: it has no members and no committed offsets.";
    QueueNotFound = "queue-not-found", 404, final, "The queue does not exist.";
    WebhookNotFound = "webhook-not-found", 404, final, "The queue has no webhook.";
    InletNotFound = "inlet-not-found", 404, final, "The inlet (ingest endpoint) does not exist.";
    MirrorNotFound = "mirror-not-found", 404, final, "The mirror (change data capture from PostgreSQL) does not exist.";
    UnknownMember = "unknown-member", 404, final, "The member is not in the group, or has been removed from it; join again.";
    UnknownSubscription = "unknown-subscription", 404, final, "The WebSocket has no subscription with this id.";
    TransactionNotFound = "transaction-not-found", 404, final, "The transaction does not exist.";
    ModuleNotFound = "module-not-found", 404, final, "The module or its version does not exist.";
    ProcessorNotFound = "processor-not-found", 404, final, "The processor does not exist.";
    NodeNotFound = "node-not-found", 404, final, "The cluster has no node with this id.";
    PrincipalNotFound = "principal-not-found", 404, final, "The principal does not exist.";
    TokenNotFound = "token-not-found", 404, final, "The token does not exist, or was revoked.";
    WindowNotFound = "window-not-found", 404, final, "The processor's state has no entry for this key and window.";
    BackupNotFound = "backup-not-found", 404, final, "The backup does not exist, or does not contain the topic.";
    SchemaNotFound = "schema-not-found", 404, final, "The subject, its version or the schema does not exist.";
    NoRecord = "no-record", 404, final, "There is no record at this offset or with this key.";
    MethodNotAllowed = "method-not-allowed", 405, final, "The path does not support this method.";
    NotAcceptable = "not-acceptable", 406, final, "The response is not available in an accepted media type.";
    RequestTimeout = "request-timeout", 408, retry, "The request's body did not arrive in time.";
    TopicExists = "topic-exists", 409, final, "The topic already exists.";
    SubscriptionExists = "subscription-exists", 409, final, "The WebSocket already has a subscription with this id.";
    TooManySubscriptions = "too-many-subscriptions", 409, final, "The WebSocket has the maximum number of subscriptions.";
    KeysWouldMove = "keys-would-move", 409, final, "A new number of partitions would move the keys of a compacted topic.";
    KeylessRecords = "keyless-records", 409, final, "The topic has records without keys, so it cannot be compacted.";
    NotCompacted = "not-compacted", 409, final, "The topic's cleanup.policy does not contain compact.";
    DamagedRecords = "damaged-records", 409, final, "Damaged records block the partition's compaction until an operator restores them or accepts the loss.";
    PartitionRetiring = "partition-retiring", 409, final, "The partition is retiring and accepts no new records.";
    OutOfOrderSequence = "out-of-order-sequence", 409, final, "The producer's sequence number skips ahead, or belongs to a duplicate that is too old to be recognized.";
    FencedInstance = "fenced-instance", 409, final, "Another member joined with this member's instance id and replaced it.";
    IllegalGeneration = "illegal-generation", 409, final, "The member does not own the partitions, or lost them after the records were delivered.";
    GroupNotEmpty = "group-not-empty", 409, final, "The group has active members.";
    GroupFull = "group-full", 409, final, "The group has the maximum number of members.";
    InconsistentProtocol = "inconsistent-protocol", 409, final, "The members of the group use another protocol, or a queue and a consumer group would share a name.";
    QueueConflict = "queue-conflict", 409, final, "The state of the queue does not allow this change.";
    QueuesFull = "queues-full", 409, final, "The maximum number of queues or webhooks has been reached.";
    InletsFull = "inlets-full", 409, final, "The maximum number of inlets has been reached.";
    MirrorsFull = "mirrors-full", 409, final, "The maximum number of mirrors has been reached.";
    MirrorConflict = "mirror-conflict", 409, final, "The state of the mirror does not allow this change.";
    MirroredTopic = "mirrored-topic", 409, final, "The topic belongs to a mirror, and only the mirror may perform this operation.";
    MirrorTableFailed = "mirror-table-failed", 409, final, "The mirror cannot replicate this table from the database.";
    LockLost = "lock-lost", 409, final, "The receipts are no longer valid, for example because their records were delivered again.";
    TransactionEnded = "transaction-ended", 409, final, "The transaction has already ended.";
    ConcurrentTransactions = "concurrent-transactions", 409, soon, "The producer's previous transaction is still ending.";
    TransactionOpen = "transaction-open", 409, final, "The producer has an open transaction in this partition, and the records do not belong to it.";
    ModuleInUse = "module-in-use", 409, final, "The module is in use by topics or processors.";
    ModulesFull = "modules-full", 409, final, "The maximum number of modules, or of versions of this module, has been reached.";
    TrialNotPossible = "trial-not-possible", 409, final, "The version cannot be activated as a trial (canary release).";
    ModulesOff = "modules-off", 409, final, "Modules are disabled on this broker.";
    ProcessorRunning = "processor-running", 409, final, "The processor is running; pause it first.";
    ProcessorStateConflict = "processor-state-conflict", 409, final, "The change is incompatible with a processor's state; pause and reset the processor first.";
    ProcessorStateless = "processor-stateless", 409, final, "The processor has no aggregate, so it has no state.";
    ProcessorsFull = "processors-full", 409, final, "The maximum number of processors has been reached.";
    QueryChanged = "query-changed", 409, soon, "A stream, table, view or function that the push query uses was replaced, dropped or rebuilt.";
    SqlNameConflict = "sql-name-conflict", 409, final, "The name of the stream, table or function is taken, or a query still uses it.";
    IncompatibleSchema = "incompatible-schema", 409, final, "The schema is not compatible with the earlier versions of its subject.";
    NodeInUse = "node-in-use", 409, final, "The cluster still needs the node.";
    RebalanceBlocked = "rebalance-blocked", 409, final, "A rebalance cannot start while a dead or draining node has replicas.";
    LoginOff = "login-off", 409, final, "A node runs with authentication disabled (--auth=off), so principals cannot be stored.";
    StoreRequired = "store-required", 409, final, "A multi-node cluster needs --store-url for tiered storage, backups and Iceberg tables.";
    StoreUnused = "store-unused", 409, final, "The cluster has not used its object storage yet.";
    StoreTakenOver = "store-taken-over", 409, final, "Another cluster has taken over the object storage, so this cluster does not write to it.";
    StoreConflict = "store-conflict", 409, final, "The contents of object storage or the state of the cluster do not allow this change.";
    OffsetOutOfRange = "offset-out-of-range", 410, final, "The offset is before the start of the log; its record was deleted.";
    CursorGone = "cursor-gone", 410, final, "The cursor belongs to another topic or group, or to a deleted topic.";
    PreconditionFailed = "precondition-failed", 412, final, "The topic's version does not match If-Match.";
    OffsetMismatch = "offset-mismatch", 412, final, "The next offset is not the expected one.";
    BodyTooLarge = "body-too-large", 413, final, "The body is larger than the limit.";
    RecordTooLarge = "record-too-large", 413, final, "A record or batch is larger than the limit.";
    TransactionTooLarge = "transaction-too-large", 413, final, "The transaction has too many partitions or groups, or its response would be too long.";
    UnsupportedMediaType = "unsupported-media-type", 415, final, "The body's media type is not supported here.";
    UnsupportedEncoding = "unsupported-encoding", 415, final, "The body's Content-Encoding is not supported.";
    OffsetBeyondEnd = "offset-beyond-end", 416, final, "The offset is beyond the end of the partition.";
    MisdirectedRequest = "misdirected-request", 421, final, "This server does not serve the host in the Host header.";
    InvalidField = "invalid-field", 422, final, "A field of the body is missing, unknown, repeated or invalid.";
    IntegerTooLarge = "integer-too-large", 422, final, "An integer is larger than 2^53 - 1.";
    UnknownConfig = "unknown-config", 422, final, "The topic or queue setting does not exist.";
    InvalidConfig = "invalid-config", 422, final, "The value of a topic or queue setting is invalid.";
    ReservedTopicName = "reserved-topic-name", 422, final, "The name is reserved for the broker's own topics.";
    InvalidPartitionCount = "invalid-partition-count", 422, final, "The number of partitions is invalid.";
    InvalidReplicas = "invalid-replicas", 422, final, "The nodes are not a valid replica set for the partition.";
    InvalidOffset = "invalid-offset", 422, final, "An offset is outside the allowed range.";
    NoDeadLetters = "no-dead-letters", 422, final, "Dead letters cannot be stored for this topic.";
    AddressNotAllowed = "address-not-allowed", 422, final, "No entry of --webhook-allow, --webhook-reply-allow or --mirror-allow allows the URL for this use.";
    MirrorCheckFailed = "mirror-check-failed", 422, final, "The broker cannot connect to the database, or the database is not ready for a mirror.";
    InvalidRecord = "invalid-record", 422, final, "A record is invalid.";
    KeyRequired = "key-required", 422, final, "The topic is compacted, so every record needs a key.";
    RecordRejected = "record-rejected", 422, final, "The topic's validator rejected a record.";
    InvalidModule = "invalid-module", 422, final, "The file is not a valid module.";
    CompileTimeout = "compile-timeout", 422, final, "The compiler ran out of CPU time for this module. The module may be valid.";
    InvalidModuleConfig = "invalid-module-config", 422, final, "The module is of the wrong kind (world), or rejects its config.";
    InvalidBatch = "invalid-batch", 422, final, "The body is not a sequence of valid record batches.";
    IdempotencyKeyReused = "idempotency-key-reused", 422, final, "The idempotency key was already used with a different body.";
    UnknownProducer = "unknown-producer", 422, final, "The producer id and epoch were not assigned by this cluster, or not for this use.";
    TransactionalIdsFull = "transactional-ids-full", 422, final, "The maximum number of transactional ids has been reached.";
    AccessFull = "access-full", 422, final, "The maximum number of principals, groups, tokens, grants or quotas has been reached.";
    SchemaMismatch = "schema-mismatch", 422, final, "A key or value does not match its schema, or the topic does not use that schema.";
    InvalidSchema = "invalid-schema", 422, final, "The schema or one of its references is invalid, or exceeds a limit.";
    SchemaChangeRefused = "schema-change-refused", 422, final, "The subject's mode, a schema reference or a registry limit prevents the change.";
    InvalidSql = "invalid-sql", 422, final, "A statement has an unknown name or a wrong type, or is not supported.";
    SqlTooLarge = "sql-too-large", 422, final, "A statement or its result exceeds a SQL limit.";
    IncompleteResult = "incomplete-result", 422, final, "The result may be missing records or values, and CSV cannot carry that warning.";
    SuspiciousChange = "suspicious-change", 422, final, "An UPDATE or DELETE has a warning, and the request has strict_changes.";
    UpgradeRequired = "upgrade-required", 426, final, "This path is only for WebSockets.";
    QuotaExceeded = "quota-exceeded", 429, retry, "The principal has reached one of its quotas on this node.";
    StorageQuota = "storage-quota", 429, retry, "The topics with this prefix have reached their storage quota.";
    HeadersTooLarge = "headers-too-large", 431, final, "The request has too many headers, or they are too large.";
    Internal = "internal", 500, broken, "The broker hit a bug; its log has the details.";
    UnsupportedTransferEncoding = "unsupported-transfer-encoding", 501, final, "The body's Transfer-Encoding is not supported; only chunked is.";
    Starting = "starting", 503, retry, "The broker is starting.";
    ShuttingDown = "shutting-down", 503, retry, "The broker is shutting down.";
    LogFenced = "log-fenced", 503, retry, "The disk has failed, is hanging or is full: writes are rejected, but reads continue. Free space on a full disk, or restart the node after a disk failure.";
    DiskLow = "disk-low", 503, retry, "A node that holds a replica is low on disk space: records are rejected, and so are queries whose key index needs that disk.";
    Overloaded = "overloaded", 503, retry, "Too many requests are waiting.";
    ModuleFailed = "module-failed", 503, retry, "A module failed.";
    ModuleTimeout = "module-timeout", 503, retry, "A module did not finish in time and was stopped.";
    NotEnoughReplicas = "not-enough-replicas", 503, retry, "Fewer replicas are in sync than the topic requires.";
    NoLeader = "no-leader", 503, retry, "The partition has no leader, because no replica with all of its records is alive.";
    LeaderMoved = "leader-moved", 503, retry, "The leader of the partition changed during the request.";
    LeaderSettling = "leader-settling", 503, retry, "The leader has not yet established the partition's high watermark.";
    NoQuorum = "no-quorum", 503, retry, "The metadata cannot be changed or confirmed, because a majority of the voters is not responding.";
    OutOfService = "out-of-service", 503, retry, "The node has no controller, or the controller counts it as dead.";
    NodeUnreachable = "node-unreachable", 503, retry, "Another node that the request needs is not responding.";
    UpgradePending = "upgrade-pending", 503, retry, "A node runs an older version that does not support this feature.";
    InletUnavailable = "inlet-unavailable", 503, retry, "The inlet lacks its secret, or its owner lacks a permission.";
    MirrorNotReady = "mirror-not-ready", 503, retry, "The mirror has no consistent snapshot that the query can read at the moment.";
    CoordinatorLoading = "coordinator-loading", 503, retry, "The coordinator is loading; the request may have been executed.";
    PartitionUnavailable = "partition-unavailable", 503, retry, "Some of the partition's files are missing; an operator must restore them.";
    StorageFailed = "storage-failed", 503, retry, "The disk could not be read.";
    StoreUnavailable = "store-unavailable", 503, retry, "Object storage is not responding, or rejected the request.";
    StoreDamaged = "store-damaged", 503, retry, "An object in object storage is missing or damaged; an operator must restore it.";
    StoreChangeFailed = "store-change-failed", 503, retry, "The cluster cannot create a backup or modify its object storage at the moment.";
    CompactionFailed = "compaction-failed", 503, retry, "A partition could not be compacted; its log is unchanged.";
}

impl ErrorCode {
    /// The code as a string.
    pub fn as_str(self) -> &'static str {
        self.rule().text
    }

    /// The HTTP status.
    pub fn status(self) -> u16 {
        self.rule().status
    }

    /// Whether the same request may succeed later.
    pub fn retryable(self) -> bool {
        self.rule().retryable
    }

    /// The meaning as a sentence.
    pub fn title(self) -> &'static str {
        self.rule().title
    }

    /// The usual effect of a request that fails with this code. A problem can override it.
    pub(crate) fn usual_effect(self) -> Effect {
        self.rule().effect
    }
}

impl std::fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn codes_are_distinct_kebab_case_and_equal_to_those_of_serde() {
        let texts: BTreeSet<_> = ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
        assert_eq!(texts.len(), ErrorCode::ALL.len());
        for code in ErrorCode::ALL {
            let text = code.as_str();
            assert!(text.chars().all(|c| c.is_ascii_lowercase() || c == '-'), "{text}");
            assert_eq!(serde_json::to_value(code).expect("a string"), text);
            assert!((400..600).contains(&code.status()), "{text}");
        }
        assert!(ErrorCode::ALL.is_sorted_by_key(|code| code.status()));
    }

    #[test]
    fn only_retryable_codes_have_a_status_that_suggests_a_retry() {
        for code in ErrorCode::ALL {
            // The only conflicts that end by themselves.
            let passes = matches!(code, ErrorCode::ConcurrentTransactions | ErrorCode::QueryChanged);
            assert_eq!(code.retryable(), passes || matches!(code.status(), 408 | 429 | 503 | 504), "{code}");
        }
    }
}
