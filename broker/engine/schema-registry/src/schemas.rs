//! The schemas of one node: compiled on demand, and learned from the controller if the node lags.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use levada_converter::{InvalidSchema, Numbering, Reference, Schema, SchemaKey, Strictness};
use levada_membership::Metadata;
use levada_metadata::{RegistryImage, SchemaImage};
use levada_model::{
    ClusterError, MemoryBudget, Principal, RecordPart, SchemaGuid, SchemaId, SchemaReference, SchemaType, Subject,
    TopicConfig, TopicName, WireFormat, before_long_step,
};
use levada_threads::{CpuWork, run_for};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::cache::Cache;

/// How long a schema that was still missing after a catch-up causes no further catch-up.
const MISSING_PERIOD: Duration = Duration::from_secs(60);
/// The maximum number of missing schemas that a node remembers.
const MISSING_MAX: usize = 10_000;

/// How long a rejection waits for a catch-up that may prevent it.
const NEWER_WAIT: Duration = Duration::from_secs(2);

/// All GUIDs of one state of the registry. An import may give one text several ids.
type Guids = BTreeSet<(SchemaGuid, SchemaId)>;

/// The schemas of one node.
pub struct Schemas {
    metadata: Arc<dyn Metadata>,
    cache: Mutex<Cache>,
    /// Made when a frame first names a GUID.
    guids: Mutex<(Arc<RegistryImage>, Guids)>,
    /// When the node last caught up for each schema.
    missing: Mutex<BTreeMap<SchemaKey, Instant>>,
}

impl Schemas {
    /// The schemas of these metadata.
    pub fn new(metadata: Arc<dyn Metadata>) -> Self {
        let cache = Mutex::new(Cache::new(MemoryBudget::Schemas.bytes()));
        Self { metadata, cache, guids: Mutex::default(), missing: Mutex::default() }
    }

    /// A stored schema. Compiles it, unless it is cached.
    ///
    /// # Errors
    /// If the registry lacks it, or it does not compile.
    pub fn compiled(&self, registry: &RegistryImage, id: SchemaId) -> Result<Arc<Schema>, InvalidSchema> {
        let source = registry.schemas.get(&id).ok_or_else(|| InvalidSchema(format!("there is no schema {id}")))?;
        if let Some(schema) = self.cache.lock().get(id, source) {
            return Ok(schema);
        }
        before_long_step();
        let references = registry.references_of(&source.references).map_err(|missing| {
            let SchemaReference { subject, version, .. } = missing;
            InvalidSchema(format!("it refers to version {version} of {subject}, which does not exist"))
        })?;
        let references = references.into_iter();
        let references = references
            .map(|(reference, used)| Reference { name: reference.name.clone(), text: text_for(source, &used.text) });
        let schema = Schema::parse(
            source.kind,
            text_for(source, &source.text),
            &references.collect::<Vec<_>>(),
            Strictness::Stored,
        )?;
        let schema = Arc::new(schema);
        self.cache.lock().insert(id, source.clone(), schema.clone());
        Ok(schema)
    }

    /// The id that a frame names, or those of the schemas with its GUID.
    pub fn ids_of(&self, registry: &Arc<RegistryImage>, key: SchemaKey) -> Vec<SchemaId> {
        let guid = match key {
            SchemaKey::Id(id) => return vec![id],
            SchemaKey::Guid(guid) => guid,
        };
        let (indexed, guids) = &mut *self.guids.lock();
        if !Arc::ptr_eq(indexed, registry) {
            *guids = registry.schemas.iter().map(|(id, schema)| (schema.guid, *id)).collect();
            *indexed = registry.clone();
        }
        guids.range((guid, SchemaId(0))..=(guid, SchemaId(u32::MAX))).map(|(_, id)| *id).collect()
    }

