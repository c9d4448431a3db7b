//! The calls of clients about the store as a whole. Each needs Alter on the cluster, and works on any node.

use std::time::Duration;

use futures_util::future::join3;
use levada_api::FailedUpload;
use levada_api::StoreState;
use levada_metadata::{Command, FinishedBackup, Image, StoreChange, StoreHealth};
use levada_model::{Operation, Principal, Resource, StoreId, TopicName};
use levada_object_store::{Store, StoreRoot, StoreStats};
use levada_threads::{boxed, random_id};
use tokio::time::timeout;

use crate::backup::{BACKUP_WAIT_DEFAULT, BackupMade, back_up_and_check, store_of, uses_store};
use crate::coverage::Coverage;
use crate::error::BackupError;
use crate::repair::{Verified, VerifyOptions, verify};
use crate::service::BackupService;
use crate::{format, owner, schedule};

/// The longest wait for uploads that a client may ask for.
pub const BACKUP_WAIT_MAX: Duration = Duration::from_mins(10);
/// How long a description waits for the quorum, and then for the store. It must also answer while they are down.
const DESCRIBE_WAIT: Duration = Duration::from_secs(3);

/// The store, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreDescription {
    /// The URL of the object storage, without the id.
    pub url: String,
    /// The store's id; `None` until the cluster first uses the store.
    pub id: Option<StoreId>,
    /// Whether it works.
    pub state: StoreState,
    /// Why it does not, and what to do.
    pub error: Option<String>,
    /// What checks and sweeps have found.
    pub health: StoreHealth,
    /// The partitions whose last upload has failed.
    pub failed_uploads: Vec<FailedUpload>,
    pub last_backup: Option<FinishedBackup>,
    /// The topics of users whose records no backup has.
    pub topics_without_tier: Vec<TopicName>,
}

impl BackupService {
    /// Describes the store, and calls it once to see whether it answers.
    ///
    /// # Errors
    /// Only without the permission.
    #[boxed]
    pub async fn describe_store(&self, who: &Principal) -> Result<StoreDescription, BackupError> {
        self.authorize(who)?;
        // Without a quorum, the node's own image is the best answer.
        _ = timeout(DESCRIBE_WAIT, self.engine.catch_up()).await;
        let image = self.engine.image();
        let root = self.engine.store().map(|store| &store.root);
        let own = image.store.as_deref();
        let id = image.store.as_ref().map(|own| own.id);
        let error = async {
            match root {
                None => None,
                Some(_) if !uses_store(&self.engine, &image) => None,
                Some(_) if own.is_some_and(|own| own.is_taken_over) => Some(BackupError::TakenOver.to_string()),
                Some(root) => probe(root, id).await,
            }
        };
        // A read may just have found a bad object.
        let sighted = async {
            if let Some(store) = store_of(&self.engine, &image) {
                _ = timeout(DESCRIBE_WAIT, self.health.follow_sightings(&store)).await;
            }
        };
        let (error, failed_uploads, ()) = join3(error, self.engine.uploader().failed_anywhere(), sighted).await;
        let health = self.health.known();
        let state = state_of(&image, error.is_some(), &health, &failed_uploads);
        let untiered = image.topics.iter().filter(|(name, topic)| !name.is_internal() && !image.has_tier(topic.id));
        Ok(StoreDescription {
            url: root.map(|root| root.url().to_owned()).unwrap_or_default(),
            id,
            state,
            error: error.or_else(|| explain(&health, &failed_uploads)),
            health,
            failed_uploads,
            last_backup: own.and_then(|own| own.last_backup),
            topics_without_tier: untiered.map(|(name, _)| name.clone()).collect(),
        })
    }

    /// Makes a backup now. It waits for uploads for `wait`: 30 s by default, and [`BACKUP_WAIT_MAX`] at most.
    #[boxed]
    pub async fn back_up(&self, who: &Principal, wait: Option<Duration>) -> Result<BackupMade, BackupError> {
        self.authorize(who)?;
        let wait = wait.unwrap_or(BACKUP_WAIT_DEFAULT).min(BACKUP_WAIT_MAX);
        back_up_and_check(&self.health, who, Coverage::AllTopics, wait).await
    }

    /// Checks the objects that the cluster and its newest backup need. It ends when `who` loses the permission.
    ///
    /// # Errors
    /// See [`BackupError`]. A bad object is no error.
    #[boxed]
    pub async fn verify_store(&self, who: &Principal, options: VerifyOptions) -> Result<Verified, BackupError> {
        let store = self.used_store(who).await?;
        let verified = async {
            let _guard = self.verifying.lock().await;
            verify(&self.health, who, &store, options).await
        };
        let check = &|| self.engine.check_access(who, Operation::Alter, Resource::Cluster);
        tokio::select! {
            biased;
            verified = verified => verified,
            denied = self.engine.access().until_denied(who, check) => Err(denied.into()),
        }
    }

