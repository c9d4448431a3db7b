//! What the readers of a materialized view learn of its version. The note is committed with the rows, as the metadata
//! of a position in the view's own topic. So any node can read it, whether the task runs or not.

use std::collections::BTreeMap;

use levada_engine::{Committed, EngineHandle, PartitionHandle, split_reset_epoch, with_reset_epoch};
use levada_extension::TopicPartition;
use levada_model::{PartitionIndex, Timestamp, TopicId, Warning};
use serde::{Deserialize, Serialize};

use crate::definition::Definition;
use crate::steps::findings::stored_text::read_warning;
use crate::views::FlawedValues;

/// The default is that of a view without a version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionNote {
    /// The version of the document that has made the rows.
    pub(crate) document: u64,
    /// The last time at which the query gave these rows.
    pub(crate) as_of: Option<Timestamp>,
    pub(crate) reads_clock: bool,
    #[serde(rename = "coded_warnings", default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<Warning>,
    /// The warnings that releases before 0.4.0 have stored. It is empty in memory.
    #[serde(rename = "warnings")]
    pub(crate) warning_texts: Vec<String>,
    #[serde(default)]
    pub(crate) flawed_values: FlawedValues,
    /// Why there is no later version.
    pub(crate) failure: Option<String>,
}

impl VersionNote {
    pub(crate) fn find(committed: &BTreeMap<TopicPartition, Committed>, view: &Definition, sink: TopicId) -> Self {
        let found = committed.get(&TopicPartition { topic: sink, partition: PartitionIndex(0) });
        let found = found.map(split_reset_epoch).filter(|(_, epoch)| *epoch == view.reset_epoch());
        let mut note: Self = found.and_then(|(json, _)| serde_json::from_str(json).ok()).unwrap_or_default();
        note.warnings.extend(note.warning_texts.drain(..).map(|text| read_warning(&text)));
        note
    }

    /// Gives the warnings of the next version the times of their last occurrences. Each version computes its warnings
    /// again, so only a comparison shows a new occurrence: the count has risen, or the first record is another one.
    pub(crate) fn date_warnings(&self, next: &mut [Warning], now: Timestamp) {
        // An acceptance must not cover a new occurrence in the same millisecond.
        let latest = self.warnings.iter().filter_map(|warning| warning.last_at).max();
        let now = latest.map_or(now, |latest| now.max(Timestamp(latest.0.saturating_add(1))));
        for warning in next {
            let known = self.warnings.iter().find(|known| known.key() == warning.key());
            let unchanged =
                known.filter(|known| warning.number() <= known.number() && warning.example == known.example);
            warning.last_at = unchanged.map_or(Some(now), |known| known.last_at);
        }
    }

    /// `first` is the first partition of the view's topic.
    pub(crate) fn to_commit(
        &self,
        engine: &EngineHandle,
        view: &Definition,
        first: &PartitionHandle,
    ) -> (TopicPartition, Committed) {
        // The reset epoch begins with this character.
        let json = serde_json::to_string(self).expect("plain data has a JSON form").replace('#', r"\u0023");
        let committed = Committed {
            offset: first.high_watermark(),
            leader_epoch: first.leader_epoch(),
            committed_at: engine.latest_time(),
            metadata: with_reset_epoch(json, view.reset_epoch()),
        };
        (TopicPartition { topic: first.topic_id(), partition: first.index() }, committed)
    }
}
