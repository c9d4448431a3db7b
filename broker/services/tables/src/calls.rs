//! What clients ask about tables: their status, and the calls behind the catalog. All work on any node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_api::IcebergTable;
use levada_iceberg::{Table, TableError};
use levada_metadata::{Image, ObjectKind, StoreHealth, TopicImage};
use levada_model::{Operation, Principal, Resource, TopicId, TopicName};
use levada_object_store::StoreError;
use levada_threads::{CpuWork, boxed, run_for};
use tokio::time::{Instant, timeout_at};

use crate::error::CatalogError;
use crate::files::{Folder, metadata_path};
use crate::positions::Positions;
use crate::service::{ReadTableError, ReadTableWarning, TableService};
use crate::task::Shown;

/// How long a description waits for the node of a task.
const ERROR_WAIT: Duration = Duration::from_secs(1);
/// How long the catalog waits for the first commit of a table, also at a new location.
const FIRST_COMMIT_WAIT: Duration = Duration::from_secs(5);

/// What an engine needs to read a table.
#[derive(Clone, Debug)]
pub struct LoadedTable {
    /// The URL of the metadata file.
    pub metadata_location: String,
    /// The content of the metadata file, which is a JSON object.
    pub metadata: Bytes,
}

impl TableService {
    /// Returns the status of a topic's table, if it has one. It checks no permission, and uses the marks that this node
    /// knows: call it after the topic was described. `health` is the result of the object storage checks.
    #[boxed]
    pub async fn table_status(&self, name: &TopicName, health: &StoreHealth) -> Option<IcebergTable> {
        let image = self.engine.image();
        let topic = topic_with_table(&image, name)?;
        let status = self.status(&image, topic);
        let error = self.ask_error(&image, topic).await.or_else(|| bad_file(health, name));
        Some(IcebergTable { error, warning: self.ask_warning(&image, topic).await, ..status })
    }

    /// The tables whose task runs on this node.
    pub fn local_tables(&self) -> Vec<(TopicName, IcebergTable)> {
        let image = self.engine.image();
        let names: Vec<_> = self.running.lock().iter().flatten().map(|(_, running)| running.name.clone()).collect();
        let statuses = names.into_iter().filter_map(|name| {
            let topic = topic_with_table(&image, &name)?;
            let Shown { error, warning } = self.shown(topic.id);
            Some((name, IcebergTable { error, warning, ..self.status(&image, topic) }))
        });
        statuses.collect()
    }

    /// The part of [`TABLES_MEMORY_BYTES`](levada_model::limits::TABLES_MEMORY_BYTES) that is reserved now.
    pub fn table_memory_bytes(&self) -> u64 {
        self.memory.used_bytes() as u64
    }

    /// The tables whose topics `who` may read, by name.
    pub fn table_names(&self, who: &Principal) -> Vec<TopicName> {
        let engine = &self.engine;
        let image = self.engine.image();
        let names = image.topics.keys().filter(|name| topic_with_table(&image, name).is_some());
        names.filter(|name| engine.check_access(who, Operation::Read, Resource::Topic(name)).is_ok()).cloned().collect()
    }

    /// Checks that a table exists, and that `who` may read its topic. Returns the id of the topic.
    #[boxed]
    pub async fn find_table(&self, who: &Principal, name: &TopicName) -> Result<TopicId, CatalogError> {
        let engine = &self.engine;
        engine.access().authorize(who, Operation::Read, Resource::Topic(name))?;
        if topic_with_table(&engine.image(), name).is_none() {
            engine.catch_up().await?;
        }
        topic_with_table(&engine.image(), name)
            .map(|topic| topic.id)
            .ok_or_else(|| CatalogError::NotFound(name.clone()))
    }

    /// Reads the metadata of a table's last commit from the store, if `who` may read its topic.
    #[boxed]
    pub async fn load_table(&self, who: &Principal, name: &TopicName) -> Result<LoadedTable, CatalogError> {
        let engine = &self.engine;
        let id = self.find_table(who, name).await?;
        let deadline = Instant::now() + FIRST_COMMIT_WAIT;
        loop {
            let image = engine.image();
            let topic = topic_with_table(&image, name).filter(|topic| topic.id == id);
            let topic = topic.ok_or_else(|| CatalogError::NotFound(name.clone()))?;
            if let Some(table) = self.load(who, &image, id).await? {
                return Ok(table);
            }
            let changed = engine.wait_for_image(|newer| newer.table(id) != image.table(id));
            // The wait also ends when the metadata are closed.
            if timeout_at(deadline, changed).await.is_err() || engine.image().table(id) == image.table(id) {
                let cause = self.ask_error(&image, topic).await;
                let cause =
                    cause.unwrap_or_else(|| "its first commit in this object store is running; try again".to_owned());
                return Err(CatalogError::NotReady { topic: name.clone(), cause });
            }
        }
    }

