//! A host that keeps the pages of queues outside their memory budget, and counts them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use levada_coordinator::{PageLimits, QueueHost, StoredPage};

pub(super) struct Host {
    pub(super) is_upgraded: AtomicBool,
    /// The pages that are stored now.
    pub(super) pages: Arc<AtomicU64>,
    pub(super) reads: Arc<AtomicU64>,
    limits: PageLimits,
}

struct Page {
    bytes: Vec<u8>,
    pages: Arc<AtomicU64>,
    reads: Arc<AtomicU64>,
}

impl Host {
    pub(super) fn new(limits: PageLimits) -> Arc<Self> {
        Arc::new(Self { is_upgraded: true.into(), pages: Arc::default(), reads: Arc::default(), limits })
    }
}

impl QueueHost for Host {
    fn is_upgraded(&self) -> bool {
        self.is_upgraded.load(Ordering::Relaxed)
    }

    fn store_page(&self, bytes: &[u8]) -> Option<Arc<dyn StoredPage>> {
        self.pages.fetch_add(1, Ordering::Relaxed);
        Some(Arc::new(Page { bytes: bytes.to_vec(), pages: self.pages.clone(), reads: self.reads.clone() }))
    }

    fn page_limits(&self) -> PageLimits {
        self.limits
    }
}

impl StoredPage for Page {
    fn read(&self) -> Vec<u8> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.bytes.clone()
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.pages.fetch_sub(1, Ordering::Relaxed);
    }
}
