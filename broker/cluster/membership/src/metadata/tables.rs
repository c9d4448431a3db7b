//! The image as tables of redb: reading all of it, and writing what differs between two images.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use levada_metadata::{Image, ModuleImage, PartitionImage, Topics};
use levada_model::{ModuleName, NameError, PartitionIndex, SharedMap, TopicId};
use redb::{ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction};

use super::rows::{self, CLUSTER_KEY, ClusterRow};
use super::{access_tables, rebalance_table, registry_tables, store_tables};

pub(super) type Table = TableDefinition<'static, &'static [u8], &'static [u8]>;
const CLUSTER: Table = TableDefinition::new("cluster");
const TOPICS: Table = TableDefinition::new("topics");
const DELETIONS: Table = TableDefinition::new("deletions");
/// Files of earlier versions do not have this table, nor those below.
const PARTITIONS: Table = TableDefinition::new("partitions");
const MODULES: Table = TableDefinition::new("modules");
const MODULE_VERSIONS: Table = TableDefinition::new("module_versions");
const PROCESSORS: Table = TableDefinition::new("processors");
const STATES: Table = TableDefinition::new("processor_states");
const RESETS: Table = TableDefinition::new("processor_resets");
const MISMATCHES: Table = TableDefinition::new("processor_misfits");
const RESULTS: Table = TableDefinition::new("sql_results");
const REBUILDS: Table = TableDefinition::new("sql_rebuilds");
const DECLARATIONS: Table = TableDefinition::new("sql_declarations");
const FUNCTIONS: Table = TableDefinition::new("sql_functions");
const WEBHOOKS: Table = TableDefinition::new("webhooks");
const INLETS: Table = TableDefinition::new("inlets");
const MIRRORS: Table = TableDefinition::new("mirrors");
const PROJECTS: Table = TableDefinition::new("projects");

/// The image, and whether an earlier version wrote it, with the partitions in the topics' rows.
pub(super) fn load(read: &ReadTransaction) -> Result<(Image, bool), String> {
    let cluster = rows_of(read, CLUSTER)?.into_iter().find(|(key, _)| key == CLUSTER_KEY);
    let cluster = ClusterRow::decode(&cluster.ok_or("the cluster's row is missing")?.1)?;
    let (topics, is_old) = load_topics(read)?;
    let deletions = rows_of(read, DELETIONS)?.into_iter().map(|(key, value)| rows::decode_deletion(&key, &value));
    let image = Image {
        cluster_id: cluster.cluster_id,
        next_producer_id: cluster.next_producer_id,
        nodes: cluster.nodes,
        default_retentions_ms: cluster.default_retentions_ms,
        topics,
        deletions: deletions.collect::<Result<_, _>>()?,
        modules: load_modules(read)?,
        processors: load_by_name(read, PROCESSORS, "processor", rows::decode_processor)?,
        states: load_by_name(read, STATES, "processor", rows::decode_plain)?,
        resets: load_by_name(read, RESETS, "processor", rows::decode_plain)?,
        mismatches: load_by_name(read, MISMATCHES, "processor", rows::decode_plain)?,
        results: load_by_name(read, RESULTS, "result", rows::decode_plain)?,
        rebuilds: load_by_name(read, REBUILDS, "rebuild", rows::decode_plain)?,
        declarations: load_by_name(read, DECLARATIONS, "declaration", rows::decode_plain)?,
        functions: load_by_name(read, FUNCTIONS, "function", rows::decode_plain)?,
        access: Arc::new(access_tables::load_access(read)?),
        trust: access_tables::load_row(read, access_tables::TRUST_KEY)?,
        audit: access_tables::load_row(read, access_tables::AUDIT_KEY)?,
        store: store_tables::load_store(read)?,
        stored: store_tables::load_topics(read)?,
        rebalance: rebalance_table::load(read)?,
        registry: registry_tables::load(read)?,
        webhooks: load_by_name(read, WEBHOOKS, "webhook", rows::decode_plain)?,
        inlets: load_by_name(read, INLETS, "inlet", rows::decode_plain)?,
        mirrors: load_by_name(read, MIRRORS, "mirror", rows::decode_plain)?,
        projects: load_by_name(read, PROJECTS, "project", rows::decode_plain)?,
    };
    Ok((image, is_old))
}

