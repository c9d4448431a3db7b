//! The state that commands build: plain data. Its parts are shared, so that a clone is cheap and a change copies only
//! what it changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_access::{AccessImage, AccessSettings, AuditImage, TrustImage};
use levada_model::json::trees;
use levada_model::{
    CleanupPolicy, ClusterId, ConfigError, GroupName, InletName, MirrorName, ModuleDigest, ModuleName, ModuleWorld,
    Offset, PartitionIndex, Principal, ProcessorName, ProducerId, ProjectMember, ProjectName, SharedMap, Timestamp,
    TopicConfig, TopicId, TopicName, WireFormat, dead_letter,
};
use levada_replication::{Nodes, PartitionImage, RowView, Stage, TopicRules};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::readers::ReadPositions;
use crate::{
    InletImage, MirrorImage, ProcessorSpec, Rebalance, Rebuild, RegistryImage, ResetImage, RestoreMismatch,
    ResultImage, StateImage, StoreImage, StoredTopic, Topics, TrialImage, VersionNumbers, WebhookImage,
};

pub(crate) const REPLICATION_FACTOR: &str = "replication.factor";
pub(crate) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// All metadata at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Image {
    pub cluster_id: ClusterId,
    /// The first producer id that belongs to no block yet.
    pub next_producer_id: ProducerId,
    pub nodes: Arc<Nodes>,
    /// Each `--retention-ms` that a node has had. Topics store that default like a retention that someone chose.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub default_retentions_ms: BTreeSet<i64>,
    /// Topics by name.
    pub topics: Topics,
    /// Deleted topics whose directories may still exist.
    pub deletions: BTreeMap<TopicId, TopicName>,
    pub modules: SharedMap<ModuleName, Arc<ModuleImage>>,
    pub processors: SharedMap<ProcessorName, Arc<ProcessorImage>>,
    /// The states of processors that have one, also of deleted ones whose state was kept.
    pub states: SharedMap<ProcessorName, Arc<StateImage>>,
    /// The last reset or deletion, by the name of the processor.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub resets: SharedMap<ProcessorName, Arc<ResetImage>>,
    /// What a restore has left wrong, by the name of the processor. See [`mismatches_of`](Self::mismatches_of).
    #[serde(rename = "misfits", default, skip_serializing_if = "SharedMap::is_empty")]
    pub mismatches: SharedMap<ProcessorName, Arc<BTreeSet<RestoreMismatch>>>,
    /// What changes of persistent queries have left in their results, by the name of the topic.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub results: SharedMap<TopicName, Arc<ResultImage>>,
    /// The rebuilds that run or have failed, by their ids.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub rebuilds: SharedMap<ProcessorName, Arc<Rebuild>>,
    /// The streams and tables of SQL, each as JSON text. Their topics may have been deleted.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub declarations: SharedMap<TopicName, Arc<String>>,
    /// The functions of SQL that call modules, each as JSON text. Their modules may have been deleted.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub functions: SharedMap<ModuleName, Arc<String>>,
    /// Principals, credentials, grants and quotas.
    #[serde(default, skip_serializing_if = "AccessImage::is_empty")]
    pub access: Arc<AccessImage>,
    /// The keys of the nodes, and invitations.
    #[serde(default, skip_serializing_if = "TrustImage::is_unused")]
    pub trust: Arc<TrustImage>,
    /// The entries that wait for the audit topic.
    #[serde(default, skip_serializing_if = "AuditImage::is_unused")]
    pub audit: Arc<AuditImage>,
    /// The object store; none until the cluster uses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<Arc<StoreImage>>,
    /// The rows of the topics that have or had a tier or a table. They are beside the topics, so that an upload changes
    /// no topic.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub stored: SharedMap<TopicId, Arc<StoredTopic>>,
    /// The last rebalance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<Arc<Rebalance>>,
    #[serde(default, skip_serializing_if = "RegistryImage::is_unused")]
    pub registry: Arc<RegistryImage>,
    /// Webhooks by the names of their queues.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub webhooks: SharedMap<GroupName, Arc<WebhookImage>>,
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub inlets: SharedMap<InletName, Arc<InletImage>>,
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub mirrors: SharedMap<MirrorName, Arc<MirrorImage>>,
    /// The members of each project.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub projects: SharedMap<ProjectName, Arc<BTreeSet<ProjectMember>>>,
}

