//! The features that a cluster uses only when all its nodes know them. Not here: the levels of a cluster's nodes
//! (`levada_replication::Nodes`).
//!
//! A feature is something that older nodes cannot read, or would compute in another way: a command, a stored field, a
//! peer call or a form of records. It has the level of the release that added it. The numbers between these levels were
//! never released.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::NodeId;

/// The level of this version. All features until the next release share it.
pub const FEATURE_LEVEL: u32 = 19;

macro_rules! features {
    ($($name:ident = $level:literal, $wording:literal;)*) => {
        /// Something that nodes below its level do not know.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $(#[doc = concat!("From level ", $level, " on: ", $wording, ".")] $name,)*
        }

        impl Feature {
            /// The lowest level that has it.
            #[must_use]
            pub const fn level(self) -> u32 {
                match self {
                    $(Self::$name => $level,)*
                }
            }

            /// The end of the sentence "The node does not know …".
            pub const fn wording(self) -> &'static str {
                match self {
                    $(Self::$name => $wording,)*
                }
            }
        }

        $(const _: () = assert!(Feature::$name.level() <= FEATURE_LEVEL);)*
    };
}

features! {
    FinalLeaders = 2, "final leaders and the starts of their epochs";

    Logins = 8, "authentication, quotas and the keys of nodes";
    Audit = 8, "audit entries";
    Sql = 8, "declarations and persistent queries of SQL";
    KeyAndTimeOptions = 8, "units of time, offsets of windows, and these forms of keys";
    HeldStreamTime = 8, "held stream time";
    Findings = 8, "reports of unused records";
    ReservedParticipants = 8, "reserved participants of transactions";
    ObjectStore = 8, "object storage";
    Rebalances = 8, "rebalances of the cluster";
    NamedListeners = 8, "named Kafka listeners";
    NodeReports = 8, "reports of disks, rates and readers";
    GroupPages = 8, "lists of groups in pages";
    GroupSettings = 8, "settings of groups";
    SkippedAssignments = 8, "skipped assignments (KIP-814)";
    LargeZstdWindows = 8, "the windows of zstd levels above 19";
    FixedProducerEpochs = 8, "producers whose epoch never changes";

    Schemas = 14, "the schema registry, its formats, and the settings `schema.*`";
    Queues = 14, "queues";
    Webhooks = 14, "webhooks";
    StatefulModules = 14, "stateful modules";
    Trials = 14, "trials of modules";
    SourceOptions = 14, "a source's own name, group and timestamp";
    RowOptions = 14, "the timestamp of a sink's row, and decoded payloads";
    Relations = 14, "inner queries, ranks, OVER and joins of windows";
    SqlSpellings = 14, "the spellings of other SQL dialects";
    SqlFunctions = 14, "one of these SQL functions, or its arguments";
    SqlConversions = 14, "one of these conversions between SQL types";
    SqlIntervals = 14, "intervals and the arithmetic of times";
    ExactSums = 14, "exact sums";
    LargeGroups = 14, "the entries of large groups";
    CommittedCounts = 14, "counts in the positions of processors";
    PendingRows = 14, "stream time that waits for the pending rows of writers";
    StoreHealth = 14, "checks and repairs of the object store";
    StateInBackups = 14, "the state of processors in backups";
    TopicRestore = 14, "the restore of one topic";
    TableColumnForms = 14, "these forms in the setting `iceberg.columns`";

    Views = 15, "views";
    SelectedColumnOrder = 15, "key columns in the order of their SELECT";
    SqlDialectFunctions = 15, "`DATE_FORMAT`, `PROCTIME`, `SPLIT_INDEX` and `TO_CHAR`";
    SqlDefaultWords = 15, "ALL and RESPECT NULLS in a call";
    TimesInJsonArrays = 15, "the search for a time in an array of JSON";
    ConnectTypes = 15, "the logical types of Kafka Connect";
    WireFormat = 15, "the setting `wire.format`";
    RevisedSchemas = 15, "Confluent's message indexes, and partly checked JSON Schemas";
    LooseAvroTypes = 15, "a type that is defined twice, or used before its definition";
    LooseProtobuf = 15, "an option, an import or a name that only Confluent's rules allow";
    RegistryConfigs = 15, "the configs `normalize` and `validateNewSchemas`";
    ModuleTimeLimits = 15, "time limits of modules";
    NamedModuleReports = 15, "logs and statistics by the name of a module";
    Rules = 15, "rules from a topic";
    StatefulOptions = 15, "the options `sorted`, `shared_time` and `state_bytes_max`";
    WorkOwners = 15, "owners of queues, tables and reads";
    QueueScopes = 15, "a queue's new records apart from its retries";
    WebhookHeaders = 15, "a webhook's own Content-Type or User-Agent";
    WebhookReplies = 15, "replies of webhooks";
    PageTickets = 15, "tickets with a subject, queries or writes";
    QueryReports = 15, "reports of running queries";
    ReusedOffsets = 15, "the epoch from which an unclean election uses offsets again";
    UnsyncedRolls = 15, "logs that roll without an fsync";

    NodeProducers = 16, "appends that a node repeats after a failover";
    TransactionElections = 16, "unclean elections in the state of a transaction";
    RejectedWrites = 16, "the causes of rejected writes";
    SqlSeries = 16, "`GENERATE_ARRAY` and `GENERATE_SERIES`";
    SqlClauses = 16, "`GENERATE_SERIES` or UNNEST in FROM, DISTINCT ON, a computed LIMIT, or EXPLODE over a table";
    UnevaluatedKeywords = 16, "the check of `unevaluatedProperties` and `unevaluatedItems` in JSON Schemas";
    BacktrackingConfigs = 16, "a pattern with backtracking in the schema of a module's config";
    Scripts = 16, "scripts";
    SqlStandardForms = 16, "`[]` after a type, NOT ENFORCED, or `FLOOR(time TO unit)`";
    LooseDefinitions = 16, "an entry of `$defs` that is not a schema";
    ConnectSinks = 16, "the property `CONNECT_TYPES`";
    ResultFlaws = 16, "the flaws that a change has left in results";
    ReplyStatuses = 16, "replies with another status than 2xx";
    ModuleRecords = 16, "modules for version 0.2.0 of the contract";
    TransformOutputs = 16, "`outputs` and `records_max` of a transform";
    GroupAssignors = 16, "the setting `consumer.assignor`";
    PartitionerReports = 16, "reports of the records that a partitioner has not placed";
    DeletedVersions = 16, "the deletion of one version of a module";
    OperatorOptions = 16, "`shared_time` and `state_bytes_max` without a stateful module";
    SqlModuleCalls = 16, "calls of modules under a condition, and several calls of an aggregator module";
    LiveTickets = 16, "LIVE and memberships in tickets";
    PageTimes = 16, "the limit on the event times that pages write";
    ProcessorLimit = 16, "another limit of processors than 200";
    DeferredPositions = 16, "reports of tasks that leave their positions deferred";
    Inlets = 16, "inlets";
    OwnerGroups = 16, "the remembered groups of owners";
    SharedLoginCodes = 16, "login links that work at every node";
    HeldUpgrades = 16, "upgrades that wait for the operator";
    Rebuilds = 16, "rebuilds of persistent queries";
    OmittedKeys = 16, "the keys of the records that a result lacks";

    SourceStarts = 17, "the offsets from which a result has read its sources";
    AcceptedErrors = 17, "ACCEPT ERRORS";
    RebuiltProcessors = 17, "rebuilds of processors without a query";
    SqlQualifiedTimes = 17, "a qualified column in the function of a window";
    ProjectNames = 17, "projects with a name";
    RedriveFlaws = 17, "the flaw of results that count a redriven record twice";
    QueueRedrives = 17, "the return of a dead letter to its queue alone";
    InletLetters = 17, "dead letters that name their inlet";
    ClockComparisons = 17, "the comparison of clocks";
    InletContext = 17, "the preset svix and the option keep_members of inlets";
    InletHealth = 17, "the health of inlets in their list";
    Updates = 17, "UPDATE, and DELETE with any condition";
    MaterializedViews = 17, "materialized views";
    CurrentRows = 17, "joins with the current rows of a table";
    FunctionPlaces = 17, "functions of modules around aggregates, in UNNEST and in the keys of joins";
    SqlTimeNumbers = 17, "numbers as times in lists, rows and dates";
    CompressedTickets = 17, "tickets with compressed queries";
    SqlSha256 = 17, "SHA256";
    SqlSizedTypes = 17, "INT64 and FLOAT64";
    AssignorVersions = 17, "groups that follow the active version of their assignor";
    Mirrors = 17, "mirrors";
    SqlPostgres = 17, "these operators, casts and functions of PostgreSQL";

    PinnedAggregates = 18, "aggregates over tables that keep the version of their module";
    FailedRows = 18, "the rows that an aggregate over a table has failed to add";
    RestorePauses = 18, "the difference between a restore's pause and a user's pause";
    WarningCodes = 18, "the codes of stored warnings";
    AcceptedWarnings = 18, "ACCEPT WARNINGS";
    Removals = 18, "which records compaction has removed";
    RowStarts = 18, "tables that get all their rows again after a change of their definition";
    RebuiltRows = 18, "how many rows a rebuild has added, changed and removed";
    RefusedTimestamps = 18, "the timestamps of refused records in their dead letters";
    MirrorMigrations = 18, "the migrations of mirrored tables";
    BrokenLinks = 18, "the broken links between nodes";
    CopyChecks = 18, "the check whether a node runs elsewhere";
    ClassicAssignors = 18, "assignor modules for groups of the classic protocol";
    SqlJsonValues = 18, "PARSE_JSON, JSONB_CONCAT, CONCAT_VALUES and WARN_IF";
    SqlPostgresForms = 18, "joins in parentheses, and these literals and calls of PostgreSQL";
    SinkFormats = 18, "the format of a sink";
    PackedLists = 18, "packed lists after IN";
    UncommittedLag = 18, "the lag of groups in partitions without a committed offset";
    TypeImports = 18, "modules that import types, as those of componentize-py 0.26 do";
}

