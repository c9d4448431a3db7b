//! The *tail* of a partition: the records from an open transaction on, which no upload copies. A backup needs them if a
//! processor has written some of them. Its objects list the open transactions as aborted, and no command publishes
//! them.

use std::sync::Arc;
use std::time::Duration;

use levada_metadata::{TierChange, TierRow};
use levada_peers::PeerCall;
use levada_threads::boxed;
use serde::{Deserialize, Serialize};

use super::upload::Upload;
use super::{UploadTarget, Uploader};

/// Asks the leader of a partition for a row that ends at the target.
#[derive(Serialize, Deserialize)]
pub(crate) struct UploadTail(pub(crate) UploadTarget);

impl PeerCall for UploadTail {
    const NAME: &'static str = "upload-tail";
    type Response = Option<TierRow>;
}

impl Uploader {
    /// A row for a backup that reaches the target, although a transaction is open before it. None in all other cases.
    #[boxed]
    pub async fn upload_tail(&self, target: UploadTarget, wait: Duration) -> Option<TierRow> {
        let context = &self.context;
        let call = UploadTail(target);
        let leader =
            context.metadata.image().topics.by_id(target.topic)?.1.partitions[target.partition.0 as usize].leader?;
        if leader == context.node() {
            return tokio::time::timeout(wait, self.serve_tail(&call)).await.ok()?;
        }
        context.ask(leader, &call, wait).await.ok()?
    }

    /// The names of its objects have a version that is not below that in the backup's image, so the sweep keeps them
    /// with the backup.
    #[boxed]
    pub(crate) async fn serve_tail(&self, &UploadTail(target): &UploadTail) -> Option<TierRow> {
        self.context.catch_up().await.ok()?;
        let (upload, store) = self.upload_of(&self.context.metadata.image(), (target.topic, target.partition))?;
        if !(upload.replica.last_stable_offset()..=upload.replica.high_watermark()).contains(&target.offset) {
            return None;
        }
        let _permit = self.permits.acquire().await.expect("it is never closed");
        let version = upload.row.version + 1;
        let upload = Arc::new(Upload { wanted_end: target.offset, is_tail: true, ..upload });
        store.confirm().await.ok()?;
        let change = upload.run(&self.memory).await;
        let change =
            change.inspect_err(|error| tracing::warn!(%error, "a backup lacks the records after an open transaction"));
        store.confirm().await.ok()?;
        let TierChange::Publish { start, end, last_epoch, bytes, manifest } = change.ok()? else { return None };
        let row = TierRow { version, start: Some(start), end, last_epoch, bytes, manifest, has_dead_entries: false };
        (end >= target.offset).then_some(row)
    }
}
