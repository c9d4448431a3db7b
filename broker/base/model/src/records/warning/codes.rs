//! The codes of warnings, each with its consequence for the rows. CSV output, rebuilds, `UPDATE`, tickets, views and
//! `ACCEPT WARNINGS` all ask this table. The manual's page of warnings is generated from it.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// What a warning means for the rows of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consequence {
    /// Rows, or the effect of some records on them, may be missing.
    Missing,
    Wrong,
    Repeated,
    /// The rows are what the statement asks for.
    Advice,
}

/// Where the cause of a warning is, which decides how the warning ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WarningKind {
    /// The query could not read or compute some records. A user can accept that.
    RecordError,
    /// Something else has happened to past records or rows. A user can accept that.
    PastEvent,
    /// The cause is in the text of the query, so only another text ends the warning.
    Definition,
    /// The cause is a present condition, and the warning ends with it.
    Condition,
}

macro_rules! codes {
    ($($name:ident = $text:literal, $consequence:ident, $kind:ident, $meaning:literal;)*) => {
        /// The stable code of a [`Warning`](super::Warning). Codes are released and stored: never rename one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum WarningCode {
            $(#[doc = $meaning] $name,)*
        }

        impl WarningCode {
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }

            pub const fn consequence(self) -> Consequence {
                match self {
                    $(Self::$name => Consequence::$consequence,)*
                }
            }

            pub const fn kind(self) -> WarningKind {
                match self {
                    $(Self::$name => WarningKind::$kind,)*
                }
            }

            /// The explanation in the manual.
            pub const fn meaning(self) -> &'static str {
                match self {
                    $(Self::$name => $meaning,)*
                }
            }
        }
    };
}

