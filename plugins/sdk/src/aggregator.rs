//! Aggregators, which compute a value from the records of a group.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Call, Fault, Module, Record};

/// Adds records to accumulators, and computes values from them. The broker manages groups, windows, time and the
/// accumulators. The module keeps no state between calls.
pub trait Aggregator: Module {
    /// The state of a group; the default is that of a group without records. The broker stores it as JSON, unless you
    /// implement [`write`](Self::write) and [`read`](Self::read). It may have up to 64 KiB.
    type Accumulator: Default + Serialize + DeserializeOwned;

    /// The value of a group, which is written as JSON.
    type Value: Serialize;

    /// Adds a record. The group has no window here, because one accumulator may belong to several windows.
    fn add(&self, accumulator: &mut Self::Accumulator, record: &Record<'_>, group: &Group<'_>);

    /// Returns the value of a group. None means that the group has no row.
    fn value(&self, accumulator: &Self::Accumulator, group: &Group<'_>) -> Option<Self::Value>;

    /// Adds an accumulator of later records. Session windows need this, because two of them may grow together. It also
    /// makes hopping windows with final rows much faster. Both accumulators may be empty.
    ///
    /// # Errors
    /// By default [`Fault::Unsupported`].
    fn merge(&self, accumulator: &mut Self::Accumulator, later: Self::Accumulator) -> Result<(), Fault> {
        let _ = (accumulator, later);
        Err(Fault::Unsupported)
    }

    /// Removes a record that was added before. Tables need this.
    ///
    /// # Errors
    /// By default [`Fault::Unsupported`].
    fn remove(&self, accumulator: &mut Self::Accumulator, record: &Record<'_>, group: &Group<'_>) -> Result<(), Fault> {
        let _ = (accumulator, record, group);
        Err(Fault::Unsupported)
    }

    /// Reads an accumulator that another version of the module wrote, with `from_version` as its
    /// [`STATE_VERSION`](Module::STATE_VERSION).
    ///
    /// # Errors
    /// By default [`Fault::Unsupported`] for all versions except the present one.
    fn migrate(&self, from_version: u32, bytes: &[u8]) -> Result<Self::Accumulator, Fault> {
        if from_version == Self::STATE_VERSION {
            self.read(bytes).map_err(Fault::Failed)
        } else {
            Err(Fault::Unsupported)
        }
    }

    /// Converts an accumulator to bytes.
    fn write(&self, accumulator: &Self::Accumulator) -> Vec<u8> {
        serde_json::to_vec(accumulator).expect("an accumulator has a JSON form")
    }

    /// Converts bytes of [`write`](Self::write) to an accumulator.
    ///
    /// # Errors
    /// When the bytes are invalid, with the reason.
    fn read(&self, bytes: &[u8]) -> Result<Self::Accumulator, String> {
        serde_json::from_slice(bytes).map_err(|error| error.to_string())
    }
}

/// The key and the window of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Group<'a> {
    /// The group's key as a string.
    pub key: &'a str,
    /// The group's window, if the processor has windows. Only [`Aggregator::value`] gets it.
    pub window: Option<Window>,
    /// The clock and the random seed of this call.
    pub call: Call,
}

/// A window of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The first millisecond of the window.
    pub start_ms: i64,
    /// The end in milliseconds. Whether the end belongs to the window depends on the kind of window.
    pub end_ms: i64,
}
