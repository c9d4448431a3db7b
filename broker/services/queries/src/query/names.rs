//! What the names of a push query meant when it was planned. Its run ends when that changes, because it would otherwise
//! look live while a new query gives other rows. Not here: live queries, which plan again by themselves (`live`).

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_metadata::Image;
use levada_model::{ModuleName, SharedMap, TopicName};
use levada_processors::is_same_definition;

use crate::prepared::PreparedQuery;

/// The definitions of one plan.
pub(super) struct PlannedNames {
    /// The used names in lower case. A bounded query has none: only a rebuild could mix its old and new rows.
    used: BTreeSet<String>,
    declarations: SharedMap<TopicName, Arc<String>>,
    functions: SharedMap<ModuleName, Arc<String>>,
    /// Each topic, with the number of its rebuilds.
    topics: Vec<(TopicName, u64)>,
}

impl PlannedNames {
    pub(super) fn new(PreparedQuery { image, used_names, topics, plan, .. }: &PreparedQuery) -> Self {
        Self {
            used: if plan.is_push { used_names.clone() } else { BTreeSet::new() },
            declarations: image.declarations.clone(),
            functions: image.functions.clone(),
            topics: topics.iter().map(|topic| (topic.clone(), image.rebuilds_of(topic))).collect(),
        }
    }

    /// Whether one of them was declared, replaced, dropped or rebuilt.
    pub(super) fn have_changed(&self, now: &Image) -> bool {
        let sources = now.declarations.changes(&self.declarations).map(|(name, old, new)| (name.as_str(), old, new));
        let functions = now.functions.changes(&self.functions).map(|(name, old, new)| (name.as_str(), old, new));
        let mut changes = sources.chain(functions).filter(|(name, ..)| self.used.contains(&name.to_ascii_lowercase()));
        changes.any(|(_, old, new)| old.zip(new).is_none_or(|(old, new)| !is_same_definition(old, new)))
            || self
                .topics
                .iter()
                .any(|(topic, rebuilds)| now.rebuilds_of(topic) > *rebuilds || now.is_publishing(topic))
    }
}
