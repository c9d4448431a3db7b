//! How a backup makes the leaders on all nodes upload up to its targets. Not here: the uploads (`uploader`).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use levada_metadata::Image;
use levada_model::{Offset, PartitionIndex, TopicId};
use levada_peers::PeerCall;
use levada_threads::{boxed, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use super::Uploader;

/// The request is repeated at this interval, so that it reaches new leaders.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// An offset before which the object store should have all records of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadTarget {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

/// Makes a node upload those of the partitions that it leads. It answers at once: the image shows the result.
#[derive(Serialize, Deserialize)]
pub(crate) struct UploadTo {
    #[serde(rename = "marks")]
    pub(super) targets: Vec<UploadTarget>,
    /// False in a repeated request.
    pub(super) is_first: bool,
}

impl PeerCall for UploadTo {
    const NAME: &'static str = "upload-to";
    type Response = ();
}

impl UploadTarget {
    fn is_reached(&self, image: &Image, diverged: &[Arc<str>]) -> bool {
        image.tier(self.topic, self.partition).is_some_and(|row| {
            row.end >= self.offset && !row.manifest.as_ref().is_some_and(|manifest| diverged.contains(manifest))
        })
    }
}

impl Uploader {
    /// Makes the leaders on all nodes upload, and waits until the rows have reached the targets, as far as they can,
    /// and at most for `wait`. Returns the other targets.
    #[boxed]
    pub async fn upload_to(&self, mut targets: Vec<UploadTarget>, wait: Duration) -> Vec<UploadTarget> {
        let context = &self.context;
        let deadline = Instant::now() + wait;
        let diverged = join_all(targets.iter().map(|target| self.diverged_manifest(*target))).await;
        let diverged: &[_] = &diverged.into_iter().flatten().collect::<Vec<_>>();
        let mut call = UploadTo { targets: targets.clone(), is_first: true };
        loop {
            let image = context.metadata.image();
            call.targets.retain(|target| !target.is_reached(&image, diverged) && self.may_reach(target, &image));
            if call.targets.is_empty() || context.is_closing() || (!call.is_first && Instant::now() >= deadline) {
                targets.retain(|target| !target.is_reached(&image, diverged));
                return targets;
            }
            self.request(&call);
            let reached =
                context.wait_for_image(|image| call.targets.iter().all(|target| target.is_reached(image, diverged)));
            let until = deadline.min(Instant::now() + REPEAT_INTERVAL);
            drop(timeout_at(until, join(context.ask_others(&call, REPEAT_INTERVAL), reached)).await);
            call.is_first = false;
        }
    }

    /// The manifest of a compacted partition, if it may have other records than the log since an unclean election. The
    /// leader replaces it.
    async fn diverged_manifest(&self, target: UploadTarget) -> Option<Arc<str>> {
        let row = self.context.metadata.image().tier(target.topic, target.partition)?.clone();
        let topic = self.context.catalog.topics().by_id(target.topic)?.state_full();
        if !topic.config.cleanup.compact {
            return None;
        }
        let partition = topic.partition(target.partition)?;
        let surviving = partition.surviving_position(row.end, row.last_epoch?).await;
        if surviving.is_ok_and(|end| end == row.end) { None } else { row.manifest.clone() }
    }

    fn may_reach(&self, target: &UploadTarget, image: &Image) -> bool {
        let topics = self.context.catalog.topics();
        let config = topics.by_id(target.topic).and_then(|topic| topic.state().config.tier);
        image.tier(target.topic, target.partition).is_some()
            && !image.store.as_ref().is_some_and(|store| store.is_taken_over)
            && !config.is_some_and(|tier| tier.is_copy_disabled)
    }
}