    /// The readable backups in the store, newest first, also those of earlier owners.
    #[boxed]
    pub async fn list_backups(&self, who: &Principal) -> Result<Vec<FinishedBackup>, BackupError> {
        match self.used_store(who).await {
            Err(BackupError::Unused) => Ok(Vec::new()),
            store => Ok(format::summaries(&store?).await?),
        }
    }

    /// Makes this cluster the owner of the store, which stops the other one. It changes nothing if this cluster is the
    /// owner.
    ///
    /// # Errors
    /// [`BackupError::Conflict`] if the store may lose, or has lost, objects that this cluster needs.
    #[boxed]
    pub async fn take_over(&self, who: &Principal) -> Result<StoreDescription, BackupError> {
        owner::take_over(&self.engine, who, &self.used_store(who).await?).await?;
        self.describe_store(who).await
    }

    /// Gives up all objects and backups, and begins a store with a new id at the same URL. It deletes nothing.
    ///
    /// # Errors
    /// See [`BackupError`]. The URL must accept writes.
    #[boxed]
    pub async fn forget_store(&self, who: &Principal) -> Result<StoreDescription, BackupError> {
        let new = self.used_store(who).await?.root().store(StoreId(random_id()));
        new.create().await?;
        self.engine.propose(who, Command::ChangeStore(StoreChange::Forget { id: new.id() })).await?;
        self.describe_store(who).await
    }

    /// The state of the store according to this node's last calls. It makes no call.
    pub fn store_state(&self) -> StoreState {
        let has_failed = self.engine.store().is_some_and(|store| store.root.failure().is_some());
        state_of(&self.engine.image(), has_failed, &self.health.known(), &self.failed_uploads_here())
    }

    /// What checks and sweeps have found. It makes no call.
    pub fn store_health(&self) -> StoreHealth {
        self.health.known()
    }

    /// The partitions of this node whose last upload has failed.
    pub fn failed_uploads_here(&self) -> Vec<FailedUpload> {
        self.engine.uploader().failed_here()
    }

    /// The counts of this node's client for the store.
    pub fn store_stats(&self) -> StoreStats {
        self.engine.store().map(|store| store.root.stats()).unwrap_or_default()
    }

    /// The time since the cluster's newest backup; none before the first.
    pub fn backup_age(&self) -> Option<Duration> {
        schedule::backup_age(&self.engine)
    }

    fn authorize(&self, who: &Principal) -> Result<(), BackupError> {
        Ok(self.engine.access().authorize(who, Operation::Alter, Resource::Cluster)?)
    }

    async fn used_store(&self, who: &Principal) -> Result<Store, BackupError> {
        self.authorize(who)?;
        self.engine.catch_up().await?;
        store_of(&self.engine, &self.engine.image()).ok_or(BackupError::Unused)
    }
}

fn state_of(image: &Image, has_failed: bool, health: &StoreHealth, failed_uploads: &[FailedUpload]) -> StoreState {
    match &image.store {
        Some(own) if own.is_taken_over => StoreState::TakenOver,
        _ if has_failed => StoreState::Unavailable,
        None => StoreState::Unused,
        _ if health.bad_count() > 0 => StoreState::Damaged,
        _ if health.sweep_error.is_some() || !failed_uploads.is_empty() => StoreState::Failing,
        _ => StoreState::Ok,
    }
}

/// The worst fault of a store that answers.
fn explain(health: &StoreHealth, failed_uploads: &[FailedUpload]) -> Option<String> {
    if health.bad_count() > 0 {
        let objects = match health.bad_count() {
            1 => "1 object is".to_owned(),
            count => format!("{count} objects are"),
        };
        return Some(format!(
            "{objects} missing or damaged, so the backups are incomplete; a repair uploads again what the disks have"
        ));
    }
    if let Some(FailedUpload { topic, partition, node, error }) = failed_uploads.first() {
        return Some(format!("node {node} cannot upload partition {partition} of {topic}, so its disk grows: {error}"));
    }
    health
        .sweep_error
        .as_ref()
        .map(|error| format!("the sweep fails, so deleted records stay in the object store: {error}"))
}

/// Why the store is unavailable, if it is. A full one answers reads, so the last write counts too.
async fn probe(root: &StoreRoot, id: Option<StoreId>) -> Option<String> {
    let read = async {
        match id {
            Some(id) => root.store(id).check().await,
            None => root.store_ids().await.map(drop),
        }
    };
    match timeout(DESCRIBE_WAIT, read).await {
        Ok(read) => read.err().or_else(|| root.failure()).map(|error| error.to_string()),
        Err(_) => {
            Some(format!("the object store at {} has not answered within {} s", root.url(), DESCRIBE_WAIT.as_secs()))
        }
    }
}