    /// Sentences about the latest schemas of a topic: one is missing, it has warnings, or it has moved keys.
    pub async fn notes(self: &Arc<Self>, who: &Principal, topic: &TopicName, config: &TopicConfig) -> Vec<String> {
        let registry = self.registry();
        let mut notes = Vec::new();
        for part in RecordPart::BOTH {
            let subject = Subject::of(topic, part);
            let Some(id) = registry.latest(&subject) else {
                if config.schema_required.has(part) {
                    notes.push(format!("schema.required needs a schema in the subject {subject}, which has none"));
                }
                continue;
            };
            let has_others = registry.subjects[&subject].versions.values().any(|version| version.id != id);
            if part == RecordPart::Key && config.cleanup.compact && has_others {
                notes.push(format!(
                    "{subject} has several versions, and compaction compares bytes: a record or tombstone replaces only those of \
                     its own version, so a deleted key can come back"
                ));
            }
            let warnings = match self.compile(who, &registry, id).await {
                Ok(schema) => schema.warnings(),
                Err(error) => vec![format!("the broker cannot decode or encode with it: {error}")],
            };
            notes.extend(warnings.iter().map(|warning| format!("schema {id} of {subject}: {warning}")));
        }
        notes
    }

    /// Like [`compiled`](Self::compiled), but compiles an uncached schema as CPU work of the principal `who`.
    ///
    /// # Errors
    /// If [`compiled`](Self::compiled) fails.
    pub async fn compile(
        self: &Arc<Self>,
        who: &Principal,
        registry: &Arc<RegistryImage>,
        id: SchemaId,
    ) -> Result<Arc<Schema>, InvalidSchema> {
        if let Some(schema) = self.cached(registry, id) {
            return Ok(schema);
        }
        let this = self.clone();
        let registry = registry.clone();
        run_for(who, CpuWork::Parse, usize::MAX, move || this.compiled(&registry, id)).await
    }

    pub(crate) fn cached(&self, registry: &RegistryImage, id: SchemaId) -> Option<Arc<Schema>> {
        self.cache.lock().get(id, registry.schemas.get(&id)?)
    }

    pub(crate) fn registry(&self) -> Arc<RegistryImage> {
        self.metadata.image().registry.clone()
    }

    pub(crate) fn wire_format(&self, topic: &TopicName) -> WireFormat {
        self.metadata.image().wire_format_of(topic)
    }

    /// Whether this node can lack a change that another node has made.
    pub(crate) fn can_lag(&self) -> bool {
        !self.metadata.image().was_always_alone()
    }

    /// Catches up, unless it has done so for all these schemas within the last minute. None stands for a subject's
    /// latest version.
    pub(crate) async fn learn(&self, keys: &BTreeSet<Option<SchemaKey>>) -> Result<(), ClusterError> {
        let now = Instant::now();
        let is_news = {
            let missing = self.missing.lock();
            keys.iter().any(|key| key.and_then(|key| missing.get(&key)).is_none_or(|at| now >= *at + MISSING_PERIOD))
        };
        if is_news && self.can_lag() {
            self.metadata.catch_up().await?;
            self.remember(keys);
        }
        Ok(())
    }

    /// Whether the registry has changed since `seen`. A node that may lag first catches up, if there is a quorum.
    pub(crate) async fn has_newer(&self, seen: &Arc<RegistryImage>) -> bool {
        self.can_lag()
            && matches!(timeout(NEWER_WAIT, self.metadata.catch_up()).await, Ok(Ok(())))
            && !Arc::ptr_eq(seen, &self.registry())
    }

    /// Notes that these schemas need no catch-up for a minute.
    pub(crate) fn remember(&self, keys: &BTreeSet<Option<SchemaKey>>) {
        let mut missing = self.missing.lock();
        let now = Instant::now();
        if missing.len() > MISSING_MAX {
            missing.clear();
        }
        missing.extend(keys.iter().flatten().map(|key| (*key, now)));
    }
}

/// The text of a stored schema, or of one of its references, with the message indexes that its records have.
fn text_for(source: &SchemaImage, text: &Arc<str>) -> Arc<str> {
    if source.is_revised
        && source.kind == SchemaType::Protobuf
        && let Cow::Owned(spelled) = Numbering::Text.spell(text)
    {
        return spelled.into();
    }
    text.clone()
}
