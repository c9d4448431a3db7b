//! A Bloom filter of the keys that were written. It saves the read of a page for most keys that the file does not have.

use std::sync::atomic::{AtomicU64, Ordering};

use levada_log::crc32c;

/// A filter of fixed size. With a byte per key, 1 in 25 absent keys passes; when it is full, all do.
pub(crate) struct KeyFilter(Box<[AtomicU64]>);

impl KeyFilter {
    pub(crate) fn new(bytes: usize) -> Self {
        Self((0..(bytes / size_of::<u64>()).max(1)).map(|_| AtomicU64::new(0)).collect())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.0)
    }

    pub(crate) fn add(&self, key: &[u8]) {
        let (word, bits) = self.bits_of(key);
        word.fetch_or(bits, Ordering::Relaxed);
    }

    pub(crate) fn may_have(&self, key: &[u8]) -> bool {
        let (word, bits) = self.bits_of(key);
        word.load(Ordering::Relaxed) & bits == bits
    }

    /// All bits of a key are in one word, so a key costs one miss of the processor's cache.
    fn bits_of(&self, key: &[u8]) -> (&AtomicU64, u64) {
        // The CRCs of similar keys are similar. These steps of SplitMix64 spread them.
        let hash = u64::from(crc32c(key)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let hash = hash ^ (hash >> 31);
        let index = ((hash >> 32) * self.0.len() as u64) >> 32;
        let bits = [0, 6, 12].iter().fold(0, |bits, shift| bits | 1 << ((hash >> shift) % 64));
        (&self.0[index as usize], bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_for_each_key_passes_all_of_them_and_few_others() {
        let filter = KeyFilter::new(20_000);
        let keys: Vec<_> = (0..40_000).map(|number| format!("user-{number}")).collect();
        let (added, others) = keys.split_at(20_000);
        added.iter().for_each(|key| filter.add(key.as_bytes()));
        assert!(added.iter().all(|key| filter.may_have(key.as_bytes())));
        let passed = others.iter().filter(|key| filter.may_have(key.as_bytes())).count();
        assert!(passed < 1_000, "{passed} of 20,000");
    }
}
