//! What changes of persistent queries, and redrives, have left wrong in results. A flaw belongs to the topic, because
//! the rows outlive their query. Not here: which change leaves which flaw, and who is warned (`levada_processors`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::ops::AddAssign;
use std::sync::Arc;

use levada_model::{CollectTree, Offset, PartitionIndex, ProcessorName, TopicId, TopicName, WarningCode};
use serde::{Deserialize, Serialize};

use crate::{AcceptedWarnings, Applied, Command, Image};

/// The history of a topic that persistent queries write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResultImage {
    /// How its rows differ from those that its queries would compute now.
    pub flaws: BTreeSet<Flaw>,
    /// The sources of its deleted queries. A new query that reads one of them repeats their rows.
    pub ended_sources: BTreeSet<TopicId>,
    /// The result's queries that were planned with an earlier definition of a view, a declaration or a function.
    pub outdated: BTreeSet<ProcessorName>,
    /// The number of its rebuilds.
    pub rebuilds: u64,
    /// For each partition, the offset after the rows that a rebuild has replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_ends: Vec<(PartitionIndex, Offset)>,
    /// Whether a redrive has given it a record that it lacked. A rebuild reads both copies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_redriven: bool,
    /// For each partition, an offset after all records that a redrive has stored again. This topic need not be a
    /// result.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeated_ends: Vec<(PartitionIndex, Offset)>,
    /// For each partition of a table, the offset from which all rows were written again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub row_starts: Vec<(PartitionIndex, Offset)>,
    /// Whether its materialized view has yet to write all rows again, and to set `row_starts`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_rewrite: bool,
    /// Whether a table got the rows of another definition as ordinary updates, so that its history has earlier ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_old_rows: bool,
    /// What the last rebuild has done to the rows of a table. Stored from feature level 18 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuilt_rows: Option<RowChanges>,
    /// Where its queries began, by the name of the source. A query from before feature level 17 has no entries.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub source_starts: BTreeMap<TopicName, SourceStart>,
    /// What its last `ACCEPT WARNINGS` has acknowledged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted: Option<AcceptedWarnings>,
}

/// How the rows of a table differ from those before a rebuild.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RowChanges {
    pub added: u64,
    pub changed: u64,
    pub removed: u64,
}

/// What a source had when a query began to read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceStart {
    /// The topic that had the name.
    pub topic: TopicId,
    /// The log starts that were above 0.
    pub offsets: Vec<(PartitionIndex, Offset)>,
}

/// One way in which a result can be wrong. It is printed as its cause.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Flaw {
    /// Records of a source were processed twice.
    DoubledRows,
    /// A table was computed again, without tombstones for its earlier keys.
    OldKeys,
    /// A query was replaced, and its earlier rows have stayed.
    #[serde(rename = "mixed_texts")]
    MixedDefinitions,
    /// Earlier rows lack this column. Only one column is named, so that the flaw stays small.
    MissingColumn(String),
    /// The result was computed without some records of its sources.
    LacksRecords,
    /// A source has both a record and the copy that a redrive has stored.
    CountedTwice,
    /// The result's topic was deleted and created again while its query existed.
    NewTopic,
    /// A stream has looked up rows in a mirrored table, and the mirror or a query between them has ended.
    MirrorLookUps,
    /// A table that it is computed from has got the rows of another definition, and ordinary updates do not correct its
    /// rows.
    ReplacedSource,
}

