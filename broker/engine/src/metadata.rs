//! Where the metadata live on this node: commands are proposed through one trait, and everything reads the image. On one node
//! redb stores the results; in a cluster the same commands will go through Raft.
//!
//! Not here: what commands do (`levada_metadata`).

mod backend;
mod rows;
mod store;
#[cfg(test)]
mod tests;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use levada_partition::{WatchedValue, run_blocking};
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::time::timeout;

pub(crate) use backend::FileBackend;
pub use levada_metadata::{
    AggregateSpec, AggregationSpec, EmitSpec, FieldSource, Guarantee, KeyPointers, ModuleUse, OnError, ProcessorSpec,
    ProcessorStep, SinkKey, SourceSpec, StartPosition, Then, WindowShape, WindowSpec,
};
pub(crate) use levada_metadata::{
    Applied, Command, Image, ModuleImage, ModuleSetting, ModuleVersionImage, PartitionImage, ProcessorImage, Refusal,
    SourcePosition, Stage, StateImage, StateLayout, TopicImage, find_cycle, module_uses, topic_modules,
};
pub(crate) use store::RedbMetadata;

/// The wait before a part that does not match the image tries again.
const RETRY_WAIT: Duration = Duration::from_secs(1);

/// The one way to change metadata.
///
/// Duties: commands are applied in the order in which they were accepted; when `propose` returns, the result is durable and
/// [`image`](Self::image) shows it; a refused command changes nothing; the same commands give the same image everywhere.
pub(crate) trait Metadata: Send + Sync {
    /// Applies a command durably. Once it is accepted, it is applied even if the future is dropped.
    ///
    /// # Errors
    /// When the command is refused, or no change can be made durable.
    fn propose(&self, command: Command) -> Proposal;

    /// The metadata now.
    fn image(&self) -> Arc<Image>;

    /// Counts the changes of the image. None after the metadata were dropped.
    fn changes(&self) -> Arc<WatchedValue<Option<u64>>>;

    /// Releases the store and rejects all further commands, so that a late one does not write where another engine may have
    /// begun. The image stays. Blocks until the command that is being applied is durable.
    fn close(&self);
}

/// A command on its way.
pub(crate) type Proposal = Pin<Box<dyn Future<Output = Result<Change, MetadataError>> + Send>>;

/// A command that was applied.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Change {
    /// Its result.
    pub(crate) applied: Applied,
    /// An image that has the change. Later commands may be in it too.
    pub(crate) image: Arc<Image>,
}

/// Why a command was not applied.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum MetadataError {
    /// The state does not allow it; nothing was changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It could not be made durable.
    #[error("{reason}")]
    Unavailable {
        /// What happened.
        reason: String,
        /// Whether the change may be there after a restart.
        possible: bool,
        /// Whether the only reason is a full disk: then a later command may succeed.
        is_full: bool,
    },
}

/// Waits for a future on a thread that may block. It must not need the runtime of this thread.
pub(crate) fn wait<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut context = Context::from_waker(&waker);
    // The budget of a task that calls this would never be renewed.
    let mut future = pin!(tokio::task::unconstrained(future));
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(value) => return value,
            Poll::Pending => thread::park(),
        }
    }
}

/// Starts a task that makes a part of the engine match the image: it calls `follow` now and after each change, also if no call
/// of this node proposed it. `follow` may block. It returns whether the part matches the image; if not, it is called again later.
///
/// The task does not keep the part alive. Without a runtime, changes are followed only by the calls that propose them.
pub(crate) fn follow_image<T: Send + Sync + 'static>(
    metadata: &dyn Metadata,
    part: &Arc<T>,
    follow: fn(&Arc<T>) -> bool,
) {
    let Ok(runtime) = Handle::try_current() else { return };
    let (part, changes) = (Arc::downgrade(part), metadata.changes());
    runtime.spawn(async move {
        while let Some(part) = part.upgrade() {
            let Some(followed) = changes.read(|count| *count) else { return };
            let matches = run_blocking(move || follow(&part)).await;
            let changed = changes.wait_for(|count| (*count != Some(followed)).then_some(()));
            if matches {
                changed.await;
            } else {
                // After the wait it is tried again, whether the image has changed or not.
                let _ = timeout(RETRY_WAIT, changed).await;
            }
        }
    });
}