/// A topic in the metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TopicImage {
    pub id: TopicId,
    /// Counts its changes from 1, without those of leaders and replicas.
    pub version: u64,
    /// The settings that differ from the defaults.
    #[serde(deserialize_with = "trees")]
    pub config: BTreeMap<String, Value>,
    /// Whether the default of `wire.format` is `confluent`. It never changes, so a tool that resets all settings keeps
    /// the bytes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_confluent: bool,
    /// How far the processors that read it as a table have come.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readers: Vec<ReadPositions>,
    /// Only the snapshots and backups of 0.4.0 have it.
    #[serde(default, skip_serializing)]
    pub has_page_writes: IgnoredAny,
    /// Whether producers have spelled the keys of a table on it in several styles.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_mixed_keys: bool,
    /// All partitions that ever existed, by number; the active ones come first. Each is shared with earlier images
    /// until it changes.
    pub partitions: Vec<Arc<PartitionImage>>,
}

/// A module in the metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModuleImage {
    /// The user who stored its first version.
    pub owner: Principal,
    /// The version that its name alone means.
    pub active: u32,
    /// The versions in the order of their numbers, at least one. Only the chunks of a version change.
    pub versions: Vec<Arc<ModuleVersionImage>>,
    /// The numbers of the versions. `None` until a version is deleted, which means that they count from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub numbers: Option<VersionNumbers>,
    /// The trial of the last activation, also after its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<TrialImage>,
    /// The CPU time for a record; none is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record_ms: Option<u64>,
    /// The CPU time for a start; none is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_ms: Option<u64>,
}

/// A version of a module in the metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModuleVersionImage {
    /// The digest of the version's bytes.
    pub digest: ModuleDigest,
    /// The size of the version.
    pub size_bytes: u64,
    /// The worlds that the version implements.
    pub worlds: Vec<ModuleWorld>,
    /// A JSON Schema of its config; none accepts every config.
    #[serde(default, deserialize_with = "trees")]
    pub config_schema: Option<Value>,
    pub created_at: Timestamp,
    /// The records of the [topic of modules](ModuleImage::topic_name) that have its bytes, in order. Empty while only
    /// the file of a single node has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chunks: Vec<Offset>,
    /// For a script, the version of [the module of interpreters](ModuleImage::interpreter_name) that runs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interpreter: Option<ModuleDigest>,
}

/// A processor in the metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProcessorImage {
    /// The user who stored it first; it reads and writes with this user's permissions.
    pub owner: Principal,
    /// The version of the processor's definition, counted from 1.
    pub version: u64,
    /// Whether a user or a restore has paused the processor.
    pub paused: bool,
    /// Whether a restore has paused it, and no command has paused or resumed it since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused_by_restore: bool,
    /// The processor's definition.
    pub spec: Arc<ProcessorSpec>,
}

impl Image {
    /// The image of a cluster without nodes and topics.
    pub fn new(cluster_id: ClusterId) -> Self {
        Self { cluster_id, ..Self::default() }
    }

    /// The image for a backup: with principals and grants, but without credentials, logins, keys, invitations,
    /// webhooks, waiting audit entries, the rebalance and the secrets of inlets and mirrors.
    #[must_use]
    pub fn without_secrets(&self) -> Self {
        let settings = AccessSettings {
            storage_quotas: self.access.settings.storage_quotas.clone(),
            ticket_key: None,
            requires_login: self.access.settings.requires_login,
        };
        let subjects = self.access.subjects.clone();
        let access = AccessImage { subjects, settings: Arc::new(settings), ..AccessImage::default() };
        let mut image = Self {
            access: Arc::new(access),
            trust: Arc::default(),
            audit: Arc::default(),
            rebalance: None,
            webhooks: SharedMap::default(),
            inlets: self.inlets.iter().map(|(name, inlet)| (name.clone(), Arc::new(inlet.without_secrets()))).collect(),
            mirrors: self.mirrors.iter().map(|(name, row)| (name.clone(), Arc::new(row.without_secrets()))).collect(),
            ..self.clone()
        };
        image.release_deleted_members();
        image
    }

    /// A partition of one of this image's topics, if it has a log.
    pub fn view<'a>(&'a self, topic: &'a TopicImage, partition: PartitionIndex) -> Option<RowView<'a>> {
        let row = topic.partitions.get(partition.0 as usize).filter(|row| row.stage != Stage::Dropped)?;
        Some(RowView { row, rules: topic.rules(), nodes: &self.nodes })
    }

    /// Whether a partition has a leader, and as many in-sync replicas as a write needs.
    pub fn has_enough_replicas(&self, topic: TopicId, partition: PartitionIndex) -> bool {
        let view = self.topics.by_id(topic).and_then(|(_, topic)| self.view(topic, partition));
        view.is_some_and(|RowView { row, rules, nodes }| {
            row.live_leader(nodes).is_some() && row.isr.len() >= row.minimum(rules)
        })
    }

