//! What the runners of one processor on different nodes report to each other. Not here: its document and whether it is
//! paused, which the metadata deliver.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use levada_engine::EngineHandle;
use levada_model::{ClusterError, NodeId, PartitionIndex, ProcessorName, Timestamp};
use levada_peers::PeerCall;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::control::Control;
use super::processors::Processors;
use crate::error::ProcessorError;
use crate::task_error::Failure;

/// How long one attempt to deliver a notice takes at most.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);
/// The wait between two attempts.
const RETRY_WAIT: Duration = Duration::from_millis(100);
/// The time after which no further delivery attempt begins.
const DELIVERY_WAIT_MAX: Duration = Duration::from_secs(20);

/// Notifies a node's runner of a processor. The node first gets the newest metadata.
#[derive(Serialize, Deserialize)]
pub(crate) struct NotifyRunner {
    pub(crate) name: ProcessorName,
    pub(crate) notice: Notice,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Notice {
    /// The call returns when the node's tasks have followed the metadata. With `retries`, failed ones start again.
    Follow { retries: bool },
    /// A task of this version of the document has failed, so all tasks stop. The call does not wait for that.
    Failed { version: u64, failure: Failure },
    /// The call returns when the node's operator tasks have checked the groups of their first batches.
    FirstBatches,
    /// The operator tasks of a shadow must reach these stream times. The call does not wait for that.
    ReachTimes(Vec<(PartitionIndex, Timestamp)>),
}

impl PeerCall for NotifyRunner {
    const NAME: &'static str = "notify-processor";
    type Response = Result<(), ClusterError>;
}

impl NotifyRunner {
    /// Returns when each other node has answered or is dead.
    pub(crate) async fn deliver(&self, engine: &EngineHandle) -> Result<(), ClusterError> {
        try_join_all(engine.other_nodes().into_iter().map(|node| self.deliver_to(engine, node))).await.map(drop)
    }

    async fn deliver_to(&self, engine: &EngineHandle, node: NodeId) -> Result<(), ClusterError> {
        let deadline = Instant::now() + DELIVERY_WAIT_MAX;
        while let Err(error) = engine.ask(node, self, ATTEMPT_MAX).await.and_then(|answer| answer) {
            if timeout(RETRY_WAIT, engine.wait_for_image(|image| !image.nodes.is_live(node))).await.is_ok() {
                break;
            }
            if Instant::now() >= deadline || engine.is_closing() {
                return Err(error);
            }
        }
        Ok(())
    }
}

impl Processors {
    /// Makes the runners match the metadata. Returns the change that the runner of this processor has to follow; none
    /// if it has ended. With `retries`, a processor that has failed starts again, although it was not changed.
    pub(crate) fn notify(self: &Arc<Self>, name: &ProcessorName, retries: bool) -> Option<(Arc<Control>, u64)> {
        self.follow_image();
        let control = self.control(name)?;
        let change = control.notify(retries);
        Some((control, change))
    }

    pub(crate) async fn serve_notice(
        self: &Arc<Self>,
        NotifyRunner { name, notice }: NotifyRunner,
    ) -> Result<(), ClusterError> {
        self.engine.catch_up().await?;
        let retries = matches!(notice, Notice::Follow { retries: true });
        let Some((control, change)) = self.notify(&name, retries) else { return Ok(()) };
        match notice {
            Notice::Follow { .. } => control.followed(change).await,
            Notice::Failed { version, failure } => {
                if let Some(definition) =
                    self.definition(&name).ok().filter(|definition| definition.image.version == version)
                {
                    *control.failed_elsewhere.lock() = Some((definition, failure));
                    control.notify(false);
                }
            }
            Notice::ReachTimes(times) => control.times_to_reach.lock().extend(times),
            Notice::FirstBatches => {
                control.followed(change).await;
                control.first_batches_checked().await;
            }
        }
        Ok(())
    }
}

/// Notifies the runners of all live nodes, and waits until their tasks have followed. With `retries`, failed tasks of
/// the other nodes start again. Keeps no engine alive while it waits for this node's tasks.
pub(crate) async fn followed(
    mut processors: Arc<Processors>,
    name: ProcessorName,
    mut retries: bool,
) -> Result<Arc<Processors>, ProcessorError> {
    loop {
        let nodes = processors.engine.other_nodes();
        let change = processors.notify(&name, false);
        let call =
            NotifyRunner { name: name.clone(), notice: Notice::Follow { retries: std::mem::take(&mut retries) } };
        call.deliver(&processors.engine).await.map_err(|error| error.or_possible(true))?;
        let weak = Arc::downgrade(&processors);
        drop(processors);
        if let Some((control, change)) = change {
            control.followed(change).await;
        }
        processors = weak.upgrade().ok_or(ProcessorError::Closing)?;
        // Otherwise the tasks of a node that died meanwhile have moved to nodes that had answered already.
        if processors.engine.other_nodes() == nodes {
            return Ok(processors);
        }
    }
}
