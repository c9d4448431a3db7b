//! Keeps a task that wakes itself on its thread.
//!
//! The halves of a connection are futures of one task, and wake each other once or twice for a request. tokio then
//! queues the task and wakes another thread to steal it, which costs more than a small request does. Not here:
//! `yield_now` and tokio's budget. They wake a task after its poll, so they cause no further poll here.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;

/// The maximum number of consecutive polls. A future that still wakes itself then waits behind the other tasks.
const POLLS_MAX: usize = 3;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

/// Runs a future. If it is woken during its poll, it is polled again at once.
pub async fn absorb_own_wakes<T>(mut future: Pin<&mut (dyn Future<Output = T> + Send + '_)>) -> T {
    let wakes = Arc::new(Wakes { state: AtomicU8::new(0), task: Mutex::new(Waker::noop().clone()) });
    let waker = Waker::from(Arc::clone(&wakes));
    poll_fn(|task| {
        wakes.task.lock().clone_from(task.waker());
        for _ in 0..POLLS_MAX {
            wakes.state.swap(POLLING, Ordering::AcqRel);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            if wakes.state.swap(0, Ordering::AcqRel) & WOKEN == 0 || polled.is_ready() {
                return polled;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

struct Wakes {
    state: AtomicU8,
    task: Mutex<Waker>,
}

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, Ordering::AcqRel) & POLLING == 0 {
            self.task.lock().wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::AtomicUsize;

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_future_that_wakes_itself_continues_at_once_but_not_for_ever() {
        for (own_wakes, expected) in [(POLLS_MAX - 1, (Poll::Ready(()), 0)), (POLLS_MAX, (Poll::Pending, 1))] {
            let mut left = 0..own_wakes;
            let future = pin!(poll_fn(|context| {
                context.waker().wake_by_ref();
                if left.next().is_some() { Poll::Pending } else { Poll::Ready(()) }
            }));
            let task = Arc::new(Task::default());
            let polled = pin!(absorb_own_wakes(future)).poll(&mut Context::from_waker(&Arc::clone(&task).into()));
            assert_eq!((polled, task.0.load(Ordering::Relaxed)), expected);
        }
    }

    #[test]
    fn a_wake_after_a_poll_reaches_the_task_of_the_last_poll() {
        let (sender, receiver) = oneshot::channel::<()>();
        let receiver = pin!(receiver);
        let mut future = pin!(absorb_own_wakes(receiver));
        let tasks = [(); 2].map(|()| Arc::new(Task::default()));
        for task in &tasks {
            assert!(future.as_mut().poll(&mut Context::from_waker(&Arc::clone(task).into())).is_pending());
        }
        drop(sender);
        assert_eq!(tasks.map(|task| task.0.load(Ordering::Relaxed)), [0, 1]);
    }
}
