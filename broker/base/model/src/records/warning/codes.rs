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
    // The first five codes also sum up the records of earlier definitions.
    Late = "late", Missing, PastEvent, "Records arrived after their window had closed, or after a join had discarded their version of a table's row.";
    Skipped = "skipped", Missing, RecordError, "Records were skipped because they lack something that the query needs, such as a timestamp or a key.";
    Failed = "failed", Missing, RecordError, "Records failed, and were skipped as `ON_ERROR` specifies.";
    Lost = "lost", Missing, PastEvent, "Retention or damage removed records before the query could read them.";
    Misread = "misread", Wrong, PastEvent,
        "A value was probably misinterpreted, such as a time in seconds that was read as milliseconds.";

    DeadLettered = "dead-lettered", Missing, RecordError, "Records failed, and were sent to the dead-letter topic.";
    ModuleFailed = "module-failed", Missing, RecordError,
        "A module failed on some records in a one-time, push or live query.";
    NullValue = "null-value", Wrong, RecordError, "A column or an expression could not be computed, and is NULL.";
    ListTooLong = "list-too-long", Wrong, RecordError,
        "An aggregate such as `ARRAY_AGG` has exceeded its size limit, and is NULL. The other columns are complete.";
    NullGroup = "null-group", Missing, RecordError,
        "A query from before 0.5.0 skips the rows in which a `GROUP BY` column is NULL, until it is rebuilt.";
    RenamedField = "renamed-field", Wrong, RecordError,
        "A column is NULL in some records, because their schema appears to have renamed its field.";
    TombstonesSkipped = "tombstones-skipped", Advice, PastEvent, "A stream or an aggregate has ignored tombstones.";
    FieldMissing = "field-missing", Advice, PastEvent,
        "A processor's built-in step or aggregate cannot find its field. The name may be misspelled.";
    OutOfOrder = "out-of-order", Wrong, PastEvent,
        "An order-dependent aggregate received records out of order from a stream that several tasks write.";
    Unsorted = "unsorted", Advice, PastEvent, "A stateful module that asks for sorted input received records out of order.";

    UncleanElection = "unclean-election", Wrong, PastEvent,
        "An unclean election removed records from which the result was computed.";
    Restored = "restored", Wrong, PastEvent, "A restore from a backup has left the result inconsistent with its sources.";
    Redriven = "redriven", Repeated, PastEvent, "A source contains both a record and the copy that a redrive wrote.";
    DoubledRows = "doubled-rows", Repeated, PastEvent, "The records of a source were processed twice.";
    OldKeys = "old-keys", Wrong, PastEvent, "A table was recomputed, and may still contain stale keys.";
    MixedDefinitions = "mixed-definitions", Wrong, PastEvent,
        "A query was replaced, and its result still contains rows from the earlier definition.";
    MissingColumn = "missing-column", Wrong, PastEvent, "Rows written by an earlier definition of the query lack a column.";
    IncompleteSource = "incomplete-source", Missing, PastEvent, "The result was computed without some records of a source, such as its earliest ones.";
    TopicRecreated = "topic-recreated", Missing, PastEvent, "The result's topic was deleted and recreated.";
    SourceChanged = "source-changed", Wrong, PastEvent,
        "A source was replaced, or a column that the query reads was removed or changed.";
    RebuiltLookup = "rebuilt-lookup", Wrong, PastEvent,
        "A stream-table join looked up rows in a table whose history was changed by a rebuild, replacement or migration.";
    EarlierRelease = "earlier-release", Wrong, PastEvent, "An earlier release computed the result, and may have got some of its rows wrong.";

    DoubtfulQuery = "doubtful-query", Wrong, Definition,
        "The stored result can differ from the result of the same `SELECT` run as a one-time query.";
    UpdatesCounted = "updates-counted", Repeated, Definition,
        "An aggregate from before 0.5.0 counts each update from an upstream aggregate as a new record.";
    MixedFormats = "mixed-formats", Advice, Definition,
        "A processor without `sink.format` has written some records with a schema and others as JSON to the same topic.";
    Advice = "advice", Advice, Definition,
        "The statement is valid, but may not do what you intended, or needs a further step from you.";

    WriterBehind = "writer-behind", Missing, Condition,
        "An upstream processor is stopped or lagging, or an open transaction is holding back records.";
    Rebuilding = "rebuilding", Missing, Condition, "The result is being rebuilt.";
    StaleView = "stale-view", Missing, Condition, "A materialized view is paused, or its next version has failed.";
    MirrorBehind = "mirror-behind", Missing, Condition, "A mirror has not yet applied the latest commits of its database.";
    MirrorIncomplete = "mirror-incomplete", Missing, Condition,
        "A mirrored table is missing rows or values, or may contain only part of a transaction.";
    SplitKey = "split-key", Wrong, Condition, "A table has the same key in two partitions, or in two spellings.";
    CountsUnavailable = "counts-unavailable", Missing, Condition,
        "The node that tracks the result's warnings is not responding.";
    ProcessorWaiting = "processor-waiting", Advice, Condition,
        "A processor is waiting, for example for memory, for a node, or for a partition whose event time is behind.";
    Incomplete = "incomplete", Missing, Condition,
        "The bearer of a ticket receives this code in place of any warning that affects the rows.";

    Unknown = "unknown", Wrong, PastEvent, "The warning was written by another release, and this release does not know its code.";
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
        // 0.4.0 has stored these codes in the counts of its tasks.
        if matches!(&*text, "history-compacted" | "tombstones-expired") {
            return Ok(Self::EarlierRelease);
        }
        Ok(Self::ALL.iter().copied().find(|code| code.as_str() == text).unwrap_or(Self::Unknown))
    }
}
