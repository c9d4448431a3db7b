//! Local retention. A segment may be the last copy of its records, so it goes only after its objects were found in the
//! store. A bad object is uploaded again first.
//!
//! Not here: which segments the limits allow (`levada_partition`), and the followers, which take the leader's local
//! start.

use std::sync::Arc;
use std::time::Duration;

use levada_metadata::Image;
use levada_model::Offset;
use levada_node_context::Context;
use levada_object_store::StoreError;
use levada_partition::Partition;
use levada_threads::{boxed, join_all, run_blocking};
use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;

use super::{Repair, Uploader};

/// How long one maintenance waits for a round. On a slow link the round continues without it.
const ROUND_WAIT: Duration = Duration::from_secs(5);
/// The maximum number of partitions that are checked at the same time.
const PARTITIONS_AT_ONCE: usize = 16;

/// The local retention of the partitions that this node leads.
pub(crate) struct LocalRetention {
    context: Arc<Context>,
    uploader: Arc<Uploader>,
    /// Locked by the round that runs.
    round: Arc<Mutex<()>>,
}

impl LocalRetention {
    pub(crate) fn new(context: Arc<Context>, uploader: Arc<Uploader>) -> Self {
        Self { context, uploader, round: Arc::default() }
    }

    /// Removes the uploaded segments that the last maintenance of the logs has selected, unless a round still runs.
    #[boxed]
    pub(crate) async fn apply(self: &Arc<Self>) {
        let context = &self.context;
        let image = context.metadata.image();
        let mut due = Vec::new();
        for topic in context.catalog.topics().iter().filter(|topic| image.stored.contains_key(&topic.id())) {
            due.extend(topic.state().replicas().filter(|replica| replica.uploaded_end() > replica.local_start()));
        }
        if !due.is_empty()
            && let Ok(round) = self.round.clone().try_lock_owned()
        {
            let this = self.clone();
            let (done, is_done) = oneshot::channel();
            context.spawn(async move {
                for some in due.chunks(PARTITIONS_AT_ONCE) {
                    join_all(some.iter().map(|replica| this.retain(replica))).await;
                }
                drop(round);
                _ = done.send(());
            });
            _ = timeout(ROUND_WAIT, is_done).await;
        }
    }

    async fn retain(&self, replica: &Arc<Partition>) {
        let context = &self.context;
        // The store's client logs an outage, and the next check of the store reports a bad manifest.
        let found_end = self.find_objects(&context.metadata.image(), replica).await;
        let end = found_end.unwrap_or_else(|_| replica.local_start());
        if context.directory.fenced().is_some() && !context.directory.is_full() {
            return;
        }
        let replica = replica.clone();
        let context = context.clone();
        let removed = run_blocking(move || {
            if let Err(error) = replica.retain_locally(context.directory.deletion_range(), end)
                && !error.is_out_of_files()
            {
                context.directory.fence(&error);
            }
        });
        removed.await;
    }

    /// The offset up to which the store has the records of the selected segments.
    async fn find_objects(&self, image: &Image, replica: &Partition) -> Result<Offset, StoreError> {
        let key = replica.key();
        let wanted_end = replica.uploaded_end();
        let mut found_end = replica.local_start();
        let root = self.context.store.as_ref().map(|store| &store.root);
        let manifest = image.tier(key.0, key.1).and_then(|row| row.manifest.as_ref());
        let (Some(root), Some(own), Some(manifest)) = (root, &image.store, manifest) else { return Ok(found_end) };
        let tier = root.store(own.id).tier(key.0, key.1);
        for object in tier.contents(manifest, found_end).await?.objects {
            if object.end <= found_end {
                continue;
            }
            // After a bad page, or after the selected segments.
            if object.base > found_end || found_end >= wanted_end {
                break;
            }
            let is_bad = match tier.check_footer(&object).await {
                Ok(()) => own.health.is_bad(&tier.key_of(&object.name)),
                Err(error) if error.is_damage() => true,
                Err(error) => return Err(error),
            };
            if is_bad {
                let topic = image.topics.by_id(key.0).map(|(name, _)| name.as_str());
                let partition = key.1;
                if let Err(error) = self.uploader.repair(key, Repair::Object(object.clone())).await {
                    tracing::warn!(topic, %partition, object.name, %error, "local retention waits for a bad object in object storage");
                    break;
                }
                tracing::warn!(topic, %partition, object.name, "a bad object was uploaded to object storage again");
            }
            found_end = object.end;
        }
        Ok(found_end)
    }
}
