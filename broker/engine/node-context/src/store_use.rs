//! When a cluster may use the object store, and its first use. Not here: what goes there (the engine's `tier`, and the
//! services).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_engine_errors::TopicError;
use levada_membership::MetadataError;
use levada_metadata::{Command, Refusal, StoreChange, StoreImage};
use levada_model::{StoreId, TableConfig, TierConfig, TopicConfig, TopicName, dead_letter};
use levada_object_store::StoreRoot;
use levada_threads::{boxed, random_id};
use serde_json::Value;

use crate::context::Context;

const SHARE_STORE: &str = "start all nodes with the same --store-url";

impl Context {
    /// Adds what `--retention-ms` and `--store-url` choose to the settings of a new user topic, unless they say
    /// otherwise. The topic stores these values, so that a node with other flags never deletes its records.
    pub fn add_default_settings(&self, name: &TopicName, set: &mut BTreeMap<String, Value>) {
        if name.is_internal() {
            return;
        }
        if let Some(ms) = self.default_retention_of(name) {
            set.entry(TopicConfig::RETENTION.to_owned()).or_insert(ms.into());
        }
        if self.has_store_url() {
            set.entry(TierConfig::ENABLE.to_owned()).or_insert(true.into());
        }
    }

    /// The `retention.ms` that a topic stores if it is created or reset without one.
    pub fn default_retention_of(&self, name: &TopicName) -> Option<i64> {
        if dead_letter::is_default_topic(name.as_str()) { None } else { self.default_retention_ms }
    }

    /// Checks the settings that a client wants for a topic. `old` has its present ones, if it exists.
    pub fn check_settings(
        &self,
        old: Option<&BTreeMap<String, Value>>,
        new: &BTreeMap<String, Value>,
    ) -> Result<TopicConfig, TopicError> {
        let config = TopicConfig::check_change(old, new)?;
        let has_new_columns =
            !old.is_some_and(|old| TableConfig::is_on(old) && old.get("iceberg.schema") == new.get("iceberg.schema"));
        if has_new_columns && config.table.as_ref().is_some_and(|table| table.schema.has_decimals()) {
            self.metadata.image().nodes.require_upgrade("decimal columns of Iceberg tables")?;
        }
        let turned_on = if config.tier.is_some() && !old.is_some_and(TierConfig::is_on) {
            TierConfig::ENABLE
        } else if config.table.is_some() && !old.is_some_and(TableConfig::is_on) {
            TableConfig::ENABLE
        } else {
            return Ok(config);
        };
        self.check_shared_store(turned_on).map(|()| config)
    }

    /// Checks that all nodes reach the store, which `user` needs.
    pub fn check_shared_store(&self, user: &str) -> Result<(), TopicError> {
        if self.has_shared_store() {
            return Ok(());
        }
        Err(TopicError::StoreRequired(format!("{user} needs an object store that all nodes reach; {SHARE_STORE}")))
    }

    /// Checks that a further node could read what is in the store.
    pub(crate) fn check_store_is_shared(&self) -> Result<(), String> {
        if self.has_store_url() || !self.metadata.image().needs_store() {
            return Ok(());
        }
        Err(format!(
            "store-required: topics use the object store in the data directory of node {}, which other nodes do not reach; move its \
             folder `store` to a shared directory or a bucket, and {SHARE_STORE}",
            self.node()
        ))
    }

    /// The store in the metadata. The first call creates it. The error is a message for the operator.
    #[boxed]
    pub async fn use_store(&self) -> Result<Arc<StoreImage>, String> {
        let root = &self.store.as_ref().ok_or_else(|| format!("this node has no object store; {SHARE_STORE}"))?.root;
        if let Some(store) = &self.metadata.image().store {
            return Ok(store.clone());
        }
        let mut proposed = self.proposed_store.lock().await;
        self.metadata.catch_up().await.map_err(|error| error.to_string())?;
        let image = self.metadata.image();
        if image.store.is_none() {
            if !self.has_shared_store() {
                return Err(format!("node {} has no --store-url; {SHARE_STORE}", self.node()));
            }
            self.create_store(root, *proposed.get_or_insert_with(|| StoreId(random_id()))).await?;
        }
        self.metadata
            .image()
            .store
            .clone()
            .ok_or_else(|| "this node has not learned of the new object store yet; try again".to_owned())
    }

    /// The first object comes before the id is in the metadata. So its absence always means a wrong URL or a lost
    /// store.
    async fn create_store(&self, root: &StoreRoot, id: StoreId) -> Result<(), String> {
        let store = root.store(id);
        store.create().await.map_err(|error| error.to_string())?;
        match self.metadata.propose(Command::ChangeStore(StoreChange::Init { id })).await {
            Ok(_) => tracing::info!(url = root.url(), %id, "the cluster begins to use the object store"),
            // Another node was first. A restore would have to ask which of two stores is meant.
            Err(MetadataError::Refused(Refusal::StoreChanged)) => {
                if self.metadata.image().store.as_ref().is_some_and(|first| first.id != id)
                    && let Err(error) = store.delete(&["store.json".to_owned()]).await
                {
                    tracing::warn!(%error, "an unused store.json was not deleted");
                }
            }
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }

    /// Whether all nodes can reach the store of this one.
    pub fn has_shared_store(&self) -> bool {
        self.has_store_url() || (self.store.is_some() && self.is_alone())
    }

    fn has_store_url(&self) -> bool {
        self.store.as_ref().is_some_and(|store| store.has_url)
    }
}