/// The topics with their partitions, and whether an earlier version wrote them.
fn load_topics(read: &ReadTransaction) -> Result<(Topics, bool), String> {
    let mut partitions: HashMap<TopicId, Vec<Arc<PartitionImage>>> = HashMap::new();
    for (key, value) in later_rows_of(read, PARTITIONS)? {
        let (topic, index, partition) =
            rows::decode_partition(&key, &value).map_err(|error| format!("the row of partition {key:x?}: {error}"))?;
        let partitions = partitions.entry(topic).or_default();
        if partitions.len() != index.0 as usize {
            return Err(format!("the row of a partition of topic {topic} before partition {index} is missing"));
        }
        partitions.push(Arc::new(partition));
    }
    let mut topics = Topics::default();
    let mut is_old = false;
    for (key, value) in rows_of(read, TOPICS)? {
        let (name, mut topic) = rows::decode_topic(&key, &value)
            .map_err(|error| format!("the row of topic {:?}: {error}", String::from_utf8_lossy(&key)))?;
        if topic.partitions.is_empty() {
            topic.partitions =
                partitions.remove(&topic.id).ok_or_else(|| format!("the partitions of topic {name} are missing"))?;
        } else {
            is_old = true;
        }
        topics.insert(name, Arc::new(topic));
    }
    match partitions.keys().next() {
        Some(topic) => Err(format!("there are partitions of topic {topic}, which has no row")),
        None => Ok((topics, is_old)),
    }
}

/// A table whose keys are names of this kind.
pub(super) fn load_by_name<N: Ord + Clone + TryFrom<String, Error = NameError>, T>(
    read: &ReadTransaction,
    table: Table,
    kind: &str,
    decode: fn(&[u8]) -> Result<T, String>,
) -> Result<SharedMap<N, Arc<T>>, String> {
    let mut all = SharedMap::default();
    for (key, value) in later_rows_of(read, table)? {
        let key = String::from_utf8_lossy(&key);
        let name = N::try_from(key.to_string()).map_err(|error| error.to_string());
        let row = name.and_then(|name| Ok((name, decode(&value)?)));
        let (name, row) = row.map_err(|error| format!("the row of {kind} {key:?}: {error}"))?;
        all.insert(name, Arc::new(row));
    }
    Ok(all)
}

/// The modules, each of which has its versions without a hole.
fn load_modules(read: &ReadTransaction) -> Result<SharedMap<ModuleName, Arc<ModuleImage>>, String> {
    let mut modules = BTreeMap::new();
    for (key, value) in later_rows_of(read, MODULES)? {
        let (name, module) = rows::decode_module(&key, &value)
            .map_err(|error| format!("the row of module {:?}: {error}", String::from_utf8_lossy(&key)))?;
        modules.insert(name, module);
    }
    for (key, value) in later_rows_of(read, MODULE_VERSIONS)? {
        let (name, number, version) =
            rows::decode_module_version(&key, &value).map_err(|error| invalid_version(&key, &error))?;
        let module = modules.get_mut(&name).ok_or_else(|| invalid_version(&key, "its module has no row"))?;
        module.versions.push(Arc::new(version));
        if module.index_of(number) != Some(module.versions.len() - 1) {
            return Err(invalid_version(&key, "the version before it is missing"));
        }
    }
    if let Some((name, _)) = modules.iter().find(|(_, module)| module.version(module.active).is_none()) {
        return Err(format!("the active version of module {name} is missing"));
    }
    Ok(modules.into_iter().map(|(name, module)| (name, Arc::new(module))).collect())
}

fn invalid_version(key: &[u8], error: &str) -> String {
    format!("the row of module version {:?}: {error}", String::from_utf8_lossy(key))
}

/// Keys and values.
type Rows = Vec<(Vec<u8>, Vec<u8>)>;

/// All rows of a table that files of earlier versions may not have, by key.
pub(super) fn later_rows_of(read: &ReadTransaction, table: Table) -> Result<Rows, String> {
    match read.open_table(table) {
        Err(TableError::TableDoesNotExist(_)) => Ok(Vec::new()),
        _ => rows_of(read, table),
    }
}

/// All rows of a table, by key.
fn rows_of(read: &ReadTransaction, table: Table) -> Result<Rows, String> {
    let table = read.open_table(table).map_err(|error| error.to_string())?;
    let rows = table.iter().map_err(|error| error.to_string())?;
    let rows = rows.map(|row| row.map(|(key, value)| (key.value().to_vec(), value.value().to_vec())));
    rows.collect::<Result<_, _>>().map_err(|error| error.to_string())
}

