//! Inlets: stored documents that receive the requests of senders which nobody can change.
//!
//! This crate checks and stores the documents, verifies requests, calls decoders, and remembers the last deliveries.
//! Not here: the route `/in/NAME`, which reads and stores the values as `/values` does (`levada_http`).

mod calls;
mod credentials;
mod decoder;
mod error;
mod presets;
mod request;
mod service;
mod settings;
mod signature;

pub use decoder::{Decoded, Decoder, InletResponse};
pub use error::{DecodeError, InletError, VerifyError};
pub use request::{InletRequest, RequestField};
pub use service::{InletService, OpenInlet};
pub use settings::{InletSettings, options_to_check};
