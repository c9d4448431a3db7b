//! The settings of the object store. Its keys are not among them: the store reads those from the environment.

use std::path::Path;

use levada_backup::BackupOptions;
use levada_engine::EngineStore;
use levada_object_store::{Credentials, OptionsError, StoreOptions, StoreRoot, StoreUrl};

/// The store of a node without a URL, in its data directory.
const DEFAULT_DIRECTORY: &str = "store";

/// Where tiers, backups and tables are.
#[derive(Clone, Debug)]
pub struct StoreSettings {
    /// The bucket or directory of all nodes; none: a directory in the data directory, which is only for a single node.
    pub url: Option<StoreUrl>,
    /// The address of an S3 server; none: AWS.
    pub endpoint: Option<String>,
    /// The region of the bucket; none: that of the environment.
    pub region: Option<String>,
    /// The source of the keys for S3.
    pub credentials: Credentials,
    /// The memory limit for cold reads.
    pub cache_bytes: usize,
    /// How often backups are made, and how long they are kept.
    pub backups: BackupOptions,
}

impl Default for StoreSettings {
    fn default() -> Self {
        Self {
            url: None,
            endpoint: None,
            region: None,
            credentials: Credentials::default(),
            cache_bytes: StoreOptions::CACHE_BYTES,
            backups: BackupOptions::default(),
        }
    }
}

impl StoreSettings {
    /// Checks the settings of a node with this data directory. It needs no keys.
    ///
    /// # Errors
    /// The first setting with an invalid value, and its rule. The text does not repeat a key that the value has.
    pub fn check(&self, data_dir: &Path) -> Result<(), String> {
        self.backups.check()?;
        self.options(data_dir).and_then(|options| options.check()).map_err(|error| error.to_string())
    }

    /// The store for the engine. This makes no call of it, so a node starts while its store is down.
    pub(crate) fn open(&self, data_dir: &Path) -> Result<EngineStore, String> {
        self.check(data_dir)?;
        let root = self.options(data_dir).and_then(|options| StoreRoot::open(&options));
        Ok(EngineStore { root: root.map_err(|error| error.to_string())?, has_url: self.url.is_some() })
    }

    fn options(&self, data_dir: &Path) -> Result<StoreOptions, OptionsError> {
        Ok(StoreOptions {
            url: self.url.clone().map_or_else(|| StoreUrl::directory(&data_dir.join(DEFAULT_DIRECTORY)), Ok)?,
            endpoint: self.endpoint.clone(),
            region: self.region.clone(),
            credentials: self.credentials.clone(),
            cache_bytes: self.cache_bytes,
        })
    }
}
