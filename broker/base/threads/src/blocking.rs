//! Where work runs that blocks or must not be dropped half-way: on threads, or in a [simulation](crate::Simulation) as
//! tasks of its one thread. It also has the wait for many futures.
//!
//! Not here: the limit for heavy computing (`cpu_work`).

use std::any::Any;
use std::num::NonZero;
use std::pin::Pin;
use std::thread;

use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::simulation::is_simulated;

/// The result of any task. tokio's code for tasks is large, and is compiled for each type of work and result, so all
/// work here has the same types.
pub(crate) type AnyResult = Box<dyn Any + Send>;

/// Runs work that blocks on a thread that may block. It runs to its end even if the returned future is dropped.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    downcast(result_of(start_blocking(Box::new(|| Box::new(work())))).await)
}

/// Runs async work of several steps to its end, even if the returned future is dropped.
pub async fn run_to_completion<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    downcast(result_of(start(Box::pin(async { Box::new(work.await) as AnyResult }))).await)
}

/// Starts a task that runs to its end.
pub fn spawn_task(runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) {
    spawn_boxed(runtime, Box::pin(task));
}

fn spawn_boxed(runtime: &Handle, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
    runtime.spawn(task);
}

fn start_blocking(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    if is_simulated() { start(Box::pin(async { work() })) } else { tokio::task::spawn_blocking(work) }
}

fn start(work: Pin<Box<dyn Future<Output = AnyResult> + Send>>) -> JoinHandle<AnyResult> {
    tokio::spawn(work)
}

pub(crate) fn downcast<T: 'static>(result: AnyResult) -> T {
    *result.downcast().expect("the work returns this type")
}

async fn result_of(task: JoinHandle<AnyResult>) -> AnyResult {
    match task.await {
        Ok(value) => value,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // Only the end of the runtime cancels the task, and ends this future too.
            Err(_) => std::future::pending().await,
        },
    }
}

/// Runs the work for all items on a few threads. Returns the results in the order of the items. Blocks.
pub fn run_in_parallel<I: Send, T: Send>(items: Vec<I>, work: impl Fn(I) -> T + Sync) -> Vec<T> {
    const THREADS_MAX: usize = 8;
    let threads = thread::available_parallelism().map_or(2, NonZero::get).clamp(2, THREADS_MAX).min(items.len());
    if threads < 2 || is_simulated() {
        return items.into_iter().map(work).collect();
    }
    let count = items.len();
    let waiting = Mutex::new(items.into_iter().enumerate());
    let results = Mutex::new(Vec::with_capacity(count));
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let next = waiting.lock().next();
                    let Some((number, item)) = next else { break };
                    let result = work(item);
                    results.lock().push((number, result));
                }
            });
        }
    });
    let mut results = results.into_inner();
    results.sort_unstable_by_key(|(number, _)| *number);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Runs futures concurrently, and returns their results in the order of the futures.
///
/// The `join_all` of `futures_util` compiles its queue and its heap again for each type of future. This one shares one
/// copy, at the price of an allocation for each future, so the paths of records use the library's.
pub fn join_all<'a, F>(futures: impl IntoIterator<Item = F>) -> BoxFuture<'a, Vec<F::Output>>
where
    F: Future<Output: Send> + Send + 'a,
{
    let futures: Vec<F> = futures.into_iter().collect();
    Box::pin(async move {
        let mut results: Vec<Option<F::Output>> = Vec::new();
        results.resize_with(futures.len(), || None);
        let mut running: Vec<BoxFuture<'_, ()>> = Vec::with_capacity(futures.len());
        for (future, result) in futures.into_iter().zip(&mut results) {
            running.push(Box::pin(future.map(move |output| *result = Some(output))));
        }
        join_boxed(running).await;
        results.into_iter().flatten().collect()
    })
}

#[inline(never)]
fn join_boxed(futures: Vec<BoxFuture<'_, ()>>) -> BoxFuture<'_, Vec<()>> {
    Box::pin(future::join_all(futures))
}

#[cfg(test)]
mod tests {
    use std::thread::current;

    use tokio::sync::Barrier;

    use super::*;
    use crate::Simulation;

    #[tokio::test]
    async fn blocking_work_has_threads_of_its_own_except_in_a_simulation() {
        let here = current().id();
        assert_ne!(run_blocking(|| current().id()).await, here);
        let _simulation = Simulation::begin(0);
        assert_eq!(run_blocking(|| current().id()).await, here);
        assert_eq!(run_in_parallel(vec![1, 2, 3], |item| (item, current().id())), [1, 2, 3].map(|item| (item, here)));
    }

    #[tokio::test]
    async fn futures_that_wait_for_each_other_all_end_and_keep_their_order() {
        for count in [0, 3, 100] {
            let barrier = &Barrier::new(count);
            let results = join_all((0..count).map(|index| async move {
                barrier.wait().await;
                index
            }));
            assert_eq!(results.await, (0..count).collect::<Vec<_>>());
        }
    }

    #[test]
    fn results_have_the_order_of_the_items() {
        assert_eq!(
            run_in_parallel((0..1_000).collect(), |item| item * 2),
            (0..1_000).map(|item| item * 2).collect::<Vec<_>>()
        );
    }
}
