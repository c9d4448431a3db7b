//! The trait that every module implements, and the time and seed of a call.

use serde::Deserialize;
use serde::de::DeserializeOwned;

pub use crate::bindings::base::levada::plugin::types::{Fault, Fields};

/// The common part of all modules: the config, and the parts of a record that the module reads.
pub trait Module: Sized + 'static {
    /// The type of its config, which is read from JSON. Without a config, use [`NoConfig`].
    type Config: DeserializeOwned;

    /// The parts of a record that it reads, such as `Fields::KEY.union(Fields::VALUE)`. Fewer parts are faster.
    const FIELDS: Fields;

    /// A JSON Schema (2020-12) for the config. The broker checks every config against it, and reports errors to the
    /// user.
    const CONFIG_SCHEMA: Option<&'static str> = None;

    /// The version of an aggregator's accumulators, or of a stateful module's states. Increase it when their form
    /// changes, and convert the old ones in [`Aggregator::migrate`](crate::Aggregator::migrate) or
    /// [`Stateful::migrate`](crate::Stateful::migrate).
    const STATE_VERSION: u32 = 0;

    /// Creates the module from its config.
    ///
    /// # Errors
    /// When the config is invalid. The user who sent the config gets this text.
    fn new(config: Self::Config) -> Result<Self, String>;
}

/// The config of a module without settings.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoConfig {}

/// The clock and the random seed of one call. They stay the same when the broker repeats the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    /// Milliseconds since 1970 (UTC).
    pub time_ms: i64,
    /// The seed for random numbers.
    pub seed: u64,
}

impl Call {
    /// Returns a random number for an index, such as that of a record. It is always the same for the same index and
    /// seed (SplitMix64).
    #[must_use]
    pub fn random(self, index: u64) -> u64 {
        let mut mixed = self.seed.wrapping_add(index.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
