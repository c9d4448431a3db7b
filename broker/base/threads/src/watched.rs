//! A value that tasks wait for.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A value that tasks wait for. It notifies them in the order in which they began to wait. (`tokio::sync::watch`
/// notifies them in random order, so that no simulation could be repeated.)
#[derive(Debug, Default)]
pub struct WatchedValue<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T> WatchedValue<T> {
    /// A value that no task waits for yet.
    pub fn new(value: T) -> Self {
        Self { value: Mutex::new(value), changed: Notify::new() }
    }

    /// Reads the present value. It is locked meanwhile.
    pub fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.value.lock())
    }

    /// Changes the value, then notifies all waiting tasks.
    pub fn modify<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut self.value.lock());
        self.changed.notify_waiters();
        result
    }

    /// Waits until `find` returns something for the value, and returns that.
    pub async fn wait_for<R>(&self, find: impl Fn(&T) -> Option<R>) -> R {
        loop {
            // Created before the value is read, so that no change is missed.
            let changed = self.changed.notified();
            if let Some(found) = self.read(&find) {
                return found;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn tasks_are_notified_in_the_order_in_which_they_began_to_wait() {
        let value = Arc::new(WatchedValue::new(0));
        let order = Arc::new(Mutex::new(Vec::new()));
        let tasks: Vec<_> = (0..20)
            .map(|number| {
                let value = value.clone();
                let order = order.clone();
                tokio::spawn(async move {
                    value.wait_for(|value| (*value == 2).then_some(())).await;
                    order.lock().push(number);
                })
            })
            .collect();
        for _ in 0..2 {
            tokio::task::yield_now().await;
            value.modify(|value| *value += 1);
        }
        for task in tasks {
            task.await.expect("no panic");
        }
        assert_eq!(*order.lock(), (0..20).collect::<Vec<_>>());
    }
}