codes! {
    // The first five codes also sum up the records of earlier definitions, in a format that older nodes read.
    Late = "late", Missing, PastEvent, "Records arrived after their window had closed.";
    Skipped = "skipped", Missing, RecordError, "Records lack something that the query needs, such as a time or a key.";
    Failed = "failed", Missing, RecordError, "Records have failed, and `ON_ERROR` has skipped them.";
    Lost = "lost", Missing, PastEvent, "Retention or damage removed records before the query could read them.";
    Misread = "misread", Wrong, PastEvent,
        "A value was used, but probably means something else, such as a time in seconds that is read as milliseconds.";

    DeadLettered = "dead-lettered", Missing, RecordError, "Records have failed, and are in the dead-letter topic.";
    ModuleFailed = "module-failed", Missing, RecordError,
        "A module has failed on records of a one-time, push or live query.";
    NullValue = "null-value", Wrong, RecordError, "A column or an expression could not be computed, and is NULL.";
    NullGroup = "null-group", Missing, RecordError, "Rows were skipped, because a column of `GROUP BY` is NULL.";
    RenamedField = "renamed-field", Wrong, RecordError,
        "A column is NULL in records whose schema seems to have another name for its field.";
    TombstonesSkipped = "tombstones-skipped", Advice, PastEvent, "A stream or an aggregate has ignored tombstones.";
    FieldMissing = "field-missing", Advice, PastEvent,
        "A built-in step or aggregate of a processor does not find its field. The name may be misspelled.";
    HistoryCompacted = "history-compacted", Wrong, PastEvent,
        "A stream has looked up rows of a time for which compaction may have removed them from the table.";
    TombstonesExpired = "tombstones-expired", Missing, PastEvent,
        "Tombstones of a table expired before a stored query read them, so the result may still have deleted rows.";
    OutOfOrder = "out-of-order", Wrong, PastEvent,
        "An aggregate that depends on order got records out of order, from a stream that several tasks write.";
    Unsorted = "unsorted", Advice, PastEvent, "A stateful module got records out of order, although it wants them sorted.";

    DefaultRetention = "default-retention", Missing, PastEvent,
        "The topic of a table has deleted rows by a retention that nobody has chosen for that topic.";
    UncleanElection = "unclean-election", Wrong, PastEvent,
        "An unclean election has removed records that the result has used.";
    Restored = "restored", Wrong, PastEvent, "The result does not fit its sources since a restore.";
    Redriven = "redriven", Repeated, PastEvent, "A source has both a record and the copy that a redrive has stored.";
    DoubledRows = "doubled-rows", Repeated, PastEvent, "The records of a source were processed twice.";
    OldKeys = "old-keys", Wrong, PastEvent, "A table was computed again, and its earlier keys were not deleted.";
    MixedDefinitions = "mixed-definitions", Wrong, PastEvent,
        "A query was replaced, and the rows of its earlier definition have stayed.";
    MissingColumn = "missing-column", Wrong, PastEvent, "The rows of an earlier definition lack a column.";
    IncompleteSource = "incomplete-source", Missing, PastEvent, "The query began after the first records of a source.";
    TopicRecreated = "topic-recreated", Missing, PastEvent, "The topic of the result was deleted and created again.";
    SourceChanged = "source-changed", Wrong, PastEvent,
        "A source was replaced, or has lost or changed a column that the query reads.";
    RebuiltLookup = "rebuilt-lookup", Wrong, PastEvent,
        "A stream has looked up rows in a table whose history a rebuild, a replacement or a migration has changed.";
    MirrorLookup = "mirror-lookup", Wrong, PastEvent, "A stream has looked up rows in a table that was mirrored then.";

    DoubtfulQuery = "doubtful-query", Wrong, Definition,
        "The stored query can give other rows than the same text as a one-time query.";
    UpdatesCounted = "updates-counted", Repeated, Definition,
        "An aggregate takes each update of an earlier aggregate for a new record.";
    Advice = "advice", Advice, Definition,
        "The statement is valid, but may not be what you meant, or leaves something for you to do.";

    WriterBehind = "writer-behind", Missing, Condition,
        "A processor that writes a source is stopped or behind, or an open transaction hides records.";
    Rebuilding = "rebuilding", Missing, Condition, "The result is being rebuilt.";
    StaleView = "stale-view", Missing, Condition, "A materialized view is paused, or its next version has failed.";
    MirrorBehind = "mirror-behind", Missing, Condition, "A mirror lacks the latest commits of its database.";
    MirrorIncomplete = "mirror-incomplete", Missing, Condition,
        "A mirrored table lacks rows or values, or may have half of a transaction.";
    SplitKey = "split-key", Wrong, Condition, "A table has the same key in two partitions.";
    CountsUnavailable = "counts-unavailable", Missing, Condition,
        "The node that knows the warnings of the result does not answer.";
    ProcessorWaiting = "processor-waiting", Advice, Condition,
        "A processor waits, such as for memory, for a node, or for a partition whose times are behind.";
    Incomplete = "incomplete", Missing, Condition,
        "The bearer of a ticket gets this code in place of any warning that is more than advice.";

    Unknown = "unknown", Wrong, PastEvent, "Another release has written the warning.";
}

impl WarningCode {
    /// Whether the rows may differ from those that the query asks for.
    pub fn affects_rows(self) -> bool {
        self.consequence() != Consequence::Advice
    }

    /// Whether `ACCEPT WARNINGS` ends the warning.
    pub fn can_be_accepted(self) -> bool {
        match self.kind() {
            WarningKind::RecordError | WarningKind::PastEvent => true,
            WarningKind::Definition | WarningKind::Condition => false,
        }
    }

    /// Whether a query has left out records that it has read, or their values.
    pub fn drops_input(self) -> bool {
        match self.kind() {
            WarningKind::RecordError => true,
            WarningKind::PastEvent => self.consequence() == Consequence::Missing,
            WarningKind::Definition | WarningKind::Condition => false,
        }
    }
}

impl Serialize for WarningCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for WarningCode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Ok(Self::ALL.iter().copied().find(|code| code.as_str() == text).unwrap_or(Self::Unknown))
    }
}