/// A change of a [`ResultImage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ResultUpdate {
    /// The result has this flaw from now on.
    Add(Flaw),
    /// The result no longer has this flaw.
    Remove(Flaw),
    /// A user wants to keep the rows of earlier definitions.
    AcceptMixed,
    /// A user accepts all warnings about the past. The flaws of the result end.
    Accept(Box<AcceptedWarnings>),
    /// A query begins to read these sources. A source that has an entry keeps it.
    Began(BTreeMap<TopicName, SourceStart>),
    /// A query with these sources was deleted.
    QueryEnded(Vec<TopicId>),
    /// A definition that this query uses was replaced.
    Outdated(ProcessorName),
    /// This query no longer uses an earlier definition.
    Current(ProcessorName),
    /// Sets [`ResultImage::has_redriven`].
    Redriven,
    /// Sets [`ResultImage::repeated_ends`].
    Repeated(Vec<(PartitionIndex, Offset)>),
    /// Sets [`ResultImage::awaits_rewrite`].
    Rewrite,
    /// Sets [`ResultImage::has_old_rows`].
    OldRows,
    /// A mirror or a materialized view has written all rows again from these offsets on.
    RowsFrom(Vec<(PartitionIndex, Offset)>),
    /// A rebuild has replaced all rows.
    Rebuilt {
        /// Whether the result has lost rows.
        lacks_records: bool,
    },
}

impl Command {
    /// This command and its updates of results, as one change.
    #[must_use]
    pub fn with_result_updates(self, updates: impl IntoIterator<Item = Self>) -> Self {
        let mut updates = updates.into_iter().peekable();
        if updates.peek().is_none() { self } else { Self::All(std::iter::once(self).chain(updates).collect()) }
    }
}

impl AddAssign for RowChanges {
    fn add_assign(&mut self, other: Self) {
        self.added += other.added;
        self.changed += other.changed;
        self.removed += other.removed;
    }
}

impl SourceStart {
    /// The log start of a partition at that time.
    pub fn offset(&self, partition: PartitionIndex) -> Offset {
        offset_in(&self.offsets, partition)
    }
}

impl Flaw {
    /// The cause and the remedy of [`Self::MirrorLookUps`], which also hold while the mirror exists.
    pub const MIRROR_ADVICE: &str = "before 0.5.0, a stream did not wait for the mirror in which it looks up rows, so a \
        record may have an older row or none: REBUILD the result after the upgrade";

    /// Whether its cause is in the sources, so that a rebuild of the result does not remove it.
    pub fn is_of_sources(&self) -> bool {
        matches!(self, Self::LacksRecords | Self::CountedTwice)
    }

    /// Whether each row is right for the definition that has made it.
    pub fn is_mixture(&self) -> bool {
        matches!(self, Self::MixedDefinitions | Self::MissingColumn(_))
    }

    pub fn code(&self) -> WarningCode {
        match self {
            Self::DoubledRows => WarningCode::DoubledRows,
            Self::OldKeys => WarningCode::OldKeys,
            Self::MixedDefinitions => WarningCode::MixedDefinitions,
            Self::MissingColumn(_) => WarningCode::MissingColumn,
            Self::LacksRecords => WarningCode::IncompleteSource,
            Self::CountedTwice => WarningCode::Redriven,
            Self::NewTopic => WarningCode::TopicRecreated,
            Self::MirrorLookUps => WarningCode::EarlierRelease,
            Self::ReplacedSource => WarningCode::SourceChanged,
        }
    }

    /// Describes the flaw's effect on a result, as the words after the result's name.
    pub fn effect(&self) -> &'static str {
        match self {
            Self::DoubledRows => "has doubled rows",
            Self::OldKeys => "may have old keys",
            Self::MixedDefinitions => "has rows of two definitions of its query",
            Self::MissingColumn(_) => "has rows without a column",
            Self::LacksRecords | Self::NewTopic => "lacks records",
            Self::CountedTwice => "may count records twice",
            Self::MirrorLookUps | Self::ReplacedSource => "may be wrong",
        }
    }

    /// The cause, and the remedy for the stream or table of this name.
    pub fn advice(&self, result: &TopicName) -> String {
        if *self == Self::MirrorLookUps {
            return self.to_string();
        }
        if *self == Self::CountedTwice {
            return format!("{self}; to accept that, run levada dlq accept {result}");
        }
        if *self == Self::LacksRecords {
            return format!(
                "{self}; REBUILD {result} computes it again, after a REBUILD of each stored source that has lost records; \
                 to end this warning without them, add ACCEPT LOSS OF {result}"
            );
        }
        format!("{self}; REBUILD {result} computes it again")
    }
}