/// Writes what differs between two images.
pub(super) fn persist(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    write.open_table(CLUSTER)?.insert(CLUSTER_KEY, &*ClusterRow::encode(new))?;
    persist_topics(write, old, new)?;
    persist_deletions(write, old, new)?;
    persist_modules(write, old, new)?;
    access_tables::persist(write, old, new)?;
    store_tables::persist(write, old, new)?;
    rebalance_table::persist(write, old, new)?;
    registry_tables::persist(write, old, new)?;
    persist_by_name(write, PROCESSORS, [&old.processors, &new.processors], rows::encode_processor)?;
    persist_by_name(write, STATES, [&old.states, &new.states], rows::encode_plain)?;
    persist_by_name(write, RESETS, [&old.resets, &new.resets], rows::encode_plain)?;
    persist_by_name(write, MISMATCHES, [&old.mismatches, &new.mismatches], rows::encode_plain)?;
    persist_by_name(write, RESULTS, [&old.results, &new.results], rows::encode_plain)?;
    persist_by_name(write, REBUILDS, [&old.rebuilds, &new.rebuilds], rows::encode_plain)?;
    persist_by_name(write, DECLARATIONS, [&old.declarations, &new.declarations], rows::encode_plain)?;
    persist_by_name(write, WEBHOOKS, [&old.webhooks, &new.webhooks], rows::encode_plain)?;
    persist_by_name(write, INLETS, [&old.inlets, &new.inlets], rows::encode_plain)?;
    persist_by_name(write, MIRRORS, [&old.mirrors, &new.mirrors], rows::encode_plain)?;
    persist_by_name(write, PROJECTS, [&old.projects, &new.projects], rows::encode_plain)?;
    persist_by_name(write, FUNCTIONS, [&old.functions, &new.functions], rows::encode_plain)
}

/// Writes the topics that differ, and of their partitions those that differ.
fn persist_topics(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    let mut topics = write.open_table(TOPICS)?;
    let mut partitions = write.open_table(PARTITIONS)?;
    for (name, was, topic) in new.topics.changes(&old.topics) {
        if let Some(was) = was.filter(|was| topic.is_none_or(|topic| topic.id != was.id)) {
            topics.remove(name.as_str().as_bytes())?;
            for (index, _) in (0..).zip(&was.partitions) {
                partitions.remove(&*rows::partition_key(was.id, PartitionIndex(index)))?;
            }
        }
    }
    for (name, was, topic) in new.topics.changes(&old.topics) {
        let Some(topic) = topic else { continue };
        let was = was.filter(|was| was.id == topic.id);
        if was.is_none_or(|was| {
            (was.version, &was.config, &was.readers, was.has_mixed_keys)
                != (topic.version, &topic.config, &topic.readers, topic.has_mixed_keys)
        }) {
            topics.insert(name.as_str().as_bytes(), &*rows::encode_topic(topic))?;
        }
        let known = was.map_or(&[][..], |was| &was.partitions);
        for (index, partition) in topic.partitions.iter().enumerate() {
            if known.get(index) != Some(partition) {
                let index = PartitionIndex(u32::try_from(index).expect("at most PARTITIONS_MAX"));
                partitions.insert(&*rows::partition_key(topic.id, index), &*rows::encode_partition(partition))?;
            }
        }
    }
    Ok(())
}

fn persist_deletions(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    let mut deletions = write.open_table(DELETIONS)?;
    for (id, name) in new.deletions.iter().filter(|(id, _)| !old.deletions.contains_key(*id)) {
        deletions.insert(&id.0.as_bytes()[..], &*rows::encode_plain(name))?;
    }
    for id in old.deletions.keys().filter(|id| !new.deletions.contains_key(*id)) {
        deletions.remove(&id.0.as_bytes()[..])?;
    }
    Ok(())
}

pub(super) fn persist_by_name<N: Ord + ToString, T>(
    write: &WriteTransaction,
    table: Table,
    [old, new]: [&SharedMap<N, Arc<T>>; 2],
    encode: fn(&T) -> Vec<u8>,
) -> Result<(), redb::Error> {
    let mut rows = write.open_table(table)?;
    for (name, _, image) in new.changes(old) {
        match image {
            Some(image) => rows.insert(name.to_string().as_bytes(), &*encode(image))?,
            None => rows.remove(name.to_string().as_bytes())?,
        };
    }
    Ok(())
}

/// Writes the modules that differ.
fn persist_modules(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    let mut modules = write.open_table(MODULES)?;
    let mut versions = write.open_table(MODULE_VERSIONS)?;
    for (name, was, image) in new.modules.changes(&old.modules) {
        match image {
            Some(image) => modules.insert(name.as_str().as_bytes(), &*rows::encode_module(image))?,
            None => modules.remove(name.as_str().as_bytes())?,
        };
        for (number, version) in image.iter().flat_map(|module| module.numbered_versions()) {
            if was.and_then(|module| module.version(number)) != Some(version) {
                versions.insert(&*rows::module_version_key(name, number), &*rows::encode_plain(version))?;
            }
        }
        for (number, _) in was.iter().flat_map(|module| module.numbered_versions()) {
            if image.and_then(|module| module.version(number)).is_none() {
                versions.remove(&*rows::module_version_key(name, number))?;
            }
        }
    }
    Ok(())
}
