//! The tiers of topics: leaders copy their logs to the object store.
//!
//! Not here: the rows that say what the store has (`levada_metadata`), and the objects (`levada_object_store`).

mod local_retention;
mod objects;
mod repair;
mod tails;
mod upload;
mod upload_targets;
mod uploader;

pub(crate) use local_retention::LocalRetention;
pub(crate) use repair::RepairTier;
pub use repair::{Repair, RepairError};
pub(crate) use tails::UploadTail;
pub use upload_targets::UploadTarget;
pub(crate) use upload_targets::UploadTo;
pub(crate) use uploader::ReadFailedUploads;
pub use uploader::Uploader;
