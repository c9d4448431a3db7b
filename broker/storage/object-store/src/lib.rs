//! The object store: its client, the names and formats of its objects, and the cache of cold reads.
//!
//! A [`StoreRoot`] is the URL, a [`Store`] is what one cluster has below it, and a [`Tier`] is the objects of one
//! partition. Format: `broker/docs/internals/formats/store.md`.
//!
//! Not here: the metadata that publish objects, and the decision to upload or delete one.

mod backend;
mod cache;
mod client;
mod error;
mod library;
mod manifest;
pub mod names;
mod object;
mod options;
mod signing;
#[cfg(feature = "sim")]
mod sim;
mod staging;
mod store;
mod tier;
mod trailer;
mod transfers;
mod url;

pub use backend::Listed;
pub use client::{STORE_BACKOFF, Sighting, Sightings, StoreStats, with_retries};
pub use error::{OptionsError, StoreError};
pub use manifest::Entry;
pub use object::{ObjectBuilder, ObjectFacts};
pub use options::{AccessKeys, Credentials, StoreOptions};
#[cfg(feature = "sim")]
pub use sim::{Call, Faults, Pause, SimStore};
pub use store::{Store, StoreRoot};
pub use tier::{ColdBatches, Contents, ManifestFacts, Tier};
pub use url::StoreUrl;
