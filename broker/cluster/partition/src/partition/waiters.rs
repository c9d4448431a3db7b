//! Readers that wait until a partition's mark has passed an offset. No notification is lost: a reader registers first
//! and then checks the mark, and a mark is moved first and then the readers are notified.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::Offset;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Isolation;

/// The readers that wait for one partition or topic.
#[derive(Debug, Default)]
pub struct WaitingReaders(Mutex<List>);

#[derive(Debug, Default)]
struct List {
    next_id: u64,
    waiting: BTreeMap<u64, Waiting>,
}

#[derive(Debug)]
struct Waiting {
    isolation: Isolation,
    /// The reader is notified when its mark is beyond this offset.
    position: Offset,
    reader: Arc<Notify>,
}

/// A reader's entry in the list, until this is dropped.
#[derive(Debug)]
pub struct WaitingReader {
    list: Arc<WaitingReaders>,
    id: u64,
}

impl WaitingReaders {
    /// Notifies `reader` once: when the mark of its isolation is beyond `position`, or at [`wake_all`](Self::wake_all).
    pub fn register(self: &Arc<Self>, isolation: Isolation, position: Offset, reader: &Arc<Notify>) -> WaitingReader {
        let mut list = self.0.lock();
        let id = list.next_id;
        list.next_id += 1;
        list.waiting.insert(id, Waiting { isolation, position, reader: reader.clone() });
        WaitingReader { list: self.clone(), id }
    }

    /// Notifies the readers whose mark has passed their position.
    pub fn wake(&self, high_watermark: Offset, last_stable: Offset) {
        self.0.lock().waiting.retain(|_, waiting| {
            let mark = match waiting.isolation {
                Isolation::ReadUncommitted => high_watermark,
                Isolation::ReadCommitted => last_stable,
            };
            waiting.stays_until(mark > waiting.position)
        });
    }

    /// Notifies the readers whose mark has moved. For a list that the partitions of a topic share.
    pub fn wake_moved(&self, high_watermark: bool, last_stable: bool) {
        self.0.lock().waiting.retain(|_, waiting| {
            waiting.stays_until(match waiting.isolation {
                Isolation::ReadUncommitted => high_watermark,
                Isolation::ReadCommitted => last_stable,
            })
        });
    }

    /// Notifies all readers, because something else than a mark has changed.
    pub fn wake_all(&self) {
        for waiting in std::mem::take(&mut self.0.lock().waiting).values() {
            waiting.reader.notify_one();
        }
    }

    /// The number of waiting readers.
    pub fn count(&self) -> usize {
        self.0.lock().waiting.len()
    }
}

impl Waiting {
    /// Notifies the reader if it has waited enough. Returns whether it stays in the list.
    fn stays_until(&self, is_over: bool) -> bool {
        if is_over {
            self.reader.notify_one();
        }
        !is_over
    }
}

impl Drop for WaitingReader {
    fn drop(&mut self) {
        self.list.0.lock().waiting.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reader_is_notified_only_of_its_own_mark() {
        let waiters = Arc::new(WaitingReaders::default());
        let high = Arc::new(Notify::new());
        let stable = Arc::new(Notify::new());
        let _high = waiters.register(Isolation::ReadUncommitted, Offset(5), &high);
        let _stable = waiters.register(Isolation::ReadCommitted, Offset(5), &stable);
        waiters.wake(Offset(5), Offset(5));
        assert_eq!(waiters.count(), 2, "a mark at the position shows nothing new");
        waiters.wake(Offset(6), Offset(5));
        high.notified().await;
        assert_eq!(waiters.count(), 1, "the other still waits");
        waiters.wake_all();
        stable.notified().await;
    }

    #[test]
    fn a_dropped_entry_leaves_the_list() {
        let waiters = Arc::new(WaitingReaders::default());
        drop(waiters.register(Isolation::ReadUncommitted, Offset(0), &Arc::new(Notify::new())));
        assert_eq!(waiters.count(), 0);
    }
}