/// The level of a node's version, or of a cluster. It has no order, so that code must name the feature that it needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(u32);

/// What a compiled text needs. It keeps only the feature with the highest level, because a node with that one has the
/// others too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Needs(Option<Feature>);

/// A node does not know a feature of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error(
    "node {node} runs an older version, which does not know {}; upgrade all nodes first (with --hold-upgrade, a node counts \
     as older until `levada cluster finalize`)",
    .feature.unwrap_or("this feature")
)]
#[serde(transparent)]
pub struct OlderNode {
    /// The first such node.
    pub node: NodeId,
    /// The feature; `None` in an error from another node. Nodes do not send it, because the receiver may not know it.
    #[serde(skip)]
    pub feature: Option<&'static str>,
}

impl FeatureLevel {
    /// The level with this number.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Whether a node of this level knows the feature.
    pub const fn has(self, feature: Feature) -> bool {
        self.0 >= feature.level()
    }

    /// Whether a node of this level knows all features of this release.
    pub const fn is_upgraded(self) -> bool {
        self.0 >= FEATURE_LEVEL
    }

    /// Returns the level as a number, to show it to operators and to compare two nodes.
    pub const fn number(self) -> u32 {
        self.0
    }
}

impl Needs {
    pub fn add(&mut self, feature: Feature) {
        if self.0.is_none_or(|newest| newest.level() < feature.level()) {
            self.0 = Some(feature);
        }
    }

