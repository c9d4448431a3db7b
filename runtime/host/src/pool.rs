//! What all instances share: a budget of memory, a maximum number of instances, and the idle instances, which are ended
//! when others need their memory or their slots.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use levada_model::Principal;
use parking_lot::Mutex;

use crate::instance::Instance;
use crate::threads::job_principal;

const IDLE_MAX: usize = 128;

/// The memory and the number of all instances together.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) bytes_max: usize,
    instances_max: usize,
    bytes: AtomicUsize,
    instances: AtomicUsize,
}

/// Counts one instance for as long as it exists.
pub(crate) struct InstanceSlot(Arc<Budget>);

/// The key that decides which calls may reuse an idle instance.
#[derive(Debug)]
pub(crate) struct InstanceKey {
    /// The number that a version has while it is loaded.
    pub(crate) version: u64,
    pub(crate) config: Arc<str>,
    /// The memory of an instance can keep the records of earlier calls, so principals share no instance.
    principal: Principal,
}

/// Instances that wait for their next call, the longest idle first.
#[derive(Default)]
pub(crate) struct IdleInstances {
    instances: Mutex<VecDeque<(InstanceKey, Instance)>>,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize, instances_max: usize) -> Self {
        Self { bytes_max, instances_max, bytes: AtomicUsize::new(0), instances: AtomicUsize::new(0) }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn instances(&self) -> usize {
        self.instances.load(Ordering::Relaxed)
    }

    /// Returns whether the budget had enough left.
    pub(crate) fn reserve_bytes(&self, bytes: usize) -> bool {
        reserve(&self.bytes, bytes, self.bytes_max)
    }

    pub(crate) fn release_bytes(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(crate) fn reserve_instance(self: &Arc<Self>) -> Option<InstanceSlot> {
        reserve(&self.instances, 1, self.instances_max).then(|| InstanceSlot(Arc::clone(self)))
    }
}

impl Drop for InstanceSlot {
    fn drop(&mut self) {
        self.0.instances.fetch_sub(1, Ordering::Relaxed);
    }
}

fn reserve(counter: &AtomicUsize, amount: usize, max: usize) -> bool {
    counter
        .try_update(Ordering::Relaxed, Ordering::Relaxed, |used| used.checked_add(amount).filter(|sum| *sum <= max))
        .is_ok()
}

impl InstanceKey {
    /// Builds the key for this thread's job. An extension serves many principals, so only the job knows the right one.
    pub(crate) fn of_job(version: u64, config: Arc<str>) -> Self {
        Self { version, config, principal: job_principal() }
    }

    /// A config with rules has up to a megabyte, and each call looks for its instance. So the addresses are compared
    /// first.
    fn is_same(&self, other: &Self) -> bool {
        self.version == other.version
            && self.principal == other.principal
            && (Arc::ptr_eq(&self.config, &other.config) || self.config == other.config)
    }
}

impl IdleInstances {
    /// Removes and returns the most recently used instance with this key: its memory is most likely in the CPU's
    /// caches.
    pub(crate) fn take(&self, key: &InstanceKey) -> Option<Instance> {
        let mut instances = self.instances.lock();
        let at = instances.iter().rposition(|(own, _)| own.is_same(key))?;
        instances.remove(at).map(|(_, instance)| instance)
    }

    pub(crate) fn insert(&self, key: InstanceKey, instance: Instance) {
        let mut instances = self.instances.lock();
        instances.push_back((key, instance));
        let oldest = if instances.len() > IDLE_MAX { instances.pop_front() } else { None };
        // An instance is dropped outside of the lock, here and below, since that takes long.
        drop(instances);
        drop(oldest);
    }

    /// Ends the instance that is idle for longest. Returns whether there was one.
    pub(crate) fn end_oldest(&self) -> bool {
        let oldest = self.instances.lock().pop_front();
        oldest.is_some()
    }

    /// Ends the instances whose key passes a test.
    pub(crate) fn end_where(&self, is_unused: impl Fn(&InstanceKey) -> bool) {
        let mut instances = self.instances.lock();
        let all = std::mem::take(&mut *instances).into_iter();
        let (ended, rest): (VecDeque<_>, VecDeque<_>) = all.partition(|(key, _)| is_unused(key));
        *instances = rest;
        drop(instances);
        drop(ended);
    }

    pub(crate) fn end_all(&self) {
        let all = std::mem::take(&mut *self.instances.lock());
        drop(all);
    }
}
