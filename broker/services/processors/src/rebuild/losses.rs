//! Shows that a rebuild loses no rows: each source of the old and of the new queries still has all that the old queries
//! have read. What it cannot show is a loss.

use std::collections::BTreeSet;

use levada_engine::{KnownReader, Topic};
use levada_metadata::{Flaw, ProcessorSpec, SourceSpec, SourceStart, StartPosition, StateLayout};
use levada_model::{CollectTree, Offset, PartitionIndex, Timestamp, TimestampType, TopicName};

use super::effects::ResultCheck;
use crate::changes::sources::{contents, describe_way_back, is_shortened, raised_starts};
use crate::document::{SourceUse, is_table, keeps_timestamps, use_of};
use crate::migrations::migrations_for;
use crate::range_reads::{RangeReader, fresh_topic};
use crate::task_error::Halt;

/// Why a stage does not get all records of a source that the old queries got.
enum SourceLoss {
    /// The start of the source has moved.
    FirstRecords(String),
    Other(String),
}

impl SourceLoss {
    fn into_reason(self) -> String {
        let (Self::FirstRecords(reason) | Self::Other(reason)) = self;
        reason
    }
}

impl<'a> ResultCheck<'a> {
    /// Why the result would lose rows. A new one loses none. The materialized views in `rewritten_views` will drop
    /// their history before the rebuild reads them.
    pub(super) async fn losses(self, rewritten_views: &BTreeSet<TopicName>) -> Result<Vec<String>, Halt> {
        let Some(topic) = self.used_topic().await? else { return Ok(Vec::new()) };
        let mut losses = BTreeSet::new();
        let mut unread = self.image.results.get(topic.name()).map(|old| old.ended_sources.clone()).unwrap_or_default();
        let old_stages = self.old_stages();
        let old_sources: BTreeSet<_> =
            old_stages.iter().flat_map(|spec| &spec.sources).map(|source| &source.topic).collect_tree();
        // An empty stream has nothing to lose, unless the results that are computed from it still have its rows.
        let is_leaf_stream = !self.result.is_table && !self.has_lasting_readers().await?;
        if is_leaf_stream && !contents(self.engine, self.image, std::slice::from_ref(topic.name())).await.has_records {
            return Ok(Vec::new());
        }
        let new_stages = self.own_stages().await?;
        losses.extend(self.losses_of_dropped_sources(&new_stages).await?);
        for spec in new_stages {
            for source in &spec.sources {
                let Some(read) = fresh_topic(self.engine, &source.topic).await? else { continue };
                unread.remove(&read.id());
                if self.computes(&source.topic) {
                    continue;
                }
                match self.source_loss(spec, source, &read).await {
                    Some(SourceLoss::FirstRecords(_))
                        if is_leaf_stream && self.has_aged_with(&topic, &read).await? => {}
                    loss => losses.extend(loss.map(SourceLoss::into_reason)),
                }
                if !old_sources.contains(&source.topic) && self.began_late(&source.topic) {
                    let name = &source.topic;
                    losses.insert(format!("its new source {name} was computed after its own source had lost records"));
                }
            }
            for name in self.read_histories(spec) {
                let Some(read) = fresh_topic(self.engine, name).await? else { continue };
                if self.engine.may_be_compacted(&read).await? {
                    losses.insert(format!("compaction may have removed earlier records of its source {name}"));
                } else if rewritten_views.contains(name) && self.has_earlier_rows(&read).await? {
                    losses.insert(format!(
                        "the view {name} will have only its present rows, but old records were joined with earlier ones"
                    ));
                }
            }
        }
        if !unread.is_empty() || self.has_foreign_rows(&topic).await? {
            losses.insert("it has records that no query of the rebuild wrote".to_owned());
        }
        Ok(losses.into_iter().collect())
    }