impl Display for Flaw {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::DoubledRows => f.write_str("records are processed again, and count twice in totals"),
            Self::OldKeys => f.write_str("its query begins again, and deletes no earlier row"),
            Self::MixedDefinitions => {
                f.write_str("its query or processor was replaced, and the rows of the earlier definition stay")
            }
            Self::MissingColumn(name) => write!(f, "the column {name} is NULL in the rows of an earlier definition"),
            Self::LacksRecords => {
                f.write_str("its query begins after the first records of a source, which are deleted or skipped")
            }
            Self::NewTopic => f.write_str("its topic was deleted, and its query does not write the earlier rows again"),
            Self::CountedTwice => f.write_str(
                "a redrive has stored them in its source a second time, and a rebuild reads both copies too",
            ),
            Self::MirrorLookUps => f.write_str(Self::MIRROR_ADVICE),
            Self::ReplacedSource => f.write_str("a table or view that it is computed from was replaced or rebuilt, and it keeps what it has computed from the earlier rows"),
        }
    }
}

impl Image {
    /// The flaws that have arisen in a topic, without those of the results from which it is made. A materialized
    /// view has none, because each version replaces all earlier rows.
    pub fn flaws_of<'a>(&'a self, topic: &TopicName) -> impl Iterator<Item = &'a Flaw> + use<'a> {
        let flawed = self
            .results
            .get(topic)
            .filter(|result| !result.flaws.is_empty() && !self.writers_of(topic).any(|writer| self.is_view(writer)));
        flawed.into_iter().flat_map(|result| &result.flaws)
    }

    /// The command that follows the creation of a topic, if a query has written an earlier topic of this name.
    pub fn update_for_new_topic(&self, topic: &TopicName) -> Option<Command> {
        let update = ResultUpdate::Add(Flaw::NewTopic);
        let has_query = self.writers_of(topic).any(|writer| self.query_of(writer).is_some());
        has_query.then(|| Command::MarkResult { topic: topic.clone(), update })
    }

    /// The commands that go with the deletion of a topic. A query from before feature level 17 has not noted which
    /// topic it reads, so its rebuild could not tell a later topic of this name from it.
    pub fn updates_for_deleted_topic(&self, name: &TopicName) -> Vec<Command> {
        let Some(topic) = self.topics.get(name) else { return Vec::new() };
        let start = SourceStart { topic: topic.id, offsets: Vec::new() };
        let update = ResultUpdate::Began(BTreeMap::from([(name.clone(), start)]));
        let readers = self.processors.iter().filter(|(stage, _)| {
            self.query_of(stage).is_some_and(|query| query.name() == *stage && query.topics.contains(name))
        });
        readers.map(|(_, last)| Command::MarkResult { topic: last.spec.sink.clone(), update: update.clone() }).collect()
    }

    /// The [`ResultImage::repeated_ends`] of a topic.
    pub fn repeated_ends(&self, topic: &TopicName) -> &[(PartitionIndex, Offset)] {
        self.results.get(topic).map_or(&[], |result| &result.repeated_ends)
    }

    /// Whether a query was planned with an earlier definition of a view, a declaration or a function.
    pub fn is_outdated(&self, query: &ProcessorName) -> bool {
        let result = self.processors.get(query).and_then(|last| self.results.get(&last.spec.sink));
        result.is_some_and(|result| result.outdated.contains(query))
    }

    /// Whether a materialized view has yet to write all rows of this topic again.
    pub fn awaits_rewrite(&self, topic: &TopicName) -> bool {
        self.results.get(topic).is_some_and(|result| result.awaits_rewrite)
            && self.writers_of(topic).any(|writer| self.is_view(writer))
    }

    /// The [`ResultImage::has_old_rows`] of a topic.
    pub fn has_old_rows(&self, topic: &TopicName) -> bool {
        self.results.get(topic).is_some_and(|result| result.has_old_rows)
    }

    /// Where a join begins to read the history of a table in which it looks up rows. A rebuilt table has the rows of
    /// earlier times only before its row start. A view or a mirror has none.
    pub fn history_start(&self, table: &TopicName, partition: PartitionIndex) -> Offset {
        let is_rewritten = self.writers_of(table).any(|writer| self.is_view(writer)) || self.mirror_of(table).is_some();
        match self.results.get(table) {
            Some(result) if is_rewritten => offset_in(&result.row_starts, partition),
            _ => Offset(0),
        }
    }

    /// How often a rebuild has replaced the rows of a topic.
    pub fn rebuilds_of(&self, topic: &TopicName) -> u64 {
        self.results.get(topic).map_or(0, |result| result.rebuilds)
    }

    pub(crate) fn mark_result(&mut self, topic: &TopicName, update: &ResultUpdate) -> Applied {
        if !self.topics.contains_key(topic) {
            return Applied::Done;
        }
        let mut result = self.results.get(topic).map(|result| ResultImage::clone(result)).unwrap_or_default();
        match update {
            ResultUpdate::Add(flaw) => {
                result.flaws.retain(|earlier| std::mem::discriminant(earlier) != std::mem::discriminant(flaw));
                result.flaws.insert(flaw.clone());
                self.warn_again(topic, flaw.code());
            }
            ResultUpdate::Accept(accepted) => {
                result.flaws.clear();
                result.repeated_ends.clear();
                result.accepted = Some(AcceptedWarnings::clone(accepted));
            }
            ResultUpdate::Remove(flaw) => result.flaws.retain(|earlier| earlier != flaw),
            ResultUpdate::AcceptMixed => result.flaws.retain(|flaw| !flaw.is_mixture()),
            ResultUpdate::Began(starts) => {
                for (source, start) in starts {
                    result.source_starts.entry(source.clone()).or_insert_with(|| start.clone());
                }
            }
            ResultUpdate::QueryEnded(sources) => {
                result.ended_sources.extend(sources);
                result.ended_sources.retain(|source| self.topics.by_id(*source).is_some());
            }
            ResultUpdate::Outdated(query) => {
                result.outdated.insert(query.clone());
                result.outdated.retain(|query| self.processors.contains_key(query));
            }
            ResultUpdate::Current(query) => result.outdated.retain(|other| other != query),
            ResultUpdate::Redriven => result.has_redriven = true,
            ResultUpdate::Repeated(ends) => result.repeated_ends.clone_from(ends),
            ResultUpdate::Rewrite => result.awaits_rewrite = true,
            ResultUpdate::OldRows => result.has_old_rows = true,
            ResultUpdate::RowsFrom(starts) => {
                result.awaits_rewrite = false;
                result.has_old_rows = false;
                result.row_starts.clone_from(starts);
            }
            ResultUpdate::Rebuilt { lacks_records } => {
                let counts_twice = result.has_redriven || result.flaws.contains(&Flaw::CountedTwice);
                // Only a rebuild after the upgrade waits for mirrors, and that one removes the flaw itself.
                let flaws = result.flaws.take(&Flaw::MirrorLookUps).into_iter().collect_tree();
                let accepted = result.accepted.take();
                result = ResultImage { flaws, rebuilds: result.rebuilds + 1, accepted, ..ResultImage::default() };
                if counts_twice {
                    result.flaws.insert(Flaw::CountedTwice);
                }
                if *lacks_records {
                    result.flaws.insert(Flaw::LacksRecords);
                    self.warn_again(topic, WarningCode::IncompleteSource);
                }
            }
        }
        self.results.insert(topic.clone(), Arc::new(result));
        Applied::Done
    }
}

/// 0 for a partition that the list lacks.
pub(crate) fn offset_in(offsets: &[(PartitionIndex, Offset)], partition: PartitionIndex) -> Offset {
    offsets.iter().find(|(index, _)| *index == partition).map_or(Offset(0), |(_, offset)| *offset)
}
