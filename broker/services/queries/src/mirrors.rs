//! What the readers of a node know of mirrors. A computation *fixes* one commit record of each mirror, and reads each
//! of its tables up to the offset in that record. So it sees all of them at one commit of the database.
//!
//! Not here: who writes the tables and the records (`levada_mirrors`), and the rows that later commits have replaced
//! (`key_index`).

mod commits;
mod log;
mod record;
mod waits;
mod warnings;

use std::sync::{Arc, Weak};

use bytes::Bytes;
use levada_engine::{EngineHandle, Topic};
use levada_metadata::MirrorImage;
use levada_model::{Offset, TopicId};
use levada_processors::ProcessorService;
use parking_lot::Mutex;

use crate::error::QueryCause;
pub(crate) use commits::Commits;
use log::{CommitLog, last_value};
pub(crate) use log::{only_partition, until_stable};
pub use record::{CommitRecord, DeclarationHash, TableCommit};
pub(crate) use waits::MirrorLag;
pub use waits::{MirrorFuture, MirrorProgress};

/// The number of unreadable commits after which a query gives up.
pub(crate) const COMMIT_ATTEMPTS_MAX: usize = 4;

/// The mirrors, as the readers of this node see them.
pub(crate) struct Mirrors {
    processors: Arc<ProcessorService>,
    pub(crate) progress: Mutex<Option<Weak<dyn MirrorProgress>>>,
    logs: Mutex<Vec<(TopicId, Arc<CommitLog>)>>,
}

impl Mirrors {
    pub(crate) fn new(processors: Arc<ProcessorService>) -> Self {
        Self { processors, progress: Mutex::default(), logs: Mutex::default() }
    }

    /// The last value of a key in the internal topic of a mirror, after all transactions that are open now have ended.
    pub(crate) async fn last_record(&self, mirror: &MirrorImage, key: &[u8]) -> Result<Option<Bytes>, QueryCause> {
        let topic = self.internal_topic(mirror).await?;
        let partition = only_partition(&topic)?;
        partition.refresh().await?;
        until_stable(&topic, partition.high_watermark()).await?;
        Ok(last_value(&self.processors, &topic, Offset(0), key).await?.0)
    }

    async fn internal_topic(&self, mirror: &MirrorImage) -> Result<Arc<Topic>, QueryCause> {
        let topic = self.engine().open_topic(mirror.topic).await;
        topic.ok_or_else(|| QueryCause::MirrorNotReady("the mirror has just been deleted: try again".to_owned()))
    }

    fn engine(&self) -> &EngineHandle {
        self.processors.engine()
    }

    fn progress(&self) -> Option<Arc<dyn MirrorProgress>> {
        self.progress.lock().as_ref()?.upgrade()
    }

    async fn log_of(&self, mirror: &MirrorImage) -> Result<Arc<CommitLog>, QueryCause> {
        if let Some((_, log)) = self.logs.lock().iter().find(|(id, _)| *id == mirror.topic) {
            return Ok(log.clone());
        }
        let log = Arc::new(CommitLog::new(self.processors.clone(), self.internal_topic(mirror).await?));
        let mut logs = self.logs.lock();
        logs.retain(|(id, known)| *id != mirror.topic && !known.topic.is_deleted());
        logs.push((mirror.topic, log.clone()));
        Ok(log)
    }
}
