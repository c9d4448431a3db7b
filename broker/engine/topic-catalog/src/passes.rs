//! Passes over very many partitions, such as those of a reader of a whole topic.
//!
//! One pass takes milliseconds without an await. The runtime runs its ready tasks in order, and checks the sockets only
//! after dozens of them. So with a hundred such readers, each step of any other request would wait for a hundred
//! passes.

use std::sync::Arc;

use levada_threads::{boxed, run_to_completion};
use tokio::sync::Semaphore;
use tokio::task::yield_now;

/// A pass over fewer partitions begins at once.
const LONG_PASS_PARTITIONS_MIN: usize = 1_000;
/// The maximum number of long passes that begin between two checks of the sockets.
const LONG_PASSES_TOGETHER_MAX: usize = 2;

/// The long passes that wait. They wait here, and not in the queues of the runtime.
pub struct PassQueue(Arc<Semaphore>);

impl PassQueue {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(LONG_PASSES_TOGETHER_MAX)))
    }

    /// Waits before a pass over so many partitions, until the runtime has checked the sockets and run the other tasks.
    #[boxed]
    pub async fn yield_before_pass(&self, partition_count: usize) {
        if partition_count < LONG_PASS_PARTITIONS_MIN {
            return;
        }
        let permits = self.0.clone();
        // A task, because the future of a stream whose client does not read would keep its permit.
        let yielded = run_to_completion(async move {
            let _permit = permits.acquire().await.expect("it is never closed");
            yield_now().await;
        });
        yielded.await;
    }
}