    /// Adds what a part needs.
    pub fn merge(&mut self, part: Self) {
        if let Some(feature) = part.0 {
            self.add(feature);
        }
    }

    /// The first of the features with the highest level.
    pub fn newest(self) -> Option<Feature> {
        self.0
    }
}

impl FromIterator<Self> for Needs {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        let mut all = Self::default();
        parts.into_iter().for_each(|part| all.merge(part));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_its_feature_and_is_sent_as_only_its_node() {
        let error = OlderNode { node: NodeId(2), feature: Some("views") };
        let text = "node 2 runs an older version, which does not know views; upgrade all nodes first (with --hold-upgrade, \
                    a node counts as older until `levada cluster finalize`)";
        assert_eq!(error.to_string(), text);
        assert_eq!(serde_json::to_string(&error).expect("JSON"), "2");
        let received: OlderNode = serde_json::from_str("2").expect("a node");
        assert_eq!(received.to_string(), text.replace("views", "this feature"));
    }

    #[test]
    fn needs_keep_the_highest_level_in_any_order() {
        let mut needs = Needs::default();
        for feature in [Feature::Sql, Feature::Views, Feature::Queues] {
            needs.add(feature);
        }
        let together: Needs = [needs, Needs::default()].into_iter().collect();
        assert_eq!(together.newest(), Some(Feature::Views));
    }
}
