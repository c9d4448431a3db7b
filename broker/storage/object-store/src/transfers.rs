//! The threads that move bytes to and from a real store.
//!
//! A task that sends an object keeps its thread for many milliseconds. On the runtime of requests, no thread would poll
//! the other sockets meanwhile. So the library, its connections and its hashes have a runtime of their own.

use std::io;
use std::thread::available_parallelism;

use futures_util::FutureExt;
use levada_threads::spawn_task;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};

use crate::backend::{Answer, Failure};

/// A runtime with half of the cores. The first call starts it, because many nodes never use their store.
#[derive(Default)]
pub(crate) struct Transfers(Mutex<Option<Runtime>>);

impl Transfers {
    /// Runs a call on these threads. It ends if the answer is dropped. The answer borrows `self`, because it would
    /// panic without the runtime.
    pub(crate) fn run<T: Send + 'static>(&self, call: Answer<'static, T>) -> Answer<'_, T> {
        Box::pin(async move {
            let runtime = self.start().map_err(|error| Failure::new(format!("cannot start threads: {error}")))?;
            let (task, answer) = call.remote_handle();
            spawn_task(&runtime, task);
            answer.await
        })
    }

    fn start(&self) -> io::Result<Handle> {
        let mut started = self.0.lock();
        if let Some(runtime) = &*started {
            return Ok(runtime.handle().clone());
        }
        let threads = available_parallelism().map_or(1, |cores| cores.get().div_ceil(2));
        let runtime =
            Builder::new_multi_thread().worker_threads(threads).thread_name("levada-store").enable_all().build()?;
        Ok(started.insert(runtime).handle().clone())
    }
}

impl Drop for Transfers {
    fn drop(&mut self) {
        // A plain drop would wait for the threads, which async code must not do.
        if let Some(runtime) = self.0.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::thread;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_call_runs_on_another_thread_and_ends_with_its_answer() {
        let transfers = Transfers::default();
        let thread = transfers.run(Box::pin(async { Ok(thread::current().id()) })).await;
        assert_ne!(thread.expect("it succeeds"), thread::current().id());

        let (held, released) = oneshot::channel::<()>();
        let answer = transfers.run::<()>(Box::pin(async move {
            let _held = held;
            pending().await
        }));
        assert!(answer.now_or_never().is_none());
        released.await.expect_err("the call is dropped");
    }
}
