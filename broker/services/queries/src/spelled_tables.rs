//! The tables whose keys can be spelled in several ways, and how their producers spell them, as far as this node has
//! seen. Not here: the check of a write (`second_rows`).

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use levada_api::ProcessorRow;
use levada_metadata::Image;
use levada_model::{ProcessorName, SharedMap, TopicName, json};
use levada_processors::CatalogEntry;
use levada_sql::KeyColumns;
use parking_lot::Mutex;
use tokio::time::Instant;

/// All such tables. It follows the declarations of the images that it gets.
#[derive(Default)]
pub(crate) struct SpelledTables(Mutex<KnownTables>);

#[derive(Default)]
struct KnownTables {
    image: Weak<Image>,
    declarations: SharedMap<TopicName, Arc<String>>,
    by_topic: HashMap<TopicName, Vec<Arc<SpelledTable>>>,
}

pub(crate) struct SpelledTable {
    name: TopicName,
    pub(crate) row: ProcessorRow,
    pub(crate) columns: KeyColumns,
    styles: Mutex<Styles>,
    /// Locked while the sample is taken.
    pub(crate) sample: tokio::sync::Mutex<SampleState>,
    /// Whether this node has tried to tell the others that the keys have several styles.
    pub(crate) has_reported_mix: AtomicBool,
}

/// Whether the styles include those of the records that were stored before this node wrote to the table.
#[derive(Clone, Copy, Default)]
pub(crate) enum SampleState {
    #[default]
    Missing,
    FailedAt(Instant),
    Taken,
}

/// How some keys are spelled. One style, such as a space after each comma, gives equal values equal bytes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Styles {
    #[default]
    None,
    /// All keys differ from SQL's spelling in one way, of which this is a checksum. It is `None` for no difference.
    One(Option<u64>),
    Several,
}

impl SpelledTables {
    /// Such a table on a topic. Of several, every node chooses the same one.
    pub(crate) fn on_topic(&self, image: &Arc<Image>, topic: &TopicName) -> Option<Arc<SpelledTable>> {
        if image.declarations.is_empty() {
            return None;
        }
        let mut known = self.0.lock();
        if known.image.as_ptr() != Arc::as_ptr(image) {
            known.follow(image);
        }
        known.by_topic.get(topic)?.iter().min_by_key(|table| &table.name).cloned()
    }
}

impl KnownTables {
    fn follow(&mut self, image: &Arc<Image>) {
        for (name, old, new) in image.declarations.changes(&self.declarations) {
            if let Some((topic, _)) = old.and_then(|text| SpelledTable::parse(name, text))
                && let Some(tables) = self.by_topic.get_mut(&topic)
            {
                tables.retain(|table| table.name != *name);
                if tables.is_empty() {
                    self.by_topic.remove(&topic);
                }
            }
            // A query writes the keys of its result as SQL does, and should not pay for the check.
            let is_result = ProcessorName::new(name.as_str()).is_ok_and(|name| image.query_of(&name).is_some());
            if !is_result && let Some((topic, table)) = new.and_then(|text| SpelledTable::parse(name, text)) {
                self.by_topic.entry(topic).or_default().push(Arc::new(table));
            }
        }
        self.declarations = image.declarations.clone();
        self.image = Arc::downgrade(image);
    }
}

impl SpelledTable {
    /// The styles of the keys that this node has sampled or accepted.
    pub(crate) fn styles(&self) -> Styles {
        *self.styles.lock()
    }

    pub(crate) fn add_styles(&self, styles: Styles) {
        let mut known = self.styles.lock();
        *known = known.and(styles);
    }

    /// The table of a declaration with its topic, if its keys have spellings, and its author may write the topic.
    fn parse(name: &TopicName, text: &str) -> Option<(TopicName, Self)> {
        if json::members(text).any(|(field, _)| field == "is_by_reader") {
            return None;
        }
        let declaration = CatalogEntry::parse(text).into_declaration()?;
        let columns = KeyColumns::with_spellings(&declaration.row).filter(|columns| !columns.is_guessed())?;
        let table = Self {
            name: name.clone(),
            row: declaration.row,
            columns,
            styles: Mutex::default(),
            sample: tokio::sync::Mutex::default(),
            has_reported_mix: AtomicBool::new(false),
        };
        Some((TopicName::new(&declaration.topic).ok()?, table))
    }
}

impl Styles {
    /// The style of one key, which SQL writes as `respelled`.
    pub(crate) fn of(key: &[u8], respelled: &[u8]) -> Self {
        Self::One((key != respelled).then(|| byte_sum(key).wrapping_sub(byte_sum(respelled)) ^ field_order(key)))
    }

    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::None, styles) | (styles, Self::None) => styles,
            _ if self == other => self,
            _ => Self::Several,
        }
    }
}

/// A sum, so that the values of a key cancel out between two spellings.
fn byte_sum(key: &[u8]) -> u64 {
    key.iter().map(|byte| (u64::from(*byte) + 1).pow(3)).sum()
}

/// A hash of the names of a JSON object's fields, in their order.
fn field_order(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    if let Ok(object) = json::check(key) {
        json::members(object).for_each(|(name, _)| name.hash(&mut hasher));
    }
    hasher.finish()
}
