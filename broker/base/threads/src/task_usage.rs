//! The CPU time of one task, and the client that its time slices count for. Not here: the sums of each principal
//! (`work_time`).

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use levada_model::Principal;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

tokio::task_local! {
    static CURRENT: Arc<TaskUsage>;
}

/// The work of a task that serves several clients of one principal, which come and go.
pub struct TaskUsage {
    client: Mutex<Principal>,
    time: Mutex<Duration>,
}

impl TaskUsage {
    /// The usage of a task that has not worked yet.
    pub fn new(client: &Principal) -> Arc<Self> {
        Arc::new(Self { client: Mutex::new(client.clone()), time: Mutex::default() })
    }

    /// The next [time slices](crate::Scheduler) that the task takes for this client's principal count for this client.
    pub fn attribute_to(&self, client: &Principal) {
        self.client.lock().clone_from(client);
    }

    /// The CPU time of the polls and of the time slices so far. A busy machine does not add to it.
    pub fn time(&self) -> Duration {
        *self.time.lock()
    }

    /// Runs the work of the task, and counts its time.
    pub fn count<F: Future>(self: &Arc<Self>, mut work: Pin<&mut F>) -> impl Future<Output = F::Output> {
        let timed = poll_fn(move |context| {
            let began = thread_cpu_time();
            let poll = work.as_mut().poll(context);
            self.add_since(began);
            poll
        });
        CURRENT.scope(self.clone(), timed)
    }

    /// The usage of the calling task, if it has one.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Runs a part of a task on another thread.
    pub(crate) fn within<T>(usage: Option<Arc<Self>>, work: impl FnOnce() -> T) -> T {
        match usage {
            Some(usage) => CURRENT.sync_scope(usage, work),
            None => work(),
        }
    }

    pub(crate) fn client_for(&self, who: &Principal) -> Principal {
        let client = self.client.lock();
        if *client == *who { client.clone() } else { who.clone() }
    }

    /// Adds the work of this thread since [`thread_cpu_time`] has returned `began`.
    pub(crate) fn add_since(&self, began: Duration) {
        *self.time.lock() += thread_cpu_time().saturating_sub(began);
    }
}

/// How long the calling thread has been on a core.
pub(crate) fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("a CPU time is not negative")
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::thread::sleep;

    use super::*;
    use crate::{Scheduler, WorkKind};

    const WORK: Duration = Duration::from_millis(5);
    const PAUSE: Duration = Duration::from_millis(100);

    #[expect(clippy::disallowed_methods, reason = "the thread must be off its core for some real time")]
    fn work_and_pause() {
        let began = thread_cpu_time();
        while thread_cpu_time() < began + WORK {}
        sleep(PAUSE);
    }

    #[tokio::test]
    async fn the_usage_has_the_cpu_time_of_the_polls_and_the_time_slices_of_its_task() {
        let who = Principal::named("a");
        let usage = TaskUsage::new(&who);
        let work = async {
            work_and_pause();
            Scheduler::new(WorkKind::Query, 1).run(&who, work_and_pause).await;
        };
        usage.count(pin!(work)).await;
        assert!((2 * WORK..PAUSE).contains(&usage.time()), "{:?}", usage.time());
    }
}
