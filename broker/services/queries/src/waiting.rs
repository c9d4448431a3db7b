//! Waits for a state whose changes a [`Notify`] reports to all its waiters.

use tokio::sync::Notify;

pub(crate) async fn wait_for<T>(changed: &Notify, find: impl Fn() -> Option<T>) -> T {
    loop {
        // Before the test, so that no change comes in between.
        let notified = changed.notified();
        if let Some(found) = find() {
            return found;
        }
        notified.await;
    }
}

pub(crate) async fn wait_until(changed: &Notify, is_over: impl Fn() -> bool) {
    wait_for(changed, move || is_over().then_some(())).await;
}