    /// Whether the cluster has never had a second node.
    pub fn was_always_alone(&self) -> bool {
        self.nodes.0.len() <= 1
    }

    /// The format of a topic's records, also of one that a produce would create. Dead letters have the bytes of their
    /// source, so they have its format.
    pub fn wire_format_of(&self, topic: &TopicName) -> WireFormat {
        let source = topic.as_str().strip_suffix(dead_letter::SUFFIX).and_then(|source| TopicName::new(source).ok());
        match source.iter().chain([topic]).find_map(|name| self.topics.get(name)) {
            Some(found) => found.wire_format(),
            None => WireFormat::Confluent,
        }
    }

    /// The stored interpreter with this digest.
    pub fn interpreter(&self, digest: ModuleDigest) -> Option<&Arc<ModuleVersionImage>> {
        let interpreters = self.modules.get(&ModuleImage::interpreter_name())?;
        interpreters.version(interpreters.number_of(digest)?)
    }

    /// All versions of all modules.
    pub fn module_versions(&self) -> impl Iterator<Item = &Arc<ModuleVersionImage>> {
        self.modules.values().flat_map(|module| &module.versions)
    }
}

impl TopicImage {
    /// The first version of a topic, before it gets its partitions.
    pub(crate) fn new(id: TopicId, config: BTreeMap<String, Value>, follows_confluent: bool) -> Self {
        Self {
            id,
            version: 1,
            config,
            follows_confluent,
            readers: Vec::new(),
            has_page_writes: IgnoredAny,
            has_mixed_keys: false,
            partitions: Vec::new(),
        }
    }

    /// The settings on which replication depends.
    pub fn rules(&self) -> TopicRules {
        let [replication_factor, min_insync_replicas] =
            [REPLICATION_FACTOR, MIN_INSYNC_REPLICAS].map(|name| u32::try_from(self.config.get(name)?.as_u64()?).ok());
        let is_page_cache = self.config.get("durability").is_some_and(|value| value == "page-cache");
        TopicRules { replication_factor, min_insync_replicas, is_page_cache }
    }

    /// Whether the topic's `cleanup.policy` includes compaction.
    pub fn is_compacted(&self) -> bool {
        CleanupPolicy::of(&self.config).compact
    }

    pub fn wire_format(&self) -> WireFormat {
        let set = self.config.get(WireFormat::SETTING).and_then(Value::as_str).and_then(WireFormat::named);
        set.unwrap_or(if self.follows_confluent { WireFormat::Confluent } else { WireFormat::Legacy })
    }

    /// The values in use.
    ///
    /// # Errors
    /// If this version does not know a setting or its value.
    pub fn settings(&self) -> Result<TopicConfig, ConfigError> {
        Ok(TopicConfig { wire_format: self.wire_format(), ..TopicConfig::new(&self.config)? })
    }

    /// All settings with the values in use. The defaults of replication are those of the first partition.
    pub fn effective_config(&self) -> BTreeMap<String, Value> {
        let replicas = self.partitions.first().map_or(1, |row| row.replicas.len() - row.adding.len());
        let mut set = self.config.clone();
        set.entry(REPLICATION_FACTOR.to_owned()).or_insert(replicas.into());
        set.entry(MIN_INSYNC_REPLICAS.to_owned()).or_insert(self.rules().minimum_of(replicas).into());
        set.insert(WireFormat::SETTING.to_owned(), self.wire_format().name().into());
        TopicConfig::effective(&set)
    }

    /// The partitions that have a log.
    pub fn rows(&self) -> impl Iterator<Item = (PartitionIndex, &Arc<PartitionImage>)> {
        (0..).map(PartitionIndex).zip(&self.partitions).filter(|(_, row)| row.stage != Stage::Dropped)
    }

    /// The number of active partitions; they are the first ones.
    pub fn active_count(&self) -> u32 {
        let active = self.partitions.iter().take_while(|partition| partition.stage == Stage::Active).count();
        u32::try_from(active).expect("at most PARTITIONS_MAX")
    }
}

impl ModuleImage {
    /// The topic with the bytes of all modules of a cluster.
    pub fn topic_name() -> TopicName {
        TopicName::new("__modules").expect("it is a valid name")
    }

    /// The module whose versions are the interpreters of scripts.
    pub fn interpreter_name() -> ModuleName {
        ModuleName::new("__javascript").expect("it is a valid name")
    }
}
