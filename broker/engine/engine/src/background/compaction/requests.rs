//! Requested work: each item once, in the order of the first requests, with one channel for all requests that wait for
//! its result. So the queue never has more entries than there are items, however many requests come.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use tokio::sync::watch;

/// Items to process, and the channels for their results.
pub(super) struct Requests<T, R> {
    order: VecDeque<Arc<T>>,
    /// The result channels, by the address of the item. `order` holds the item, so its address stays valid.
    results: HashMap<usize, watch::Sender<Option<R>>>,
}

impl<T, R> Default for Requests<T, R> {
    fn default() -> Self {
        Self { order: VecDeque::new(), results: HashMap::new() }
    }
}

impl<T, R> Requests<T, R> {
    /// Adds an item, if it is not there yet. Returns the channel for its result, which closes if the requests are
    /// cleared.
    pub(super) fn push(&mut self, item: &Arc<T>) -> &watch::Sender<Option<R>> {
        self.results.entry(Arc::as_ptr(item).addr()).or_insert_with(|| {
            self.order.push_back(item.clone());
            watch::Sender::new(None)
        })
    }

    /// Removes the first item. A later request for it is a new one.
    pub(super) fn pop(&mut self) -> Option<(Arc<T>, watch::Sender<Option<R>>)> {
        let first = self.order.pop_front()?;
        let result = self.results.remove(&Arc::as_ptr(&first).addr()).expect("each item in the order has a channel");
        Some((first, result))
    }

    /// Removes all items, and closes their channels.
    pub(super) fn clear(&mut self) {
        self.order.clear();
        self.results.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Numbers = Requests<u32, &'static str>;

    #[test]
    fn an_item_that_is_requested_often_is_there_once_and_dropped_receivers_leave_nothing() {
        let one = Arc::new(1);
        let two = Arc::new(2);
        let mut requests = Numbers::default();
        for _ in 0..1_000 {
            requests.push(&one);
            drop(requests.push(&two).subscribe());
        }
        assert_eq!((requests.order.len(), requests.results.len()), (2, 2));
        let receivers: Vec<_> = requests.results.values().map(watch::Sender::receiver_count).collect();
        assert_eq!(receivers, [0, 0]);
        assert_eq!(*requests.pop().expect("the first").0, 1);
        requests.push(&one);
        assert_eq!([requests.pop(), requests.pop()].map(|next| *next.expect("two are left").0), [2, 1]);
        assert!(requests.pop().is_none());
    }

    #[tokio::test]
    async fn all_waiting_requests_get_the_result_and_later_ones_do_not() {
        let one = Arc::new(1);
        let mut requests = Numbers::default();
        let mut waiting: Vec<_> = (0..3).map(|_| requests.push(&one).subscribe()).collect();
        let (_, result) = requests.pop().expect("it is there");
        let mut late = requests.push(&one).subscribe();
        result.send_replace(Some("done"));
        drop(result);
        for waiting in &mut waiting {
            assert_eq!(*waiting.wait_for(Option::is_some).await.expect("a result"), Some("done"));
        }
        assert_eq!(*late.borrow(), None);
        requests.clear();
        assert!(late.wait_for(Option::is_some).await.is_err(), "there will be no result");
    }
}
