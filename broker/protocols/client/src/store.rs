//! Requests about the object store: describe it, check it, make and list backups, restore a topic, take it over, forget
//! it.

use levada_api::{Backup, BackupList, RestoreTopic, RestoredTopic, Store, StoreCheck, StoredBackup};
use reqwest::Method;

use crate::{Client, ClientError};

impl Client {
    /// The state of the store, with the last backup.
    pub async fn store(&self) -> Result<Store, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", "store"])?).await
    }

    /// Compares the store with the manifests. With `read` it checks all bytes, and with `repair` it uploads bad objects
    /// again.
    ///
    /// # Errors
    /// See [`ClientError`]. A bad object is no error.
    pub async fn verify_store(&self, read: bool, repair: bool) -> Result<StoreCheck, ClientError> {
        let request = self.patient(Method::POST, &["v1", "store", "verify"])?;
        self.send_for_json(request.query(&[("read", read), ("repair", repair)])).await
    }

    /// Makes a backup. It waits for uploads at most `wait_ms`, or the server's default time.
    pub async fn create_backup(&self, wait_ms: Option<u64>) -> Result<Backup, ClientError> {
        let request = self.patient(Method::POST, &["v1", "store", "backups"])?;
        self.send_for_json(request.query(&[("wait_ms", wait_ms)])).await
    }

    /// All backups, the newest first.
    pub async fn backups(&self) -> Result<Vec<StoredBackup>, ClientError> {
        let list: BackupList = self.send_for_json(self.request(Method::GET, &["v1", "store", "backups"])?).await?;
        Ok(list.backups)
    }

    /// Creates a topic from a backup. It waits until the broker has copied the records.
    pub async fn restore_topic(&self, topic: &RestoreTopic) -> Result<RestoredTopic, ClientError> {
        self.send_for_json(self.patient(Method::POST, &["v1", "store", "restore-topic"])?.json(topic)).await
    }

    /// Makes this cluster the owner of its store again. Another cluster that uses the store stops its uploads.
    pub async fn take_over_store(&self) -> Result<Store, ClientError> {
        self.send_for_json(self.patient(Method::POST, &["v1", "store", "take-over"])?).await
    }

    /// Gives up a lost store. The records that only the store has are lost, and so are all backups and tables.
    pub async fn forget_store(&self) -> Result<Store, ClientError> {
        self.send_for_json(self.request(Method::DELETE, &["v1", "store"])?.query(&[("accept_loss", "true")])).await
    }
}
