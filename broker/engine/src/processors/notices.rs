//! What the runners of one processor on different nodes report to each other. Not here: its document and whether it is paused,
//! which the metadata deliver.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use levada_model::{NodeId, ProcessorName};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::Processors;
use super::halt::Failure;
use crate::context::Context;
use crate::error::ClusterError;
use crate::peers::PeerCall;

/// How long one attempt to deliver a notice takes at most.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);
/// The wait between two attempts.
const RETRY_WAIT: Duration = Duration::from_millis(100);
/// After this time no further attempt begins.
const DELIVERY_WAIT_MAX: Duration = Duration::from_secs(20);

/// Notifies a node's runner of a processor. The node first gets the newest metadata.
#[derive(Serialize, Deserialize)]
pub(crate) struct NotifyRunner {
    pub(super) name: ProcessorName,
    pub(super) notice: Notice,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Notice {
    /// The call returns when the node's tasks have followed the metadata. With `retries`, failed ones start again.
    Follow { retries: bool },
    /// A task of this version of the document has failed, so all tasks stop. The call does not wait for that.
    Failed { version: u64, failure: Failure },
    /// The call returns when the node's window tasks have checked the groups of their first batches.
    FirstBatches,
}

impl PeerCall for NotifyRunner {
    const NAME: &'static str = "notify-processor";
    type Response = Result<(), ClusterError>;
}

impl NotifyRunner {
    /// Returns when each other node has answered or is dead.
    pub(super) async fn deliver(&self, context: &Context) -> Result<(), ClusterError> {
        try_join_all(context.other_nodes().into_iter().map(|node| self.deliver_to(context, node))).await.map(drop)
    }

    async fn deliver_to(&self, context: &Context, node: NodeId) -> Result<(), ClusterError> {
        let deadline = Instant::now() + DELIVERY_WAIT_MAX;
        while let Err(error) = context.ask(node, self, ATTEMPT_MAX).await.and_then(|answer| answer) {
            if timeout(RETRY_WAIT, context.wait_for_image(|image| !image.nodes.is_live(node))).await.is_ok() {
                break;
            }
            if Instant::now() >= deadline || context.is_closing() {
                return Err(error);
            }
        }
        Ok(())
    }
}

impl Processors {
    pub(crate) async fn serve_notice(
        self: &Arc<Self>,
        NotifyRunner { name, notice }: NotifyRunner,
    ) -> Result<(), ClusterError> {
        self.context.catch_up().await?;
        let retries = matches!(notice, Notice::Follow { retries: true });
        let Some((control, change)) = self.notify(&name, retries) else { return Ok(()) };
        match notice {
            Notice::Follow { .. } => control.followed(change).await,
            Notice::Failed { version, failure } => {
                if let Some(definition) = self.definition(&name).ok().filter(|it| it.image.version == version) {
                    *control.failed_elsewhere.lock() = Some((definition, failure));
                    control.notify(false);
                }
            }
            Notice::FirstBatches => {
                control.followed(change).await;
                control.first_batches_checked().await;
            }
        }
        Ok(())
    }
}