    /// Whether the result lacks the first rows of a stored stream, as it did before the rebuild, or as a new one.
    pub(super) async fn keeps_lacking(self) -> Result<bool, Halt> {
        let has_lacked = self.image.flaws_of(&self.result.topic).any(|flaw| *flaw == Flaw::LacksRecords);
        if !has_lacked && self.used_topic().await?.is_some() {
            return Ok(false);
        }
        for spec in self.writers() {
            for source in &spec.sources {
                if !self.computes(&source.topic) && is_shortened(self.engine, self.image, spec, &source.topic).await {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Whether a row of a materialized view has changed since the view last wrote all its rows.
    async fn has_earlier_rows(self, view: &Topic) -> Result<bool, Halt> {
        for partition in view.state_full().partitions() {
            let offsets = self.image.history_start(view.name(), partition.index())..partition.last_stable_offset();
            let mut reader = RangeReader { engine: self.engine, topic: view, partition, offsets };
            let mut keys = BTreeSet::new();
            while let Some((rows, _)) = reader.next_rows(&self.rebuild.owner).await? {
                if !rows.into_iter().all(|row| keys.insert(row.record.key)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Why the old queries could not bring back what they have computed from the sources that no new stage reads.
    async fn losses_of_dropped_sources(self, new_stages: &[&ProcessorSpec]) -> Result<Vec<String>, Halt> {
        let old_stages = self.old_stages();
        // `CREATE OR REPLACE` has kept the rows that an earlier text computed from its sources.
        let earlier = self.image.results.get(&self.result.topic).into_iter().flat_map(|old| old.source_starts.keys());
        let mut dropped: BTreeSet<_> =
            old_stages.iter().flat_map(|spec| &spec.sources).map(|source| &source.topic).chain(earlier).collect_tree();
        dropped.retain(|name| !self.computes(name) && new_stages.iter().all(|new| new.source(name).is_none()));

        let mut losses = Vec::new();
        for name in dropped {
            let Some(topic) = fresh_topic(self.engine, name).await? else {
                losses.push(format!("its earlier source {name} was deleted"));
                continue;
            };
            let readers: Vec<_> = old_stages.iter().filter_map(|spec| Some((spec, spec.source(name)?))).collect();
            if readers.is_empty() {
                losses.extend(self.lost_records(&topic, SourceUse::Records).await.map(SourceLoss::into_reason));
            }
            for (spec, source) in readers {
                losses.extend(self.source_loss(spec, source, &topic).await.map(SourceLoss::into_reason));
            }
        }
        Ok(losses)
    }

    /// Whether a query, a processor or an Iceberg table keeps what it has read of the result.
    async fn has_lasting_readers(self) -> Result<bool, Halt> {
        let readers = self.engine.known_readers(&self.result.topic).await?;
        Ok(readers.iter().any(|reader| match reader {
            KnownReader::Query(_) | KnownReader::Processor(_) | KnownReader::IcebergTable(_) => true,
            KnownReader::Group(_) | KnownReader::Queue(_) | KnownReader::Webhook(_) => false,
        }))
    }

    async fn source_loss(self, spec: &ProcessorSpec, source: &SourceSpec, topic: &Topic) -> Option<SourceLoss> {
        let name = &source.topic;
        if source.start != StartPosition::Earliest && !is_table(spec, name) {
            return Some(SourceLoss::Other(format!("its query does not start at the first record of {name}")));
        }
        let is_migrated = migrations_for(self.image, spec, name).is_some_and(|all| !all.committed.is_empty());
        if is_migrated && use_of(spec, name) == SourceUse::LookUp {
            return Some(SourceLoss::Other(format!("a migration has replaced the earlier rows of its source {name}")));
        }
        self.lost_records(topic, use_of(spec, name)).await
    }

    /// What a source has lost since the old queries began to read it.
    async fn lost_records(self, topic: &Topic, source_use: SourceUse) -> Option<SourceLoss> {
        let name = topic.name();
        if self.has_read_other_topic(topic) {
            return Some(SourceLoss::Other(format!("its source {name} was deleted and created again")));
        }
        let state = topic.state_full();
        let starts = raised_starts(topic);
        let mut lost = 0;
        let mut all = 0;
        for (partition, _) in state.image.rows() {
            // A rebuild of the source has replaced the records before this offset.
            let complete_from = match source_use {
                SourceUse::Records => self.image.first_offset(topic.id(), partition),
                SourceUse::CurrentRows => self.image.row_start(topic.id(), partition),
                SourceUse::LookUp => Offset(0),
            };
            let first_read = complete_from.max(self.old_start(name).map_or(Offset(0), |old| old.offset(partition)));
            let start = starts.iter().find(|(index, _)| *index == partition).map_or(Offset(0), |(_, start)| *start);
            let end = state.partition(partition).map_or(start, |partition| partition.high_watermark().max(start));
            lost += start.0.saturating_sub(first_read.0);
            all += end.0.saturating_sub(first_read.0);
        }
        if lost == 0 {
            return None;
        }
        let owner = self.engine.owner(&self.rebuild.owner);
        let remedy = describe_way_back(self.engine, &owner, self.image, name).await;
        // The markers of a writer's transactions have offsets too.
        let unit = if self.image.writers_of(name).next().is_some() { "offsets" } else { "records" };
        let result = &self.result.name;
        Some(SourceLoss::FirstRecords(format!(
            "its source {name} has lost its first records{remedy}: it no longer has {lost} of the {all} {unit} that {result} is \
             computed from"
        )))
    }

    /// Whether a stream has no row any more that comes from the lost records of a source. That shows if it has lost its
    /// first rows too, its old query has kept the timestamps, and no row is older than what the source still has.
    async fn has_aged_with(self, result: &Topic, source: &Topic) -> Result<bool, Halt> {
        let keeps_times = self.old_stages().iter().all(|spec| !spec.has_state() && keeps_timestamps(spec))
            && result.state().config.timestamp_type == TimestampType::CreateTime;
        if !keeps_times
            || !contents(self.engine, self.image, std::slice::from_ref(result.name())).await.has_lost_records
        {
            return Ok(false);
        }
        let owner = &self.rebuild.owner;
        let mut whole_since = Timestamp(0);
        for (index, _) in raised_starts(source) {
            let Some(first) = self.time_after_loss(source, index).await? else { return Ok(false) };
            whole_since = whole_since.max(first);
        }
        for partition in result.state_full().partitions() {
            let offsets = Offset(0)..partition.last_stable_offset();
            let mut reader = RangeReader { engine: self.engine, topic: result, partition, offsets };
            while let Some((rows, _)) = reader.next_rows(owner).await? {
                if rows.iter().any(|row| row.timestamp < whole_since) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// The timestamp of a partition's first record; none if a lost record may be as late. That is so if the start
    /// divides a batch, whose records often have one time, or if the first records are not sorted.
    async fn time_after_loss(self, source: &Topic, index: PartitionIndex) -> Result<Option<Timestamp>, Halt> {
        let Some(partition) = source.state_full().partition(index).cloned() else { return Ok(None) };
        let start = partition.log_start();
        let offsets = start..partition.last_stable_offset();
        let mut reader = RangeReader { engine: self.engine, topic: source, partition: &partition, offsets };
        let Some(fetched) = reader.next_batches().await? else { return Ok(None) };
        if fetched.batches.first().is_some_and(|batch| batch.header().base_offset < start) {
            return Ok(None);
        }
        let rows = reader.unpack(&self.rebuild.owner, fetched).await?;
        Ok(if rows.is_sorted_by_key(|row| row.timestamp) { rows.first().map(|row| row.timestamp) } else { None })
    }

    /// Whether a result, or one that it is made from, has never got the first records of a source. Its own log does not
    /// show that.
    fn began_late(self, result: &TopicName) -> bool {
        let mut unvisited = vec![result];
        while let Some(topic) = unvisited.pop() {
            for (source, start) in self.image.results.get(topic).into_iter().flat_map(|result| &result.source_starts) {
                if start.offsets.iter().any(|(partition, at)| *at > self.image.first_offset(start.topic, *partition)) {
                    return true;
                }
                // Only those of running queries, which form no cycle.
                let mut writers = self.image.writers_of(topic).filter_map(|writer| self.image.query_of(writer));
                if writers.any(|query| query.topics.contains(source)) {
                    unvisited.push(source);
                }
            }
        }
        false
    }

    pub(super) fn old_stages(self) -> Vec<&'a ProcessorSpec> {
        let stages = self.image.writers_of(&self.result.topic).flat_map(|writer| self.image.stages(writer));
        stages.filter_map(|stage| Some(&*self.image.processors.get(&stage)?.spec)).collect()
    }

    /// Whether the old queries began with another topic of this name. For a query from before feature level 17, only a
    /// state shows it.
    fn has_read_other_topic(self, source: &Topic) -> bool {
        if let Some(old) = self.old_start(source.name()) {
            return old.topic != source.id();
        }
        let stages = self.image.writers_of(&self.result.topic).flat_map(|writer| self.image.stages(writer));
        stages.filter_map(|stage| self.image.states.get(&stage)).any(|state| {
            state.spec.source(source.name()).is_some()
                && state.layout.positions.iter().all(|position| position.topic != source.id())
        })
    }

    fn old_start(self, source: &TopicName) -> Option<&'a SourceStart> {
        self.image.results.get(&self.result.topic)?.source_starts.get(source)
    }

    /// The topics outside the rebuild whose replaced records decide the rows of a stage: its streams, the tables in
    /// which it looks up rows, and the topics from which the rebuild computes such a table.
    fn read_histories(self, spec: &'a ProcessorSpec) -> Vec<&'a TopicName> {
        let mut unvisited = Vec::new();
        for SourceSpec { topic, .. } in &spec.sources {
            match use_of(spec, topic) {
                // A stream of the rebuild has its own check.
                SourceUse::Records if self.computes(topic) => {}
                SourceUse::Records | SourceUse::LookUp => unvisited.push(topic),
                SourceUse::CurrentRows => {}
            }
        }
        let mut topics = BTreeSet::new();
        while let Some(topic) = unvisited.pop() {
            if topics.insert(topic) {
                let writers = self.specs.iter().filter(|writer| writer.has_sink(topic));
                unvisited.extend(writers.flat_map(|writer| &writer.sources).map(|source| &source.topic));
            }
        }
        topics.into_iter().filter(|topic| !self.computes(topic)).collect()
    }

    /// Whether the rebuild writes all records of a topic again.
    fn computes(self, topic: &TopicName) -> bool {
        self.rebuild.result(topic).is_some() || StateLayout::is_rows(topic)
    }
}
