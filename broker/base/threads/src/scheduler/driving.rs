//! A future whose many small jobs share time slices. A switch of threads for each of them would cost more than their
//! work.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use levada_model::Principal;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::{Scheduler, TIME_SLICE, work_clock};
use crate::task_usage::TaskUsage;

tokio::task_local! {
    /// The scheduler whose job polls the running future, and since when.
    static DRIVER: (Scheduler, Instant);
}

#[derive(Default)]
struct Woken(Notify);

impl Scheduler {
    /// Polls a future in jobs of a principal. What the future gives to [`run`](Self::run) is a part of these jobs. It
    /// has no permit while it waits.
    pub async fn drive<T: Send + 'static>(&self, who: &Principal, work: impl Future<Output = T> + Send + 'static) -> T {
        let mut work = Box::pin(work);
        let woken = Arc::new(Woken::default());
        loop {
            let waker = Waker::from(woken.clone());
            let scheduler = self.clone();
            let usage = TaskUsage::current();
            let job = move || {
                let poll = || TaskUsage::within(usage, || work.as_mut().poll(&mut Context::from_waker(&waker)));
                (DRIVER.sync_scope((scheduler, work_clock()), poll), work)
            };
            match self.run(who, job).await {
                (Poll::Ready(result), _) => return result,
                (Poll::Pending, rest) => work = rest,
            }
            woken.0.notified().await;
        }
    }

    /// Whether it [drives](Self::drive) the calling future.
    pub fn is_driving(&self) -> bool {
        DRIVER.try_with(|(driver, _)| Arc::ptr_eq(&driver.0, &self.0)).unwrap_or(false)
    }
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Ends the job of a driven future after one time slice, so that other work gets its permit.
pub(super) async fn offer_permit() {
    if DRIVER.with(|(_, began)| work_clock() - *began >= TIME_SLICE) {
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use tokio::sync::Barrier;
    use tokio::task::JoinSet;

    use super::*;
    use crate::WorkKind;

    #[tokio::test]
    async fn small_jobs_share_slices_and_a_waiting_future_has_no_permit() {
        let scheduler = Scheduler::new(WorkKind::Query, 1);
        // More futures than permits must all reach it.
        let barrier = Arc::new(Barrier::new(8));
        let mut tasks = JoinSet::new();
        for _ in 0..8 {
            let [outer, inner] = [scheduler.clone(), scheduler.clone()];
            let barrier = barrier.clone();
            let work = async move {
                barrier.wait().await;
                let mut sum = 0;
                for n in 1..=1_000 {
                    sum += inner.run(&Principal::operator(), move || n).await;
                }
                sum
            };
            tasks.spawn(async move { outer.drive(&Principal::operator(), work).await });
        }
        assert_eq!(tasks.join_all().await, [500_500; 8]);
        assert!(scheduler.0.slices_begun.load(Ordering::Relaxed) < 8_000);
    }
}