    /// Returns a table's status, without the error and the warning.
    fn status(&self, image: &Image, topic: &TopicImage) -> IcebergTable {
        let commit = image.table(topic.id).and_then(|row| row.commit.as_ref());
        let open = self.engine.topic_by_id(topic.id);
        let file = self.metadata_file(image, topic.id);
        IcebergTable {
            metadata_location: file.map(|(folder, path)| folder.store.url_of(&folder.key(&path))),
            rows: commit.map_or(0, |commit| commit.rows),
            bad_rows: commit.map_or(0, |commit| commit.bad_rows),
            skipped: commit.map_or(0, |commit| commit.skipped),
            lag: open.map_or(0, |open| Positions::new(topic, commit).lag(&open.state())),
            error: None,
            warning: None,
        }
    }

    /// Loads a table's metadata. Returns `None` until the table has a commit at this location, because an engine would
    /// look for the files of an earlier commit in the old store.
    async fn load(&self, who: &Principal, image: &Image, topic: TopicId) -> Result<Option<LoadedTable>, StoreError> {
        let Some((folder, path)) = self.metadata_file(image, topic) else { return Ok(None) };
        let key = folder.key(&path);
        let metadata = folder.store.get(&key).await?;
        let content = metadata.clone();
        match run_for(who, CpuWork::Parse, metadata.len(), move || Table::location_in(&path, &content)).await {
            Ok(location) if location != folder.location() => Ok(None),
            Ok(_) => Ok(Some(LoadedTable { metadata_location: folder.store.url_of(&key), metadata })),
            Err(TableError::Damaged { cause, .. }) => Err(folder.store.damaged(&key, cause)),
            Err(error) => Err(folder.store.damaged(&key, error)),
        }
    }

    /// The folder of a table and the path of its metadata; none before its first commit.
    fn metadata_file(&self, image: &Image, topic: TopicId) -> Option<(Folder, String)> {
        Some((Folder::find(&self.engine, image, topic)?, metadata_path(image.table(topic)?.commit.as_ref()?)))
    }

    async fn ask_error(&self, image: &Image, topic: &TopicImage) -> Option<String> {
        match topic.partitions[0].live_leader(&image.nodes) {
            None => Some("partition 0 has no leader, so no node writes the table".to_owned()),
            Some(node) if node == self.engine.node() => self.shown(topic.id).error,
            Some(node) => match self.engine.ask(node, &ReadTableError(topic.id), ERROR_WAIT).await {
                Ok(error) => error,
                Err(error) => Some(format!("node {node} writes the table, and does not answer: {error}")),
            },
        }
    }

    /// Asks the task for its warning. Returns `None` if its node does not answer, which the table's error reports.
    async fn ask_warning(&self, image: &Image, topic: &TopicImage) -> Option<String> {
        let follows_subject = topic.config.get("iceberg.columns").is_some_and(|value| value == "subject");
        match topic.partitions[0].live_leader(&image.nodes) {
            Some(node) if node == self.engine.node() => self.shown(topic.id).warning,
            Some(node) if follows_subject => {
                self.engine.ask(node, &ReadTableWarning(topic.id), ERROR_WAIT).await.ok()?
            }
            _ => None,
        }
    }
}

fn bad_file(health: &StoreHealth, name: &TopicName) -> Option<String> {
    let bad = health.bad.iter().find(|bad| bad.kind == ObjectKind::Table && bad.topic.as_ref() == Some(name))?;
    Some(format!("it lacks rows, because its file {} is missing or damaged; run `levada store verify`", bad.path))
}

fn topic_with_table<'a>(image: &'a Image, name: &TopicName) -> Option<&'a Arc<TopicImage>> {
    image.topics.get(name).filter(|topic| image.table(topic.id).is_some())
}
