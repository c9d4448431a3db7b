//! The warnings about the partitions that the rows of a persistent query go to. Not here: how its tasks choose them
//! (`levada_processors`).

use levada_api::KeyFormatWord;
use levada_metadata::{ProcessorSpec, ViewSpec};
use levada_model::{Resource, TopicConfig, TopicName};
use levada_processors::to_spec;
use levada_sql::plan::{Catalog as _, PersistentQuery, QuerySource};

use super::Attempt;
use crate::sample::sample_if_readable;

impl Attempt<'_> {
    /// `new_partitions` is the number of partitions with which the statement creates the topic, if that is missing.
    pub(super) async fn placement_warnings(
        &self,
        query: &PersistentQuery,
        topic: &str,
        new_partitions: u32,
    ) -> Vec<String> {
        let name = TopicName::new(topic).ok().filter(|name| self.catalog().sees(Resource::Topic(name)));
        let stored = name.and_then(|name| self.image.topics.get(&name));
        let partitions = stored.map_or(new_partitions, |stored| stored.active_count());
        let config = stored.and_then(|stored| TopicConfig::new(&stored.config).ok()).unwrap_or_default();
        let filled = query.sources.iter().map(|source| self.partitions_of(source)).max().unwrap_or(1);
        let has_partitioner = config.partitioner.is_some();
        let mut warnings = Vec::new();
        if partitions < 2 || (filled >= partitions && !has_partitioner) {
            return warnings;
        }
        let Some(writer) = writer_of(query) else { return warnings };
        if has_partitioner && writer.ignores_partitioner(&config) {
            warnings.push(format!(
                "the query ignores the partitioner of the topic {topic}, and places each row by the hash of its key: to use \
                 the partitioner, copy the result with a processor to another topic that has it"
            ));
        }
        if !writer.has_state() && writer.view().is_none() && self.lacks_keys(query).await {
            if filled < partitions {
                warnings.push(format!(
                    "rows without a key keep the partition number of their record, so they fill only {filled} of the \
                     {partitions} partitions of {topic}: to spread them, give them a key with PARTITION BY"
                ));
            }
            if has_partitioner {
                warnings.push(format!(
                    "rows without a key keep the partition number of their record, so the partitioner of the topic {topic} \
                     does not place them: give them a key with PARTITION BY"
                ));
            }
        }
        warnings
    }

    fn partitions_of(&self, source: &QuerySource) -> u32 {
        let topic = TopicName::new(&source.topic).ok().and_then(|name| self.image.topics.get(&name));
        topic.map_or(1, |topic| topic.active_count())
    }

    /// Whether nothing shows that the rows of a query without state have keys. A row keeps the key of its record, also
    /// if no declaration has a column for that key.
    async fn lacks_keys(&self, query: &PersistentQuery) -> bool {
        let row = query.stages.last().and_then(|last| last.document.sink.row.as_ref());
        if row.is_some_and(|row| row.format.key == KeyFormatWord::None) {
            return true;
        }
        if query.stages.len() > 1 || row.is_some_and(|row| !row.key.is_empty()) {
            return false;
        }
        for source in &query.sources {
            let columns = self.catalog().declaration(&source.name).and_then(|declared| declared.columns().ok());
            if source.is_table
                || columns.is_some_and(|columns| columns.iter().any(|column| column.is_key))
                || sample_if_readable(self.service, self.who, &source.topic)
                    .await
                    .is_some_and(|sample| sample.has_keys())
            {
                return false;
            }
        }
        true
    }
}

/// The processor that writes the result of a query.
fn writer_of(query: &PersistentQuery) -> Option<ProcessorSpec> {
    let Some(view) = &query.view else { return to_spec(&query.stages.last()?.document, String::new()).ok() };
    let mut spec = to_spec(&view.document, String::new()).ok()?;
    spec.sql.view =
        Some(ViewSpec { columns: view.columns.clone(), key: view.key.clone(), refresh_ms: view.refresh_ms });
    Some(spec)
}
