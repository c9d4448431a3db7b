//! Partitions that open transactions have durably, so that a producer does not wait for the disk when it writes to them
//! again.

use std::collections::{BTreeMap, BTreeSet};

use levada_coordinator::TransactionHandle;
use levada_extension::TopicPartition;
use levada_model::limits;
use parking_lot::{Mutex, MutexGuard};

/// The most transactions of one coordinator that are kept here.
const KNOWN_MAX: usize = 10_000;

type Known = BTreeMap<TransactionHandle, BTreeSet<TopicPartition>>;

/// The partitions of transactions, by the number of their coordinator. It may forget them at any time.
pub(super) struct KnownPartitions(Vec<Mutex<Known>>);

impl Default for KnownPartitions {
    fn default() -> Self {
        Self((0..limits::TRANSACTION_STATE_PARTITIONS).map(|_| Mutex::default()).collect())
    }
}

impl KnownPartitions {
    fn of(&self, transaction: TransactionHandle) -> MutexGuard<'_, Known> {
        self.0[transaction.coordinator.0 as usize].lock()
    }

    pub(super) fn has(&self, transaction: TransactionHandle, partitions: &[TopicPartition]) -> bool {
        let all = self.of(transaction);
        all.get(&transaction).is_some_and(|known| partitions.iter().all(|partition| known.contains(partition)))
    }

    pub(super) fn add(&self, transaction: TransactionHandle, partitions: &[TopicPartition]) {
        let mut all = self.of(transaction);
        // Transactions that ended before this call stay, so their number has a limit.
        if all.len() >= KNOWN_MAX {
            all.clear();
        }
        all.entry(transaction).or_default().extend(partitions);
    }

    /// Removes a transaction whose outcome is decided.
    pub(super) fn remove(&self, transaction: TransactionHandle) {
        self.of(transaction).remove(&transaction);
    }
}
