//! All topics of an image, with the indexes that let a command ignore those that it does not change.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use levada_model::{SharedEntries, SharedMap, TopicId, TopicName};
use levada_replication::Loads;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::TopicImage;

type ByName = SharedMap<TopicName, Arc<TopicImage>>;

/// Topics by name. It is read and serialized as that map; the indexes are derived.
#[derive(Clone, Default)]
pub struct Topics {
    by_name: ByName,
    names: SharedMap<TopicId, TopicName>,
    loads: Loads,
}

impl Topics {
    /// The topic with this identity.
    pub fn by_id(&self, id: TopicId) -> Option<(&TopicName, &Arc<TopicImage>)> {
        self.names.get(&id).map(|name| (name, &self.by_name[name]))
    }

    /// What all partitions together put on each node.
    pub fn loads(&self) -> &Loads {
        &self.loads
    }

    /// Adds or replaces a topic.
    pub fn insert(&mut self, name: TopicName, topic: Arc<TopicImage>) {
        let old = self.by_name.insert(name.clone(), topic.clone());
        if old.as_ref().is_none_or(|old| old.id != topic.id) {
            old.as_ref().and_then(|old| self.names.remove(&old.id));
            self.names.insert(topic.id, name);
        }
        self.count_rows(old.as_deref(), Some(&topic));
    }

    /// Removes a topic, and returns it.
    pub fn remove(&mut self, name: &TopicName) -> Option<Arc<TopicImage>> {
        let topic = self.by_name.remove(name)?;
        self.names.remove(&topic.id);
        self.count_rows(Some(&topic), None);
        Some(topic)
    }

    /// Offers each topic to `change`. One that keeps its pointer does not count as changed.
    pub fn change_all(&mut self, mut change: impl FnMut(&TopicName, &mut Arc<TopicImage>)) {
        for (name, old) in &self.by_name.clone() {
            let mut topic = old.clone();
            change(name, &mut topic);
            if !Arc::ptr_eq(&topic, old) {
                self.insert(name.clone(), topic);
            }
        }
    }

    fn count_rows(&mut self, old: Option<&TopicImage>, new: Option<&TopicImage>) {
        let [old, new] = [old, new].map(|topic| topic.map_or(&[][..], |topic| &topic.partitions));
        for index in 0..old.len().max(new.len()) {
            let old = old.get(index);
            let new = new.get(index);
            if old.map(Arc::as_ptr) != new.map(Arc::as_ptr) {
                old.inspect(|row| self.loads.remove(row));
                new.inspect(|row| self.loads.add(row));
            }
        }
    }
}

impl Deref for Topics {
    type Target = ByName;

    fn deref(&self) -> &ByName {
        &self.by_name
    }
}

impl PartialEq for Topics {
    fn eq(&self, other: &Self) -> bool {
        self.by_name == other.by_name
    }
}

impl fmt::Debug for Topics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.by_name.fmt(f)
    }
}

impl<'a> IntoIterator for &'a Topics {
    type Item = (&'a TopicName, &'a Arc<TopicImage>);
    type IntoIter = SharedEntries<'a, TopicName, Arc<TopicImage>>;

    fn into_iter(self) -> Self::IntoIter {
        self.by_name.iter()
    }
}

impl Serialize for Topics {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.by_name.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Topics {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut topics = Self::default();
        for (name, topic) in &ByName::deserialize(deserializer)? {
            topics.insert(name.clone(), topic.clone());
        }
        Ok(topics)
    }
}
